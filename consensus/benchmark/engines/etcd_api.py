"""A minimal gRPC client for etcd's v3 API, with only the messages that the benchmark needs.

The message classes are built at import time from the table ``_MESSAGES``. Its field numbers are those of
etcd's ``rpc.proto`` and ``kv.proto``. Unused fields are left out, which protobuf allows.
"""

from typing import Any, Final

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_PACKAGE: Final = "etcdserverpb"
_FIELD: Final = descriptor_pb2.FieldDescriptorProto
_SCALAR_TYPES: Final = {
    "bytes": _FIELD.TYPE_BYTES,
    "string": _FIELD.TYPE_STRING,
    "int64": _FIELD.TYPE_INT64,
    "uint64": _FIELD.TYPE_UINT64,
    "bool": _FIELD.TYPE_BOOL,
    # An enum is encoded like an int32.
    "enum": _FIELD.TYPE_INT32,
}
_MESSAGES: Final = {
    "Header": {"member_id": (2, "uint64")},
    "KeyValue": {
        "key": (1, "bytes"),
        "mod_revision": (3, "int64"),
        "version": (4, "int64"),
        "value": (5, "bytes"),
    },
    "RangeRequest": {
        "key": (1, "bytes"),
        "range_end": (2, "bytes"),
        "limit": (3, "int64"),
        "serializable": (7, "bool"),
    },
    "RangeResponse": {"kvs": (2, "*KeyValue"), "more": (3, "bool")},
    "PutRequest": {"key": (1, "bytes"), "value": (2, "bytes")},
    "RequestOp": {"request_range": (1, "RangeRequest"), "request_put": (2, "PutRequest")},
    "ResponseOp": {"response_range": (1, "RangeResponse")},
    "Compare": {
        "result": (1, "enum"),
        "target": (2, "enum"),
        "key": (3, "bytes"),
        "mod_revision": (6, "int64"),
    },
    "TxnRequest": {"compare": (1, "*Compare"), "success": (2, "*RequestOp"), "failure": (3, "*RequestOp")},
    "TxnResponse": {"succeeded": (2, "bool"), "responses": (3, "*ResponseOp")},
    "StatusRequest": {},
    "StatusResponse": {"header": (1, "Header"), "version": (2, "string"), "leader": (4, "uint64")},
}
"""The number and type of each field, by message name; ``*`` marks a repeated field."""


def _build_message_classes() -> dict[str, Any]:
    proto_file = descriptor_pb2.FileDescriptorProto(
        name="paxos_bank_etcd.proto", package=_PACKAGE, syntax="proto3"
    )
    for message_name, fields in _MESSAGES.items():
        message = proto_file.message_type.add(name=message_name)
        for field_name, (number, field_type) in fields.items():
            descriptor = message.field.add(name=field_name, number=number)
            descriptor.label = _FIELD.LABEL_REPEATED if field_type.startswith("*") else _FIELD.LABEL_OPTIONAL
            type_name = field_type.removeprefix("*")
            if type_name in _SCALAR_TYPES:
                descriptor.type = _SCALAR_TYPES[type_name]
            else:
                descriptor.type, descriptor.type_name = _FIELD.TYPE_MESSAGE, f".{_PACKAGE}.{type_name}"
    pool = descriptor_pool.DescriptorPool()
    pool.Add(proto_file)
    return {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{_PACKAGE}.{name}"))
        for name in _MESSAGES
    }


_MESSAGE_CLASSES: Final = _build_message_classes()
RangeRequest: Final = _MESSAGE_CLASSES["RangeRequest"]
PutRequest: Final = _MESSAGE_CLASSES["PutRequest"]
RequestOp: Final = _MESSAGE_CLASSES["RequestOp"]
Compare: Final = _MESSAGE_CLASSES["Compare"]
TxnRequest: Final = _MESSAGE_CLASSES["TxnRequest"]
StatusRequest: Final = _MESSAGE_CLASSES["StatusRequest"]
TARGET_MOD_REVISION: Final = 2
"""The value of ``Compare.target`` that selects a key's ``mod_revision``.

The comparison tests for equality, because ``Compare.result`` is left at its default of 0 (EQUAL).
"""


class EtcdApi:
    def __init__(self, port: int) -> None:
        self._channel = grpc.aio.insecure_channel(
            f"127.0.0.1:{port}",
            options=[("grpc.max_receive_message_length", -1)],  # -1: no limit
        )
        self.range = self._stub("KV/Range", "Range")
        self.txn = self._stub("KV/Txn", "Txn")
        self.status = self._stub("Maintenance/Status", "Status")

    def _stub(self, path: str, name: str) -> Any:
        return self._channel.unary_unary(
            f"/{_PACKAGE}.{path}",
            request_serializer=_MESSAGE_CLASSES[f"{name}Request"].SerializeToString,
            response_deserializer=_MESSAGE_CLASSES[f"{name}Response"].FromString,
        )

    async def aclose(self) -> None:
        await self._channel.close()

"""The built-in services to which the nodes of a Maelstrom run can send requests."""

import random
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import msgspec

from consensus.course.maelstrom.operations import KEY_MISSING, Body

# Maelstrom's error codes.
PRECONDITION_FAILED: Final = 22
NOT_SUPPORTED: Final = 10
MALFORMED: Final = 12

VERSIONS_KEPT: Final = 32
"""The sequentially consistent store may answer from a state that is up to this many changes old."""
REPLICAS: Final = 5


class Request(msgspec.Struct, rename={"expected": "from"}):
    """A request to a key-value store. Its ``type`` is ``read``, ``write`` or ``cas`` (compare-and-set).

    A ``write`` sets the key to ``value``. A ``cas`` sets it to ``to``, provided that it holds ``expected``.
    """

    type: str = ""
    key: Any = None
    value: Any = None
    expected: Any = None
    to: Any = None
    create_if_not_exists: bool | None = False


class Refused(Exception):
    """A request was refused and had no effect. The exception's arguments are the error code and its text."""


class _Entry(NamedTuple):
    """A value with the logical time of its write: a version of the store, or a replica's clock."""

    written_at: int
    value: bytes | None


def _canonical(value: Any) -> bytes:
    return msgspec.json.encode(value, order="sorted")


def value_after(request: Request, stored_value: bytes | None) -> bytes | None:
    """The key's value after a request, given its value before. None means that the key does not exist."""
    if request.type == "write":
        return _canonical(request.value)
    if stored_value is None and not (request.type == "cas" and request.create_if_not_exists):
        raise Refused(KEY_MISSING, "key does not exist")
    if request.type == "read":
        return stored_value
    assert request.type == "cas", request.type
    if stored_value is not None and stored_value != _canonical(request.expected):
        raise Refused(PRECONDITION_FAILED, f"the value is {stored_value[:80].decode(errors='replace')}")
    return _canonical(request.to)


class Store(ABC):
    def answer(self, client: str, body: Body) -> Body:
        """Carry out a request and return the body of the answer. The caller adds ``in_reply_to``."""
        try:
            request = msgspec.convert(body, Request)
            if request.type not in ("read", "write", "cas"):
                raise Refused(NOT_SUPPORTED, f"there is no request {request.type}; use read, write or cas")
            value = self.apply(client, request, _canonical(request.key))
        except Refused as error:
            code, text = error.args
            return {"type": "error", "code": code, "text": text}
        except msgspec.ValidationError as error:
            return {"type": "error", "code": MALFORMED, "text": str(error)}
        fields = {"value": msgspec.Raw(value or b"null")} if request.type == "read" else {}
        return {"type": f"{request.type}_ok", **fields}

    @abstractmethod
    def apply(self, client: str, request: Request, key: bytes) -> bytes | None:
        """Carry out a request and return the key's value after it, or raise :class:`Refused`."""


class LinearizableStore(Store):
    """``lin-kv``: every request sees all earlier requests."""

    def __init__(self) -> None:
        self._values: dict[bytes, bytes | None] = {}

    def apply(self, client: str, request: Request, key: bytes) -> bytes | None:
        value = self._values[key] = value_after(request, self._values.get(key))
        return value


class SequentialStore(Store):
    """``seq-kv``: a request that changes nothing may see a stale state.

    However, no client sees an older state than it has seen before.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._latest_version = 0
        """The version of the whole store, which is the number of changes so far."""
        self._history_by_key: dict[bytes, list[_Entry]] = {}
        self._version_seen_by: dict[str, int] = {}

    def apply(self, client: str, request: Request, key: bytes) -> bytes | None:
        # First try the request on a random version that this client is allowed to see.
        oldest_version = max(self._version_seen_by.get(client, 0), self._latest_version - VERSIONS_KEPT)
        version = self._rng.randint(oldest_version, self._latest_version)
        stored_value = self._value_at(key, version)
        self._version_seen_by[client] = version
        value = value_after(request, stored_value)
        if value == stored_value:
            return value
        # The request changes the value, so it must run on the latest version instead.
        self._version_seen_by[client] = self._latest_version
        latest_value = self._value_at(key, self._latest_version)
        value = value_after(request, latest_value)
        if value != latest_value:
            self._latest_version += 1
            self._version_seen_by[client] = self._latest_version
            history = self._history_by_key.setdefault(key, [])
            history.append(_Entry(self._latest_version, value))
            # Drop the oldest value if it was overwritten so long ago that no client can read it any more.
            while len(history) > 1 and history[1].written_at <= self._latest_version - VERSIONS_KEPT:
                del history[0]
        return value

    def _value_at(self, key: bytes, version: int) -> bytes | None:
        history = reversed(self._history_by_key.get(key, []))
        return next((entry.value for entry in history if entry.written_at <= version), None)


class LastWriteWinsStore(Store):
    """``lww-kv``: replicas answer independently and gossip; the value with the later timestamp wins."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._clocks = [0] * REPLICAS
        self._replicas: list[dict[bytes, _Entry]] = [{} for _ in range(REPLICAS)]

    def apply(self, client: str, request: Request, key: bytes) -> bytes | None:
        self._gossip()
        index = self._rng.randrange(REPLICAS)
        replica = self._replicas[index]
        stored_value = replica[key].value if key in replica else None
        value = value_after(request, stored_value)
        if request.type != "read":
            self._clocks[index] += 1
            replica[key] = _Entry(self._clocks[index], value)
        return value

    def _gossip(self) -> None:
        source, target = self._rng.randrange(REPLICAS), self._rng.randrange(REPLICAS)
        self._clocks[target] = max(self._clocks[target], self._clocks[source])
        replica = self._replicas[target]
        for key, entry in self._replicas[source].items():
            if key not in replica or replica[key].written_at < entry.written_at:
                replica[key] = entry


class TimestampOracle:
    """``lin-tso``: returns consecutive integers, starting at 0."""

    def __init__(self) -> None:
        self._next_timestamp = 0

    def answer(self, client: str, body: Body) -> Body:
        if body.get("type") != "ts":
            return {"type": "error", "code": NOT_SUPPORTED, "text": "the only request is ts"}
        self._next_timestamp += 1
        return {"type": "ts_ok", "ts": self._next_timestamp - 1}


def services(rng: random.Random) -> dict[str, Callable[[str, Body], Body]]:
    return {
        "lin-kv": LinearizableStore().answer,
        "seq-kv": SequentialStore(rng).answer,
        "lww-kv": LastWriteWinsStore(rng).answer,
        "lin-tso": TimestampOracle().answer,
    }

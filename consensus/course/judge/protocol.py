"""The answer formats and timeouts of the protocol between the judge (autograder) and a student's program.

Requests and answers are JSON objects, one per line. A request has ``id`` and ``op``, and its answer has the
same ``id``. Unknown fields are ignored. The first request is a ``reset``, which starts a new bank.
"""

from typing import Any, Final, Literal

import msgspec

from consensus.course.testset.prints import balances_text

FIRST_RESET_S: Final = 60.0
"""Timeout for a program's first reset, during which it may have to start a JVM or a similar runtime."""
NODE_START_S: Final = 7.0
"""For a large bank, the first reset gets this much time per node, since each node may start a runtime."""
RESET_S: Final = 15.0
ANSWER_S: Final = 5.0
"""Timeout for every request other than a reset, and for the program to exit after its stdin is closed."""

# The outcomes of a transfer.
COMMITTED: Final = "committed"
ABORTED: Final = "aborted"
UNKNOWN: Final = "unknown"

# Errors. The program reports the first two, and the judge detects the other two.
UNAVAILABLE: Final = "unavailable"
UNSUPPORTED: Final = "unsupported"
LATE: Final = "late"
MALFORMED: Final = "malformed"
TEXT_MAX: Final = 200


class Head(msgspec.Struct):
    """The fields of every answer. If ``ok`` is false, ``error`` names the error and ``text`` explains it."""

    id: int
    ok: bool
    error: str = ""
    text: str = ""


class Done(msgspec.Struct):
    """Answer to ``fail`` and ``recover``, which take a node down and bring it back."""


class ResetAnswer(msgspec.Struct):
    """Answer to ``reset``; ``pids`` lists the PID of each node in order, but may be left empty."""

    pids: list[int] = []


class TransferAnswer(msgspec.Struct):
    """Answer to ``transfer``; if it aborted, ``reason`` is ``funds`` (too little money) or ``locked``."""

    result: Literal["committed", "aborted", "unknown"]
    reason: str | None = None


class BalanceAnswer(msgspec.Struct):
    balance: int


class PrintBalanceAnswer(msgspec.Struct):
    nodes: dict[int, int]


class Database(msgspec.Struct):
    nodes: dict[int, dict[int, int]]


class View(msgspec.Struct):
    cluster: int
    ballot: Any
    leader: int


class Views(msgspec.Struct):
    views: list[View]


ANSWERS: Final[dict[str, type[msgspec.Struct]]] = {
    "reset": ResetAnswer,
    "transfer": TransferAnswer,
    "balance": BalanceAnswer,
    "fail": Done,
    "recover": Done,
    "print_balance": PrintBalanceAnswer,
    "print_db": Database,
    "print_view": Views,
}


class Reply(msgspec.Struct, frozen=True):
    """The result of one request.

    Attributes:
        value: the answer, of the type in ``ANSWERS``; None unless it was ``ok`` and well-formed.
        error: why there is no value. It is either the program's own error (``unavailable``, ``unsupported``
            or ``invalid``), or ``LATE`` or ``MALFORMED``.
        text: the explanation of an error.
    """

    value: Any = None
    error: str = ""
    text: str = ""

    def __str__(self) -> str:
        if self.error:
            return f"{self.error}: {self.text}" if self.text else self.error
        if isinstance(self.value, TransferAnswer):
            return self.value.result + (f" ({self.value.reason})" if self.value.reason else "")
        if isinstance(self.value, BalanceAnswer):
            return str(self.value.balance)
        if isinstance(self.value, PrintBalanceAnswer):
            return nodes_text(self.value.nodes)
        return "ok"


_EMPTY_FOR_NULL: Final[dict[str, Any]] = {"pids": [], "nodes": {}, "views": []}
"""The empty value that replaces null in these fields. In any other field, null counts as missing."""


def decode[Answer: msgspec.Struct](line: bytes, answer_type: type[Answer]) -> Answer:
    """Decode an answer leniently: 8.0 may stand for 8, and null for an empty or missing value."""
    try:
        return msgspec.json.decode(line, type=answer_type)
    except msgspec.ValidationError:  # strict decoding failed, so normalize the fields and try again
        try:
            fields = _whole_floats_to_ints(msgspec.json.decode(line))
        except msgspec.DecodeError, RecursionError:
            fields = None
        if not isinstance(fields, dict):
            raise
    fields = {name: _EMPTY_FOR_NULL.get(name) if value is None else value for name, value in fields.items()}
    if isinstance(nodes := fields.get("nodes"), dict):
        fields["nodes"] = {node: {} if balances is None else balances for node, balances in nodes.items()}
    non_null_fields = {name: value for name, value in fields.items() if value is not None}
    return msgspec.convert(non_null_fields, answer_type, str_keys=True)


def _whole_floats_to_ints(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _whole_floats_to_ints(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_whole_floats_to_ints(item) for item in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def read_reply(op: str, line: bytes, head: Head) -> Reply:
    if not head.ok:
        return Reply(error=head.error[:TEXT_MAX] or UNAVAILABLE, text=head.text[:TEXT_MAX])
    try:
        return Reply(decode(line, ANSWERS[op]))
    except msgspec.ValidationError as error:
        return Reply(error=MALFORMED, text=f"{error}, in the answer to {op}")


def nodes_text(balance_by_node: dict[int, int]) -> str:
    return balances_text(dict(sorted(balance_by_node.items())))

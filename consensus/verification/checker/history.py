"""Reads and writes histories: one JSON line per event, paired into operations.

A history records what clients requested and what the bank answered.

The first line is the *genesis*, the initial state. Its ``op`` is ``genesis`` and its ``type`` is ``ok``. Its
``accounts`` field has every account's balance and *version*, which counts the account's committed changes.

Each operation has a line of type ``invoke``, and later an answer with the same id. As in Jepsen, the answer's
type is ``ok``, ``fail`` (the operation had no effect) or ``info`` (the outcome is unknown).
"""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, Literal, NamedTuple

import msgspec

TRANSFER: Final = "transfer"
READ: Final = "read"
AUDIT: Final = "audit"
BACKUP: Final = "backup"
OPEN: Final = "open"
GENESIS: Final = "genesis"
ACKNOWLEDGED: Final = "committed"
"""The ``reason`` of an ``info`` event if the bank acknowledged a commit but reported no account versions."""
FOREVER_NS: Final = 2**62
"""End time of an operation without a known outcome."""
_DELTA_MAX: Final = 2**62
_COUNT_MAX: Final = 4_096
_AHEAD_MAX: Final = 1
"""By how much an account id in a history may exceed the highest id that can exist at that point.

A client may try to use the next id before it is opened.
"""
_DESCRIBED_ACCOUNTS_MAX: Final = 8

type EventType = Literal["invoke", "ok", "fail", "info"]
type Op = Literal["transfer", "read", "audit", "backup", "open", "genesis"]


class HistoryError(Exception):
    """A file is not a valid history. The message begins with the line number."""


class AccountState(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An account in a reply: how many committed changes it has had, and its balance after them."""

    version: int
    balance: int


class Position(msgspec.Struct, frozen=True):
    """The place of a transfer's outcome in a cluster's log. It omits the ballot, which no check needs."""

    cluster: int
    slot: int
    index: int


class BulkTransfer(NamedTuple):
    """A transfer that a bulk ran. ``status`` is "committed" or the reason of its abort."""

    id: str
    sender: int
    receiver: int
    amount: int
    status: str


class Event(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    """One line of a history.

    Attributes:
        process: the client. It has at most one unanswered operation at a time.
        t_ns: the time, on one monotonic clock for the whole file.
        legs: a transfer's (account, change of balance) pairs. A read may name its accounts here, with 0.
        reason: why the operation failed or has no known outcome; see also :data:`ACKNOWLEDGED`.
        total: the sum of all balances that an audit counted.
        via: "rest" for a transfer that used the REST API instead of the client library.
        transfers: in the invocation of a bulk, the transfers that it ran. ``legs`` are their net changes.
        count: in the invocation of an opening, how many accounts it asks for. Its answer lists them.
    """

    process: str
    type: EventType
    op: Op
    id: str
    t_ns: int
    legs: list[tuple[int, int]] = []
    positions: list[Position] = []
    accounts: dict[int, AccountState] = {}
    reason: str | None = None
    total: int | None = None
    via: Literal["", "rest"] = ""
    transfers: list[BulkTransfer] = []
    count: int = 0


class Operation(msgspec.Struct):
    """An operation from its invocation to its answer.

    Attributes:
        outcome: ``ok``, ``fail`` or ``info``.
        answer: the first answer of type ``ok`` or ``fail``, if there is one.
        contradictions: later answers that contradict an earlier one.
        acknowledged_ns: the time of an answer that reported a commit without account versions.
    """

    invoke: Event
    outcome: str = "info"
    end_ns: int = FOREVER_NS
    answer: Event | None = None
    contradictions: list[Event] = msgspec.field(default_factory=list)
    acknowledged_ns: int | None = None

    @property
    def id(self) -> str:
        return self.invoke.id

    @property
    def begin_ns(self) -> int:
        return self.invoke.t_ns

    @property
    def deltas(self) -> dict[int, int]:
        """The net change of each account, summed over its legs."""
        deltas: dict[int, int] = {}
        for account, delta in self.invoke.legs:
            deltas[account] = deltas.get(account, 0) + delta
        return deltas

    @property
    def reported_accounts(self) -> dict[int, AccountState]:
        """The version and balance of each account in the answer; empty if there is no answer."""
        return {} if self.answer is None else self.answer.accounts

    def describe(self) -> str:
        """Describe the operation in one line, as evidence in the report of an anomaly."""
        legs = ", ".join(f"{account} {delta:+d}" for account, delta in self.invoke.legs) or "no legs"
        accounts = ", ".join(
            f"{account} v{reported.version} = {reported.balance}"
            for account, reported in sorted(self.reported_accounts.items())[:_DESCRIBED_ACCOUNTS_MAX]
        )
        end_text = "open" if self.end_ns == FOREVER_NS else str(self.end_ns)
        text = f"{self.invoke.op} {self.id} by {self.invoke.process} [{self.invoke.t_ns}, {end_text}] ns"
        text += f" ({legs})" if self.invoke.op == TRANSFER else ""
        return f"{text}: {self.outcome}" + (f", saw {accounts}" if accounts else "")


class History(msgspec.Struct):
    """The state at the beginning and all operations in the order of their invocation."""

    genesis: dict[int, AccountState]
    operations: list[Operation]

    def beginnings(self) -> dict[int, AccountState]:
        """The initial state of every account. One that was opened later begins with version and balance 0."""
        named = {account for each in self.operations for account in (*each.deltas, *each.reported_accounts)}
        return dict.fromkeys(sorted(named), AccountState(0, 0)) | self.genesis


def parse(lines: Iterable[bytes | str]) -> History:
    """Read lines of a history, skipping empty ones; raises :class:`HistoryError` as :func:`read` does."""
    return collect(_decode(lines))


def write(path: Path, events: Iterable[Event]) -> None:
    encoder = msgspec.json.Encoder()
    with path.open("wb") as file:
        file.writelines(encoder.encode(event) + b"\n" for event in events)


def collect(events: Iterable[tuple[int, Event]]) -> History:
    """Pair events, given with their line numbers, into operations. Raises :class:`HistoryError`."""
    genesis: dict[int, AccountState] | None = None
    operations: dict[str, Operation] = {}
    # The id of each process's unanswered operation.
    pending_id_by_process: dict[str, str] = {}
    last_initial = last_possible = 0
    for line_number, event in events:
        if event.op == GENESIS:
            if genesis is not None or event.type != "ok" or not event.accounts:
                raise HistoryError(
                    f"line {line_number}: the genesis must be the first event, with type ok and accounts"
                )
            genesis = event.accounts
            last_initial = max(genesis)
            last_possible = last_initial + _AHEAD_MAX
            continue
        if genesis is None:
            raise HistoryError(f"line {line_number}: the first event must be the genesis")
        mentioned_accounts = (*event.accounts, *(account for account, _ in event.legs))
        last_possible += event.count
        unknown_accounts = [
            account
            for account in mentioned_accounts
            if account not in genesis and not last_initial < account <= last_possible
        ]
        if unknown_accounts:
            raise HistoryError(
                f"line {line_number}: account {unknown_accounts[0]} is not in the genesis, nor opened"
            )
        if event.type == "invoke":
            _add_invocation(line_number, event, operations, pending_id_by_process)
        else:
            _add_answer(line_number, event, operations, pending_id_by_process)
    if genesis is None:
        raise HistoryError("line 1: the history is empty")
    return History(genesis, sorted(operations.values(), key=lambda operation: operation.invoke.t_ns))


def _decode(lines: Iterable[bytes | str]) -> Iterator[tuple[int, Event]]:
    decoder = msgspec.json.Decoder(Event)
    for line_number, text in enumerate(lines, 1):
        if text.isspace():
            continue
        try:
            event = decoder.decode(text)
        except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
            raise HistoryError(f"line {line_number}: {error}") from error
        is_in_range = 0 <= event.t_ns < FOREVER_NS and 0 <= event.count <= _COUNT_MAX
        if not is_in_range or any(abs(delta) > _DELTA_MAX for _, delta in event.legs):
            raise HistoryError(f"line {line_number}: a number is out of range")
        yield line_number, event


def _add_invocation(
    line_number: int, event: Event, operations: dict[str, Operation], pending_id_by_process: dict[str, str]
) -> None:
    if event.id in operations:
        raise HistoryError(f"line {line_number}: {event.id} was invoked before")
    if event.process in pending_id_by_process:
        pending_id = pending_id_by_process[event.process]
        raise HistoryError(
            f"line {line_number}: process {event.process} has an operation without an answer, {pending_id}"
        )
    if event.op == TRANSFER and not event.legs:
        raise HistoryError(f"line {line_number}: a transfer needs legs")
    if (event.op == OPEN) != (event.count > 0):
        raise HistoryError(f"line {line_number}: an opening needs a count, and nothing else has one")
    operations[event.id] = Operation(event)
    pending_id_by_process[event.process] = event.id


def _add_answer(
    line_number: int, event: Event, operations: dict[str, Operation], pending_id_by_process: dict[str, str]
) -> None:
    operation = operations.get(event.id)
    if operation is None or operation.invoke.op != event.op:
        raise HistoryError(f"line {line_number}: {event.id} was not invoked as {event.op}")
    if event.t_ns < operation.invoke.t_ns:
        raise HistoryError(
            f"line {line_number}: {event.id} has an answer that is earlier than its invocation"
        )
    if pending_id_by_process.get(event.process) == event.id:
        del pending_id_by_process[event.process]
    if event.type == "info":
        if event.reason == ACKNOWLEDGED:
            operation.acknowledged_ns = event.t_ns
            if operation.outcome == "fail":
                operation.contradictions.append(event)
        return
    if event.op == TRANSFER and event.type == "ok" and set(event.accounts) != set(operation.deltas):
        raise HistoryError(
            f"line {line_number}: a committed transfer must name the version of each of its accounts"
        )
    if event.op == OPEN and event.type == "ok" and not event.accounts:
        raise HistoryError(f"line {line_number}: a committed opening must name its accounts")
    if operation.acknowledged_ns is not None and event.type == "fail":
        operation.contradictions.append(event)
    first_answer = operation.answer
    if first_answer is None:
        operation.answer, operation.outcome, operation.end_ns = event, event.type, event.t_ns
    elif (
        first_answer.type != event.type
        or first_answer.accounts != event.accounts
        or first_answer.positions != event.positions
    ):
        operation.contradictions.append(event)

"""Reads and writes histories: one JSON line per event, paired into operations.

A history records what clients requested and what the bank answered. The first line is the *genesis*, the
initial state: its ``op`` is ``genesis``, its ``type`` is ``ok``, and ``accounts`` has every account's version
and balance. Each operation has a line of type ``invoke``, and a later line with the same id. As in Jepsen,
the type of that line is ``ok``, ``fail`` (it had no effect) or ``info`` (the outcome is unknown).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, Literal

import msgspec

TRANSFER: Final = "transfer"
READ: Final = "read"
AUDIT: Final = "audit"
GENESIS: Final = "genesis"
ACKNOWLEDGED: Final = "committed"
"""The reason in an ``info`` event for a commit that was acknowledged without versions."""
FOREVER_NS: Final = 2**62
"""End time of an operation without a known outcome."""
UNVERSIONED: Final = -1
"""Placeholder for an answer that has no version. Only the ``linearizability`` module accepts it."""
_DELTA_MAX: Final = 2**62


class HistoryError(Exception):
    """A file is not a valid history. The message begins with the line number."""


class Seen(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An account in a reply: how many committed changes it has had, and its balance after them."""

    version: int
    balance: int


class Position(msgspec.Struct, frozen=True):
    """The place of an outcome in a cluster's log. The verdict does not depend on ballots."""

    cluster: int
    slot: int
    index: int


class Event(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    """One line of a history.

    ``t_ns`` is the time on one monotonic clock for the whole file. ``legs`` are a transfer's (account,
    change of balance) pairs. ``total`` is the sum that an audit counted.

    ``via`` is "rest" for a transfer that used the REST API instead of the client library. A transfer that
    ends with ``info`` and the reason ``committed`` was acknowledged, but without its new account versions.
    """

    process: str
    type: Literal["invoke", "ok", "fail", "info"]
    op: Literal["transfer", "read", "audit", "genesis"]
    id: str
    t_ns: int
    legs: list[tuple[int, int]] = []
    positions: list[Position] = []
    accounts: dict[int, Seen] = {}
    reason: str | None = None
    total: int | None = None
    via: Literal["", "rest"] = ""


class Operation(msgspec.Struct):
    """An operation from its invocation to its answer; ``outcome`` is ``ok``, ``fail`` or ``info``.

    ``acknowledged_ns`` is the time of an answer that reported a commit without account versions.
    ``contradictions`` holds later answers that contradict an earlier one.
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
    def seen(self) -> dict[int, Seen]:
        """The version and balance of each account in the answer; empty if there is no answer."""
        return {} if self.answer is None else self.answer.accounts

    def words(self) -> str:
        """Describe the operation for an anomaly's evidence."""
        legs = ", ".join(f"{account} {delta:+d}" for account, delta in self.invoke.legs) or "no legs"
        accounts = ", ".join(f"{a} v{s.version} = {s.balance}" for a, s in sorted(self.seen.items())[:8])
        end = "open" if self.end_ns == FOREVER_NS else str(self.end_ns)
        text = f"{self.invoke.op} {self.id} by {self.invoke.process} [{self.invoke.t_ns}, {end}] ns"
        text += f" ({legs})" if self.invoke.op == TRANSFER else ""
        return f"{text}: {self.outcome}" + (f", saw {accounts}" if accounts else "")


class History(msgspec.Struct):
    """The state at the beginning and all operations in the order of their invocation."""

    genesis: dict[int, Seen]
    operations: list[Operation]


def read(path: Path) -> History:
    """Read a history file.

    Raises:
        HistoryError: a line is malformed or contradicts an earlier one.
        OSError: the file cannot be read.
    """
    with path.open("rb") as lines:
        return parse(lines)


def parse(lines: Iterable[bytes | str]) -> History:
    """Read lines of a history, skipping empty ones; raises :class:`HistoryError` as :func:`read` does."""
    return collect(_decode(lines))


def write(path: Path, events: Iterable[Event]) -> None:
    """Write one line per event."""
    encoder = msgspec.json.Encoder()
    with path.open("wb") as file:
        file.writelines(encoder.encode(event) + b"\n" for event in events)


def collect(events: Iterable[tuple[int, Event]]) -> History:
    """Pair events, given with their line numbers, into operations. Raises :class:`HistoryError`."""
    genesis: dict[int, Seen] | None = None
    operations: dict[str, Operation] = {}
    # The id of each process's unanswered operation.
    pending: dict[str, str] = {}
    for line, event in events:
        if event.op == GENESIS:
            if genesis is not None or event.type != "ok" or not event.accounts:
                raise HistoryError(
                    f"line {line}: the genesis must be the first event, with type ok and accounts"
                )
            genesis = event.accounts
            continue
        if genesis is None:
            raise HistoryError(f"line {line}: the first event must be the genesis")
        mentioned = (*event.accounts, *(account for account, _ in event.legs))
        unknown = [account for account in mentioned if account not in genesis]
        if unknown:
            raise HistoryError(f"line {line}: account {unknown[0]} is not in the genesis")
        if event.type == "invoke":
            _add_invocation(line, event, operations, pending)
        else:
            _add_answer(line, event, operations, pending)
    if genesis is None:
        raise HistoryError("line 1: the history is empty")
    return History(genesis, sorted(operations.values(), key=lambda operation: operation.invoke.t_ns))


def _decode(lines: Iterable[bytes | str]) -> Iterator[tuple[int, Event]]:
    decoder = msgspec.json.Decoder(Event)
    for line, text in enumerate(lines, 1):
        if text.isspace():
            continue
        try:
            event = decoder.decode(text)
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise HistoryError(f"line {line}: {error}") from error
        if not 0 <= event.t_ns < FOREVER_NS or any(abs(delta) > _DELTA_MAX for _, delta in event.legs):
            raise HistoryError(f"line {line}: a number is out of range")
        yield line, event


def _add_invocation(
    line: int, event: Event, operations: dict[str, Operation], pending: dict[str, str]
) -> None:
    if event.id in operations:
        raise HistoryError(f"line {line}: {event.id} was invoked before")
    if event.process in pending:
        other = pending[event.process]
        raise HistoryError(
            f"line {line}: process {event.process} has an operation without an answer, {other}"
        )
    if event.op == TRANSFER and not event.legs:
        raise HistoryError(f"line {line}: a transfer needs legs")
    operations[event.id] = Operation(event)
    pending[event.process] = event.id


def _add_answer(line: int, event: Event, operations: dict[str, Operation], pending: dict[str, str]) -> None:
    operation = operations.get(event.id)
    if operation is None or operation.invoke.op != event.op:
        raise HistoryError(f"line {line}: {event.id} was not invoked as {event.op}")
    if event.t_ns < operation.invoke.t_ns:
        raise HistoryError(f"line {line}: {event.id} has an answer that is earlier than its invocation")
    if pending.get(event.process) == event.id:
        del pending[event.process]
    if event.type == "info":
        if event.reason == ACKNOWLEDGED:
            operation.acknowledged_ns = event.t_ns
            if operation.outcome == "fail":
                operation.contradictions.append(event)
        return
    if event.op == TRANSFER and event.type == "ok" and set(event.accounts) != set(operation.deltas):
        raise HistoryError(f"line {line}: a committed transfer must name the version of each of its accounts")
    if operation.acknowledged_ns is not None and event.type == "fail":
        operation.contradictions.append(event)
    first = operation.answer
    if first is None:
        operation.answer, operation.outcome, operation.end_ns = event, event.type, event.t_ns
    elif (first.type, first.accounts, first.positions) != (event.type, event.accounts, event.positions):
        operation.contradictions.append(event)

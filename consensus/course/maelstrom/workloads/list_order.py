"""Finds the anomalies of transactions that append to lists and read them.

A list shows every value that was appended to it, in order. So a read reveals the order of the key's writers
up to that point (Kingsbury and Alvaro, Elle, 2020). Every reported anomaly is proved by the answers, but an
anomaly that no read reveals is missed.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from consensus.course.maelstrom.operations import Findings, Operation, short
from consensus.verification.checker.graph import Graph

Element = Any
Key = Any


class Model(NamedTuple):
    """A consistency model, defined by the ordering constraints that it enforces.

    Attributes:
        reads_before_writes: if A reads a list and misses a value that B appends, A must come before B.
            Each transaction must also see a single state of the database, plus its own appends.
        real_time: a transaction that was answered comes before every transaction that began later.
    """

    reads_before_writes: bool
    real_time: bool


STRICT: Final = Model(reads_before_writes=True, real_time=True)
MODELS: Final = {
    "strict-serializable": STRICT,
    "serializable": Model(reads_before_writes=True, real_time=False),
    "read-committed": Model(reads_before_writes=False, real_time=False),
}
REASONS: Final = {"real time": "it was answered before the next one began"}
"""Fuller wording for the edge reasons that :class:`Graph` supplies itself."""


class Link(NamedTuple):
    """A transaction on a cycle, and why it precedes the next."""

    operation: Operation
    why: str

    @property
    def last_ns(self) -> int:
        return self.operation.last_ns

    def describe(self) -> str:
        return f"{self.operation.describe()}; it precedes the next: {REASONS.get(self.why, self.why)}"


class Read(NamedTuple):
    """A list that a transaction read, without its own appends."""

    operation: Operation
    values: list[Element]


class Lists:
    """The writers and the reads of each key, collected from the transactions of a run."""

    def __init__(self, operations: Sequence[Operation], model: Model, findings: Findings) -> None:
        self.findings = findings
        self.model = model
        self.writers: dict[Key, dict[Element, Operation]] = {}
        self.reads: dict[Key, list[Read]] = {}
        for operation in operations:
            for function, key, value in operation.request["txn"]:
                if function == "append":
                    self.writers.setdefault(key, {})[value] = operation
        for operation in operations:
            if operation.outcome == "ok":
                self._read(operation)

    def _read(self, operation: Operation) -> None:
        """Collect the reads of a transaction, and compare them with each other and with its appends."""
        appends_so_far: dict[Key, list[Element]] = {}
        earlier_reads: dict[Key, list[Element]] = {}
        for function, key, value in operation.reply["txn"]:
            if function == "append":
                appends_so_far.setdefault(key, []).append(value)
                continue
            values, own_appends = value or [], appends_so_far.get(key, [])
            from_others = values[: max(0, len(values) - len(own_appends))]
            ends_with_own_appends = values[len(from_others) :] == own_appends
            differs_from_earlier_read = key in earlier_reads and earlier_reads[key] != from_others
            if not ends_with_own_appends or differs_from_earlier_read:
                if self.model.reads_before_writes:
                    text = f"a transaction read {short(values)} from key {key}, contradicting its own steps"
                    self.findings.add("internal", text, operation)
                from_others = [element for element in values if element not in own_appends]
            earlier_reads[key] = from_others
            self.reads.setdefault(key, []).append(Read(operation, from_others))

    def order(self, key: Key) -> list[Element] | None:
        """The values of a key in order, as far as they were read; None if the reads contradict each other."""
        reads, writers = self.reads.get(key, []), self.writers.get(key, {})
        longest = max(reads, key=lambda read: len(read.values), default=None)
        if longest is None:
            return []
        is_consistent = True
        for read in reads:
            is_consistent &= self._is_possible(key, read, writers)
            if read.values != longest.values[: len(read.values)]:
                text = f"two reads of key {key} show its values in different orders"
                self.findings.add("incompatible_order", text, read.operation, longest.operation)
                is_consistent = False
        return longest.values if is_consistent else None

    def _is_possible(self, key: Key, read: Read, writers: dict[Element, Operation]) -> bool:
        """Whether every value of a read was appended once, by a transaction that was not refused."""
        findings_before = self.findings.counts.total()
        if any(isinstance(element, list | dict) or element not in writers for element in read.values):
            text = f"a read of key {key} shows a value that was never appended: {short(read.values)}"
            self.findings.add("invented_value", text, read.operation)
            return False
        if len(set(read.values)) < len(read.values):
            text = f"a read of key {key} shows a value twice: {short(read.values)}"
            self.findings.add("duplicate_value", text, read.operation)
        for element in read.values:
            if writers[element].outcome == "fail":
                text = f"a read of key {key} shows {element}, whose transaction was answered with an error"
                self.findings.add("aborted_read", text, writers[element], read.operation)
        return self.findings.counts.total() == findings_before


def judge(operations: Sequence[Operation], model: Model, findings: Findings) -> None:
    """Add every anomaly that the answers prove under ``model``."""
    lists = Lists(operations, model, findings)
    orders = {key: key_order for key in lists.writers if (key_order := lists.order(key)) is not None}
    committed = {id(operation) for operation in operations if operation.outcome == "ok"}
    committed |= {id(lists.writers[key][value]) for key, order in orders.items() for value in order}
    for key in orders:
        _find_intermediate_reads(key, lists, findings)
    graph = Graph([operation for operation in operations if id(operation) in committed])
    for key, order in orders.items():
        writers = lists.writers[key]
        unread = [
            writer for value, writer in writers.items() if value not in order and id(writer) in committed
        ]
        _connect(graph, key, [writers[value] for value in order], unread, lists)
    if model.real_time:
        graph.real_time()
    cycle = graph.smallest_cycle()
    if cycle:
        _report(cycle, findings)


def _find_intermediate_reads(key: Key, lists: Lists, findings: Findings) -> None:
    """Find reads that end between two appends of one transaction."""
    appended: dict[int, list[Element]] = {}
    for value, writer in lists.writers[key].items():
        appended.setdefault(id(writer), []).append(value)
    for read in lists.reads.get(key, []):
        if not read.values:
            continue
        writer = lists.writers[key][read.values[-1]]
        if writer is not read.operation and appended[id(writer)][-1] != read.values[-1]:
            text = f"a read of key {key} shows {read.values[-1]}, but not its writer's next append"
            findings.add("intermediate_read", text, writer, read.operation)


def _connect(
    graph: Graph[Operation], key: Key, writers: list[Operation], unread: list[Operation], lists: Lists
) -> None:
    """Add the order of the transactions on a key.

    Args:
        graph: the dependency graph of all transactions that have taken effect.
        key: the key.
        writers: the writers of the values that were read, in order.
        unread: writers of values that no read shows. They come after all others, because lists only grow.
        lists: the reads.
    """

    def edge(before: Operation, after: Operation, why: str) -> None:
        if before is not after:
            via = graph.helper(why)  # an extra node that carries the reason for the edge
            graph.edge(graph.node(before), via)
            graph.edge(via, graph.node(after))

    for before, after in pairwise(writers):
        edge(before, after, f"it appended to key {key} first")
    if writers:
        for after in unread:
            edge(writers[-1], after, f"it appended to key {key} first")
    for operation, values in lists.reads.get(key, []):
        if values:
            edge(writers[len(values) - 1], operation, f"the next one read its value in key {key}")
        if lists.model.reads_before_writes:
            # The read precedes the first append that it missed. If it saw all values that any read shows,
            # it precedes every unread append.
            for after in writers[len(values) : len(values) + 1] or unread:
                edge(operation, after, f"it read key {key} and missed the next one's append")


def _report(cycle: list[tuple[Operation, str]], findings: Findings) -> None:
    links = [Link(*link) for link in cycle]
    if len(cycle) == 2 and _is_lost_update(cycle[0][0], cycle[1][0]):
        text = "two transactions read the same list and appended to it, each missing the other's value"
        findings.add("lost_update", text, *links)
    else:
        findings.add("cycle", "no order of these transactions explains their answers", *links)


def _is_lost_update(one: Operation, other: Operation) -> bool:
    """Whether both transactions have read the same list and then appended to it."""

    def updates(operation: Operation) -> list[tuple[Key, list[Element]]]:
        steps = operation.reply.get("txn", []) if operation.outcome == "ok" else []
        appended = [(key, index) for index, (function, key, _) in enumerate(steps) if function == "append"]
        return [
            (key, value or [])
            for index, (function, key, value) in enumerate(steps)
            if function == "r"
            and any(other_key == key and later_index > index for other_key, later_index in appended)
        ]

    return any(update in updates(other) for update in updates(one))

"""Finds the anomalies of transactions that append to lists and read them.

Each key holds a list. A transaction is a sequence of steps, and each step is either an append,
``["append", key, value]``, or a read, ``["r", key, list]``.

A list shows every value that was appended to it, in order. So a read reveals the order in which transactions
have written that key. These orders form a dependency graph, and a cycle in the graph is an anomaly. The
method is that of Elle (Kingsbury and Alvaro, 2020).

Every reported anomaly is proved by the answers, but an anomaly that no read reveals is missed.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from consensus.course.maelstrom.operations import Findings, Operation, compact_json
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
"""Each edge of the graph carries a reason. This expands the reason that :class:`Graph` adds by itself."""


class CycleLink(NamedTuple):
    """A transaction on a dependency cycle, and why it must precede the next transaction on the cycle."""

    operation: Operation
    why: str

    @property
    def latest_event_ns(self) -> int:
        return self.operation.latest_event_ns

    def describe(self) -> str:
        return f"{self.operation.describe()}; it precedes the next: {REASONS.get(self.why, self.why)}"


class Read(NamedTuple):
    """A list that a transaction read, minus the values that the same transaction had appended."""

    operation: Operation
    values: list[Element]


class ListHistory:
    """The writers and the reads of each key, collected from the transactions of a run."""

    def __init__(self, operations: Sequence[Operation], model: Model, findings: Findings) -> None:
        self.findings = findings
        self.model = model
        self.writers: dict[Key, dict[Element, Operation]] = {}
        """For each key and value, the transaction that appended the value."""
        self.reads: dict[Key, list[Read]] = {}
        for operation in operations:
            for step_type, key, value in operation.request["txn"]:
                if step_type == "append":
                    self.writers.setdefault(key, {})[value] = operation
        for operation in operations:
            if operation.outcome == "ok":
                self._collect_reads(operation)

    def _collect_reads(self, operation: Operation) -> None:
        """Collect a transaction's reads, and check that they agree with each other and with its appends."""
        appends_so_far: dict[Key, list[Element]] = {}
        earlier_reads: dict[Key, list[Element]] = {}
        for step_type, key, value in operation.reply["txn"]:
            if step_type == "append":
                appends_so_far.setdefault(key, []).append(value)
                continue
            values, own_appends = value or [], appends_so_far.get(key, [])
            values_from_others = values[: max(0, len(values) - len(own_appends))]
            ends_with_own_appends = values[len(values_from_others) :] == own_appends
            differs_from_earlier_read = key in earlier_reads and earlier_reads[key] != values_from_others
            if not ends_with_own_appends or differs_from_earlier_read:
                if self.model.reads_before_writes:
                    text = (
                        f"a transaction read {compact_json(values)} from key {key}, "
                        f"contradicting its own steps"
                    )
                    self.findings.add("internal", text, operation)
                values_from_others = [element for element in values if element not in own_appends]
            earlier_reads[key] = values_from_others
            self.reads.setdefault(key, []).append(Read(operation, values_from_others))

    def append_order(self, key: Key) -> list[Element] | None:
        """The values of a key in the order of their appends, as far as reads have shown them.

        If a read is impossible or two reads contradict each other, add an anomaly and return None.
        """
        reads, writers = self.reads.get(key, []), self.writers.get(key, {})
        longest_read = max(reads, key=lambda read: len(read.values), default=None)
        if longest_read is None:
            return []
        is_consistent = True
        for read in reads:
            is_consistent &= self._is_possible(key, read, writers)
            if read.values != longest_read.values[: len(read.values)]:
                text = f"two reads of key {key} show its values in different orders"
                self.findings.add("incompatible_order", text, read.operation, longest_read.operation)
                is_consistent = False
        return longest_read.values if is_consistent else None

    def _is_possible(self, key: Key, read: Read, writers: dict[Element, Operation]) -> bool:
        """Whether each value of a read occurs once, and was appended by a transaction that was not refused.

        If not, add an anomaly.
        """
        anomaly_count_before = self.findings.counts.total()
        if any(isinstance(element, list | dict) or element not in writers for element in read.values):
            text = f"a read of key {key} shows a value that was never appended: {compact_json(read.values)}"
            self.findings.add("invented_value", text, read.operation)
            return False
        if len(set(read.values)) < len(read.values):
            text = f"a read of key {key} shows a value twice: {compact_json(read.values)}"
            self.findings.add("duplicate_value", text, read.operation)
        for element in read.values:
            if writers[element].outcome == "fail":
                text = f"a read of key {key} shows {element}, whose transaction was answered with an error"
                self.findings.add("aborted_read", text, writers[element], read.operation)
        return self.findings.counts.total() == anomaly_count_before


def judge(operations: Sequence[Operation], model: Model, findings: Findings) -> None:
    """Add every anomaly that the answers prove under ``model``."""
    history = ListHistory(operations, model, findings)
    order_by_key = {
        key: key_order for key in history.writers if (key_order := history.append_order(key)) is not None
    }
    # A transaction has committed if it was answered with "ok", or if a read shows one of its values.
    committed_ids = {id(operation) for operation in operations if operation.outcome == "ok"}
    committed_ids |= {
        id(history.writers[key][value]) for key, order in order_by_key.items() for value in order
    }
    for key in order_by_key:
        _find_intermediate_reads(key, history, findings)
    graph = Graph([operation for operation in operations if id(operation) in committed_ids])
    for key, order in order_by_key.items():
        writers = history.writers[key]
        unread_writers = [
            writer for value, writer in writers.items() if value not in order and id(writer) in committed_ids
        ]
        ordered_writers = [writers[value] for value in order]
        _add_key_edges(graph, key, ordered_writers, unread_writers, history)
    if model.real_time:
        graph.add_real_time_edges()  # adds an edge from A to B if A was answered before B began
    cycle = graph.smallest_cycle()
    if cycle:
        _report_cycle(cycle, findings)


def _find_intermediate_reads(key: Key, history: ListHistory, findings: Findings) -> None:
    """Find reads that show only some of the values that another transaction appended to the key."""
    values_by_writer_id: dict[int, list[Element]] = {}
    for value, writer in history.writers[key].items():
        values_by_writer_id.setdefault(id(writer), []).append(value)
    for read in history.reads.get(key, []):
        if not read.values:
            continue
        writer = history.writers[key][read.values[-1]]
        if writer is not read.operation and values_by_writer_id[id(writer)][-1] != read.values[-1]:
            text = f"a read of key {key} shows {read.values[-1]}, but not its writer's next append"
            findings.add("intermediate_read", text, writer, read.operation)


def _add_key_edges(
    graph: Graph[Operation],
    key: Key,
    ordered_writers: list[Operation],
    unread_writers: list[Operation],
    history: ListHistory,
) -> None:
    """Add the edges that order the transactions which read or append to one key.

    Args:
        graph: the dependency graph of all transactions that have taken effect.
        key: the key whose reads and appends are considered.
        ordered_writers: the writer of each value that some read shows, in list order.
        unread_writers: the writers of values that no read shows. They come after ``ordered_writers``, because
            lists only grow.
        history: supplies the key's reads and the consistency model.
    """

    def add_edge(before: Operation, after: Operation, why: str) -> None:
        if before is not after:
            reason_node = graph.add_helper_node(why)  # an extra node that carries the reason for the edge
            graph.edge(graph.node(before), reason_node)
            graph.edge(reason_node, graph.node(after))

    for before, after in pairwise(ordered_writers):
        add_edge(before, after, f"it appended to key {key} first")
    if ordered_writers:
        for after in unread_writers:
            add_edge(ordered_writers[-1], after, f"it appended to key {key} first")
    for operation, values in history.reads.get(key, []):
        if values:
            add_edge(ordered_writers[len(values) - 1], operation, f"the next one read its value in key {key}")
        if history.model.reads_before_writes:
            # The read precedes the first append that it missed. If no other read shows more values, that
            # append is unknown, so the read precedes all the unread ones.
            is_next_append_known = len(values) < len(ordered_writers)
            missed_writers = [ordered_writers[len(values)]] if is_next_append_known else unread_writers
            for after in missed_writers:
                add_edge(operation, after, f"it read key {key} and missed the next one's append")


def _report_cycle(cycle: list[tuple[Operation, str]], findings: Findings) -> None:
    links = [CycleLink(operation, why) for operation, why in cycle]
    if len(links) == 2 and _is_lost_update(links[0].operation, links[1].operation):
        text = "two transactions read the same list and appended to it, each missing the other's value"
        findings.add("lost_update", text, *links)
    else:
        findings.add("cycle", "no order of these transactions explains their answers", *links)


def _is_lost_update(first: Operation, second: Operation) -> bool:
    """Whether both transactions have read the same list and then appended to it."""

    def reads_followed_by_append(operation: Operation) -> list[tuple[Key, list[Element]]]:
        steps = operation.reply.get("txn", []) if operation.outcome == "ok" else []
        append_positions = [
            (key, index) for index, (step_type, key, _) in enumerate(steps) if step_type == "append"
        ]
        return [
            (key, value or [])
            for index, (step_type, key, value) in enumerate(steps)
            if step_type == "r"
            and any(other_key == key and later_index > index for other_key, later_index in append_positions)
        ]

    return any(read in reads_followed_by_append(second) for read in reads_followed_by_append(first))

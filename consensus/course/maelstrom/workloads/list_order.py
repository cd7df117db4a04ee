"""Finds the anomalies of transactions that append to lists and read them.

Each key holds a list. A transaction is a sequence of steps, and each step is either an append,
``["append", key, value]``, or a read, ``["r", key, list]``.

A list shows every value that was appended to it, in order. So a read reveals the order in which transactions
have written that key. These orders form a dependency graph, and a cycle in the graph is an anomaly. The
method is that of Elle (Kingsbury and Alvaro, 2020).

Every reported anomaly is proved by the answers, but an anomaly that no read reveals is missed.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

from consensus.course.maelstrom.operations import Findings, Operation, compact_json
from consensus.verification.checker.graph import Graph

type Element = Any
type Key = Any


class Model(NamedTuple):
    """A consistency model, defined by the ordering constraints that it enforces.

    Attributes:
        reads_before_writes: if A reads a list and misses a value that B appends, A must come before B.
            Each transaction must also see a single state of the database, plus its own appends.
        real_time: a transaction that was answered comes before every transaction that began later.
        committed_reads: a read shows only what a transaction has committed, and comes after that transaction.
    """

    reads_before_writes: bool
    real_time: bool
    committed_reads: bool = True


STRICT: Final = Model(reads_before_writes=True, real_time=True)
MODELS: Final = {
    "strict-serializable": STRICT,
    "serializable": Model(reads_before_writes=True, real_time=False),
    "read-committed": Model(reads_before_writes=False, real_time=False),
    "read-uncommitted": Model(reads_before_writes=False, real_time=False, committed_reads=False),
}
"""The consistency models by name, from the strongest to the weakest. Each implies all that follow it."""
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


class Dependencies:
    """The order that the answers force on committed transactions.

    An edge is of one of Adya's types: ``ww`` (the next overwrote), ``wr`` (the next read) or ``rw`` (the next
    overwrote what this one read).
    """

    def __init__(self, committed: Sequence[Operation]) -> None:
        self._graph = Graph(committed)
        self._type_by_reason: dict[str, str] = {}

    def link(self, edge_type: str, before: Sequence[Operation], after: Sequence[Operation], why: str) -> None:
        """Each of ``before`` precedes each of ``after``, other than itself."""
        self._type_by_reason[why] = edge_type
        on_both_sides = set(before).intersection(after)
        self._join([operation for operation in before if operation not in on_both_sides], after, why)
        # Two that are on both sides precede each other. More of them cannot make a shorter cycle.
        for operation in [operation for operation in dict.fromkeys(before) if operation in on_both_sides][:2]:
            self._join([operation], [other for other in after if other is not operation], why)

    def _join(self, before: Sequence[Operation], after: Sequence[Operation], why: str) -> None:
        if before and after:
            helper = self._graph.add_helper_node(why)
            for operation in before:
                self._graph.edge(self._graph.node(operation), helper)
            for operation in after:
                self._graph.edge(helper, self._graph.node(operation))

    def report_cycle(self, model: Model, findings: Findings) -> None:
        if model.real_time:
            self._graph.add_real_time_edges()
        links = [CycleLink(operation, why) for operation, why in self._graph.smallest_cycle()]
        types = [self._type_by_reason.get(link.why, "real time") for link in links]
        if "rw" in types and len(links) == 2 and _is_lost_update(links[0].operation, links[1].operation):
            text = (
                "two transactions read the same state of a key and wrote it, each missing the other's value"
            )
            findings.add("lost_update", text, *links)
        elif links:
            name = {0: "G1c" if "wr" in types else "G0", 1: "G-single"}.get(types.count("rw"), "G2")
            name += "-realtime" if "real time" in types else ""
            findings.add("cycle", f"no order of these transactions explains their answers ({name})", *links)


class Read(NamedTuple):
    """A list that a transaction read, minus the values that the same transaction had appended."""

    operation: Operation
    values: list[Element]


class ListHistory:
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
                elif not ends_with_own_appends:
                    values_from_others = values
            writers = self.writers.get(key, {})
            if any(
                type(element) is int and writers.get(element) is operation and element not in own_appends
                for element in values
            ):
                text = f"a transaction read a value from key {key} before it appended that value itself"
                self.findings.add("future_read", text, operation)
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
                is_consistent = False
                if self.model.committed_reads:
                    text = f"two reads of key {key} show its values in different orders"
                    self.findings.add("incompatible_order", text, read.operation, longest_read.operation)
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
            if writers[element].outcome == "fail" and self.model.committed_reads:
                text = f"a read of key {key} shows {element}, whose transaction was answered with an error"
                self.findings.add("aborted_read", text, writers[element], read.operation)
        return self.findings.counts.total() == anomaly_count_before


def judge(operations: Sequence[Operation], model: Model, findings: Findings) -> None:
    history = ListHistory(operations, model, findings)
    order_by_key = {
        key: key_order for key in history.writers if (key_order := history.append_order(key)) is not None
    }
    # A transaction without an outcome has committed if a read shows one of its values.
    committed = {operation for operation in operations if operation.outcome == "ok"}
    shown = {history.writers[key][value] for key, order in order_by_key.items() for value in order}
    committed |= {writer for writer in shown if writer.outcome != "fail"}
    graph = Dependencies([operation for operation in operations if operation in committed])
    for key, order in order_by_key.items():
        writers, read_values = history.writers[key], set(order)
        unread_writers = [
            writer for value, writer in writers.items() if value not in read_values and writer in committed
        ]
        ordered_writers = [writers[value] for value in order if writers[value] in committed]
        if model.committed_reads:
            _find_intermediate_reads(key, history, findings)
        _add_key_edges(graph, key, ordered_writers, unread_writers, history)
    graph.report_cycle(model, findings)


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
    graph: Dependencies,
    key: Key,
    ordered_writers: list[Operation],
    unread_writers: list[Operation],
    history: ListHistory,
) -> None:
    """Add the edges that order the transactions which read or append to one key.

    Args:
        ordered_writers: the writer of each value that some read shows, in list order.
        unread_writers: the writers of values that no read shows. Under serializability they come after
            ``ordered_writers``, because lists only grow. A weaker model may have lost their values.
    """
    model, appended_first = history.model, f"it appended to key {key} first"
    for before, after in pairwise(ordered_writers):
        graph.link("ww", [before], [after], appended_first)
    if not model.committed_reads:
        return
    if model.reads_before_writes:
        graph.link("ww", ordered_writers[-1:], unread_writers, appended_first)
    for operation, values in history.reads.get(key, []):
        if values:
            last_writer = ordered_writers[len(values) - 1]
            graph.link("wr", [last_writer], [operation], f"the next one read its value in key {key}")
        if model.reads_before_writes:
            # The read precedes the first append that it missed. If no other read shows more values, that
            # append is unknown, so the read precedes all the unread ones.
            missed_writers = ordered_writers[len(values) : len(values) + 1] or unread_writers
            graph.link(
                "rw", [operation], missed_writers, f"it read key {key} and missed the next one's append"
            )


def _is_lost_update(first: Operation, second: Operation) -> bool:
    """Whether both transactions have read the same state of a key and then written it."""

    def reads_followed_by_append(operation: Operation) -> list[tuple[Key, list[Element]]]:
        steps = operation.reply.get("txn", []) if operation.outcome == "ok" else []
        append_positions = [
            (key, index) for index, (step_type, key, _) in enumerate(steps) if step_type != "r"
        ]
        return [
            (key, value or [])
            for index, (step_type, key, value) in enumerate(steps)
            if step_type == "r"
            and any(other_key == key and later_index > index for other_key, later_index in append_positions)
        ]

    return any(read in reads_followed_by_append(second) for read in reads_followed_by_append(first))

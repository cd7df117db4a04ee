"""Finds the anomalies of transactions that write registers, ``["w", key, value]``, and read them.

Each value is written to a key once, so a read names its writer. Unlike a list, a register hides the order of
its writers. Only three things reveal it: null comes first; a transaction that reads a key and then writes it
follows the value that it read; and, under strict serializability, a write follows those that were answered
before it began. Every reported anomaly is proved by the answers, but many anomalies leave no proof.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from consensus.course.maelstrom.operations import Findings, Operation, compact_json
from consensus.course.maelstrom.workloads.list_order import Dependencies, Model


class Register:
    """The transactions that used one key."""

    def __init__(self) -> None:
        self.writers: dict[int, Operation] = {}
        """For each value of the register, the transaction that wrote it."""
        self.last_values: dict[Operation, int] = {}
        """The value that each writer wrote last. Its earlier values are intermediate."""
        self.first_reads: defaultdict[int | None, list[Operation]] = defaultdict(list)
        """For each value, the transactions whose first use of the key was to read it."""


def judge(operations: Sequence[Operation], model: Model, findings: Findings) -> None:
    registers: defaultdict[int, Register] = defaultdict(Register)
    for operation in operations:
        for action, key, value in operation.request["txn"]:
            if action == "w":
                registers[key].writers[value] = operation
                registers[key].last_values[operation] = value
    answered = [operation for operation in operations if operation.outcome == "ok"]
    reads = [
        (key, writer, reader)
        for reader in answered
        for key, writer in _check_reads(reader, registers, model, findings)
    ]
    # A transaction without an outcome has committed if another one read its value.
    committed = {*answered, *(writer for _, writer, _ in reads)}
    graph = Dependencies([operation for operation in operations if operation in committed])
    if model.committed_reads:
        for key, writer, reader in reads:
            graph.link("wr", [writer], [reader], f"the next one read its value of key {key}")
    for key, register in registers.items():
        writers = [writer for writer in register.last_values if writer in committed]
        _order_writers(graph, key, register, writers, model)
        if model.real_time:
            _order_stale_reads(graph, key, register, writers)
    graph.report_cycle(model, findings)


def _check_reads(
    reader: Operation, registers: defaultdict[int, Register], model: Model, findings: Findings
) -> list[tuple[int, Operation]]:
    """Judge each read of a transaction. Returns the key and writer of each committed value that it read."""
    sources = []
    expected: dict[int, Any] = {}  # what the transaction last read or wrote
    own_writes: set[tuple[int, int]] = set()
    for (action, key, _), (_, _, value) in zip(reader.request["txn"], reader.reply["txn"], strict=True):
        is_first_use, previous = key not in expected, expected.get(key)
        expected[key] = value
        if action == "w":
            own_writes.add((key, value))
            continue
        register = registers[key]
        writer = register.writers.get(value) if type(value) is int else None
        text = f"a transaction read {compact_json(value)} from key {key}"
        if writer is None and value is not None:
            hint = "; a key without a value reads as null" if value == 0 else ""
            findings.add("invented_value", f"{text}, which nobody wrote{hint}", reader)
            continue
        if not is_first_use and value != previous:
            if model.reads_before_writes:
                findings.add("internal", f"{text}, contradicting its own steps", reader)
            elif type(previous) is int and (key, previous) in own_writes:
                rule = "a transaction did not read its own write, which only serializability forbids here"
                findings.remarks.add(rule, reader.describe())
        if writer is reader:
            if (key, value) not in own_writes:
                findings.add("future_read", f"{text} before it wrote that value itself", reader)
        elif writer is not None and writer.outcome == "fail":
            if model.committed_reads:
                findings.add("aborted_read", f"{text}, whose writer got an error (G1a)", writer, reader)
        elif writer is not None and register.last_values[writer] != value:
            if model.committed_reads:
                findings.add("intermediate_read", f"{text}, which its writer overwrote (G1b)", writer, reader)
        else:
            if writer is not None:
                sources.append((key, writer))
            if is_first_use:
                register.first_reads[value].append(reader)
    return sources


def _order_writers(
    graph: Dependencies, key: int, register: Register, writers: Sequence[Operation], model: Model
) -> None:
    for value, readers in register.first_reads.items():
        if value is None:
            overwriters = writers
        else:
            overwriters = [reader for reader in readers if reader in register.last_values]
            why = f"the next one read its value of key {key} and overwrote it"
            graph.link("ww", [register.writers[value]], overwriters, why)
        if model.reads_before_writes:
            why = f"it read {compact_json(value)} from key {key}, which the next one overwrote"
            graph.link("rw", readers, overwriters, why)


def _order_stale_reads(
    graph: Dependencies, key: int, register: Register, writers: Sequence[Operation]
) -> None:
    """Add the edges that expose stale reads of ``key`` under strict serializability.

    A transaction that read a value must precede every write that began after that value's write was answered.
    The reader gets only one edge, to whichever of those later writes was answered first.
    """
    by_begin = sorted(writers, key=lambda writer: writer.begin_ns)
    first_answered = list(by_begin)  # among the writers from each index on
    for index in reversed(range(len(by_begin) - 1)):
        first_answered[index] = min(first_answered[index : index + 2], key=lambda writer: writer.end_ns)
    for value, readers in register.first_reads.items():
        if value is None:
            continue
        written_ns = register.writers[value].end_ns
        index = bisect_right(by_begin, written_ns, key=lambda writer: writer.begin_ns)
        if index < len(by_begin):
            why = (
                f"it read {value} from key {key}, whose write was answered at {written_ns / 1e9:.3f} s, "
                "before the next one began and overwrote it"
            )
            graph.link("rw", readers, [first_answered[index]], why)

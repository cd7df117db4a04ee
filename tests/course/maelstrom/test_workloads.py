"""Histories without processes: what the workloads find, and what they accept."""

from __future__ import annotations

import random
from typing import Any

import pytest

from consensus.course.maelstrom.operations import Findings, Operation
from consensus.course.maelstrom.partitions import random_partition
from consensus.course.maelstrom.services import LinearizableStore, SequentialStore, services
from consensus.course.maelstrom.topologies import TOPOLOGIES
from consensus.course.maelstrom.workloads.counters import Counter
from consensus.course.maelstrom.workloads.list_order import MODELS, judge
from consensus.course.maelstrom.workloads.registers import linearizable, minimal_counterexample
from consensus.course.maelstrom.workloads.sets import GrowOnlySet


def did(
    begin: int, end: int | None, request: dict[str, Any], reply: dict[str, Any] | None = None
) -> Operation:
    """An operation; without an end it has no outcome, and a reply with a code is an error."""
    operation = Operation("c1", "n1", request, begin)
    if end is not None:
        kind = "error" if reply and "code" in reply else f"{request['type']}_ok"
        operation.record_answer({"type": kind, **(reply or {})}, end)
    return operation


# --- registers --------------------------------------------------------------------------------------


def write(begin: int, end: int | None, value: int) -> Operation:
    return did(begin, end, {"type": "write", "key": 1, "value": value})


def read(begin: int, end: int, value: int | None) -> Operation:
    reply = {"code": 20} if value is None else {"value": value}
    return did(begin, end, {"type": "read", "key": 1}, reply)


def swap(begin: int, end: int | None, old: int, new: int) -> Operation:
    return did(begin, end, {"type": "cas", "key": 1, "from": old, "to": new})


REGISTERS = {
    "in order": (True, [read(0, 1, None), write(2, 3, 1), swap(4, 5, 1, 2), read(6, 7, 2)]),
    "a read beside a write sees either": (True, [write(0, 9, 1), read(1, 2, None), read(3, 4, 1)]),
    "an open write may take effect late": (
        True,
        [write(0, 1, 1), write(2, None, 2), read(3, 4, 1), read(5, 6, 2)],
    ),
    "an open write may never take effect": (True, [write(0, 1, 1), write(2, None, 2), read(3, 4, 1)]),
    "an open write takes effect once": (
        False,
        [write(0, 1, 1), write(2, None, 2), read(3, 4, 2), write(5, 6, 1), read(7, 8, 2)],
    ),
    "a stale read": (False, [write(0, 1, 1), write(2, 3, 2), read(4, 5, 1)]),
    "a key that is gone": (False, [write(0, 1, 1), read(2, 3, None)]),
    "a swap of a value that was not there": (False, [write(0, 1, 1), swap(2, 3, 2, 3)]),
    "two reads that go back": (False, [write(0, 1, 1), write(2, 9, 2), read(3, 4, 2), read(5, 6, 1)]),
}


@pytest.mark.parametrize("name", REGISTERS)
def test_linearizability_of_a_register(name: str) -> None:
    expected, operations = REGISTERS[name]
    assert linearizable(operations) is expected


def test_a_counterexample_is_short() -> None:
    wrong = [write(20, 21, 1), write(22, 23, 2), read(24, 25, 1)]
    others = [one for at in range(0, 20, 4) for one in (write(at, at + 1, 3), read(at + 2, at + 3, 3))]
    found = minimal_counterexample([*others, *wrong, write(30, 31, 4), read(32, 33, 4)])
    assert [one.describe() for one in found[-3:]] == [one.describe() for one in wrong]
    assert sum(one.kind == "read" for one in found) == 1


def test_random_registers_are_linearizable() -> None:
    """Operations that take effect at some time between their begin and their end are never a violation."""
    draw = random.Random(5)
    for _ in range(60):
        moments = sorted((draw.random() * 60, place) for place in range(24))
        operations, value = [], None
        for moment, _ in moments:
            begin, end = int((moment - draw.random() * 6) * 100), int((moment + draw.random() * 6) * 100)
            if draw.random() < 0.5:
                operations.append(read(begin, end, value))
            else:
                value = draw.randrange(3)
                operations.append(write(begin, None if draw.random() < 0.2 else end, value))
        assert linearizable(operations)


# --- transactions -----------------------------------------------------------------------------------


def txn(begin: int, end: int | None, *steps: tuple[str, int, Any], code: int | None = None) -> Operation:
    """A transaction; reads have what they found."""
    asked = [[function, key, None if function == "r" else value] for function, key, value in steps]
    reply = {"code": code} if code else {"txn": [list(step) for step in steps]}
    return did(begin, end, {"type": "txn", "txn": asked}, reply)


A, R = "append", "r"
TRANSACTIONS: dict[str, tuple[str, str, list[Operation]]] = {
    "in order": (
        "strict-serializable",
        "",
        [txn(0, 1, (A, 1, 1)), txn(2, 3, (R, 1, [1]), (A, 1, 2), (R, 1, [1, 2]))],
    ),
    "an open transaction that took effect": (
        "strict-serializable",
        "",
        [txn(0, None, (A, 1, 1)), txn(2, 3, (R, 1, None)), txn(4, 5, (R, 1, [1]))],
    ),
    "aborted read": (
        "read-committed",
        "aborted_read",
        [txn(0, 1, (A, 1, 1), code=14), txn(2, 3, (R, 1, [1]))],
    ),
    "intermediate read": (
        "read-committed",
        "intermediate_read",
        [txn(0, 9, (A, 1, 1), (A, 1, 2)), txn(2, 3, (R, 1, [1])), txn(10, 11, (R, 1, [1, 2]))],
    ),
    "lost update": (
        "serializable",
        "lost_update",
        [txn(0, 9, (R, 1, None), (A, 1, 1)), txn(0, 9, (R, 1, None), (A, 1, 2)), txn(10, 11, (R, 1, [2]))],
    ),
    "write skew": (
        "serializable",
        "cycle",
        [txn(0, 9, (R, 1, None), (A, 2, 1)), txn(0, 9, (R, 2, None), (A, 1, 1))],
    ),
    "write skew is committed": (
        "read-committed",
        "",
        [txn(0, 9, (R, 1, None), (A, 2, 1)), txn(0, 9, (R, 2, None), (A, 1, 1))],
    ),
    "stale read": ("strict-serializable", "cycle", [txn(0, 1, (A, 1, 1)), txn(2, 3, (R, 1, None))]),
    "a stale read is serializable": ("serializable", "", [txn(0, 1, (A, 1, 1)), txn(2, 3, (R, 1, None))]),
    "different orders": (
        "read-committed",
        "incompatible_order",
        [txn(0, 9, (A, 1, 1)), txn(0, 9, (A, 1, 2)), txn(1, 2, (R, 1, [1, 2])), txn(3, 4, (R, 1, [2, 1]))],
    ),
    "invented": ("read-committed", "invented_value", [txn(0, 1, (A, 1, 1)), txn(2, 3, (R, 1, [7]))]),
    "own append missing": ("serializable", "internal", [txn(0, 1, (A, 1, 1), (R, 1, None))]),
    "two states": ("serializable", "internal", [txn(0, 1, (A, 1, 1)), txn(0, 1, (R, 1, None), (R, 1, [1]))]),
}


@pytest.mark.parametrize("name", TRANSACTIONS)
def test_anomalies_of_transactions(name: str) -> None:
    model, kind, operations = TRANSACTIONS[name]
    findings = Findings()
    judge(operations, MODELS[model], findings)
    assert next(iter(findings.counts), "") == kind


def test_random_serial_transactions_have_no_anomaly() -> None:
    draw = random.Random(6)
    for _ in range(40):
        state: dict[int, list[int]] = {1: [], 2: []}
        operations = []
        for moment in range(0, 400, 10):
            steps: list[tuple[str, int, Any]] = []
            for _ in range(draw.randint(1, 3)):
                key = draw.choice((1, 2))
                if draw.random() < 0.5:
                    steps.append((R, key, list(state[key])))
                else:
                    state[key].append(moment + len(steps))
                    steps.append((A, key, state[key][-1]))
            end = None if draw.random() < 0.2 else moment + draw.randint(1, 40)
            operations.append(txn(moment - draw.randint(0, 40), end, *steps))
        findings = Findings()
        judge(operations, MODELS["strict-serializable"], findings)
        assert findings.anomalies == []


# --- sets and counters ------------------------------------------------------------------------------


def test_a_counter_may_contain_what_has_no_outcome() -> None:
    counter = Counter(random.Random(1), 1)
    for delta, end in ((5, 1), (3, None), (-4, None)):
        counter.record(did(0, end, {"type": "add", "delta": delta}))
    right = [
        value
        for value in range(-9, 15)
        if not counter.check_final_reads([did(2, 3, counter.final_request, {"value": value})]).anomalies
    ]
    assert right == [1, 4, 5, 8]


def test_a_set_loses_nothing_that_was_acknowledged_or_read() -> None:
    numbers = GrowOnlySet(random.Random(1), 1)
    asked = [numbers.request() for _ in range(30)]
    adds = [request for request in asked if request["type"] == "add"]
    numbers.record(did(0, 1, adds[0]))
    numbers.record(did(0, None, adds[1]))
    numbers.record(did(0, None, adds[2]))
    numbers.record(did(2, 3, numbers.final_request, {"value": [0, 1]}))
    assert numbers.findings.anomalies == []
    assert not numbers.check_final_reads([did(4, 5, numbers.final_request, {"value": [1, 0]})]).anomalies
    assert list(numbers.check_final_reads([did(4, 5, numbers.final_request, {"value": [0, 2]})]).counts) == [
        "lost_value"
    ]
    numbers.record(did(6, 7, numbers.final_request, {"value": [0, 0, 1, "x"]}))
    assert set(numbers.findings.counts) == {"invented_value", "duplicate_value"}


# --- services, topologies, partitions ---------------------------------------------------------------


def test_stores_answer_as_a_key_value_store_does() -> None:
    for name in ("lin-kv", "seq-kv"):
        answer = services(random.Random(1))[name]
        assert answer("n1", {"type": "read", "key": "k"})["code"] == 20
        assert answer("n1", {"type": "cas", "key": "k", "from": 0, "to": 1})["code"] == 20
        create = {"type": "cas", "key": "k", "from": 0, "to": {"b": 1, "a": 2}, "create_if_not_exists": True}
        assert answer("n1", create) == {"type": "cas_ok"}
        assert answer("n1", {"type": "cas", "key": "k", "from": 9, "to": 1})["code"] == 22
        assert answer("n1", {"type": "cas", "key": "k", "from": {"a": 2, "b": 1}, "to": 3}) == {
            "type": "cas_ok"
        }
        assert bytes(answer("n1", {"type": "read", "key": "k"})["value"]) == b"3"
        assert answer("n1", {"type": "grow", "key": "k"})["code"] == 10
        assert answer("n1", {"type": "cas", "create_if_not_exists": 7})["code"] == 12


def test_the_sequential_store_shows_old_states_but_never_goes_back() -> None:
    store, newest = SequentialStore(random.Random(1)), LinearizableStore()
    stale = 0
    last = {"n1": -1, "n2": -1}
    for number in range(300):
        write_it = {"type": "write", "key": "k", "value": number}
        store.answer("n0", write_it)
        newest.answer("n0", write_it)
        for client in last:
            reply = store.answer(client, {"type": "read", "key": "k"})
            if reply["type"] == "error":
                assert last[client] == -1
                continue
            value = int(bytes(reply["value"]))
            assert last[client] <= value <= number
            stale += value < number
            last[client] = value
    assert stale > 0


@pytest.mark.parametrize("count", [1, 2, 5, 25])
def test_topologies_connect_all_nodes(count: int) -> None:
    nodes = [f"n{place}" for place in range(count)]
    for name, make in TOPOLOGIES.items():
        neighbours = make(nodes)
        reached, waiting = set(), [nodes[0]]
        while waiting:
            node = waiting.pop()
            reached.add(node)
            assert all(node in neighbours[other] for other in neighbours[node])
            waiting += [other for other in neighbours[node] if other not in reached]
        assert reached == set(nodes), name


@pytest.mark.parametrize("count", [2, 3, 4, 5, 8])
def test_a_partition_separates_nodes(count: int) -> None:
    nodes = [f"n{place}" for place in range(count)]
    for seed in range(20):
        groups = random_partition(nodes, random.Random(seed))
        reached = {node: {other for group in groups if node in group for other in group} for node in nodes}
        assert set().union(*groups) == set(nodes)
        assert any(len(others) < count for others in reached.values())


@pytest.mark.parametrize("code", [[11], {"code": 11}])
def test_an_error_code_that_is_no_number_leaves_the_outcome_open(code: Any) -> None:
    request = {"type": "read"}
    assert did(0, 1, request, {"code": code}).outcome == did(0, None, request).outcome

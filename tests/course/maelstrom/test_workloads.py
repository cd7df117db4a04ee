"""The checkers of the Maelstrom workloads, on histories that are built without starting any node.

A history is a list of operations, each with a begin time and an end time. An operation without an end time is
*open*: it got no reply, so its outcome is unknown.

The file also tests the key-value services, the topologies and the network partitions.
"""

import itertools
import random
from typing import Any

import pytest

from consensus.course.maelstrom.nemesis import random_partition
from consensus.course.maelstrom.network import TOPOLOGIES
from consensus.course.maelstrom.operations import Findings, Operation
from consensus.course.maelstrom.services import SequentialStore, services
from consensus.course.maelstrom.workloads import register_order
from consensus.course.maelstrom.workloads.base import Options
from consensus.course.maelstrom.workloads.counters import Counter
from consensus.course.maelstrom.workloads.kafka import Kafka
from consensus.course.maelstrom.workloads.list_order import MODELS, judge
from consensus.course.maelstrom.workloads.registers import linearizable, minimal_counterexample
from consensus.course.maelstrom.workloads.sets import GrowOnlySet

# Maelstrom's error codes.
NOT_SUPPORTED = 10
MALFORMED = 12
ABORTED = 14
KEY_MISSING = 20
PRECONDITION_FAILED = 22


def make_operation(
    begin: int, end: int | None, request: dict[str, Any], reply: dict[str, Any] | None = None
) -> Operation:
    """Build an operation. It is open if ``end`` is None. A ``reply`` that has a code is an error."""
    operation = Operation("c1", "n1", request, begin)
    if end is not None:
        reply_type = "error" if reply and "code" in reply else f"{request['type']}_ok"
        operation.record_answer({"type": reply_type, **(reply or {})}, end)
    return operation


# --- registers --------------------------------------------------------------------------------------


def write(begin: int, end: int | None, value: int) -> Operation:
    return make_operation(begin, end, {"type": "write", "key": 1, "value": value})


def read(begin: int, end: int, value: int | None) -> Operation:
    """A read that returns ``value``, or that finds no key if ``value`` is None."""
    reply = {"code": KEY_MISSING} if value is None else {"value": value}
    return make_operation(begin, end, {"type": "read", "key": 1}, reply)


def cas(begin: int, end: int | None, old: int, new: int) -> Operation:
    return make_operation(begin, end, {"type": "cas", "key": 1, "from": old, "to": new})


REGISTER_HISTORIES = {
    "in order": (True, [read(0, 1, None), write(2, 3, 1), cas(4, 5, 1, 2), read(6, 7, 2)]),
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
    "a swap of a value that was not there": (False, [write(0, 1, 1), cas(2, 3, 2, 3)]),
    "two reads that go back": (False, [write(0, 1, 1), write(2, 9, 2), read(3, 4, 2), read(5, 6, 1)]),
}
"""For each case: whether the history is linearizable, and the history."""


@pytest.mark.parametrize("name", REGISTER_HISTORIES)
def test_linearizability_of_a_register(name: str) -> None:
    is_linearizable, operations = REGISTER_HISTORIES[name]
    assert linearizable(operations) is is_linearizable


def test_counterexample_keeps_only_the_read_that_shows_the_violation() -> None:
    stale_read_history = [write(20, 21, 1), write(22, 23, 2), read(24, 25, 1)]
    valid_prefix = [
        operation
        for begin in range(0, 20, 4)
        for operation in (write(begin, begin + 1, 3), read(begin + 2, begin + 3, 3))
    ]
    counterexample = minimal_counterexample(
        [*valid_prefix, *stale_read_history, write(30, 31, 4), read(32, 33, 4)]
    )
    assert [operation.describe() for operation in counterexample[-3:]] == [
        operation.describe() for operation in stale_read_history
    ]
    assert sum(operation.kind == "read" for operation in counterexample) == 1


def test_random_valid_register_histories_are_linearizable() -> None:
    """A history is linearizable if each operation takes effect between its begin time and its end time."""
    rng = random.Random(5)
    for _ in range(60):
        effect_times = sorted((rng.random() * 60, index) for index in range(24))
        operations, value = [], None
        for effect_time, _ in effect_times:
            begin = int((effect_time - rng.random() * 6) * 100)
            end = int((effect_time + rng.random() * 6) * 100)
            if rng.random() < 0.5:
                operations.append(read(begin, end, value))
            else:
                value = rng.randrange(3)
                operations.append(write(begin, None if rng.random() < 0.2 else end, value))
        assert linearizable(operations)


# --- transactions -----------------------------------------------------------------------------------


def txn(begin: int, end: int | None, *steps: tuple[str, int, Any], code: int | None = None) -> Operation:
    """A transaction, which fails if it has an error ``code``.

    A step is ``(APPEND, key, value)`` or ``(READ, key, the list that was read)``.
    """
    requested_steps = [[function, key, None if function == "r" else value] for function, key, value in steps]
    reply = {"code": code} if code else {"txn": [list(step) for step in steps]}
    return make_operation(begin, end, {"type": "txn", "txn": requested_steps}, reply)


APPEND, READ = "append", "r"
TRANSACTION_HISTORIES: dict[str, tuple[str, str, list[Operation]]] = {
    "in order": (
        "strict-serializable",
        "",
        [txn(0, 1, (APPEND, 1, 1)), txn(2, 3, (READ, 1, [1]), (APPEND, 1, 2), (READ, 1, [1, 2]))],
    ),
    "an open transaction that took effect": (
        "strict-serializable",
        "",
        [txn(0, None, (APPEND, 1, 1)), txn(2, 3, (READ, 1, None)), txn(4, 5, (READ, 1, [1]))],
    ),
    "aborted read": (
        "read-committed",
        "aborted_read",
        [txn(0, 1, (APPEND, 1, 1), code=ABORTED), txn(2, 3, (READ, 1, [1]))],
    ),
    "intermediate read": (
        "read-committed",
        "intermediate_read",
        [
            txn(0, 9, (APPEND, 1, 1), (APPEND, 1, 2)),
            txn(2, 3, (READ, 1, [1])),
            txn(10, 11, (READ, 1, [1, 2])),
        ],
    ),
    "lost update": (
        "serializable",
        "lost_update",
        [
            txn(0, 9, (READ, 1, None), (APPEND, 1, 1)),
            txn(0, 9, (READ, 1, None), (APPEND, 1, 2)),
            txn(10, 11, (READ, 1, [2])),
        ],
    ),
    "write skew": (
        "serializable",
        "cycle",
        [txn(0, 9, (READ, 1, None), (APPEND, 2, 1)), txn(0, 9, (READ, 2, None), (APPEND, 1, 1))],
    ),
    "write skew is committed": (
        "read-committed",
        "",
        [txn(0, 9, (READ, 1, None), (APPEND, 2, 1)), txn(0, 9, (READ, 2, None), (APPEND, 1, 1))],
    ),
    "stale read": ("strict-serializable", "cycle", [txn(0, 1, (APPEND, 1, 1)), txn(2, 3, (READ, 1, None))]),
    "a stale read is serializable": (
        "serializable",
        "",
        [txn(0, 1, (APPEND, 1, 1)), txn(2, 3, (READ, 1, None))],
    ),
    "different orders": (
        "read-committed",
        "incompatible_order",
        [
            txn(0, 9, (APPEND, 1, 1)),
            txn(0, 9, (APPEND, 1, 2)),
            txn(1, 2, (READ, 1, [1, 2])),
            txn(3, 4, (READ, 1, [2, 1])),
        ],
    ),
    "invented": ("read-committed", "invented_value", [txn(0, 1, (APPEND, 1, 1)), txn(2, 3, (READ, 1, [7]))]),
    "dirty write": (
        "read-uncommitted",
        "cycle",
        [
            txn(0, 9, (APPEND, 1, 1), (APPEND, 1, 3)),
            txn(0, 9, (APPEND, 1, 2)),
            txn(10, 11, (READ, 1, [1, 2, 3])),
        ],
    ),
    "an aborted read is uncommitted": (
        "read-uncommitted",
        "",
        [txn(0, 1, (APPEND, 1, 1), code=ABORTED), txn(2, 3, (READ, 1, [1]))],
    ),
    "a lost append is committed": (
        "read-committed",
        "",
        [
            txn(0, 1, (APPEND, 1, 1), (APPEND, 2, 1)),
            txn(2, 3, (READ, 2, [1]), (APPEND, 1, 2)),
            txn(4, 5, (READ, 1, [2])),
        ],
    ),
    "future read": ("read-uncommitted", "future_read", [txn(0, 1, (READ, 1, [1]), (APPEND, 1, 1))]),
    "own append missing": ("serializable", "internal", [txn(0, 1, (APPEND, 1, 1), (READ, 1, None))]),
    "two states": (
        "serializable",
        "internal",
        [txn(0, 1, (APPEND, 1, 1)), txn(0, 1, (READ, 1, None), (READ, 1, [1]))],
    ),
}
"""For each case: the consistency model, the first kind of anomaly ("" for none), and the history."""


@pytest.mark.parametrize("name", TRANSACTION_HISTORIES)
def test_anomalies_of_transactions(name: str) -> None:
    model, expected_anomaly, operations = TRANSACTION_HISTORIES[name]
    findings = Findings()
    judge(operations, MODELS[model], findings)
    assert next(iter(findings.counts), "") == expected_anomaly


def test_random_serial_transactions_have_no_anomaly() -> None:
    rng = random.Random(6)
    for _ in range(40):
        list_by_key: dict[int, list[int]] = {1: [], 2: []}
        operations = []
        for effect_time in range(0, 400, 10):
            steps: list[tuple[str, int, Any]] = []
            for _ in range(rng.randint(1, 3)):
                key = rng.choice((1, 2))
                if rng.random() < 0.5:
                    steps.append((READ, key, list(list_by_key[key])))
                else:
                    list_by_key[key].append(effect_time + len(steps))
                    steps.append((APPEND, key, list_by_key[key][-1]))
            end = None if rng.random() < 0.2 else effect_time + rng.randint(1, 40)
            operations.append(txn(effect_time - rng.randint(0, 40), end, *steps))
        findings = Findings()
        judge(operations, MODELS["strict-serializable"], findings)
        assert findings.anomalies == []


WRITE = "w"
REGISTER_TRANSACTIONS: dict[str, tuple[str, str, list[Operation]]] = {
    "zero for null": ("read-uncommitted", "invented_value", [txn(0, 1, (READ, 1, 0))]),
    "a list for a value": ("read-uncommitted", "invented_value", [txn(0, 1, (READ, 1, [1]))]),
    "future read": ("read-uncommitted", "future_read", [txn(0, 1, (READ, 1, 1), (WRITE, 1, 1))]),
    "G0": (
        "read-uncommitted",
        "cycle",
        [
            txn(0, 9, (WRITE, 1, 1), (READ, 2, 1), (WRITE, 2, 2)),
            txn(0, 9, (WRITE, 2, 1), (READ, 1, 1), (WRITE, 1, 2)),
        ],
    ),
    "G1a": (
        "read-committed",
        "aborted_read",
        [txn(0, 1, (WRITE, 1, 1), code=ABORTED), txn(2, 3, (READ, 1, 1))],
    ),
    "G1b": (
        "read-committed",
        "intermediate_read",
        [txn(0, None, (WRITE, 1, 1), (WRITE, 1, 2)), txn(2, 3, (READ, 1, 1))],
    ),
    "G1c": (
        "read-committed",
        "cycle",
        [txn(0, 9, (WRITE, 1, 1), (READ, 2, 1)), txn(0, 9, (WRITE, 2, 1), (READ, 1, 1))],
    ),
    "own write missing": ("serializable", "internal", [txn(0, 1, (WRITE, 1, 1), (READ, 1, None))]),
    "lost update": (
        "serializable",
        "lost_update",
        [txn(0, 9, (READ, 1, None), (WRITE, 1, value)) for value in (1, 2, 3)],
    ),
    "write skew": (
        "serializable",
        "cycle",
        [txn(0, 9, (READ, 1, None), (WRITE, 2, 1)), txn(0, 9, (READ, 2, None), (WRITE, 1, 1))],
    ),
    "stale read": (
        "strict-serializable",
        "cycle",
        [txn(0, 1, (WRITE, 1, 1)), txn(2, 3, (WRITE, 1, 2)), txn(4, 5, (READ, 1, 1))],
    ),
}
"""For each case: the weakest model that it violates, the kind of anomaly, and the history."""


@pytest.mark.parametrize("name", REGISTER_TRANSACTIONS)
def test_anomaly_of_registers_violates_its_model_and_the_stronger_ones_only(name: str) -> None:
    weakest, kind, operations = REGISTER_TRANSACTIONS[name]
    for index, model in enumerate(MODELS.values()):
        findings = Findings()
        register_order.judge(operations, model, findings)
        assert list(findings.counts) == ([kind] if index <= list(MODELS).index(weakest) else [])
        assert all(len(anomaly.evidence) <= 2 for anomaly in findings.anomalies)


def has_serial_order(operations: list[Operation], *, real_time: bool) -> bool:
    """Try every order of the answered transactions with every subset of the open ones."""

    def explains(order: tuple[Operation, ...]) -> bool:
        state = {}
        for operation in order:
            for action, key, value in operation.reply.get("txn", operation.request["txn"]):
                if action == WRITE:
                    state[key] = value
                elif operation.reply and state.get(key) != value:
                    return False
        return not real_time or all(b.end_ns >= a.begin_ns for a, b in itertools.combinations(order, 2))

    answered = {operation for operation in operations if operation.reply}
    return any(
        answered <= set(order) and explains(order)
        for size in range(len(answered), len(operations) + 1)
        for order in itertools.permutations(operations, size)
    )


@pytest.mark.parametrize("model", ["serializable", "strict-serializable"])
def test_register_anomaly_is_reported_only_if_no_serial_order_exists(model: str) -> None:
    rng = random.Random(7)
    verdicts = set()
    for _ in range(400):
        written: dict[int, list[int | None]] = {1: [None], 2: [None]}
        operations = []
        for begin in sorted(rng.sample(range(12), 4)):
            steps: list[tuple[str, int, Any]] = []
            for key in rng.choices((1, 2), k=rng.randint(1, 3)):
                if rng.random() < 0.5:
                    written[key].append(len(written[key]))
                    steps.append((WRITE, key, written[key][-1]))
                else:
                    steps.append((READ, key, rng.choice(written[key][-2:] + written[key][-1:])))
            operations.append(txn(begin, None if rng.random() < 0.2 else begin + rng.randint(1, 5), *steps))
        findings = Findings()
        register_order.judge(operations, MODELS[model], findings)
        verdicts.add(
            (bool(findings.anomalies), has_serial_order(operations, real_time=MODELS[model].real_time))
        )
    assert (True, True) not in verdicts
    assert {(True, False), (False, True)} <= verdicts


# --- logs -------------------------------------------------------------------------------------------


def send(message: int, offset: int | None, **reply: Any) -> Operation:
    request = {"type": "send", "key": "0", "msg": message}
    return make_operation(0, None if offset is None else 1, request, reply or {"offset": offset})


def poll(first: int, *pairs: tuple[int, Any]) -> Operation:
    msgs = {"0": [list(pair) for pair in pairs] or None}
    return make_operation(2, 3, {"type": "poll", "offsets": {"0": first}}, {"msgs": msgs})


def listing(offset: int) -> Operation:
    return make_operation(2, 3, {"type": "list_committed_offsets", "keys": ["0"]}, {"offsets": {"0": offset}})


LOG_HISTORIES = {
    "gaps and lagging polls": ("", [send(1, 10), send(2, 20), poll(0), poll(0, (10, 1)), poll(11, (20, 2))]),
    "an open send appears": ("", [send(1, None), send(2, 1), poll(0, (0, 1), (1, 2))]),
    "an open send never appears": ("", [send(1, None), send(2, 1), poll(0, (1, 2))]),
    "the first offset is listed before any commit": ("", [send(1, 10), listing(10)]),
    "a later offset is": ("uncommitted_offset", [send(1, 0), listing(1)]),
    "one offset twice": ("inconsistent_offset", [send(1, 0), send(2, 0)]),
    "one message twice": ("duplicate_value", [send(1, None), poll(0, (0, 1), (1, 1))]),
    "never sent": ("invented_value", [send(1, 0), poll(0, (0, [1]))]),
    "refused": ("aborted_read", [send(1, 0, code=ABORTED), poll(0, (0, 1))]),
    "sends go back": ("nonmonotonic_send", [send(1, 5), send(2, 4)]),
    "before the start": ("nonmonotonic_poll", [send(1, 0), poll(1, (0, 1))]),
    "out of order": ("nonmonotonic_poll", [send(1, 0), send(2, 1), poll(0, (1, 2), (0, 1))]),
    "lost": ("lost_write", [send(1, 0), send(2, 1), send(3, 2), poll(0, (0, 1), (2, 3))]),
    "filled in later": ("poll_skip", [send(1, None), send(2, 1), poll(0, (1, 2)), poll(0, (0, 1))]),
}


def kafka_after(operations: list[Operation]) -> Kafka:
    kafka = Kafka(random.Random(1), 1, Options(key_count=1))
    for _ in range(3):
        kafka.request()
    for operation in operations:
        kafka.record(operation)
    return kafka


@pytest.mark.parametrize("name", LOG_HISTORIES)
def test_anomalies_of_logs(name: str) -> None:
    kind, operations = LOG_HISTORIES[name]
    kafka = kafka_after(operations)
    kafka.check()
    assert list(kafka.findings.counts) == ([kind] if kind else [])


@pytest.mark.parametrize(("served", "unseen"), [(3, {}), (2, {"unseen_message": 1})])
async def test_final_polls_go_on_while_they_advance(served: int, unseen: dict[str, int]) -> None:
    kafka = kafka_after([send(1, 0), send(2, 1), send(3, 2)])

    async def one_message_at_a_time(request: dict[str, Any]) -> Operation:
        first = request["offsets"]["0"]
        operation = poll(first, (first, first + 1)) if first < served else poll(first)
        kafka.record(operation)
        return operation

    assert (await kafka.read_finally([one_message_at_a_time], 0)).counts == unseen


async def test_final_polls_end_although_a_node_numbers_messages_as_it_is_asked() -> None:
    kafka = kafka_after([send(1, 10**18)])

    async def renumbering(request: dict[str, Any]) -> Operation:
        operation = poll(request["offsets"]["0"], (request["offsets"]["0"], 1))
        kafka.record(operation)
        return operation

    await kafka.read_finally([renumbering], 600)
    assert list(kafka.findings.counts) == ["duplicate_value"]


# --- sets and counters ------------------------------------------------------------------------------


def test_counter_may_include_or_omit_open_additions() -> None:
    counter = Counter(random.Random(1), 1)
    for delta, end in ((5, 1), (3, None), (-4, None)):
        counter.record(make_operation(0, end, {"type": "add", "delta": delta}))
    accepted_values = [
        value
        for value in range(-9, 15)
        if not counter.check_final_reads(
            [make_operation(2, 3, counter.final_request, {"value": value})]
        ).anomalies
    ]
    assert accepted_values == [1, 4, 5, 8]  # 5, with or without each of the open additions 3 and -4


@pytest.mark.parametrize(
    ("replies", "found"),
    [([{"value": 4}, {"value": 5}], {"wrong_sum": 1}), ([{"code": 11}, {"value": 5}], {})],
)
async def test_first_answer_to_the_final_read_counts(replies: list[dict[str, int]], found: dict) -> None:
    counter = Counter(random.Random(1), 1)
    counter.record(make_operation(0, 1, {"type": "add", "delta": 5}))
    remaining = iter(replies)

    async def ask(request: dict[str, Any]) -> Operation:
        return make_operation(2, 3, request, next(remaining))

    assert (await counter.read_finally([ask], 600)).counts == found


def test_null_is_an_empty_set_and_a_value_is_not_missed_before_it_is_known() -> None:
    set_workload = GrowOnlySet(random.Random(1), 1)
    set_workload.record(make_operation(0, None, set_workload.request()))
    reads = [make_operation(2, 3, {"type": "read"}, {"value": value}) for value in (None, [0])]
    for operation in reads:
        set_workload.record(operation)
    assert set_workload.findings.anomalies == set_workload.check_final_reads(reads).anomalies == []


def test_set_checker_finds_lost_invented_and_duplicate_values() -> None:
    """Three adds insert 0, 1 and 2. Only the first is acknowledged, but a read also sees the second."""
    set_workload = GrowOnlySet(random.Random(1), 1)
    requests = [set_workload.request() for _ in range(30)]
    adds = [request for request in requests if request["type"] == "add"]
    set_workload.record(make_operation(0, 1, adds[0]))
    set_workload.record(make_operation(0, None, adds[1]))
    set_workload.record(make_operation(0, None, adds[2]))
    set_workload.record(make_operation(2, 3, set_workload.final_request, {"value": [0, 1]}))
    assert set_workload.findings.anomalies == []
    complete_read = make_operation(4, 5, set_workload.final_request, {"value": [1, 0]})
    assert not set_workload.check_final_reads([complete_read]).anomalies
    read_without_1 = make_operation(4, 5, set_workload.final_request, {"value": [0, 2]})
    assert list(set_workload.check_final_reads([read_without_1]).counts) == ["lost_value"]
    set_workload.record(make_operation(6, 7, set_workload.final_request, {"value": [0, 0, 1, "x"]}))
    assert set(set_workload.findings.counts) == {"invented_value", "duplicate_value"}


# --- services, topologies, partitions ---------------------------------------------------------------


def test_key_value_services_handle_reads_cas_and_bad_requests() -> None:
    for name in ("lin-kv", "seq-kv"):
        call_store = services(random.Random(1))[name]
        assert call_store("n1", {"type": "read", "key": "k"})["code"] == KEY_MISSING
        assert call_store("n1", {"type": "cas", "key": "k", "from": 0, "to": 1})["code"] == KEY_MISSING
        create_request = {
            "type": "cas",
            "key": "k",
            "from": 0,
            "to": {"b": 1, "a": 2},
            "create_if_not_exists": True,
        }
        assert call_store("n1", create_request) == {"type": "cas_ok"}
        assert (
            call_store("n1", {"type": "cas", "key": "k", "from": 9, "to": 1})["code"] == PRECONDITION_FAILED
        )
        assert call_store("n1", {"type": "cas", "key": "k", "from": {"a": 2, "b": 1}, "to": 3}) == {
            "type": "cas_ok"
        }
        assert bytes(call_store("n1", {"type": "read", "key": "k"})["value"]) == b"3"
        assert call_store("n1", {"type": "grow", "key": "k"})["code"] == NOT_SUPPORTED
        assert call_store("n1", {"type": "cas", "create_if_not_exists": 7})["code"] == MALFORMED
        null_request = {**create_request, "key": "new", "create_if_not_exists": None}
        assert call_store("n1", null_request)["code"] == KEY_MISSING


def test_sequential_store_serves_stale_but_monotonic_reads() -> None:
    store = SequentialStore(random.Random(1))
    stale_read_count = 0
    last_value_by_client = {"n1": -1, "n2": -1}  # -1 until the client has read a value
    for number in range(300):
        store.answer("n0", {"type": "write", "key": "k", "value": number})
        for client in last_value_by_client:
            reply = store.answer(client, {"type": "read", "key": "k"})
            if reply["type"] == "error":
                assert last_value_by_client[client] == -1
                continue
            value = int(bytes(reply["value"]))
            assert last_value_by_client[client] <= value <= number
            stale_read_count += value < number
            last_value_by_client[client] = value
    assert stale_read_count > 0


@pytest.mark.parametrize("node_count", [1, 2, 5, 25])
def test_topologies_connect_all_nodes(node_count: int) -> None:
    nodes = [f"n{index}" for index in range(node_count)]
    for name, build_topology in TOPOLOGIES.items():
        neighbours = build_topology(nodes)
        reached_nodes, nodes_to_visit = set(), [nodes[0]]
        while nodes_to_visit:
            node = nodes_to_visit.pop()
            reached_nodes.add(node)
            assert all(node in neighbours[other] for other in neighbours[node])
            nodes_to_visit += [other for other in neighbours[node] if other not in reached_nodes]
        assert reached_nodes == set(nodes), name


@pytest.mark.parametrize("node_count", [2, 3, 4, 5, 8])
def test_a_partition_separates_nodes(node_count: int) -> None:
    nodes = [f"n{index}" for index in range(node_count)]
    for seed in range(20):
        groups = random_partition(nodes, random.Random(seed))
        reachable_by_node = {
            node: {other for group in groups if node in group for other in group} for node in nodes
        }
        assert set().union(*groups) == set(nodes)
        assert any(len(reachable) < node_count for reachable in reachable_by_node.values())


@pytest.mark.parametrize("code", [[11], {"code": 11}])
def test_non_numeric_error_code_leaves_the_outcome_unknown(code: Any) -> None:
    request = {"type": "read"}
    assert make_operation(0, 1, request, {"code": code}).outcome == make_operation(0, None, request).outcome

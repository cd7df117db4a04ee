"""Which transactions and slots a replica reports in its trace events."""

from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from consensus.core.context import Context
from consensus.core.tracing import SAMPLE_RUN, Tracer, in_sample
from consensus.node.held_trace import HeldTrace
from consensus.protocol.messages.client import Submit
from consensus.protocol.messages.entries import Batch, Item, MoveDrop, MoveFlip, MoveRollback
from consensus.protocol.messages.paxos import HELD, TRACED, UNTRACED
from consensus.protocol.types import KEPT_PREFIX, TxId
from consensus.simulation.config import topology_of
from tests.core.replica.leading import ALICE, LeaderHarness, pay
from tests.simulation.scripted_cluster import ScriptedCluster

KEPT_SESSION = KEPT_PREFIX.ljust(16, b"k")
TOPOLOGY = topology_of(nodes=3, accounts=10, balance=100, clusters=3)
TX_COUNT = 64
SAMPLE_NOTHING = 1 << 30
"""A sampling interval so large that no transaction of these tests is sampled."""


def traced_numbers(node: LeaderHarness, session: bytes, kind: str) -> list[int]:
    """The numbers of the session's transactions that appear in trace events of type ``kind``."""
    prefix = f"{session.hex()}-"
    return [
        int(event.fields["tx"].removeprefix(prefix))
        for event in node.events
        if event.kind == kind and event.fields["tx"].startswith(prefix)
    ]


def run_transfers(
    sample_every: int, *, level: int = 1, amount: int = 1, trace_all_slots: bool = True
) -> LeaderHarness:
    """Run ``TX_COUNT`` transfers in each of two sessions, sampling one transfer in ``sample_every``."""
    node = LeaderHarness(sessions=(ALICE, KEPT_SESSION))
    node.replica.trace_level = level
    node.replica.sample(sample_every, trace_all_slots)
    for session in (ALICE, KEPT_SESSION):
        node.request(Submit(session, 0, [Item(number, pay(1, 2, amount)) for number in range(TX_COUNT)]))
    return node


def test_sampled_and_kept_transactions_are_traced() -> None:
    node = run_transfers(8)
    sampled_numbers = [number for number in range(TX_COUNT) if in_sample(ALICE, number, 8)]
    assert len(sampled_numbers) == TX_COUNT // 8
    assert (
        traced_numbers(node, ALICE, "tx.submit") == traced_numbers(node, ALICE, "tx.apply") == sampled_numbers
    )
    assert traced_numbers(node, KEPT_SESSION, "tx.submit") == list(range(TX_COUNT))
    assert traced_numbers(node, KEPT_SESSION, "tx.apply") == list(range(TX_COUNT)), (
        "including the transfers that abort for insufficient funds"
    )


def test_aborts_are_traced_even_outside_the_sample() -> None:
    node = run_transfers(SAMPLE_NOTHING, amount=101)
    assert traced_numbers(node, ALICE, "tx.submit") == []
    assert traced_numbers(node, ALICE, "tx.apply") == list(range(TX_COUNT))


def test_level_0_traces_only_kept_transactions() -> None:
    node = run_transfers(1, level=0)
    assert traced_numbers(node, ALICE, "tx.submit") == traced_numbers(node, ALICE, "tx.apply") == []
    assert traced_numbers(node, KEPT_SESSION, "tx.apply") == list(range(TX_COUNT))


def test_untraced_transactions_are_counted_too() -> None:
    assert run_transfers(SAMPLE_NOTHING).replica.ctx.trace.outcomes_applied == 2 * TX_COUNT


@given(
    st.binary(min_size=16, max_size=16),
    st.lists(st.integers(0, 2**62), max_size=3) | st.integers(0, 2**62).map(lambda n: range(n, n + 300)),
    st.integers(0, 3) | st.integers(4, 20),
)
def test_sampling_a_batch_agrees_with_sampling_each_transaction(
    session: bytes, numbers: Sequence[int], log2_every: int
) -> None:
    ctx = Context(1, TOPOLOGY, 0)
    ctx.trace.level = 1
    ctx.trace.sample_every = 1 << log2_every
    traced_indexes = [index for index, number in enumerate(numbers) if ctx.trace.includes(session, number)]
    assert ctx.trace.included_indexes(session, numbers) == traced_indexes
    rows = [TxId(session, number) for number in numbers]
    assert ctx.trace.included_rows(rows) == [rows[index] for index in traced_indexes]
    if isinstance(numbers, range) and not session.startswith(KEPT_PREFIX):
        # Each full period of the sample contributes one run of SAMPLE_RUN consecutive numbers.
        full_runs_total = len(numbers) // (SAMPLE_RUN << log2_every) * SAMPLE_RUN
        assert len(traced_indexes) - full_runs_total in range(SAMPLE_RUN + 1), "the sample is spread evenly"


def test_rows_of_mixed_sessions_are_sampled_individually() -> None:
    ctx = Context(1, TOPOLOGY, 0)
    rows = [TxId(session, number) for number in range(TX_COUNT) for session in (ALICE, KEPT_SESSION)]
    for level in (0, 1):
        ctx.trace.level, ctx.trace.sample_every = level, 8
        assert ctx.trace.included_rows(rows) == [row for row in rows if ctx.trace.includes(*row)]
    assert ctx.trace.included_rows([]) == []


def test_consecutive_transactions_are_sampled_together() -> None:
    sampled_numbers = [number for number in range(TX_COUNT) if in_sample(ALICE, number, 8)]
    run_starts = [number for number in sampled_numbers if number - 1 not in sampled_numbers]
    assert len(sampled_numbers) == TX_COUNT // 8 and len(run_starts) <= TX_COUNT // 8 // 4 + 1, (
        "sampled transactions should share few slots"
    )


def test_slot_is_traced_if_all_slots_are_or_if_it_holds_a_traced_transaction() -> None:
    def traced_slots(node: LeaderHarness) -> list[int]:
        return [event.fields["s"] for event in node.events if event.kind == "paxos.applied"]

    all_slots = traced_slots(run_transfers(SAMPLE_NOTHING))
    selected_slots = traced_slots(run_transfers(SAMPLE_NOTHING, trace_all_slots=False))
    assert len(selected_slots) == 1 and set(selected_slots) < set(all_slots), (
        "only the slot with the kept transactions"
    )


def test_leader_flags_accepts_that_hold_sampled_or_kept_transactions() -> None:
    def traced_flags(node: LeaderHarness, session: bytes) -> set[bool]:
        """The ``traced`` flags of the session's transfer batches. The size check skips smaller batches."""
        return {
            accept.traced for accept in node.proposed if session in accept.value and len(accept.value) > 200
        }

    unsampled = run_transfers(SAMPLE_NOTHING, trace_all_slots=False)
    assert (traced_flags(unsampled, ALICE), traced_flags(unsampled, KEPT_SESSION)) == ({False}, {True})
    sampled = run_transfers(8, trace_all_slots=False)
    assert (traced_flags(sampled, ALICE), traced_flags(sampled, KEPT_SESSION)) == ({True}, {True})
    untraced = run_transfers(1, level=-1, trace_all_slots=False)
    assert (traced_flags(untraced, ALICE), traced_flags(untraced, KEPT_SESSION)) == ({False}, {True}), (
        "other nodes may be tracing"
    )


@pytest.mark.parametrize("every", [0, 8])
def test_thin_sample_has_the_kept_transactions_whole_and_no_further_aborts(every: int) -> None:
    node = LeaderHarness(sessions=(ALICE, KEPT_SESSION))
    node.replica.trace_level = 1
    node.replica.sample(every, slots=False, aborts=False)
    for session in (ALICE, KEPT_SESSION):
        node.request(Submit(session, 0, [Item(number, pay(1, 2, 10**9)) for number in range(TX_COUNT)]))
    sampled = [number for number in range(TX_COUNT) if every and in_sample(ALICE, number, every)]
    assert traced_numbers(node, ALICE, "tx.submit") == traced_numbers(node, ALICE, "tx.apply") == sampled
    assert traced_numbers(node, KEPT_SESSION, "tx.apply") == list(range(TX_COUNT))


def test_every_rollback_is_reported_but_most_flips_are_only_held() -> None:
    tracer = Tracer(1, print)
    tracer.level, tracer.holder = 1, HeldTrace(1, ())
    steps = (MoveFlip(1), MoveFlip(2), MoveRollback(2), MoveDrop(2, 2, 0))
    traced = [tracer.includes_proposal(Batch((1, 1), 0, [step])) for step in steps]
    assert traced == [TRACED | HELD, HELD, TRACED | HELD, TRACED | HELD]
    for tracer.level, expected in ((0, HELD), (-1, UNTRACED)):
        assert {tracer.includes_proposal(Batch((1, 1), 0, [step])) for step in steps} == {expected}


def test_former_leader_does_not_report_its_predecessor_as_silent():
    """Node 1 briefly follows node 2, then leads for a minute, and then loses its majority.

    Its election events must not name node 2 as the leader that fell silent.
    """
    cluster = ScriptedCluster()
    cluster.run(50)
    cluster.campaign(2)
    cluster.run_until(lambda: cluster.leaders == [2])
    cluster.campaign(1)
    cluster.run_until(lambda: cluster.leaders == [1])
    cluster.run(60_000)
    cluster.replica(1).trace_level = 1
    timer_events = []
    cluster.watch = lambda note: (
        timer_events.append(dict(note.what.fields))
        if note.kind == "event" and note.node == 1 and note.what.kind == "timer.fire"
        else None
    )
    cluster.isolate(1)
    cluster.run(2_000)
    elections = [fields for fields in timer_events if fields["name"] == "election"]
    assert elections
    assert all("silent" not in fields and fields["since_ms"] < 2_000 for fields in elections)

"""The context that the parts of a replica share: cluster members, journal positions, outputs and timeouts."""

import pytest

from consensus.core.context import COUNTERS, Context
from consensus.core.step_io import Append, Event, Send
from consensus.protocol.messages.paxos import Commit
from consensus.protocol.messages.records import LearnerMark, Promised
from consensus.protocol.topology import Timings, Topology
from consensus.protocol.topology_file import generate
from consensus.protocol.types import Ballot


def make_context(node: int = 5, seed: int = 1, timings: Timings | None = None) -> Context:
    """The context of one node in a bank with three clusters of three nodes each."""
    topology = generate(3, 3)
    return Context(node, Topology(topology.clusters, topology.initial_balance, timings or Timings()), seed)


def test_members_are_the_nodes_of_the_same_cluster() -> None:
    ctx = make_context(node=5)
    assert ctx.cluster.id == 2
    assert (ctx.members, ctx.others) == ((4, 5, 6), (4, 6))


@pytest.mark.parametrize(("members", "majority"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (7, 4)])
def test_a_majority_is_counted_over_the_configured_members(members: int, majority: int) -> None:
    assert Context(1, generate(1, members), seed=1).quorums == (majority, majority)


def test_timings_are_converted_to_microseconds() -> None:
    ctx = make_context(
        timings=Timings(heartbeat_ms=12.5, election_min_ms=80, election_max_ms=160, resend_ms=40)
    )
    timings_us = (ctx.heartbeat_us, ctx.election_min_us, ctx.election_max_us, ctx.resend_us)
    assert timings_us == (12_500, 80_000, 160_000, 40_000)


def test_journal_positions_count_the_records_appended_by_this_process() -> None:
    ctx = make_context()
    assert ctx.position == 0
    assert [ctx.persist(Promised(Ballot(2, 5))), ctx.persist(LearnerMark(True), 7)] == [1, 2]
    assert ctx.position == 2 and ctx.synced == 0
    assert ctx.out.persist == [Append(Promised(Ballot(2, 5)), 0), Append(LearnerMark(True), 7)]


def test_messages_and_events_are_output_in_order() -> None:
    ctx = make_context()
    ctx.send((4, 6), Commit(Ballot(2, 5), 1))
    ctx.send((4,), Commit(Ballot(2, 5), 2), after=3)
    ctx.event("paxos.chosen", s=2)
    assert ctx.out.sends == [
        Send((4, 6), Commit(Ballot(2, 5), 1), 0),
        Send((4,), Commit(Ballot(2, 5), 2), 3),
    ]
    assert ctx.out.events == [Event("paxos.chosen", {"s": 2})]


def test_election_timeouts_cover_the_configured_range() -> None:
    ctx = make_context()
    timeouts_us = [ctx.election_timeout_us() for _ in range(400)]
    assert min(timeouts_us) >= 100_000 and max(timeouts_us) < 200_000, "the default range is 100 to 200 ms"
    deciles = {(timeout_us - 100_000) // 10_000 for timeout_us in timeouts_us}
    assert deciles == set(range(10))


def test_random_numbers_repeat_for_one_seed_and_differ_between_seeds() -> None:
    def draw_numbers(seed: int) -> list[int]:
        ctx = make_context(seed=seed)
        return [ctx.draw() for _ in range(50)]

    assert draw_numbers(1) == draw_numbers(1)
    assert len({*draw_numbers(1), *draw_numbers(2), *draw_numbers(-3)}) == 150, "all 3 * 50 numbers differ"
    assert all(0 <= number < 1 << 63 for number in draw_numbers(-3))


def test_equal_minimum_and_maximum_give_a_fixed_election_timeout() -> None:
    ctx = make_context(timings=Timings(election_min_ms=150, election_max_ms=150))
    assert {ctx.election_timeout_us() for _ in range(5)} == {150_000}


def test_all_counters_start_at_zero() -> None:
    ctx = make_context()
    assert ctx.counters == dict.fromkeys(COUNTERS, 0)
    ctx.counters["elections_won"] += 1
    assert make_context().counters["elections_won"] == 0

"""Batches of accounts that move between clusters, simulated: the way of one, and every crash on it."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from consensus.core.migration.source import CHUNKS_PER_BATCH_MAX
from consensus.core.step_io import Move, Receive
from consensus.protocol.messages.client import Open, Outcome, Refusal, Refused, Replies, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.migration import (
    MapNews,
    MigrationMessage,
    MoveActivate,
    MoveFlip,
    MoveInstall,
    MoveReply,
    MoveReserve,
    MoveResolve,
    MoveRollback,
    Step,
)
from consensus.protocol.messages.txn import TxPrepare
from consensus.protocol.topology import Limits
from consensus.protocol.types import NodeId
from consensus.simulation.config import topology_of
from consensus.simulation.manual_cluster import Flight, ManualCluster
from tests.simulation.bank import SESSION, ManualClient

pytestmark = pytest.mark.long

PLAN = b"plan of the test"
SOURCE, DESTINATION = 1, 4
"""First leaders of clusters 1 (accounts 1–10) and 2 (accounts 11–20); 7 leads cluster 3."""


def stage_of() -> ManualCluster:
    clusters = ManualCluster(topology=topology_of(3, accounts=10, balance=100, clusters=3))
    clusters.run_due_events()
    for node in (SOURCE, DESTINATION, 7):
        clusters.request(node, Open(SESSION), connection=node)
    clusters.run_due_events()
    return clusters


def move(clusters: ManualCluster, *accounts: int, part: int = 0, node: NodeId = SOURCE, to: int = 2) -> None:
    clusters.step(node, Move(PLAN, part, to, accounts))


def owners(clusters: ManualCluster, account: int) -> list[int]:
    """Clusters of which some replica that is up owns the account."""
    found = set()
    for node in clusters.nodes.values():
        if node.replica is not None and account in node.replica.machine.state.accounts:
            found.add(clusters.topology.cluster_by_node[node.id].id)
    return sorted(found)


def at_rest(clusters: ManualCluster) -> None:
    """Let everything come to its end, and judge it."""
    clusters.heal()
    for number, node in clusters.nodes.items():
        if not node.up:
            clusters.restart(number)
    clusters.run(3_000)
    for cluster in clusters.topology.clusters:
        replicas = {node: clusters.replica(node) for node in cluster.members}
        clusters.checkers[cluster.id].at_rest(replicas)
    clusters.whole.at_rest(sum(sum(checker.bank.balances.values()) for checker in clusters.checkers.values()))


def outcome_of(clusters: ManualCluster, connection: int, number: int) -> Outcome:
    replies = [r for r in clusters.replies(connection, Replies) if number in r.numbers]
    return dict(zip(replies[-1].numbers, replies[-1].outcomes, strict=True))[number]  # type: ignore[no-any-return]


# --- the way of a batch --------------------------------------------------------------------


def test_a_batch_moves_and_its_accounts_are_served_by_the_new_owner() -> None:
    clusters = stage_of()
    client = ManualClient(clusters, connection=SOURCE)
    paid = client.send(SOURCE, 1, 2, 30)
    clusters.run_due_events()
    move(clusters, 1, 2)
    clusters.run_due_events()
    assert (owners(clusters, 1), owners(clusters, 2), owners(clusters, 3)) == ([2], [2], [1])
    late = client.send(SOURCE, 1, 3, 1)
    clusters.run_due_events()
    refused = clusters.refusals(SOURCE)[-1]
    assert (refused.numbers, refused.reason, refused.owners[:3]) == ([late], Refusal.WRONG_OWNER, (1, 2, 1))
    assert refused.owners[3:] == (1, 2, 1, 2, 2, 1), "and where others went, in turn"
    before = outcome_of(clusters, SOURCE, paid)
    new = ManualClient(clusters, connection=DESTINATION)
    new.items, new.number = client.items, client.number
    new.again(DESTINATION, paid)
    clusters.run_due_events()
    assert outcome_of(clusters, DESTINATION, paid) == before, "a retry finds what the old owner told"
    new.send(DESTINATION, 1, 2, 5)
    clusters.run_due_events()
    assert outcome_of(clusters, DESTINATION, new.number).legs == (2, 65, 2, 135)
    new.again(DESTINATION, late)
    at_rest(clusters)
    assert outcome_of(clusters, DESTINATION, late).status == 0, (
        "across clusters now, coordinated by the new owner"
    )


def test_everybody_learns_where_the_accounts_went() -> None:
    clusters = stage_of()
    move(clusters, 1, 2)
    clusters.run_due_events()
    for node in (1, 4, 5, 6, 7, 8, 9):
        assert clusters.replica(node).shards.owner(1) == 2, node
    third = ManualClient(clusters, connection=7)
    number = third.send(7, 21, 1, 10)
    at_rest(clusters)
    assert outcome_of(clusters, 7, number).status == 0


def test_a_coordinator_that_was_not_told_learns_from_the_vote() -> None:
    clusters = stage_of()
    clusters.intercept = lambda flight: not isinstance(flight.message, MapNews)
    move(clusters, 1)
    clusters.run_due_events()
    assert clusters.replica(7).shards.owner(1) == 1
    third = ManualClient(clusters, connection=7)
    number = third.send(7, 21, 1, 10)
    clusters.run_due_events()
    assert [r.reason for r in clusters.refusals(7)] == [Refusal.MIGRATING], "the attempt is taken back"
    assert clusters.replica(7).shards.owner(1) == 2
    clusters.run(100)
    third.again(7, number)
    at_rest(clusters)
    assert outcome_of(clusters, 7, number).status == 0


def test_taken_accounts_refuse_transactions_until_the_batch_is_over() -> None:
    clusters = stage_of()
    clusters.cut(SOURCE, DESTINATION)
    move(clusters, 1)
    clusters.run_due_events()
    client = ManualClient(clusters, connection=SOURCE)
    number = client.send(SOURCE, 1, 3, 1)
    clusters.run_due_events()
    refused: Refused = clusters.refusals(SOURCE)[-1]
    assert (refused.numbers, refused.reason) == ([number], Refusal.MIGRATING)
    clusters.run(400)
    client.again(SOURCE, number)
    clusters.run_due_events()
    assert client.done[number] == 0, "rolled back after 300 ms without a flip"
    at_rest(clusters)
    assert owners(clusters, 1) == [1]


def test_nobody_is_asked_to_prepare_for_a_payer_that_is_taken() -> None:
    clusters = stage_of()
    clusters.cut(SOURCE, DESTINATION)
    move(clusters, 1)
    clusters.run_due_events()
    asked: list[Flight] = []

    def note(flight: Flight) -> bool:
        if isinstance(flight.message, TxPrepare):
            asked.append(flight)
        return True

    clusters.intercept = note
    client = ManualClient(clusters, connection=SOURCE)
    number = client.send(SOURCE, 1, 21, 1)
    clusters.run_due_events()
    assert [(r.numbers, r.reason) for r in clusters.refusals(SOURCE)] == [([number], Refusal.MIGRATING)]
    assert not asked
    at_rest(clusters)


def test_outcomes_go_ahead_in_chunks() -> None:
    clusters = stage_of()
    submit = Submit(SESSION, 0, [Item(number, (1, -1, 2, 1)) for number in range(60)])
    clusters.request(SOURCE, submit, connection=SOURCE)
    clusters.run_due_events()
    seen: list[int] = []

    def note(flight: Flight) -> bool:
        if isinstance(flight.message, MoveInstall):
            seen.append(flight.message.chunk)
        return True

    clusters.intercept = note
    clusters.replica(SOURCE).ctx.limits = Limits(batch_bytes=4_096)
    move(clusters, 1)
    clusters.run_due_events()
    assert seen == list(range(seen[0], seen[0] + len(seen))) and len(seen) > 3
    clusters.request(DESTINATION, submit, connection=DESTINATION)
    at_rest(clusters)
    assert clusters.outcomes(DESTINATION, SESSION) == clusters.outcomes(SOURCE, SESSION)
    assert clusters.replica(DESTINATION).machine.state.accounts[1].balance == 40


def test_an_answer_to_an_earlier_leader_stands_for_no_chunk_of_this_one() -> None:
    """Their chunks may have been cut elsewhere: one of this leader's would be passed over."""
    clusters = stage_of()
    submit = Submit(SESSION, 0, [Item(number, (1, -1, 2, 1)) for number in range(60)])
    clusters.request(SOURCE, submit, connection=SOURCE)
    clusters.run_due_events()
    sent: list[int] = []

    def first_only(flight: Flight) -> bool:
        if isinstance(flight.message, MoveInstall):
            sent.append(flight.message.chunk)
            return False
        return True

    clusters.intercept = first_only
    clusters.replica(SOURCE).ctx.limits = Limits(batch_bytes=4_096)
    move(clusters, 1)
    clusters.run(20)
    (chunk,) = set(sent)
    for answered in (0, chunk - CHUNKS_PER_BATCH_MAX, chunk):
        told = MoveReply(2, 1, 1, Step.RESERVED, 0, answered)
        clusters.step(SOURCE, Receive(DESTINATION, [told]))
        clusters.run(1)
        assert set(sent) == {chunk} | ({chunk + 1} if answered == chunk else set())


def test_contents_come_right_behind_the_reserve() -> None:
    clusters = stage_of()
    ManualClient(clusters, connection=SOURCE).transfers(SOURCE, 2)
    clusters.run_due_events()
    slots: list[int] = []
    applied = clusters.replica(DESTINATION).machine

    def note(flight: Flight) -> bool:
        if isinstance(flight.message, MoveFlip):
            slots.append(applied.state.slot)
        return True

    before = applied.state.slot
    clusters.intercept = note
    move(clusters, 1, 2)
    clusters.run_due_events()
    assert slots[0] <= before + 2, "one slot, or two in a row, for the reserve and all of the contents"
    assert owners(clusters, 1) == [2]


def test_a_batch_goes_there_and_back() -> None:
    clusters = stage_of()
    move(clusters, 1)
    clusters.run_due_events()
    move(clusters, 1, node=DESTINATION, to=1)
    clusters.run_due_events()
    assert owners(clusters, 1) == [1]
    assert clusters.replica(7).shards.epoch(1) == 2
    at_rest(clusters)


# --- crashes ---------------------------------------------------------------------------------


class Points:
    """Moments at which a message of the migration leaves or arrives, and syncs of the two leaders.

    ``stop`` is asked after each; True ends the run there.
    """

    def __init__(self, clusters: ManualCluster, stop: Callable[[int, str], bool]) -> None:
        self.clusters = clusters
        self.count = 0
        self.names: list[str] = []
        self.stop = stop

    def run(self) -> None:
        """Do what is due, one thing at a time, until nothing is, or the point was reached."""
        clusters = self.clusters
        moving = MigrationMessage.__args__  # type: ignore[attr-defined]
        while True:
            before = list(clusters.in_flight)
            synced = {node: clusters.replica(node).ctx.synced for node in (SOURCE, DESTINATION)}
            if not clusters._run_one_event():
                return
            names = [f"sync {n}" for n in synced if clusters.replica(n).ctx.synced != synced[n]]
            came = [f.message for f in before if f not in clusters.in_flight]
            went = [f.message for f in clusters.in_flight if f not in before]
            names += [f"{type(m).__name__} arrives" for m in came if isinstance(m, moving)]
            names += [f"{type(m).__name__} leaves" for m in went if isinstance(m, moving)]
            for name in names:
                self.names.append(name)
                self.count += 1
                if self.stop(self.count, name):
                    return


def points_of_a_move() -> list[str]:
    clusters = stage_of()
    move(clusters, 1, 2)
    points = Points(clusters, lambda count, name: False)
    points.run()
    return points.names


NAMES = points_of_a_move()


def test_the_points_cover_every_message_and_both_disks() -> None:
    for kind in (MoveReserve, MoveInstall, MoveFlip, MoveActivate, MoveReply):
        assert f"{kind.__name__} leaves" in NAMES and f"{kind.__name__} arrives" in NAMES
    assert {"sync 1", "sync 4"} <= set(NAMES)
    assert len(NAMES) > 20


MAJORITY = (DESTINATION, 5)
VICTIMS = ((SOURCE,), (DESTINATION,), (SOURCE, DESTINATION), MAJORITY)


@pytest.mark.parametrize("every", [pytest.param(1, marks=pytest.mark.deep), 7], ids=["each", "some"])
@pytest.mark.parametrize("victims", VICTIMS, ids=str)
@pytest.mark.parametrize("back_after_ms", [0, 1_500])
def test_a_crash_at_any_point_leaves_each_account_with_one_owner(
    victims: tuple[NodeId, ...], back_after_ms: int, every: int
) -> None:
    """``make deep`` crashes at each point, ``make test`` at every seventh, others for each victim."""
    ends = set()
    for point in range(1 + VICTIMS.index(victims) % every, len(NAMES) + 1, every):
        clusters = stage_of()
        ManualClient(clusters, connection=SOURCE).transfers(SOURCE, 2)
        move(clusters, 1, 2)
        Points(clusters, lambda count, name, at=point: count == at).run()  # type: ignore[misc]
        for victim in victims:
            clusters.crash(victim)
        if back_after_ms:
            clusters.run(back_after_ms)
        at_rest(clusters)
        owner = owners(clusters, 1)
        assert len(owner) == 1 and owners(clusters, 2) == owner, NAMES[point - 1]
        ends.add(owner[0])
        leader = next(
            node for node in clusters.leaders if clusters.topology.cluster_by_node[node].id == owner[0]
        )
        client = ManualClient(clusters, session=b"after the crash!", connection=99).open(leader)
        number = client.send(leader, 1, 2, 1)
        clusters.run_due_events()
        assert client.done[number] == 0, f"served again after a crash at: {NAMES[point - 1]}"
    if victims == MAJORITY and back_after_ms:
        assert ends == {1, 2}, "before the flip it is rolled back, after it it waits"
    else:
        assert ends == {2}, "a new leader takes it up in time"


@pytest.mark.parametrize("lost", [MoveReserve, MoveInstall, MoveFlip, MoveActivate, MoveReply, MoveRollback])
def test_any_message_may_be_lost_once(lost: type) -> None:
    clusters = stage_of()
    gone: list[Flight] = []

    def lose(flight: Flight) -> bool:
        if type(flight.message) is lost and not gone:
            gone.append(flight)
            return False
        return True

    clusters.intercept = lose
    if lost is MoveRollback:
        clusters.cut(SOURCE, DESTINATION)
    move(clusters, 1, 2)
    clusters.run(400)
    at_rest(clusters)
    assert gone
    assert owners(clusters, 1) == ([1] if lost is MoveRollback else [2])


def test_late_copies_of_everything_change_nothing() -> None:
    clusters = stage_of()
    copies: list[Flight] = []

    def keep(flight: Flight) -> bool:
        if isinstance(flight.message, MigrationMessage):
            copies.append(flight)
        return True

    clusters.intercept = keep
    move(clusters, 1)
    clusters.run_due_events()
    move(clusters, 1, node=DESTINATION, to=1)
    clusters.run_due_events()
    move(clusters, 2, part=1)
    clusters.run_due_events()
    clusters.intercept = lambda flight: True
    for flight in copies:
        clusters.arrive(flight)
        clusters.run_due_events()
    at_rest(clusters)
    assert (owners(clusters, 1), owners(clusters, 2)) == ([1], [2])


def test_a_deposed_leader_gives_up_no_batch_it_has_not_heard_of() -> None:
    """It was taken, and flipped, under the next one: a rollback would leave the accounts without an owner."""
    clusters = stage_of()
    for follower in (2, 3):
        clusters.cut(SOURCE, follower)
    clusters.campaign(2)
    clusters.run_due_events()
    assert {SOURCE, 2} <= set(clusters.leaders)
    clusters.intercept = lambda flight: not isinstance(flight.message, MoveFlip)
    move(clusters, 1, node=2)
    clusters.run_due_events()
    assert owners(clusters, 1) == [1], "the deposed leader still believes that it has the account"
    clusters.step(SOURCE, Receive(DESTINATION, [MoveResolve(2, 1, [1], 0)]))
    clusters.run_due_events()
    clusters.intercept = lambda flight: True
    at_rest(clusters)
    assert owners(clusters, 1) == [2]


def test_a_destination_without_majority_costs_nothing_but_time() -> None:
    clusters = stage_of()
    for node in (5, 6):
        clusters.crash(node)
    move(clusters, 1)
    clusters.run(400)
    assert not clusters.replica(SOURCE).machine.state.moves.migrating
    at_rest(clusters)
    assert owners(clusters, 1) == [1]


def test_a_replica_that_lost_its_disk_learns_of_batches_and_forwards() -> None:
    clusters = stage_of()
    clusters.crash(2)
    move(clusters, 1)
    clusters.run_due_events()
    clusters.cut(SOURCE, DESTINATION)
    move(clusters, 2, part=1)
    clusters.run_due_events()
    clusters.lose_disk(2)
    clusters.restart(2)
    clusters.run(100)
    at_rest(clusters)
    assert clusters.replica(2).machine.state.moves.forwards.keys() == {1, 2}

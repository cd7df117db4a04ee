"""Simulated migration of a batch of accounts to another cluster: the normal case, then crashes.

The destination reserves and installs the accounts. The source then *flips* their ownership, or rolls back.
"""

from collections.abc import Callable

import pytest

from consensus.core.migration.source import CHUNKS_PER_BATCH_MAX
from consensus.core.replica import inspect
from consensus.core.step_io import Move, Receive
from consensus.protocol.messages.client import Open, Outcome, Refusal, Refused, Replies, Status, Submit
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
from consensus.simulation.manual_cluster import Flight
from tests.simulation.bank import SESSION, ManualClient
from tests.simulation.scripted_cluster import ScriptedCluster

pytestmark = pytest.mark.long

PLAN = b"plan of the test"
SOURCE, DESTINATION, THIRD_LEADER = 1, 4, 7
"""The first leaders of clusters 1 (accounts 1–10), 2 (accounts 11–20) and 3 (accounts 21–30)."""


def create_three_clusters() -> ScriptedCluster:
    clusters = ScriptedCluster(topology=topology_of(3, accounts=10, balance=100, clusters=3))
    clusters.run_due_events()
    for node in (SOURCE, DESTINATION, THIRD_LEADER):
        clusters.request(node, Open(SESSION), connection=node)
    clusters.run_due_events()
    return clusters


def start_move(
    clusters: ScriptedCluster, *accounts: int, part: int = 0, node: NodeId = SOURCE, to: int = 2
) -> None:
    clusters.step(node, Move(PLAN, part, to, accounts))


def owners_of(clusters: ScriptedCluster, account: int) -> list[int]:
    """The ids of the clusters in which at least one running replica holds the account."""
    cluster_ids = set()
    for node in clusters.nodes.values():
        if node.replica is not None and account in node.replica.machine.state.accounts:
            cluster_ids.add(clusters.topology.cluster_by_node[node.id].id)
    return sorted(cluster_ids)


def settle_and_check(clusters: ScriptedCluster) -> None:
    """Repair all faults, let pending work finish, and check the invariants of an idle bank."""
    clusters.heal()
    for node_id, node in clusters.nodes.items():
        if not node.up:
            clusters.restart(node_id)
    clusters.run(3_000)
    for cluster in clusters.topology.clusters:
        replicas = {node: clusters.replica(node) for node in cluster.members}
        clusters.checkers[cluster.id].at_rest(replicas)
    clusters.whole.at_rest(sum(sum(checker.bank.balances.values()) for checker in clusters.checkers.values()))


def outcome_of(clusters: ScriptedCluster, connection: int, number: int) -> Outcome:
    replies = [reply for reply in clusters.replies(connection, Replies) if number in reply.numbers]
    return dict(zip(replies[-1].numbers, replies[-1].outcomes, strict=True))[number]  # type: ignore[no-any-return]


# --- moving a batch ------------------------------------------------------------------------


def test_a_batch_moves_and_its_accounts_are_served_by_the_new_owner() -> None:
    clusters = create_three_clusters()
    client = ManualClient(clusters, connection=SOURCE)
    early_tx = client.send(SOURCE, 1, 2, 30)
    clusters.run_due_events()
    start_move(clusters, 1, 2)
    clusters.run_due_events()
    assert (owners_of(clusters, 1), owners_of(clusters, 2), owners_of(clusters, 3)) == ([2], [2], [1])
    late_tx = client.send(SOURCE, 1, 3, 1)
    clusters.run_due_events()
    refusal = clusters.refusals(SOURCE)[-1]  # ``owners`` holds (account, cluster, epoch) triples
    payer_owner, moved_accounts = refusal.owners[:3], refusal.owners[3:]
    assert (refusal.numbers, refusal.reason, payer_owner) == ([late_tx], Refusal.WRONG_OWNER, (1, 2, 1))
    assert moved_accounts == (1, 2, 1, 2, 2, 1), "the refusal goes on to list the accounts that have moved"
    first_outcome = outcome_of(clusters, SOURCE, early_tx)
    new_client = ManualClient(clusters, connection=DESTINATION)
    new_client.items, new_client.number = client.items, client.number
    new_client.resubmit(DESTINATION, early_tx)
    clusters.run_due_events()
    assert outcome_of(clusters, DESTINATION, early_tx) == first_outcome, "the outcome moved too"
    new_client.send(DESTINATION, 1, 2, 5)
    clusters.run_due_events()
    assert outcome_of(clusters, DESTINATION, new_client.number).states == (2, 65, 2, 135)  # version, balance
    new_client.resubmit(DESTINATION, late_tx)
    settle_and_check(clusters)
    assert outcome_of(clusters, DESTINATION, late_tx).status == Status.COMMITTED, (
        "the transfer now spans two clusters, and the new owner coordinates it"
    )


def test_everybody_learns_where_the_accounts_went() -> None:
    clusters = create_three_clusters()
    start_move(clusters, 1, 2)
    clusters.run_due_events()
    for node in (1, 4, 5, 6, 7, 8, 9):
        assert clusters.replica(node).shards.owner(1) == 2, node
    client = ManualClient(clusters, connection=THIRD_LEADER)
    number = client.send(THIRD_LEADER, 21, 1, 10)
    settle_and_check(clusters)
    assert outcome_of(clusters, THIRD_LEADER, number).status == Status.COMMITTED


def test_a_coordinator_that_was_not_told_learns_from_the_vote() -> None:
    clusters = create_three_clusters()
    clusters.intercept = lambda flight: not isinstance(flight.message, MapNews)
    start_move(clusters, 1)
    clusters.run_due_events()
    assert clusters.replica(THIRD_LEADER).shards.owner(1) == 1
    client = ManualClient(clusters, connection=THIRD_LEADER)
    number = client.send(THIRD_LEADER, 21, 1, 10)
    clusters.run_due_events()
    assert [r.reason for r in clusters.refusals(THIRD_LEADER)] == [Refusal.MIGRATING], "attempt undone"
    assert clusters.replica(THIRD_LEADER).shards.owner(1) == 2
    clusters.run(100)
    client.resubmit(THIRD_LEADER, number)
    settle_and_check(clusters)
    assert outcome_of(clusters, THIRD_LEADER, number).status == Status.COMMITTED


def test_taken_accounts_refuse_transactions_until_the_batch_is_over() -> None:
    clusters = create_three_clusters()
    clusters.cut(SOURCE, DESTINATION)
    start_move(clusters, 1)
    clusters.run_due_events()
    client = ManualClient(clusters, connection=SOURCE)
    number = client.send(SOURCE, 1, 3, 1)
    clusters.run_due_events()
    refusal: Refused = clusters.refusals(SOURCE)[-1]
    assert (refusal.numbers, refusal.reason) == ([number], Refusal.MIGRATING)
    clusters.run(400)
    client.resubmit(SOURCE, number)
    clusters.run_due_events()
    assert client.status_by_number[number] == Status.COMMITTED, "rolled back after 300 ms without a flip"
    settle_and_check(clusters)
    assert owners_of(clusters, 1) == [1]


def test_no_prepare_is_sent_for_a_payer_that_is_migrating() -> None:
    clusters = create_three_clusters()
    clusters.cut(SOURCE, DESTINATION)
    start_move(clusters, 1)
    clusters.run_due_events()
    prepares: list[Flight] = []

    def record(flight: Flight) -> bool:
        if isinstance(flight.message, TxPrepare):
            prepares.append(flight)
        return True

    clusters.intercept = record
    client = ManualClient(clusters, connection=SOURCE)
    number = client.send(SOURCE, 1, 21, 1)
    clusters.run_due_events()
    assert [(r.numbers, r.reason) for r in clusters.refusals(SOURCE)] == [([number], Refusal.MIGRATING)]
    assert not prepares
    settle_and_check(clusters)


def test_stored_outcomes_move_with_their_payer_in_chunks() -> None:
    clusters = create_three_clusters()
    submit = Submit(SESSION, 0, [Item(number, (1, -1, 2, 1)) for number in range(60)])
    clusters.request(SOURCE, submit, connection=SOURCE)
    clusters.run_due_events()
    chunk_numbers: list[int] = []

    def record(flight: Flight) -> bool:
        if isinstance(flight.message, MoveInstall):
            chunk_numbers.append(flight.message.chunk)
        return True

    clusters.intercept = record
    clusters.replica(SOURCE).ctx.limits = Limits(batch_bytes=4_096)
    start_move(clusters, 1)
    clusters.run_due_events()
    first_chunk, chunk_count = chunk_numbers[0], len(chunk_numbers)
    assert chunk_numbers == list(range(first_chunk, first_chunk + chunk_count)) and chunk_count > 3
    clusters.request(DESTINATION, submit, connection=DESTINATION)
    settle_and_check(clusters)
    assert clusters.outcomes(DESTINATION, SESSION) == clusters.outcomes(SOURCE, SESSION)
    assert clusters.replica(DESTINATION).machine.state.accounts[1].balance == 40


@pytest.mark.parametrize(("answered", "owner"), [(100, 2), (8, 1)])
def test_a_long_copy_is_rolled_back_only_if_it_stalls(answered: int, owner: int) -> None:
    """An old bank has so many sessions that their chunks take longer than the time to flip."""
    clusters = create_three_clusters()
    for number in range(200):
        session = number.to_bytes(16)
        for request in (Open(session), Submit(session, 1, [Item(1, (2, -1, 3, 1))])):
            clusters.request(SOURCE, request, connection=SOURCE)
            clusters.run_due_events()
    sent: set[int] = set()

    def lose_each_chunk_once(flight: Flight) -> bool:
        if not isinstance(flight.message, MoveInstall):
            return True
        is_resent = flight.message.chunk in sent
        sent.add(flight.message.chunk)
        return is_resent and len(sent) <= answered

    clusters.intercept = lose_each_chunk_once
    clusters.replica(SOURCE).ctx.limits = Limits(batch_bytes=2_048)
    start_move(clusters, 1)
    assert len(clusters.replica(SOURCE).machine.state.sessions) > 200
    clusters.run(20)
    clusters.request(SOURCE, Open(b"during the copy."), connection=SOURCE)
    clusters.run(1_500)
    assert len(sent) > 8
    assert owners_of(clusters, 1) == [owner]
    assert not clusters.replica(SOURCE).machine.state.moves.batches


@pytest.mark.parametrize(("batch_bytes", "taken"), [(2_048, 64), (8_192, 91), (49_152, 512)])
def test_a_large_batch_with_many_outcomes_fits_its_slots(batch_bytes: int, taken: int) -> None:
    clusters = ScriptedCluster(topology=topology_of(3, 520, 100, Limits(batch_bytes=batch_bytes), clusters=2))
    clusters.run_due_events()
    submit = Submit(SESSION, 0, [Item(number, (1 + number, -1, 520, 1)) for number in range(taken)])
    for request in (Open(SESSION), submit):
        clusters.request(SOURCE, request, connection=SOURCE)
        clusters.run(20)
    start_move(clusters, *range(1, 513))
    clusters.run(100)
    assert (owners_of(clusters, taken), owners_of(clusters, taken + 1)) == ([2], [1])
    assert len(clusters.replica(DESTINATION).machine.state.sessions[SESSION].outcomes) == taken
    assert max(map(len, clusters.checkers[2].chosen.values())) <= batch_bytes


def test_reply_to_an_earlier_leader_acknowledges_no_chunk_of_the_current_leader() -> None:
    """The earlier leader may have split the data differently, so its reply could make this one skip data."""
    clusters = create_three_clusters()
    submit = Submit(SESSION, 0, [Item(number, (1, -1, 2, 1)) for number in range(60)])
    clusters.request(SOURCE, submit, connection=SOURCE)
    clusters.run_due_events()
    chunk_numbers: list[int] = []

    def record_and_drop_chunks(flight: Flight) -> bool:
        if isinstance(flight.message, MoveInstall):
            chunk_numbers.append(flight.message.chunk)
            return False
        return True

    clusters.intercept = record_and_drop_chunks
    clusters.replica(SOURCE).ctx.limits = Limits(batch_bytes=4_096)
    start_move(clusters, 1)
    clusters.run(20)
    (chunk,) = set(chunk_numbers)
    for answered_chunk in (0, chunk - CHUNKS_PER_BATCH_MAX, chunk):
        reply = MoveReply(destination=2, source=1, number=1, step=Step.RESERVED, chunk=answered_chunk)
        clusters.step(SOURCE, Receive(DESTINATION, [reply]))
        clusters.run(1)
        assert set(chunk_numbers) == {chunk} | ({chunk + 1} if answered_chunk == chunk else set())


def test_contents_are_installed_right_after_the_reservation() -> None:
    clusters = create_three_clusters()
    ManualClient(clusters, connection=SOURCE).commit_transfers(SOURCE, 2)
    clusters.run_due_events()
    slots_at_flip: list[int] = []
    destination_machine = clusters.replica(DESTINATION).machine

    def record(flight: Flight) -> bool:
        if isinstance(flight.message, MoveFlip):
            slots_at_flip.append(destination_machine.state.slot)
        return True

    slot_before = destination_machine.state.slot
    clusters.intercept = record
    start_move(clusters, 1, 2)
    clusters.run_due_events()
    assert slots_at_flip[0] <= slot_before + 2, "reservation and contents need at most two slots"
    assert owners_of(clusters, 1) == [2]


def test_batch_can_move_back_to_its_first_owner() -> None:
    clusters = create_three_clusters()
    start_move(clusters, 1)
    clusters.run_due_events()
    start_move(clusters, 1, node=DESTINATION, to=1)
    clusters.run_due_events()
    assert owners_of(clusters, 1) == [1]
    assert clusters.replica(THIRD_LEADER).shards.epoch(1) == 2
    settle_and_check(clusters)


# --- crashes ---------------------------------------------------------------------------------


class PointStepper:
    """Steps through the crash points: a migration message leaves or arrives, or a leader syncs its disk.

    ``should_stop`` is called with the number and the name of each point. If it returns True, the run stops.
    """

    def __init__(self, clusters: ScriptedCluster, should_stop: Callable[[int, str], bool]) -> None:
        self.clusters = clusters
        self.count = 0
        self.names: list[str] = []
        self.should_stop = should_stop

    def run(self) -> None:
        """Run due events one at a time, until none is left or ``should_stop`` returns True."""
        clusters = self.clusters
        migration_types = MigrationMessage.__args__  # type: ignore[attr-defined]
        while True:
            flights_before = list(clusters.in_flight)
            synced_before = {node: clusters.replica(node).ctx.synced for node in (SOURCE, DESTINATION)}
            if not clusters._run_one_event():
                return
            names = [f"sync {n}" for n in synced_before if clusters.replica(n).ctx.synced != synced_before[n]]
            arrived = [f.message for f in flights_before if f not in clusters.in_flight]
            departed = [f.message for f in clusters.in_flight if f not in flights_before]
            names += [f"{type(m).__name__} arrives" for m in arrived if isinstance(m, migration_types)]
            names += [f"{type(m).__name__} leaves" for m in departed if isinstance(m, migration_types)]
            for name in names:
                self.names.append(name)
                self.count += 1
                if self.should_stop(self.count, name):
                    return


def list_crash_points() -> list[str]:
    clusters = create_three_clusters()
    start_move(clusters, 1, 2)
    stepper = PointStepper(clusters, lambda count, name: False)
    stepper.run()
    return stepper.names


POINT_NAMES = list_crash_points()


def test_crash_points_cover_every_message_and_both_disks() -> None:
    for kind in (MoveReserve, MoveInstall, MoveFlip, MoveActivate, MoveReply):
        assert f"{kind.__name__} leaves" in POINT_NAMES and f"{kind.__name__} arrives" in POINT_NAMES
    assert {"sync 1", "sync 4"} <= set(POINT_NAMES)
    assert len(POINT_NAMES) > 20


DESTINATION_MAJORITY = (DESTINATION, 5)
VICTIMS = ((SOURCE,), (DESTINATION,), (SOURCE, DESTINATION), DESTINATION_MAJORITY)


@pytest.mark.parametrize("stride", [pytest.param(1, marks=pytest.mark.deep), 7], ids=["each", "some"])
@pytest.mark.parametrize("victims", VICTIMS, ids=str)
@pytest.mark.parametrize("downtime_ms", [0, 1_500])
def test_a_crash_at_any_point_leaves_each_account_with_one_owner(
    victims: tuple[NodeId, ...], downtime_ms: int, stride: int
) -> None:
    """``make deep`` crashes at each point, CI at every seventh, with an offset by victim."""
    final_owners = set()
    for point in range(1 + VICTIMS.index(victims) % stride, len(POINT_NAMES) + 1, stride):
        clusters = create_three_clusters()
        ManualClient(clusters, connection=SOURCE).commit_transfers(SOURCE, 2)
        start_move(clusters, 1, 2)
        PointStepper(clusters, lambda count, name, at=point: count == at).run()  # type: ignore[misc]
        for victim in victims:
            clusters.crash(victim)
        if downtime_ms:
            clusters.run(downtime_ms)
        settle_and_check(clusters)
        owner_ids = owners_of(clusters, 1)
        assert len(owner_ids) == 1 and owners_of(clusters, 2) == owner_ids, POINT_NAMES[point - 1]
        final_owners.add(owner_ids[0])
        leader = next(
            node for node in clusters.leaders if clusters.topology.cluster_by_node[node].id == owner_ids[0]
        )
        client = ManualClient(clusters, session=b"after the crash!", connection=99).open(leader)
        number = client.send(leader, 1, 2, 1)
        clusters.run_due_events()
        assert client.status_by_number[number] == Status.COMMITTED, (
            f"no commit after {POINT_NAMES[point - 1]}"
        )
    if victims == DESTINATION_MAJORITY and downtime_ms:
        assert final_owners == {1, 2}, "the batch rolls back before the flip, and waits after the flip"
    else:
        assert final_owners == {2}, "a new leader resumes the batch in time"


@pytest.mark.parametrize(
    "lost_type", [MoveReserve, MoveInstall, MoveFlip, MoveActivate, MoveReply, MoveRollback]
)
def test_any_message_may_be_lost_once(lost_type: type) -> None:
    clusters = create_three_clusters()
    dropped: list[Flight] = []

    def drop_first(flight: Flight) -> bool:
        if type(flight.message) is lost_type and not dropped:
            dropped.append(flight)
            return False
        return True

    clusters.intercept = drop_first
    if lost_type is MoveRollback:
        clusters.cut(SOURCE, DESTINATION)
    start_move(clusters, 1, 2)
    clusters.run(400)
    settle_and_check(clusters)
    assert dropped
    assert owners_of(clusters, 1) == ([1] if lost_type is MoveRollback else [2])


def test_late_duplicates_of_all_migration_messages_change_nothing() -> None:
    clusters = create_three_clusters()
    copies: list[Flight] = []

    def record(flight: Flight) -> bool:
        if isinstance(flight.message, MigrationMessage):
            copies.append(flight)
        return True

    clusters.intercept = record
    start_move(clusters, 1)
    clusters.run_due_events()
    start_move(clusters, 1, node=DESTINATION, to=1)
    clusters.run_due_events()
    start_move(clusters, 2, part=1)
    clusters.run_due_events()
    clusters.intercept = lambda flight: True
    for flight in copies:
        clusters.arrive(flight)
        clusters.run_due_events()
    settle_and_check(clusters)
    assert (owners_of(clusters, 1), owners_of(clusters, 2)) == ([1], [2])


def test_a_deposed_leader_gives_up_no_batch_it_has_not_heard_of() -> None:
    """The next leader started and flipped the batch. A rollback would leave its accounts unowned."""
    clusters = create_three_clusters()
    for follower in (2, 3):
        clusters.cut(SOURCE, follower)
    clusters.campaign(2)
    clusters.run_due_events()
    assert {SOURCE, 2} <= set(clusters.leaders)
    clusters.intercept = lambda flight: not isinstance(flight.message, MoveFlip)
    start_move(clusters, 1, node=2)
    clusters.run_due_events()
    assert owners_of(clusters, 1) == [1], "the deposed leader still believes that it has the account"
    clusters.step(SOURCE, Receive(DESTINATION, [MoveResolve(destination=2, source=1, numbers=[1])]))
    clusters.run_due_events()
    clusters.intercept = lambda flight: True
    settle_and_check(clusters)
    assert owners_of(clusters, 1) == [2]


def test_a_destination_without_majority_costs_nothing_but_time() -> None:
    clusters = create_three_clusters()
    for node in (5, 6):
        clusters.crash(node)
    start_move(clusters, 1)
    clusters.run(400)
    assert not clusters.replica(SOURCE).machine.state.moves.migrating
    settle_and_check(clusters)
    assert owners_of(clusters, 1) == [1]


def test_replica_that_lost_its_disk_learns_where_accounts_moved() -> None:
    clusters = create_three_clusters()
    clusters.crash(2)
    start_move(clusters, 1)
    clusters.run_due_events()
    clusters.cut(SOURCE, DESTINATION)
    start_move(clusters, 2, part=1)
    clusters.run_due_events()
    clusters.lose_disk(2)
    clusters.restart(2)
    clusters.run(100)
    settle_and_check(clusters)
    assert clusters.replica(2).machine.state.moves.forwards.keys() == {1, 2}


def test_a_restarted_destination_knows_its_accounts_and_asks_about_its_open_batch() -> None:
    clusters, asked = create_three_clusters(), []
    start_move(clusters, 1)
    clusters.run(100)
    assert 1 in clusters.replica(SOURCE).source.freezes

    def without_decisions(flight: Flight) -> bool:
        asked.extend(flight.message.numbers if isinstance(flight.message, MoveResolve) else ())
        return not isinstance(flight.message, MoveFlip | MoveRollback | MapNews)

    clusters.intercept = without_decisions
    start_move(clusters, 2, part=1)
    clusters.run(20)
    for node in (4, 5, 6):
        clusters.crash(node)
        clusters.restart(node)
    asked.clear()
    clusters.run(2_000)
    (leader,) = (replica for replica in map(clusters.replica, (4, 5, 6)) if replica.established)
    assert set(asked) == {2} and leader.shards.owner(1) == 2


def test_a_batch_that_its_destination_has_dropped_is_rolled_back_at_once() -> None:
    clusters = create_three_clusters()
    clusters.intercept = lambda flight: not isinstance(flight.message, MigrationMessage)
    start_move(clusters, 1)
    clusters.run(5)
    reply = MoveReply(destination=2, source=1, number=1, step=Step.DROPPED)
    clusters.step(SOURCE, Receive(DESTINATION, [reply]))
    clusters.run(5)
    assert inspect.part(clusters.replica(SOURCE), PLAN, 0)["phase"] == "rolled_back"

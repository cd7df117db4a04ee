"""A cluster's last batch. In the directed scenarios, cluster 1 retires into cluster 2."""

import pytest

from consensus.core.bank import audit
from consensus.core.bank.migration_state import Phase
from consensus.core.bank.state import BankState, all_rows
from consensus.core.replica import inspect
from consensus.core.step_io import Retire
from consensus.protocol.messages.bulk import SubmitPackedBulk
from consensus.protocol.messages.client import Open, Refusal, ResolveRequest, Status, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.migration import MoveActivate, MoveInstall, MoveReply, MoveReserve
from consensus.protocol.messages.txn import PrepareRow, TxAck, TxPrepare
from consensus.simulation.multi_cluster import cross_config, draw_run
from consensus.simulation.run import COMMITS, SETTLE_US, STEPS, play, settle
from consensus.simulation.small_limits import tightened
from tests.simulation.bank import SESSION, ManualClient
from tests.simulation.retiring import RetiringWorld
from tests.simulation.test_migration import create_three_clusters, outcome_of, settle_and_check, start_move

pytestmark = pytest.mark.long

OLD, HEIR, THIRD = 1, 4, 7
BID = 2**52
SEEDS = range(1_502, 1_562)


def state_of(bank, node):
    return bank.replica(node).machine.state


def drain(bank, to=3):
    start_move(bank, *state_of(bank, OLD).accounts, part=99, to=to)
    bank.run(100)


def retire(bank, node=OLD, heir=2):
    bank.step(node, Retire(heir))
    bank.run(100)


def switch_off(bank, cluster=1, heir=2):
    """Every other node hears of the retirement."""
    assert cluster in state_of(bank, bank.topology.cluster_by_id[heir].first_leader).retired
    for node in bank.nodes:
        if node in bank.topology.cluster_by_id[cluster].members:
            bank.isolate(node)
        else:
            bank.replica(node).follow(bank.replica(node).topology.with_retired(cluster, heir))


def lose(bank, *kinds):
    bank.intercept = lambda flight: not isinstance(flight.message, kinds)


def bulk(number=1):
    return SubmitPackedBulk(SESSION, 0, number, 1).with_transfers([1], [2], [5], lambda account: 1)


def test_the_heir_gets_the_outcomes_and_the_forwards_and_passes_them_on():
    bank = create_three_clusters()
    bank.request(OLD, bulk(), ResolveRequest(SESSION, [2], (BID,)), connection=OLD)
    bank.request(OLD, Open(canary := b"canary of a call"), connection=OLD)
    drain(bank)
    retire(bank)
    switch_off(bank)
    assert canary in state_of(bank, OLD).sessions and canary not in state_of(bank, HEIR).sessions
    assert bank.replica(HEIR).shards.owner(1) == 3
    assert state_of(bank, HEIR).moves.forwards == state_of(bank, OLD).moves.forwards
    start_move(bank, *range(11, 21), node=HEIR, to=3)
    bank.run(100)
    retire(bank, HEIR, heir=3)
    bank.request(THIRD, ResolveRequest(SESSION, [1, 2], (0, BID + 1), only_here=(1,)), connection=THIRD)
    assert [outcome_of(bank, THIRD, n) for n in (1, 2)] == [outcome_of(bank, OLD, n) for n in (1, 2)]
    last = BankState.restore(all_rows(state_of(bank, THIRD).capture(everything=True)))
    assert [(each.id, each.retired_into, each.retired_in) for each in last.clusters] == [(1, 2, 1), (2, 3, 1)]
    assert last.retired[1].last_slot == state_of(bank, OLD).moves.last_batch.slot
    assert not last.moves.forwards
    assert "LastActivate" in str(inspect.log(bank.replica(THIRD)))


def test_a_closed_cluster_stores_and_prepares_nothing_until_a_rollback_reopens_it():
    bank = create_three_clusters()
    drain(bank)
    lose(bank, MoveInstall)
    retire(bank)
    requests = (bulk(), ResolveRequest(SESSION, [2], (BID,)), Submit(SESSION, 0, [Item(3, (99, -1, 98, 1))]))
    bank.request(OLD, *requests, connection=OLD)
    bank.replica(OLD).participant.on_prepare(TxPrepare(3, 0, [PrepareRow(SESSION, 4, 1, 1, ())]))
    start_move(bank, 21, node=THIRD, to=1)
    bank.run(50)
    closed = BankState.restore(all_rows(state_of(bank, OLD).capture(everything=True)))
    assert closed.moves.last_batch.phase == Phase.MIGRATING
    assert not (closed.sessions[SESSION].outcomes or closed.cross.prepared or closed.accounts)
    assert [each.reason for each in bank.refusals(OLD)] == [Refusal.WRONG_OWNER, *[Refusal.MIGRATING] * 2]
    bank.run(3_200)
    assert state_of(bank, OLD).moves.last_batch is None
    bank.request(OLD, *requests, connection=OLD)
    bank.run(50)
    assert state_of(bank, OLD).sessions[SESSION].outcomes.keys() == {1, 2, 3}
    lose(bank)
    retire(bank)
    assert state_of(bank, HEIR).sessions[SESSION].outcomes.keys() == {1, 2, 3}
    settle_and_check(bank)


def test_a_cluster_stays_while_it_owns_accounts_or_owes_a_decision():
    bank = create_three_clusters()
    retire(bank)
    lose(bank, TxAck)
    ManualClient(bank, connection=OLD).send(OLD, 1, 11)
    bank.run(100)
    drain(bank)
    retire(bank)
    assert not state_of(bank, OLD).accounts and state_of(bank, OLD).moves.last_batch is None


@pytest.mark.parametrize("lost", [MoveReserve, MoveInstall, MoveReply, MoveActivate])
@pytest.mark.parametrize("victim", [OLD, HEIR])
def test_retiring_outlives_either_leader(lost, victim):
    bank = create_three_clusters()
    bank.request(OLD, bulk(), connection=OLD)
    drain(bank)
    lose(bank, lost)
    retire(bank)
    bank.crash(victim)
    lose(bank)
    bank.run(1_000)
    retire(bank, next(node for node in bank.leaders if node < HEIR))
    settle_and_check(bank)
    assert state_of(bank, HEIR).retired.keys() == {1}
    assert state_of(bank, HEIR).sessions[SESSION].outcomes[1] == outcome_of(bank, OLD, 1)


def test_what_others_still_wait_for_ends_without_the_retired_cluster():
    bank = create_three_clusters()
    client = ManualClient(bank, connection=THIRD)
    lose(bank, TxAck)
    client.send(THIRD, 21, 1)
    bank.run(100)
    bank.intercept = lambda flight: (
        flight.target < THIRD or not isinstance(flight.message, TxAck | MoveActivate)
    )
    start_move(bank, 22, node=THIRD, to=1)
    bank.run(100)
    drain(bank, to=2)
    retire(bank)
    third = state_of(bank, THIRD)
    assert third.cross.unfinished and third.moves.batches
    reports = [audit.report(state_of(bank, node), id, 1) for id, node in ((2, HEIR), (3, THIRD))]
    assert audit.total(reports) == (3_000, 0)
    for node in (1, 2, 3):
        bank.isolate(node)
    bank.replica(THIRD).participant.on_prepare(TxPrepare(1, 0, [PrepareRow(SESSION, 9, 2, 1, (23, 5))]))
    bank.replica(THIRD).destination.on_reserve(MoveReserve(1, 1, 0, 1))
    start_move(bank, 24, part=1, node=THIRD, to=1)
    bank.replica(THIRD).shards.clear()
    late = client.send(THIRD, 25, 2)
    bank.run(100)
    switch_off(bank)
    bank.run(1_000)
    assert not (third.cross.unfinished or third.cross.prepared or third.moves.batches)
    assert [each["step"] for each in inspect.batches(bank.replica(THIRD))["arriving"]] == ["dropped"]
    assert late not in client.status_by_number, "it has not aborted"
    client.resubmit(THIRD, late)
    bank.run(100)
    assert client.status_by_number[late] == Status.COMMITTED
    lose(bank)
    settle_and_check(bank)


@pytest.mark.parametrize(
    "seed", [*SEEDS[:4], *[pytest.param(seed, marks=pytest.mark.deep) for seed in SEEDS[4:]]]
)
def test_a_cluster_retires_during_random_faults(seed):
    config = draw_run(seed)
    if len(config.topology.clusters) == 1:
        config = cross_config(seed)
    world, violation = play(config, STEPS, commits=COMMITS, begin=RetiringWorld)
    assert violation is None
    with tightened(config.tight):
        assert world.run_until(lambda: world.retired_us, SETTLE_US)
        settle(world)

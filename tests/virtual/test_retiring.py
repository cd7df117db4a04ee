"""Clients of a bank whose cluster 1, with the accounts 1 to 10, retires and is switched off."""

import asyncio

import pytest

from consensus.cli import retire as command
from consensus.client.admin_client import CLAIM_TIMEOUT_S
from consensus.client.bulks.inquiries import Inquiries
from consensus.client.bulks.resuming import check_fences
from consensus.client.errors import OperatorError
from consensus.client.operations import formation, retirement
from consensus.client.results import SESSION_EXPIRED
from consensus.core.bank.migration_state import Forward
from consensus.core.step_io import Retire
from consensus.protocol import topology_file
from consensus.protocol.messages.entries import EvictSessions, OpenSession
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.redistribution import retiring
from consensus.redistribution.idle_pace import IdlePace
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES
from consensus.supervisor.consistent_cut import CutError, take_cut
from tests.mutations.retiring import a_client_takes_the_heir_for_the_cluster
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.test_history_backups import named

pytestmark = pytest.mark.long

SMALL = Setup(accounts=30)
FEW_SESSIONS = Setup(accounts=30, constants=dict.fromkeys(SESSION_LIMIT_NAMES, 40))
SENDERS, RECEIVERS, AMOUNTS = [1, 2], [3, 4], [5, 7]


class Crash(Exception):
    pass


async def retire(bank, cluster=1, heir=2):
    async with bank.admin() as admin:
        await retiring.retire(admin, cluster, heir, lambda text: None)
    for node in bank.topology.cluster_by_id[cluster].members:
        if node in bank.nodes:
            bank.kill(node)


async def balances(bank, accounts):
    async with bank.client() as client:
        return list((await client.balances(accounts)).values())


async def interrupted_call(bank, *, has_run):
    """Returns a progress with a bulk in flight."""
    saved = []

    async def save(progress):
        saved.append(progress)
        if len(saved) > has_run:
            raise Crash

    async with bank.client() as client:
        with pytest.raises(Crash):
            await client.transfer_many(SENDERS, RECEIVERS, AMOUNTS, save=save)
    return saved[0]


def without_reports_of(nodes, admin):
    async def ask(node, command, **arguments):
        answer = await admin.ask_one(node, command, **arguments)
        return answer | {"report": None} if node in nodes and command == "audit" else answer

    return ask


async def resume(bank, progress):
    async with bank.client() as client:
        return await client.transfer_many(SENDERS, RECEIVERS, AMOUNTS, resume=progress)


@on_virtual_bank(SMALL)
async def test_payments_go_on_while_two_clusters_retire_one_after_the_other(bank):
    paid, is_over = [0, 0], False

    async def pay_singly(client):
        while not is_over:
            for payer, payee in ((1, 21), (21, 1)):
                assert (await client.transfer(payer, payee, 1)).outcome == "committed"
            paid[0] += 1

    async def pay_in_bulks(client):
        while not is_over:
            assert (await client.transfer_many([2, 12, 22], [12, 22, 2], [1, 1, 1])).committed == 3
            paid[1] += 1

    async with bank.client() as client, asyncio.TaskGroup() as group:
        group.create_task(pay_singly(client))
        group.create_task(pay_in_bulks(client))
        await retire(bank, 1, 2)
        await retire(bank, 2, 3)
        before = list(paid)
        await until(lambda: min(paid[0] - before[0], paid[1] - before[1]) > 2)
        is_over = True
        assert list(client.leaders) == [3]
    async with bank.client() as client:  # it has the old file
        assert set((await client.balances(range(1, 31))).values()) == {100}
        assert (await client.read([2])).values[2][0] >= paid[1]


@pytest.mark.parametrize("has_run", [False, True])
@on_virtual_bank(SMALL)
async def test_a_call_from_before_pays_once_however_often_it_is_resumed(bank, has_run):
    progress = await interrupted_call(bank, has_run=has_run)
    await retire(bank)
    results = await asyncio.gather(resume(bank, progress), resume(bank, progress))
    assert sorted(each.committed for each in results) == [2 * has_run, 2]
    assert await balances(bank, [1, 2]) == [95, 93]


@on_virtual_bank(SMALL)
async def test_a_resume_at_the_heir_knows_of_one_at_the_retired_cluster(bank):
    progress = await interrupted_call(bank, has_run=False)
    assert (await resume(bank, progress)).committed == 2
    await retire(bank, 1, 3)
    assert (await resume(bank, progress)).reason == "resumed"
    assert await balances(bank, [1, 2]) == [95, 93]


@pytest.mark.parametrize("has_run", [False, True])
@on_virtual_bank(SMALL)
async def test_a_bulk_without_an_answer_is_resolved_at_the_heir(bank, has_run):
    async with bank.client() as client:
        await client.transfer_many([9], [10], [1])
        for node in (1, 2, 3):
            replica = bank.nodes[node].replica
            if has_run:
                replica.admission._reply_to_bulk = lambda *_: None
            else:
                replica.admission.submit_bulk = lambda *_: None
        paying = asyncio.create_task(client.transfer_many(SENDERS, RECEIVERS, AMOUNTS, deadline_s=30))
        await asyncio.sleep(0.1)
        await retire(bank)
        assert (await paying).committed == 2
    assert await balances(bank, [1, 2]) == [95, 93]


@on_virtual_bank(SMALL)
async def test_a_call_goes_on_when_it_learns_that_the_silent_cluster_is_retired(bank):
    await retire(bank)
    async with bank.client() as client:  # it has the old file, and has heard from no node yet
        assert (await client.transfer_many(SENDERS, RECEIVERS, AMOUNTS)).committed == 2


@on_virtual_bank(SMALL)
async def test_a_call_goes_on_when_a_cluster_retires_that_it_asks_for_accounts(bank):
    async with bank.client() as client:
        await client.ready()
        rerouting = client.dispatcher.rerouting
        await retire(bank)
        rerouting._unanswered[1] = {21: None}
        await rerouting.find([21], timeout_s=1)


@on_virtual_bank(FEW_SESSIONS)
async def test_a_commit_that_the_retired_cluster_has_evicted_is_not_paid_again(bank):
    progress = await interrupted_call(bank, has_run=True)
    leader = bank.leader(1).replica
    (session,) = [each.id for each in leader.machine.state.sessions.values() if each.outcomes]
    assert bank.leader(2).replica.machine.state.sessions[session].opened
    for number in range(25):
        leader.queue.add_control(OpenSession(b"%16d" % number))
    leader.queue.add_control(EvictSessions([session]))
    await retire(bank)
    result = await resume(bank, progress)
    assert (result.committed, result.reason) == (0, SESSION_EXPIRED)
    assert await balances(bank, [1, 2]) == [95, 93]


@on_virtual_bank(FEW_SESSIONS)
async def test_a_forgetful_heir_does_not_vouch_for_what_the_retired_cluster_was_told(bank):
    async with bank.client() as client:
        await client.ready()
        for number in range(25):
            bank.leader(1).replica.queue.add_control(OpenSession(b"%16d" % number))
        await retire(bank)
        await until(lambda: client.topology.retired)
        inquiries, fenced = Inquiries(client.dispatcher.bulks, lambda: 3.0), [client.new_tx_id()]
        assert await check_fences(inquiries, fenced, [2, 3]) is None
        failure = await check_fences(inquiries, fenced, [1, 2, 3])
        assert failure and failure[0] == SESSION_EXPIRED


@pytest.mark.parametrize(
    "after_s", [0.06, *[pytest.param(s, marks=pytest.mark.deep) for s in (0.01, 0.03, 0.1, 0.2)]]
)
@on_virtual_bank(SMALL)
async def test_retiring_is_completed_after_its_command_and_both_leaders_were_killed(bank, after_s):
    progress = await interrupted_call(bank, has_run=True)
    operator = bank.process("operator")
    operator.spawn(retiring.retire(bank.admin(), 1, 2, lambda text: None))
    await asyncio.sleep(after_s)
    operator.kill()
    for node in (1, 4):
        bank.kill(node)
        bank.start(node)
    await retire(bank)
    async with bank.admin() as admin:
        await retiring.retire(admin, 1, 2, lambda text: None)
        with pytest.raises(OperatorError, match="retired already, into cluster 2"):
            await retiring.retire(admin, 1, 3, lambda text: None)
    assert (await resume(bank, progress)).committed == 2
    assert await balances(bank, [1, 2]) == [95, 93]


@on_virtual_bank(SMALL)
async def test_nothing_may_be_switched_off_while_a_node_of_the_heir_is_down(bank):
    bank.kill(6)
    async with bank.admin() as admin:
        with pytest.raises(retirement.NotDrainedError):
            await retirement.retire_drained(admin, 1, 2)
        with pytest.raises(OperatorError, match="node 6"):
            await retiring.retire(admin, 1, 2, lambda text: None)
    bank.start(6)
    await retire(bank)


@on_virtual_bank(SMALL)
async def test_an_heir_that_retires_before_it_has_copied_the_history_loses_none(bank):
    """The last batch of a killed command arrives while the next command retires the heir."""
    async with bank.client() as client:
        await client.transfer(1, 2, 5)
    for node in (4, 5, 6):
        bank.nodes[node].inheritance._connect = lambda cluster, nodes: None  # the copying takes long
    async with bank.admin() as admin:
        for cluster in (1, 2):
            await retiring.drain(admin, cluster, 3, lambda text: None)
        ask = admin.ask

        async def ask_late(nodes, command, **arguments):
            while command == "retire" and 1 in bank.leader(2).topology.cluster_by_id:
                bank.leader(1).engine.step(Retire(2))
                await asyncio.sleep(0.02)
            return await ask(nodes, command, **arguments)

        admin.ask = ask_late
        await retirement.retire_drained(admin, 2, 3)
        await retirement.until_needless(admin, 1)
    for node in range(1, 7):
        bank.kill(node)
    async with bank.client() as client:
        statement = await client.statement(1)
    assert (statement.gaps, [line.amount for line in statement.results]) == ([], [-5])


@on_virtual_bank(SMALL)
async def test_an_heir_retires_with_one_of_its_nodes_dead(bank):
    async with bank.client() as client:
        await client.transfer(1, 2, 5)
    await retire(bank, 1, 2)
    bank.kill(6)
    await retire(bank, 2, 3)
    async with bank.client() as client:
        assert (await client.statement(1)).complete


@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=20))
async def test_nothing_may_be_switched_off_while_a_cluster_knows_no_other_way_to_the_bank(bank):
    await named(bank)
    bank.kill(2)
    bank.topology = with_new_cluster(bank.topology, ["127.0.0.1"])
    bank.start(3)
    await asyncio.sleep(0.5)
    await formation.form(bank.topology, bank.secret)
    with pytest.raises(OperatorError, match="too few nodes of cluster 2"):
        await retire(bank, 1, 3)
    bank.start(2)
    await retire(bank, 1, 3)
    async with bank.client() as client:
        assert (await client.transfer(11, 1, 5)).outcome == "committed"


@on_virtual_bank(SMALL)
async def test_an_audit_adds_up_although_a_cluster_retires_between_its_cut_and_another(bank):
    """Cluster 1 is prepared at its cut. Cluster 3 then acknowledges in its place, and forgets the commit.

    Its report comes from a follower, which has yet to hear of the retirement.
    """
    has_retired, first, third = asyncio.Event(), [1, 2, 3], [7, 8, 9]
    bank.nodes[9].follow = lambda welcome: None
    async with bank.client() as client, bank.admin() as auditor, bank.admin() as admin:

        async def ask(node, command, **arguments):
            if node in third and command == "cut":
                await has_retired.wait()
            return await without_reports_of((7, 8), auditor)(node, command, **arguments)

        paying = asyncio.create_task(client.transfer(21, 1, 5))
        await until(lambda: bank.leader(3).replica.machine.state.cross.prepared)
        bank.network.cut(third, first, 0.3)
        await until(lambda: bank.leader(3).replica.machine.state.cross.unfinished)
        bank.network.cut(first, third, 2)
        assert (await paying).outcome == "committed"
        auditing = asyncio.create_task(take_cut(bank.topology, ask, lambda cluster: cluster.members))
        await asyncio.sleep(0.5)
        await retiring.retire(admin, 1, 2, lambda text: None)
        await until(lambda: not bank.leader(3).replica.machine.state.cross.unfinished)
        has_retired.set()
        assert (await auditing).total == 3_000


@on_virtual_bank(Setup(clusters=1, accounts=20))
async def test_an_audit_misses_no_added_cluster_although_its_follower_has_not_heard_of_it(bank):
    await named(bank)
    former = bank.topology
    bank.nodes[3]._store_list = lambda clusters: None
    bank.topology = with_new_cluster(bank.topology, ["127.0.0.1"])
    bank.start(4)
    await asyncio.sleep(0.5)
    await formation.form(bank.topology, bank.secret)
    async with bank.admin() as admin:
        await retiring.drain(admin, 1, 2, lambda text: None)
        await until(lambda: not bank.leader(1).replica.machine.state.moves.batches)
        with pytest.raises(CutError, match="gained cluster 2"):
            await take_cut(former, without_reports_of((1, 2), admin), lambda cluster: cluster.members)


@on_virtual_bank(Setup(clusters=2, accounts=200))
async def test_a_drain_does_not_wait_for_a_dead_member_in_each_batch(bank, monkeypatch):
    monkeypatch.setattr(IdlePace, "size", lambda self: asyncio.sleep(0, 0))  # as under load
    bank.kill(1)
    await until(lambda: bank.leader(1), every_s=0.01)
    async with bank.admin() as admin:
        asked = []

        def ask(node, command, ask_one=admin.ask_one, **arguments):
            asked.append((node, command))
            return ask_one(node, command, **arguments)

        admin.ask_one = ask
        await retiring.drain(admin, 1, 2, lambda text: None)
    assert not bank.leader(1).replica.machine.state.accounts
    assert asked.count((1, "move")) == 1


@on_virtual_bank(Setup(nodes=1, accounts=30, far_s=0.05))
async def test_a_last_batch_may_take_long_while_it_advances(bank, monkeypatch):
    monkeypatch.setattr(retirement, "STALL_S", 1)
    for account in range(1_000, 21_000):
        bank.leader(1).replica.machine.state.moves.forward(account, Forward(3, 1))
    await retire(bank)
    assert len(bank.leader(2).replica.machine.state.moves.forwards) == 20_000


@on_virtual_bank(Setup(nodes=1, accounts=30, far_s=0.05))
async def test_a_last_batch_does_not_begin_again_after_each_hiccup(bank):
    async def hiccup():
        while True:
            await asyncio.sleep(1)
            bank.network.cut([2], [1], 0.4)

    for account in range(1_000, 11_000):
        bank.leader(1).replica.machine.state.moves.forward(account, Forward(3, 1))
    hiccups = asyncio.create_task(hiccup())
    await retire(bank)
    hiccups.cancel()


@on_virtual_bank(SMALL)
async def test_the_file_also_gets_an_earlier_retirement_that_is_complete(bank, tmp_path, monkeypatch):
    path = tmp_path / "topology.yaml"
    path.write_text(topology_file.dump(bank.topology))
    await retire(bank, 1, 2)
    monkeypatch.setattr(command.target_bank, "connected", lambda *_, **__: bank.admin())
    monkeypatch.setattr(command.target_bank, "folder_of", lambda options: None)
    await command._run({"cluster": 3, "into": 2, "topology": path})
    assert [each.id for each in topology_file.load(path).retired] == [1, 3]


@pytest.mark.deep
@pytest.mark.parametrize(
    "test",
    [
        test_a_commit_that_the_retired_cluster_has_evicted_is_not_paid_again,
        test_a_forgetful_heir_does_not_vouch_for_what_the_retired_cluster_was_told,
    ],
)
def test_an_unmarked_question_to_the_heir_is_found(test, monkeypatch):
    a_client_takes_the_heir_for_the_cluster(monkeypatch)
    with pytest.raises(AssertionError):
        test()


@on_virtual_bank(SMALL)
async def test_a_retirement_does_not_wait_for_a_dead_member_in_each_step(bank):
    bank.kill(2)
    async with bank.admin() as admin:
        await retiring.drain(admin, 1, 2, lambda text: None)
        began = bank.loop.now
        await retirement.retire_drained(admin, 1, 2)
    assert bank.loop.now - began < CLAIM_TIMEOUT_S + 1.5  # the heir waits a second for its history

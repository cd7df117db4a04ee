"""``resume=`` and ``resolve`` against real replicas whose tables of sessions are full."""

import asyncio
import secrets

import pytest
from msgspec.structs import replace

from consensus.client import BankClient, IncompleteError
from consensus.client.bulks import bulk_call, canaries
from consensus.client.bulks.shared import Flight, Resumes, decode_progress, encode_progress
from consensus.core.replica.inspect import cross_cluster_outcomes
from consensus.core.step_io import Move, Requests
from consensus.protocol.messages.client import Open, Opened, Refusal, Refused, Submit
from consensus.protocol.topology import Limits
from consensus.protocol.types import OPEN_NUMBERS_MAX
from consensus.simulation.config import topology_of
from consensus.simulation.invariants import Checker
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES, tightened
from tests.client.fake_node import ACCOUNTS_PER_CLUSTER, SECRET, start_fake_bank
from tests.mutations import callers
from tests.simulation.scripted_cluster import ScriptedCluster
from tests.waiting import until

SESSIONS_MAX = 16
COLUMNS = [1], [2], [1]
ELSEWHERE = ACCOUNTS_PER_CLUSTER + 1


class World(ScriptedCluster):
    def __init__(self, fakes):
        super().__init__(topology=topology_of(3, ACCOUNTS_PER_CLUSTER, 100, Limits(), clusters=2))
        self.fakes, self.silent = fakes, ()
        self.run_due_events()

    def make_checker(self, topology, cluster):
        return Checker(topology, cluster, self.whole, sessions_max=SESSIONS_MAX)

    def serve(self, node, message):
        if node.id in self.silent:
            return []
        self.step(node.id, Requests(node.id, [message]))
        self.run(20)
        return self.answers.pop(node.id, [])

    def move(self, account):
        self.step(1, Move(b"p" * 16, account, 2, (account,)))
        self.run_until(lambda: account in self.replica(4).machine.state.accounts)

    def open_others(self, count=SESSIONS_MAX, leaders=(1, 4)):
        for leader in leaders * count:
            self.request(leader, Open(secrets.token_bytes(16)), connection=99)
            self.run(20)

    def client(self, **options):
        return BankClient(self.fakes.topology, SECRET, **options)

    async def call(self, deadline_s=30, **options):
        async with self.client() as client:
            return await client.transfer_many(*COLUMNS, deadline_s=deadline_s, **options)

    @property
    def paid(self):
        return self.replica(1).machine.state.accounts[2].balance - 100


@pytest.fixture
async def world(monkeypatch):
    monkeypatch.setattr(bulk_call, "OVERTIME_S", 30)
    monkeypatch.setattr(bulk_call, "BULK_MAX", 1)  # single transfers
    with tightened(dict.fromkeys(SESSION_LIMIT_NAMES, SESSIONS_MAX)):
        world = World(await start_fake_bank(clusters=2))
        for node in world.fakes.nodes.values():
            node.script = world.serve
        yield world
        await world.fakes.stop()


@pytest.mark.long
@pytest.mark.parametrize("sessions_before", [0, SESSIONS_MAX], ids=["new bank", "full table"])
async def test_a_progress_pays_once_at_every_age(world, sessions_before):
    world.open_others(sessions_before)
    progress = (await world.call(deadline_s=0)).progress
    assert (await world.call(resume=progress)).committed == 1
    reasons = []
    async with world.client(raises=True) as client:
        for _ in range(SESSIONS_MAX + 1):
            world.open_others(1)
            with pytest.raises(IncompleteError) as error:
                await client.transfer_many(*COLUMNS, resume=progress, deadline_s=30)
            assert error.value.result.statuses == ["unknown"]
            assert "resume=" not in str(error.value)
            reasons.append(error.value.result.reason)
    assert (list(dict.fromkeys(reasons)), world.paid) == (["resumed", "forgotten"], 1)


async def test_a_progress_of_release_0_5_is_resumed_only_while_nothing_can_have_been_evicted(world):
    progress = decode_progress((await world.call(deadline_s=0)).progress)
    released = encode_progress(progress._replace(resumes=Resumes(secrets.token_bytes(16))))
    assert (await world.call(resume=released)).committed == 1
    world.open_others()
    assert ((await world.call(resume=released)).reason, world.paid) == ("forgotten", 1)


async def first_saved(client):
    async def crash(progress):
        raise InterruptedError(progress)

    with pytest.raises(InterruptedError) as error:
        await client.transfer_many(*COLUMNS, deadline_s=30, save=crash)
    return error.value.args[0]


async def test_an_old_client_saves_a_progress_that_can_be_resumed(world, monkeypatch):
    async with world.client() as client:
        await first_saved(client)
        world.open_others()
        monkeypatch.setattr(canaries, "RENEW_S", 0)
        progress = await first_saved(client)
    assert ((await world.call(resume=progress)).committed, world.paid) == (1, 1)


async def test_the_rest_is_unknown_once_the_bank_has_forgotten_what_was_in_flight(world):
    columns = [1, 1], [2, 2], [1, 1]
    saved = []

    async def save(progress):
        saved.append(progress)

    async with world.client() as client:
        await client.transfer_many(*columns, deadline_s=30, save=save)
        first_of_two = next(each for each in saved if decode_progress(each).flights[0].rows == [0])
        world.open_others()
        result = await client.transfer_many(*columns, deadline_s=30, resume=first_of_two)
    assert (result.statuses, world.paid) == (["unknown"] * 2, 2)


async def test_a_call_that_never_reached_its_cluster_is_resumed_once(world, monkeypatch):
    world.open_others()
    world.silent = (1, 2, 3)
    async with world.client() as client:
        elsewhere = [ACCOUNTS_PER_CLUSTER + 1], [ACCOUNTS_PER_CLUSTER + 2], [1]
        await client.transfer_many(*elsewhere, deadline_s=0)
        monkeypatch.setattr(bulk_call, "OVERTIME_S", 0)
        progress = (await client.transfer_many(*COLUMNS, deadline_s=0.05)).progress
    world.silent = ()
    assert (await world.call(resume=progress)).committed == 1
    assert ((await world.call(resume=progress)).reason, world.paid) == ("resumed", 1)


async def test_a_silent_cluster_is_not_said_to_have_forgotten(world):
    progress = (await world.call(deadline_s=0)).progress
    world.silent = (1, 2, 3)
    result = await world.call(resume=progress, deadline_s=0.2)
    assert result.reason != "forgotten"
    world.silent = ()
    assert ((await world.call(resume=result.progress)).committed, world.paid) == (1, 1)


async def test_calls_that_save_do_not_fill_the_table(world):
    async with world.client() as client:
        for _ in range(SESSIONS_MAX):
            await client.transfer_many(*COLUMNS, deadline_s=30, save=lambda _: asyncio.sleep(0))
    assert len(world.replica(1).machine.state.sessions) < SESSIONS_MAX // 2


async def test_an_old_answer_about_the_canary_does_not_let_a_resume_pay_again(world):
    """The answer is old if a deposed leader gives it, or if the resume is held up afterwards."""
    world.open_others()
    progress = (await world.call(deadline_s=0)).progress
    assert (await world.call(resume=progress)).committed == 1
    world.open_others()

    def still_has_the_canary(node, message):
        if type(message) is Open and message.in_doubt and message.session.endswith(b"canary"):
            return [Opened(message.session, node.cluster, 0)]
        return world.serve(node, message)

    for node in world.fakes.nodes.values():
        node.script = still_has_the_canary
    result = await world.call(resume=progress)
    assert (world.paid, result.reason) == (1, "forgotten")


async def test_trusting_an_old_answer_about_the_canary_is_detected(world, monkeypatch):
    callers.an_old_answer_about_the_canary_is_trusted(monkeypatch)
    with pytest.raises(AssertionError, match="2 != 1"):
        await test_an_old_answer_about_the_canary_does_not_let_a_resume_pay_again(world)


@pytest.mark.parametrize(
    ("clusters", "payer"),
    [([1], 1), ([1, 2], 1), ([1, 2], None)],
    ids=["session missing", "session open", "no payer"],
)
async def test_a_commit_that_was_evicted_before_its_payer_moved_is_unknown(world, clusters, payer):
    program = world.client()
    await program.start(clusters)
    assert await program.ready()
    paid = await program.transfer(1, 2, 1, deadline_s=30)
    await program.close()
    world.open_others(leaders=(1,))
    world.move(1)
    async with world.client() as successor:
        await successor.balance(1, deadline_s=30)  # it learns of the move
        result = await successor.resolve(paid.id, cluster=2, payer=payer, deadline_s=30)
    reason = "session_expired" if payer else "no_payer"
    assert (result.outcome, result.reason, world.paid) == ("unknown", reason, 1)


async def test_a_bulk_is_still_aborted_there(world):
    columns = [1], [ELSEWHERE], [1]
    async with world.client() as client, world.client() as successor:
        tx_id, _ = await lose_a_try(world, client)
        unsent = decode_progress((await client.transfer_many(*columns, deadline_s=0)).progress)
        progress = encode_progress(unsent._replace(flights=[Flight(tx_id, 2, 0, [0])]))
        assert (await successor.resolve_many(progress)).statuses == ["not_run"]


@pytest.mark.parametrize(
    "mutation",
    [
        callers.a_move_does_not_say_that_sessions_may_be_missing,
        callers.a_session_vouches_for_payers_that_have_moved,
    ],
)
async def test_an_abort_for_an_evicted_commit_is_detected(world, mutation, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises(AssertionError, match="'aborted' != 'unknown'"):
        await test_a_commit_that_was_evicted_before_its_payer_moved_is_unknown(world, [1, 2], 1)


async def lose_a_try(world, client, skipped_numbers=0):
    """Account 1 moves in a bank that evicts. Returns the id of its payment, and the try, which is held up."""
    assert await client.ready()
    world.open_others(SESSIONS_MAX // 2)
    world.move(1)
    await client.balance(1, deadline_s=30)
    for _ in range(skipped_numbers):
        client.drop_tx_id(client.new_tx_id())
    leader, tx_id = world.fakes.nodes[4], client.new_tx_id()
    leader.script = lambda node, m: [] if type(m) is Submit else world.serve(node, m)
    paying = asyncio.create_task(client.transfer(1, ELSEWHERE, 1, tx_id=tx_id, deadline_s=30))
    await until(leader.submits)
    client.dispatcher.give_up(client.dispatcher.session(tx_id.session).pending[tx_id.number])
    assert (await paying).outcome == "unknown"
    leader.script = world.serve
    return tx_id, replace(leader.submits()[0], serial=0)


async def test_a_bank_that_evicts_still_aborts_what_can_have_run_nowhere_else(world):
    async with world.client() as client, world.client() as other:
        lost_id, _ = await lose_a_try(world, client)
        assert (await client.resolve(lost_id, deadline_s=30)).outcome == "aborted"
        unsent_id = client.new_tx_id()
        assert (await other.resolve(unsent_id, payer=3, deadline_s=30)).outcome == "aborted"  # it never moved


async def test_a_late_try_does_not_run_after_session_expired(world):
    async with world.client() as client, world.client() as other:
        tx_id, late_try = await lose_a_try(world, client)
        for asker in (other, other, client):
            result = await asker.resolve(tx_id, payer=1, deadline_s=30)
            assert (result.outcome, result.reason) == ("unknown", "session_expired"), "misreported"
            [answer] = world.serve(world.fakes.nodes[4], late_try)
            assert type(answer) is Refused and answer.reason == Refusal.SESSION_EXPIRED, "it ran"
    assert world.replica(4).machine.state.accounts[1].balance == 100
    assert not world.replica(4).ctx.counters["transactions_total"]
    assert not cross_cluster_outcomes(world.replica(4), [str(tx_id)])["known"]


async def test_a_fence_moves_with_its_payer(world):
    async with world.client() as client, world.client() as other:
        tx_id, late_try = await lose_a_try(world, client)
        assert (await other.resolve(tx_id, payer=1, deadline_s=30)).reason == "session_expired"
    world.step(4, Move(b"q" * 16, 1, 1, (1,)))
    world.run_until(lambda: 1 in world.replica(1).machine.state.accounts)
    [answer] = world.serve(world.fakes.nodes[1], late_try)
    assert answer.is_fenced


async def test_a_number_too_high_for_a_fence_is_neither_expired_nor_known_not_to_have_run(world):
    async with world.client() as client, world.client() as other:
        tx_id, _ = await lose_a_try(world, client, skipped_numbers=OPEN_NUMBERS_MAX)
        result = await other.resolve(tx_id, payer=1, deadline_s=30)
        assert (result.outcome, result.reason) == ("unknown", "too_far_ahead"), "misreported"


async def test_a_former_owner_without_the_session_does_not_deny_a_commit_of_a_high_number(world):
    world.move(1)
    program = world.client()
    await program.start([2])
    program.directory.update_all((1, 2, 1))  # so it never connects to cluster 1
    for _ in range(OPEN_NUMBERS_MAX):
        program.drop_tx_id(program.new_tx_id())
    paid = await program.transfer(1, ELSEWHERE, 1, deadline_s=30)
    await program.close()
    assert paid.id.session not in world.replica(1).machine.state.sessions
    async with world.client() as successor:
        result = await successor.resolve(paid.id, payer=1, deadline_s=30)
    assert (paid.outcome, result.outcome) == ("committed", "committed"), "denied"


async def test_its_sender_can_abort_it(world):
    async with world.client() as client:
        tx_id, late_try = await lose_a_try(world, client, skipped_numbers=OPEN_NUMBERS_MAX)
        assert (await client.resolve(tx_id, deadline_s=30)).outcome == "aborted", "no outcome"
    world.serve(world.fakes.nodes[4], late_try)
    assert world.replica(4).machine.state.accounts[1].balance == 100


async def test_a_fenced_transfer_does_not_hold_up_the_rest_of_its_call(world):
    columns = [1, 3], [ELSEWHERE, 2], [1, 1]
    async with world.client() as client, world.client() as successor:
        tx_id, _ = await lose_a_try(world, client)
        unsent = decode_progress((await client.transfer_many(*columns, deadline_s=0)).progress)
        first = progress = encode_progress(unsent._replace(flights=[Flight(tx_id, 2, 1, [0])]))
        for _ in range(2):
            result = await successor.transfer_many(*columns, resume=progress, deadline_s=30)
            assert result.statuses == ["unknown", "committed"], "held up"
            assert result.reason == "session_expired"
            progress = result.progress
        assert (await successor.transfer_many(*columns, resume=first, deadline_s=30)).reason == "resumed"
    assert (world.paid, world.replica(4).machine.state.accounts[1].balance) == (1, 100)


async def test_a_settled_transfer_still_does(world):
    """The call has saved a later progress, and may have paid the rest."""
    columns = [1, 3], [2, 2], [1, 1]
    async with world.client() as client, world.client() as successor:
        unsent = decode_progress((await client.transfer_many(*columns, deadline_s=0)).progress)
        settled = await client.transfer(1, 2, 1, deadline_s=30)
        await client.transfer(3, 2, 1, deadline_s=30)
        outdated = encode_progress(unsent._replace(flights=[Flight(settled.id, 1, 1, [0])]))
        result = await successor.transfer_many(*columns, resume=outdated, deadline_s=30)
    assert (result.statuses, world.paid) == (["unknown", "unknown"], 2), "paid twice"


async def test_so_does_a_fenced_one_that_was_settled_in_an_evicted_session(world):
    """The fence is logged in the payer's new cluster, and then returns with it to that of the flight."""
    columns = [1, 3], [2, 2], [1, 1]
    async with world.client() as client:
        assert await client.ready()
        unsent = decode_progress((await client.transfer_many(*columns, deadline_s=0)).progress)
        settled = await client.transfer(1, 2, 1, deadline_s=30)
        await client.transfer(3, 2, 1, deadline_s=30)
    world.open_others(leaders=(1,))
    world.move(1)
    async with world.client() as successor:
        await successor.balance(1, deadline_s=30)
        fresh = decode_progress((await successor.transfer_many(*columns, deadline_s=0)).progress)
        outdated = encode_progress(
            unsent._replace(flights=[Flight(settled.id, 1, 1, [0])], resumes=fresh.resumes)
        )
        away = await successor.transfer_many(*columns, resume=outdated, deadline_s=30)
        world.step(4, Move(b"q" * 16, 1, 1, (1,)))
        world.run_until(lambda: 1 in world.replica(1).machine.state.accounts)
        await successor.balance(1, deadline_s=30)
        back = await successor.transfer_many(*columns, resume=outdated, deadline_s=30)
    assert world.paid == 2, "paid twice"
    for result in (away, back):
        assert (result.statuses, result.reason) == (["unknown", "unknown"], "session_expired")


@pytest.mark.parametrize(
    ("mutation", "test", "finding"),
    [
        (
            callers.a_fence_proves_that_the_call_did_not_go_on,
            test_so_does_a_fenced_one_that_was_settled_in_an_evicted_session,
            "paid twice",
        ),
        (
            callers.any_cluster_knows_that_nothing_arrived,
            test_a_former_owner_without_the_session_does_not_deny_a_commit_of_a_high_number,
            "denied",
        ),
        (
            callers.a_cluster_that_lags_behind_a_session_is_left_there,
            test_its_sender_can_abort_it,
            "no outcome",
        ),
        (
            callers.a_resolve_that_cannot_know_logs_nothing,
            test_a_late_try_does_not_run_after_session_expired,
            "it ran",
        ),
        (
            callers.a_fence_is_taken_for_an_abort,
            test_a_late_try_does_not_run_after_session_expired,
            "misreported",
        ),
        (
            callers.a_high_number_proves_that_nothing_arrived,
            test_a_number_too_high_for_a_fence_is_neither_expired_nor_known_not_to_have_run,
            "misreported",
        ),
        (
            callers.a_number_ahead_of_its_session_counts_as_expired,
            test_a_number_too_high_for_a_fence_is_neither_expired_nor_known_not_to_have_run,
            "misreported",
        ),
        (
            callers.a_fence_holds_up_the_rest_of_a_call,
            test_a_fenced_transfer_does_not_hold_up_the_rest_of_its_call,
            "held up",
        ),
        (
            callers.a_settled_flight_is_taken_for_a_fenced_one,
            test_a_settled_transfer_still_does,
            "paid twice",
        ),
    ],
)
async def test_a_mutation_of_fences_is_detected(world, mutation, test, finding, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises(AssertionError, match=finding):
        await test(world)

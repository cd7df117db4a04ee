"""``resume=`` against real replicas whose tables of sessions are full."""

import asyncio
import secrets

import pytest

from consensus.client import BankClient, IncompleteError, bulk_call, canaries
from consensus.client.bulks import Resumes, decode_progress, encode_progress
from consensus.protocol.messages.client import Open
from consensus.protocol.topology import Limits
from consensus.simulation.config import topology_of
from consensus.simulation.invariants import Checker
from consensus.simulation.manual_cluster import ManualCluster
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES, tightened
from tests.client.fake_node import ACCOUNTS_PER_CLUSTER, SECRET, start_fake_bank

SESSIONS_MAX = 16
COLUMNS = [1], [2], [1]


class World(ManualCluster):
    def __init__(self, fakes):
        super().__init__(topology=topology_of(3, ACCOUNTS_PER_CLUSTER, 100, Limits(), clusters=2))
        self.fakes, self.silent = fakes, ()
        self.run_due_events()

    def make_checker(self, topology, cluster):
        return Checker(topology, cluster, self.whole, sessions_max=SESSIONS_MAX)

    def serve(self, node, message):
        if node.id in self.silent:
            return []
        self.request(node.id, message, connection=node.id)
        self.run(20)
        return self.answers.pop(node.id, [])

    def open_others(self, count=SESSIONS_MAX):
        for leader in (1, 4) * count:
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

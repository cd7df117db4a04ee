"""A participant has forgotten a commit, gets a late copy of its prepare, and asks a deposed leader about it.

The coordinator has three leaders in turn. The first sends the copy, the second commits the client's retry and
is paused, and the third finishes the commit. It has five nodes, so that the third has a majority without the
other two. All elections are suspended but those that the test asks for, and each step waits for its effect.
"""

import asyncio
import sys
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from consensus.client import BankClient
from consensus.client.admin_client import AdminClient
from consensus.client.operator import Operator
from consensus.supervisor.launcher import LocalBank
from tests.process.load import SETTLE_S, check_replicas_agree
from tests.process.small_bank import CALM, small_topology
from tests.waiting import until

FIRST, SECOND, THIRD = 1, 2, 3
MAJORITY = (THIRD, 4, 5)
COORDINATORS = (FIRST, SECOND, *MAJORITY)
PARTICIPANT = 6
PAYER, RECEIVER, BALANCE, AMOUNT = 1, 11, 1_000, 100
OPEN_SLOTS = 24
"""The copy comes after so many slots that are never chosen. Its number is then too high to count as over."""
HOLD_S = 60


def slow_topology():
    topology = small_topology(2, len(COORDINATORS), 20, BALANCE)
    coordinator, participant = topology.clusters
    return replace(
        topology,
        clusters=(coordinator, replace(participant, nodes=participant.nodes[:1])),
        timings=replace(CALM, twopc_ms=4_000, client_deadline_ms=1_000 * SETTLE_S),
        limits=replace(topology.limits, window_slots=2 * OPEN_SLOTS),
    )


@asynccontextmanager
async def messages_of(bank, node):
    """A growing set of what ``node`` sends and receives, as (sender, receiver, name)."""
    messages = set()

    def note(telemetry):
        passed = (event for event in telemetry.events if event["k"] in ("msg.send", "msg.recv"))
        messages.update((event["n"], event["to"], event["m"]) for event in passed)

    address = bank.topology.nodes[node]
    async with Operator(address.host, address.port, bank.secret, on_telemetry=note) as operator:
        await operator.call("watch", hz=20.0, level=2)
        yield messages


async def wait_for(admin, node, command, is_wanted):
    async with asyncio.timeout(SETTLE_S):
        while not is_wanted(await admin.call(node, command)):  # noqa: ASYNC110
            await asyncio.sleep(0.01)


async def set_links(admin, senders, receivers, **fault):
    """Without a ``fault``, the links work again."""
    await asyncio.gather(*(admin.call(a, "link", to=b, **fault) for a in senders for b in receivers))


async def elect(admin, node):
    await admin.hold([node], 0)
    await wait_for(admin, node, "status", lambda status: status["established"])


async def propose(admin, client, payer, receiver, amount):
    """Returns the pending transfer, once the first leader has given it a slot."""
    before = (await admin.call(FIRST, "status"))["proposed"]
    paying = asyncio.create_task(client.transfer(payer, receiver, amount, deadline_s=HOLD_S))
    await wait_for(admin, FIRST, "status", lambda status: status["proposed"] > before)
    return paying


async def pay_and_finish(admin, client, leader):
    assert (await client.transfer(2, 12, 1)).outcome == "committed"
    await wait_for(admin, leader, "wal", lambda wal: not wal["unfinished"])


async def commit_without_finishing(admin, transfers):
    """The second leader gets the participant's vote, but not its acknowledgement."""
    await set_links(admin, [PARTICIPANT], [SECOND], cut=True)
    await elect(admin, SECOND)
    await admin.hold([SECOND], HOLD_S)
    await wait_for(admin, PARTICIPANT, "wal", lambda wal: wal["records"])
    await wait_for(admin, SECOND, "wal", lambda wal: wal["records"])
    await asyncio.gather(*transfers[:-1])
    await set_links(admin, [SECOND], MAJORITY, cut=True)  # so the decision is proposed, but not yet chosen
    await set_links(admin, [PARTICIPANT], [SECOND])
    await wait_for(admin, SECOND, "status", lambda status: status["in_flight"])
    await set_links(admin, [PARTICIPANT], [SECOND], cut=True)
    await set_links(admin, [SECOND], MAJORITY)
    assert (await transfers[-1]).outcome == "committed"
    await wait_for(admin, PARTICIPANT, "wal", lambda wal: not wal["records"])
    await admin.hold([SECOND], 0)


async def deliver_copy_and_wake_second_leader(bank, admin, client):
    """A participant may refuse the copy, and a deposed leader may keep silent. Only the money counts."""

    async def has_prepared():
        await client.transfer(13, 14, 1)  # it is logged after all that has arrived
        return bool((await admin.call(PARTICIPANT, "wal"))["records"])

    await set_links(admin, [PARTICIPANT], MAJORITY, cut=True)
    await set_links(admin, [PARTICIPANT], [SECOND])
    async with messages_of(bank, PARTICIPANT) as messages:
        await set_links(admin, [FIRST], [PARTICIPANT], delay_ms=500)
        await until(lambda: (FIRST, PARTICIPANT, "tx.prepare") in messages, "the copy arrives", SETTLE_S)
        await set_links(admin, [FIRST], [PARTICIPANT], cut=True)
        if await has_prepared():
            await until(
                lambda: (PARTICIPANT, SECOND, "resolve") in messages, "the participant asks", SETTLE_S
            )
    bank.resume(SECOND)
    await wait_for(admin, SECOND, "status", lambda status: status["role"] != "leader")
    await has_prepared()


async def balances_after_a_late_copy(folder, **options):
    async with (
        LocalBank(slow_topology(), folder, **options) as bank,
        BankClient(bank.topology, bank.secret) as client,
        AdminClient(bank.topology, bank.secret) as admin,
    ):
        await admin.hold(COORDINATORS, HOLD_S)
        await admin.wait_led_by({1: FIRST}, SETTLE_S)
        await pay_and_finish(admin, client, FIRST)

        # The first leader is cut off, and goes on repeating its prepare.
        others = (SECOND, *MAJORITY, PARTICIPANT)
        await set_links(admin, [FIRST], others, cut=True)
        await set_links(admin, others, [FIRST], cut=True)
        transfers = [await propose(admin, client, 3, 4, 1) for _ in range(OPEN_SLOTS)]
        transfers.append(await propose(admin, client, PAYER, RECEIVER, AMOUNT))
        number_of_copy = (await admin.call(FIRST, "status"))["proposed"]

        await commit_without_finishing(admin, transfers)
        bank.pause(SECOND)
        await set_links(admin, MAJORITY, [SECOND], cut=True)

        # The third leader finishes the commit. With the next transfer, the participant forgets it.
        await elect(admin, THIRD)
        await wait_for(admin, THIRD, "wal", lambda wal: not wal["unfinished"])
        await pay_and_finish(admin, client, THIRD)
        assert (await admin.call(THIRD, "status"))["applied"] < number_of_copy

        await deliver_copy_and_wake_second_leader(bank, admin, client)

        await admin.ask(bank.topology.nodes, "heal")
        await admin.hold(COORDINATORS, 0)
        await wait_for(admin, PARTICIPANT, "wal", lambda wal: not wal["records"])
        await check_replicas_agree(bank, COORDINATORS)
        return await client.balances([PAYER, RECEIVER])


async def test_a_deposed_leader_cannot_commit_a_late_copy(tmp_path):
    balances = await balances_after_a_late_copy(tmp_path / "bank")
    assert balances == {PAYER: BALANCE - AMOUNT, RECEIVER: BALANCE + AMOUNT}


MUTATED_NODE = """
import runpy, pytest
from tests.mutations import two_phase
two_phase.late_copies_are_committed(pytest.MonkeyPatch())
runpy.run_module("consensus.node", run_name="__main__")
"""


def mutated_node(node, config, data, bootstrap):
    arguments = ["--node", node.id, "--topology", config, "--data-dir", data, *["--bootstrap"] * bootstrap]
    return [sys.executable, "-c", MUTATED_NODE, *map(str, arguments)]


@pytest.mark.deep
async def test_the_same_events_make_money_if_a_participant_obeys_any_commit(tmp_path):
    """So the other test does not pass merely because it misses the order of events."""
    balances = await balances_after_a_late_copy(tmp_path / "bank", command=mutated_node)
    assert balances == {PAYER: BALANCE - AMOUNT, RECEIVER: BALANCE + 2 * AMOUNT}

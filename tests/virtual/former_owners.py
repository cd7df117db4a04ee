"""Accounts leave a cluster, which then dies. Its last answers may never have reached the customers."""

import asyncio
import os
from itertools import pairwise

from consensus.node.missed_moves import ROUND_S
from consensus.redistribution.mover import AccountMove, Mover
from tests.virtual.bank import until
from tests.virtual.books import current_payment
from tests.virtual.plan import HELD_BACK_MAX

CUT_S = 4
CHECKED_ACCOUNTS = 6
UNAVAILABLE = "participant_unavailable"


async def move(bank, targets, source):
    """``targets`` has the new cluster of each account."""
    moves = [AccountMove(account, source, target) for account, target in targets.items()]
    async with bank.admin() as admin:
        mover = Mover(bank.topology, os.urandom(16).hex(), moves, admin.ask_one, _forget, load="ended")
        await mover.run()
    assert len(mover.moved) == len(moves), f"accounts did not move: {mover.given_up}"


async def _forget(batch):
    await asyncio.sleep(0)


async def abandon_a_cluster(world, operators, struck_s):
    """The mover of a seed with the fault ``dead_former_owner``."""
    bank, plan, random = world.bank, world.plan, world.random("former owner")
    source = bank.topology.cluster_by_id[operators.owners[world.traffic.hub]]
    others = [cluster for cluster in bank.topology.clusters if cluster is not source]
    accounts = [account for account, owner in operators.owners.items() if owner == source.id]
    leaving = {world.traffic.hub, *random.sample(accounts, len(accounts) // random.choice((1, 1, 2)))}
    await asyncio.sleep(random.uniform(0.1, 0.4))
    struck_s[source.id] = bank.loop.now
    if random.random() < 0.8:
        customers = [f"{kind} {number}" for kind in ("teller", "payer") for number in range(3)]
        bank.network.cut(source.members, ["reader", *customers], CUT_S)
    moves = [AccountMove(account, source.id, random.choice(others).id) for account in sorted(leaving)]
    async with bank.admin() as admin:
        await operators.move(admin, "ended", moves=moves)
    for node in source.members:
        bank.kill(node)
    world.seen["fault dead_former_owner"] += 1
    if plan.new_owner_dies and operators.owners[world.traffic.hub] != source.id:
        await _lose_majority(world, operators.owners[world.traffic.hub], struck_s)
    if random.random() < 0.5:  # its nodes forget where the accounts went
        restarted = random.choice(others)
        struck_s[restarted.id] = bank.loop.now
        for node in restarted.members:
            bank.kill(node)
            bank.start(node)
    await asyncio.sleep(max(plan.load_s, 4 * ROUND_S))
    if not plan.evicts:
        await _check_service(world, operators.owners, source.id, leaving, random)
        await _check_forgetting(world, operators.owners, source.id, random)
    for node in source.members:
        bank.start(node)


def kill_a_majority_with_its_leader(bank, cluster):
    """The others still tell clients which accounts the cluster holds. Returns the dead nodes."""
    members, leader = bank.topology.cluster_by_id[cluster].members, bank.leader(cluster)
    dead = sorted(members, key=lambda node: leader is None or node != leader.me)[: len(members) // 2 + 1]
    for node in dead:
        bank.kill(node)
    return dead


async def _lose_majority(world, cluster, struck_s):
    """For as long as a client waits for an answer."""
    bank = world.bank
    struck_s[cluster] = bank.loop.now
    dead = kill_a_majority_with_its_leader(bank, cluster)
    world.seen["fault dead_new_owner"] += 1
    await asyncio.sleep(bank.topology.timings.client_deadline_ms / 1e3)
    for node in dead:
        bank.start(node)
    await until(lambda: bank.leader(cluster), every_s=0.01)


def _locked_by(bank, coordinator):
    states = [node.replica.machine.state for node in bank.nodes.values()]
    return {
        account
        for state in states
        for account, tx in state.cross.locks.items()
        if state.cross.prepared[tx].coordinator == coordinator
    }


async def _pay(client, books, sender, receiver):
    single = books.new_single(client.new_tx_id(), [(sender, -1), (receiver, 1)])
    books.answer(single, result := await client.submit(single.legs, tx_id=single.id))
    return result


async def _check_forgetting(world, owners, dead, random):
    """While a coordinator waits for the dead cluster, another participant still forgets old attempts."""
    bank, locked = world.bank, _locked_by(world.bank, dead)
    free = {cluster: account for account, cluster in owners.items() if account not in locked}
    if len(living := sorted(free.keys() - {dead})) < 2:
        return
    first, second = random.sample(living, 2)
    async with bank.client() as client:
        if dead in free:
            await _pay(client, world.books, free[first], free[dead])
        await _pay(client, world.books, free[first], free[second])
        old_slot = bank.leader(first).replica.applied
        await asyncio.sleep(2 * bank.topology.timings.twopc_ms / 1e3)  # these attempts are decided by then
        while bank.leader(first).replica.applied < old_slot + bank.setup.constants[HELD_BACK_MAX] + 6:
            await _pay(client, world.books, free[first], free[second])
    waits = bank.leader(first).replica.machine.state.cross.unfinished.values()
    if any(each.commit and {dead, second} <= set(each.participants) for each in waits):
        world.seen["commit shared with a dead cluster"] += 1
        return
    records = bank.leader(second).replica.machine.state.cross.finished.values()
    old = [each for each in records if each.coordinator == first and each.attempt_slot <= old_slot]
    assert not old, f"cluster {second} still remembers {len(old)} old attempts of cluster {first}"
    world.seen["forgot beside a dead cluster"] += any(dead in each.participants for each in waits)


async def _check_service(world, owners, dead, left, random):
    """A new client reads and pays among the moved accounts, unless the dead cluster keeps them locked."""
    bank, books, locked = world.bank, world.books, _locked_by(world.bank, dead)
    usable = [account for account in sorted(left) if owners[account] != dead and account not in locked]
    accounts = random.sample(usable, min(len(usable), CHECKED_ACCOUNTS))
    if not (pairs := list(pairwise(accounts))):
        return
    async with bank.client() as client:
        for account in accounts:
            assert (read := await client.read([account])).outcome == "ok", (
                f"a moved account is hidden: {read}"
            )
    async with bank.client() as client:
        for sender, receiver in pairs:
            result = await _pay(client, books, sender, receiver)
            is_served = result.final and result.reason != UNAVAILABLE
            assert is_served, f"a moved account cannot pay: {result}"
    async with bank.client() as client:
        current_payment.set(payment := books.new_payment([(*pair, 1) for pair in pairs]))
        payment.result = await client.transfer_many(*payment.columns)
        payment.progress = payment.result.progress
        is_served = payment.is_complete and UNAVAILABLE not in payment.statuses
        assert is_served, f"moved accounts cannot pay in bulk: {payment.result} ({payment.result.reason})"
    world.seen["moved account served"] += len(accounts)

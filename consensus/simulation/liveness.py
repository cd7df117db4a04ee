"""Liveness checks at the end of a simulated run.

Once the faults stop, the bank must commit transactions again, and must come to rest within a time limit. The
bank is *at rest* when every request is answered, no transaction is in doubt, and the replicas of each cluster
are identical.

If ``Config.left_down`` is set, the bank must first come to rest with only a majority of each cluster up.
"""

from __future__ import annotations

from typing import Final

from consensus.protocol.topology import Cluster
from consensus.protocol.types import NodeId
from consensus.simulation.network import QUIET
from consensus.simulation.reply_checker import Violation
from consensus.simulation.whole_bank import WholeBankError
from consensus.simulation.world import World

RECOVER_US: Final = 120_000_000
"""Time limit for the commits that :func:`recover` waits for, in virtual time."""
SETTLE_US: Final = 30_000_000
"""Time limit for the bank to come to rest in :func:`settle`, in virtual time."""


def recover(world: World, commits: int) -> None:
    """End all faults, and run until ``commits`` transactions have committed in total.

    Raises:
        Violation: the commits take longer than :data:`RECOVER_US`.
    """
    world.injector.end_all()
    world.network.profile = QUIET  # a network without faults
    if not world.run_until(lambda: world.committed >= commits, RECOVER_US):
        raise Violation(
            "liveness",
            f"{world.committed} of {commits} commits {RECOVER_US // 1_000_000} s after the faults",
        )


def settle(world: World) -> None:
    """End all faults, let clients finish, and run until the bank is at rest.

    Raises:
        Violation: the bank is not at rest within :data:`SETTLE_US`, or replicas differ.
    """
    recover(world, commits=0)
    for client in world.clients.values():
        client.draining = True  # finish the open requests, and start no new ones
    if world.config.left_down:
        world.injector.take_minorities_down()
        _run_to_rest(world)
        world.injector.start_all()
    _run_to_rest(world)


def _run_to_rest(world: World) -> None:
    """Run until the bank is at rest. Then check the state of every replica, and the total of all balances."""
    if not world.run_until(lambda: not unrest_reason(world), SETTLE_US):
        raise Violation(
            "liveness", f"not at rest {SETTLE_US // 1_000_000} s after the faults: {unrest_reason(world)}"
        )
    for cluster in world.config.topology.clusters:
        replicas = {
            member: replica
            for member in cluster.members
            if (replica := world.nodes[member].replica) is not None
        }
        world.checkers[cluster.id].at_rest(replicas)
    total_balance = sum(sum(checker.bank.balances.values()) for checker in world.checkers.values())
    try:
        world.whole.at_rest(total_balance)
    except WholeBankError as error:
        raise Violation("money of the whole bank", str(error)) from error


def unrest_reason(world: World) -> str:
    """The reason why the bank is not at rest; an empty string if it is at rest."""
    for client in world.clients.values():
        if not client.idle:
            return f"client {client.number} waits for {client.open_numbers}"
    for cluster in world.config.topology.clusters:
        if reason := _unrest_in(world, cluster):
            return reason
    return ""


def _unrest_in(world: World, cluster: Cluster) -> str:
    """The reason why ``cluster`` is not at rest; an empty string if it is at rest."""
    highest_chosen_slot = world.checkers[cluster.id].max_chosen_slot
    replicas = {
        member: replica for member in cluster.members if (replica := world.nodes[member].replica) is not None
    }
    for member, replica in replicas.items():
        if replica.acceptor.learner:  # it is still rebuilding lost data
            return f"n{member} is a learner: {replica.learner.reason}"
        if replica.machine.state.slot != highest_chosen_slot:
            return f"n{member} has applied {replica.machine.state.slot} of {highest_chosen_slot}"
        cross = replica.machine.state.cross  # the cross-cluster transactions
        if cross.prepared or cross.unfinished:
            return f"n{member} has {len(cross.prepared)} prepared, {len(cross.unfinished)} unfinished"
        migrations = replica.machine.state.moves
        if migrations.migrating or migrations.batches:
            return f"n{member} has unfinished migrations: {sorted(migrations.batches)}"
        if replica.leads and replica.leader is not None and replica.leader.in_flight:
            return f"n{member} has slots in flight"
    leaders: list[NodeId] = [member for member, replica in replicas.items() if replica.leads]
    if len(leaders) != 1:
        return f"leaders: {leaders}"
    followed_leaders = {replica.acceptor.leader for replica in replicas.values()}
    if followed_leaders != set(leaders):
        return f"nodes follow {sorted(followed_leaders)}, but {leaders} leads"
    return ""

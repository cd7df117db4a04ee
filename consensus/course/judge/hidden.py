"""Generates the hidden test sets. They are random, so that a student's program cannot be tailored to them."""

from collections.abc import Iterator
from random import Random
from typing import Final

from consensus.course.judge.burst import Burst
from consensus.course.testset.commands import Command
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import majority

FIRST_NUMBER: Final = 101
SEQUENTIAL_SETS: Final = 4
BURST_SETS: Final = 4
"""Number of bursts: sets with concurrent clients. Every second burst kills one node and pauses another."""
COMMANDS_PER_SET: Final = 30
ACCOUNTS_PER_CLUSTER: Final = 3
AMOUNT_MAX: Final = 8
CLIENTS_PER_BURST: Final = 6
OPERATIONS_PER_BURST: Final = 30
"""The number of operations that all clients together send in a burst, a set with concurrent clients.

The judge's final reads are not counted.
"""
READ_PROBABILITY: Final = 0.3
MAJORITY_LOSS_PROBABILITY: Final = 0.25


def hidden_sets(seed: int, topology: Topology) -> list[TestSet]:
    """Generate the random test sets that students do not see in advance.

    For a given topology, a set depends only on ``seed`` and the set's number.
    """
    sets: list[TestSet] = []
    for number in range(FIRST_NUMBER, FIRST_NUMBER + SEQUENTIAL_SETS + BURST_SETS):
        random, burst_index = Random(f"{seed}/{number}"), number - FIRST_NUMBER - SEQUENTIAL_SETS
        if burst_index < 0:
            sets.append(_generate_sequential_set(number, random, topology))
        else:
            sets.append(_generate_burst(number, random, topology, with_faults=burst_index % 2 == 1))
    return sets


def _pick_accounts(random: Random, topology: Topology) -> list[int]:
    return [
        account
        for cluster in topology.clusters
        for account in random.sample(
            range(cluster.first_account, cluster.last_account + 1), ACCOUNTS_PER_CLUSTER
        )
    ]


def _generate_sequential_set(number: int, random: Random, topology: Topology) -> TestSet:
    accounts, live_nodes = _pick_accounts(random, topology), set(topology.nodes)
    commands: list[Command] = []
    while len(commands) < COMMANDS_PER_SET:
        commands += _generate_operations(random, accounts, random.randint(1, 3))
        cluster = random.choice(topology.clusters)
        for kind, node in _generate_faults(random, cluster, live_nodes):
            letter = "F" if kind == "fail" else "R"
            commands.append(Command(f"{letter}(n{node})", kind, line=0, column=0, node=node))
    return TestSet(number, tuple(topology.nodes), commands, line=0, live_column=0)


def _generate_faults(random: Random, cluster: Cluster, live_nodes: set[int]) -> Iterator[tuple[str, int]]:
    """Recover the cluster's failed nodes. If it has none, fail some of its nodes.

    Yields (command kind, node) pairs and updates ``live_nodes``. Usually as many nodes fail as the cluster
    can tolerate. Sometimes one more fails, so that the cluster loses its majority.
    """
    live_members = [node for node in cluster.members if node in live_nodes]
    if len(live_members) < len(cluster.members):
        for node in set(cluster.members) - set(live_members):
            live_nodes.add(node)
            yield "recover", node
        return
    tolerated_failures = len(live_members) - majority(len(live_members))
    fail_count = tolerated_failures + 1 if random.random() < MAJORITY_LOSS_PROBABILITY else tolerated_failures
    for node in random.sample(live_members, fail_count):
        live_nodes.discard(node)
        yield "fail", node


def _generate_operations(random: Random, accounts: list[int], count: int) -> list[Command]:
    commands = []
    for _ in range(count):
        sender, receiver = random.sample(accounts, 2)
        amount = random.randint(1, AMOUNT_MAX)
        if random.random() < READ_PROBABILITY:
            commands.append(Command(f"({sender})", "read", line=0, column=0, accounts=(sender,)))
        else:
            text = f"({sender}, {receiver}, {amount})"
            commands.append(
                Command(text, "transfer", line=0, column=0, accounts=(sender, receiver), amount=amount)
            )
    return commands


def _generate_burst(number: int, random: Random, topology: Topology, with_faults: bool) -> Burst:
    """Generate operations for several clients. A cluster with a killed or paused node keeps its majority."""
    accounts = random.sample(_pick_accounts(random, topology), ACCOUNTS_PER_CLUSTER * 2)
    operations_per_client = OPERATIONS_PER_BURST // CLIENTS_PER_BURST
    clients = tuple(
        tuple(_generate_operations(random, accounts, operations_per_client)) for _ in range(CLIENTS_PER_BURST)
    )
    killed = paused = 0  # node ids; 0 means none
    # The two faults hit different clusters, and a cluster needs three nodes to tolerate one fault.
    if with_faults and len(topology.clusters) > 1 and len(topology.clusters[0].members) > 2:
        killed, paused = (random.choice(cluster.members) for cluster in random.sample(topology.clusters, 2))
    commands = [command for client in clients for command in client]
    live_nodes = tuple(topology.nodes)
    return Burst(
        number, live_nodes, commands, line=0, live_column=0, clients=clients, killed=killed, paused=paused
    )

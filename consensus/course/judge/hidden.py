"""Random test sets generated from a seed, so that a program cannot be tailored to them."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Final

from consensus.course.judge.burst import Burst
from consensus.course.testset.parser import Command, TestSet
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import majority

FIRST_NUMBER: Final = 101
"""The number of the first generated set."""
SEQUENTIAL_SETS: Final = 4
"""Number of sets that run one command at a time."""
BURST_SETS: Final = 4
"""Number of sets with concurrent operations; processes are killed and paused in every other one."""
COMMANDS_PER_SET: Final = 30
ACCOUNTS_PER_CLUSTER: Final = 3
AMOUNT_MAX: Final = 8
CLIENTS_PER_BURST: Final = 6
OPERATIONS_PER_BURST: Final = 30
"""The history that is checked is longer, because it includes the reads that follow the burst."""


def hidden_sets(seed: int, topology: Topology) -> list[TestSet]:
    """Generate the sets for a seed. Each depends on the seed and its own number only."""
    sequential = [
        _sequential(number, Random(f"{seed}/{number}"), topology)
        for number in range(FIRST_NUMBER, FIRST_NUMBER + SEQUENTIAL_SETS)
    ]
    first_burst = FIRST_NUMBER + SEQUENTIAL_SETS
    return sequential + [
        _burst(number, Random(f"{seed}/{number}"), topology, with_faults=(number - first_burst) % 2 == 1)
        for number in range(first_burst, first_burst + BURST_SETS)
    ]


def _accounts(random: Random, topology: Topology) -> list[int]:
    return [
        account
        for cluster in topology.clusters
        for account in random.sample(
            range(cluster.first_account, cluster.last_account + 1), ACCOUNTS_PER_CLUSTER
        )
    ]


def _sequential(number: int, random: Random, topology: Topology) -> TestSet:
    """Generate transfers and reads on a few accounts, interleaved with node failures and recoveries."""
    accounts, up = _accounts(random, topology), set(topology.nodes)
    commands: list[Command] = []
    while len(commands) < COMMANDS_PER_SET:
        commands += _operations(random, accounts, random.randint(1, 3))
        cluster = random.choice(topology.clusters)
        for kind, node in _faults(random, cluster, up):
            letter = "F" if kind == "fail" else "R"
            commands.append(Command(f"{letter}(n{node})", kind, line=0, column=0, node=node))
    # A generated set has no position in a file.
    return TestSet(number, tuple(topology.nodes), commands, line=0, live_column=0)


def _faults(random: Random, cluster: Cluster, up: set[int]) -> Iterator[tuple[str, int]]:
    """Recover the cluster's failed nodes, or fail some if all are up.

    With probability 1/4, enough nodes fail that the cluster loses its majority.
    """
    live = [node for node in cluster.members if node in up]
    if len(live) < len(cluster.members):
        for node in set(cluster.members) - set(live):
            up.add(node)
            yield "recover", node
        return
    tolerated = len(live) - majority(len(live))
    fail_count = tolerated + 1 if random.random() < 0.25 else tolerated
    for node in random.sample(live, fail_count):
        up.discard(node)
        yield "fail", node


def _operations(random: Random, accounts: list[int], count: int) -> list[Command]:
    commands = []
    for _ in range(count):
        sender, receiver = random.sample(accounts, 2)
        amount = random.randint(1, AMOUNT_MAX)
        if random.random() < 0.3:
            commands.append(Command(f"({sender})", "read", line=0, column=0, accounts=(sender,)))
        else:
            text = f"({sender}, {receiver}, {amount})"
            commands.append(
                Command(text, "transfer", line=0, column=0, accounts=(sender, receiver), amount=amount)
            )
    return commands


def _burst(number: int, random: Random, topology: Topology, with_faults: bool) -> Burst:
    """Generate operations for several clients. A cluster with a killed or paused node keeps its majority."""
    accounts = random.sample(_accounts(random, topology), ACCOUNTS_PER_CLUSTER * 2)
    per_client = OPERATIONS_PER_BURST // CLIENTS_PER_BURST
    clients = tuple(tuple(_operations(random, accounts, per_client)) for _ in range(CLIENTS_PER_BURST))
    killed = paused = 0  # node ids; 0 means none
    if with_faults and len(topology.clusters) > 1 and len(topology.clusters[0].members) > 2:
        killed, paused = (random.choice(cluster.members) for cluster in random.sample(topology.clusters, 2))
    commands = [command for client in clients for command in client]
    live = tuple(topology.nodes)
    return Burst(number, live, commands, line=0, live_column=0, clients=clients, killed=killed, paused=paused)

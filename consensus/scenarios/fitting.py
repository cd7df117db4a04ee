"""Decides whether a scenario can run on an existing bank.

Scenarios are written for a temporary bank with a fixed layout. Another bank fits if it has enough nodes and
the same initial balance, and if the accounts that the scenario uses are in the same clusters.
"""

from __future__ import annotations

from collections.abc import Iterator

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId
from consensus.scenarios.steps import Scenario, Step

CLUSTERS = NODES_PER_CLUSTER = 3
"""Number of clusters, and nodes per cluster, in the temporary bank that scenarios are written for."""
TRADERS_MIN = 60
"""Minimum number of accounts for a scenario that mentions no account and only generates traffic."""


def misfit(scenario: Scenario, topology: Topology) -> str:
    """The reason why ``scenario`` cannot run on a bank with this ``topology``, or "" if it can run."""
    accounts = {account for step in scenario.steps for account in accounts_of(step)}
    if not accounts:
        if len(topology.clusters) < 2 or topology.accounts < TRADERS_MIN:
            return f"it needs two clusters and {TRADERS_MIN} accounts"
        return ""
    expected_topology = topology_file.generate(
        clusters=CLUSTERS, nodes=NODES_PER_CLUSTER, accounts=scenario.accounts, balance=scenario.balance
    )
    if topology.initial_balance != scenario.balance:
        return f"it needs an initial balance of {scenario.balance}, not {topology.initial_balance}"
    for cluster in expected_topology.clusters:
        actual_cluster = topology.cluster_by_id.get(cluster.id)
        if actual_cluster is None or len(actual_cluster.members) < NODES_PER_CLUSTER:
            return f"it needs {CLUSTERS} clusters of {NODES_PER_CLUSTER} nodes"
    for account in sorted(accounts):
        actual_home, expected_home = topology.initial_owner(account), expected_topology.initial_owner(account)
        if actual_home is None or expected_home is None or actual_home.id != expected_home.id:
            actual_location = "nowhere" if actual_home is None else f"in cluster {actual_home.id}"
            expected_id = expected_home.id if expected_home else 0
            return (
                f"account {account} is {actual_location} here,"
                f" and the scenario needs it in cluster {expected_id}"
            )
    return ""


def accounts_of(step: Step) -> Iterator[AccountId]:
    """The accounts that a step's action names. For a range of accounts, these are its first and last."""
    if step.transfer is not None:
        yield from (step.transfer.from_, step.transfer.to)
    if step.legs is not None:
        yield from (account for account, _ in step.legs.legs)
    if step.burst is not None:
        yield step.burst.to
        yield from (account for first_and_last in step.burst.from_ for account in first_and_last)
    if step.move is not None:
        yield from step.move.accounts
    for action in (step.read, step.replicas, step.node_state, step.locked, step.unlocked, step.owner):
        if action is not None:
            yield action.account

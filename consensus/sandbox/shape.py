"""Parses the text that gives a sandbox's clusters, nodes and accounts.

``2x3`` is two clusters of three nodes. A sandbox that copies part of a real bank lists its clusters instead,
joined by ``_``. Each is written ``id:nodes:accounts``, with the leader first. So ``1:2.1.3:21-100`` is
cluster 1, with the leader n2, the followers n1 and n3, and account 21, which holds 100.
"""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from consensus.protocol.topology import Cluster, Node, Timings, Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId

CLUSTERS_MAX: Final = 5
NODES_MAX: Final = 5
ACCOUNTS: Final = 5
BALANCE: Final = 10
NAMED_MAX: Final = 8
_TIMINGS: Final = Timings(commit_delay_ms=5)
_SIZE: Final = re.compile(r"([0-9]{1,3})x([0-9]{1,3})")
_ACCOUNT: Final = r"[0-9]{1,10}-[0-9]{1,15}"
_ID: Final = "[1-9][0-9]{0,2}"
_CLUSTER: Final = re.compile(rf"({_ID}):({_ID}(?:\.{_ID})*):({_ACCOUNT}(?:\.{_ACCOUNT})*)?")


class RefusedError(ValueError):
    """A sandbox cannot be set up as asked, or a move is impossible. The text tells the visitor why."""


class Shape(NamedTuple):
    """A sandbox's topology, with the id under which each account is shown (``names``) and its balance.

    A sandbox may copy a few accounts of a real bank, with any ids and balances. But simulated replicas number
    their accounts from 1, and give all the same balance. So ``names`` translates the ids. An account that
    should start with less first pays the difference to a hidden extra account of its cluster.
    """

    topology: Topology
    names: dict[AccountId, int]
    balances: dict[AccountId, int]

    @property
    def is_unreplicated(self) -> bool:
        """Whether there are several clusters of one node each, as in a textbook's two-phase commit."""
        return len(self.topology.cluster_by_node) == len(self.topology.clusters) > 1

    def names_of(self, accounts: Iterable[AccountId]) -> tuple[int, ...]:
        return tuple(self.names[account] for account in accounts)

    def account_named(self, name: int) -> AccountId:
        for account, own_name in self.names.items():
            if own_name == name:
                return account
        raise RefusedError(f"This bank has no account {name}.")


class _Listed(NamedTuple):
    id: ClusterId
    nodes: list[NodeId]
    balances: dict[int, int]


def shape_of(text: str) -> Shape:
    if size := _SIZE.fullmatch(text):
        clusters, nodes = map(int, size.groups())
        _check_size(clusters, [nodes])
        return _build([_plain_cluster(index, nodes) for index in range(clusters)], spare=0)
    listed = [_listed_cluster(part) for part in text.split("_")]
    _check_size(len(listed), [len(cluster.nodes) for cluster in listed])
    for what, ids in (
        ("cluster", [cluster.id for cluster in listed]),
        ("node", [node for cluster in listed for node in cluster.nodes]),
        ("account", [name for cluster in listed for name in cluster.balances]),
    ):
        if len(set(ids)) < len(ids):
            raise RefusedError(f"This bank lists the same {what} twice.")
    if any(len(cluster.balances) > NAMED_MAX for cluster in listed):
        raise RefusedError(f"A cluster of a sandbox has at most {NAMED_MAX} accounts.")
    return _build(listed, spare=1)


def one_cluster(nodes: int) -> Shape:
    """The shape of a single cluster with this many nodes, for the mode *One value*.

    The caller must check that the size is within limits.
    """
    return _build([_plain_cluster(0, nodes)], spare=0)


def _check_size(clusters: int, nodes: list[int]) -> None:
    if not 1 <= clusters <= CLUSTERS_MAX or not all(1 <= count <= NODES_MAX for count in nodes):
        raise RefusedError(f"A sandbox has 1 to {CLUSTERS_MAX} clusters of 1 to {NODES_MAX} nodes.")


def _plain_cluster(index: int, nodes: int) -> _Listed:
    accounts = range(index * ACCOUNTS + 1, (index + 1) * ACCOUNTS + 1)
    members = range(index * nodes + 1, (index + 1) * nodes + 1)
    return _Listed(index + 1, list(members), dict.fromkeys(accounts, BALANCE))


def _listed_cluster(text: str) -> _Listed:
    found = _CLUSTER.fullmatch(text)
    if not found:
        raise RefusedError(f"“{text[:40]}” is not a bank. “2x3” is two clusters of three nodes.")
    pairs = [account.split("-") for account in found[3].split(".")] if found[3] else []
    nodes = [int(node) for node in found[2].split(".")]
    return _Listed(int(found[1]), nodes, {int(name): int(balance) for name, balance in pairs})


def _build(listed: list[_Listed], spare: int) -> Shape:
    clusters: list[Cluster] = []
    names: dict[AccountId, int] = {}
    balances: dict[AccountId, int] = {}
    first = 1
    for cluster in listed:
        for account, (name, balance) in enumerate(cluster.balances.items(), start=first):
            names[account], balances[account] = name, balance
        last = first + len(cluster.balances) + spare - 1
        nodes = tuple(Node(node, "simulated", node) for node in cluster.nodes)
        clusters.append(Cluster(cluster.id, nodes, first, last))
        first = last + 1
    topology = Topology(tuple(clusters), max(balances.values(), default=BALANCE), _TIMINGS)
    return Shape(topology, names, balances)

"""Generates random operations for a load: reads, and transfers within and across clusters."""

import random
from typing import Final

import msgspec

from consensus.benchmark.distribution import SKEWNESS, UNIFORM, Picker, picker
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, ClusterId

REDRAWS_MAX: Final = 8


class LoadError(ValueError):
    """The load cannot be run; the message names the parameter and the reason."""


class Mix(msgspec.Struct, frozen=True):
    """The shares and distributions of generated operations. ``modify_pct`` is for the ``ycsb`` mix only."""

    read_pct: float = 0.0
    cross_pct: float = 0.0
    distribution: str = UNIFORM
    skewness: float = SKEWNESS
    amount_max: int = 10
    modify_pct: float = 0.0


class Accounts:
    """The accounts of every cluster that has any, and the popularity of each, which ``seed`` decides."""

    def __init__(self, topology: Topology, mix: Mix, seed: int) -> None:
        self.clusters = list(topology.first_clusters)
        self._by_cluster: dict[ClusterId, tuple[AccountId, int, Picker]] = {}
        has_transfers_within_cluster = mix.cross_pct < 100 and mix.read_pct < 100
        for cluster in self.clusters:
            count = _account_count(cluster)
            if count < 2 and has_transfers_within_cluster:
                raise LoadError(f"cluster {cluster.id} has {count} accounts; a transfer needs two")
            pick_index = picker(mix.distribution, count, skewness=mix.skewness, seed=f"{seed}/{cluster.id}")
            self._by_cluster[cluster.id] = (cluster.first_account, count, pick_index)
        if mix.cross_pct and len(self.clusters) < 2:
            raise LoadError("cross-shard: needs two clusters with accounts or more")

    def of_cluster(self, cluster: ClusterId) -> tuple[AccountId, int, Picker]:
        """A cluster's first account, its account count, and a function that picks an account index."""
        return self._by_cluster[cluster]

    def of_other_clusters(self, cluster: ClusterId) -> list[tuple[AccountId, int, Picker]]:
        return [entry for cluster_id, entry in self._by_cluster.items() if cluster_id != cluster]


class Generator:
    """An ``OperationSource`` whose senders and read accounts are all in one cluster."""

    def __init__(self, accounts: Accounts, cluster: ClusterId, mix: Mix, seed: str) -> None:
        self._first_account, self._account_count, self._pick_index = accounts.of_cluster(cluster)
        self._other_clusters = accounts.of_other_clusters(cluster)
        self._random = random.Random(f"{seed}/{cluster}").random
        self._read_share = mix.read_pct / 100
        self._cross_share = mix.cross_pct / 100
        self._amount_max = mix.amount_max

    def is_read(self) -> bool:
        return self._read_share > 0 and self._random() < self._read_share

    def account(self) -> AccountId:
        return self._first_account + self._pick_index(self._random)

    def legs(self) -> tuple[int, int, int, int]:
        draw = self._random
        sender_index = self._pick_index(draw)
        amount = 1 + int(draw() * self._amount_max)
        if self._cross_share and draw() < self._cross_share:
            other_clusters = self._other_clusters
            other_first_account, _, pick_other_index = other_clusters[int(draw() * len(other_clusters))]
            receiver = other_first_account + pick_other_index(draw)
            return (self._first_account + sender_index, -amount, receiver, amount)
        receiver_index = self._pick_index(draw)
        redraws = 0
        while receiver_index == sender_index:
            redraws += 1
            if redraws > REDRAWS_MAX:
                receiver_index = (sender_index + 1) % self._account_count
                break
            receiver_index = self._pick_index(draw)
        return (self._first_account + sender_index, -amount, self._first_account + receiver_index, amount)


def _account_count(cluster: Cluster) -> int:
    return cluster.last_account - cluster.first_account + 1

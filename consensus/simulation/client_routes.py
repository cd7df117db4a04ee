"""A simulated client's cache of account owners and cluster leaders."""

from __future__ import annotations

from typing import Final

from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.simulation.seeded_random import SeededRandom

LONG_AGO_US: Final = -(1 << 60)
"""A time before the start of any run; it stands for "never"."""


class Place:
    """The client's routing and session state for one cluster.

    ``target`` is the node that receives the client's requests: the presumed leader. ``opened`` is whether the
    client's session is open in this cluster. ``open_sent_us`` is when the client last asked to open it.
    """

    __slots__ = ("cluster", "open_sent_us", "opened", "target", "urgent")

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.target: NodeId = cluster.first_leader
        self.opened = False
        self.open_sent_us = LONG_AGO_US
        self.urgent = False
        """Whether the leader has changed, so that all pending requests must be resent to ``target`` now."""


class Routes:
    """Decides where a client sends its requests.

    ``cluster`` is the client's home cluster, and ``others`` are the remaining clusters. There is one
    :class:`Place` per cluster: ``places`` holds them by cluster id, and ``by_node`` by the id of any member.
    """

    def __init__(self, rng: SeededRandom, cluster: Cluster, others: tuple[Cluster, ...]) -> None:
        self.home = Place(cluster)
        self.places = {
            bank_cluster.id: self.home if bank_cluster is cluster else Place(bank_cluster)
            for bank_cluster in (cluster, *others)
        }
        self.by_node = {node: place for place in self.places.values() for node in place.cluster.members}
        self.urgent = False
        """Whether ``urgent`` is set on any :class:`Place`."""
        self._rng = rng
        self._moved_accounts: dict[AccountId, tuple[int, ClusterId]] = {}
        """(epoch, owner) of each account that is known to have moved. A later move has a higher epoch."""

    def reset(self) -> None:
        """Forget owners and leaders."""
        self._moved_accounts.clear()
        for place in self.places.values():
            place.target = place.cluster.first_leader

    def place_of(self, account: AccountId) -> Place:
        """The place of the cluster that is believed to own ``account``; ``home`` if no cluster owns it."""
        epoch_and_owner = self._moved_accounts.get(account)
        if epoch_and_owner is not None:
            _epoch, owner = epoch_and_owner
            return self.places[owner]
        for place in self.places.values():
            if place.cluster.first_account <= account <= place.cluster.last_account:
                return place
        return self.home

    def learn(self, owners: tuple[int, ...]) -> None:
        """Record new owners of accounts. ``owners`` is a flat tuple of (account, cluster, epoch) triples."""
        for account, cluster, epoch in zip(owners[::3], owners[1::3], owners[2::3], strict=True):
            known_epoch, _owner = self._moved_accounts.get(account, (0, 0))
            if epoch > known_epoch:
                self._moved_accounts[account] = (epoch, cluster)

    def rotate(self, place: Place) -> None:
        """Pick a new target at random. Call this when the current target does not answer."""
        place.target = self._rng.pick(place.cluster.members)

    def follow(self, node: NodeId, place: Place, leader: NodeId) -> bool:
        """Follow the hint in a ``not_leader`` refusal from ``node``. Returns whether the target changed.

        ``leader`` is the hinted leader, or 0 if ``node`` knows of none.
        """
        if node != place.target or not leader or leader == node:
            return False
        return self.set_leader(place, leader)

    def set_leader(self, place: Place, leader: NodeId) -> bool:
        """Record a cluster's new leader.

        Always returns True, which tells the caller to resend the pending requests immediately.
        """
        place.target = leader
        place.urgent = self.urgent = True
        return True

    def clear_urgent(self) -> None:
        """Record that all pending requests were resent to the new leaders."""
        self.urgent = False
        for place in self.places.values():
            place.urgent = False

"""Sends messages to the last known leader of a cluster."""

from __future__ import annotations

from consensus.core.paxos.context import Context
from consensus.protocol.messages.base import Message
from consensus.protocol.types import ClusterId, NodeId


class Groups:
    """The last known leader of each cluster (Paxos group). Retries go to all members instead."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self._leaders = {cluster.id: cluster.first_leader for cluster in ctx.topology.clusters}

    def note_leader(self, cluster: ClusterId, sender: NodeId) -> None:
        """Note ``sender`` as leader of ``cluster``, after a message that only leaders send."""
        sender_cluster = self._ctx.topology.cluster_by_node.get(sender)
        if sender_cluster is not None and sender_cluster.id == cluster:
            self._leaders[cluster] = sender

    def send(self, cluster: ClusterId, message: Message, everyone: bool = False) -> None:
        """Send to the leader of ``cluster``, or to every member; only the leader handles the message."""
        group = self._ctx.topology.cluster_by_id.get(cluster)
        if group is not None:
            self._ctx.send(group.members if everyone else (self._leaders[cluster],), message)

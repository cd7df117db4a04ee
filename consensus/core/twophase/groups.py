"""Sends messages to the last known leader of a cluster."""

from __future__ import annotations

from consensus.core.paxos.context import Context
from consensus.protocol.messages.base import Message
from consensus.protocol.types import ClusterId, NodeId


class Groups:
    """Remembers the last known leader of each cluster (Paxos group), and sends messages to it."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self._leader_by_cluster = {cluster.id: cluster.first_leader for cluster in ctx.topology.clusters}

    def note_leader(self, cluster: ClusterId, sender: NodeId) -> None:
        """Record ``sender`` as the leader of ``cluster``. Call this for messages that only leaders send."""
        sender_cluster = self._ctx.topology.cluster_by_node.get(sender)
        if sender_cluster is not None and sender_cluster.id == cluster:
            self._leader_by_cluster[cluster] = sender

    def send(self, cluster: ClusterId, message: Message, everyone: bool = False) -> None:
        """Send ``message`` to the last known leader of ``cluster``.

        With ``everyone``, send it to all members instead. Retries do that, since the leader may have changed.
        Only the current leader handles the message.
        """
        target_cluster = self._ctx.topology.cluster_by_id.get(cluster)
        if target_cluster is not None:
            recipients = target_cluster.members if everyone else (self._leader_by_cluster[cluster],)
            self._ctx.send(recipients, message)

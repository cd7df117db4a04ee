"""Openings at a leader: it proposes them, and exchanges births with the other clusters.

Until a cluster has logged that openings have begun, it answers "unknown account" for every id above the
initial accounts. So the first opening waits until all other clusters have confirmed that they have logged
this (docs/protocol/openings.md).

No timer resends these messages. The client is refused and tries again, and each retry sends them again.
"""

from collections.abc import Callable

from consensus.core.bank.openings import refusal_unless_opener
from consensus.core.bank.state import BankState
from consensus.core.context import Context, Groups
from consensus.protocol.messages.births import BirthsQuery, BirthsReply
from consensus.protocol.messages.client import Refusal
from consensus.protocol.messages.entries import BeginOpenings, Entry, OpenAccounts
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.types import ClusterId


def may_be_left_out(ctx: Context, state: BankState) -> bool:
    """Whether accounts may have been opened without this cluster being told.

    That can happen before a cluster is added to the bank, and after it has retired.
    """
    is_new = ctx.cluster.begins_empty and not state.epoch and not state.accounts  # an heir begins with some
    return not state.births and (is_new or state.moves.last_batch is not None)


class Openings:
    """Handles requests to open accounts. ``propose`` queues a log entry, or returns False if it cannot."""

    def __init__(
        self,
        ctx: Context,
        groups: Groups,
        state: Callable[[], BankState],
        shards: ShardMap,
        propose: Callable[[Entry], bool],
    ) -> None:
        self._ctx, self._groups, self._state = ctx, groups, state
        self._shards, self._propose = shards, propose
        self.is_paused = False
        """Whether openings are refused.

        A restore pauses them, since it must know every account id that was given out.
        """
        self.clear()

    def clear(self) -> None:
        self._confirmed: dict[ClusterId, tuple[ClusterId, ...]] = {}
        """The clusters that have confirmed to this leader that they know that accounts are being opened.

        Each maps to the list of clusters that it knows of.
        """
        self._ask_at_us = 0

    def request(self, entry: OpenAccounts) -> Refusal | None:
        state = self._state()
        if refusal := refusal_unless_opener(state):
            return refusal
        if self.is_paused:
            return Refusal.UNAVAILABLE
        if state.accounts_total == state.last_initial and self._unconfirmed():
            self.ask()
            return Refusal.UNAVAILABLE
        return None if self._propose(entry) else Refusal.OVERLOADED

    def _unconfirmed(self) -> set[ClusterId]:
        """The other clusters that have yet to confirm that openings have begun.

        Each confirmation lists the clusters that its sender knows, and these must confirm too. The sender may
        already have moved accounts to a new cluster that this node has not heard of.
        """
        retired = (each.id for each in self._ctx.topology.retired)
        clusters = self._known_clusters().union(*self._confirmed.values())
        return clusters - {self._ctx.cluster.id, *self._confirmed, *retired}

    def _known_clusters(self) -> set[ClusterId]:
        """The ids of the clusters that this node knows of.

        Until the first opening, these include any cluster that accounts have migrated to or from, even if
        this node's topology does not list it yet. An earlier leader may have had a newer topology.
        """
        state, clusters = self._state(), set(self._ctx.topology.cluster_by_id)
        if state.accounts_total == state.last_initial:
            clusters.update(state.moves.moves_below, (each.cluster for each in state.moves.forwards.values()))
            clusters.update(batch.destination for batch in state.moves.batches.values())
        return clusters

    def ask(self) -> None:
        """Ask all other clusters for their births, unless that was done a moment ago."""
        ctx = self._ctx
        if ctx.now_us >= self._ask_at_us:
            self._ask_at_us = ctx.now_us + ctx.resend_us
            for cluster in ctx.topology.clusters:
                if cluster.id != ctx.cluster.id:
                    query = BirthsQuery(ctx.cluster.id, self._state().audit)
                    self._groups.send(cluster.id, query, everyone=True)

    def on_query(self, message: BirthsQuery) -> None:
        state, ctx = self._state(), self._ctx
        if state.births:
            known = tuple(sorted(self._known_clusters()))
            self._groups.send(message.cluster, BirthsReply(ctx.cluster.id, state.births, known, state.audit))
        else:
            self._propose(BeginOpenings())

    def on_reply(self, message: BirthsReply) -> None:
        self._confirmed[message.cluster] = message.clusters
        self._shards.learn_births(message.births)

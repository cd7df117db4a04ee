"""The *last batch*, with which a cluster retires into its *heir* (docs/protocol/retiring.md).

It migrates like any batch, but has no accounts. It carries what earlier batches have left behind: the
outcomes that did not migrate with a payer, and the records of where each account has gone.

These data must not change while they are copied. So the entry LastPrepare *closes* the retiring cluster: from
then on it stores no outcome, prepares no transaction, and takes no batch. Only a rollback reopens it.
"""

from collections.abc import Iterator
from itertools import batched

from consensus.core.bank.migration_state import Forward
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import Applied, PartPrepared, moved_vote
from consensus.protocol.messages import entries
from consensus.protocol.messages.bulk import BulkEntry
from consensus.protocol.messages.client import Refusal
from consensus.protocol.messages.migration import OPEN_STEPS, Bequest, Retired
from consensus.protocol.topology import Cluster
from consensus.protocol.types import SessionId

FORWARD_BYTES = 27
"""Upper bound of the encoded size of an account, its cluster and its epoch."""

APPLIED_WHILE_CLOSED = (
    entries.NewView | entries.Audit | entries.OpenSession | entries.EvictSessions | entries.PartDecide
)
"""The entries, besides those of migrations, that a cluster still applies once its last batch has begun.

Sessions can still be opened, because a client needs one before it is told where an account has gone.
"""


def obstacle(state: BankState) -> str:
    """Why the cluster cannot start the last batch, with which it retires; "" if it can.

    Once that batch has started, the cluster runs no more transactions or migrations, so all must have ended.
    """
    if state.accounts:
        return "it owns accounts"
    if state.cross.prepared or state.cross.unfinished:
        return "it takes part in transactions that have not ended"
    if state.moves.batches or any(batch.step in OPEN_STEPS for batch in state.moves.incoming.values()):
        return "accounts are still migrating to or from it"
    return ""


def turn_away(state: BankState, entry: entries.Entry) -> list[Applied | PartPrepared]:
    """The refusals or no votes for ``entry``, which is not applied because the cluster is retiring."""
    if isinstance(entry, entries.PartPrepare):
        return [PartPrepared(entry.coordinator, [moved_vote(state, row) for row in entry.rows], [])]
    return [Applied(session, [], [], [(number, Refusal.MIGRATING)]) for session, number in _ids_in(entry)]


def _ids_in(entry: entries.Entry) -> list[tuple[SessionId, int]]:
    if isinstance(entry, entries.Convoy):
        return [(member.session, member.number) for member in entry.members]
    if isinstance(entry, entries.Transact | entries.CrossPrepare):
        return [(entry.session, item.number) for item in entry.items]
    if isinstance(entry, entries.Resolve):
        return [(entry.session, number) for number in entry.numbers]
    if isinstance(entry, entries.Abort | entries.OpenAccounts) or (
        isinstance(entry, BulkEntry) and entry.size
    ):
        return [(entry.session, entry.number)]
    return []


def forward_chunks(state: BankState, bytes_max: int) -> Iterator[tuple[int, ...]]:
    """The records of where accounts have gone, in chunks of flat (account, cluster, epoch) triples.

    The chunks can be made lazily, because these records do not change once the last batch has started.
    """
    for chunk in batched(state.moves.forwards.items(), bytes_max // FORWARD_BYTES, strict=False):
        yield tuple([value for account, to in chunk for value in (account, to.cluster, to.epoch)])


def merge_forwards(state: BankState, claims: tuple[int, ...]) -> None:
    """At the heir, store the retiring cluster's records of where accounts have gone, if they are newer.

    A client with an old shard map will ask the heir for these accounts.
    """
    for account, cluster, epoch in batched(claims, 3, strict=True):
        known = state.moves.forwards.get(account)
        if account not in state.accounts and (known is None or known.epoch < epoch):
            state.moves.forward(account, Forward(cluster, epoch))


def bequest(state: BankState, retired: Cluster) -> Bequest:
    """What a retiring cluster hands to its heir: its records of added and retired clusters.

    The result includes a record of this cluster's own retirement. ``retired`` is this cluster's row in the
    bank's list of clusters, as it will be after retiring.
    """
    assert state.moves.last_batch is not None
    own = Retired(retired.id, retired.retired_into, state.moves.last_batch.slot, state.origin.encode())
    return Bequest((*state.clusters, retired), (*state.retired.values(), own))


def inherit(state: BankState, bequest: Bequest) -> None:
    state.list_clusters(bequest.clusters)
    state.retired |= {each.cluster: each for each in bequest.retired}

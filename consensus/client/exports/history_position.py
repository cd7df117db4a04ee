"""How far exports have read each cluster's log, also across restores. Internal.

A restored log shares its first slots with the log of the backup's incarnation, and with those from which that
one was restored. So a position keeps a bookmark for every incarnation of which exports have read something.
After a restore, the export goes on from the furthest bookmark within the shared slots.
"""

import math
from datetime import datetime

import msgspec

from consensus.client.statements.statement import time_of
from consensus.core.bank.origin import ANCESTORS_MAX, Origin
from consensus.history.blocks import Transfer
from consensus.protocol.types import ClusterId, Slot


class Bookmark(msgspec.Struct, frozen=True):
    """How far a cluster's history was read: up to ``slot``, and ``last`` is the last transfer up to there.

    A slot number alone is not reliable, because the numbers are used again if an old copy of the data folder
    is put back. That needs a restart. So while a node is still in its ``run``, the next reader goes on after
    ``slot``. Otherwise it looks for ``last``, and goes on after it. It then uses ``slot`` only to skip the
    gaps in the history that were reported before.

    If a restore has undone that transfer, ``last`` is None, and reading goes on after the slot ``inherited``.
    If a page has ended within ``slot``, ``skip`` counts the commits of that slot that were read.
    """

    slot: Slot = 0
    last: Transfer | None = None
    inherited: Slot = 0
    skip: int = 0
    run: int = 0

    @property
    def first_unread(self) -> Slot:
        return self.slot if self.skip else self.slot + 1

    @property
    def first_to_check(self) -> Slot:
        return self.last.slot if self.last else self.inherited + 1

    @property
    def time(self) -> datetime | None:
        return time_of(self.last.time_ms) if self.last else None

    @property
    def reach(self) -> tuple[Slot, float, Slot]:
        """A key for comparing bookmarks: it is higher for the bookmark that has read further."""
        return self.last.slot if self.last else self.inherited, self.skip or math.inf, self.slot

    def advanced(self, slot: Slot, last: Transfer | None, run: int, skip: int = 0) -> Bookmark:
        """This bookmark after reading on to ``slot``. ``last`` is the last transfer found, if any."""
        if slot < self.slot and last is None:
            return self
        return Bookmark(slot, last or self.last, self.inherited, skip, run)

    def up_to(self, limit: Slot) -> Bookmark:
        """This bookmark as it applies to another log, which shares only the slots up to ``limit``."""
        if self.reach[0] > limit:
            return Bookmark(limit, None, limit)
        return Bookmark(min(self.slot, limit), self.last, self.inherited, self.skip)


class Earlier(msgspec.Struct, frozen=True):
    """A bookmark in an earlier incarnation, which a restore may bring back."""

    bank: str
    incarnation: int
    cluster: ClusterId
    bookmark: Bookmark

    def is_in(self, bank: str, incarnation: int, cluster: ClusterId) -> bool:
        is_same_bank = self.bank == bank or not self.bank or not bank
        return is_same_bank and (self.incarnation, self.cluster) == (incarnation, cluster)


class Position(msgspec.Struct, frozen=True):
    """How far exports have read a bank: a bookmark for each cluster, and for earlier incarnations.

    ``bank`` is empty if the bank had no identity yet. ``clusters`` omits the clusters not read yet.
    """

    bank: str = ""
    incarnation: int = 0
    clusters: dict[ClusterId, Bookmark] = {}
    earlier: list[Earlier] = []

    def is_in(self, bank: str, incarnation: int) -> bool:
        return self.bank in ("", bank) and self.incarnation == incarnation

    def knows_ancestor(self, origin: Origin) -> bool:
        """Whether a cluster with this ``origin`` was restored from a bank that earlier exports have read."""
        return any(map(origin.descends_from, {self.bank, *(each.bank for each in self.earlier)}))

    def moved_to(self, bank: str, incarnation: int) -> Position:
        """A copy of this position, for an export of ``incarnation`` of ``bank`` to update as it reads.

        If the position was in another incarnation, its bookmarks are moved to ``earlier``.
        """
        if self.is_in(bank, incarnation):
            return Position(bank, incarnation, dict(self.clusters), list(self.earlier))
        left = (Earlier(self.bank, self.incarnation, *each) for each in self.clusters.items())
        return Position(bank, incarnation, {}, [*self.earlier, *left])

    def inherited_by(self, cluster: ClusterId, origin: Origin) -> Bookmark | None:
        """What exports of earlier incarnations have read of this log; None if it shares nothing with them."""
        own = [each for each in self.earlier if each.cluster == cluster]
        shared = [
            each.bookmark.up_to(ancestor.slot)
            for ancestor in origin.ancestors
            for each in own
            if each.is_in(ancestor.bank, ancestor.incarnation, cluster)
        ]
        if own and not shared and len(origin.ancestors) == ANCESTORS_MAX and not origin.complete:
            return own[-1].bookmark  # the log has forgotten its oldest ancestors, so ``last`` must prove it
        return max(shared, key=lambda bookmark: bookmark.reach, default=None)

    def note_ancestors(self, cluster: ClusterId, origin: Origin, restored_without_history: Slot) -> None:
        """Advance the bookmarks of the earlier incarnations from which ``cluster`` was restored.

        Transfers that were exported from the restored slots also belong to those incarnations, and must not
        be exported again if one of their backups is restored later. An incarnation that was restored without
        its history is not advanced, since a later restore may still bring that history.
        """
        for ancestor in origin.ancestors:
            is_left_out = ancestor.slot <= restored_without_history
            read = Bookmark() if is_left_out else self.clusters[cluster].up_to(ancestor.slot)
            log = (ancestor.bank, ancestor.incarnation, cluster)
            known = [each.bookmark for each in self.earlier if each.is_in(*log)]
            furthest = max([*known, read], key=lambda each: each.reach)
            self.earlier[:] = [
                *(each for each in self.earlier if not each.is_in(*log)),
                Earlier(*log, furthest),
            ]

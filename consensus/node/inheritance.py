"""What an heir's node keeps of the retired clusters: a copy of each one's history, and its origin.

A copy is fetched from the other members, and from the *donors*: the nodes of the retired cluster and of its
former heirs. A copy is *filled* once it has all slots that can still be had. From then on, the donors are
never asked again. See docs/protocol/history.md.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from consensus.client.history import Replicas, donors_of
from consensus.core.bank.origin import Origin
from consensus.core.replica.replica import Replica
from consensus.history.blocks import Sealed
from consensus.history.holdings import Excuses, Holdings, common, is_filled
from consensus.node.history import History, StoredHistory, on_a_thread
from consensus.node.history_filling import Filling
from consensus.protocol.types import ClusterId, NodeId, Slot, majority
from consensus.storage.files import Files
from consensus.storage.history import HistoryFiles

PATIENCE_S: Final = 30.0
"""How long a node keeps trying to complete its copy of a retired cluster's history.

The wait applies to slots that no node offers now, but that a node of the retired cluster may still have.
"""

type Connect = Callable[[ClusterId, Sequence[NodeId]], Replicas | None]


class Copy(StoredHistory):
    """A copy of a retired cluster's history, up to ``last_slot``.

    Once it has all slots that can still be had, it answers queries as that cluster's leader would.
    """

    def __init__(self, files: HistoryFiles, last_slot: Slot) -> None:
        super().__init__(files)
        self._last_slot = last_slot
        self.was_filled = False
        """Whether it has ever been filled, even if its files were lost since. The donors may then be off."""

    @property
    def applied(self) -> Slot:
        return self._last_slot

    @property
    def is_filled(self) -> bool:
        return is_filled(self.files.marks.excuses, self._last_slot)

    def holdings(self) -> Holdings:
        return Holdings(
            self._spans(), self.excuses, self._last_slot, self.is_filled, self.times(), [], self.run
        )

    def learn_from(self, peer: Holdings) -> None:
        """Copy the peer's record of why slots are missing, except for the cause ``lost``.

        The cause ``lost`` records that a node has given up fetching the missing slots. If this node took it
        over, it would stop before it has fetched the slots that the peer does have.
        """
        excuses: Excuses = {cause: slot for cause, slot in peer.excuses.items() if cause != "lost"}
        super().learn_from(replace(peer, excuses=excuses))


class _Copying(Filling):
    def __init__(self, copy: Copy, cluster: ClusterId, replica: Replica, connect: Connect) -> None:
        self._copy, self._cluster, self._replica = copy, cluster, replica
        self._hopeless_since_s: float | None = None

        def connect_to_all() -> Replicas | None:
            ctx = replica.ctx
            donors = [] if copy.is_filled else donors_of(ctx.topology, cluster)
            return connect(cluster, [*ctx.others, *(node for node in donors if node not in ctx.members)])

        super().__init__(copy, replica.ctx.others, connect_to_all)

    @property
    def is_active(self) -> bool:
        return not self._copy.is_filled or super().is_active

    async def _fill_from(self, peers: Replicas) -> None:
        copy, gaps = self._copy, self._copy.gaps()
        await super()._fill_from(peers)
        if copy.gaps() != gaps:
            self._hopeless_since_s = None
        if not copy.is_filled and self._has_all_that_exists(peers):
            await self._write(partial(copy.files.write, [], copy.excuses | {"lost": copy.applied}))

    def _has_all_that_exists(self, peers: Replicas) -> bool:
        gaps, last_slot, heard = self._copy.gaps(), self._copy.applied, peers.holdings
        since_s, self._hopeless_since_s = self._hopeless_since_s, None  # only an unbroken wait counts
        if any(common(gaps, each.spans) for each in heard.values()):
            return False
        ctx, filled = self._replica.ctx, {n for n in heard if is_filled(heard[n].excuses, last_slot)}
        if not gaps or filled.intersection(ctx.others):
            return True
        # What an unfilled copy lacks may still exist. Only the authors and filled copies can tell.
        authors = ctx.topology.listed_by_id[self._cluster].members
        sure = filled | {node for node in authors if node in heard and heard[node].applied >= last_slot}
        is_aside = any(common(gaps, each.aside) for each in heard.values())
        if sure.issuperset([*authors, *donors_of(ctx.topology, self._cluster)]) and not is_aside:
            return True
        donors = {ctx.topology.cluster_by_node[node].members for node in sure}
        has_majority = any(len(sure.intersection(members)) >= majority(len(members)) for members in donors)
        is_lost_by_all = self._copy.was_filled and heard.keys() >= set(ctx.others)
        if not (has_majority or is_lost_by_all):
            return False
        self._hopeless_since_s = since_s or time.monotonic()
        return time.monotonic() - self._hopeless_since_s > PATIENCE_S

    async def _store(self, blocks: list[Sealed]) -> bool:
        """Store ``blocks``, or return False if the disk is nearly full.

        Making room would drop slots that the donors still have, so the copy waits instead.
        """
        files = self._copy.files
        await on_a_thread(partial(files.room.bound, files.size, 2 * sum(len(each.data) for each in blocks)))
        if blocks and files.room.gives_way:
            files.trouble = "the disk has no room for the history of a retired cluster"
            return False
        return await super()._store(blocks)


class Inheritance:
    """A node's copies of the histories of retired clusters. It lasts for one incarnation."""

    def __init__(self, replica: Replica, own: History, files: Files, connect: Connect) -> None:
        self._replica, self._folder, self._files = replica, own.folder, files
        self._connect = connect
        self._copies: dict[ClusterId, Copy] = {}
        self._copyings: list[_Copying] = []
        self.review(lacks_history=own.excuses.get("restore") == replica.applied)

    def review(self, lacks_history: bool = False) -> None:
        """Start to copy the history of each retired cluster whose heir this cluster is, if not yet begun.

        ``lacks_history`` says that the node's state was restored from a backup without its own cluster's
        history. The retired clusters' slots are then recorded as missing because of the restore, except where
        the backup has brought a complete copy.
        """
        for cluster, last_slot in self._last_slots().items():
            if cluster not in self._copies:
                topology = self._replica.topology
                files = HistoryFiles(
                    self._files, self._folder, topology, {}, is_in_use=False, retired=cluster
                )
                copy = self._copies[cluster] = Copy(files, last_slot)
                if last_slot:
                    self._copyings.append(_Copying(copy, cluster, self._replica, self._connect))
                    if lacks_history and not copy.is_filled:
                        files.write([], {"restore": last_slot})
            self._note_if_filled(cluster)

    def _note_if_filled(self, cluster: ClusterId) -> None:
        """Store that the copy has been filled, outside its own files, so that this outlasts their loss."""
        copy = self._copies[cluster]
        if copy.applied and not copy.was_filled:
            note = self._folder / f"copied-{cluster}"
            if copy.is_filled and not note.exists():
                with suppress(OSError):  # the next review tries again
                    self._files.replace_file(note, b"")
            copy.was_filled = note.exists()

    def _last_slots(self) -> dict[ClusterId, Slot]:
        """The last log slot of each retired cluster whose heir this cluster is.

        A cluster that retired before the latest reset has no log any more, so its last slot is 0. Such
        clusters are left out until this node has applied a slot, since until then its state may be only a
        placeholder.
        """
        replica = self._replica
        topology, retired = replica.ctx.topology, replica.machine.state.retired
        holders = {replica.ctx.cluster.id, *retired} if replica.applied else set()
        first_heirs = {each.id: topology.heir_of(each.id, replica.incarnation) for each in topology.retired}
        without_log = {id: 0 for id, heir in first_heirs.items() if heir != id and heir in holders}
        return without_log | {id: each.last_slot for id, each in retired.items()}

    def stop(self) -> None:
        for copying in self._copyings:
            copying.stop()
        for copy in self._copies.values():
            copy.files.is_closed = True

    def copy_of(self, cluster: ClusterId) -> Copy | None:
        self.review()
        return self._copies.get(cluster)

    def origin_of(self, cluster: ClusterId) -> Origin | None:
        if retired := self._replica.machine.state.retired.get(cluster):
            return Origin.decode(retired.origin)
        return Origin(complete=True) if cluster in self._last_slots() else None

    def add_to_status(self, status: dict[str, Any]) -> dict[str, Any]:
        """Extend ``status``, that of the node's own history, to cover the retired clusters' histories."""
        self.review()
        for each in (copying.status(awaits_state=False) for copying in self._copyings):
            status |= {name: status[name] + each[name] for name in ("missing_slots", "bytes")}
            status |= {name: status[name] or each[name] for name in ("filling", "trouble")}
        copied = sorted(cluster for cluster, copy in self._copies.items() if copy.is_filled)
        return status | {"copied": copied} if copied else status

"""Copies the history from the nodes into a backup, and back. docs/protocol/history.md has the rules.

``history.json`` has each cluster's ``Inventory``, and ``history/<cluster>/<first>-<last>`` the blocks of one
of its parts. One part of each cluster is in memory at a time.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from consensus.backups.backup_archive import Archive, BackupError, Draft
from consensus.backups.backup_file import Cut
from consensus.backups.progress import Report, throttled
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.client.history import Missing, Replicas, Source, replicas_in
from consensus.core.bank.state import BankState
from consensus.history.blocks import Block, Sealed, checked
from consensus.history.holdings import CAUSES, Cause, Holdings, Span, common, widest
from consensus.history.parcels import Inventory, Parcel
from consensus.history.times import Times, merged
from consensus.protocol.types import ClusterId, Slot, majority
from consensus.storage.history import FILE_BYTES_MAX

_PREFIX: Final = "history"
"""The names of all history files in a backup's archive begin with this."""
INVENTORY_FILE: Final = f"{_PREFIX}.json"
PART_BYTES = FILE_BYTES_MAX
CHUNK_BYTES = 200_000
PATIENCE_S: Final = 10.0
"""How long a backup waits for nodes that may have the only copy of some slots."""
LEAVE_OUT: Final = "To do without the history, add --no-history"

type Inventories = dict[ClusterId, Inventory]
type Store = Callable[..., Awaitable[list[Any]]]
"""Sends a command of a restore's upload to the nodes of one cluster, and returns their replies."""


def _member(cluster: ClusterId, part: Span) -> str:
    return f"{_PREFIX}/{cluster}/{part.first}-{part.last}"


# --- backup --------------------------------------------------------------------------------------


async def save(
    fleet: AdminClient, cut: Cut, last_slots: Mapping[ClusterId, Slot], draft: Draft, report: Report
) -> None:
    """Add each cluster's history to ``draft``, up to its slot in ``last_slots``.

    All clusters are read at the same time. A cluster that had to wait for its turn might delete its oldest
    history meanwhile.
    """
    report("The clusters send their history.")
    copies = {
        own: asyncio.create_task(_save_cluster(fleet, own, last, cut, draft, report))
        for own, last in last_slots.items()
    }
    try:
        await asyncio.gather(*copies.values())
    finally:
        for copy in copies.values():
            copy.cancel()
    draft.add(INVENTORY_FILE, msgspec.json.encode({own: copy.result() for own, copy in copies.items()}))


async def _save_cluster(
    fleet: AdminClient, own: ClusterId, last: Slot, cut: Cut, draft: Draft, report: Report
) -> Inventory:
    # The connections are the fleet's, and hold its claim, so they are not closed here.
    replicas = replicas_in(fleet.topology, Source(cut.bank or None, cut.incarnation, own), fleet.operator)
    await replicas.survey()
    at_first = list(replicas.holdings.values())
    parts: list[Span] = []
    blocks: list[Sealed] = []
    causes: set[Cause] = set()
    progress, size = throttled(report), 0

    def end_part() -> None:
        nonlocal size
        if blocks:
            parts.append(Span(blocks[0].span.first, blocks[-1].span.last))
            draft.add(_member(own, parts[-1]), msgspec.msgpack.encode(blocks))
        blocks.clear()
        size = 0

    async for each in replicas.all_blocks(last, PATIENCE_S):
        if isinstance(each, Missing):
            _require_lasting(each, replicas, at_first)
            causes.add(each.cause)
        else:
            blocks.append(Sealed.of(each))
            size += len(blocks[-1].data)
        if size >= PART_BYTES or isinstance(each, Missing):
            end_part()
        progress(f"The history of cluster {own} is being saved: {100 * each.span.last // last} %.")
    end_part()
    for cause in sorted(causes):
        report(f"The history of cluster {own} has a gap: {CAUSES[cause]}.")
    return _inventory(parts, [*at_first, *replicas.holdings.values()], last, cut.incarnation)


def _require_lasting(gap: Missing, replicas: Replicas, at_first: list[Holdings]) -> None:
    """Raise BackupError if ``gap`` in the history may be due to nodes that went silent during the backup.

    Nodes that were down from the start are no error, since a backup needs only a majority.
    """
    if gap.cause != "unreachable":
        return
    has_majority = len(replicas.holdings) >= majority(len(replicas.nodes))
    was_held = any(common(holdings.spans, [gap.span]) for holdings in at_first)
    if was_held or not has_majority or replicas.applied < gap.span.last:
        raise BackupError(
            f"nodes of cluster {replicas.source.cluster} stopped answering while they sent their history; "
            f"repeat the command. {LEAVE_OUT}"
        )


def _inventory(parts: list[Span], heard: list[Holdings], last: Slot, incarnation: int) -> Inventory:
    """Describe a saved history: its parts, and what the nodes (``heard``) know about its gaps.

    ``last`` is the backup's last slot. After a restore, the log uses the later slot numbers again for other
    transfers, so the description must say nothing about them.
    """
    excuses = widest(*(holdings.excuses for holdings in heard))
    times = merged(*(holdings.times for holdings in heard))
    return Inventory(
        parts,
        {cause: min(slot, last) for cause, slot in excuses.items() if cause != "lost"},
        replace(
            times,
            stamps=[stamp for stamp in times.stamps if stamp[0] <= last],
            began_with_bank=times.began_with_bank or incarnation == 1,
        ),
    )


# --- restore -------------------------------------------------------------------------------------


def verify_all_else(archive: Archive) -> None:
    """Verify the checksums of all files in a backup except the history, which a restore can do without."""
    archive.verify(lambda member: not member.startswith(_PREFIX))


def inventories_in(archive: Archive) -> Inventories:
    """Verify the history in a backup against its checksums, and return each cluster's table of contents.

    The result is empty if the backup has no history.
    """
    try:
        if INVENTORY_FILE not in archive:
            archive.verify(lambda member: member.startswith(_PREFIX))
            return {}
        with archive.reporting_damage():
            inventories = msgspec.json.decode(archive.read(INVENTORY_FILE), type=dict[ClusterId, Inventory])
            for own, inventory in inventories.items():
                for block in (block for part in inventory.parts for block in _blocks(archive, own, part)):
                    checked(block.data)
        return inventories
    except BackupError as error:
        raise BackupError(f"{error}. {LEAVE_OUT}") from error


def _blocks(archive: Archive, own: ClusterId, part: Span) -> list[Sealed]:
    with archive.reporting_damage():
        if (member := _member(own, part)) not in archive:
            raise ValueError(f"it lacks {member}")
        return msgspec.msgpack.decode(archive.read(member), type=list[Sealed])


async def upload(
    store: Store, archive: Archive, own: ClusterId, state: BankState, inventories: Inventories, report: Report
) -> None:
    """Send the history of cluster ``own``, and those of the retired clusters in ``state``, to its nodes.

    The nodes must already have received ``state``.
    """
    send = partial(_upload_log, store, archive, report)
    # A state without a log is at ``folding.EMPTY_LOG_SLOT``, and that slot must not pass for a gap.
    blocks = [] if state.origin.last_inherited_slot() else [Sealed.of(Block.empty(Span(1, state.slot)))]
    await send(own, Parcel(inventories.get(own, Inventory([], {}, Times())), blocks))
    for retired in state.retired.values():
        if inventory := inventories.get(retired.cluster):
            filled = replace(inventory, excuses=inventory.excuses | {"lost": retired.last_slot})
            await send(retired.cluster, Parcel(filled, [], retired.cluster))


async def _upload_log(store: Store, archive: Archive, report: Report, own: ClusterId, first: Parcel) -> None:
    inventory = first.inventory

    async def send(blocks: list[Sealed]) -> Slot:
        data = msgspec.msgpack.encode(replace(first, blocks=blocks))
        for offset in range(0, len(data), CHUNK_BYTES):
            end = offset + CHUNK_BYTES
            replies = await store(
                "restore_history", offset=offset, data=data[offset:end], last=end >= len(data)
            )
        return min(int(reply["dropped"]) for reply in replies)

    progress = throttled(report)
    try:
        dropped = await send(first.blocks)
        for done, part in enumerate(inventory.parts, 1):
            dropped = await send(_blocks(archive, own, part))
            progress(
                f"The nodes receive the history of cluster {own}: {100 * done // len(inventory.parts)} %."
            )
    except OperatorError as error:
        raise BackupError(
            f"the history of cluster {own} was not stored, and nothing was changed: {error}. {LEAVE_OUT}"
        ) from error
    if inventory.parts and dropped >= inventory.parts[0].first:
        report(f"Cluster {own} drops the oldest part of this history, which exceeds its `history_bytes`.")

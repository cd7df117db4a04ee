"""Receives the history of a backup, and stores it beside the state that a restore has uploaded.

Both are in one folder, which a single rename turns into the new incarnation's folder. So a node starts with
both or with neither.
"""

from collections.abc import Coroutine
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from consensus.history.parcels import Parcel
from consensus.node.history import Refused, on_a_thread
from consensus.protocol.topology import Topology
from consensus.protocol.types import Slot
from consensus.storage.files import Files
from consensus.storage.folder import NodeFolder
from consensus.storage.history import HistoryFiles


class RestoredHistory:
    """Receives a backup's history in *parcels*, one at a time, and stores each once it is complete."""

    def __init__(self) -> None:
        self._id, self._received = "", bytearray()

    def receive(
        self, folder: NodeFolder, topology: Topology, id: str, offset: int, data: bytes, last: bool
    ) -> Coroutine[Any, Any, dict[str, Slot]] | None:
        """Receive one chunk of a *parcel*, which is a piece of a backup's history.

        For the ``last`` chunk, it returns a coroutine that stores the parcel durably, and then gives the
        reply. Raises :class:`Refused` if an earlier chunk or the backup's state is missing.
        """
        if offset == 0:
            self._id, self._received = id, bytearray()
        if (self._id, len(self._received)) != (id, offset) or not folder.has_upload(id):
            raise Refused("a part of the upload is missing; start again")
        self._received += data
        if not last:
            return None
        received, self._received = self._received, bytearray()
        return on_a_thread(partial(_store, folder.files, folder.upload_folder(id), topology, received))


def _store(files: Files, folder: Path, topology: Topology, received: bytearray) -> dict[str, Slot]:
    """Write a received part of a backup's history into ``folder``, and return the reply to the operator.

    The oldest slots may be dropped to stay within the limit ``history_bytes``, and the reply names the last
    dropped slot. If slots would be dropped because the disk is full, this raises :class:`Refused`.
    """
    try:
        parcel = msgspec.msgpack.decode(received, type=Parcel)
    except msgspec.DecodeError as error:
        raise Refused(f"the history is damaged: {error}") from error
    inventory = parcel.inventory
    history = HistoryFiles(files, folder, topology, {}, is_in_use=False, retired=parcel.retired)
    # What the backup's nodes had dropped, this node must not look for.
    dropped = min([inventory.excuses.get("retention", 0), *(part.first - 1 for part in inventory.parts)])
    dropped = max(dropped, history.marks.dropped)
    history.marks = replace(history.marks, dropped=dropped)
    if history.trouble or not history.write(parcel.blocks, inventory.excuses, inventory.times):
        raise Refused(history.trouble)
    if history.room.gives_way and history.marks.dropped > dropped:
        raise Refused(f"the disk of {folder.parent} has no room for the history")
    return {"dropped": history.marks.dropped}

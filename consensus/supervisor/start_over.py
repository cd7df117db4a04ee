"""Replaces a local bank that has gained or retired clusters by a new one with the original topology.

1. While the bank runs, :func:`decide` writes the record ``start-over.json``, which is the commit point. It
   names the old bank and its nodes, and the identity, the incarnation and the topology of the new one.
2. The supervisor stops the nodes and the site, and starts the bank as after any other stop.
3. Before each start, :func:`complete` looks for the record. It gives each node of the new topology a new
   state, deletes that of the other nodes, writes the files that list nodes, and removes the record. Only
   what a node has written is deleted.

No node runs while the record exists, so step 3 can be repeated after a kill at any point. A node's label
changes last, and atomically, from the old bank's identity to the new one's. So if no label names either bank,
somebody has put another bank into the folder meanwhile, and that bank is left alone.
"""

import errno
import re
import secrets
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final, Literal

import msgspec

from consensus.protocol import topology_file
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.protocol.shape import lasting_shape
from consensus.protocol.topology import Topology
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId
from consensus.storage import label, stamp
from consensus.storage.errors import NewerData, StorageError, WrongFolder
from consensus.storage.files import Files
from consensus.storage.folder import NodeFolder
from consensus.supervisor import added_clusters
from consensus.supervisor.folder import DataFolder, FolderError, cause_of, write_durably

_DATA_NAME: Final = re.compile(r"(incarnation|restored)(-[0-9]{1,18}|\.new)|restored-[0-9a-f]{16}")
_FOLDER_STAYS: Final = frozenset((errno.ENOTEMPTY, errno.EEXIST, errno.EBUSY, errno.ENOTDIR))
"""The errors of ``rmdir`` that are tolerated when a node's folder is removed.

They mean that the folder holds a user's files, is a mount point, or is a symbolic link.
"""


class StartOverError(ValueError):
    """The bank could not be replaced by a new one, and is unchanged; the message says why."""


class NewBank(msgspec.Struct, frozen=True):
    bank: str
    incarnation: int


class _Record(msgspec.Struct, frozen=True):
    format: Literal[1]
    old_bank: str
    old_nodes: list[NodeId]
    new: NewBank
    topology: str
    """The text of the new ``nodes.yaml``."""


def decide(folder: DataFolder, old_bank: str, grown: Topology, first: Topology) -> NewBank:
    """Record durably that the bank ``old_bank`` is to be replaced by a new one with the topology ``first``.

    ``grown`` is the old bank's topology. The caller must keep resets from running meanwhile.

    Raises:
        StartOverError: the folder holds another bank, or the record cannot be written.
    """
    nodes = list(grown.listed_nodes)
    try:
        if (present := _banks_of(folder, nodes)) != {old_bank}:
            named = " and ".join(sorted(present)) or "not known yet"
            raise StartOverError(f"this bank's identity is {named}, not {old_bank!r}; nothing was done")
        new = NewBank(secrets.token_hex(8), _highest_incarnation(folder, nodes) + 1)
        record = _Record(1, old_bank, nodes, new, topology_file.dump(first))
        write_durably(folder.start_over_path, msgspec.json.encode(record) + b"\n")
    except (OSError, StorageError) as error:
        folder.start_over_path.unlink(missing_ok=True)  # only its sync may have failed
        raise StartOverError(f"the bank cannot start over: {cause_of(error)}") from error
    return new


def complete(folder: DataFolder, report: Callable[[str], None]) -> bool:
    """Replace the bank in ``folder`` if ``start-over.json`` says so. Returns whether it was replaced.

    Raises:
        FolderError: the folder is in use, or cannot be written. The next call then tries again.
    """
    if not folder.start_over_path.exists():
        return False
    folder.open()
    try:
        record = _load(folder)
        is_recorded_bank = _holds_bank_of(record, folder)
        if is_recorded_bank:
            report(f"starting over: bank {record.new.bank} replaces bank {record.old_bank}")
            _replace_bank(folder, record)
        else:
            report(f"bank {record.old_bank} was to start over, but is no longer here; nothing was deleted")
        folder.start_over_path.unlink()
        Files().sync_folder(folder.path)
    except (OSError, StorageError) as error:
        raise FolderError(
            f"starting over has stopped: {cause_of(error)}. The next start tries again"
        ) from error
    finally:
        folder.close()
    return is_recorded_bank


def _load(folder: DataFolder) -> _Record:
    try:
        return msgspec.json.decode(folder.start_over_path.read_bytes(), type=_Record)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise FolderError(
            f"{folder.start_over_path} cannot be read ({error}); "
            "for a new bank, delete it with created.json and the folders node-*"
        ) from error


def _holds_bank_of(record: _Record, folder: DataFolder) -> bool:
    present, recorded = _banks_of(folder, record.old_nodes), {record.old_bank, record.new.bank}
    if present & recorded and (others := present - recorded):
        raise FolderError(f"a node's folder in {folder.path} is of bank {min(others)}; move it away")
    return bool(present & recorded)


def _replace_bank(folder: DataFolder, record: _Record) -> None:
    topology = topology_file.parse(record.topology)
    for node in topology.nodes:
        _renew_node(folder, topology, node, record.new)
    for node in record.old_nodes - topology.nodes.keys():
        _delete_node(folder, node)
    write_durably(folder.topology_path, record.topology)
    added_clusters.retire(folder)
    folder.store_created(set(topology.nodes))


def _renew_node(folder: DataFolder, topology: Topology, node: NodeId, new: NewBank) -> None:
    cluster = topology.cluster_by_node[node]
    first_ballot = Ballot(1, cluster.first_leader)
    with closing(NodeFolder(folder.path, node, first_ballot, topology.limits.segment_bytes)) as own:
        if _bank_of(own.path) == new.bank:
            return
        _delete_data(own.path)
        lives = {member.id: member.life for member in cluster.nodes if member.life}
        begun = own.begin(new.incarnation, learner=False, lives=lives, clusters=topology.listed)
        own.files.close(begun.journal.current.fd)
        own.relabel(label.Label(FEATURE_LEVEL, bank=new.bank, shape=lasting_shape(topology, node)))


def _delete_node(folder: DataFolder, node: NodeId) -> None:
    """Delete what a node has written, and its folder if nothing else is in it.

    The node's lock is taken first, since the node of a supervisor that was just killed may still be running.
    """
    with closing(NodeFolder(folder.path, node, BALLOT_NONE, segment_bytes=0)) as own:
        _delete_data(own.path)
    for path in stamp.paths(own.files, own.path):
        own.files.remove(path)
    for name in (f"{label.FILE}.new", label.FILE, "lock"):
        own.files.remove(own.path / name)
    try:
        own.path.rmdir()
    except OSError as error:
        if error.errno not in _FOLDER_STAYS:
            raise
        own.files.sync_folder(own.path)  # or a node that is added later could find the old bank's data


def _delete_data(node_folder: Path) -> None:
    for name in filter(_DATA_NAME.fullmatch, Files().names(node_folder)):
        shutil.rmtree(node_folder / name)


def _banks_of(folder: DataFolder, nodes: list[NodeId]) -> set[str]:
    return {_bank_of(folder.path / f"node-{node}") for node in nodes} - {""}


def _bank_of(node_folder: Path) -> str:
    """The bank's identity in a node's label; empty if the node has none yet, or if the label is damaged."""
    try:
        return label.read(Files(), node_folder).bank
    except NewerData:
        raise
    except WrongFolder:
        return ""


def _highest_incarnation(folder: DataFolder, nodes: list[NodeId]) -> int:
    """The highest incarnation in the folders of ``nodes``, which can be read even while nodes are down."""
    paths = (path for node in nodes for path in folder.path.glob(f"node-{node}/incarnation-*"))
    numbers = (path.name.removeprefix("incarnation-") for path in paths)
    return max(map(int, filter(str.isdecimal, numbers)), default=0)

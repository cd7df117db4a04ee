"""A node's folder: its lock, its incarnations, and their recovery when the node starts.

Each incarnation has a number and a subfolder. The one with the highest number is active, and earlier ones are
removed. A new incarnation is first written durably under a temporary name. A single rename then activates it,
and only after that does the node use it.

Layout::

    node-<id>/
      lock                                  locked by the process that uses the folder
      started-<random>                      see stamp.py
      label.json                            see label.py
      incarnation-<n>/journal/              see segments.py
      incarnation-<n>/checkpoint.sqlite3
      incarnation-<n>/clusters.json         the list of clusters (protocol/cluster_list.py)
      incarnation-<n>/id                    the id of the command that began it, if one did
      incarnation-<n>/seals.json            the seals that stop it, and votes on seals (protocol/seals.py)
      incarnation-<n>/copied-<cluster>      says that a retired cluster's history has been copied
      restored-<id>/checkpoint.sqlite3      a state from a backup, with which that command will begin
      restored-<id>/history*                the history of that backup; see history.py
"""

import logging
import os
import re
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from consensus import bank_folder
from consensus.core.step_io import Recovered
from consensus.protocol.cluster_list import ClusterList, merged
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.protocol.messages.rows import Row
from consensus.protocol.seals import Seal, Vote
from consensus.protocol.shape import difference, lasting_shape, shape_of, was_recorded
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId
from consensus.storage import checkpoint, label, segments, stamp
from consensus.storage.errors import FolderInUse, FolderOutdated, WrongFolder, storage_error
from consensus.storage.files import Files
from consensus.storage.label import Label
from consensus.storage.segments import RecoveredJournal, SegmentHeadState

_log = logging.getLogger(__name__)

_CLUSTERS_FILE: Final = "clusters.json"
_ID_FILE: Final = "id"
_SEALS_FILE: Final = "seals.json"
_INCARNATION_NAME: Final = re.compile(r"incarnation-(\d{1,18})")
_RESTORED_NAME: Final = re.compile(r"restored-([0-9a-f]{16}|\d{1,18})")
UNKNOWN_INCARNATION: Final = 0
"""The incarnation number that a node with an empty folder uses until it learns the real number."""


class _Seals(msgspec.Struct):
    """The contents of ``seals.json``. Releases up to 0.12 stored only the list ``held``."""

    held: tuple[Seal, ...]
    votes: tuple[Vote, ...] = ()


class OpenedIncarnation(NamedTuple):
    recovered: Recovered
    journal_folder: Path
    journal: RecoveredJournal
    checkpoint_path: Path
    loss: str
    """A description of the data loss that makes the node a learner; empty if there is none."""

    def life_of(self, node: NodeId) -> int:
        return self.journal.tracked.lives.get(node, 0)


class NodeFolder:
    """The locked folder of one node.

    Args:
        first: the first ballot. A new incarnation starts as if the node had promised it.
        before_opening: :meth:`start` calls it with the active incarnation's folder, before it writes there.

    Raises:
        FolderInUse: another process uses the folder.
        StorageError: the folder cannot be created or locked.
    """

    def __init__(
        self,
        data: Path,
        node: NodeId,
        first: Ballot,
        segment_bytes: int,
        files: Files | None = None,
        before_opening: Callable[[Path], None] | None = None,
    ) -> None:
        self.path = data / f"node-{node}"
        self.files = files or Files()
        self.label = Label()
        """The folder's label. Once :meth:`start` has been called, it equals the one on disk."""
        self.begun_by = ""
        """The id of the command that began the active incarnation; empty if none did, or it is not known."""
        self.seals: tuple[Seal, ...] = ()
        self.seal_votes: tuple[Vote, ...] = ()
        self.clusters: ClusterList = ()
        """The bank's list of clusters in the active incarnation; empty while the node has no data."""
        self._node = node
        self._first_ballot = first
        self._before_opening = before_opening
        self._segment_bytes = max(segment_bytes, segments.SEGMENT_BYTES_MIN)
        try:
            self.files.make_folder(self.path)
            self._lock_fd = os.open(self.path / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise storage_error("opening", self.path, error) from error
        try:
            self._acquire_lock()
        except BaseException:
            os.close(self._lock_fd)
            raise

    def _acquire_lock(self) -> None:
        """Lock the folder, and write this process's id into the lock file for error messages."""
        try:
            bank_folder.lock(self._lock_fd)
            os.ftruncate(self._lock_fd, 0)
            os.pwrite(self._lock_fd, f"{os.getpid()}\n".encode(), 0)
        except BlockingIOError as error:
            pid = os.pread(self._lock_fd, 32, 0).decode(errors="replace").strip() or "unknown"
            raise FolderInUse(
                f"{self.path} is in use by another worker (process {pid}); stop it first"
            ) from error
        except OSError as error:
            raise storage_error("locking", self.path, error) from error

    def close(self) -> None:
        os.close(self._lock_fd)

    def start(self, bootstrap: bool, life: int = 0, topology: Topology | None = None) -> OpenedIncarnation:
        """Open the active incarnation.

        Args:
            bootstrap: whether an empty folder may start incarnation 1. If False, an empty folder means that
                the node has lost all its data.
            life: how many times this node has been replaced, according to the topology. A replacement
                begins with an empty folder, as a learner.
            topology: the node's configuration. It is checked against the folder's label, and recorded there.

        Raises:
            StorageError: the disk fails.
            WrongFolder: the data are for another topology or a newer release, or are a mixture of older and
                newer copies. They were not changed.
            FolderOutdated: the folder is left over from before the node was replaced.
        """
        try:
            incarnations = self._incarnation_numbers()
            self._sync_names(incarnations)
            self.label = label.read(self.files, self.path)
            active = self._incarnation_folder(max(incarnations, default=UNKNOWN_INCARNATION))
            stamp.sort_out_copies(self.files, self.path, self.label, active / "journal")
            former = stamp.former_after_start(self.files, self.path, self.label, active / "journal")
            self._read_beginning(active)
            if topology is not None:  # a seal entitles even an empty node to vote, so it fixes the shape too
                self._record_shape(topology, has_data=any(incarnations) or bool(self.seals))
            self.discard_uploads()
            if incarnations:
                if self._before_opening is not None:
                    self._before_opening(active)
                opened_incarnation = self._open(max(incarnations), life)
                if opened_incarnation.life_of(self._node) < life:
                    self.files.close(opened_incarnation.journal.current.fd)
                    raise FolderOutdated(
                        f"{self.path} belongs to the node that was replaced; delete it, so that the "
                        "replacement begins with an empty folder"
                    )
                stamp.renew(self.files, self.path)
                self.relabel(replace(self.label, former=former))  # only now is the stamp a former one
                return opened_incarnation
        except OSError as error:
            raise storage_error("opening", self.path, error) from error
        if bootstrap and not life:
            return self.begin(1, learner=False, clusters=topology.listed if topology else ())
        lives = {self._node: life} if life else {}
        placeholder = self.begin(UNKNOWN_INCARNATION, learner=True, lives=lives)
        return placeholder._replace(loss="the node's folder is missing")

    def _sync_names(self, incarnations: list[int]) -> None:
        """Sync the node's folders, since a killed process may have created or renamed files without syncing.

        A power cut could otherwise undo those changes after this process has relied on them.
        """
        if not incarnations:
            self.files.sync_name(self.path)
        active = self._incarnation_folder(max(incarnations, default=UNKNOWN_INCARNATION))
        for folder in filter(Path.is_dir, (self.path, active, active / "journal")):
            self.files.sync_folder(folder)

    def _record_shape(self, topology: Topology, has_data: bool) -> None:
        """Check that the folder's data belong to ``topology``, and record that topology in the label.

        This release's feature level is recorded too, before any data are written. An older release, which
        could misread those data, then refuses the folder.
        """
        changed = difference(self.label.shape, shape_of(topology))
        if changed and has_data:
            raise WrongFolder(
                f"{self.path} holds the data of another bank: {changed}; start with the bank's own "
                "topology, or give a new bank empty data folders"
            )
        if any(self._incarnation_numbers()) and not self.clusters:  # releases up to 0.11 stored no list
            self.store_clusters(merged(c for c in topology.listed if was_recorded(c, self.label.shape)))
        shape = lasting_shape(topology, self._node)
        self.relabel(replace(Label() if changed else self.label, shape=shape, level=FEATURE_LEVEL))

    def relabel(self, new: Label) -> None:
        """Store the label durably.

        Raises:
            StorageError: the disk fails.
        """
        try:
            if new.level and (incarnations := self._incarnation_numbers()):
                label.bar_old_releases(self.files, self._incarnation_folder(max(incarnations)) / "journal")
            if new != self.label:
                label.write(self.files, self.path, new)
        except OSError as error:
            raise storage_error("labelling", self.path, error) from error
        self.label = new

    def store_seals(self, seals: tuple[Seal, ...], votes: tuple[Vote, ...] = ()) -> None:
        """Store the seals and the votes on seals durably. Raises StorageError if the disk fails."""
        self._store(_SEALS_FILE, _Seals(seals, votes))
        self.seals, self.seal_votes = seals, votes

    def store_clusters(self, clusters: ClusterList) -> None:
        """Store the list of clusters durably. Raises StorageError if the disk fails."""
        self._store(_CLUSTERS_FILE, clusters)
        self.clusters = clusters

    def _store(self, name: str, value: object) -> None:
        path = self._incarnation_folder(max(self._incarnation_numbers())) / name
        try:
            self.files.replace_file(path, msgspec.json.encode(value))
        except OSError as error:
            raise storage_error("writing", path, error) from error

    def _read_beginning(self, folder: Path) -> None:
        id_path = folder / _ID_FILE
        self.begun_by = self.files.read(id_path).decode(errors="replace") if id_path.exists() else ""
        stored = self._read(folder / _SEALS_FILE, _Seals | tuple[Seal, ...])
        self.seals, self.seal_votes = (stored.held, stored.votes) if type(stored) is _Seals else (stored, ())
        self.clusters = self._read(folder / _CLUSTERS_FILE, tuple[Cluster, ...])

    def _read(self, path: Path, kind: object) -> Any:
        try:
            return msgspec.json.decode(self.files.read(path) if path.exists() else b"[]", type=kind)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise WrongFolder(
                f"{path} is damaged ({error}); empty {self.path}, and the node rejoins as a learner"
            ) from error

    def begin(
        self,
        incarnation: int,
        learner: bool,
        lives: Mapping[NodeId, int] | None = None,
        id: str = "",
        clusters: ClusterList = (),
    ) -> OpenedIncarnation:
        """Start a new incarnation durably, and remove the earlier ones. Votes on later seals are kept.

        Args:
            incarnation: the new number, which is higher than that of the active incarnation.
            learner: whether to start as a learner. That is necessary if the node may have voted in this
                incarnation before and lost the record of its votes.
            lives: how many times each member has been replaced. These counts survive a reset.
            id: the id of the reset or restore. If a state was uploaded under this id, a node that is no
                learner begins with that state.
            clusters: the bank's list of clusters at the start of the incarnation.

        Raises:
            StorageError: the disk fails.
        """
        files, restored_folder = self.files, self.upload_folder(id)
        # If a backup was restored for this incarnation, use the backup's folder: it has the first checkpoint.
        uses_backup = restored_folder.exists() and not learner
        staging_folder = restored_folder if uses_backup else self.path / "incarnation.new"
        try:
            stamp.renew(files, self.path)
            if not uses_backup and staging_folder.exists():
                shutil.rmtree(staging_folder)  # left over from a crash during an earlier attempt
            promised = BALLOT_NONE if learner else self._first_ballot
            initial_state = SegmentHeadState(promised, 0, learner, lives or {})
            segments.create(
                files, staging_folder / "journal", self._node, incarnation, initial_state, self._segment_bytes
            )
            if self.label.level:
                label.bar_old_releases(files, staging_folder / "journal")
            if id:
                files.replace_file(staging_folder / _ID_FILE, id.encode())
            if clusters:
                files.replace_file(staging_folder / _CLUSTERS_FILE, msgspec.json.encode(merged(clusters)))
            if votes := tuple(vote for vote in self.seal_votes if vote.number > incarnation):
                files.replace_file(staging_folder / _SEALS_FILE, msgspec.json.encode(_Seals((), votes)))
            files.sync_folder(staging_folder)
            files.rename(staging_folder, self._incarnation_folder(incarnation))
            files.sync_folder(self.path)
            opened_incarnation = self._open(incarnation)
            if not learner:  # an empty node may find its bank in the middle of a restore
                self._remove_restored_folders()
        except OSError as error:
            raise storage_error("creating an incarnation in", self.path, error) from error
        opened_incarnation.recovered.bootstrap = not learner
        return opened_incarnation

    def restore(self, id: str, rows: list[Row]) -> None:
        """Durably store ``rows``, the state from a backup, until the restore ``id`` begins its incarnation.

        States that earlier restores have uploaded are removed, unless such a restore has sealed this node.

        Raises:
            StorageError: the disk fails.
        """
        try:
            self._remove_restored_folders()
            staging_folder = self.path / "restored.new"
            staging_folder.mkdir()
            checkpoint.create(staging_folder / "checkpoint.sqlite3", rows)
            (staging_folder / "journal").mkdir()
            segments.begin_after(self.files, staging_folder / "journal", checkpoint.slot_in(rows))
            self.files.sync_folder(staging_folder)
            self.files.rename(staging_folder, self.upload_folder(id))
            self.files.sync_folder(self.path)
        except OSError as error:
            raise storage_error("restoring into", self.path, error) from error

    def has_upload(self, id: str) -> bool:
        return self.upload_folder(id).exists()

    def discard_uploads(self) -> None:
        """Delete the states that abandoned restores have uploaded, unless the restore sealed this node."""
        try:
            self._remove_restored_folders()
        except OSError as error:
            _log.warning("the upload of a restore cannot be removed from %s yet: %s", self.path, error)

    def upload_folder(self, id: str) -> Path:
        return self.path / f"restored-{id}"

    def _remove_restored_folders(self) -> None:
        """Remove the states that restores have uploaded, except for a restore that has sealed this node.

        Each folder is first renamed durably. Otherwise a crash could leave it half deleted, and it would
        later be taken for a whole state.
        """
        discarded = self.path / "restored.new"
        if discarded.exists():
            shutil.rmtree(discarded)
        sealed = {self.upload_folder(seal.id).name for seal in self.seals}
        for name in sorted(set(filter(_RESTORED_NAME.fullmatch, self.files.names(self.path))) - sealed):
            self.files.rename(self.path / name, discarded)
            self.files.sync_folder(self.path)
            shutil.rmtree(discarded)

    def _open(self, incarnation: int, life: int = 0) -> OpenedIncarnation:
        """Remove all earlier incarnations, and recover the checkpoint and the journal of this one."""
        for number in self._incarnation_numbers():
            if number < incarnation:
                self._discard(number)
        folder = self._incarnation_folder(incarnation)
        journal_folder, checkpoint_path = folder / "journal", folder / "checkpoint.sqlite3"
        self._read_beginning(folder)
        journal_folder.mkdir(exist_ok=True)
        checkpoint_loss = ""
        rows: list[Row] = []
        try:
            rows = checkpoint.load(checkpoint_path)
        except checkpoint.CheckpointDamaged as error:
            checkpoint_loss = f"the checkpoint is damaged: {error}"
        checkpoint_slot = checkpoint.slot_in(rows)
        journal = segments.recover(
            self.files,
            journal_folder,
            self._node,
            incarnation,
            self._segment_bytes,
            checkpoint_slot,
            checkpoint_loss,
            life,
        )
        if checkpoint_loss:  # only now, since a node that is killed must find either the damage or the mark
            checkpoint.set_aside(checkpoint_path)
        recovered = Recovered(
            incarnation, bootstrap=False, learner=journal.tracked.learner, rows=rows, records=journal.records
        )
        return OpenedIncarnation(recovered, journal_folder, journal, checkpoint_path, journal.loss)

    def _discard(self, incarnation: int) -> None:
        """Remove an earlier incarnation. If that fails, the next start tries again.

        A failure is possible on NFS, where a file cannot be removed while another program has it open.
        """
        try:
            shutil.rmtree(self._incarnation_folder(incarnation))
        except OSError as error:
            _log.warning("%s cannot be removed yet: %s", self._incarnation_folder(incarnation), error)

    def _incarnation_folder(self, incarnation: int) -> Path:
        return self.path / f"incarnation-{incarnation}"

    def _incarnation_numbers(self) -> list[int]:
        matches = map(_INCARNATION_NAME.fullmatch, self.files.names(self.path))
        return [int(match[1]) for match in matches if match]

"""A node's folder: its lock, its incarnations, and their recovery when the node starts.

Layout::

    node-<id>/
      lock                                  locked by the process that uses the folder
      incarnation-<n>/journal/              see segments.py
      incarnation-<n>/checkpoint.sqlite3
      incarnation-0/may-begin               this node has never voted, and may vote once the bank is formed
      restored-<n>/checkpoint.sqlite3       the state in which incarnation <n> begins, from a backup

An *incarnation* is the period between two resets of the bank. A *learner* is a node that may have lost data
and does not vote until it has caught up. A new incarnation is written durably under a temporary name. A
single rename then activates it, and only after that does the node use it. The highest incarnation is the
active one; earlier ones are removed.
"""

from __future__ import annotations

import fcntl
import logging
import os
import re
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from consensus.core.step_io import Recovered
from consensus.protocol.messages.rows import Row
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId
from consensus.storage import checkpoint, segments
from consensus.storage.errors import FolderInUse, FolderOutdated, storage_error
from consensus.storage.files import Files
from consensus.storage.segments import Found, Tracked

_log = logging.getLogger(__name__)

_MAY_BEGIN_FILE: Final = "may-begin"
_INCARNATION_NAME: Final = re.compile(r"incarnation-(\d{1,18})")
UNKNOWN: Final = 0
"""Placeholder incarnation of a node with an empty folder, until it learns the real number."""


class Opened(NamedTuple):
    """An incarnation that is ready to run."""

    recovered: Recovered
    journal_folder: Path
    journal: Found
    checkpoint_path: Path
    loss: str
    """A description of the data loss that makes the node a learner; empty if there is none."""

    def life_of(self, node: NodeId) -> int:
        """The highest generation number of ``node`` in the journal; 0 if it was never replaced."""
        return self.journal.tracked.lives.get(node, 0)


class NodeFolder:
    """The locked folder of one node.

    Args:
        data: the bank's data folder.
        node: the node's id.
        first: the ballot that counts as promised in a new incarnation.
        segment_bytes: size of journal segments.

    Raises:
        FolderInUse: another process uses the folder.
        StorageError: the folder cannot be created or locked.
    """

    def __init__(
        self, data: Path, node: NodeId, first: Ballot, segment_bytes: int, files: Files | None = None
    ) -> None:
        self.path = data / f"node-{node}"
        self.files = files or Files()
        self._node = node
        self._first_ballot = first
        self._segment_bytes = max(segment_bytes, segments.SEGMENT_BYTES_MIN)
        try:
            self.path.mkdir(parents=True, exist_ok=True)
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
            fcntl.flock(self._lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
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
        """Unlock the folder."""
        os.close(self._lock_fd)

    def start(self, bootstrap: bool, life: int = 0) -> Opened:
        """Open the active incarnation.

        Args:
            bootstrap: whether an empty folder may start incarnation 1. Without it, an empty folder means that
                everything was lost.
            life: the node's generation number: how often it was replaced, according to the topology. A
                replacement begins with an empty folder, as a learner.

        Raises:
            StorageError: the disk fails.
            FolderOutdated: the folder belongs to the replaced node.
        """
        try:
            incarnations = self._incarnations()
            if incarnations:
                opened = self._open(max(incarnations))
                if opened.life_of(self._node) < life:
                    self.files.close(opened.journal.current.fd)
                    raise FolderOutdated(
                        f"{self.path} belongs to the node that was replaced; delete it, so that the "
                        "replacement begins with an empty folder"
                    )
                return opened
        except OSError as error:
            raise storage_error("opening", self.path, error) from error
        if bootstrap and not life:
            return self.begin(1, learner=False)
        lives = {self._node: life} if life else {}
        return self.begin(UNKNOWN, learner=True, lives=lives)._replace(loss="the node's folder is missing")

    def allow_begin(self) -> None:
        """Record durably that this node has never voted, so that it need not begin as a learner.

        The record is a file in the folder of incarnation 0. So it disappears when the node starts a real
        incarnation or loses its disk.

        Raises:
            StorageError: the disk fails.
        """
        path = self._incarnation_folder(UNKNOWN) / _MAY_BEGIN_FILE
        try:
            self.files.replace_file(path, b"")
        except OSError as error:
            raise storage_error("writing", path, error) from error

    def may_begin(self) -> bool:
        """Whether :meth:`allow_begin` was called and no incarnation has begun since."""
        path = self._incarnation_folder(UNKNOWN) / _MAY_BEGIN_FILE
        return path.exists() and max(self._incarnations()) == UNKNOWN

    def begin(self, incarnation: int, learner: bool, lives: Mapping[NodeId, int] | None = None) -> Opened:
        """Start a new incarnation durably, and remove the earlier ones.

        Args:
            incarnation: its number, higher than the active one.
            learner: start as a learner, because the node may have voted in this incarnation before and lost
                the record of that.
            lives: the generation numbers of replaced members, which survive a reset.

        Raises:
            StorageError: the disk fails.
        """
        files, restored = self.files, self._restored_folder(incarnation)
        # If a backup was restored for this incarnation, its folder already has the first checkpoint.
        staging = restored if restored.exists() and not learner else self.path / "incarnation.new"
        try:
            if staging != restored and staging.exists():
                shutil.rmtree(staging)  # the process crashed while it wrote this
            promised = BALLOT_NONE if learner else self._first_ballot
            head = Tracked(promised, watermark=0, learner=learner, lives=lives or {})
            segments.create(files, staging / "journal", self._node, incarnation, head, self._segment_bytes)
            files.sync_folder(staging)
            files.rename(staging, self._incarnation_folder(incarnation))
            files.sync_folder(self.path)
            opened = self._open(incarnation)
            self._drop_restored()
        except OSError as error:
            raise storage_error("creating an incarnation in", self.path, error) from error
        opened.recovered.bootstrap = not learner
        return opened

    def restore(self, incarnation: int, rows: list[Row]) -> None:
        """Durably store the initial state of ``incarnation``, replacing any earlier restored state.

        Raises:
            StorageError: the disk fails.
        """
        try:
            self._drop_restored()
            staging = self.path / "restored.new"
            staging.mkdir()
            checkpoint.create(staging / "checkpoint.sqlite3", rows)
            self.files.sync_folder(staging)
            self.files.rename(staging, self._restored_folder(incarnation))
            self.files.sync_folder(self.path)
        except OSError as error:
            raise storage_error("restoring into", self.path, error) from error

    def _restored_folder(self, incarnation: int) -> Path:
        return self.path / f"restored-{incarnation}"

    def _drop_restored(self) -> None:
        for path in self.path.glob("restored*"):
            shutil.rmtree(path)

    def _open(self, incarnation: int) -> Opened:
        for number in self._incarnations():
            if number < incarnation:
                self._discard(number)
        folder = self._incarnation_folder(incarnation)
        journal_folder, checkpoint_path = folder / "journal", folder / "checkpoint.sqlite3"
        journal_folder.mkdir(exist_ok=True)
        checkpoint_loss = ""
        rows: list[Row] = []
        try:
            rows = checkpoint.load(checkpoint_path)
        except checkpoint.CheckpointDamaged as error:
            checkpoint_loss = f"the checkpoint is damaged: {error}"
            checkpoint.set_aside(checkpoint_path)
        slot = checkpoint.slot_in(rows)
        journal = segments.recover(
            self.files, journal_folder, self._node, incarnation, self._segment_bytes, slot, checkpoint_loss
        )
        recovered = Recovered(incarnation, False, journal.tracked.learner, rows, journal.records)
        return Opened(recovered, journal_folder, journal, checkpoint_path, journal.loss)

    def _discard(self, incarnation: int) -> None:
        """Remove an earlier incarnation. If that fails, the next start tries again.

        On NFS, a file cannot be removed while another program has it open.
        """
        try:
            shutil.rmtree(self._incarnation_folder(incarnation))
        except OSError as error:
            _log.warning("%s cannot be removed yet: %s", self._incarnation_folder(incarnation), error)

    def _incarnation_folder(self, incarnation: int) -> Path:
        return self.path / f"incarnation-{incarnation}"

    def _incarnations(self) -> list[int]:
        """The numbers of the incarnations in the folder."""
        matches = map(_INCARNATION_NAME.fullmatch, self.files.names(self.path))
        return [int(match[1]) for match in matches if match]

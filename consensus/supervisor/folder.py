"""Manages a bank's data folder: its lock, its secrets, its topology, and the record of which nodes have run.

While a bank runs, its process holds a lock on the file ``supervisor.pid``. The kernel releases that lock when
the process exits for any reason. So if the file is not locked, the pid in it is stale.
"""

import errno
import hashlib
import json
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final

from consensus import bank_folder
from consensus.atomic import replacing
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.storage.files import Files

LOG_BYTES_MAX: Final = 16 << 20
"""A log above this size is rotated. Only one old log is kept."""
_PID_BYTES_MAX: Final = 32


class FolderError(OSError):
    """The folder cannot be used; the text says why and what to do."""


class DataFolder:
    def __init__(self, path: str | Path) -> None:
        self.path = Path(path).resolve()
        self.topology_path = self.path / "nodes.yaml"
        self.socket_path = self.path / "supervisor.sock"
        self.pid_path = self.path / bank_folder.PID_FILE
        self.url_path = self.path / "url"
        self.start_over_path = self.path / "start-over.json"
        self._created_path = self.path / bank_folder.CREATED_FILE
        self._created_nodes: set[NodeId] | None = None
        self._lock_fd: int | None = None
        self.held: bank_folder.HeldFolder | None = None
        """Keeps the folder open, to notice if it is deleted. It is set from :meth:`open` to :meth:`close`."""

    def open(self) -> None:
        """Lock the folder, creating it if it does not exist.

        Raises:
            FolderError: the folder is not writable, the disk is full, or another bank runs there.
        """
        self.make()
        with self._translate_os_errors():
            (self.path / "logs").mkdir(exist_ok=True)
            lock_fd = os.open(self.pid_path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            bank_folder.lock(lock_fd)
        except BlockingIOError as error:
            pid = os.pread(lock_fd, _PID_BYTES_MAX, 0).decode(errors="replace").strip()
            os.close(lock_fd)
            raise FolderError(
                f"the bank in {self.path} is running already (process {pid or 'unknown'}); "
                "stop it or choose another data folder"
            ) from error
        self._lock_fd = lock_fd
        with self._translate_os_errors():
            self.held = bank_folder.HeldFolder(self.path)
            os.ftruncate(lock_fd, 0)
            os.pwrite(lock_fd, f"{os.getpid()}\n".encode(), 0)

    def make(self) -> None:
        """Create the folder if it does not exist, accessible only by its owner.

        Raises:
            FolderError: the folder cannot be created.
        """
        with self._translate_os_errors():
            Files().make_folder(self.path, 0o700)

    def close(self) -> None:
        if self._lock_fd is not None:
            os.ftruncate(self._lock_fd, 0)
            os.close(self._lock_fd)
            self._lock_fd = None
        if self.held is not None:
            self.held.close()
            self.held = None

    def running_pid(self) -> int | None:
        try:
            pid_text = self.pid_path.read_bytes().strip() if bank_folder.is_locked(self.pid_path) else b""
        except OSError:
            return None
        return int(pid_text) if pid_text.isdigit() else None

    def secret(self, name: str = "secret") -> str:
        """The random secret in the file ``name`` (mode 0600). The first call creates it.

        Raises:
            FolderError: the file can be neither read nor created.
        """
        path = self.path / name
        with self._translate_os_errors():
            if not path.exists():
                # In hex, since a token that began with "-" would pass for an option after --token.
                write_durably(path, f"{secrets.token_hex(32)}\n", mode=0o600)
            secret = path.read_text(encoding="utf-8").strip()
        if not secret:
            raise FolderError(f"{path} is empty; delete it, and a new one will be created")
        return secret

    def stored_topology(self) -> Topology | None:
        return topology_file.load(self.topology_path) if self.topology_path.exists() else None

    def users_topology(self) -> Topology | None:
        """A ``nodes.yaml`` that a user has put into a new folder, or has edited after a failed start."""
        if self.created_nodes() or not self.topology_path.exists():
            return None
        with self._translate_os_errors():
            created = json.loads(self._created_path.read_bytes()) if self._created_path.exists() else {}
            is_ours = created.get("topology") == _hash_of(self.topology_path.read_bytes())
        return None if is_ours else self.stored_topology()

    def store_topology(self, topology: Topology) -> None:
        """Write ``nodes.yaml``.

        Raises:
            FolderError: the bank in this folder has different members or accounts, apart from added
                clusters; a user has put another topology there; or the file cannot be written.
        """
        old_topology = self.stored_topology()
        if old_topology is not None and self.created_nodes() and not _fits(old_topology, topology):
            raise FolderError(
                f"the bank in {self.path} was created as {_describe_size(old_topology)}, "
                f"not {_describe_size(topology)}; "
                "leave the sizes out to start it, or choose another data folder"
            )
        if old_topology == topology:
            return
        if self.users_topology() is not None:
            raise FolderError(
                f"{self.topology_path} has another topology than the one given; leave --config out to use "
                "that file, or move it away"
            )
        text = topology_file.dump(topology)
        with self._translate_os_errors():
            write_durably(self.topology_path, text)
            if not self.created_nodes():  # if this start fails, the next one may replace the file
                write_durably(
                    self._created_path, json.dumps({"nodes": [], "topology": _hash_of(text.encode())})
                )

    def created_nodes(self) -> set[NodeId]:
        """The ids of the nodes that have ever created their own subfolder in this data folder.

        If the subfolder of such a node is missing, the node has lost its data.

        Raises:
            FolderError: ``created.json`` is damaged.
        """
        if self._created_nodes is not None:
            return self._created_nodes
        try:
            with self._translate_os_errors():
                file_exists = self._created_path.exists()
                document = json.loads(self._created_path.read_bytes()) if file_exists else {"nodes": []}
            self._created_nodes = {int(node) for node in document["nodes"]}
        except (ValueError, KeyError, TypeError) as error:
            raise FolderError(
                f'{self._created_path} is damaged ({error}); write {{"nodes": [...]}} with every node that '
                "has ever run in this folder"
            ) from error
        return self._created_nodes

    def add_created(self, node: NodeId) -> None:
        """Record durably that ``node`` has created its subfolder.

        If that subfolder is missing later, the node has lost its data. It must then rejoin as a non-voting
        learner instead of bootstrapping.
        """
        if node not in self.created_nodes():
            self.store_created(self.created_nodes() | {node})

    def store_created(self, nodes: set[NodeId]) -> None:
        """Replace the record of the nodes that have created their subfolder.

        Leave out a recorded node only when a new bank replaces the old one, since the record is how a node
        that has lost its data is recognised.
        """
        with self._translate_os_errors():
            write_durably(self._created_path, json.dumps({"nodes": sorted(nodes)}) + "\n")
        self._created_nodes = nodes

    def log_path(self, name: str) -> Path:
        return self.path / "logs" / f"{name}.log"

    @contextmanager
    def _translate_os_errors(self) -> Iterator[None]:
        try:
            yield
        except FolderError:
            raise
        except OSError as error:
            advice_by_errno = {
                errno.ENOSPC: "the disk is full; free some space or choose another data folder",
                errno.EDQUOT: "the disk quota is used up; free some space or choose another data folder",
                errno.EROFS: "the file system is read-only; choose another data folder",
                errno.EACCES: "this user may not write there; choose another data folder",
                errno.EPERM: "this user may not write there; choose another data folder",
                errno.ENOTDIR: "a part of the path is a file; choose another data folder",
                errno.EEXIST: "a file has the name of a required folder; choose another data folder",
            }
            default_advice = f"{error.strerror or error}; choose another data folder"
            advice = advice_by_errno.get(error.errno or 0, default_advice)
            raise FolderError(f"data folder {self.path} cannot be used: {advice}") from error


def cause_of(error: Exception) -> str:
    """Describe ``error`` for a user, without the system's error number. For a full disk, add the remedy."""
    if not isinstance(error, OSError) or not error.strerror:
        return str(error)
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return "the data folder's disk is full, or its quota is used up; free some space"
    return f"{error.filename}: {error.strerror}" if error.filename else error.strerror


def require_running(folder: Path) -> None:
    """Raise FolderError if the bank in ``folder`` is stopped.

    Trying its ports would not do: if the folder is a copy, the original bank may answer on them.
    """
    if bank_folder.is_stopped(folder):
        raise FolderError(
            bank_folder.why_nodes_are_down(folder) or f"no bank runs in {folder}; start it first"
        )


def write_durably(path: Path, text: str | bytes, mode: int = 0o644) -> None:
    """Write a file atomically and durably: after a crash, it has the old or the new content."""
    with replaced_durably(path, mode) as file:
        file.write(text.encode() if isinstance(text, str) else text)


@contextmanager
def replaced_durably(path: Path, mode: int = 0o644) -> Iterator[BinaryIO]:
    """Yield a temporary file to write to, which then replaces ``path`` atomically and durably.

    If the block raises an exception, ``path`` is unchanged.
    """
    files = Files()
    with replacing(path, path.with_name(f".{path.name}.{secrets.token_hex(4)}.new")) as draft:
        fd = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, mode)
        with os.fdopen(fd, "wb") as file:
            yield file
            file.flush()
            files.sync(file.fileno())
    files.sync_folder(draft.parent)


def _hash_of(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def _fits(stored: Topology, wanted: Topology) -> bool:
    """Whether the bank that has the topology ``stored`` may start with ``wanted``.

    ``wanted`` may have further clusters only if it sets ``init``, which makes their nodes wait to be
    initialised. Otherwise those nodes would start a new bank.
    """
    return _fixed_parts(stored) == _fixed_parts(wanted) or (wanted.init and _has_grown(stored, wanted))


def _has_grown(before: Topology, after: Topology) -> bool:
    """Whether ``after`` is the bank ``before`` with further clusters, which begin without accounts."""
    count = len(before.listed)
    return (
        len(after.listed) > count
        and after.accounts == before.accounts
        and _fixed_parts(after.with_clusters(after.listed[:count])) == _fixed_parts(before)
    )


def _fixed_parts(topology: Topology) -> object:
    clusters = [
        (cluster.id, cluster.members, cluster.first_account, cluster.last_account)
        for cluster in topology.listed
    ]
    return topology.initial_balance, clusters


def _describe_size(topology: Topology) -> str:
    cluster_sizes = sorted({len(cluster.nodes) for cluster in topology.clusters})
    sizes_text = "/".join(map(str, cluster_sizes))
    return (
        f"{len(topology.clusters)} clusters of {sizes_text} nodes with {topology.accounts} accounts of "
        f"{topology.initial_balance}"
    )

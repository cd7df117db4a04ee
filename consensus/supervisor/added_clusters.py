"""Keeps ``added.json``: the clusters that were added to a local bank, and each request's idempotency key.

A cluster is recorded here before it is written to ``nodes.yaml``. If the topology lacks a recorded cluster,
the request was interrupted before it had any effect, and the entry is ignored.

When the bank is replaced by a new one (it *starts over*), the keys move to ``former-keys.json``, so that a
repeated request adds nothing to the new bank.
"""

from typing import Final, Literal

import msgspec

from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId
from consensus.supervisor.folder import DataFolder, FolderError, write_durably

FILE: Final = "added.json"
KEYS_MAX: Final = 100
"""The most idempotency keys that are remembered for the requests that added one cluster."""
FORMER_KEYS_FILE: Final = "former-keys.json"
FORMER_KEYS_MAX: Final = 10_000


class AddedCluster(msgspec.Struct, frozen=True):
    id: ClusterId
    keys: tuple[str, ...] = ()
    """The idempotency keys of the requests that have asked for this cluster to be added."""
    is_complete: bool = False
    replaces: ClusterId = 0
    """The cluster that this one is to replace in a resizing; 0 if there is none.

    The old cluster is drained into this one, and then retired.
    """


class _Document(msgspec.Struct):
    format: Literal[1]
    clusters: list[AddedCluster]


class _FormerKeys(msgspec.Struct):
    format: Literal[1]
    keys: list[str]


def load(folder: DataFolder, topology: Topology) -> list[AddedCluster]:
    """Read the records of those clusters of ``topology`` that were added after the bank was created.

    Raises:
        FolderError: the file is damaged.
    """
    return [cluster for cluster in _recorded(folder) if cluster.id in topology.listed_by_id]


def _recorded(folder: DataFolder) -> list[AddedCluster]:
    path = folder.path / FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=_Document).clusters
    except FileNotFoundError:
        return []
    except (OSError, msgspec.DecodeError, UnicodeDecodeError) as error:
        raise FolderError(
            f"{path} cannot be read ({error}); delete it, and start the bank without --clusters"
        ) from error


def store(folder: DataFolder, clusters: list[AddedCluster]) -> None:
    if clusters:
        write_durably(folder.path / FILE, msgspec.json.encode(_Document(1, clusters)) + b"\n")
    else:
        (folder.path / FILE).unlink(missing_ok=True)


def former_keys(folder: DataFolder) -> list[str]:
    """The idempotency keys of the requests that added clusters to earlier banks in this folder, oldest first.

    Raises:
        FolderError: the file is damaged.
    """
    path = folder.path / FORMER_KEYS_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=_FormerKeys).keys
    except FileNotFoundError:
        return []
    except (OSError, msgspec.DecodeError, UnicodeDecodeError) as error:
        raise FolderError(f"{path} cannot be read ({error}); delete it") from error


def retire(folder: DataFolder) -> None:
    """Clear the record of added clusters for a new bank, but keep the requests' idempotency keys.

    It is safe to call this again after a crash.
    """
    if keys := [key for cluster in _recorded(folder) for key in cluster.keys]:
        kept = list(dict.fromkeys([*former_keys(folder), *keys]))[-FORMER_KEYS_MAX:]
        write_durably(folder.path / FORMER_KEYS_FILE, msgspec.json.encode(_FormerKeys(1, kept)) + b"\n")
    store(folder, [])

"""``added.json`` in the data folder: the clusters that a local bank has gained, and who asked for each.

A cluster is recorded here before ``nodes.yaml`` gets it. An entry whose cluster the topology lacks is
therefore an adding of which nothing has happened, and does not count.

When the bank starts over, the keys move to ``former-keys.json``, so that a repeated request adds nothing to
the new bank.
"""

from typing import Final, Literal

import msgspec

from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId
from consensus.supervisor.folder import DataFolder, FolderError, write_durably

FILE: Final = "added.json"
KEYS_MAX: Final = 100
"""The most keys that are kept for one cluster."""
FORMER_KEYS_FILE: Final = "former-keys.json"
FORMER_KEYS_MAX: Final = 10_000


class AddedCluster(msgspec.Struct, frozen=True):
    id: ClusterId
    keys: tuple[str, ...] = ()
    """The idempotency keys of the requests that have begun or continued the adding."""
    is_complete: bool = False
    replaces: ClusterId = 0
    """The cluster that is resized by being drained and retired into this one."""


class _Document(msgspec.Struct):
    format: Literal[1]
    clusters: list[AddedCluster]


class _FormerKeys(msgspec.Struct):
    format: Literal[1]
    keys: list[str]


def load(folder: DataFolder, topology: Topology) -> list[AddedCluster]:
    """The added ones among the clusters of ``topology``.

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
    """The keys that added clusters to the earlier banks of this folder, oldest first.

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
    """Forget the clusters, but not their keys. It can be repeated after a kill."""
    if keys := [key for cluster in _recorded(folder) for key in cluster.keys]:
        kept = list(dict.fromkeys([*former_keys(folder), *keys]))[-FORMER_KEYS_MAX:]
        write_durably(folder.path / FORMER_KEYS_FILE, msgspec.json.encode(_FormerKeys(1, kept)) + b"\n")
    store(folder, [])

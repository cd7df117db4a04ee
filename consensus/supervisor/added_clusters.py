"""``added.json`` in the data folder: the clusters that a local bank has gained, and who asked for each.

A cluster is recorded here before ``nodes.yaml`` gets it. An entry whose cluster the topology lacks is
therefore an adding of which nothing has happened, and does not count.
"""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId
from consensus.supervisor.folder import DataFolder, FolderError, write_durably

FILE: Final = "added.json"
KEYS_MAX: Final = 100
"""The most keys that are kept for one cluster."""


class AddedCluster(msgspec.Struct, frozen=True):
    id: ClusterId
    keys: tuple[str, ...] = ()
    """The idempotency keys of the requests that have begun or continued the adding."""
    is_complete: bool = False


class _Document(msgspec.Struct):
    format: Literal[1]
    clusters: list[AddedCluster]


def load(folder: DataFolder, topology: Topology) -> list[AddedCluster]:
    """The added ones among the clusters of ``topology``.

    Raises:
        FolderError: the file is damaged.
    """
    path = folder.path / FILE
    try:
        document = msgspec.json.decode(path.read_bytes(), type=_Document)
    except FileNotFoundError:
        return []
    except (OSError, msgspec.DecodeError) as error:
        raise FolderError(
            f"{path} cannot be read ({error}); delete it, and start the bank without --clusters"
        ) from error
    return [cluster for cluster in document.clusters if cluster.id in topology.cluster_by_id]


def store(folder: DataFolder, clusters: list[AddedCluster]) -> None:
    if clusters:
        write_durably(folder.path / FILE, msgspec.json.encode(_Document(1, clusters)) + b"\n")
    else:
        (folder.path / FILE).unlink(missing_ok=True)

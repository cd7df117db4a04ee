"""Backs up a running bank into one file, and restores it.

The file is a ZIP archive. ``bank.json`` describes the bank. ``cluster-<id>`` holds a cluster's state, in the
encoding that nodes use for state transfers. All states belong to one *cut*, a consistent snapshot across the
clusters (see ``core/replica/snapshot.py``). So money that was moving between clusters is never counted twice,
and open transactions continue after a restore.

A restore is a reset of the bank to the saved states. Every reset starts a new, numbered *incarnation* (the
period between two resets). A restore has three steps:

1. It chooses the number of the next incarnation.
2. It uploads to every node the state of that node's cluster, labeled with this number.
3. It resets the bank. Each node starts from the uploaded state, even if it was down during the reset.

A restore that fails may leave uploaded states behind, and a later ordinary reset must not start from them.
That is why a restore chooses a timestamp as the number, whereas an ordinary reset only adds one.
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import IO, Any, Final, NamedTuple
from zipfile import ZIP_DEFLATED, BadZipFile, ZipFile

from consensus.client.admin_client import AdminClient
from consensus.client.operator import CALL_TIMEOUT_S
from consensus.core.replica.transfer import CHUNK_STREAM_BYTES
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import NodeId
from consensus.supervisor.consistent_cut import POLL_S, BankCut, take_cut

FORMAT: Final = 1
"""The version of the file format."""
METADATA_FILE: Final = "bank.json"
CUT_TIMEOUT_S: Final = 30.0
STORE_TIMEOUT_S: Final = 120.0
"""The timeout for uploading a chunk. It is long because the last chunk makes the node check the whole state
and write it to disk."""

Report = Callable[[str], None]
"""A callback that shows a line of progress to the user."""


class BackupError(Exception):
    """The backup was not made or not restored; the text says why and what to do."""


class Backup(NamedTuple):
    """The metadata of a backup file."""

    made_at: str
    total: int
    """All money in the bank."""
    accounts: int
    """The number of accounts."""
    balance: int
    """The initial balance of each account."""
    clusters: dict[str, list[int]]
    """The first and last account of each cluster's initial range, by cluster id."""


async def save(fleet: AdminClient, path: Path, report: Report) -> Backup:
    """Write the state of the running bank into ``path``, and return the backup's metadata.

    An existing file is replaced only once the new backup is complete. ``fleet`` sends commands to the nodes.

    Raises:
        BackupError: a cluster has no node that can send its state.
        CutError: a cluster has no majority.
        OSError: the file cannot be written.
    """
    topology = fleet.topology
    source_by_cluster: dict[int, NodeId] = {}

    async def request_snapshots(cut_number: int) -> None:
        """Ask one node of each cluster to capture its state when it applies the cut."""
        statuses = await fleet.statuses()
        for cluster in topology.clusters:
            source_by_cluster[cluster.id] = _choose_source(cluster, statuses)
        source_nodes = source_by_cluster.values()
        await asyncio.gather(*(fleet.call(node, "snapshot", number=cut_number) for node in source_nodes))

    report("The clusters agree on a moment.")
    cut = await take_cut(
        topology,
        fleet.ask_one,
        nodes=lambda cluster: cluster.members,
        before=request_snapshots,
        timeout_s=CUT_TIMEOUT_S,
    )
    temporary_path = path.with_name(f".{path.name}.new")
    try:
        with ZipFile(temporary_path, "w", ZIP_DEFLATED) as archive:
            for number, cluster in enumerate(topology.clusters, 1):
                report(f"Cluster {cluster.id} sends its state ({number} of {len(topology.clusters)}).")
                with archive.open(f"cluster-{cluster.id}", "w", force_zip64=True) as file:
                    await _download_state(fleet, source_by_cluster[cluster.id], file)
            metadata = _build_metadata(topology, cut)
            archive.writestr(METADATA_FILE, json.dumps({"format": FORMAT, **metadata._asdict()}, indent=1))
        with temporary_path.open("rb") as archive_file:
            os.fsync(archive_file.fileno())
        temporary_path.replace(path)
    finally:
        temporary_path.unlink(missing_ok=True)
    return metadata


def _build_metadata(topology: Topology, cut: BankCut) -> Backup:
    made_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    return Backup(made_at, cut.total, topology.accounts, topology.initial_balance, _account_ranges(topology))


def _account_ranges(topology: Topology) -> dict[str, list[int]]:
    return {str(cluster.id): [cluster.first_account, cluster.last_account] for cluster in topology.clusters}


def _choose_source(cluster: Cluster, statuses: dict[NodeId, dict[str, Any]]) -> NodeId:
    """Choose the node to read the state from: the follower that lags least, or else the (busier) leader."""
    candidates = [
        node
        for node in cluster.members
        if node in statuses
        and statuses[node]["state"] == "up"
        and statuses[node]["role"] in ("follower", "leader")
    ]
    if not candidates:
        raise BackupError(
            f"cluster {cluster.id} has no node that is up; start its nodes and repeat the command"
        )
    return min(candidates, key=lambda node: (statuses[node]["role"] == "leader", statuses[node]["lag"], node))


async def _download_state(fleet: AdminClient, node: NodeId, file: IO[bytes]) -> None:
    """Copy the state that ``node`` has captured into ``file``, chunk by chunk."""
    index = 0
    deadline = time.monotonic() + CUT_TIMEOUT_S
    while True:
        body = await fleet.call(node, "snapshot_rows", index=index)
        if body["rows"] is not None:  # "rows" holds the bytes of the chunk
            file.write(body["rows"])
            if body["last"]:
                return
            index += 1
        elif index > 0 or time.monotonic() > deadline:
            raise BackupError(f"node {node} no longer has the state for this backup; repeat the command")
        else:
            await asyncio.sleep(POLL_S)  # this node has not applied the cut yet


def read_metadata(path: Path) -> Backup:
    """Read the metadata of the backup in ``path``.

    Raises:
        BackupError: the file is not a backup that this version can read.
        OSError: the file cannot be read.
    """
    try:
        with ZipFile(path) as archive:
            damaged_member = archive.testzip()
            metadata = json.loads(archive.read(METADATA_FILE))
            member_names = set(archive.namelist())
        if damaged_member is None and metadata.pop("format") == FORMAT:
            backup = Backup(**metadata)
            if all(f"cluster-{cluster_id}" in member_names for cluster_id in backup.clusters):
                return backup
    except (BadZipFile, KeyError, ValueError, TypeError, AttributeError) as error:
        raise BackupError(f"{path} is not a backup of a bank: {error}") from error
    raise BackupError(f"{path} is damaged, or was written by a later version of this program")


async def restore(fleet: AdminClient, path: Path, report: Report) -> Backup:
    """Replace the state of the running bank with the backup in ``path``. Every node must be up.

    Raises:
        BackupError: the file is not a backup, or is the backup of another bank.
        OperatorError: a node refused the state. The bank is unchanged.
        TimeoutError, ConnectionError: a node does not answer. The bank is unchanged, unless the final reset
            had already begun.
    """
    metadata = await asyncio.to_thread(read_metadata, path)
    _require_same_accounts(metadata, fleet.topology)
    statuses = await fleet.statuses(timeout_s=CALL_TIMEOUT_S)
    unreachable_nodes = sorted(set(fleet.topology.nodes) - statuses.keys())
    if unreachable_nodes:
        raise BackupError(
            f"nodes {unreachable_nodes} do not reply; start them, since a restore needs every node"
        )
    current_incarnation = max(status["incarnation"] for status in statuses.values())
    new_incarnation = max(current_incarnation + 1, int(time.time()))
    with ZipFile(path) as archive:
        clusters = [cluster for cluster in fleet.topology.clusters if str(cluster.id) in metadata.clusters]
        for number, cluster in enumerate(clusters, 1):
            report(f"The nodes of cluster {cluster.id} receive their state ({number} of {len(clusters)}).")
            with closing(archive.open(f"cluster-{cluster.id}")) as file:
                for index, (chunk, is_last) in enumerate(_read_chunks(file)):
                    await _upload_chunk(fleet, cluster, new_incarnation, index, chunk, is_last)
    report("The bank is reset to the restored state.")
    await fleet.reset(incarnation=new_incarnation)
    return metadata


def _read_chunks(file: IO[bytes]) -> Iterator[tuple[bytes, bool]]:
    """Yield each chunk of a file, and whether it is the last chunk."""
    chunk = file.read(CHUNK_STREAM_BYTES)
    while chunk:
        next_chunk = file.read(CHUNK_STREAM_BYTES)
        yield chunk, not next_chunk
        chunk = next_chunk


async def _upload_chunk(
    fleet: AdminClient, cluster: Cluster, incarnation: int, index: int, chunk: bytes, is_last: bool
) -> None:
    arguments = {"incarnation": incarnation, "index": index, "rows": chunk, "last": is_last}
    await asyncio.gather(
        *(fleet.call(node, "restore", timeout_s=STORE_TIMEOUT_S, **arguments) for node in cluster.members)
    )


def _require_same_accounts(backup: Backup, topology: Topology) -> None:
    """Check that the bank has the same accounts, initial ranges and initial balance as the backup.

    The bank may have more clusters than the backup. Those clusters will be empty after the restore.
    """
    has_all_clusters = backup.clusters.items() <= _account_ranges(topology).items()
    has_same_accounts = backup.accounts == topology.accounts and backup.balance == topology.initial_balance
    if not has_all_clusters or not has_same_accounts:
        raise BackupError(
            f"the backup is of a bank with {backup.accounts} accounts in {len(backup.clusters)} clusters, "
            f"{backup.balance} initially on each, and this bank has {topology.accounts} in "
            f"{len(topology.clusters)}, {topology.initial_balance} on each; "
            "restore it into a bank of the same size"
        )

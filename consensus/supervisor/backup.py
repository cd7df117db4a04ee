"""Backs up a running bank into one file, and restores it.

The file is a ZIP archive. ``bank.json`` describes the bank, and ``cluster-<id>`` holds a cluster's state in
the encoding that is used for state transfers between nodes. All states belong to one *cut*, a consistent
snapshot across the clusters (see ``core/replica/snapshot.py``). So money that was moving between clusters is
never counted twice, and open transactions continue after a restore.

A restore first uploads the states to every node. Then it resets the bank, which starts a new *incarnation*
(the period between two resets). Each node starts that incarnation with the uploaded state, even if it was
down during the reset. A restore uses a timestamp as the incarnation's number. An ordinary reset only adds one
to the number, so it never picks up the states that a failed restore has left behind.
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
METADATA_FILE: Final = "bank.json"
CUT_TIMEOUT_S: Final = 30.0
STORE_TIMEOUT_S: Final = 120.0
"""Timeout for the last chunk of a state, after which the node checks the whole state and writes it."""

Report = Callable[[str], None]


class BackupError(Exception):
    """The backup was not made or not restored; the text says why and what to do."""


class Backup(NamedTuple):
    """The metadata of a backup file."""

    made_at: str
    total: int
    """All money in the bank."""
    accounts: int
    balance: int
    """The initial balance of each account."""
    clusters: dict[str, list[int]]
    """First and last account of each cluster, by its id."""


async def save(fleet: AdminClient, path: Path, report: Report) -> Backup:
    """Write the state of the running bank into ``path``, which is replaced only by a complete backup.

    Raises:
        BackupError: a cluster has no node that can give its state.
        CutError: a cluster has no majority.
        OSError: the file cannot be written.
    """
    topology = fleet.topology
    sources: dict[int, NodeId] = {}

    async def request_snapshots(cut_number: int) -> None:
        statuses = await fleet.statuses()
        for cluster in topology.clusters:
            sources[cluster.id] = _choose_source(cluster, statuses)
        await asyncio.gather(*(fleet.call(node, "snapshot", number=cut_number) for node in sources.values()))

    report("The clusters agree on a moment.")
    cut = await take_cut(
        topology,
        fleet.ask_one,
        lambda cluster: cluster.members,
        before=request_snapshots,
        timeout_s=CUT_TIMEOUT_S,
    )
    temporary = path.with_name(f".{path.name}.new")
    try:
        with ZipFile(temporary, "w", ZIP_DEFLATED) as archive:
            for number, cluster in enumerate(topology.clusters, 1):
                report(f"Cluster {cluster.id} sends its state ({number} of {len(topology.clusters)}).")
                with archive.open(f"cluster-{cluster.id}", "w", force_zip64=True) as file:
                    await _download(fleet, sources[cluster.id], file)
            metadata = _metadata(topology, cut)
            archive.writestr(METADATA_FILE, json.dumps({"format": FORMAT, **metadata._asdict()}, indent=1))
        with temporary.open("rb") as written:
            os.fsync(written.fileno())
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)
    return metadata


def _metadata(topology: Topology, cut: BankCut) -> Backup:
    made_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    return Backup(made_at, cut.total, topology.accounts, topology.initial_balance, _account_ranges(topology))


def _account_ranges(topology: Topology) -> dict[str, list[int]]:
    return {str(cluster.id): [cluster.first_account, cluster.last_account] for cluster in topology.clusters}


def _choose_source(cluster: Cluster, statuses: dict[NodeId, dict[str, Any]]) -> NodeId:
    """A node to read the state from; a follower if there is one, since leaders have more to do."""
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


async def _download(admin: AdminClient, node: NodeId, file: IO[bytes]) -> None:
    index = 0
    deadline = time.monotonic() + CUT_TIMEOUT_S
    while True:
        body = await admin.call(node, "snapshot_rows", index=index)
        if body["rows"] is not None:
            file.write(body["rows"])
            if body["last"]:
                return
            index += 1
        elif index > 0 or time.monotonic() > deadline:
            raise BackupError(f"node {node} no longer has the state of that moment; repeat the command")
        else:
            await asyncio.sleep(POLL_S)  # this node has not applied the cut yet


def read_metadata(path: Path) -> Backup:
    """Read the metadata of the backup in ``path``.

    Raises:
        BackupError: the file is not a backup that this version can read.
        OSError: it cannot be read.
    """
    try:
        with ZipFile(path) as archive:
            damaged_member = archive.testzip()
            metadata = json.loads(archive.read(METADATA_FILE))
            names = set(archive.namelist())
        if damaged_member is None and metadata.pop("format") == FORMAT:
            backup = Backup(**metadata)
            if names >= {f"cluster-{cluster}" for cluster in backup.clusters}:
                return backup
    except (BadZipFile, KeyError, ValueError, TypeError, AttributeError) as error:
        raise BackupError(f"{path} is not a backup of a bank: {error}") from error
    raise BackupError(f"{path} is damaged, or was written by a later version of this program")


async def restore(fleet: AdminClient, path: Path, report: Report) -> Backup:
    """Replace the state of the running bank by the one in ``path``. Every node must be up.

    Raises:
        BackupError: the file is not a backup, or is the backup of another bank.
        OperatorError: a node refused the state. The bank is unchanged.
        TimeoutError, ConnectionError: a node does not answer. The bank is unchanged, unless the final reset
            had already begun.
    """
    metadata = await asyncio.to_thread(read_metadata, path)
    _require_same_accounts(metadata, fleet.topology)
    statuses = await fleet.statuses(timeout_s=CALL_TIMEOUT_S)
    unreachable = sorted(set(fleet.topology.nodes) - statuses.keys())
    if unreachable:
        raise BackupError(f"nodes {unreachable} do not reply; start them, since a restore needs every node")
    current_incarnation = max(status["incarnation"] for status in statuses.values())
    incarnation = max(current_incarnation + 1, int(time.time()))
    with ZipFile(path) as archive:
        clusters = [cluster for cluster in fleet.topology.clusters if str(cluster.id) in metadata.clusters]
        for number, cluster in enumerate(clusters, 1):
            report(f"The nodes of cluster {cluster.id} receive their state ({number} of {len(clusters)}).")
            with closing(archive.open(f"cluster-{cluster.id}")) as file:
                for index, (rows, last) in enumerate(_chunks(file)):
                    await _upload(fleet, cluster, incarnation, index, rows, last)
    report("The bank begins with the restored state.")
    await fleet.reset(incarnation=incarnation)
    return metadata


def _chunks(file: IO[bytes]) -> Iterator[tuple[bytes, bool]]:
    """The pieces of a file, and whether each is the last one."""
    piece = file.read(CHUNK_STREAM_BYTES)
    while piece:
        following = file.read(CHUNK_STREAM_BYTES)
        yield piece, not following
        piece = following


async def _upload(
    admin: AdminClient, cluster: Cluster, incarnation: int, index: int, rows: bytes, last: bool
) -> None:
    arguments = {"incarnation": incarnation, "index": index, "rows": rows, "last": last}
    await asyncio.gather(
        *(admin.call(node, "restore", timeout_s=STORE_TIMEOUT_S, **arguments) for node in cluster.members)
    )


def _require_same_accounts(backup: Backup, topology: Topology) -> None:
    """Require the same initial account ranges. Clusters added since the backup start empty."""
    has_all_clusters = backup.clusters.items() <= _account_ranges(topology).items()
    same_accounts = backup.accounts == topology.accounts and backup.balance == topology.initial_balance
    if not has_all_clusters or not same_accounts:
        raise BackupError(
            f"the backup is of a bank with {backup.accounts} accounts in {len(backup.clusters)} clusters, "
            f"{backup.balance} initially on each, and this bank has {topology.accounts} in "
            f"{len(topology.clusters)}, {topology.initial_balance} on each; restore it into an equal one"
        )

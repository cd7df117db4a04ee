"""Backs up a running bank into one file.

A backup holds each cluster's state at one *cut*, a consistent snapshot (``core/replica/snapshot.py``). So
money that was moving between clusters is counted once, and a restore aborts the transactions that were
undecided at the cut. The backup also holds the history up to that cut (``backup_history.py``).
"""

import asyncio
import time
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from consensus.backups import backup_archive, backup_file, backup_history, folding, site_books
from consensus.backups.backup_file import Backup, BackupError, Contents, Cut, TornError
from consensus.backups.progress import Report
from consensus.client.admin_client import AdminClient
from consensus.client.operator import CALL_TIMEOUT_S
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import ClusterId, NodeId, Slot, majority
from consensus.supervisor.consistent_cut import POLL_S, take_cut

CUT_TIMEOUT_S: Final = 30.0
WITHOUT_KEYS: Final = "-without-keys"
CUTS_AHEAD: Final = 100
"""How many numbers a backup skips when it numbers its consistent snapshot (*cut*).

Audits take their cuts from the same sequence. With the very next number, an audit might take that cut before
the nodes have been told to capture their state at it.
"""


class Saved(NamedTuple):
    metadata: Backup
    account_count: int
    """The number of accounts in the backup. Unlike ``metadata.accounts``, it includes those opened later."""
    path: Path
    lack: str
    """Why the backup lacks keys of the site; empty if it lacks none."""


async def save(
    fleet: AdminClient,
    path: Path,
    report: Report,
    *,
    history: bool = True,
    site: site_books.Site | None = None,
) -> Saved:
    """Back up the running bank into ``path``. An existing file is replaced only by a verified backup.

    If it lacks keys of the ``site``, it gets another name, since ``path`` may hold a backup that has them.

    Raises:
        BackupError: the state cannot be read, or the file cannot be written.
        CutError: a cluster has no majority.
        BankBusyError: another operator's command is using the bank.
        TimeoutError, ConnectionError: a node stopped while it sent its state.
    """
    with backup_archive.drafted(path) as draft:
        async with fleet.exclusive("A backup"):
            save_states = partial(_save_states, fleet, path, draft, report)
            down = await _added_and_down(fleet)
            try:
                metadata, cut, last_slots, account_count = await save_states(without=down)
            except TornError:
                if not down:
                    raise
                metadata, cut, last_slots, account_count = await save_states(without=())
            if history:
                await backup_history.save(fleet, cut, last_slots, draft, report)
            if lack := await site_books.save(site, draft, report) if site else "":
                path = draft.path = draft.path.with_stem(f"{draft.path.stem}{WITHOUT_KEYS}")
    return Saved(metadata, account_count, path, lack)


async def _added_and_down(fleet: AdminClient) -> list[ClusterId]:
    """The clusters without a working majority that began without accounts, and have inherited nothing."""
    heirs = {cluster.retired_into for cluster in fleet.topology.retired}
    added = [each for each in fleet.topology.clusters if each.begins_empty and each.id not in heirs]
    statuses = await fleet.statuses(node for each in added for node in each.members)
    return [each.id for each in added if len(_working(each, statuses)) < majority(len(each.members))]


async def _save_states(
    fleet: AdminClient,
    path: Path,
    draft: backup_archive.Draft,
    report: Report,
    without: Collection[ClusterId],
) -> tuple[Backup, Cut, dict[ClusterId, Slot], int]:
    """Add the states to ``draft``, as if the clusters ``without`` had yet to be added to the bank.

    Raises TornError if one of those may have had an account. The last two results are those of ``_prove``.
    """
    topology = fleet.topology.with_clusters(each for each in fleet.topology.listed if each.id not in without)
    accounts, balance = topology.accounts, topology.initial_balance
    cut, streams = await _capture(fleet, topology, report, without)
    made_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    heirs = {str(cluster.id): topology.heir_of(cluster.id) for cluster in topology.retired}
    metadata = Backup(
        made_at, accounts * balance, accounts, balance, backup_file.account_ranges(topology), heirs
    )
    last_slots, account_count = await asyncio.to_thread(_prove, path, metadata, cut, streams, without)
    backup_file.write(draft, metadata, cut, streams)
    for cluster in without:
        report(f"Cluster {cluster} is down. It has never had an account, so the backup does without it.")
    return metadata, cut, last_slots, account_count


async def _capture(
    fleet: AdminClient, topology: Topology, report: Report, without: Collection[ClusterId]
) -> tuple[Cut, dict[ClusterId, bytes]]:
    sources: dict[ClusterId, list[NodeId]] = {}
    banks: set[str] = set()

    async def request_snapshots(cut_number: int) -> None:
        statuses = await fleet.statuses()
        for cluster in topology.clusters:
            sources[cluster.id] = _choose_sources(cluster, statuses)
            banks.update(statuses[node]["bank"] for node in sources[cluster.id])
        await asyncio.gather(*(_request_snapshots(fleet, nodes, cut_number) for nodes in sources.values()))

    report("The clusters agree on a moment.")
    cut = await take_cut(
        topology,
        fleet.ask_one,
        nodes=lambda cluster: cluster.members,
        before=request_snapshots,
        timeout_s=CUT_TIMEOUT_S,
        ahead=CUTS_AHEAD,
        without=without,
    )
    streams = {}
    for number, (cluster_id, nodes) in enumerate(sources.items(), 1):
        report(f"Cluster {cluster_id} sends its state ({number} of {len(sources)}).")
        source = await _first_with_state(fleet, nodes, cut.number)
        await asyncio.gather(*(fleet.ask_one(node, "snapshot", number=0) for node in nodes if node != source))
        streams[cluster_id] = await _download_state(fleet, source, cut.number)
    # The marker of a cut is the first entry of its slot, so the slot before it is the last that counts.
    slots = {cluster_report.cluster: cluster_report.slot - 1 for cluster_report in cut.reports}
    homes = {node: cluster.id for node, cluster in topology.cluster_by_node.items()}
    # The claim has made sure that the nodes name at most one bank.
    return Cut(cut.incarnation, cut.number, slots, max(banks), homes), streams


async def _request_snapshots(fleet: AdminClient, nodes: list[NodeId], cut_number: int) -> None:
    """Ask ``nodes``, all of one cluster, to capture their state at the cut.

    A node that does not answer is removed from ``nodes``. If none answers, the error is raised.
    """

    async def request(node: NodeId) -> None:
        try:
            await fleet.call(node, "snapshot", number=cut_number)
        except TimeoutError, ConnectionError:
            nodes.remove(node)
            if not nodes:
                raise

    await asyncio.gather(*map(request, nodes))


def _prove(
    path: Path, metadata: Backup, cut: Cut, streams: dict[ClusterId, bytes], without: Collection[ClusterId]
) -> tuple[dict[ClusterId, Slot], int]:
    """Check that the states which the nodes sent are intact, and form a whole bank at one cut.

    Returns the last slot of each cluster's log, also for the retired clusters, and the number of accounts.
    """
    name, states = "the state that the nodes sent", {}
    for own, stream in streams.items():
        try:
            states[own] = backup_file.decode_state([stream], name)
        except ValueError as error:
            raise BackupError(f"{name} is damaged: {error}. {path} was not written") from error
    contents = Contents(metadata, cut, states)
    lacks = [f"it lacks cluster {each}" for each in without if folding.may_have_given_accounts(each, states)]
    if faults := contents.faults() + lacks:
        raise TornError(
            f"{name} is not this topology's bank at one moment: {'; '.join(faults)}. {path} was not written"
        )
    return {own: log.last_slot for own, log in folding.logs_in(states).items()}, contents.last_account


def _working(cluster: Cluster, statuses: dict[NodeId, dict[str, Any]]) -> list[NodeId]:
    up = [node for node in cluster.members if node in statuses and statuses[node]["state"] == "up"]
    return [node for node in up if statuses[node]["role"] in ("follower", "leader")]


def _choose_sources(cluster: Cluster, statuses: dict[NodeId, dict[str, Any]]) -> list[NodeId]:
    """Choose the nodes of ``cluster`` to ask for a snapshot: up-to-date followers first, the leader last.

    A whole majority is chosen, because a node may be cut off without knowing it. At least one node of any
    majority takes part in the snapshot.
    """
    candidates = _working(cluster, statuses)
    if not candidates:
        raise BackupError(
            f"cluster {cluster.id} has no node that is up; start its nodes and repeat the command"
        )
    candidates.sort(key=lambda node: (statuses[node]["role"] == "leader", statuses[node]["lag"], node))
    return candidates[: majority(len(cluster.members))]


async def _first_with_state(fleet: AdminClient, nodes: list[NodeId], cut_number: int) -> NodeId:
    """Return the first of ``nodes`` that has captured its state for the backup's snapshot, ``cut_number``.

    The wait also ends at a timeout, or when only one node is left that may still capture it.
    """
    hopeful = list(nodes)
    deadline = time.monotonic() + CUT_TIMEOUT_S
    while len(hopeful) > 1 and time.monotonic() < deadline:
        node = hopeful.pop(0)
        body = await fleet.ask_one(node, "snapshot_rows", index=0, timeout_s=CALL_TIMEOUT_S)
        if body is None or body["number"] == cut_number:  # a lost reply rules nobody out
            if body is not None and body["rows"] is not None:
                return node
            hopeful.append(node)
            await asyncio.sleep(POLL_S)
    return hopeful[0]


async def _download_state(fleet: AdminClient, node: NodeId, cut_number: int) -> bytes:
    chunks: list[bytes] = []
    deadline = time.monotonic() + CUT_TIMEOUT_S
    while True:
        body = await fleet.call(node, "snapshot_rows", index=len(chunks))
        is_expected = body["number"] == cut_number
        if is_expected and body["rows"] is not None:
            chunks.append(body["rows"])
            if body["last"]:
                return b"".join(chunks)
        elif chunks or not is_expected or time.monotonic() > deadline:
            raise BackupError(f"node {node} no longer has the state for this backup; repeat the command")
        else:
            await asyncio.sleep(POLL_S)  # this node has not applied the cut yet

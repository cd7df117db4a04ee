"""Backs up a running bank into one file, and restores it.

A backup holds each cluster's state at one *cut*, a consistent snapshot (``core/replica/snapshot.py``). So
money that was moving between clusters is counted once, and a restore aborts the transactions that were
undecided at the cut. The backup also holds the history up to that cut (``backup_history.py``).

A restore uploads to each node the state and the history of its cluster, and then begins an incarnation with
them, as a reset does (``client/sealing.py``). If the bank's clusters differ from the backup's, ``folding.py``
first adapts the states.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final, NamedTuple

from consensus import project
from consensus.client import sealing
from consensus.client.admin_client import RESET_TIMEOUT_S, AdminClient
from consensus.client.errors import OperatorError
from consensus.client.operator import CALL_TIMEOUT_S
from consensus.core.bank.state import BankState
from consensus.core.replica.transfer import CHUNK_STREAM_BYTES, OutgoingTransfer
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import ClusterId, NodeId, Slot, majority
from consensus.supervisor import backup_archive, backup_file, backup_history, folding, given_ids
from consensus.supervisor.backup_archive import Archive, Draft
from consensus.supervisor.backup_file import Backup, BackupError, ChangedMeanwhileError, Contents, Cut
from consensus.supervisor.consistent_cut import POLL_S, CutError, take_cut

CUT_TIMEOUT_S: Final = 30.0
STORE_TIMEOUT_S: Final = 120.0
"""The timeout for uploading a chunk. It is long because the last chunk makes the node check the whole state
and write it to disk."""
CUTS_AHEAD: Final = 100
"""How many numbers a backup skips when it numbers its consistent snapshot (*cut*).

Audits take their cuts from the same sequence. With the very next number, an audit might take that cut before
the nodes have been told to capture their state at it.
"""

type Report = Callable[[str], None]


class TornError(BackupError):
    """The clusters' states in a backup do not form a whole bank at one moment; accounts may be missing."""


class UnconfirmedError(BackupError):
    """The nodes have not confirmed the end of a restore.

    Either the bank is restored, or it has kept its old data, and its nodes may still be stopped (*sealed*).
    """


class Saved(NamedTuple):
    metadata: Backup
    account_count: int
    """The number of accounts in the backup. Unlike ``metadata.accounts``, it includes those opened later."""


async def save(
    fleet: AdminClient,
    path: Path,
    report: Report,
    *,
    history: bool = True,
    add_members: Callable[[Draft], Awaitable[None]] | None = None,
) -> Saved:
    """Back up the running bank into ``path``. An existing file is replaced only by a verified backup.

    ``add_members`` can add further files to the archive. It is called after the snapshot was taken, while no
    reset or restore can begin.

    Raises:
        BackupError: the state cannot be read, or the file cannot be written.
        CutError: a cluster has no majority.
        BankBusyError: another operator's command is using the bank.
        TimeoutError, ConnectionError: a node stopped while it sent its state.
    """
    with backup_archive.drafted(path) as draft:
        async with fleet.exclusive("A backup"):
            topology = fleet.topology
            accounts, balance = topology.accounts, topology.initial_balance
            cut, streams = await _capture(fleet, topology, report)
            made_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            heirs = {str(cluster.id): topology.heir_of(cluster.id) for cluster in topology.retired}
            metadata = Backup(
                made_at, accounts * balance, accounts, balance, _account_ranges(topology), heirs
            )
            last_slots, account_count = await asyncio.to_thread(_prove, path, metadata, cut, streams)
            backup_file.write(draft, metadata, cut, streams)
            del streams
            if history:
                await backup_history.save(fleet, cut, last_slots, draft, report)
            if add_members is not None:
                await add_members(draft)
    return Saved(metadata, account_count)


async def _capture(
    fleet: AdminClient, topology: Topology, report: Report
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
    path: Path, metadata: Backup, cut: Cut, streams: dict[ClusterId, bytes]
) -> tuple[dict[ClusterId, Slot], int]:
    """Check that the states which the nodes sent are intact, and form a whole bank at one cut.

    Returns the last slot of each cluster's log, also for the retired clusters, and the number of accounts.
    """
    name, states = "the state that the nodes sent", {}
    for own, stream in streams.items():
        starts = range(0, len(stream), CHUNK_STREAM_BYTES)
        try:
            states[own] = backup_file.decode_state((stream[i : i + CHUNK_STREAM_BYTES] for i in starts), name)
        except ValueError as error:
            raise BackupError(f"{name} is damaged: {error}. {path} was not written") from error
    contents = Contents(metadata, cut, states)
    if faults := contents.faults():
        raise TornError(
            f"{name} is not this topology's bank at one moment: {'; '.join(faults)}. {path} was not written"
        )
    return {own: log.last_slot for own, log in folding.logs_in(states).items()}, contents.last_account


def _account_ranges(topology: Topology) -> dict[str, list[int]]:
    return {str(cluster.id): [cluster.first_account, cluster.last_account] for cluster in topology.listed}


def _choose_sources(cluster: Cluster, statuses: dict[NodeId, dict[str, Any]]) -> list[NodeId]:
    """Choose the nodes of ``cluster`` to ask for a snapshot: up-to-date followers first, the leader last.

    A whole majority is chosen, because a node may be cut off without knowing it. At least one node of any
    majority takes part in the snapshot.
    """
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


async def restore(
    fleet: AdminClient,
    path: Path,
    report: Report,
    *,
    force: bool = False,
    history: bool = True,
    before_upload: Callable[[], Awaitable[None]] | None = None,
) -> Backup:
    """Replace the state of the running bank with the backup in ``path``.

    ``force`` accepts a torn backup. ``before_upload`` is called after all checks, before a node is changed.
    The result's ``total`` is the money that the bank now holds. After any error but
    :class:`UnconfirmedError`, the bank is unchanged.

    Raises:
        BackupError: the file is damaged, torn or of another bank, or the topology is not the bank's.
        OperatorError: a node refused the state, or another operator's command is using the bank.
        TimeoutError, ConnectionError: a node does not answer.
    """
    with backup_archive.opened(path) as archive:
        return await _restore(fleet, archive, report, force, history, before_upload)


async def _restore(
    fleet: AdminClient,
    archive: Archive,
    report: Report,
    force: bool,
    history: bool,
    before_upload: Callable[[], Awaitable[None]] | None,
) -> Backup:
    contents = await asyncio.to_thread(backup_file.contents_of, archive)
    _require_same_accounts(contents.metadata, await fleet.follow())
    if faults := await asyncio.to_thread(contents.faults):
        if not force:
            raise TornError(
                f"{archive.name} is torn: {'; '.join(faults)}. To restore it as it is, add --force"
            )
        report(f"The backup is torn: {'; '.join(faults)}.")
    await asyncio.to_thread(backup_history.verify_all_else, archive)
    with_history = history and not faults  # it would not add up to the balances of a torn backup
    inventories = await asyncio.to_thread(backup_history.inventories_in, archive) if with_history else {}
    if not inventories:
        report("No history is restored, so statements will begin with the restored balances.")
    async with fleet.exclusive("A restore"):
        command = sealing.Sealing(fleet.topology, fleet.call, f"`{project.command('restore')}`")
        await _require_quorums(command)
        await given_ids.keep(fleet, command, contents, report)
        topology = _with_adopted(command, contents, report)
        if faults and folding.needs_folding(contents, topology):
            raise TornError(f"{archive.name} is torn, so it fits only a bank with the same clusters")
        states = await asyncio.to_thread(folding.first_states, contents, topology)
        if before_upload is not None:
            await before_upload()
        clusters = topology.clusters
        for number, cluster in enumerate(clusters, 1):
            report(f"The nodes of cluster {cluster.id} receive their state ({number} of {len(clusters)}).")
            state, nodes = states[cluster.id], [node for node in cluster.members if node in command.nodes]
            await _upload_state(fleet, state, command.id, nodes)
            if inventories:
                await backup_history.upload(
                    fleet, archive, cluster.id, state, inventories, command.id, nodes, report
                )
        report("The bank is reset to the restored state.")
        try:
            timeout_s = RESET_TIMEOUT_S + contents.last_account / 10_000
            above = contents.cut.incarnation if contents.cut else 1
            await fleet.begin_anew(command, timeout_s, above=above, has_upload=True)
            cut = await take_cut(
                fleet.topology, fleet.ask_one, nodes=lambda cluster: cluster.members, timeout_s=CUT_TIMEOUT_S
            )
        except (sealing.NoQuorumError, ChangedMeanwhileError) as error:
            raise BackupError(str(error)) from error
        except (TimeoutError, ConnectionError, OperatorError, CutError) as error:
            raise UnconfirmedError(
                f"the restore is not confirmed: {error}. The bank is wholly restored, or has kept its data. "
                f"If it stays stopped, `{project.command('unseal')}` frees its nodes"
            ) from error
    if not faults and cut.total != contents.metadata.total:
        raise UnconfirmedError(f"the bank has {cut.total:,}, the backup had {contents.metadata.total:,}")
    return contents.metadata._replace(total=cut.total)


async def _require_quorums(command: sealing.Sealing) -> None:
    try:
        command.require_quorums(await command.ask())
    except OperatorError as error:
        raise BackupError(str(error)) from error


def _with_adopted(command: sealing.Sealing, contents: Contents, report: Report) -> Topology:
    """Make the restore ``command`` add those of the backup's clusters that the bank has never had.

    They are added as retired clusters, and the new topology is returned. The uploaded states will fit only
    that topology, so the restore gives up if a cluster is added or retired meanwhile.
    """
    before, check = command.topology, command.when_sealed
    command.adopted = folding.adopted(contents, before)
    after = before.with_clusters((*before.listed, *command.adopted))
    for own in contents.states:
        if (heir := after.heir_of(own)) != own:
            report(f"Cluster {own} does not serve in this bank, so cluster {heir} takes what it had.")

    async def require_same_list() -> None:
        if command.topology.cluster_by_id.keys() != before.cluster_by_id.keys():
            raise ChangedMeanwhileError("nothing was changed, since a cluster just came or went; try again")
        if check is not None:
            await check()

    command.when_sealed = require_same_list
    return after


async def _upload_state(fleet: AdminClient, state: BankState, id: str, nodes: list[NodeId]) -> None:
    stream = OutgoingTransfer(state.capture(everything=True), now_us=0)
    while stream.chunk is None or not stream.chunk.last:
        chunk = stream.next_chunk(0 if stream.chunk is None else stream.chunk.index + 1)
        arguments = {"id": id, "index": chunk.index, "rows": chunk.rows, "last": chunk.last}
        await asyncio.gather(
            *(fleet.call(node, "restore", timeout_s=STORE_TIMEOUT_S, **arguments) for node in nodes)
        )


def _require_same_accounts(backup: Backup, topology: Topology) -> None:
    """Raise BackupError unless the backup's bank began with the same accounts and balances as this one.

    Each cluster must have begun with the same range of ids. Clusters added or retired later do not matter.
    """
    ranges = _account_ranges(topology)
    first_ranges = {cluster: each for cluster, each in backup.clusters.items() if each[0] <= each[1]}
    lacking = {cluster: each for cluster, each in first_ranges.items() if ranges.get(cluster) != each}
    has_same_accounts = backup.accounts == topology.accounts and backup.balance == topology.initial_balance
    if has_same_accounts and not lacking:
        return
    count = len(first_ranges)
    own_count = len(topology.first_clusters)
    if has_same_accounts and count == own_count:
        cluster, (first, last) = next(iter(lacking.items()))
        difference = f"only in the backup did cluster {cluster} begin with accounts {first} to {last}"
        start = "from the topology file of the backup's bank"
    else:
        difference = (
            f"the backup is of a bank that began with {backup.accounts} accounts in {count} clusters, "
            f"{backup.balance} on each, and this bank began with {topology.accounts} in {own_count}, "
            f"{topology.initial_balance} on each"
        )
        start = f"with --clusters {count} --accounts {backup.accounts} --balance {backup.balance}"
    raise BackupError(f"{difference}; start a new bank {start}, and restore it there")

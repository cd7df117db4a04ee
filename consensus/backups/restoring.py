"""Replaces the state of a running bank with a backup.

A restore uploads to each node the state and the history of its cluster, and then begins an incarnation with
them, as a reset does (``client/sealing.py``). If the bank's clusters differ from the backup's, ``folding.py``
first adapts the states.
"""

import asyncio
from functools import partial
from pathlib import Path
from typing import Any, Final

from consensus import project
from consensus.backups import (
    backup_archive,
    backup_file,
    backup_history,
    checking,
    folding,
    given_ids,
    site_books,
)
from consensus.backups.backup import CUT_TIMEOUT_S
from consensus.backups.backup_archive import Archive
from consensus.backups.backup_file import Backup, BackupError, ChangedMeanwhileError, Contents, Cut, TornError
from consensus.backups.progress import Report
from consensus.client import sealing
from consensus.client.admin_client import RESET_TIMEOUT_S, AdminClient
from consensus.client.errors import OperatorError
from consensus.core.bank.state import BankState
from consensus.core.replica.transfer import OutgoingTransfer
from consensus.protocol.seals import Choice
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.supervisor.consistent_cut import BankCut, CutError, take_cut

STORE_TIMEOUT_S: Final = 120.0
"""The timeout for uploading a chunk. It is long because the last chunk makes the node check the whole state
and write it to disk."""
EFFECTS: Final = {
    "begin": "the restore has taken effect",
    "withdraw": "the restore has not taken effect",
    None: "the restore may have taken effect",
}
"""What a choice for the restore's seal means."""


class UnconfirmedError(BackupError):
    """The nodes have not confirmed the end of a restore.

    The bank is wholly restored, or has kept its data, or its nodes are sealed until ``unseal`` decides which.
    """


class OtherBankError(BackupError):
    """The backup is of another bank, and would replace payments or accounts of this one."""


async def restore(
    fleet: AdminClient,
    path: Path,
    report: Report,
    *,
    force: bool = False,
    history: bool = True,
    overwrite: bool = False,
    books: site_books.Restoration | None = None,
) -> Backup:
    """Replace the state of the running bank with the backup in ``path``, and give its keys to ``books``.

    ``force`` accepts a torn backup, and ``overwrite`` that of another bank. The result's ``total`` is the
    money that the bank now holds. After any error but :class:`UnconfirmedError`, the bank is unchanged.

    Raises:
        BackupError: the file is damaged, torn or of another bank, or the topology is not the bank's.
        OperatorError: a node refused the state, or another operator's command is using the bank.
        TimeoutError, ConnectionError: a node does not answer.
    """
    command = None
    try:
        with backup_archive.opened(path) as archive:
            checked = await asyncio.to_thread(checking.check, archive, force=force, history=history)
            contents, faults = checked.contents, checked.faults
            _require_same_accounts(contents.metadata, await fleet.follow())
            if faults:
                report(f"The backup is torn: {'; '.join(faults)}.")
            if not checked.inventories:
                report("No history is restored, so statements will begin with the restored balances.")
            async with fleet.exclusive("A restore"):
                command = sealing.Sealing(fleet.topology, fleet.call, f"`{project.command('restore')}`")
                await _require_quorums(command)
                if not overwrite:
                    await _require_own_or_unused(fleet, command.nodes, contents.cut)
                await command.send("pause_openings", {node: {} for node in command.nodes})
                answers = await _require_quorums(command)
                given_ids.keep(command.topology, answers, contents, report)
                topology = _with_adopted(command, contents, report)
                if faults and folding.needs_folding(contents, topology):
                    raise TornError(f"{archive.name} is torn, so it fits only a bank with the same clusters")
                states = await asyncio.to_thread(folding.first_states, contents, topology)
                if books:  # first, or a crash could leave a restored payment without its key
                    await books.add(archive)
                await _upload(fleet, command, states, archive, checked.inventories, report)
                report("Switching the bank to the restored state.")
                restored = await _begin(fleet, command, contents)
            if not faults and restored.total != contents.metadata.total:
                raise UnconfirmedError(
                    f"the bank has {restored.total:,}, the backup had {contents.metadata.total:,}"
                )
            if books:
                await books.conclude(archive, restored.incarnation)
    except asyncio.CancelledError:
        if await _settle_after_interruption(command, report) != "withdraw" and books:
            books.failure = "the site may lack some of the backup's keys"
        raise
    return contents.metadata._replace(total=restored.total)


async def _settle_after_interruption(command: sealing.Sealing | None, report: Report) -> Choice | None:
    """Finish or withdraw an interrupted restore, so that no node stays sealed, and say which it was."""
    if command is None or command.seal is None:
        report(f"Interrupted: {EFFECTS['withdraw']}.")
        return "withdraw"
    try:
        _, choice, obstacle = await command.settle(command.seal)
    except OperatorError as error:
        choice, obstacle = None, str(error)
    remedy = f" But {obstacle}. Start what is missing, and run `{project.command('unseal')}`."
    choice = choice or command.choice
    report(f"Interrupted: {EFFECTS[choice]}.{remedy if obstacle else ''}")
    return choice


async def restore_only_keys(fleet: AdminClient, path: Path, books: site_books.Restoration) -> None:
    """Give the keys of the backup in ``path`` to ``books``, even if its history is damaged."""
    with backup_archive.opened(path) as archive:
        backup_file.refuse_repacked(archive)
        await asyncio.to_thread(backup_history.verify_all_else, archive)
        if await asyncio.to_thread(site_books.verify, archive) is None:
            raise BackupError(f"{archive.name} holds no keys; nothing was done")
        async with fleet.exclusive("A restore") as incarnation:
            await books.add(archive)
            await books.conclude(archive, incarnation)


async def _require_own_or_unused(fleet: AdminClient, nodes: list[NodeId], cut: Cut | None) -> None:
    """Raise OtherBankError if the bank is in use, and is neither the backup's nor was restored from that."""
    if cut is None or cut.bank in ("", fleet.bank):
        return
    origins = {node: each for node, each in (await fleet.ask(nodes, "origin")).items() if each["origin"]}
    newest = max((each["incarnation"] for each in origins.values()), default=0)
    present = [node for node, each in origins.items() if each["incarnation"] == newest]
    if any(cut.bank in origins[node]["restored_from"] for node in present):
        return
    for node in present:
        changed = await fleet.call(node, "accounts", changed=True, limit=1)
        opened = await fleet.call(node, "accounts", after=fleet.topology.accounts, limit=1)
        if changed["accounts"] or opened["accounts"]:
            raise OtherBankError(
                f"nothing was changed: the backup is of bank {cut.bank}, but this is bank {fleet.bank}, in "
                "which money has moved or accounts were opened. To discard its data, add --overwrite"
            )


async def _upload(
    fleet: AdminClient,
    command: sealing.Sealing,
    states: folding.States,
    archive: Archive,
    inventories: backup_history.Inventories,
    report: Report,
) -> None:
    for number, (own, state) in enumerate(states.items(), 1):
        report(f"The nodes of cluster {own} receive their state ({number} of {len(states)}).")
        nodes = [node for node in command.topology.listed_by_id[own].members if node in command.nodes]
        store = partial(_store, fleet, command.id, nodes)
        await _upload_state(store, state)
        if inventories:
            await backup_history.upload(store, archive, own, state, inventories, report)


async def _store(fleet: AdminClient, id: str, nodes: list[NodeId], name: str, **chunk: object) -> list[Any]:
    return await asyncio.gather(
        *(fleet.call(n, name, timeout_s=STORE_TIMEOUT_S, id=id, **chunk) for n in nodes)
    )


async def _upload_state(store: backup_history.Store, state: BankState) -> None:
    stream = OutgoingTransfer(state.capture(everything=True), now_us=0)
    while stream.chunk is None or not stream.chunk.last:
        chunk = stream.next_chunk(0 if stream.chunk is None else stream.chunk.index + 1)
        await store("restore", index=chunk.index, rows=chunk.rows, last=chunk.last)


async def _begin(fleet: AdminClient, command: sealing.Sealing, contents: Contents) -> BankCut:
    """Begin an incarnation with the uploaded states, and count its money."""
    try:
        timeout_s = RESET_TIMEOUT_S + contents.last_account / 10_000
        above = contents.cut.incarnation if contents.cut else 1
        await fleet.begin_anew(command, timeout_s, above=above, has_upload=True)
        return await take_cut(
            fleet.topology, fleet.ask_one, nodes=lambda cluster: cluster.members, timeout_s=CUT_TIMEOUT_S
        )
    except (sealing.NoQuorumError, ChangedMeanwhileError) as error:
        raise BackupError(str(error)) from error
    except (TimeoutError, ConnectionError, OperatorError, CutError) as error:
        effect = EFFECTS[command.choice if command.seal else "withdraw"]
        raise UnconfirmedError(f"{effect}: {error}") from error


async def _require_quorums(command: sealing.Sealing) -> sealing.Answers:
    try:
        command.require_quorums(answers := await command.ask())
    except OperatorError as error:
        raise BackupError(str(error)) from error
    return answers


def _with_adopted(command: sealing.Sealing, contents: Contents, report: Report) -> Topology:
    """Make the restore ``command`` add those of the backup's clusters that the bank has never had.

    They are added as retired clusters, and the new topology is returned. The uploaded states will fit only
    that topology, so the restore gives up if a cluster is added or retired meanwhile, or an account opened.
    """
    before = command.topology
    command.adopted = folding.adopted(contents, before)
    after = before.with_clusters((*before.listed, *command.adopted))
    for own in contents.states:
        if (heir := after.heir_of(own)) != own:
            report(f"Cluster {own} does not serve in this bank, so cluster {heir} takes what it had.")

    def require_same_bank(holders: sealing.Answers) -> None:
        if command.topology.cluster_by_id.keys() != before.cluster_by_id.keys():
            raise ChangedMeanwhileError("nothing was changed, since a cluster just came or went; try again")
        given_ids.confirm(before, holders, contents, report)

    command.when_sealed = require_same_bank
    return after


def _require_same_accounts(backup: Backup, topology: Topology) -> None:
    """Raise BackupError unless the backup's bank began with the same accounts and balances as this one.

    Each cluster must have begun with the same range of ids. Clusters added or retired later do not matter.
    """
    ranges = backup_file.account_ranges(topology)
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

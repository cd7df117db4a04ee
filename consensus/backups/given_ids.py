"""Keeps a restored bank from reusing the ids of accounts that were opened after the backup.

A program may have stored such an id for a customer. If the bank gave the id to a second customer, the first
would pay from the second's account. So the restore stops all openings, asks the nodes which ids they have
given out, and adds these to the backup's states as empty accounts.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection

from consensus.backups.backup_file import BackupError, ChangedMeanwhileError, Contents
from consensus.client.admin_client import AdminClient
from consensus.client.sealing import Sealing
from consensus.core.bank import openings
from consensus.core.bank.state import BankState
from consensus.protocol.types import ACCOUNTS_MAX, AccountId, ClusterId, Slot, majority


async def keep(
    fleet: AdminClient, command: Sealing, contents: Contents, report: Callable[[str], None]
) -> None:
    """Add the accounts that were opened after the backup to its ``contents``, without money.

    The restore, ``command``, is also set to give up if the bank opens further accounts meanwhile.
    """
    saved = contents.last_account
    await _last_given(fleet, command)  # what a leader had accepted by then is in its log at the next round
    last = max(saved, await _last_given(fleet, command))
    if last > saved:
        _add(contents.states, last)
        report(f"The accounts {saved + 1} to {last} were opened after the backup. They stay, and are empty.")
    if not await _has_seen_all(fleet, command, contents):
        report(
            f"These nodes cannot tell whether accounts after {last} were opened since the backup. "
            f"The ids from {last + 1} on will be given anew."
        )

    async def require_no_further() -> None:  # a node that has restarted, or was cut off, may have opened some
        if await _last_given(fleet, command) > last:
            raise ChangedMeanwhileError(
                "nothing was changed, since accounts were just opened; repeat the command"
            )

    command.when_sealed = require_no_further


async def _last_given(fleet: AdminClient, command: Sealing) -> AccountId:
    """Pause openings on all nodes, and return the highest id that the bank may have given out.

    An opening that is in some node's log, but that no node has applied, is assumed to commit. Each
    acknowledged opening is in a majority's logs, but no single node need have them all.
    """
    answers = await asyncio.gather(*(fleet.ask_one(node, "pause_openings") for node in command.nodes))
    replies = [(node, each) for node, each in zip(command.nodes, answers, strict=True) if each is not None]
    newest = max((reply["incarnation"] for _, reply in replies), default=0)
    last, applied, ahead = 0, dict[ClusterId, Slot](), dict[str, int]()
    for node, reply in sorted(replies, key=lambda each: -each[1]["slot"]):
        if reply["incarnation"] == newest:  # one that has missed a reset knows of ids that are free again
            last = max(last, reply["last_account"])
            applied_up_to = applied.setdefault(command.topology.cluster_by_node[node].id, reply["slot"])
            ahead |= {tx: count for slot, tx, count in reply["ahead"] if slot > applied_up_to}
    return min(last + sum(ahead.values()), ACCOUNTS_MAX)


async def _has_seen_all(fleet: AdminClient, command: Sealing, contents: Contents) -> bool:
    """Whether the nodes are sure to know of every account that was opened since the backup.

    An opening is stored on a majority. So they are sure if, in each cluster, every majority includes a voting
    node that answers now, and that is still in the bank and incarnation that the backup was made of.
    """
    if (cut := contents.cut) is None:
        return False
    witnesses = Counter(
        status["cluster"]
        for status in (await fleet.statuses(command.nodes)).values()
        if (status["bank"], status["incarnation"]) == (cut.bank, cut.incarnation)
        and status["role"] != "learner"
    )
    sizes = {cluster.id: len(cluster.members) for cluster in fleet.topology.clusters}
    return all(witnesses[id] + majority(size) > size for id, size in sizes.items())


def _add(states: dict[ClusterId, BankState], last: AccountId) -> None:
    """Add empty accounts up to the id ``last`` to ``states``.

    They go to the cluster that opens new accounts. If that role was just being handed over when the backup
    was taken, they go to the cluster with the most accounts.
    """
    own = max(states, key=lambda each: (states[each].is_opener, len(states[each].accounts)))
    home = states[own]
    openings.begin(home)
    _share_births(states.values())
    if not openings.add_accounts(home, own, last - home.accounts_total):
        raise BackupError(f"the backup's bank has no room for the accounts up to {last}; nothing was changed")
    _share_births(states.values())


def _share_births(states: Collection[BankState]) -> None:
    longest = max((state.births for state in states), key=lambda births: births[-1:])
    for state in states:
        state.learn_births(longest)

"""Keeps a restored bank from reusing the ids of accounts that were opened after the backup.

A program may have stored such an id for a customer. If the bank gave the id to a second customer, the first
would pay from the second's account. So the restore stops all openings, asks the nodes which ids they have
given out, and adds these to the backup's states as empty accounts.
"""

from collections.abc import Collection

from consensus.backups.backup_file import BackupError, ChangedMeanwhileError, Contents
from consensus.backups.progress import Report
from consensus.client.sealing import Answers
from consensus.core.bank import openings
from consensus.core.bank.state import BankState
from consensus.protocol.topology import Topology
from consensus.protocol.types import ACCOUNTS_MAX, AccountId, ClusterId, majority


def keep(topology: Topology, answers: Answers, contents: Contents, report: Report) -> None:
    """Add the accounts that were opened after the backup to its ``contents``, without money.

    The nodes gave ``answers`` after they had paused their openings.
    """
    saved = contents.last_account
    last = max(saved, _last_given(topology, answers))
    if last > saved:
        _add(contents.states, last)
        further = f"accounts {saved + 1} to {last}" if last > saved + 1 else f"account {last}"
        report(f"The bank has opened {further}, which the backup lacks. Each stays, with the balance 0.")


def confirm(topology: Topology, holders: Answers, contents: Contents, report: Report) -> None:
    """Check the ids again with the sealed quorums, since a node that was cut off has ended its pause."""
    if _last_given(topology, holders) > (last := contents.last_account):
        raise ChangedMeanwhileError(
            "nothing was changed, since accounts were just opened; repeat the command"
        )
    if not _has_seen_all(topology, holders, contents):
        report(
            "Since the backup, the bank was reset, restored or rebuilt, so it may have forgotten ids after "
            f"{last}. The ids from {last + 1} on will be given anew. If your programs have stored any of "
            "them, open accounts up to the highest before they resume."
        )


def _last_given(topology: Topology, answers: Answers) -> AccountId:
    """The highest id that the bank may have given out, in any incarnation that a node still has.

    An opening that is in some node's log, but that no node has applied, is assumed to commit. Each
    acknowledged opening is in a majority's logs, but no single node need have them all.
    """
    highest = 0
    for incarnation in {answer.incarnation for answer in answers.values()}:
        given = {node: each.given_ids for node, each in answers.items() if each.incarnation == incarnation}
        ahead: dict[str, int] = {}
        for cluster in topology.clusters:
            own = [given[node] for node in cluster.members if node in given]
            applied = max((each.slot for each in own), default=0)
            ahead |= {tx: count for each in own for slot, tx, count in each.ahead if slot > applied}
        highest = max(highest, max(each.last_account for each in given.values()) + sum(ahead.values()))
    return min(highest, ACCOUNTS_MAX)


def _has_seen_all(topology: Topology, answers: Answers, contents: Contents) -> bool:
    """Whether the nodes are sure to know of every account that was opened since the backup.

    An opening is stored on a majority. So they are sure if, in each cluster, every majority includes a voting
    node that answers now, and that is still in the bank and incarnation that the backup was made of.
    """
    if (cut := contents.cut) is None:
        return False
    origin = cut.bank, cut.incarnation
    witnesses = {
        node for node, each in answers.items() if each.votes and (each.bank, each.incarnation) == origin
    }
    return all(len(set(each.members) - witnesses) < majority(len(each.members)) for each in topology.clusters)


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

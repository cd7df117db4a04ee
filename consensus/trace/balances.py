"""Explains in one sentence the balance that each replica shows for an account.

The explanation is derived from the transfers that changed the account, and from the nodes that missed them.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from consensus.protocol.types import NodeId
from consensus.wording import listed

CHANGES_SHOWN: Final = 3


class Change(msgspec.Struct, frozen=True):
    """The effect of a committed transfer on one account.

    Attributes:
        at: the position of the change among all changes, either a time or the index of a command.
        amount: what the account gained; negative if it lost money.
        text: the transfer as it appears in a sentence.
    """

    at: float
    amount: int
    text: str


class Absence(msgspec.Struct, frozen=True):
    """A node that has missed every change whose ``at`` is ``since`` or later.

    ``cause`` gives the reason, as a phrase that fits into "<node> <cause> <missed transfers>".
    """

    node: NodeId
    since: float
    cause: str = "failed before"


class _MissedChanges(NamedTuple):
    cause: str
    changes: Sequence[Change]


def why_balance(
    balance_by_node: Mapping[NodeId, int],
    initial_balance: int,
    changes: Sequence[Change],
    absences: Iterable[Absence] = (),
) -> str:
    """Explain in one sentence why each replica has its balance.

    An example is ``n2 has 10, the others 9: n2 failed before (3, 4, 1)``.
    Here, (3, 4, 1) is a transfer of 1 from account 3 to account 4.

    Args:
        balance_by_node: the current balance of each replica. It must not be empty.
        initial_balance: the balance before the first change.
        changes: all changes, in order.
        absences: the nodes that missed changes, each at most once. Nodes without a balance are ignored.
    """
    missed_by_node: dict[NodeId, _MissedChanges] = {}
    for absence in absences:
        missed_changes = [change for change in changes if change.at >= absence.since]
        if missed_changes and absence.node in balance_by_node:
            missed_by_node[absence.node] = _MissedChanges(absence.cause, missed_changes)
    final_balance = initial_balance + _net_amount(changes)
    expected_by_node = dict.fromkeys(balance_by_node, final_balance)
    for node, missed in missed_by_node.items():
        expected_by_node[node] -= _net_amount(missed.changes)
    if expected_by_node != balance_by_node:
        mismatches = [
            f"n{node} has {balance_by_node[node]}, not {expected_by_node[node]}"
            for node in balance_by_node
            if balance_by_node[node] != expected_by_node[node]
        ]
        return f"no transfer explains this: {', '.join(mismatches)}"
    if not missed_by_node:
        subject = "all nodes have" if len(balance_by_node) > 1 else f"n{next(iter(balance_by_node))} has"
        return f"{subject} {final_balance}: {history(initial_balance, changes)}"
    up_to_date_nodes = [node for node in balance_by_node if node not in missed_by_node]
    if not up_to_date_nodes:
        up_to_date_text = ""
    elif len(up_to_date_nodes) == 1:
        up_to_date_text = f", {names(up_to_date_nodes)} {final_balance}"
    else:
        up_to_date_text = f", the others {final_balance}"
    stale_balances = {node: balance_by_node[node] for node in missed_by_node}
    return f"{_describe_balances(stale_balances)}{up_to_date_text}: {_describe_missed(missed_by_node)}"


def _net_amount(changes: Iterable[Change]) -> int:
    return sum(change.amount for change in changes)


def _describe_missed(missed_by_node: Mapping[NodeId, _MissedChanges]) -> str:
    nodes_by_clause: dict[tuple[str, str], list[NodeId]] = {}
    for node, (cause, missed_changes) in missed_by_node.items():
        transfers = " and ".join(change.text for change in missed_changes[:CHANGES_SHOWN])
        if len(missed_changes) > CHANGES_SHOWN:
            transfers = f"{missed_changes[0].text} and {len(missed_changes) - 1} more transfers"
        if not _net_amount(missed_changes):
            transfers += ", which add up to nothing"
        nodes_by_clause.setdefault((cause, transfers), []).append(node)
    return "; ".join(
        f"{names(nodes)} {cause} {transfers}" for (cause, transfers), nodes in nodes_by_clause.items()
    )


def history(initial_balance: int, changes: Sequence[Change]) -> str:
    if not changes:
        return "no transfer changed it"
    earlier_changes, latest_changes = changes[:-CHANGES_SHOWN], changes[-CHANGES_SHOWN:]
    earlier_text = "1 transfer" if len(earlier_changes) == 1 else f"{len(earlier_changes)} transfers"
    start_text = (
        f"{initial_balance + _net_amount(earlier_changes)} after {earlier_text}"
        if earlier_changes
        else f"{initial_balance} at first"
    )
    return ", ".join((start_text, *(f"{change.amount:+d} by {change.text}" for change in latest_changes)))


def _describe_balances(balance_by_node: Mapping[NodeId, int]) -> str:
    nodes_by_balance: dict[int, list[NodeId]] = {}
    for node, balance in balance_by_node.items():
        nodes_by_balance.setdefault(balance, []).append(node)
    return ", ".join(
        f"{names(group)} {'has' if len(group) == 1 else 'have'} {balance}"
        for balance, group in nodes_by_balance.items()
    )


def names(nodes: Sequence[NodeId]) -> str:
    return listed(f"n{node}" for node in nodes)

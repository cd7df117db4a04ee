"""Explains in one sentence the balance that each replica shows for an account.

The explanation is derived from the transfers that changed the account, and from which nodes missed them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec

from consensus.protocol.types import NodeId

CHANGES_SHOWN: Final = 3
"""Maximum number of transfers that a sentence lists. The rest are only counted."""


class Change(msgspec.Struct, frozen=True):
    """The effect of a committed transfer on one account.

    ``at`` orders the changes; it is a time or the index of a command. ``text`` names the transfer.
    """

    at: float
    amount: int
    text: str


class Absence(msgspec.Struct, frozen=True):
    """A node that has missed every change whose ``at`` is ``since`` or later.

    ``cause`` gives the reason as a phrase, such as ``failed before`` in "n2 failed before (3, 4, 1)".
    """

    node: NodeId
    since: float
    cause: str = "failed before"


def why_balance(
    held: Mapping[NodeId, int], first: int, changes: Sequence[Change], absences: Iterable[Absence] = ()
) -> str:
    """One sentence, like ``n2 has 8, the others 9: n2 failed before (3, 4, 1)``.

    In the example, (3, 4, 1) is a transfer of 1 from account 3 to account 4.

    Args:
        held: the current balance by replica; at least one.
        first: the balance before the first change.
        changes: all changes, in order.
        absences: at most one per node; nodes that are not in ``held`` are ignored.
    """
    missed: dict[NodeId, tuple[str, Sequence[Change]]] = {}  # by node: the cause, and what it missed
    for absence in absences:
        missed_changes = [change for change in changes if change.at >= absence.since]
        if missed_changes and absence.node in held:
            missed[absence.node] = (absence.cause, missed_changes)
    final_balance = first + _net_amount(changes)
    expected = {
        node: final_balance - _net_amount(missed[node][1]) if node in missed else final_balance
        for node in held
    }
    if expected != held:
        wrong = [f"n{n} has {held[n]}, not {expected[n]}" for n in held if held[n] != expected[n]]
        return f"no transfer explains this: {', '.join(wrong)}"
    if not missed:
        subject = "all nodes have" if len(held) > 1 else f"n{next(iter(held))} has"
        return f"{subject} {final_balance}: {history(first, changes)}"
    up_to_date = [node for node in held if node not in missed]
    if not up_to_date:
        others = ""
    elif len(up_to_date) == 1:
        others = f", {names(up_to_date)} {final_balance}"
    else:
        others = f", the others {final_balance}"
    stale_balances = {node: held[node] for node in missed}
    return f"{_describe_balances(stale_balances)}{others}: {_describe_missed(missed)}"


def _net_amount(changes: Iterable[Change]) -> int:
    return sum(change.amount for change in changes)


def _describe_missed(missed: Mapping[NodeId, tuple[str, Sequence[Change]]]) -> str:
    """One clause per group of nodes that lack the same changes for the same cause."""
    clauses: dict[tuple[str, str], list[NodeId]] = {}
    for node, (cause, missed_changes) in missed.items():
        transfers = " and ".join(change.text for change in missed_changes[:CHANGES_SHOWN])
        if len(missed_changes) > CHANGES_SHOWN:
            transfers = f"{missed_changes[0].text} and {len(missed_changes) - 1} more transfers"
        if not _net_amount(missed_changes):
            transfers += ", which add up to nothing"
        clauses.setdefault((cause, transfers), []).append(node)
    return "; ".join(f"{names(nodes)} {cause} {transfers}" for (cause, transfers), nodes in clauses.items())


def history(first: int, changes: Sequence[Change]) -> str:
    """Describe the history of a balance, for example ``10 at first, -1 by (3, 4, 1)``."""
    if not changes:
        return "no transfer changed it"
    earlier, latest = changes[:-CHANGES_SHOWN], changes[-CHANGES_SHOWN:]
    earlier_text = "1 transfer" if len(earlier) == 1 else f"{len(earlier)} transfers"
    start = f"{first + _net_amount(earlier)} after {earlier_text}" if earlier else f"{first} at first"
    return ", ".join((start, *(f"{change.amount:+d} by {change.text}" for change in latest)))


def _describe_balances(held: Mapping[NodeId, int]) -> str:
    """Describe the nodes' balances, for example ``n2 and n3 have 8, n1 has 9``."""
    nodes_by_balance: dict[int, list[NodeId]] = {}
    for node, balance in held.items():
        nodes_by_balance.setdefault(balance, []).append(node)
    return ", ".join(
        f"{names(group)} {'has' if len(group) == 1 else 'have'} {balance}"
        for balance, group in nodes_by_balance.items()
    )


def names(nodes: Sequence[NodeId]) -> str:
    """List nodes for a sentence, for example ``n1, n2 and n3``."""
    *all_but_last, last = [f"n{node}" for node in nodes]
    return f"{', '.join(all_but_last)} and {last}" if all_but_last else last

"""Explains each replica's balance of an account from the account's changes and which nodes missed them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec

from consensus.protocol.types import NodeId

CHANGES_SHOWN: Final = 3
"""Maximum number of transfers that a sentence names; it counts the others."""


class Change(msgspec.Struct, frozen=True):
    """The effect of a committed transfer on one account.

    ``at`` is an increasing number: a time, or the index of a command. ``text`` names the transfer.
    """

    at: float
    amount: int
    text: str


class Absence(msgspec.Struct, frozen=True):
    """A node that has applied no change since ``since``.

    ``cause`` is the phrase between the node and its missed changes, such as ``failed before``.
    """

    node: NodeId
    since: float
    cause: str = "failed before"


def why_balance(
    held: Mapping[NodeId, int], first: int, changes: Sequence[Change], absences: Iterable[Absence] = ()
) -> str:
    """One sentence, like ``n2 has 8, the others 9: n2 failed before (3, 4, 1)``.

    Args:
        held: the current balance by replica; at least one.
        first: the balance before the first change.
        changes: all changes, in order.
        absences: at most one per node; nodes that are not in ``held`` are ignored.
    """
    missed: dict[NodeId, tuple[str, Sequence[Change]]] = {}
    for absence in absences:
        lost = [change for change in changes if change.at >= absence.since]
        if lost and absence.node in held:
            missed[absence.node] = (absence.cause, lost)
    full = first + _sum(changes)
    expected = {node: full - _sum(missed[node][1]) if node in missed else full for node in held}
    if expected != held:
        wrong = [f"n{n} has {held[n]}, not {expected[n]}" for n in held if held[n] != expected[n]]
        return f"no transfer explains this: {', '.join(wrong)}"
    if not missed:
        nodes = "all nodes have" if len(held) > 1 else f"n{next(iter(held))} has"
        return f"{nodes} {full}: {history(first, changes)}"
    level = [node for node in held if node not in missed]
    others = f", {'the others' if len(level) > 1 else names(level)} {full}" if level else ""
    return f"{_has({node: held[node] for node in missed})}{others}: {_because(missed)}"


def _sum(changes: Iterable[Change]) -> int:
    return sum(change.amount for change in changes)


def _because(missed: Mapping[NodeId, tuple[str, Sequence[Change]]]) -> str:
    """One clause per group of nodes that lack the same changes for the same cause."""
    clauses: dict[tuple[str, str], list[NodeId]] = {}
    for node, (cause, lost) in missed.items():
        named = " and ".join(change.text for change in lost[:CHANGES_SHOWN])
        if len(lost) > CHANGES_SHOWN:
            named = f"{lost[0].text} and {len(lost) - 1} more transfers"
        if not _sum(lost):
            named += ", which add up to nothing"
        clauses.setdefault((cause, named), []).append(node)
    return "; ".join(f"{names(nodes)} {cause} {named}" for (cause, named), nodes in clauses.items())


def history(first: int, changes: Sequence[Change]) -> str:
    """The history of a balance: ``10 at first, -1 by (3, 4, 1)``."""
    if not changes:
        return "no transfer changed it"
    before, shown = changes[:-CHANGES_SHOWN], changes[-CHANGES_SHOWN:]
    count = f"{len(before)} transfer{'s' * (len(before) > 1)}"
    start = f"{first + _sum(before)} after {count}" if before else f"{first} at first"
    return ", ".join((start, *(f"{change.amount:+d} by {change.text}" for change in shown)))


def _has(held: Mapping[NodeId, int]) -> str:
    """``n2 and n3 have 8, n1 has 9``."""
    nodes: dict[int, list[NodeId]] = {}
    for node, balance in held.items():
        nodes.setdefault(balance, []).append(node)
    return ", ".join(
        f"{names(same)} {'has' if len(same) == 1 else 'have'} {balance}" for balance, same in nodes.items()
    )


def names(nodes: Sequence[NodeId]) -> str:
    """``n1, n2 and n3``."""
    *most, last = [f"n{node}" for node in nodes]
    return f"{', '.join(most)} and {last}" if most else last

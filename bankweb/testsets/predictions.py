"""Lets a visitor predict the results of a set before it runs, and marks the answers afterwards."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from consensus.course.report.reasons import Reasons
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, NodeId

COMMANDS_MAX: Final = 30
ACCOUNTS_MAX: Final = 24
"""Larger sets have no form: it would have hundreds of cells."""
ANSWER_MAX: Final = 9
"""Maximum number of characters of a balance; the form takes no more."""
COMMITS: Final = {"yes": True, "no": False}


class Guess(msgspec.Struct, frozen=True):
    """A filled-in form.

    Attributes:
        commits: whether a transfer commits, by its place in the set.
        balances: as typed, by account and node.
    """

    commits: dict[int, bool]
    balances: dict[tuple[AccountId, NodeId], str]


def guess_of(fields: Mapping[str, Any], test_set: TestSet, topology: Topology) -> Guess | None:
    """Read a submitted form; None if nothing was filled in."""
    commits = {
        place: COMMITS[answer]
        for place, command in enumerate(test_set.commands[:COMMANDS_MAX])
        if command.kind == "transfer" and (answer := fields.get(f"commits-{place}")) in COMMITS
    }
    balances = {
        (account, node): answer[:ANSWER_MAX]
        for cluster, accounts in _tables(test_set, topology)
        for account in accounts
        for node in cluster.members
        if (answer := str(fields.get(f"balance-{account}-{node}", "")).strip())
    }
    return Guess(commits, balances) if commits or balances else None


def questions(test_set: TestSet, topology: Topology, guess: Guess | None = None) -> dict[str, Any] | None:
    """The content of the form, with the answers of ``guess`` filled in; None for a set that is too large.

    Keys: ``commands`` (``text``, ``place`` of a transfer, its ``answer``), ``tables`` (``cluster``,
    ``accounts``, ``rows`` of ``node``, ``live`` and ``cells`` with ``account`` and ``answer``), ``balance``.
    """
    tables = _tables(test_set, topology)
    count = sum(len(accounts) for _, accounts in tables)
    if not 0 < count <= ACCOUNTS_MAX or len(test_set.commands) > COMMANDS_MAX:
        return None
    guess = guess or Guess({}, {})
    return {
        "balance": topology.initial_balance,
        "commands": [
            {
                "text": command.text,
                "place": place if command.kind == "transfer" else None,
                "answer": guess.commits.get(place),
            }
            for place, command in enumerate(test_set.commands)
        ],
        "tables": [
            {
                "cluster": cluster.id,
                "accounts": accounts,
                "rows": [
                    {
                        "node": node,
                        "live": node in test_set.live,
                        "cells": [
                            {"account": account, "answer": guess.balances.get((account, node), "")}
                            for account in accounts
                        ],
                    }
                    for node in cluster.members
                ],
            }
            for cluster, accounts in tables
        ],
    }


def marked(guess: Guess, report: SetReport, topology: Topology, reasons: Reasons) -> dict[str, Any]:
    """Each answer beside the result, and a sentence for each wrong one.

    Keys: ``right`` and ``total`` answers; ``commands`` (``text``, ``said``, ``right``); ``tables`` as in
    :func:`questions`, but each cell has ``said``, ``right`` and ``was``; ``reasons``.
    """
    commands, sentences = [], []
    for place, said in guess.commits.items():
        row = report.commands[place]
        right = said is ("committed" in (row.outcome, row.resolved))
        commands.append({"text": row.command, "said": said, "right": right})
        if not right:
            why = reasons.commands[place] or "each cluster had a majority, and the sender had the money"
            sentences.append(f"{row.command} {'did not commit' if said else 'committed'}: {why}")
    tables, wrong = [], []
    cells: list[dict[str, Any]] = []
    for cluster, accounts in _by_cluster({account for account, _ in guess.balances}, topology):
        rows = []
        for node in cluster.members:
            row_cells = [_cell(guess, report, account, node) for account in accounts]
            wrong += [cell["account"] for cell in row_cells if cell["right"] is False]
            rows.append({"node": node, "cells": row_cells})
            cells += row_cells
        tables.append({"cluster": cluster.id, "accounts": accounts, "rows": rows})
    sentences += [f"{account}: {reasons.balances[account]}" for account in sorted(set(wrong))]
    answers = [each["right"] for each in (*commands, *cells) if each["right"] is not None]
    return {
        "right": sum(answers),
        "total": len(answers),
        "commands": commands,
        "tables": tables,
        "reasons": sentences,
    }


def _cell(guess: Guess, report: SetReport, account: AccountId, node: NodeId) -> dict[str, Any]:
    """One cell; ``right`` is None without an answer, or without a balance from the node."""
    said = guess.balances.get((account, node), "")
    was = report.balances.get(str(account), {}).get(str(node))
    right = None if not said or was is None else said == str(was)
    return {"account": account, "said": said, "was": was, "right": right}


def _tables(test_set: TestSet, topology: Topology) -> list[tuple[Cluster, list[AccountId]]]:
    return _by_cluster({account for each in test_set.commands for account in each.accounts}, topology)


def _by_cluster(accounts: set[AccountId], topology: Topology) -> list[tuple[Cluster, list[AccountId]]]:
    """The accounts that exist, in order, with the cluster they begin in."""
    found = []
    for cluster in topology.clusters:
        own = sorted(each for each in accounts if cluster.first_account <= each <= cluster.last_account)
        if own:
            found.append((cluster, own))
    return found

"""Lets a visitor predict the results of a test set before it runs, and grades the answers afterwards.

The visitor predicts whether each transfer commits, and each account's final balance on each node.
"""

from collections.abc import Collection, Mapping
from typing import Any, Final

import msgspec

from consensus.course.report.reasons import Reasons
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, NodeId

COMMANDS_MAX: Final = 30
ACCOUNTS_MAX: Final = 24
"""A set with more accounts than this, or more than ``COMMANDS_MAX`` commands, gets no form for predictions.

The form would have hundreds of cells.
"""
ANSWER_LENGTH_MAX: Final = 9
"""The maximum length of a typed balance. The form's fields have the same limit."""
YES_OR_NO: Final = {"yes": True, "no": False}


class Guess(msgspec.Struct, frozen=True):
    """A visitor's prediction for one set.

    Attributes:
        commits: whether each transfer is predicted to commit, by its index in the set.
        balances: the predicted balances as the visitor typed them, by account and node.
    """

    commits: dict[int, bool]
    balances: dict[tuple[AccountId, NodeId], str]


def guess_of(fields: Mapping[str, Any], test_set: TestSet, topology: Topology) -> Guess | None:
    commits = {
        index: YES_OR_NO[answer]
        for index, command in enumerate(test_set.commands[:COMMANDS_MAX])
        if command.kind == "transfer" and (answer := fields.get(f"commits-{index}")) in YES_OR_NO
    }
    balances = {
        (account, node): answer[:ANSWER_LENGTH_MAX]
        for cluster, accounts in _accounts_by_cluster(test_set, topology)
        for account in accounts
        for node in cluster.members
        if (answer := str(fields.get(f"balance-{account}-{node}", "")).strip())
    }
    return Guess(commits, balances) if commits or balances else None


def questions(test_set: TestSet, topology: Topology, guess: Guess | None = None) -> dict[str, Any] | None:
    """The template context of the form, prefilled from ``guess``. Returns None if the set is too large."""
    cluster_accounts = _accounts_by_cluster(test_set, topology)
    account_count = sum(len(accounts) for _, accounts in cluster_accounts)
    if not 0 < account_count <= ACCOUNTS_MAX or len(test_set.commands) > COMMANDS_MAX:
        return None
    guess = guess or Guess({}, {})
    return {
        "balance": topology.initial_balance,
        "commands": [
            {
                "text": command.text,
                "place": index if command.kind == "transfer" else None,
                "answer": guess.commits.get(index),
            }
            for index, command in enumerate(test_set.commands)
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
            for cluster, accounts in cluster_accounts
        ],
    }


def grade_guess(guess: Guess, report: SetReport, topology: Topology, reasons: Reasons) -> dict[str, Any]:
    """Grade a prediction, and return the template context that shows each answer next to the result."""
    graded_commands, explanations = [], []
    for index, predicted_commit in guess.commits.items():
        result = report.commands[index]
        # result.resolved is the final outcome of a transfer whose outcome was unknown at first.
        has_committed = "committed" in (result.outcome, result.resolved)
        is_correct = predicted_commit is has_committed
        graded_commands.append({"text": result.command, "said": predicted_commit, "right": is_correct})
        if not is_correct:
            reason = reasons.commands[index] or "each cluster had a majority, and the sender had the money"
            outcome_text = "did not commit" if predicted_commit else "committed"
            explanations.append(f"{result.command} {outcome_text}: {reason}")
    tables, mispredicted_accounts = [], []
    all_cells: list[dict[str, Any]] = []
    predicted_accounts = {account for account, _node in guess.balances}
    for cluster, accounts in _group_by_cluster(predicted_accounts, topology):
        rows = []
        for node in cluster.members:
            row_cells = [_grade_balance(guess, report, account, node) for account in accounts]
            mispredicted_accounts += [cell["account"] for cell in row_cells if cell["right"] is False]
            rows.append({"node": node, "cells": row_cells})
            all_cells += row_cells
        tables.append({"cluster": cluster.id, "accounts": accounts, "rows": rows})
    explanations += [
        f"{account}: {reasons.balances[account]}" for account in sorted(set(mispredicted_accounts))
    ]
    grades = [entry["right"] for entry in (*graded_commands, *all_cells) if entry["right"] is not None]
    return {
        "right": sum(grades),
        "total": len(grades),
        "commands": graded_commands,
        "tables": tables,
        "reasons": explanations,
    }


def _grade_balance(guess: Guess, report: SetReport, account: AccountId, node: NodeId) -> dict[str, Any]:
    """Grade one balance. ``right`` is None if the visitor gave no answer or the node reported no balance."""
    predicted_balance = guess.balances.get((account, node), "")
    actual_balance = report.balances.get(str(account), {}).get(str(node))
    can_be_graded = bool(predicted_balance) and actual_balance is not None
    is_correct = predicted_balance == str(actual_balance) if can_be_graded else None
    return {"account": account, "said": predicted_balance, "was": actual_balance, "right": is_correct}


def _accounts_by_cluster(test_set: TestSet, topology: Topology) -> list[tuple[Cluster, list[AccountId]]]:
    return _group_by_cluster(test_set.accounts, topology)


def _group_by_cluster(
    accounts: Collection[AccountId], topology: Topology
) -> list[tuple[Cluster, list[AccountId]]]:
    """Group accounts by the cluster that owns them initially. Accounts that do not exist are left out."""
    groups = []
    for cluster in topology.clusters:
        owned_accounts = sorted(
            account for account in accounts if cluster.first_account <= account <= cluster.last_account
        )
        if owned_accounts:
            groups.append((cluster, owned_accounts))
    return groups

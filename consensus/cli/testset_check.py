"""``manage.py testset FILE --check``: checks a file of test sets without running it."""

from __future__ import annotations

from typing import Any, Final

from rich.console import Console
from rich.markup import escape

from consensus.course.testset.banks import BankSize, bank_for, remarks_on
from consensus.course.testset.parser import Command, TestSet
from consensus.course.testset.runner import nodes_text

_KIND_LABELS: Final = {
    "transfer": ("transfer", "transfers"),
    "read": ("read", "reads"),
    "fail": ("F", "F"),
    "recover": ("R", "R"),
}
"""The singular and plural label of each kind of command. The CSV file writes F for fail, R for recover."""
_MISSING_ACCOUNTS_LISTED_MAX: Final = 5


def describe_sets(sets: list[TestSet], default_size: BankSize, account_count: int) -> list[dict[str, Any]]:
    """Describe each set: its commands, the size of the bank that it would run on, and remarks for the user.

    A remark says that the size differs from ``default_size``, or that the bank lacks a node or an account.
    """
    descriptions = []
    for test_set in sets:
        size, size_remark = bank_for(test_set, default_size)
        remarks = (
            size_remark,
            *remarks_on(test_set, size, account_count),
            *_remarks_on_missing_ids(test_set, size, account_count),
        )
        descriptions.append(
            {
                "set": test_set.number,
                "live": list(test_set.live),
                "clusters": size.clusters,
                "nodes": size.nodes,
                "commands": [_describe_command(command) for command in test_set.commands],
                "remarks": [remark for remark in remarks if remark],
            }
        )
    return descriptions


def _describe_command(command: Command) -> dict[str, Any]:
    fields: dict[str, Any] = {"line": command.line, "kind": command.kind}
    if command.is_fault:
        return fields | {"node": command.node or "the leader"}
    fields["accounts"] = list(command.accounts)
    if command.kind == "transfer":
        fields["amount"] = command.amount
    return fields | {"level": command.level.name.lower()}


def _remarks_on_missing_ids(test_set: TestSet, size: BankSize, account_count: int) -> list[str]:
    """Remarks about nodes and accounts that the set mentions but the bank does not have."""
    node_count = size.clusters * size.nodes
    named_nodes = {*test_set.live, *(command.node for command in test_set.commands)}
    missing_nodes = sorted(node for node in named_nodes if node > node_count)
    missing_accounts = sorted(
        {
            account
            for command in test_set.commands
            for account in command.accounts
            if not 1 <= account <= account_count
        }
    )
    remarks = []
    if missing_nodes:
        remarks.append(f"the bank has no {nodes_text(missing_nodes)}")
    if missing_accounts:
        account_list = ", ".join(map(str, missing_accounts[:_MISSING_ACCOUNTS_LISTED_MAX]))
        if len(missing_accounts) > _MISSING_ACCOUNTS_LISTED_MAX:
            account_list += ", …"
        remarks.append(f"the bank has no account {account_list}; its accounts are 1 to {account_count}")
    return remarks


def show_check(console: Console, file_name: str, descriptions: list[dict[str, Any]]) -> None:
    command_count = sum(len(description["commands"]) for description in descriptions)
    console.print(f"{escape(file_name)}: {len(descriptions)} sets, {command_count} commands; nothing was run")
    for description in descriptions:
        kinds = [command["kind"] for command in description["commands"]]
        count_texts = [
            f"{count} {singular if count == 1 else plural}"
            for kind, (singular, plural) in _KIND_LABELS.items()
            if (count := kinds.count(kind))
        ]
        size = BankSize(description["clusters"], description["nodes"])
        live_nodes = nodes_text(description["live"])
        console.print(
            f"set {description['set']}: {', '.join(count_texts) or 'no command'}; live {live_nodes}; {size}"
        )
        for remark in description["remarks"]:
            console.print(f"  [yellow]note:[/yellow] {escape(remark)}")

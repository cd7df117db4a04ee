"""``manage.py testset FILE --check``: checks a file of test sets without running it."""

from __future__ import annotations

from typing import Any, Final

from rich.console import Console
from rich.markup import escape

from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import Command, TestSet
from consensus.course.testset.runner import nodes_text

_KIND_LABELS: Final = {
    "transfer": ("transfer", "transfers"),
    "read": ("read", "reads"),
    "fail": ("F", "F"),
    "recover": ("R", "R"),
}
"""The singular and plural label of each kind of command. F and R are the notation of the CSV file."""


def judged(sets: list[TestSet], chosen: BankSize, accounts: int) -> list[dict[str, Any]]:
    """Describe each set: its commands, the size of its bank, and nodes or accounts that the bank lacks."""
    descriptions = []
    for test_set in sets:
        size, remark = bank_for(test_set, chosen)
        descriptions.append(
            {
                "set": test_set.number,
                "live": list(test_set.live),
                "clusters": size.clusters,
                "nodes": size.nodes,
                "commands": [_describe_command(command) for command in test_set.commands],
                "remarks": [text for text in (remark, *_missing_remarks(test_set, size, accounts)) if text],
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


def _missing_remarks(test_set: TestSet, size: BankSize, accounts: int) -> list[str]:
    """Remarks about nodes and accounts of the set that the bank does not have."""
    node_count = size.clusters * size.nodes
    named_nodes = {*test_set.live, *(command.node for command in test_set.commands)}
    missing_nodes = sorted(node for node in named_nodes if node > node_count)
    missing_accounts = sorted(
        {
            account
            for command in test_set.commands
            for account in command.accounts
            if not 1 <= account <= accounts
        }
    )
    remarks = []
    if missing_nodes:
        remarks.append(f"the bank has no {nodes_text(missing_nodes)}")
    if missing_accounts:
        names = ", ".join(map(str, missing_accounts[:5]))
        if len(missing_accounts) > 5:
            names += ", …"
        remarks.append(f"the bank has no account {names}; its accounts are 1 to {accounts}")
    return remarks


def show_check(console: Console, name: str, sets: list[dict[str, Any]]) -> None:
    """A line for each set, and one for each remark."""
    total = sum(len(test_set["commands"]) for test_set in sets)
    console.print(f"{escape(name)}: {len(sets)} sets, {total} commands; nothing was run")
    for test_set in sets:
        kinds = [command["kind"] for command in test_set["commands"]]
        counts = [
            f"{count} {singular if count == 1 else plural}"
            for kind, (singular, plural) in _KIND_LABELS.items()
            if (count := kinds.count(kind))
        ]
        size = BankSize(test_set["clusters"], test_set["nodes"])
        live = nodes_text(test_set["live"])
        console.print(f"set {test_set['set']}: {', '.join(counts) or 'no command'}; live {live}; {size}")
        for remark in test_set["remarks"]:
            console.print(f"  [yellow]note:[/yellow] {escape(remark)}")

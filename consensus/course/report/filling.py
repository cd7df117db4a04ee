"""Runs one case of the course's report form on a bank, and collects the outputs that the form asks for.

A case runs either a test set (:func:`fill_set`) or a benchmark load (:func:`fill_load`). Both functions write
the outputs into the case's result, ``filled``, and add their error messages to ``filled.wrong``.
"""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.client.admin_client import AdminClient
from consensus.course.report.answers import CaseResult
from consensus.course.report.cases import Case, Part
from consensus.course.report.levels import compare
from consensus.course.report.prints import (
    Table,
    accounts_by_cluster,
    print_balances,
    print_database,
    print_reshard,
    print_views,
)
from consensus.course.report.reasons import explain, missing_view_errors, with_causes
from consensus.course.testset.agreement import differences
from consensus.course.testset.banks import BankSize
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import TestSet
from consensus.course.testset.prints import nodes_text
from consensus.course.testset.runner import SetRunner
from consensus.protocol.topology import Topology
from consensus.redistribution.reshard import logged_transactions
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.temporary_bank import sizes_of
from consensus.trace.balances import names as node_names

DEADLINE_S: Final = 2.0
"""The deadline of a command. In a cluster without a majority, every command takes this long."""


async def fill_set(case: Case, test_set: TestSet, bank: LocalBank, filled: CaseResult) -> None:
    topology = bank.topology
    filled.title = f"Test set {test_set.number}: {summary(test_set, topology)}"
    commands = [command.text for command in test_set.commands]
    filled.inputs.append({"set": test_set.number, "live": list(test_set.live), "commands": commands})
    report = await SetRunner(topology, bank.secret, deadline_s=DEADLINE_S).run(test_set)
    filled.sets.append(report.to_json())
    oracle = Oracle(*BankSize.of(topology), topology.accounts, topology.initial_balance)
    # A set may name nodes that this bank does not have. That changes no result, so it is not an error.
    unknown_nodes = [node for node in test_set.live if node not in topology.nodes]
    remarks = [f"this bank has no {nodes_text(unknown_nodes)}"] if unknown_nodes else []
    filled.notes += remarks
    # The set's report has the same remark in its notes, and differences() returns those notes too.
    filled.wrong += (
        difference for difference in differences(report, test_set, oracle) if difference not in remarks
    )
    async with AdminClient(topology, bank.secret) as admin:
        if Part.DATABASE in case.parts:
            filled.tables.append(await print_database(admin))
        if Part.BALANCES in case.parts:
            for cluster, accounts in accounts_by_cluster(test_set, topology).items():
                filled.tables.append(await print_balances(admin, cluster.members, accounts))
        if Part.VIEWS in case.parts:
            views = await print_views(admin)
            filled.views = with_causes(views, test_set, report.commands, topology)
            filled.wrong += missing_view_errors(views, test_set, report.commands, topology)
        balances = report.balances | _printed_balances(filled.tables)
        filled.reasons = explain(test_set, report.commands, balances, topology)
        if Part.RESHARD in case.parts:
            filled.reshard, reshard_errors = await print_reshard(admin, report.transactions)
            filled.wrong += reshard_errors


def _printed_balances(tables: Iterable[Table]) -> dict[str, dict[str, int]]:
    balances: dict[str, dict[str, int]] = {}
    for table in tables:
        for row in table.rows:
            for account, balance in zip(table.accounts, row.balances, strict=True):
                if balance is not None:
                    balances.setdefault(str(account), {})[str(row.node)] = balance
    return balances


async def fill_load(case: Case, load: BenchOptions, bank: LocalBank, filled: CaseResult) -> None:
    topology = bank.topology

    async def measure(options: BenchOptions) -> dict[str, Any]:
        result = await run_bench(topology, bank.secret, options)
        filled.wrong += _load_errors(result, options.transactions)
        return {**result, "parameters": sizes_of(topology) | msgspec.to_builtins(options)}

    async with AdminClient(topology, bank.secret) as admin:
        await admin.reset()
        if Part.LEVELS in case.parts:
            filled.levels, filled.benches = await compare(load, measure)
        else:
            filled.benches.append(await measure(load))
        filled.inputs += ({"bench": bench_arguments(bench["parameters"])} for bench in filled.benches)
        if Part.RESHARD in case.parts:
            transactions = await logged_transactions(admin)
            filled.reshard, reshard_errors = await print_reshard(admin, transactions)
            filled.wrong += reshard_errors


def summary(test_set: TestSet, topology: Topology) -> str:
    """Describe a set in one line: ``6 transfers across clusters; n3 is not live``."""
    transfer_counts = {"within clusters": 0, "across clusters": 0}
    for command in test_set.commands:
        if command.kind == "transfer":
            clusters = {topology.initial_owner(account) for account in command.accounts}
            transfer_counts["within clusters" if len(clusters) == 1 else "across clusters"] += 1
    transfer_phrases = [
        f"{count} transfer{'s' * (count > 1)} {where}" for where, count in transfer_counts.items() if count
    ]
    phrases = [" and ".join(transfer_phrases) or "no transfers"]
    down_nodes = [node for node in topology.nodes if node not in test_set.live]
    if down_nodes:
        phrases.append(f"{node_names(down_nodes)} {'is' if len(down_nodes) == 1 else 'are'} not live")
    fail_targets = [command.node for command in test_set.commands if command.kind == "fail"]
    failing_nodes = list(dict.fromkeys(node for node in fail_targets if node))
    if 0 in fail_targets:  # node 0 stands for the leader
        phrases.append("the leader fails")
    if failing_nodes:
        phrases.append(f"{node_names(failing_nodes)} {'fails' if len(failing_nodes) == 1 else 'fail'}")
    return "; ".join(phrases)


def bench_arguments(parameters: dict[str, Any]) -> str:
    parameter_by_option = {
        "transactions": "transactions",
        "read-only": "read_pct",
        "cross-shard": "cross_pct",
        "clients": "clients",
        "consistency": "consistency",
        "distribution": "distribution",
        "seed": "seed",
    }
    options = [f"--{option} {parameters[name]}" for option, name in parameter_by_option.items()]
    if parameters["distribution"] == "zipf":
        options.append(f"--skewness {parameters['skewness']}")
    return " ".join(options)


def _load_errors(result: dict[str, Any], expected_count: int) -> list[str]:
    finished_count = (
        result["committed"] + result["reads"] + sum(result["aborted"].values()) + result["unknown"]
    )
    errors = []
    if finished_count != expected_count:
        errors.append(f"{finished_count:,} of {expected_count:,} operations ended")
    if result["unknown"]:
        errors.append(f"{result['unknown']} operations have an unknown outcome")
    if not result["conserved"]:
        errors.append("money was not counted" if result["conserved"] is None else "money was not conserved")
    if not result["replicas_agree"]:
        errors.append("replicas were not compared" if result["replicas_agree"] is None else "replicas differ")
    return errors

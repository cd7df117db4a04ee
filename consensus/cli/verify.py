"""Run a private bank of real processes under faults, and check the history of its clients."""

# The bank runs as real processes, together with its Django site. Some clients connect to the nodes, and
# others make payments through the site's REST API. Their requests and answers form the *history*, which is
# checked for anomalies such as a lost update.

import argparse
import json
import os
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from consensus.cli.common.command import (
    EXIT_FAILED,
    UsageError,
    print_json,
    require_writable,
    run,
    table_console,
)
from consensus.protocol.topology import Topology
from consensus.storage.breakable_files import NEMESIS_VARIABLE
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.ports import free_ports
from consensus.supervisor.temporary_bank import private_bank, to_stderr, topology_of
from consensus.verification.checker.history import collect, write
from consensus.verification.checker.judge import judge
from consensus.verification.checker.verdict import Anomaly
from consensus.verification.nemesis.faults import ALL_KINDS, KINDS, NETWORK
from consensus.verification.nemesis.network import NetworkError, enter_own_network
from consensus.verification.nemesis.outcome import RestCounters
from consensus.verification.nemesis.run import break_bank
from consensus.verification.nemesis.site import HOST, SiteProcess

ACCOUNTS: Final = 900
"""The number of accounts in the bank under test.

Most of them are there to make migrations large. Some are spares: after a payment with an unknown outcome, a
REST client switches to unused accounts, so that the checker can attribute each change of a balance to one
payment.
"""
BALANCE: Final = 1_000
DURATION_MAX_S: Final = 3_600
"""The longest run that ``--duration`` allows.

There is a limit because all requests and answers are kept in memory until they are checked.
"""
UNAVAILABLE_MS_MAX: Final = 1_500.0
"""Maximum time that a cluster with a healthy majority may be unavailable."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--duration", type=float, default=60.0, help="seconds under faults (60)")
    parser.add_argument(
        "--faults", default=",".join(KINDS), help=f"which kinds ({','.join(KINDS)}); also {NETWORK}"
    )
    parser.add_argument("--clients", type=int, default=12, help="operations in flight (12)")
    parser.add_argument("--seed", type=int, default=1, help="seed of faults and transfers (1)")
    parser.add_argument(
        "--history", metavar="FILE", default="", help="write the history, one JSON line per event"
    )
    parser.add_argument("--progress", action="store_true", help="faults as lines of JSON on stderr")
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Run the test.

    The exit status is 0 if there was no violation and no cluster was unavailable too long.
    """
    return run("verify", _main(options))


async def _main(options: dict[str, Any]) -> int:
    fault_kinds = tuple(kind for kind in options["faults"].split(",") if kind)
    unknown_kinds = sorted(set(fault_kinds) - set(ALL_KINDS))
    if unknown_kinds or not fault_kinds:
        raise UsageError(f"--faults: {', '.join(unknown_kinds) or 'none'}; there are {', '.join(ALL_KINDS)}")
    if not 1 <= options["duration"] <= DURATION_MAX_S:
        raise UsageError(f"--duration: must be 1 to {DURATION_MAX_S}, not {options['duration']:g}")
    if not 1 <= options["clients"] <= 200:
        raise UsageError(f"--clients: must be 1 to 200, not {options['clients']}")
    require_writable("--history", options["history"])

    if NETWORK in fault_kinds:
        try:
            enter_own_network()  # a new Linux network namespace, in which packets can be dropped
        except NetworkError as error:
            raise UsageError(str(error)) from error

    def on_fault(fault: dict[str, Any]) -> None:
        if options["progress"]:
            to_stderr(json.dumps({"fault": fault}))
        elif fault["phase"] == "begin":
            to_stderr(f"  {fault['at_s']:6.1f} s  {fault['kind']}: {fault['what']}")

    topology = topology_of(3, 3, ACCOUNTS, BALANCE)  # three clusters of three nodes
    async with _bank_with_site(topology) as (bank, site):
        outcome = await break_bank(
            bank, fault_kinds, options["duration"], options["clients"], options["seed"], on_fault, site
        )
    if options["history"]:
        write(Path(options["history"]), outcome.events)
    document = build_verdict_document(
        outcome.events,
        outcome.conserved,
        outcome.injected,
        outcome.unavailable_ms(),
        outcome.rest,
        outcome.after_restores,
    )
    document["leaders_hit"] = sum(fault.leader for fault in outcome.faults)  # faults aimed at a leader
    document["faults_at_once"] = outcome.faults_at_once
    document["commits"], document["commits_until_s"] = outcome.commits_over_time()
    if options["json"]:
        print_json(document)
    else:
        _print_summary(document)
    return 0 if document["verdict"] == "ok" and document["available"] else EXIT_FAILED


@asynccontextmanager
async def _bank_with_site(topology: Topology) -> AsyncIterator[tuple[LocalBank, SiteProcess]]:
    (port,) = free_ports(1)
    environment = {**os.environ, NEMESIS_VARIABLE: "1"}
    async with private_bank(
        topology, environment=environment, control_url=f"ws://{HOST}:{port}/ws/worker/"
    ) as bank:
        site = SiteProcess(bank, port)
        to_stderr("starting the site")
        try:
            await site.start()
            yield bank, site
        finally:
            await site.stop()


def build_verdict_document(
    events: list[Any],
    conserved: bool | None,
    injected: dict[str, int],
    unavailable_ms: dict[str, float],
    rest: RestCounters | None = None,
    after_restores: Sequence[Anomaly] = (),
) -> dict[str, Any]:
    rest = rest or RestCounters()
    history = collect(enumerate(events, 1))
    verdict = judge(history)
    verdict.anomalies.extend(after_restores)
    if conserved is None and verdict.ok and not rest.unfinished:
        raise TimeoutError("no verdict: the history has no anomaly, but the final audit could not be taken")
    anomalies = verdict.to_json()["anomalies"]
    longest_ms = max(unavailable_ms.values(), default=0.0)
    return {
        "verdict": "ok" if verdict.ok and conserved and not rest.unfinished else "violation",
        "operations": verdict.operations,
        "outcomes": verdict.outcomes,
        "acknowledged_lost": sum("lost" in anomaly["kind"] for anomaly in anomalies),
        "anomalies": anomalies,
        "conserved": conserved,
        "faults_injected": injected,
        "unavailable_ms_max": longest_ms,
        "unavailable_ms": unavailable_ms,
        "available": longest_ms <= UNAVAILABLE_MS_MAX,
        "rest": {
            "payments": rest.payments,
            "repeated": rest.repeated,  # requests that were sent again
            "followed": rest.followed,  # payments whose unknown outcome was polled
            "paid_twice": sum(anomaly["kind"] == "paid_twice" for anomaly in anomalies),
            "unfinished": rest.unfinished,
            "answers": {str(status) if status else "none": count for status, count in rest.answers.items()},
        },
    }


def _print_summary(document: dict[str, Any]) -> None:
    console = table_console()
    outcomes = ", ".join(f"{count:,} {name}" for name, count in sorted(document["outcomes"].items()))
    console.print(f"{document['verdict']}: {document['operations']:,} operations ({outcomes})")
    simplest_anomalies = sorted(document["anomalies"], key=lambda anomaly: len(anomaly["evidence"]))[:3]
    for anomaly in simplest_anomalies:
        console.print(f"{anomaly['kind']}: {anomaly['text']}")
        for line in anomaly["evidence"]:
            console.print(f"  {line}")
    rest_stats = document["rest"]
    answers = ", ".join(f"{count:,} × {status}" for status, count in rest_stats["answers"].items())
    console.print(
        f"over REST: {rest_stats['payments']:,} payments, {rest_stats['paid_twice']} of them paid twice, "
        f"{rest_stats['repeated']:,} requests repeated; answers: {answers}"
    )
    for text in rest_stats["unfinished"]:
        console.print(f"without a final answer: {text}")
    faults = ", ".join(f"{count} {kind}" for kind, count in document["faults_injected"].items())
    console.print(f"faults: {faults}; {document['leaders_hit']} of them hit a leader")
    console.print(f"{document['faults_at_once']} followed another without waiting for a commit")
    unavailable_times = ", ".join(f"{kind} {ms:,.0f} ms" for kind, ms in document["unavailable_ms"].items())
    console.print(f"longest silence with a healthy majority, by fault: {unavailable_times}")
    if not document["available"]:
        console.print(f"that is more than {UNAVAILABLE_MS_MAX:,.0f} ms")

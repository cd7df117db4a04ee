"""``manage.py maelstrom``: runs nodes that were written for Maelstrom, and judges their behavior.

Maelstrom is Jepsen's workbench for toy distributed systems. Its nodes are programs that exchange JSON
messages over standard input and output.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import re
import signal
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.cli.command import EXIT_FAILED, EXIT_USAGE, UsageError, print_json, run, table_console
from consensus.cli.judge_saving import PAGE_SUFFIX, WritePage
from consensus.cli.judged_program import memory_limit_gb, resolve_command
from consensus.course.judge.isolation import isolated, why_unavailable
from consensus.course.maelstrom.network import CONSTANT, EXPONENTIAL, UNIFORM, Conditions
from consensus.course.maelstrom.run import WORKLOADS, Plan, Result, run_plan
from consensus.course.maelstrom.topologies import TOPOLOGIES
from consensus.course.maelstrom.workloads.list_order import MODELS
from consensus.course.maelstrom.workloads.transactions import Transactions
from consensus.supervisor.temporary_bank import to_stderr
from consensus.trace.recorder import SEGMENT_SUFFIX

HELP: Final = "Run nodes that were written for Maelstrom, and judge them."
NODES_MAX: Final = 100
CLIENTS_MAX: Final = 1_000
PARTITION: Final = "partition"
_DAY_S: Final = 86_400
_CONCURRENCY: Final = re.compile(r"(\d+)(n?)", re.ASCII)
"""The value of ``--concurrency``: a number of clients, followed by ``n`` if the number is per node."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("workload", choices=WORKLOADS, help="the requests to send and the checks to run")
    parser.add_argument(
        "program", help="the program of a node, or a command in quotes ('java -jar node.jar')"
    )
    parser.add_argument("--node-count", type=int, default=5, metavar="N", help="nodes (5)")
    parser.add_argument(
        "--time-limit", type=float, default=10.0, metavar="SECONDS", help="load duration (10)"
    )
    parser.add_argument("--rate", type=float, default=5.0, help="total requests per second (5)")
    parser.add_argument(
        "--concurrency", default="1n", metavar="N", help="number of clients; 2n means two per node (1n)"
    )
    parser.add_argument(
        "--latency", type=float, default=0.0, metavar="MS", help="mean delay between nodes (0)"
    )
    parser.add_argument(
        "--latency-dist",
        choices=(CONSTANT, UNIFORM, EXPONENTIAL),
        default=CONSTANT,
        help="delay distribution",
    )
    parser.add_argument(
        "--loss", type=float, default=0.0, metavar="SHARE", help="message loss between nodes, 0 to 1 (0)"
    )
    parser.add_argument("--nemesis", choices=(PARTITION,), help="partition the network repeatedly")
    parser.add_argument(
        "--nemesis-interval",
        type=float,
        default=10.0,
        metavar="SECONDS",
        help="duration of a partition (10, and at most a quarter of the time limit)",
    )
    parser.add_argument(
        "--topology", choices=TOPOLOGIES, default="grid", help="layout suggested to broadcast nodes (grid)"
    )
    parser.add_argument(
        "--availability",
        metavar="SHARE",
        help="share of requests that must succeed: 0 to 1, or 'total' for all (default: not checked)",
    )
    parser.add_argument(
        "--consistency-models",
        choices=MODELS,
        default="strict-serializable",
        help="the consistency model that the workload txn-list-append must satisfy (strict-serializable)",
    )
    parser.add_argument(
        "--save", type=Path, metavar="FILE", help="write the messages as a recording and as a web page"
    )
    parser.add_argument("--logs", type=Path, metavar="FOLDER", help="where to store each node's stderr")
    parser.add_argument(
        "--log-stderr", action="store_true", help="print the standard error of the nodes, too"
    )
    parser.add_argument("--isolate", action="store_true", help="run nodes as another user, without a network")
    parser.add_argument(
        "--memory",
        type=float,
        metavar="GB",
        help="memory limit for all nodes together (three quarters of the free memory)",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any], data: Path, write_page: WritePage) -> int:
    """Run the command. Exit status 0 if the run passed, 1 if it failed, 2 if nothing could be judged.

    The nodes' logs are stored under the folder ``data``, unless ``--logs`` is given. For ``--save``,
    ``write_page`` turns the recording of the messages into a web page.
    """
    return run("maelstrom", _main(options, data, write_page))


async def _main(options: dict[str, Any], data_folder: Path, write_page: WritePage) -> int:
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    plan = _build_plan(options, data_folder)
    rng = random.Random()
    workload = WORKLOADS[plan.workload](rng, plan.clients)
    if isinstance(workload, Transactions):
        workload.model = MODELS[options["consistency_models"]]

    def on_log(node: str, line: str) -> None:
        if options["log_stderr"]:
            to_stderr(f"{node}: {line}")

    to_stderr(f"{plan.seconds:g} s of {plan.workload}; the logs of the nodes are in {plan.logs}")
    result, recording = await run_plan(plan, workload, rng, on_log)
    saved_files: list[Path] = []
    if recording is not None:
        saved_files = _save_paths(options["save"])
        recording_path, page_path = saved_files
        await asyncio.to_thread(recording.write, recording_path)
        await asyncio.to_thread(write_page, recording_path, page_path)
    if options["json"]:
        print_json(
            {"ok": result.ok, **msgspec.to_builtins(result), "files": [str(file) for file in saved_files]}
        )
    else:
        _print_result(result, saved_files)
    successful_requests = result.total("ok")
    if result.ok and not successful_requests:
        to_stderr("maelstrom: no request succeeded, so there is nothing to judge")
        return EXIT_USAGE
    return 0 if result.ok else EXIT_FAILED


def _print_result(result: Result, saved_files: list[Path]) -> None:
    console = table_console()
    verdict = "ok" if result.ok else "failed"
    nodes_text = f"{result.nodes} node{'s' if result.nodes > 1 else ''}"
    console.print(f"{verdict}: {result.workload} on {nodes_text}", markup=False)
    for kind, counts in result.counts.items():
        summary = ", ".join(f"{count:,} {name}" for name, count in counts.items() if count)
        console.print(f"  {kind}: {summary}", markup=False)
    for name, text in result.figures.items():
        console.print(f"  {name}: {text}", markup=False)
    for remark in result.remarks:
        console.print(f"  remark: {remark}", markup=False)
    for file in saved_files:
        console.print(f"  saved: {file}", markup=False)
    if result.failure:
        console.print(result.failure, markup=False)
    anomaly_counts = dict(result.found)  # the number of anomalies of each kind
    for anomaly in result.anomalies:
        # Only the first anomaly of each kind shows the count.
        count = anomaly_counts.pop(anomaly.kind, 0)
        count_suffix = f" ({count:,} of this kind)" if count > 1 else ""
        console.print(f"{anomaly.kind}: {anomaly.text}{count_suffix}", markup=False)
        for line in anomaly.evidence:
            console.print(f"  {line}", markup=False)


def _save_paths(file: Path) -> list[Path]:
    """The files that ``--save`` writes: the recording and the page."""
    name = file.name.removesuffix(PAGE_SUFFIX).removesuffix(SEGMENT_SUFFIX)
    return [file.with_name(f"{name}{SEGMENT_SUFFIX}"), file.with_name(f"{name}{PAGE_SUFFIX}")]


def _build_plan(options: dict[str, Any], data_folder: Path) -> Plan:
    """Build the plan for a run from the options.

    Raises:
        UsageError: an option is out of range.
    """
    nodes = _require_in_range("--node-count", options["node_count"], 1, NODES_MAX)
    if options["nemesis"] and nodes < 2:
        raise UsageError("--nemesis partition: needs at least 2 nodes")
    if options["save"] is not None and not options["save"].parent.is_dir():
        raise UsageError(f"--save: there is no folder {options['save'].parent}")
    memory_gb = options["memory"]
    if memory_gb is None:
        memory_gb = memory_limit_gb()
    network_conditions = Conditions(
        _require_in_range("--latency", options["latency"], 0, 60_000),
        options["latency_dist"],
        _require_in_range("--loss", options["loss"], 0, 1),
    )
    nemesis_interval_s = _require_in_range("--nemesis-interval", options["nemesis_interval"], 0.1, _DAY_S)
    return Plan(
        workload=options["workload"],
        command=_node_command(options),
        logs=options["logs"] or data_folder / "logs" / "maelstrom",
        nodes=nodes,
        clients=_parse_client_count(options["concurrency"], nodes),
        seconds=_require_in_range("--time-limit", options["time_limit"], 0.1, _DAY_S),
        rate=_require_in_range("--rate", options["rate"], 0, 100_000),
        conditions=network_conditions,
        partition_s=nemesis_interval_s if options["nemesis"] else 0.0,
        topology=options["topology"],
        availability=_parse_availability(options["availability"]),
        memory_gb=_require_in_range("--memory", memory_gb, 0.01, 1e6),
        recorded=options["save"] is not None,
    )


def _node_command(options: dict[str, Any]) -> list[str]:
    command = resolve_command(options["program"])
    if not options["isolate"]:
        return command
    isolation_error = why_unavailable()
    if isolation_error:
        raise UsageError(f"--isolate: {isolation_error}")
    return isolated(command, Path.cwd())


def _require_in_range(option: str, value: Any, minimum: float, maximum: float) -> Any:
    if not minimum <= value <= maximum:
        raise UsageError(f"{option}: must be from {minimum:g} to {maximum:g}, not {value:g}")
    return value


def _parse_client_count(text: str, nodes: int) -> int:
    match = _CONCURRENCY.fullmatch(text)
    if match is None:
        raise UsageError(f"--concurrency: {text} is neither a number nor a per-node count such as 2n")
    count, is_per_node = int(match[1]), bool(match[2])
    clients: int = _require_in_range("--concurrency", count * nodes if is_per_node else count, 1, CLIENTS_MAX)
    return clients


def _parse_availability(text: str | None) -> float | None:
    if text is None:
        return None
    try:
        share: float = _require_in_range("--availability", 1.0 if text == "total" else float(text), 0, 1)
    except ValueError:
        raise UsageError(f"--availability: {text} is neither a number nor total") from None
    return share

"""Run nodes that were written for Maelstrom, and judge them."""

import argparse
import asyncio
import contextlib
import random
import re
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.cli.common.command import (
    EXIT_FAILED,
    EXIT_USAGE,
    UsageError,
    print_json,
    require_writable,
    run,
    table_console,
    until_sigterm,
)
from consensus.cli.common.judged_program import (
    PAGE_SUFFIX,
    WritePage,
    memory_limit_gb,
    own_files,
    resolve_command,
)
from consensus.course.judge.isolation import SandboxError, sandbox, why_unavailable
from consensus.course.maelstrom.nemesis import FAULTS, PARTITION
from consensus.course.maelstrom.network import CONSTANT, DELAYS, TOPOLOGIES, Conditions, Message
from consensus.course.maelstrom.run import WORKLOADS, Plan, run_plan
from consensus.course.maelstrom.services import services
from consensus.course.maelstrom.verdict import Result
from consensus.course.maelstrom.workloads.base import DEFAULTS, Options
from consensus.course.maelstrom.workloads.list_order import MODELS
from consensus.course.maelstrom.workloads.transactions import Transactions
from consensus.supervisor.temporary_bank import to_stderr
from consensus.trace.recorder import SEGMENT_SUFFIX
from consensus.wording import counted

NODES_MAX: Final = 100
CLIENTS_MAX: Final = 1_000
TEST: Final = "test"
"""The first argument in Maelstrom's own syntax (``test -w echo --bin …``), which is accepted here too."""
EXIT_STATUSES: Final = {"ok": 0, "failed": EXIT_FAILED, "unknown": EXIT_USAGE}
UNSUPPORTED_COMMANDS: Final = {
    "serve": "add --save FILE to a test, and open the page that it writes",
    "demo": "no nodes come with this command; name one with test --bin",
    "doc": "the workloads are described in docs/reference/maelstrom.md",
    "analyze": "no history is stored; run the test again",
}
UNSUPPORTED_OPTIONS: Final = {
    ("--node", "-n", "--nodes-file"): "use --nodes n1,n2 or --node-count 2",
    ("--logging-json",): "use --json",
    ("--leave-db-running",): "nodes end with the run; look at their logs, or use --save",
    ("--username", "--password", "--no-ssh", "--ssh-private-key", "--strict-host-key-checking"): (
        "leave it out; the nodes run on this machine"
    ),
}
_NODE_NAME: Final = re.compile(r"(?!c\d+$)\w[\w.-]{0,63}", re.ASCII)
"""The valid names of nodes.

A name must be usable as the name of the node's log file, and must differ from the clients' names c1, c2 and
so on.
"""
_DAY_S: Final = 86_400
_CONCURRENCY: Final = re.compile(r"(\d+)(n?)", re.ASCII)
"""The value of ``--concurrency``: a number of clients, followed by ``n`` if the number is per node."""


class _ListOf:
    def __init__(self, choices: Iterable[str]) -> None:
        self._choices = tuple(choices)

    def __iter__(self) -> Iterator[str]:
        return iter(self._choices)

    def __contains__(self, text: str) -> bool:
        return all(item in self._choices for item in _split(text))


def _split(text: str) -> list[str]:
    return [item.strip() for item in text.split(",")]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = (
        "%(prog)s test -w WORKLOAD --bin PROGRAM [OPTIONS]\n       %(prog)s WORKLOAD PROGRAM [OPTIONS]"
    )
    parser.add_argument(
        "workload",
        choices=[TEST, *WORKLOADS, *UNSUPPORTED_COMMANDS],
        metavar="WORKLOAD",
        help=f"the requests to send and the checks to run: {', '.join(WORKLOADS)}",
    )
    # With nargs "?" or "*", argparse would not accept these after an option.
    parser.add_argument(
        "program",
        metavar="PROGRAM",
        help="the program of a node, or a command in quotes ('java -jar node.jar')",
    ).required = False
    parser.add_argument("arguments", nargs="+", default=[], help="passed on to the program").required = False
    parser.add_argument(
        "-w",
        "--workload",
        dest="test_workload",
        choices=WORKLOADS,
        metavar="WORKLOAD",
        help="after test (lin-kv)",
    )
    parser.add_argument("--bin", metavar="PROGRAM", help="after test")
    parser.add_argument("--node-count", type=int, metavar="N", help="nodes, named from n0 on (5)")
    parser.add_argument("--nodes", metavar="NAMES", help="the names of the nodes, as in n1,n2,n3")
    parser.add_argument(
        "--time-limit", type=float, metavar="SECONDS", help="load duration (10; after test, 60)"
    )
    parser.add_argument(
        "--recovery-time",
        type=float,
        metavar="SECONDS",
        help="wait before the final reads (10, plus 20 times the latency)",
    )
    parser.add_argument(
        "--test-count",
        type=int,
        default=1,
        metavar="N",
        help="runs; stops at the first that does not pass (1)",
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
        choices=tuple(DELAYS),
        default=CONSTANT,
        help="delay distribution",
    )
    parser.add_argument(
        "--loss", type=float, default=0.0, metavar="SHARE", help="message loss between nodes, 0 to 1 (0)"
    )
    parser.add_argument("--nemesis", choices=_ListOf(FAULTS), help="faults to inject, separated by commas")
    # Challenge 6c of Gossip Glomers is published with an en dash.
    parser.prefix_chars += "–"
    parser.add_argument("–-nemesis", dest="nemesis", choices=_ListOf(FAULTS), help=argparse.SUPPRESS)
    parser.add_argument(
        "--nemesis-interval",
        type=float,
        default=10.0,
        metavar="SECONDS",
        help="duration of a fault (10, and at most a quarter of the time limit)",
    )
    parser.add_argument(
        "--topology", choices=TOPOLOGIES, default="grid", help="layout suggested to broadcast nodes (grid)"
    )
    parser.add_argument(
        "--availability",
        metavar="SHARE",
        help="share of requests that must succeed: 0 to 1, or 'total' for all (not checked; for echo, total)",
    )
    parser.add_argument(
        "--consistency-models",
        choices=_ListOf(MODELS),
        default="strict-serializable",
        help="what transactions must satisfy (strict-serializable)",
    )
    for flag, default, meaning in (
        ("--key-count", DEFAULTS.key_count, "keys in use at a time, for transactions and kafka"),
        ("--max-writes-per-key", DEFAULTS.max_writes_per_key, "writes after which a key is replaced"),
        ("--max-txn-length", DEFAULTS.max_txn_length, "steps in a transaction"),
    ):
        parser.add_argument(flag, type=int, default=default, metavar="N", help=f"{meaning} ({default})")
    parser.add_argument(
        "--save", type=Path, metavar="FILE", help="write the messages as a recording and as a web page"
    )
    parser.add_argument("--logs", type=Path, metavar="FOLDER", help="where to store each node's stderr")
    parser.add_argument(
        "--log-stderr", action="store_true", help="print the standard error of the nodes, too"
    )
    parser.add_argument("--log-net-send", action="store_true", help="print each message as it is sent")
    parser.add_argument("--log-net-recv", action="store_true", help="print each message as it arrives")
    parser.add_argument("--isolate", action="store_true", help="run nodes as another user, without a network")
    parser.add_argument(
        "--memory",
        type=float,
        metavar="GB",
        help="memory limit for all nodes together (three quarters of the free memory)",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    for flags, remedy in UNSUPPORTED_OPTIONS.items():
        for flag in flags:
            refusal = f"{flag} is not supported: {remedy}"
            parser.add_argument(flag, nargs="?", action=_Refuse, const=refusal, help=argparse.SUPPRESS)


class _Refuse(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: Any, **__: Any) -> None:
        parser.error(self.const)


def main(options: dict[str, Any], data: Path, write_page: WritePage) -> int:
    """Run and judge the nodes. The exit status is 0 for a pass, 1 for a failure, and 2 for no verdict."""
    return run("maelstrom", until_sigterm(_main(options, data, write_page)))


async def _main(options: dict[str, Any], data_folder: Path, write_page: WritePage) -> int:
    plan = _build_plan(options, data_folder)
    with _isolated(plan) if options["isolate"] else contextlib.nullcontext(plan) as plan:
        return await _test(plan, options, write_page)


async def _test(plan: Plan, options: dict[str, Any], write_page: WritePage) -> int:
    workload_options = Options(
        _require_in_range("--key-count", options["key_count"], 1, 10_000),
        _require_in_range("--max-txn-length", options["max_txn_length"], 1, 1_000),
        _require_in_range("--max-writes-per-key", options["max_writes_per_key"], 1, 1e12),
        plan.conditions.latency_ms,
    )
    test_count = _require_in_range("--test-count", options["test_count"], 1, 1e6)
    strongest_model = next(name for name in MODELS if name in _split(options["consistency_models"]))
    try:
        plan.logs.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise UsageError(f"--logs: {plan.logs}: {error.strerror}") from error
    require_writable("--logs", plan.logs / f"{plan.names[0]}.log")

    def on_log(node: str, line: str) -> None:
        if options["log_stderr"]:
            to_stderr(f"{node}: {line}")

    def on_message(event: str, message: Message) -> None:
        if options[f"log_net_{event}"]:
            to_stderr(f"{event} {message.src} → {message.dest}: {bytes(message.body).decode()}")

    for number in range(1, test_count + 1):
        rng = random.Random()
        workload = WORKLOADS[plan.workload](rng, plan.clients, workload_options)
        if isinstance(workload, Transactions):
            workload.model = MODELS[strongest_model]
        which = f"run {number} of {test_count}: " if test_count > 1 else ""
        to_stderr(f"{which}{plan.seconds:g} s of {plan.workload}; the logs of the nodes are in {plan.logs}")
        result, recording = await run_plan(plan, workload, rng, on_log, on_message)
        if not result.ok or number == test_count:
            break
        if not options["json"]:
            _print_result(result, [])
    saved_files: list[Path] = []
    if recording is not None:
        saved_files = _save_paths(options["save"])
        recording_path, page_path = saved_files
        await asyncio.to_thread(recording.write, recording_path)
        await asyncio.to_thread(write_page, recording_path, page_path)
    if options["json"]:
        files = [str(file) for file in saved_files]
        summary = {"ok": result.ok, "verdict": result.verdict, "runs": number}
        print_json({**summary, **msgspec.to_builtins(result), "files": files})
    else:
        _print_result(result, saved_files)
    return EXIT_STATUSES[result.verdict]


def _print_result(result: Result, saved_files: list[Path]) -> None:
    say = partial(table_console().print, markup=False)
    verdict = "no verdict" if result.verdict == "unknown" else result.verdict
    say(f"{verdict}: {result.workload} on {counted(result.nodes, 'node')}")
    for kind, counts in result.counts.items():
        summary = ", ".join(f"{count:,} {name}" for name, count in counts.items() if count)
        say(f"  {kind}: {summary}")
    for name, text in result.figures.items():
        say(f"  {name}: {text}")
    for remark in result.remarks:
        say(f"  remark: {remark}")
    for file in saved_files:
        say(f"  saved: {file}")
    for doubt in result.doubts:
        say(f"not judged: {doubt}")
    if result.failure:
        say(result.failure)
    anomaly_counts = dict(result.found)  # the number of anomalies of each kind
    for anomaly in result.anomalies:
        # Only the first anomaly of each kind shows the count.
        count = anomaly_counts.pop(anomaly.kind, 0)
        count_suffix = f" ({count:,} of this kind)" if count > 1 else ""
        say(f"{anomaly.kind}: {anomaly.text}{count_suffix}")
        for line in anomaly.evidence:
            say(f"  {line}")


def _save_paths(file: Path) -> list[Path]:
    if not file.name:
        raise UsageError(f"--save: {file} is a folder")
    name = file.name.removesuffix(PAGE_SUFFIX).removesuffix(SEGMENT_SUFFIX)
    return [file.with_name(f"{name}{SEGMENT_SUFFIX}"), file.with_name(f"{name}{PAGE_SUFFIX}")]


def _build_plan(options: dict[str, Any], data_folder: Path) -> Plan:
    is_test_form = options["workload"] == TEST
    workload, command = _workload_and_command(options)
    names = _node_names(options)
    nodes = len(names)
    faults = _split(options["nemesis"]) if options["nemesis"] else []
    if PARTITION in faults and nodes < 2:
        raise UsageError("--nemesis partition: needs at least 2 nodes")
    seconds, recovery_s = options["time_limit"], options["recovery_time"]
    if seconds is None:
        seconds = 60.0 if is_test_form else 10.0
    if options["save"] is not None:
        for file in _save_paths(options["save"]):
            require_writable("--save", file, command[0])
    memory_gb = memory_limit_gb() if options["memory"] is None else options["memory"]
    network_conditions = Conditions(
        _require_in_range("--latency", options["latency"], 0, 60_000),
        options["latency_dist"],
        _require_in_range("--loss", options["loss"], 0, 1),
    )
    nemesis_interval_s = _require_in_range("--nemesis-interval", options["nemesis_interval"], 0.1, _DAY_S)
    return Plan(
        workload=workload,
        command=command,
        logs=options["logs"] or data_folder / "logs" / "maelstrom",
        nodes=nodes,
        clients=_parse_client_count(options["concurrency"], nodes),
        seconds=_require_in_range("--time-limit", seconds, 0.1, _DAY_S),
        rate=_require_in_range("--rate", options["rate"], 0, 100_000),
        conditions=network_conditions,
        partition_s=nemesis_interval_s if options["nemesis"] else 0.0,
        topology=options["topology"],
        availability=_parse_availability(options["availability"]),
        memory_gb=_require_in_range("--memory", memory_gb, 0.01, 1e6),
        recorded=options["save"] is not None,
        faults=faults,
        names=names,
        recovery_s=recovery_s and _require_in_range("--recovery-time", recovery_s, 0, _DAY_S),
    )


def _workload_and_command(options: dict[str, Any]) -> tuple[str, list[str]]:
    first_word = options["workload"]
    words = [] if options["program"] is None else [options["program"], *options["arguments"]]
    if first_word in UNSUPPORTED_COMMANDS:
        raise UsageError(f"{first_word} is not supported: {UNSUPPORTED_COMMANDS[first_word]}")
    if first_word == TEST:
        if options["bin"] is None:
            raise UsageError("--bin: name the program of a node, as in: test -w echo --bin ./node.py")
        return options["test_workload"] or "lin-kv", [*resolve_command(options["bin"]), *words]
    if options["bin"] or options["test_workload"]:
        raise UsageError(f"--bin and -w belong after test, as in: test -w {first_word} --bin ./node.py")
    if not words:
        raise UsageError(f"the program is missing; name it as in: {first_word} ./node.py")
    return first_word, [*resolve_command(words[0]), *words[1:]]


def _node_names(options: dict[str, Any]) -> list[str]:
    """The names of the nodes to run. As in Maelstrom, ``--node-count`` overrides ``--nodes``.

    Without either there are five nodes: n1 to n5 in Maelstrom's ``test`` syntax, and otherwise n0 to n4.
    """
    if options["node_count"] is not None:
        count = _require_in_range("--node-count", options["node_count"], 1, NODES_MAX)
        return [f"n{index}" for index in range(count)]
    if options["nodes"] is None:
        first = 1 if options["workload"] == TEST else 0
        return [f"n{index}" for index in range(first, first + 5)]
    names = _split(options["nodes"])
    _require_in_range("--nodes", len(names), 1, NODES_MAX)
    taken = set(services(random.Random()))
    for name in names:
        if name in taken or not _NODE_NAME.fullmatch(name):
            raise UsageError(f"--nodes: {name!r} is taken or is no name; use names such as n1,n2,n3")
        taken.add(name)
    return names


@contextlib.contextmanager
def _isolated(plan: Plan) -> Iterator[Plan]:
    if isolation_error := why_unavailable():
        raise UsageError(f"--isolate: {isolation_error}")
    try:
        with sandbox(plan.command, own_files(list(plan.command))) as command:
            yield msgspec.structs.replace(plan, command=command)
    except SandboxError as error:
        raise UsageError(f"--isolate: {error}") from error


def _require_in_range[Number: float](option: str, value: Number, minimum: float, maximum: float) -> Number:
    if not minimum <= value <= maximum:
        raise UsageError(f"{option}: must be from {minimum:g} to {maximum:g}, not {value:g}")
    return value


def _parse_client_count(text: str, nodes: int) -> int:
    match = _CONCURRENCY.fullmatch(text)
    if match is None:
        raise UsageError(f"--concurrency: {text} is neither a number nor a per-node count such as 2n")
    count, is_per_node = int(match[1]), bool(match[2])
    return _require_in_range("--concurrency", count * nodes if is_per_node else count, 1, CLIENTS_MAX)


def _parse_availability(text: str | None) -> float | None:
    if text is None:
        return None
    try:
        return _require_in_range("--availability", 1.0 if text == "total" else float(text), 0, 1)
    except ValueError:
        raise UsageError(f"--availability: {text} is neither a number nor total") from None

"""Run a scenario on a private bank of real processes.

Without a name, list the scenarios.
"""

import argparse
import asyncio
import contextlib
import json
import math
import os
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import msgspec

from consensus.cli.common.command import (
    EXIT_FAILED,
    HISTORY_ENDS,
    UsageError,
    naming_bank,
    print_json,
    require_writable,
    run,
    table_console,
)
from consensus.cli.common.target_bank import running_bank
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import SiteBackend, site_backend
from consensus.client.admin_client import AdminClient
from consensus.client.rest import SCENARIO_HEADER
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.redistribution.reshard import Reshard, reshard
from consensus.scenarios.checking import CLUSTERS, NODES_PER_CLUSTER, misfit
from consensus.scenarios.questions import Answer
from consensus.scenarios.recording import BankRecording
from consensus.scenarios.runner import RESULT_PREFIX, Done, Guide, NodesSnapshot, Report, WaitingStep, play
from consensus.scenarios.scenario import read, scenarios
from consensus.scenarios.steps import Scenario, ScenarioError, Step
from consensus.scenarios.target_bank import TargetBank, private_target
from consensus.supervisor.experiment_lock import claimed
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.launcher import StartError
from consensus.supervisor.temporary_bank import private_bank, to_stderr, topology_of

SUFFIXES: Final = (".yaml", ".yml")

POLL_S = 0.2
READY_TIMEOUT_S = 30.0

LINE_BYTES_MAX: Final = 1 << 16


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "name",
        nargs="?",
        default="",
        help="a scenario, or the path of a YAML file; without a name: list all",
    )
    parser.add_argument(
        "--bank",
        "--data-dir",
        default="",
        metavar="DIR",
        help="reset the bank in this data folder, which discards its history, and run the scenario on it",
    )
    parser.add_argument("--site", default="", help="likewise, on the live bank of the site at this address")
    parser.add_argument(
        "--token", default="", help="token of the site (PAXOS_BANK_TOKEN, or ?token= in the address)"
    )
    parser.add_argument("--pause", type=float, default=0.0, metavar="S", help="seconds between steps (0)")
    parser.add_argument(
        "--steps",
        nargs="?",
        type=float,
        const=math.inf,
        default=0.0,
        metavar="S",
        help="before each step, show its quiz question and wait for a line of input; after S seconds "
        "without input, the remaining steps run without waiting",
    )
    parser.add_argument(
        "--trace",
        default="",
        metavar="FILE",
        help="record the private bank's events into this file",
    )
    parser.add_argument("--progress", action="store_true", help="write each step as a line of JSON on stderr")
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Run the scenario. The exit status is 0 if all steps and final checks had the expected results."""
    return run("scenario", _main(options))


async def _main(options: dict[str, Any]) -> int:
    builtin_scenarios = scenarios()
    name = options["name"]
    if not name:
        _print_scenario_list(options["json"])
        return 0
    require_writable("--trace", options["trace"], name)
    if options["site"]:
        report = await _run_via_site(name, options)
    elif name in builtin_scenarios:
        report = await _run_locally(name, builtin_scenarios[name], options)
    else:
        path = Path(name)
        scenario = _read_scenario_file(path, list(builtin_scenarios))
        report = await _run_locally(path.stem, scenario, options)
    if options["json"]:
        print_json(msgspec.to_builtins(report))
    else:
        _print_report(report)
    return 0 if report.ok else EXIT_FAILED


def _read_scenario_file(path: Path, builtin_names: list[str]) -> Scenario:
    if path.suffix not in SUFFIXES and not path.is_file():
        raise UsageError(
            f"there is no scenario {path.name!r}; there are {', '.join(builtin_names)}, or a file (.yaml)"
        )
    try:
        return read(path)
    except (ScenarioError, OSError) as error:
        raise UsageError(str(error)) from error


def _make_guide(options: dict[str, Any]) -> Guide | None:
    if not options["steps"]:
        return None
    # The value of --steps is the timeout for each line of input; it is infinite if the option has no value.
    timeout_s = None if math.isinf(options["steps"]) else options["steps"]
    input_lines = LineReader(timeout_s, options["pause"])
    return ProgressGuide(input_lines) if options["progress"] else TerminalGuide(input_lines)


async def _run_locally(name: str, scenario: Scenario, options: dict[str, Any]) -> Report:
    recording: BankRecording | None = None

    def on_done(finished_step: Done) -> None:
        if recording:
            recording.add_event("mark", n=0, text=f"{RESULT_PREFIX}{finished_step.told}")
        if options["progress"]:
            _write_json_line(step=finished_step)
        elif not options["json"]:
            prefix = " " if finished_step.ok else "!"
            to_stderr(f"{prefix} {finished_step.caption}\n    {finished_step.told}")
            if finished_step.why:
                to_stderr(f"    {finished_step.why}")

    def on_begin(step: Step, at_us: int) -> None:
        if recording:
            recording.add_event("mark", n=0, text=step.caption)
        if options["progress"]:
            _write_json_line(begins=step.caption, at_us=at_us)

    def on_progress(text: str) -> None:
        if options["progress"]:
            _write_json_line(doing=text)

    def on_prepare(text: str) -> None:
        if options["progress"]:
            _write_json_line(prepares=text)
        elif not options["json"]:
            to_stderr(text)

    guide = _make_guide(options)
    target: TargetBank
    async with contextlib.AsyncExitStack() as stack:
        if options["bank"]:
            target = await stack.enter_async_context(_reset_live_bank(name, scenario, options, on_prepare))
        else:
            topology = topology_of(CLUSTERS, NODES_PER_CLUSTER, scenario.accounts, scenario.balance)
            on_prepare(f"A bank of {CLUSTERS * NODES_PER_CLUSTER} processes starts. This takes some seconds.")
            bank = await stack.enter_async_context(private_bank(topology, on_prepare))
            target = await stack.enter_async_context(private_target(bank))
            if options["trace"]:
                recording = BankRecording(
                    bank.topology, bank.secret, Path(options["trace"]), f"scenario-{name}"
                )
                await stack.enter_async_context(recording)
        return await play(name, scenario, target, on_done, on_begin, options["pause"], guide, on_progress)


@asynccontextmanager
async def _reset_live_bank(
    name: str, scenario: Scenario, options: dict[str, Any], on_prepare: Callable[[str], None]
) -> AsyncIterator[SiteTarget]:
    topology, secret = running_bank(options["bank"])
    if misfit_reason := misfit(scenario, topology):
        raise UsageError(f"--bank: {misfit_reason}")
    _announce_reset(options)
    folder = DataFolder(options["bank"])
    lock_info = {"what": "scenario", "title": f"The scenario {name} (process {os.getpid()})"}
    try:
        async with (
            claimed(folder.path, lock_info, to_stderr),
            site_target(folder, topology, secret, scenario.title) as target,
        ):
            on_prepare(f"The bank is reset to {scenario.balance} on each account. This takes some seconds.")
            await target.begin()
            yield target
    except BackendError as error:
        raise StartError(f"the site: {error}") from error


def _announce_reset(options: dict[str, Any]) -> None:
    if not options["progress"]:  # there, a program reads each line as JSON
        to_stderr(naming_bank(HISTORY_ENDS, options))


async def _run_via_site(name: str, options: dict[str, Any]) -> Report:
    try:
        site = site_backend(options)
        _announce_reset(options)
        # The REST API calls the live bank "shown", and the job that runs the scenario a "verdict".
        job = await site.post("scenarios/", {"name": name, "bank": "shown"})
        job = await site.follow("verdicts", job, poll_s=0.5)
    except BackendError as error:
        raise UsageError(f"--site: {error}") from error
    if job["result"] is None:
        raise StartError(f"verdict {job['id']} is {job['status']}: {job['error'] or 'no result'}")
    return msgspec.convert(job["result"], Report)


def _print_scenario_list(as_json: bool) -> None:
    builtin_scenarios = scenarios()
    if as_json:
        entries = [
            {"name": name, "title": scenario.title, "about": scenario.about}
            for name, scenario in builtin_scenarios.items()
        ]
        print_json({"scenarios": entries})
        return
    console = table_console()
    for name, scenario in builtin_scenarios.items():
        console.print(f"{name:20} {scenario.about}")


def _print_report(report: Report) -> None:
    console = table_console()
    for check in report.proof:  # the checks that ran after the last step
        console.print(f"{'ok' if check['ok'] else 'NOT OK':7} {check['name']}: {check['found']}")
    if report.ok:
        console.print(f"{report.title}: all results as expected. Next: scenario {report.next}")
    else:
        console.print(f"{report.title}: NOT all results as expected")


class SiteTarget:
    """The live bank as the target of a scenario.

    Faults are injected through the site's REST API, so they appear on its pages and in its action log, with
    ``title`` as their origin.
    """

    def __init__(
        self, topology: Topology, secret: str, site: SiteBackend, fleet: AdminClient, title: str = ""
    ) -> None:
        self.topology = topology
        self.secret = secret
        self._site = site
        self._headers = {SCENARIO_HEADER: quote(title)} if title else {}
        self._admin = fleet
        self._faulty_links: dict[tuple[NodeId, NodeId], None] = {}  # used as an ordered set
        self._killed_nodes: set[NodeId] = set()

    async def begin(self) -> None:
        await self._site.post("faults/heal/", headers=self._headers)
        await self.wait_ready(READY_TIMEOUT_S)
        await self._site.post("reset/", headers=self._headers)
        await self.wait_ready(READY_TIMEOUT_S)

    async def act(self, node: NodeId, what: str) -> None:
        await self._site.post(f"nodes/{node}/{what}/", headers=self._headers)
        if what == "kill":
            self._killed_nodes.add(node)
        elif what == "restart":
            self._killed_nodes.discard(node)

    async def link(self, source: NodeId, target: NodeId, **fault: Any) -> None:
        await self._site.post("links/", {"from": source, "to": target, **fault}, self._headers)
        self._faulty_links[source, target] = None

    async def heal(self) -> None:
        """Clear the link faults. Nodes that are down stay down until a scenario step brings them back."""
        for source, target in self._faulty_links:
            # Skip a source node that is killed or does not answer, because a request to it would time out.
            # A killed node loses its link faults anyway when it restarts.
            if source not in self._killed_nodes and await self._admin.ask_one(source, "status") is not None:
                healthy_link = {"from": source, "to": target}  # naming no fault clears the link
                await self._site.post("links/", healthy_link, self._headers)
        self._faulty_links.clear()

    async def wait_ready(self, timeout_s: float) -> None:
        async with asyncio.timeout(timeout_s):
            while True:
                with contextlib.suppress(BackendError):  # 503: a cluster has no leader yet
                    await self._site.get_json("health/ready/")
                    return
                await asyncio.sleep(POLL_S)

    async def reshard(self, on_progress: Callable[[str], None] = lambda text: None) -> Reshard:
        return await reshard(self._admin, on_progress=on_progress)


@asynccontextmanager
async def site_target(
    folder: DataFolder, topology: Topology, secret: str, title: str = ""
) -> AsyncIterator[SiteTarget]:
    url = folder.url_path.read_text(encoding="ascii").strip()  # the URL includes the token
    async with AdminClient(topology, secret) as admin:
        yield SiteTarget(topology, secret, SiteBackend(url, token=""), admin, title)


class LineReader:
    """Reads lines from standard input until it ends, or a line takes longer than ``patience_s``.

    From then on, each call only pauses for ``pause_s``. The lines are read in a thread, because the event
    loop cannot poll a regular file, and would leave a terminal in non-blocking mode.
    """

    def __init__(self, patience_s: float | None, pause_s: float = 0.0, source: int = 0) -> None:
        self._timeout_s = patience_s
        self._pause_s = pause_s
        self._source = source
        self._input_ended = False

    async def next(self) -> str:
        if self._input_ended:
            await asyncio.sleep(self._pause_s)
            return ""
        reading: Future[bytes] = Future()
        reading.set_running_or_notify_cancel()  # so that a timeout cannot cancel it under the thread
        # A daemon thread, so that a blocked read does not keep the process from exiting.
        threading.Thread(target=lambda: reading.set_result(self._read_line()), daemon=True).start()
        try:
            line = await asyncio.wait_for(asyncio.wrap_future(reading), self._timeout_s)
        except TimeoutError:
            line = b""
        self._input_ended = not line
        return line.decode("utf-8", "replace").strip()

    def _read_line(self) -> bytes:
        with contextlib.suppress(OSError), open(self._source, "rb", buffering=0, closefd=False) as file:
            return file.readline(LINE_BYTES_MAX)
        return b""


class ProgressGuide:
    """Guides another program, such as the site, through a scenario by writing lines of JSON on stderr.

    The key of a line says what it holds: ``looked`` is a snapshot of the nodes, ``waits`` is the step that
    waits to be started, and ``answer`` is the correct answer to a step's question.
    """

    def __init__(self, lines: LineReader) -> None:
        self._lines = lines

    def show_nodes(self, look: NodesSnapshot) -> None:
        _write_json_line(looked=look)

    async def wait(self, wait: WaitingStep) -> None:
        _write_json_line(waits=wait)
        await self._lines.next()

    def show_answer(self, answer: Answer) -> None:
        _write_json_line(answer=answer)


class TerminalGuide:
    def __init__(self, lines: LineReader) -> None:
        self._lines = lines
        self._user_answer = ""

    def show_nodes(self, look: NodesSnapshot) -> None:
        for account, balance_by_node in look.balances.items():
            balances = ", ".join(f"n{node} {balance}" for node, balance in sorted(balance_by_node.items()))
            to_stderr(f"    account {account}: {balances}")

    async def wait(self, wait: WaitingStep) -> None:
        to_stderr(f"\n{wait.caption}")
        quiz = wait.asked
        if quiz is not None:
            to_stderr(f"  ? {quiz.question}")
            for choice in quiz.choices:
                label = "" if choice.label == choice.value else f": {choice.label}"
                to_stderr(f"      {choice.value}{label}")
        to_stderr("  Enter your answer, or nothing, to run the step." if quiz else "  Press Enter.")
        self._user_answer = await self._lines.next()

    def show_answer(self, answer: Answer) -> None:
        if self._user_answer:
            is_correct = self._user_answer.casefold() == answer.truth.casefold()
            to_stderr(f"  {'Right' if is_correct else 'No'}: {answer.label}. {answer.reason}")
        else:
            to_stderr(f"  {answer.question} {answer.label}. {answer.reason}")


def _write_json_line(**fields: Any) -> None:
    to_stderr(json.dumps(msgspec.to_builtins(fields, str_keys=True)))

"""``manage.py scenario NAME``: runs a scenario on a temporary bank or on the live bank."""

from __future__ import annotations

import argparse
import asyncio
import json
import math
import os
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.cli.bench_command import running_bank
from consensus.cli.command import EXIT_FAILED, UsageError, print_json, require_writable, run, table_console
from consensus.cli.scenario_guide import LineReader, ProgressGuide, TerminalGuide
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import TOKEN_VARIABLE, SiteBackend
from consensus.cli.site_target import site_target
from consensus.scenarios.fitting import CLUSTERS, NODES_PER_CLUSTER, misfit
from consensus.scenarios.recording import BankRecording
from consensus.scenarios.runner import RESULT_PREFIX, Done, Guide, Report, play
from consensus.scenarios.scenario import Scenario, ScenarioError, Step, read, scenarios
from consensus.scenarios.target_bank import private_target
from consensus.supervisor.experiment_lock import claimed
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.launcher import StartError
from consensus.supervisor.temporary_bank import private_bank, to_stderr, topology_of

POLL_S: Final = 0.5
SUFFIXES: Final = (".yaml", ".yml")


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
        help="reset the bank in this data folder, and run the scenario on it",
    )
    parser.add_argument(
        "--site", default="", help="run the scenario on the live bank of the site at this address"
    )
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
    """Run the command. Exit status 0: all steps and the checks at the end had the expected results."""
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
        print_json(report.to_json())
    else:
        _print_report(report)
    return 0 if report.ok else EXIT_FAILED


def _read_scenario_file(path: Path, builtin_names: list[str]) -> Scenario:
    if path.suffix not in SUFFIXES:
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
    """Run the scenario from this process, on the bank in ``--bank`` or else on a private bank."""

    def on_done(finished_step: Done) -> None:
        """Print a step's result (``told``) and the explanation of that result (``why``)."""
        if options["progress"]:
            to_stderr(json.dumps({"step": msgspec.to_builtins(finished_step)}))
        elif not options["json"]:
            prefix = " " if finished_step.ok else "!"
            to_stderr(f"{prefix} {finished_step.caption}\n    {finished_step.told}")
            if finished_step.why:
                to_stderr(f"    {finished_step.why}")

    def on_begin(step: Step, at_us: int) -> None:
        if options["progress"]:
            to_stderr(json.dumps({"begins": step.caption, "at_us": at_us}))

    def on_progress(text: str) -> None:
        if options["progress"]:
            to_stderr(json.dumps({"doing": text}))

    def on_prepare(text: str) -> None:
        if options["progress"]:
            to_stderr(json.dumps({"prepares": text}))
        elif not options["json"]:
            to_stderr(text)

    guide = _make_guide(options)
    if options["bank"]:
        topology, secret = running_bank(options["bank"])
        misfit_reason = misfit(scenario, topology)
        if misfit_reason:
            raise UsageError(f"--bank: {misfit_reason}")
        folder = DataFolder(options["bank"])
        lock_info = {"what": "scenario", "title": f"The scenario {name} (process {os.getpid()})"}
        try:
            async with (
                claimed(folder.path, lock_info, to_stderr),
                site_target(folder, topology, secret, scenario.title) as live_target,
            ):
                on_prepare(
                    f"The bank is reset to {scenario.balance} on each account. This takes some seconds."
                )
                await live_target.begin()
                return await play(
                    name, scenario, live_target, on_done, on_begin, options["pause"], guide, on_progress
                )
        except BackendError as error:
            raise StartError(f"the site: {error}") from error
    topology = topology_of(CLUSTERS, NODES_PER_CLUSTER, scenario.accounts, scenario.balance)
    on_prepare(f"A bank of {CLUSTERS * NODES_PER_CLUSTER} processes starts. This takes some seconds.")
    async with (
        private_bank(topology, on_prepare) as bank,
        private_target(bank) as target,
    ):
        if not options["trace"]:
            return await play(name, scenario, target, on_done, on_begin, options["pause"], guide, on_progress)
        path = Path(options["trace"])
        async with BankRecording(bank.topology, bank.secret, path, f"scenario-{name}") as recording:
            # A "mark" is an event that adds a line of text to the recording. ``n=0`` means "from no node".
            def record_begin(step: Step, at_us: int) -> None:
                recording.add_event("mark", n=0, text=step.caption)
                on_begin(step, at_us)

            def record_done(finished_step: Done) -> None:
                recording.add_event("mark", n=0, text=f"{RESULT_PREFIX}{finished_step.told}")
                on_done(finished_step)

            return await play(
                name, scenario, target, record_done, record_begin, options["pause"], guide, on_progress
            )


async def _run_via_site(name: str, options: dict[str, Any]) -> Report:
    """Ask a site to run the scenario on its live bank, and poll its REST API for the result."""
    try:
        site = SiteBackend(options["site"], options["token"] or os.environ.get(TOKEN_VARIABLE, ""))
        # The REST API calls the live bank "shown", and the job that runs the scenario a "verdict".
        job = await site.post("scenarios/", {"name": name, "bank": "shown"})
        while job["status"] in ("queued", "running"):
            await asyncio.sleep(POLL_S)
            job = await site.get_json(f"verdicts/{job['id']}/")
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

"""``manage.py scenario NAME``: runs a *scenario*, a scripted demonstration of transfers and faults.

By default it runs on a temporary (*private*) bank. With ``--bank`` or ``--site`` it runs on the *live* bank,
the one that a running site shows.
"""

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
from consensus.cli.command import EXIT_FAILED, UsageError, print_json, run, table_console
from consensus.cli.scenario_guide import Lines, ProgressGuide, TerminalGuide
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import TOKEN_VARIABLE, SiteBackend
from consensus.cli.site_target import site_target
from consensus.scenarios.fitting import CLUSTERS, NODES, misfit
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
        default="",
        metavar="FOLDER",
        help="run it on the bank in this data folder, which is reset first",
    )
    parser.add_argument("--site", default="", help="run it on the live bank of the site at this address")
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
        help="record the private bank into this file",
    )
    parser.add_argument("--progress", action="store_true", help="write each step as a line of JSON on stderr")
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Run the command. Exit status 0: all steps and the checks at the end had the expected results."""
    return run("scenario", _main(options))


async def _main(options: dict[str, Any]) -> int:
    known = scenarios()
    name = options["name"]
    if not name:
        _list(options["json"])
        return 0
    if options["site"]:
        report = await _run_via_site(name, options)
    else:
        scenario = known[name] if name in known else _read_scenario_file(Path(name), list(known))
        report = await _run_locally(name if name in known else Path(name).stem, scenario, options)
    if options["json"]:
        print_json(report.to_json())
    else:
        _show(report)
    return 0 if report.ok else EXIT_FAILED


def _read_scenario_file(path: Path, known: list[str]) -> Scenario:
    """Read a user's own scenario file."""
    if path.suffix not in SUFFIXES:
        raise UsageError(
            f"there is no scenario {path.name!r}; there are {', '.join(known)}, or a file (.yaml)"
        )
    try:
        return read(path)
    except (ScenarioError, OSError) as error:
        raise UsageError(str(error)) from error


def _guide(options: dict[str, Any]) -> Guide | None:
    if not options["steps"]:
        return None
    # The value of --steps is the timeout for each line of input; it is infinite if the option has no value.
    timeout_s = None if math.isinf(options["steps"]) else options["steps"]
    lines = Lines(timeout_s, options["pause"])
    return ProgressGuide(lines) if options["progress"] else TerminalGuide(lines)


async def _run_locally(name: str, scenario: Scenario, options: dict[str, Any]) -> Report:
    def on_done(done: Done) -> None:
        if options["progress"]:
            to_stderr(json.dumps({"step": msgspec.to_builtins(done)}))
        elif not options["json"]:
            prefix = " " if done.ok else "!"
            to_stderr(f"{prefix} {done.caption}\n    {done.told}")
            if done.why:
                to_stderr(f"    {done.why}")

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

    guide = _guide(options)
    if options["bank"]:
        topology, secret = running_bank(options["bank"])
        reason = misfit(scenario, topology)
        if reason:
            raise UsageError(f"--bank: {reason}")
        folder = DataFolder(options["bank"])
        lock_info = {"what": "scenario", "title": f"The scenario {name} (process {os.getpid()})"}
        try:
            async with (
                claimed(folder.path, lock_info, to_stderr),
                site_target(folder, topology, secret, scenario.title) as live,
            ):
                on_prepare(
                    f"The bank is reset to {scenario.balance} on each account. This takes some seconds."
                )
                await live.begin()
                return await play(
                    name, scenario, live, on_done, on_begin, options["pause"], guide, on_progress
                )
        except BackendError as error:
            raise StartError(f"the site: {error}") from error
    topology = topology_of(CLUSTERS, NODES, scenario.accounts, scenario.balance)
    on_prepare(f"A bank of {CLUSTERS * NODES} processes starts. This takes some seconds.")
    async with (
        private_bank(topology, on_prepare) as bank,
        private_target(bank) as target,
    ):
        if not options["trace"]:
            return await play(name, scenario, target, on_done, on_begin, options["pause"], guide, on_progress)
        path = Path(options["trace"])
        async with BankRecording(bank.topology, bank.secret, path, f"scenario-{name}") as recording:

            def record_begin(step: Step, at_us: int) -> None:
                recording.add_event("mark", n=0, text=step.caption)
                on_begin(step, at_us)

            def record_done(done: Done) -> None:
                recording.add_event("mark", n=0, text=f"{RESULT_PREFIX}{done.told}")
                on_done(done)

            return await play(
                name, scenario, target, record_done, record_begin, options["pause"], guide, on_progress
            )


async def _run_via_site(name: str, options: dict[str, Any]) -> Report:
    """Run the scenario over REST on the live bank of a site."""
    try:
        site = SiteBackend(options["site"], options["token"] or os.environ.get(TOKEN_VARIABLE, ""))
        # "shown" is the REST API's name for the site's live bank.
        body = await site.order("scenarios/", {"name": name, "bank": "shown"})
        while body["status"] in ("queued", "running"):
            await asyncio.sleep(POLL_S)
            body = await site.document(f"verdicts/{body['id']}/")
    except BackendError as error:
        raise UsageError(f"--site: {error}") from error
    if body["result"] is None:
        raise StartError(f"verdict {body['id']} is {body['status']}: {body['error'] or 'no result'}")
    return msgspec.convert(body["result"], Report)


def _list(as_json: bool) -> None:
    known = scenarios()
    if as_json:
        print_json(
            {
                "scenarios": [
                    {"name": scenario_name, "title": entry.title, "about": entry.about}
                    for scenario_name, entry in known.items()
                ]
            }
        )
        return
    console = table_console()
    for name, scenario in known.items():
        console.print(f"{name:20} {scenario.about}")


def _show(report: Report) -> None:
    console = table_console()
    for check in report.proof:
        console.print(f"{'ok' if check['ok'] else 'NOT OK':7} {check['name']}: {check['found']}")
    if report.ok:
        console.print(f"{report.title}: all results as expected. Next: scenario {report.next}")
    else:
        console.print(f"{report.title}: NOT all results as expected")

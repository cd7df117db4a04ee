"""Run replicas of a cluster under virtual time, with faults from a seed, and check invariants."""

# With ``--exhaustive``, the command uses no seeds and searches every interleaving of a small setup instead.
# For a violated invariant, it prints a link to a page of the site that shows the state one step earlier. The
# scopes of the abstract log print only their steps.

import argparse
import json
import os
import secrets
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from consensus.cli.common.command import EXIT_FAILED, EXIT_USAGE, UsageError, print_error
from consensus.sandbox.boards.commit_search import NAME as TWO_PHASE_COMMIT_SCOPE
from consensus.sandbox.boards.counterexample import StepBefore, create_search, step_before
from consensus.sandbox.boards.failed_run import FailedRun, failed_run
from consensus.sandbox.boards.rules import RULES, switched_off
from consensus.simulation import exhaustive, list_search, seal_search
from consensus.simulation.abstract_log import waiting
from consensus.simulation.abstract_log.scopes import SCOPES as LOG_SCOPES
from consensus.simulation.abstract_log.search import LogSearch
from consensus.simulation.breadth_first import Found
from consensus.simulation.run import STEPS, Run, record, report, run_seeds
from consensus.simulation.scenarios import SCENARIOS
from consensus.simulation.schedule import ScheduleError, load
from consensus.supervisor.temporary_bank import to_stderr

PROGRESS_EVERY_STATES = 100_000
PROGRESS_EVERY_SEEDS = 100
RANDOM_START_MAX = 10**9
BOARD_SCOPES = [*exhaustive.SCOPES, TWO_PHASE_COMMIT_SCOPE]
MODEL_SCOPES = [*LOG_SCOPES, *waiting.SCOPES, *seal_search.SCOPES, *list_search.SCOPES]
SCOPE_GROUPS = {
    "abstract-log": [*LOG_SCOPES],
    "waiting": [*waiting.SCOPES],
    "seals": [*seal_search.SCOPES, *list_search.SCOPES],
    # ``ballots`` comes last, since nobody has seen it end.
    "all": sorted([*MODEL_SCOPES, *BOARD_SCOPES], key="ballots".__eq__),
}
type LinkToMoves = Callable[[dict[str, str], list[str], str], str]
"""Returns the URL of a board on which the given moves are made, and which offers the given next move."""
type LinkToRun = Callable[[FailedRun], str]
"""Stores a failed run, and returns the URL that shows it one step before the violation. May raise OSError."""


def seed_range(text: str) -> range:
    first, dots, last = text.partition("..")
    try:
        seeds = range(int(first), int(last if dots else first) + 1)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is neither a seed nor a range like 1..100") from None
    if not seeds:
        raise argparse.ArgumentTypeError(f"{text!r} holds no seed: the first is above the last")
    return seeds


def random_seeds(count: str) -> range:
    if not count.isdecimal() or not int(count):
        raise argparse.ArgumentTypeError(f"{count!r} is not a number of seeds, such as 500")
    first = 1 + secrets.randbelow(RANDOM_START_MAX)
    return range(first, first + int(count))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    what_to_run = parser.add_mutually_exclusive_group()
    what_to_run.add_argument("--seed", type=int, help="run only this seed")
    what_to_run.add_argument("--seeds", type=seed_range, help="a range of seeds, A..B (default: 1)")
    what_to_run.add_argument(
        "--random-seeds",
        type=random_seeds,
        metavar="N",
        help="N seeds from a random start, which is printed",
    )
    parser.add_argument(
        "--steps", type=int, help=f"minimum number of replica steps in a run (default: {STEPS})"
    )
    parser.add_argument(
        "--schedule",
        type=Path,
        help="read the faults, the seed and the steps from this file",
    )
    parser.add_argument(
        "--jobs",
        type=int,
        default=os.process_cpu_count() or 1,
        help="number of processes (default: one per core)",
    )
    parser.add_argument("--progress", action="store_true", help="print a JSON line per seed on stderr")
    parser.add_argument("--json", action="store_true", help="print one JSON document on standard output")
    parser.add_argument("--scenario", choices=SCENARIOS, help="inject one kind of fault instead of a mix")
    what_to_run.add_argument(
        "--exhaustive",
        choices=(*BOARD_SCOPES, *MODEL_SCOPES, *SCOPE_GROUPS),
        help="search every interleaving of a small bank, without seeds",
    )
    parser.add_argument(
        "--without",
        choices=RULES,
        metavar="RULE",
        default="",
        help=f"switch off a safety rule: {', '.join(RULES)}",
    )
    parser.add_argument("--trace", type=Path, help="write the trace to this file (gzip); needs a single seed")


def main(options: dict[str, Any], link_to_moves: LinkToMoves, link_to_run: LinkToRun) -> int:
    if options["exhaustive"] is not None:
        return _search_exhaustively(options["exhaustive"], options["json"], options["without"], link_to_moves)
    try:
        return _run_seeds(options, link_to_run)
    except (UsageError, ScheduleError) as error:
        print_error("simulate", error)
        return EXIT_USAGE


def _run_seeds(options: dict[str, Any], link_to_run: LinkToRun) -> int:
    if (drawn := options["random_seeds"]) is not None:
        options["seeds"] = drawn
        to_stderr(f"to repeat this run: --seeds {drawn[0]}..{drawn[-1]}")
    disabled_rule = options["without"]
    schedule, scenario = None, options["scenario"] or ""
    seed, steps = options["seed"], options["steps"]
    if options["schedule"] is not None:
        schedule_file = load(options["schedule"])
        schedule = schedule_file.schedule
        if seed is None and options["seeds"] is None:
            seed = schedule_file.seed
        steps = schedule_file.steps if steps is None else steps
        scenario = scenario or schedule_file.scenario
    steps = STEPS if steps is None else steps
    if steps < 1:
        raise UsageError("--steps has to be at least 1")
    if options["jobs"] < 1:
        raise UsageError("--jobs has to be at least 1")
    requested_seeds = options["seeds"] if seed is None else range(seed, seed + 1)
    seeds = requested_seeds or range(1, 2)  # by default, only seed 1
    if options["trace"] is not None:
        if len(seeds) != 1:
            raise UsageError("--trace: works with one seed only; give --seed")
        try:
            with switched_off(disabled_rule):
                record(seeds[0], options["trace"], steps, schedule, scenario)
        except OSError as error:
            raise UsageError(f"--trace: {error}") from error
    runs: list[Run] = []
    without_rule = partial(switched_off, disabled_rule)  # each run executes inside this context manager
    for run in run_seeds(seeds, steps, schedule, options["jobs"], scenario, without_rule, small=False):
        runs.append(run)
        if options["progress"]:
            _write_json_progress(run, len(runs), len(seeds))
        else:
            _write_text_progress(run, len(runs), len(seeds))
    if failed_seeds := [run.seed for run in runs if run.failure]:  # shrinking can take minutes
        if not options["progress"]:
            to_stderr("shrinking the schedules that have failed")
        for run in run_seeds(failed_seeds, steps, schedule, options["jobs"], scenario, without_rule):
            runs[seeds.index(run.seed)] = run
    document = report(runs)
    runs_with_failure = [run for run in runs if run.failure]
    for run, failure in zip(runs_with_failure, document["failures"], strict=True):
        assert run.failure is not None
        try:
            failure["page"] = link_to_run(failed_run(run.failure, disabled_rule))
        except OSError as error:
            failure["page"] = ""
            print_error("simulate", f"seed {run.seed} cannot be opened on the site: {error}")
    if options["json"]:
        _print(json.dumps(document, indent=1))
    else:
        _print_report(document)
    return EXIT_FAILED if document["failures"] else 0


def _board_of(step: StepBefore, disabled_rule: str) -> dict[str, str]:
    board = {"rule": disabled_rule} if disabled_rule else {"commit": "1"} if step.commit else {}
    return board | {"search": str(step.searched)}  # the number of slots that the search covered


def _print(line: str) -> None:
    sys.stdout.write(f"{line}\n")


def _search_exhaustively(scope_name: str, as_json: bool, disabled_rule: str, link: LinkToMoves) -> int:
    has_violation = False
    for scope in SCOPE_GROUPS.get(scope_name, [scope_name]):
        result, step = _search(scope, disabled_rule)
        has_violation = has_violation or bool(result.violation)
        page_url = "" if step is None else link(_board_of(step, disabled_rule), step.moves, step.last)
        if as_json:
            document = msgspec.to_builtins(result)
            if page_url:
                document["page"] = page_url
            _print(json.dumps(document))
            continue
        verdict = f"violated: {result.violation}" if result.violation else "all invariants hold in each"
        _print(
            f"{scope}: {result.states:,} states, {result.transitions:,} transitions, "
            f"{result.node_states:,} states of a node, {result.messages:,} messages: {verdict}"
        )
        for line in result.way:  # the path to the violation
            _print(f"  {line}")
        if step is not None:
            _print(f"a step before the violation, state {step.hash}: {page_url}")
    return EXIT_FAILED if has_violation else 0


def _search(scope: str, disabled_rule: str) -> tuple[Found, StepBefore | None]:
    """Run the exhaustive search of the model that ``scope`` names, and return its result.

    If an invariant is violated, the state one step earlier is returned too, for a link to the site's board.
    It is None for the models that the board cannot show, such as those of the abstract log and of seals.
    """
    if scope in seal_search.SCOPES:
        return seal_search.SealSearch(scope, _print_search_progress).run(), None
    if scope in list_search.SCOPES:
        return list_search.ListSearch(scope, _print_search_progress).run(), None
    with switched_off(disabled_rule):
        if scope in waiting.SCOPES:
            return waiting.WaitingSearch(scope).run(), None
        if scope in LOG_SCOPES:
            return LogSearch(LOG_SCOPES[scope], _print_search_progress).run(), None
        search = create_search(scope, _print_search_progress)
        result = search.run()
    return result, step_before(search, disabled_rule) if result.violation else None


def _print_search_progress(progress: Found) -> None:
    if progress.states % PROGRESS_EVERY_STATES == 0:
        to_stderr(
            f"{progress.scope}: {progress.states:,} states, {progress.transitions:,} transitions so far"
        )


def _write_text_progress(run: Run, finished_count: int, seed_count: int) -> None:
    if run.failure is not None:
        to_stderr(f"seed {run.seed}, step {run.failure.step}: {run.failure.invariant}")
        to_stderr(f"  {run.failure.detail}")
    elif finished_count % PROGRESS_EVERY_SEEDS == 0 or finished_count == seed_count:
        to_stderr(f"{finished_count} of {seed_count} seeds")


def _write_json_progress(run: Run, finished_count: int, seed_count: int) -> None:
    progress = {
        "done": finished_count,
        "of": seed_count,
        "seed": run.seed,
        "failed": run.failure is not None,
        "committed": run.coverage["committed"],
    }
    to_stderr(json.dumps({"progress": progress}))


def _print_report(document: dict[str, Any]) -> None:
    for failure in document["failures"]:
        _print(f"seed {failure['seed']} failed in step {failure['step']}: {failure['invariant']}")
        _print(f"  {failure['detail']}")
        for fault in failure["schedule"]:
            _print(f"  {fault}")
        if failure["page"]:
            _print(f"  a step before the violation: {failure['page']}")
    totals = {
        name: sum(run["coverage"][name] for run in document["runs"])
        for name in ("committed", "elections", "crashes")
    }
    fault_count = sum(sum(run["coverage"]["faults"].values()) for run in document["runs"])
    _print(
        f"{document['passed']} of {document['seeds']} seeds passed: {totals['committed']} transactions "
        f"committed, {totals['elections']} elections, {totals['crashes']} crashes, {fault_count} faults, "
        f"{document['steps_per_second']} steps/s"
    )
    if with_convoys := sum(bool(run["coverage"]["convoys"]) for run in document["runs"]):
        _print(f"seeds in which a convoy committed: {with_convoys}")
    speed_by_node_count = document["steps_per_second_by_nodes"]
    if len(speed_by_node_count) > 1:
        speeds = ", ".join(f"{node_count}: {speed}" for node_count, speed in speed_by_node_count.items())
        _print(f"steps/s by number of nodes: {speeds}")

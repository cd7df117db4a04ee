"""``manage.py simulate``: simulates banks under virtual time, with seeded random faults.

With ``--exhaustive``, the command uses no seeds and searches every interleaving of a small setup instead. For
a violated invariant, it prints a link to a page of the site that shows the state one step earlier. The scopes
of the abstract log print only their steps.
"""

from __future__ import annotations

import argparse
import json
import os
import secrets
import sys
from functools import partial
from pathlib import Path
from typing import Any

import django
import msgspec
from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import CommandParser

from bankweb.lab import step_links
from bankweb.lab.step_links import link
from bankweb.light_command import LightCommand, load_site_without_data
from consensus.sandbox.boards.commit_search import NAME as TWO_PHASE_COMMIT_SCOPE
from consensus.sandbox.boards.counterexample import StepBefore, create_search, step_before
from consensus.sandbox.boards.failed_run import FailedRun, failed_run
from consensus.sandbox.boards.rules import RULES, switched_off
from consensus.simulation import exhaustive
from consensus.simulation.abstract_log.scopes import SCOPES as LOG_SCOPES
from consensus.simulation.abstract_log.search import LogSearch
from consensus.simulation.run import STEPS, Run, record, report, run_seeds
from consensus.simulation.scenarios import SCENARIOS
from consensus.simulation.schedule import ScheduleError, load

EXIT_FAILED = 1
EXIT_USAGE = 2
PROGRESS_EVERY_STATES = 100_000
PROGRESS_EVERY_SEEDS = 100
RANDOM_START_MAX = 10**9
SCOPE_GROUPS = {
    "abstract-log": [*LOG_SCOPES],
    # ``ballots`` comes last, since nobody has seen it end.
    "all": sorted([*LOG_SCOPES, *exhaustive.SCOPES, TWO_PHASE_COMMIT_SCOPE], key="ballots".__eq__),
}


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


def _step_page_url(step: StepBefore, disabled_rule: str) -> str:
    """The URL of the page that replays the moves before a violation, and offers the move that causes it."""
    load_site_without_data()
    query: dict[str, str] = {}
    if disabled_rule:
        query["rule"] = disabled_rule
    elif step.commit:  # the violation was found in two-phase commit
        query["commit"] = "1"
    query["search"] = str(step.searched)  # the number of slots that the search covered
    return link(query, step.moves, next=step.last)


class Command(LightCommand):
    help = "Run replicas of a cluster under virtual time, with faults from a seed, and check invariants."

    def add_arguments(self, parser: CommandParser) -> None:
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
            default=os.cpu_count() or 1,
            help="number of processes (default: one per core)",
        )
        parser.add_argument("--progress", action="store_true", help="print a JSON line per seed on stderr")
        parser.add_argument("--json", action="store_true", help="print one JSON document on standard output")
        parser.add_argument("--scenario", choices=SCENARIOS, help="inject one kind of fault instead of a mix")
        what_to_run.add_argument(
            "--exhaustive",
            choices=(*exhaustive.SCOPES, TWO_PHASE_COMMIT_SCOPE, *LOG_SCOPES, *SCOPE_GROUPS),
            help="search every interleaving of a small bank, without seeds",
        )
        parser.add_argument(
            "--without",
            choices=RULES,
            metavar="RULE",
            default="",
            help=f"switch off a safety rule: {', '.join(RULES)}",
        )
        parser.add_argument(
            "--trace", type=Path, help="write the trace to this file (gzip); needs a single seed"
        )

    def handle(self, **options: Any) -> None:
        if options["exhaustive"] is not None:
            self._search_exhaustively(options["exhaustive"], options["json"], options["without"])
            return
        if (drawn := options["random_seeds"]) is not None:
            options["seeds"] = drawn
            self.stderr.write(f"to repeat this run: --seeds {drawn[0]}..{drawn[-1]}")
        disabled_rule = options["without"]
        schedule, scenario = None, options["scenario"] or ""
        seed, steps = options["seed"], options["steps"]
        if options["schedule"] is not None:
            try:
                schedule_file = load(options["schedule"])
            except ScheduleError as error:
                self._exit_with_usage_error(str(error))
            schedule = schedule_file.schedule
            if seed is None and options["seeds"] is None:
                seed = schedule_file.seed
            steps = schedule_file.steps if steps is None else steps
            scenario = scenario or schedule_file.scenario
        steps = STEPS if steps is None else steps
        if steps < 1:
            self._exit_with_usage_error("--steps has to be at least 1")
        if options["jobs"] < 1:
            self._exit_with_usage_error("--jobs has to be at least 1")
        requested_seeds = options["seeds"] if seed is None else range(seed, seed + 1)
        seeds = requested_seeds or range(1, 2)  # by default, only seed 1
        if options["trace"] is not None:
            if len(seeds) != 1:
                self._exit_with_usage_error("--trace: works with one seed only; give --seed")
            try:
                with switched_off(disabled_rule):
                    record(seeds[0], options["trace"], steps, schedule, scenario)
            except OSError as error:
                self._exit_with_usage_error(f"--trace: {error}")
        runs: list[Run] = []
        without_rule = partial(switched_off, disabled_rule)  # each run executes inside this context manager
        for run in run_seeds(seeds, steps, schedule, options["jobs"], scenario, without_rule, small=False):
            runs.append(run)
            if options["progress"]:
                self._write_json_progress(run, len(runs), len(seeds))
            else:
                self._write_text_progress(run, len(runs), len(seeds))
        if failed_seeds := [run.seed for run in runs if run.failure]:  # shrinking can take minutes
            if not options["progress"]:
                self.stderr.write("shrinking the schedules that have failed")
            for run in run_seeds(failed_seeds, steps, schedule, options["jobs"], scenario, without_rule):
                runs[seeds.index(run.seed)] = run
        document = report(runs)
        runs_with_failure = [run for run in runs if run.failure]
        for run, failure in zip(runs_with_failure, document["failures"], strict=True):
            assert run.failure is not None
            failure["page"] = self._store_failure(failed_run(run.failure, disabled_rule))
        if options["json"]:
            self.stdout.write(json.dumps(document, indent=1))
        else:
            self._print_report(document)
        if document["failures"]:
            sys.exit(EXIT_FAILED)

    def _store_failure(self, run: FailedRun) -> str:
        """Store a failed run, and return the URL of a page that shows it one step before the violation."""
        try:
            django.setup()
            return step_links.store_run(run)
        except (OSError, ImproperlyConfigured) as error:
            self.stderr.write(f"simulate: seed {run.seed} cannot be opened on the site: {error}")
            return ""

    def _search_exhaustively(self, scope_name: str, as_json: bool, disabled_rule: str) -> None:
        has_violation = False
        for scope in SCOPE_GROUPS.get(scope_name, [scope_name]):
            result, step = self._search(scope, disabled_rule)
            has_violation = has_violation or bool(result.violation)
            page_url = "" if step is None else _step_page_url(step, disabled_rule)
            if as_json:
                document = msgspec.to_builtins(result)
                if page_url:
                    document["page"] = page_url
                self.stdout.write(json.dumps(document))
                continue
            verdict = f"violated: {result.violation}" if result.violation else "all invariants hold in each"
            self.stdout.write(
                f"{scope}: {result.states:,} states, {result.transitions:,} transitions, "
                f"{result.node_states:,} states of a node, {result.messages:,} messages: {verdict}"
            )
            for line in result.way:  # the path to the violation
                self.stdout.write(f"  {line}")
            if step is not None:
                self.stdout.write(f"a step before the violation, state {step.hash}: {page_url}")
        if has_violation:
            sys.exit(EXIT_FAILED)

    def _search(self, scope: str, disabled_rule: str) -> tuple[exhaustive.Found, StepBefore | None]:
        """The site's board has no abstract log, so a violation there gets no link."""
        with switched_off(disabled_rule):
            if scope in LOG_SCOPES:
                return LogSearch(LOG_SCOPES[scope], self._print_search_progress).run(), None
            search = create_search(scope, self._print_search_progress)
            result = search.run()
        return result, step_before(search, disabled_rule) if result.violation else None

    def _print_search_progress(self, progress: exhaustive.Found) -> None:
        if progress.states % PROGRESS_EVERY_STATES == 0:
            self.stderr.write(
                f"{progress.scope}: {progress.states:,} states, {progress.transitions:,} transitions so far"
            )

    def _exit_with_usage_error(self, message: str) -> None:
        self.stderr.write(f"simulate: {message}")
        sys.exit(EXIT_USAGE)

    def _write_text_progress(self, run: Run, finished_count: int, seed_count: int) -> None:
        if run.failure is not None:
            self.stderr.write(f"seed {run.seed}, step {run.failure.step}: {run.failure.invariant}")
            self.stderr.write(f"  {run.failure.detail}")
        elif finished_count % PROGRESS_EVERY_SEEDS == 0 or finished_count == seed_count:
            self.stderr.write(f"{finished_count} of {seed_count} seeds")

    def _write_json_progress(self, run: Run, finished_count: int, seed_count: int) -> None:
        progress = {
            "done": finished_count,
            "of": seed_count,
            "seed": run.seed,
            "failed": run.failure is not None,
            "committed": run.coverage["committed"],
        }
        self.stderr.write(json.dumps({"progress": progress}))

    def _print_report(self, document: dict[str, Any]) -> None:
        for failure in document["failures"]:
            self.stdout.write(
                f"seed {failure['seed']} failed in step {failure['step']}: {failure['invariant']}"
            )
            self.stdout.write(f"  {failure['detail']}")
            for fault in failure["schedule"]:
                self.stdout.write(f"  {fault}")
            if failure["page"]:
                self.stdout.write(f"  a step before the violation: {failure['page']}")
        totals = {
            name: sum(run["coverage"][name] for run in document["runs"])
            for name in ("committed", "elections", "crashes")
        }
        fault_count = sum(sum(run["coverage"]["faults"].values()) for run in document["runs"])
        self.stdout.write(
            f"{document['passed']} of {document['seeds']} seeds passed: {totals['committed']} transactions "
            f"committed, {totals['elections']} elections, {totals['crashes']} crashes, {fault_count} faults, "
            f"{document['steps_per_second']} steps/s"
        )
        if with_convoys := sum(bool(run["coverage"]["convoys"]) for run in document["runs"]):
            self.stdout.write(f"seeds in which a convoy committed: {with_convoys}")
        speed_by_node_count = document["steps_per_second_by_nodes"]
        if len(speed_by_node_count) > 1:
            speeds = ", ".join(f"{node_count}: {speed}" for node_count, speed in speed_by_node_count.items())
            self.stdout.write(f"steps/s by number of nodes: {speeds}")

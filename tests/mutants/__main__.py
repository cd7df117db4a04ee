"""Draws faults in the code on which money depends, and lists those that no test notices."""

import argparse
import importlib
import os
import secrets
import signal
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from tests.mutants import trials
from tests.mutants.drawing import draw
from tests.virtual import bank

ROOT = Path(__file__).resolve().parents[2]
CODE = (
    "consensus/core/**/*.py",
    "consensus/storage/*.py",
    "consensus/node/history*.py",
    "consensus/node/notes.py",
    *(
        f"consensus/client/{name}.py"
        for name in (
            "attempts",
            "bank",
            "bulks/bulk_call",
            "bulks/bulk_columns",
            "bulks/call_record",
            "delivery/cluster_channel",
            "bulks/inquiries",
            "bulks/lanes",
            "delivery/rerouting",
            "delivery/resolves",
            "bulks/resuming",
            "delivery/session",
        )
    ),
    "consensus/redistribution/mover.py",
    "bankweb/ledger/paying/keys.py",
)
TESTS = (
    *(
        f"tests/{name}"
        for name in ("client", "core", "node", "sandbox", "simulation", "storage", "transcripts", "virtual")
    ),
    "tests/compatibility",
    "tests/trace",
    "tests/redistribution/test_idle_pace.py",
    "tests/redistribution/test_throttle.py",
    "tests/site/test_redistributions.py",
    "tests/site/test_batches_api.py",
    "tests/site/test_*key*.py",
    "tests/site/test_ledger_clock.py",
    "tests/site/test_other_bank.py",
    "tests/site/test_record.py",
    "tests/site/test_unstored.py",
)
MARKS = "not process and (swept or not deep)"
UNFIT = "another_process or parallel_jobs or python_hash_seed or mutation or a_rule_taken_away"
"""These compare with a process that lacks the mutant, or need certain seeds to find another fault."""
SURVEY_PARTS = 24


def _begin_worker():
    trials.end_with_parent()
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # or it would go on with the next mutant


class Campaign:
    """A plugin that takes over once pytest has collected the tests."""

    def __init__(self, mutants, jobs):
        self._mutants, self._jobs = mutants, jobs
        self.survivors = []

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session):
        if session.testsfailed or not session.items:
            return None  # pytest says why
        for mutant in self._mutants.values():
            importlib.import_module(".".join(mutant.path.relative_to(ROOT).with_suffix("").parts))
        trials.tests[:] = session.items
        with ProcessPoolExecutor(self._jobs, trials.FORK, _begin_worker) as pool:
            runs = self._survey(pool)
            reaching = ([run for run in runs if number in run.reached] for number in self._mutants)
            verdicts = pool.map(trials.judge, self._mutants.values(), reaching)
            for (number, mutant), verdict in zip(self._mutants.items(), verdicts, strict=True):
                print(
                    f"{number}. {mutant.path.relative_to(ROOT)}:{mutant.old.lineno} {verdict.reason}",
                    flush=True,
                )
                if not verdict.is_killed:
                    self.survivors.append(number)
                    print(mutant.diff(ROOT), flush=True)
        return True

    def _survey(self, pool):
        indexes, runs = range(len(trials.tests)), []
        size = max(50, len(indexes) // SURVEY_PARTS)
        parts = [indexes[first : first + size] for first in indexes[::size]]
        for part in pool.map(partial(trials.survey, self._mutants), parts):
            runs += part
            print(f"{len(runs)} of {len(indexes)} tests have run on the true code", flush=True)
        for run in runs:
            if not run.has_passed:
                print(f"left out, since it fails without a mutant: {trials.tests[run.test].nodeid}")
        return [run for run in runs if run.has_passed]


def positive(text):
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def matching(patterns):
    return sorted({path for pattern in patterns for path in ROOT.glob(pattern)})


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    parser.add_argument("--count", type=positive, default=40)
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6))
    parser.add_argument(
        "--only", type=positive, nargs="+", metavar="NUMBER", help="try only these of the draw"
    )
    parser.add_argument("--code", nargs="+", default=CODE, metavar="GLOB", help="draw from these files")
    parser.add_argument("--tests", nargs="+", default=matching(TESTS), metavar="PATH", help="use these tests")
    parser.add_argument("--jobs", type=positive, default=min(6, os.cpu_count()))
    arguments = parser.parse_args()
    drawn = draw(matching(arguments.code), max(arguments.only or [arguments.count]), arguments.seed)
    mutants = {n: mutant for n, mutant in enumerate(drawn, 1) if not arguments.only or n in arguments.only}
    if not mutants:
        parser.error("these files have no such mutants")
    print(f"{len(mutants)} mutants of seed {arguments.seed}", flush=True)
    campaign = Campaign(mutants, arguments.jobs)
    options = ["-qq", "--tb=line", "--capture=sys", "-p", "no:cacheprovider", "-m", MARKS]
    with tempfile.TemporaryDirectory(prefix="mutants-", dir=bank.MEMORY_FOLDER) as bank.MEMORY_FOLDER:
        if status := pytest.main([*options, "-k", f"not ({UNFIT})", *map(str, arguments.tests)], [campaign]):
            return status
    killed = len(mutants) - len(campaign.survivors)
    print("survivors:", *campaign.survivors or ["none"])
    print(f"{killed} of {len(mutants)} mutants were killed: {killed / len(mutants):.0%}")
    return 0


if __name__ == "__main__":
    sys.exit(main())

"""Runs tests against mutants. They are collected once, and each trial is a fork of that process."""

import multiprocessing
import os
import resource
import signal
import tempfile
import time
from collections import Counter
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import psutil
from _pytest.runner import runtestprotocol
from django.conf import settings

from consensus.supervisor.process_lifetime import die_with_parent
from tests.mutants.drawing import install, install_probes
from tests.virtual import bank

LIMIT_S = 60
HANG_S = 10
"""A repeat gets this much longer than its control, so that a slow mutant does not pass for one that hangs."""
MEMORY_BYTES = 4 << 30
"""The address space that a trial may add."""
UNMUTATED_LIMIT_S = 300
FORK = multiprocessing.get_context("fork")

tests = []
"""pytest's items, which forks inherit. Everything else names a test by its index here."""


class Run(NamedTuple):
    test: int
    has_passed: bool
    span_s: float
    """0 if the test did not end."""
    reached: frozenset = frozenset()


class Verdict(NamedTuple):
    is_killed: bool
    reason: str


def end_with_parent():
    die_with_parent(multiprocessing.parent_process().pid)


def survey(mutants, indexes):
    """Run these tests on the true code, and note which mutants each one reaches."""
    runs = []
    while len(runs) < len(indexes):
        runs += _runs(partial(install_probes, mutants), indexes[len(runs) :], lambda test: UNMUTATED_LIMIT_S)
    return runs


def judge(mutant, reaching):
    """A test kills a mutant if it fails or hangs with it, does so again alone, and passes without it."""
    queue, passed, end_s = _cheapest_of_each_file_first(reaching), 0, time.monotonic() + LIMIT_S
    patience_s = {run.test: 3 + 4 * run.span_s for run in reaching}
    while queue and time.monotonic() < end_s:
        runs = _runs(
            partial(install, mutant), queue, lambda test: min(patience_s[test], end_s - time.monotonic())
        )
        with closing(runs):
            for run in runs:
                queue = queue[1:]
                if not run.has_passed:
                    break
                passed += 1
        if not run.has_passed and time.monotonic() < end_s:
            (again,) = _runs(partial(install, mutant), [run.test], lambda test: HANG_S + patience_s[test])
            (control,) = _runs(lambda: None, [run.test], patience_s.get)
            if control.has_passed and not again.has_passed:
                how = "killed by" if again.span_s else "hangs or crashes in"
                return Verdict(True, f"{how} {tests[run.test].nodeid[:150]}")
    return Verdict(False, f"survived {passed} of the {len(reaching)} tests that reach it")


def _cheapest_of_each_file_first(runs):
    """All files get the same time, since the tests of one file tend to miss the same faults."""
    spent_s, ends_s = Counter(), {}
    for run in sorted(runs, key=lambda run: run.span_s):
        spent_s[tests[run.test].path] += run.span_s
        ends_s[run.test] = spent_s[tests[run.test].path]
    return sorted(ends_s, key=ends_s.get)


def _runs(prepare, indexes, limit_s):
    """Yields a run for each test, until one exceeds its limit or ends the process."""
    reader, writer = FORK.Pipe(duplex=False)
    with reader, tempfile.TemporaryDirectory(prefix="mutant-", dir=bank.MEMORY_FOLDER) as folder:
        child = FORK.Process(target=_run_in_child, args=(prepare, indexes, Path(folder), writer))
        child.start()
        writer.close()
        try:
            reader.recv()  # raises if it could not prepare, which must not pass for a kill
            for test in indexes:
                run = None
                with suppress(EOFError):
                    run = reader.recv() if reader.poll(max(0, limit_s(test))) else None
                yield run or Run(test, False, 0)
                if run is None:
                    return
        finally:
            child.kill()
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
            child.join()


def _run_in_child(prepare, indexes, folder, writer):
    os.setpgid(0, 0)
    end_with_parent()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    resource.setrlimit(resource.RLIMIT_AS, (psutil.Process().memory_info().vms + MEMORY_BYTES,) * 2)
    _keep_files_in(folder)
    reached = prepare()
    writer.send("ready")
    for stream in (1, 2):
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
    items = [tests[index] for index in indexes]
    for index, item, following in zip(indexes, items, [*items[1:], None], strict=True):
        began_s = time.monotonic()
        has_passed = not any(report.failed for report in runtestprotocol(item, False, following))
        writer.send(Run(index, has_passed, time.monotonic() - began_s, frozenset(reached or ())))
        if reached:
            reached.clear()


def _keep_files_in(folder):
    """Trials run side by side, and one that is killed cleans nothing up."""
    tempfile.tempdir = bank.MEMORY_FOLDER = str(folder)
    settings.BANK_DATA = folder
    settings.DATABASES["default"]["TEST"]["NAME"] = str(folder / "site.sqlite3")

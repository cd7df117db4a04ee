"""Run the fifteen cases of the course's report form on private banks, and check the results."""

import argparse
import json
import time
from pathlib import Path
from typing import Any

import msgspec

from consensus.benchmark import machine
from consensus.cli.common.command import (
    EXIT_FAILED,
    UsageError,
    print_json,
    require_writable,
    run,
    table_console,
    until_sigterm,
)
from consensus.cli.testset import DEFAULT_TEST_SETS_PATH, print_remarks, read_sets, require_sets
from consensus.course.report import htmlfile
from consensus.course.report.answers import CaseResult
from consensus.course.report.cases import CASES, Case
from consensus.course.report.runner import ACCOUNTS, DEFAULT_BANK_SIZE, fill
from consensus.supervisor.temporary_bank import to_stderr


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--file",
        type=Path,
        metavar="FILE",
        help="file of test sets (default: the project's own file)",
    )
    parser.add_argument(
        "--output", type=Path, metavar="FILE", help="write FILE (HTML), and a JSON file next to it"
    )
    parser.add_argument(
        "--cases", default="", metavar="1,4", help="run only the cases with these numbers (all)"
    )
    parser.add_argument("--accounts", type=int, default=ACCOUNTS, help=f"accounts of each bank ({ACCOUNTS})")
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    parser.add_argument("--progress", action="store_true", help="print the progress as JSON lines on stderr")


def main(options: dict[str, Any]) -> int:
    """Run the cases. The exit status is 0 if every case has the expected results."""
    return run("report", until_sigterm(_main(options)))


async def _main(options: dict[str, Any]) -> int:
    cases = _chosen_cases(options["cases"])
    path = options["file"] or DEFAULT_TEST_SETS_PATH
    test_sets = require_sets(read_sets(path), path)
    if options["output"] is not None:
        require_writable("--output", options["output"], path)
        require_writable("--output", options["output"].with_suffix(".json"))
        if options["output"].suffix == ".json":
            raise UsageError("--output: name the HTML file; the JSON file is written next to it")
    print_remarks(path, test_sets, DEFAULT_BANK_SIZE, options["accounts"])
    started_at = time.monotonic()
    results = await fill(cases, test_sets, Progress(len(cases), options["progress"]), options["accounts"])
    document: dict[str, Any] = {
        "file": path.name,
        "cases": msgspec.to_builtins(results, str_keys=True),
        "passed": sum(case_result.ok for case_result in results),
        "seconds": round(time.monotonic() - started_at, 1),
        "commit": machine.commit(),
        "machine": machine.facts(),
    }
    if options["json"]:
        print_json(document)
    else:
        _print_results(results)
    if options["output"] is not None:
        options["output"].write_text(htmlfile.render_html(document), encoding="utf-8")
        options["output"].with_suffix(".json").write_text(json.dumps(document, indent=1), encoding="utf-8")
    return 0 if document["passed"] == len(results) else EXIT_FAILED


def _print_results(results: list[CaseResult]) -> None:
    console = table_console()
    for result in results:
        console.print(f"{result.case:3} {'ok' if result.ok else 'NOT OK':7} {result.title}", markup=False)
        for problem in result.wrong:
            console.print(f"            {problem}", markup=False)


def _chosen_cases(text: str) -> list[Case]:
    if not text:
        return list(CASES)
    try:
        numbers = {int(number_text) for number_text in text.split(",")}
    except ValueError:
        numbers = set()
    if not numbers or not numbers <= {case.number for case in CASES}:
        raise UsageError(f"--cases: expects numbers from 1 to {len(CASES)} like 1,4, not {text!r:.60}")
    return [case for case in CASES if case.number in numbers]


class Progress:
    """Tells on stderr when a case begins or ends, in words or as lines of JSON."""

    def __init__(self, count: int, as_json: bool) -> None:
        self._case_count = count
        self._as_json = as_json
        self._finished_cases: list[dict[str, Any]] = []
        self._running_cases: dict[int, dict[str, Any]] = {}

    def begins(self, case: Case) -> None:
        self._running_cases[case.number] = {"case": case.number, "title": case.title, "since": time.time()}
        self._tell(case.number, None, f"case {case.number} begins: {case.title}")

    def ends(self, filled: CaseResult) -> None:
        self._running_cases.pop(filled.case, None)
        self._finished_cases.append({"case": filled.case, "ok": filled.ok, "seconds": filled.seconds})
        verdict = "ok" if filled.ok else "; ".join(filled.wrong)
        left = self._case_count - len(self._finished_cases)
        self._tell(
            filled.case, filled.ok, f"case {filled.case}: {verdict} ({filled.seconds:g} s; {left} left)"
        )

    def _tell(self, case: int, ok: bool | None, text: str) -> None:
        counts = {"case": case, "ok": ok, "done": len(self._finished_cases), "of": self._case_count}
        cases = {"over": self._finished_cases, "running": list(self._running_cases.values())}
        to_stderr(json.dumps({"progress": {**counts, **cases}}) if self._as_json else text)

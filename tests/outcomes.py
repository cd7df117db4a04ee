"""A pytest plugin that notes each test's outcome at once, so that an interrupted run can go on.

``scripts/test.sh`` gives each phase a file of its own. A later line about a test replaces an earlier one.
"""

from pathlib import Path
from typing import NamedTuple

import msgspec
import pytest


class Outcome(NamedTuple):
    test: str
    result: str
    seconds: float
    reason: str = ""


def read(file: Path) -> dict[str, Outcome]:
    lines = file.read_bytes() if file.exists() else b""
    return {each.test: each for each in msgspec.json.Decoder(Outcome).decode_lines(lines)}


class Recorder:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._reports: dict[str, list[pytest.TestReport]] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """A test has a report for its set-up, its call and its teardown. It has passed only after all."""
        reports = self._reports.setdefault(report.nodeid, [])
        reports.append(report)
        if report.failed or report.when == "teardown":
            worst = max(reports, key=lambda each: (each.failed, each.skipped))
            reason = worst.longrepr[2].removeprefix("Skipped: ") if isinstance(worst.longrepr, tuple) else ""
            outcome = Outcome(report.nodeid, worst.outcome, sum(each.duration for each in reports), reason)
            with self._file.open("ab") as file:
                file.write(msgspec.json.encode(outcome) + b"\n")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--outcomes", type=Path, help="the file of outcomes")
    parser.addoption("--only-failed", action="store_true", help="leave out tests that have not run, too")


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):  # the workers of pytest-xdist report to their controller
        config.pluginmanager.register(Recorder(config.option.outcomes))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    results = {test: each.result for test, each in read(config.option.outcomes).items()}
    wanted = {"failed"} if config.option.only_failed else {"failed", None}
    items[:] = [item for item in items if results.get(item.nodeid) in wanted]

"""Supports lab runs of ``manage.py report``, which fills in the university course's report form.

The form is a fixed list of test cases. They run *test sets*: lists of transactions in the course's CSV
format. This module stores an uploaded file of test sets, builds the command line, and lists the state of
each case for the run's page.
"""

import asyncio
import hashlib
import re
import time
from collections.abc import Iterable
from functools import cache
from itertools import groupby
from pathlib import Path
from typing import Any, Final, NamedTuple

from django.conf import settings

from bankweb.benchmarks.plan import Share, shares_of
from bankweb.file_ages import newest_first, own_files
from bankweb.lab import case_lines
from bankweb.rest.problems import invalid
from bankweb.testsets.files import ACCOUNTS_MAX as ACCOUNTS_MAX
from bankweb.testsets.files import COURSE_FILE, bytes_of, read_sets, read_shipped
from bankweb.testsets.stills import SUBJECTS, Step, Still, still_of
from consensus import project
from consensus.course.report.cases import CASES, Case, Part
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import parse

ACCOUNTS_DEFAULT: Final = 9_000
ACCOUNTS_MIN: Final = 25
"""The minimum number of accounts. The report's largest bank has five clusters, which all need accounts."""
FILES_KEPT: Final = 50
NAME_CHARS_MAX: Final = 100
STEPS_MAX: Final = 9
FAULT_VERBS: Final = {"fail": "fails", "recover": "is back"}
FORM_PARTS: Final = {
    Part.BALANCES: "balances",
    Part.DATABASE: "the whole database",
    Part.VIEWS: "changes of leader",
    Part.REASONS: "reasons",
    Part.RESHARD: "moved accounts",
    Part.PERFORMANCE: "speed",
    Part.LEVELS: "speed at both levels",
}
EXAMPLES: Final = (1, 2, 3)
"""The numbers of the test sets that are shown as examples of the course's file, in the list of files."""
_UPLOAD_ID: Final = re.compile(r"[0-9a-f]{16}")


async def parameters_of(given: dict[str, Any]) -> dict[str, Any]:
    """Convert the fields of a request (``given``) to a report's parameters: its file and number of accounts.

    A request supplies the file in one of two ways. ``content`` is the text of a new file, and ``upload`` is
    the id of a file that was stored for an earlier run. ``name`` is the file name to display, which defaults
    to "content".
    """
    parameters = {"accounts": given["accounts"]} if "accounts" in given else {}
    content, name, upload_id = given.get("content"), given.get("name"), given.get("upload")
    if content is not None:
        return parameters | await store_upload(bytes_of(content), name or "")
    if upload_id is not None:
        if not _UPLOAD_ID.fullmatch(upload_id) or not _upload_path(upload_id).is_file():
            raise invalid("upload", "this file is no longer stored; send its content again")
        return parameters | {"name": (name or "")[:NAME_CHARS_MAX] or "content", "upload": upload_id}
    if name is not None:
        raise invalid("name", "can only be used with content")
    return parameters


async def store_upload(data: bytes, name: str) -> dict[str, Any]:
    """Check a file of test sets and store it for a run. Return the parameters that refer to it.

    Raises:
        Problem: the file is malformed; the message gives the line and column (400).
        OSError: the file cannot be written.
    """
    await read_sets(data)  # only to validate the file
    upload_id = hashlib.sha256(data).hexdigest()[:16]
    await asyncio.to_thread(_write_and_delete_oldest, _upload_path(upload_id), data)
    return {"name": name[:NAME_CHARS_MAX] or "content", "upload": upload_id}


def _write_and_delete_oldest(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    for old_file in newest_first(own_files(path.parent, rf"{_UPLOAD_ID.pattern}\.csv"))[FILES_KEPT:]:
        old_file.unlink(missing_ok=True)


def _upload_path(upload_id: str) -> Path:
    return Path(settings.BANK_DATA) / "lab" / "reports" / f"{upload_id}.csv"


def options(parameters: dict[str, Any]) -> list[str]:
    file_option = ["--file", str(_upload_path(parameters["upload"]))] if "upload" in parameters else []
    accounts_option = ["--accounts", str(parameters["accounts"])] if "accounts" in parameters else []
    return file_option + accounts_option


def shell_line(parameters: dict[str, Any]) -> str:
    arguments = [project.command("report")]
    if "upload" in parameters:
        arguments.append("--file FILE")
    if "accounts" in parameters:
        arguments.append(f"--accounts {parameters['accounts']}")
    return " ".join((*arguments, "--output report.html"))


PLANNED_TRANSFER: Final = Step("planned", "transfer")
type Bank = tuple[int, int, set[int]]


class CaseState(NamedTuple):
    """One test case as the run's page lists it.

    Attributes:
        asks: what the case requires.
        state: ``ok``, ``not ok``, ``running``, or ``waits`` if the case has not started.
        seconds: how long the case took, or how long it has been running.
        wrong: descriptions of what failed.
        shares: the mix of its load, if it is a benchmark.
        bank: the bank as a test set began: its clusters, the nodes in each, and those that were not live.
        found: what a benchmark measured.
        steps: what happened in a test set, in order; until the report has ended, what is planned.
        subject: what it tests, if that is known.
        lines: the required and the found results of its main transfer; only for the built-in sets.
    """

    number: int
    title: str
    asks: str
    state: str
    seconds: float | None
    wrong: list[str]
    shares: tuple[Share, ...] = ()
    bank: Bank | None = None
    found: str = ""
    steps: tuple[Step, ...] = ()
    subject: str = ""
    still: Still | None = None
    lines: tuple[case_lines.Line, ...] = ()


def cases(
    progress: dict[str, Any], result: dict[str, Any] | None, *, is_built_in: bool = False
) -> list[CaseState]:
    """The state of each test case in the course's report. ``result`` is None until the report is done."""
    # Until there is a result, the progress lists the finished cases under "over".
    outcomes = (result or {}).get("cases") or progress.get("over", ())
    outcome_by_number = {outcome["case"]: outcome for outcome in outcomes}
    running_by_number = {entry["case"]: entry for entry in progress.get("running", ())}
    states = []
    for case in CASES:
        outcome = outcome_by_number.get(case.number)
        waiting = _planned(case, is_built_in)
        if outcome is not None:
            states.append(
                waiting._replace(
                    title=outcome.get("title", case.title).removeprefix(f"Test set {case.number}: "),
                    state="ok" if outcome["ok"] else "not ok",
                    seconds=outcome["seconds"],
                    wrong=outcome.get("wrong", []),
                    bank=_bank_of(outcome) if result else waiting.bank,
                    found=_found(outcome),
                    steps=_counted(_singles_of(outcome)) if result else waiting.steps,
                    still=waiting.still if outcome["ok"] else None,
                    lines=_filled_lines(waiting, outcome),
                )
            )
        elif case.number in running_by_number and result is None:
            elapsed_s = max(0.0, time.time() - running_by_number[case.number]["since"])
            states.append(waiting._replace(state="running", seconds=elapsed_s))
        elif result is None:
            states.append(waiting)
    return states


def _planned(case: Case, is_built_in: bool) -> CaseState:
    asks = ", ".join(FORM_PARTS[part] for part in case.parts)
    state = CaseState(case.number, case.title, asks, "waits", None, [])
    if case.load:
        return state._replace(shares=shares_of(case.load), subject=SUBJECTS[case.number])
    if not is_built_in:
        return state
    bank, steps, still, lines = _built_in_sets()[case.number]
    return state._replace(bank=bank, steps=steps, still=still, lines=lines, subject=SUBJECTS[case.number])


@cache
def _built_in_sets() -> dict[int, tuple[Bank, tuple[Step, ...], Still, tuple[case_lines.Line, ...]]]:
    file, data = read_shipped(COURSE_FILE)
    planned = {}
    for test_set in parse(data):
        size, _remark = bank_for(test_set, BankSize(file.sizes.clusters, file.sizes.nodes))
        singles = (
            PLANNED_TRANSFER if command.kind == "transfer" else _fault_step(command.kind, command.text)
            for command in test_set.commands
        )
        bank = _bank(*size, test_set.live)
        still = still_of(test_set)
        planned[test_set.number] = bank, _counted(singles), still, case_lines.blank(test_set, still)
    return planned


def _filled_lines(planned: CaseState, outcome: dict[str, Any]) -> tuple[case_lines.Line, ...]:
    singles = _singles_of(outcome)
    if planned.still is None or planned.still.position >= len(singles):
        return planned.lines
    return case_lines.filled(planned.lines, singles[planned.still.position], outcome["sets"][0]["balances"])


def _bank(clusters: int, nodes: int, live: Iterable[int]) -> Bank:
    return clusters, nodes, set(range(1, clusters * nodes + 1)).difference(live)


def _bank_of(outcome: dict[str, Any]) -> Bank | None:
    size = re.fullmatch(r"(\d+) clusters? of (\d+)", outcome.get("bank", ""))
    if size is None or not outcome.get("sets"):
        return None
    clusters, nodes = map(int, size.groups())
    return _bank(clusters, nodes, outcome["sets"][0]["live"])


def _found(outcome: dict[str, Any]) -> str:
    if levels := outcome.get("levels"):
        return str(levels["text"])
    benches = outcome.get("benches")
    return f"{benches[-1]['throughput_tps']:,.0f} a second" if benches else ""


def _singles_of(outcome: dict[str, Any]) -> list[Step | None]:
    if not outcome.get("sets"):
        return []
    commands = outcome["sets"][0]["commands"]
    reasons = (outcome.get("reasons") or {}).get("commands") or [""] * len(commands)
    return [_step_of(command, reason) for command, reason in zip(commands, reasons, strict=True)]


def _counted(singles: Iterable[Step | None]) -> tuple[Step, ...]:
    steps = []
    for step, alike in groupby(filter(None, singles)):
        count = len(list(alike))
        words = f"{count:,} {step.words}{'s' * (step is PLANNED_TRANSFER and count > 1)}"
        steps.append(step if step.kind in FAULT_VERBS else step._replace(words=words))
    if len(steps) > STEPS_MAX:
        steps[STEPS_MAX - 1 :] = [Step("more", f"and {len(steps) - STEPS_MAX + 1:,} more")]
    return tuple(steps)


def _step_of(command: dict[str, Any], reason: str) -> Step | None:
    """Describe how one command of a test set ended. None for a read, or a fault that did not happen."""
    kind, outcome = command["kind"], command["outcome"]
    if kind != "transfer":
        return _fault_step(kind, command["command"]) if outcome == "ok" else None
    words = "unanswered" if outcome == "unknown" else outcome
    return Step(outcome, f"{words}: {reason.partition(':')[0]}" if reason else words)


def _fault_step(kind: str, text: str) -> Step | None:
    if kind not in FAULT_VERBS:
        return None
    nodes = re.findall(r"\d+", text)  # it is spelled as in the file
    if len(nodes) > 1:
        return Step(kind, text)
    return Step(kind, f"{f'n{nodes[0]}' if nodes else 'the leader'} {FAULT_VERBS[kind]}")

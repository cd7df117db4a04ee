"""Supports lab runs of ``manage.py report``, which fills in the university course's report form.

The form is a fixed list of test cases. This module stores an uploaded file of test sets, builds the command
line, and lists the state of each case for the run's page.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
import time
from pathlib import Path
from typing import Any, Final, NamedTuple

from django.conf import settings

from bankweb.rest.problems import invalid
from bankweb.testsets.files import ACCOUNTS_MAX as ACCOUNTS_MAX
from bankweb.testsets.files import read_sets
from consensus import project
from consensus.course.report.cases import CASES

ACCOUNTS_DEFAULT: Final = 9_000
ACCOUNTS_MIN: Final = 25
"""The minimum number of accounts. The report's largest bank has five clusters, which all need accounts."""
FILES_KEPT: Final = 50
NAME_CHARS_MAX: Final = 100
_UPLOAD_ID: Final = re.compile(r"[0-9a-f]{16}")


async def parameters_of(given: dict[str, Any]) -> dict[str, Any]:
    """The parameters of a report: its file, and the number of accounts per bank.

    Raises:
        Problem: a field is wrong, or the file is malformed; the message gives the line and column (400).
    """
    parameters = {"accounts": given["accounts"]} if "accounts" in given else {}
    content, name, upload = given.get("content"), given.get("name"), given.get("upload")
    if content is not None:
        try:
            data = content.encode()
        except UnicodeEncodeError:
            raise invalid("content", "cannot be encoded as UTF-8") from None
        return parameters | await keep(data, name or "")
    if upload is not None:
        if not _UPLOAD_ID.fullmatch(upload) or not _path(upload).is_file():
            raise invalid("upload", "this file is no longer stored; send its content again")
        return parameters | {"name": (name or "")[:NAME_CHARS_MAX] or "content", "upload": upload}
    if name is not None:
        raise invalid("name", "can only be used with content")
    return parameters


async def keep(data: bytes, name: str) -> dict[str, Any]:
    """Check a file of test sets and store it for its run; returns the parameters that refer to it.

    Raises:
        Problem: it is malformed; the message gives the line and column (400).
        OSError: it cannot be written.
    """
    await read_sets(data)
    upload = hashlib.sha256(data).hexdigest()[:16]
    await asyncio.to_thread(_write, _path(upload), data)
    return {"name": name[:NAME_CHARS_MAX] or "content", "upload": upload}


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    newest_first = sorted(path.parent.iterdir(), key=lambda file: file.stat().st_mtime, reverse=True)
    for old in newest_first[FILES_KEPT:]:
        old.unlink(missing_ok=True)


def _path(upload: str) -> Path:
    return Path(settings.BANK_DATA) / "lab" / "reports" / f"{upload}.csv"


def options(parameters: dict[str, Any]) -> list[str]:
    """The options of ``manage.py report``."""
    file_option = ["--file", str(_path(parameters["upload"]))] if "upload" in parameters else []
    return file_option + (["--accounts", str(parameters["accounts"])] if "accounts" in parameters else [])


def shell_line(parameters: dict[str, Any]) -> str:
    """The shell command for the same report."""
    arguments = [project.command("report")]
    if "upload" in parameters:
        arguments.append("--file FILE")
    if "accounts" in parameters:
        arguments.append(f"--accounts {parameters['accounts']}")
    return " ".join((*arguments, "--output report.html"))


class CaseState(NamedTuple):
    """One test case as the run's page lists it.

    ``asks`` is what the case requires. ``state`` is ``ok``, ``not ok``, ``running`` or ``waits``. ``wrong``
    lists what failed.
    """

    number: int
    title: str
    asks: str
    state: str
    seconds: float | None
    wrong: list[str]


def cases(progress: dict[str, Any], result: dict[str, Any] | None) -> list[CaseState]:
    """The cases of a running or finished report."""
    finished = {case["case"]: case for case in (result or {}).get("cases") or progress.get("over", ())}
    running = {case["case"]: case for case in progress.get("running", ())}
    states = []
    for case in CASES:
        outcome = finished.get(case.number)
        title, asks = case.title, case.asks
        if outcome is not None:
            title = outcome.get("title", title)
            state = "ok" if outcome["ok"] else "not ok"
            states.append(
                CaseState(case.number, title, asks, state, outcome["seconds"], outcome.get("wrong", []))
            )
        elif case.number in running and result is None:
            elapsed_s = max(0.0, time.time() - running[case.number]["since"])
            states.append(CaseState(case.number, title, asks, "running", elapsed_s, []))
        elif result is None:
            states.append(CaseState(case.number, title, asks, "waits", None, []))
    return states

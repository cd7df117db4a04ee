"""Stores uploaded files of transfers in the data folder, under a hash of their content.

Identical uploads share one file, which is deleted when no benchmark uses it. A run has the file's name in
``parameters["replay"]``, so it can be repeated.
"""

from __future__ import annotations

import hashlib
import re
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from django.conf import settings

from bankweb.benchmarks.models import Benchmark
from bankweb.rest.problems import Problem, invalid
from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.length import format_duration, speed_suggestion

if TYPE_CHECKING:
    from consensus.benchmark.replay.trace import Trace

FOLDER: Final = "replays"
_STORED_NAME: Final = re.compile(r"[0-9a-f]{16}\.csv")
RUN_MAX_S: Final = 3_600.0
"""Maximum duration of a replay, since it holds up the queue."""
UNUSED_MAX_AGE_S: Final = 3_600.0
"""An unused file is deleted at this age. A newer file may belong to a run that is not stored yet."""


def path(name: str) -> Path:
    """The path of a stored file."""
    assert _STORED_NAME.fullmatch(name)
    return Path(settings.BANK_DATA) / FOLDER / name


def take(text: str, parameters: dict[str, Any] | None = None) -> str:
    """Store a file and return its name. If ``text`` is already such a name, return it. This blocks.

    Args:
        text: a table of transfers, or a name.
        parameters: the parameters of the run: how to parse the file, and how fast to replay it.

    Raises:
        Problem: the text is neither, a row is wrong, or the replay would take too long (400).
    """
    parameters = parameters or {}
    name, trace = look(text, parameters)
    # The time limit does not apply to files in the project's own format (numeric accounts), because the first
    # release accepted them at any length.
    is_own_format = not trace.accounts
    if not is_own_format and trace.length_s / parameters.get("speed", 1.0) >= RUN_MAX_S:
        speed_advice = speed_suggestion(trace.length_s).replace("--", "")  # REST parameters have no dashes
        raise invalid(
            "speed",
            f"{format_duration(trace.length_s)} of trace; a run takes less than an hour: {speed_advice}",
        )
    return name


def look(text: str, parameters: dict[str, Any] | None = None) -> tuple[str, Trace]:
    """Like :func:`take`, but without the time limit. Returns the file's name and a summary of its content.

    Raises:
        Problem: it cannot be replayed with these parameters (400). If the only problem is that some columns
            were not recognised, the file is stored anyway. ``extra`` then has its name (``replay``), its
            ``columns``, and the recognised ones (``found``).
    """
    if _STORED_NAME.fullmatch(text):
        if not path(text).is_file():
            raise invalid("replay", f"there is no file {text} any more")
        path(text).touch()
        return text, _read(path(text), text, parameters or {})
    data = text.encode(errors="replace")
    name = f"{hashlib.sha256(data).hexdigest()[:16]}.csv"
    target = path(name)
    target.parent.mkdir(parents=True, exist_ok=True)
    temporary = target.with_suffix(f".{time.monotonic_ns()}.part")
    try:
        temporary.write_bytes(data)
        try:
            trace = _read(temporary, name, parameters or {})
        except Problem as problem:
            if "columns" in problem.extra:
                temporary.replace(target)
            raise
        temporary.replace(target)
    finally:
        temporary.unlink(missing_ok=True)
    return name, trace


def _read(file: Path, name: str, parameters: dict[str, Any]) -> Trace:
    """Parse the whole file once.

    Raises:
        Problem: it cannot be replayed with these parameters (400).
    """
    # Imported here, because they need NumPy.
    from consensus.benchmark.replay.table import ColumnsError
    from consensus.benchmark.replay.trace import Reading, prepare

    parse_options = Reading(
        parameters.get("columns", ""),
        parameters.get("time_format", ""),
        parameters.get("decimal", ""),
        parameters.get("transactions", 0),
    )
    try:
        with tempfile.TemporaryDirectory(prefix="paxos-bank-replay-") as folder:
            return prepare(str(file), folder, parse_options)
    except LoadError as error:
        # The message is written for the command line, so remove its path and the dashes of its options.
        cause = str(error).removeprefix("replay: ").replace(str(file), "the file").replace("--", "")
        field = "columns" if cause.startswith("columns: ") else "replay"
        problem = invalid(field, cause.removeprefix("columns: "))
        if isinstance(error, ColumnsError) and error.names:
            problem.extra = {"replay": name, "columns": error.names, "found": error.found}
        raise problem from error


def prune() -> None:
    """Delete files that no benchmark uses. Blocks, and reads the database."""
    folder = Path(settings.BANK_DATA) / FOLDER
    if not folder.is_dir():
        return
    used = set(
        Benchmark.objects.exclude(parameters__replay=None).values_list("parameters__replay", flat=True)
    )
    for file in folder.iterdir():
        if file.name not in used and time.time() - file.stat().st_mtime > UNUSED_MAX_AGE_S:
            file.unlink(missing_ok=True)


def check(parameters: dict[str, Any]) -> None:
    """Raise Problem (400) if the request sets a parameter that the file already determines."""
    for name in ("preset", "rate", "duration", "mix", "read_only", "cross_shard", "sweep"):
        if name in parameters:
            raise Problem(
                "invalid",
                f"{name}: the file to replay decides the transfers and their times; leave it out",
                name,
            )

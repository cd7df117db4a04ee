"""Stores the uploaded files that benchmarks replay. Each is a trace: a CSV table of transfers.

Each file is kept in the data folder and named after a hash of its content. Identical uploads therefore share
one file, which is deleted when no benchmark uses it. A run records the file's name in
``parameters["replay"]``, so that the run can be repeated.
"""

import hashlib
import re
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from django.conf import settings

from bankweb.benchmarks.models import Benchmark
from bankweb.file_ages import own_files
from bankweb.rest.problems import Problem, invalid
from consensus.atomic import replacing
from consensus.benchmark.generator import LoadError
from consensus.benchmark.options import DEFAULT_BANK_SIZES
from consensus.benchmark.replay.length import format_duration, speed_suggestion
from consensus.files.kinds import from_base64
from consensus.wording import counted

if TYPE_CHECKING:
    from consensus.benchmark.replay.trace import Trace

FOLDER: Final = "replays"
_STORED_NAME: Final = re.compile(r"[0-9a-f]{16}\.csv")
RUN_MAX_S: Final = 3_600.0
"""Maximum duration of a replay. It is limited because other benchmarks have to wait for it."""
UNUSED_MAX_AGE_S: Final = 3_600.0
"""An uploaded file that no stored benchmark refers to is deleted once it is this old.

A younger file is kept, because it may belong to a run that is not in the database yet.
"""


def path(name: str) -> Path:
    assert _STORED_NAME.fullmatch(name)
    return Path(settings.BANK_DATA) / FOLDER / name


def record_path(benchmark: int) -> Path:
    """The file in which a replay in epochs stores its transfers, and each account's cluster in each epoch."""
    return Path(settings.BANK_DATA) / FOLDER / f"epochs-{benchmark}.npz"


def store_for_run(text: str, parameters: dict[str, Any] | None = None) -> str:
    """Store a file and return its name. This function does blocking I/O."""
    parameters = parameters or {}
    name, trace = store_and_parse(text, parameters)
    if epochs := parameters.get("epochs"):  # they run at full speed
        if epochs > trace.transfers:
            raise invalid("epochs", f"the file has only {counted(trace.transfers, 'transfer')}")
        return name
    # The time limit does not apply to files in Paxos Bank's native format (with numeric accounts), because
    # the first release accepted them at any length.
    is_native_format = not trace.accounts  # accounts are counted only for other formats
    if not is_native_format and trace.length_s / parameters.get("speed", 1.0) >= RUN_MAX_S:
        speed_advice = speed_suggestion(trace.length_s).replace("--", "")  # REST parameters have no dashes
        raise invalid(
            "speed",
            f"{format_duration(trace.length_s)} of trace; a run takes less than an hour: {speed_advice}",
        )
    return name


def store_and_parse(text: str, parameters: dict[str, Any] | None = None) -> tuple[str, Trace]:
    """Store a file, and return its name and a summary of its content.

    The arguments are those of :func:`store_for_run`, but the duration of the replay is not checked.
    """
    if _STORED_NAME.fullmatch(text):
        if not path(text).is_file():
            raise invalid("replay", f"there is no file {text} any more")
        path(text).touch()  # so that prune() keeps it
        return text, _parse_trace(path(text), text, parameters or {})
    return store_data(from_base64(text) or text.encode(errors="replace"), parameters or {})


def store_data(data: bytes, parameters: dict[str, Any]) -> tuple[str, Trace]:
    """Like :func:`store_and_parse`, but takes the file's bytes as they were uploaded."""
    name = f"{hashlib.sha256(data).hexdigest()[:16]}.csv"
    stored_path = path(name)
    stored_path.parent.mkdir(parents=True, exist_ok=True)
    with replacing(stored_path, stored_path.with_suffix(f".{time.monotonic_ns()}.part")) as draft:
        draft.write_bytes(data)
        try:
            return name, _parse_trace(draft, name, parameters)
        except Problem as problem:
            if "columns" not in problem.extra:
                raise
            question = problem  # the file is kept until the user has chosen its columns
    raise question


def _parse_trace(file: Path, name: str, parameters: dict[str, Any]) -> Trace:
    """Parse the whole file, and return a summary of its content. ``name`` is the name to store it under."""
    # Imported here, because they need NumPy.
    from consensus.benchmark.replay.table import ColumnsError
    from consensus.benchmark.replay.trace import ParseOptions, prepare

    try:
        with tempfile.TemporaryDirectory(prefix="paxos-bank-replay-") as folder:
            accounts = parameters.get("accounts") or DEFAULT_BANK_SIZES["accounts"]
            return prepare(str(file), folder, ParseOptions.of(parameters), accounts)
    except LoadError as error:
        # The message is written for the command line, so remove the file's path and the dashes of options.
        reason = str(error).removeprefix("replay: ").replace(str(file), "the file").replace("--", "")
        field = next((name for name in ("columns", "where") if reason.startswith(f"{name}: ")), "replay")
        problem = invalid(field, reason.removeprefix(f"{field}: "))
        if isinstance(error, ColumnsError) and error.names:
            problem.extra = {"replay": name, "columns": error.names, "found": error.found}
        raise problem from error


def prune() -> None:
    """Delete old files that no benchmark uses. This function does blocking I/O and reads the database."""
    folder = Path(settings.BANK_DATA) / FOLDER
    if not folder.is_dir():
        return
    used_names = set(
        Benchmark.objects.exclude(parameters__replay=None).values_list("parameters__replay", flat=True)
    )
    used_names |= {record_path(key).name for key in Benchmark.objects.values_list("pk", flat=True)}
    for file in own_files(folder, r"[0-9a-f]{16}\.(csv|\d+\.part)|epochs-\d+\.npz(\.new)?"):
        if file.name not in used_names and time.time() - file.stat().st_mtime > UNUSED_MAX_AGE_S:
            file.unlink(missing_ok=True)


def check(parameters: dict[str, Any]) -> None:
    """Raise Problem (400) if the request sets a parameter that the file already determines."""
    for name in ("preset", "rate", "duration", "mix", "read_only", "cross_shard", "sweep"):
        if name in parameters:
            raise invalid(name, "the file to replay decides the transfers and their times; leave it out")

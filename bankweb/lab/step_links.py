"""Builds URLs of ``/lab/step/``, the page on which a visitor steps through a simulated cluster by hand."""

import re
from hashlib import sha256
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

import msgspec
from django.conf import settings
from django.urls import reverse

from bankweb.file_ages import newest_first, own_files
from consensus.sandbox.boards.failed_run import FailedRun


def link(board: dict[str, str], moves: list[str], **more: str) -> str:
    moves_parameter = {"moves": ",".join(moves)} if moves else {}
    query = board | moves_parameter | more
    return f"{reverse('step')}?{urlencode(query, safe=',')}" if query else reverse("step")


# --- failed simulations, stored so that a short URL opens them ------------------------------------

KEPT_MAX: Final = 1_000
_NAME_PATTERN: Final = re.compile(r"[0-9a-f]{12}")
"""A run's name is the first 12 hex digits of the SHA-256 hash of its JSON."""


def store_run(run: FailedRun) -> str:
    """Store ``run`` and return the URL that replays it. Deletes the oldest runs if there are too many.

    Raises:
        OSError: the data folder is not writable.
    """
    data = msgspec.json.encode(run)
    name = sha256(data).hexdigest()[:12]
    folder = _folder()
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"{name}.json").write_bytes(data)
    for path in newest_first(own_files(folder, rf"{_NAME_PATTERN.pattern}\.json"))[KEPT_MAX:]:
        path.unlink(missing_ok=True)
    return f"{reverse('step')}?run={name}"


def find(name: str) -> FailedRun | None:
    """The run stored under ``name``; None if it is missing or was stored in an incompatible format."""
    if not _NAME_PATTERN.fullmatch(name):
        return None
    try:
        return msgspec.json.decode((_folder() / f"{name}.json").read_bytes(), type=FailedRun)
    except FileNotFoundError, msgspec.DecodeError:
        return None


def _folder() -> Path:
    return Path(settings.BANK_DATA) / "lab" / "runs"

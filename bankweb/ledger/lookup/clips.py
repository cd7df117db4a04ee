"""Keeps the transfers that were sent by hand playable, after the site's recording has dropped them.

A *clip* is the part of the recording in which one transfer happens: ``{"state": …, "events": […]}``, the
state before it and all events until just after it. It is the file ``clips/<id>.json.gz`` in the data folder.
The oldest clips are deleted, and their transfers are then played from their steps, without Paxos.
"""

import asyncio
import gzip
import logging
from itertools import islice
from pathlib import Path
from typing import Final

import msgspec
from django.conf import settings

from bankweb.file_ages import newest_first, own_files, surplus
from bankweb.ledger.lookup import steps
from bankweb.observatory import recording_exports, recordings
from bankweb.store import StoreError
from consensus.atomic import replacing
from consensus.trace.events import TraceError
from consensus.trace.reader import Recording

_log = logging.getLogger(__name__)

CLIPS_MAX: Final = 1_000
BYTES_MAX: Final = 64 << 20
EVENTS_MAX: Final = 50_000
LEAD_US: Final = 200_000
AFTERMATH_US: Final = 1_000_000
"""A transfer's clip goes on this long after its last step, to show the followers learning of it."""
WAITS_MAX: Final = 12
SUFFIX: Final = ".json.gz"


def _folder() -> Path:
    return Path(settings.BANK_DATA) / "clips"


def path_of(tx: str) -> Path:
    return _folder() / f"{tx}{SUFFIX}"


def _paths() -> list[Path]:
    return own_files(_folder(), r"[0-9a-f]{32}-\d+\.json\.gz")


def newest() -> list[str]:
    """The ids of the transfers that have a clip, newest first."""
    return [path.name.removesuffix(SUFFIX) for path in newest_first(_paths())]


async def keep(tx: str, recording_id: str) -> None:
    """Wait until the nodes have reported the events of ``tx``, then copy its clip out of the recording."""
    try:
        for _ in range(WAITS_MAX):
            await asyncio.sleep(steps.QUIET_S)
            found = await steps.steps().find(tx)
            if found.settled and any(step["k"] == "tx.reply" for step in found.steps):
                break
        path = recordings.find(recording_id)
        if found.steps and path is not None:
            await asyncio.to_thread(cut, tx, path, found.steps[0]["ts"], found.steps[-1]["ts"])
    except (OSError, StoreError, TraceError) as error:
        _log.warning("the clip of %s is not kept: %s", tx, error)


def cut(tx: str, recording_path: Path, first_us: int, last_us: int) -> None:
    recording = Recording(recording_path)
    start_us = first_us - LEAD_US
    clip = {
        "state": recording_exports.state_before(recording, start_us),
        "events": list(islice(recording.between(start_us, last_us + AFTERMATH_US), EVENTS_MAX)),
    }
    _folder().mkdir(exist_ok=True)
    with replacing(path_of(tx), path_of(tx).with_suffix(".part")) as draft:
        draft.write_bytes(gzip.compress(msgspec.json.encode(clip), recording_exports.COMPRESSION_LEVEL))
    for path in surplus(_paths(), CLIPS_MAX, BYTES_MAX):
        path.unlink(missing_ok=True)

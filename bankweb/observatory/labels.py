"""Stores the names of recordings. A name is chosen by a user, or derived from the recording's contents.

A small file next to each recording, called its label, stores the chosen name and a summary of the contents.
If the label is missing or damaged, the recording has a generic name until it is summarized again.
"""

import logging
import threading
from itertools import islice
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.atomic import replacing
from consensus.trace.contents import END_OF_TIME_US, FAULT_KINDS, NOTABLE_EVENTS_MAX, Contents, contents_of
from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX
from consensus.wording import printable

_log = logging.getLogger(__name__)

NAME_MAX: Final = 80
SUFFIX: Final = ".label"
FAULT_TIMES_MAX: Final = 30
_write_lock: Final = threading.Lock()


class Label(msgspec.Struct, frozen=True):
    """The name of a recording and a summary of its contents.

    Attributes:
        name: given by a user, or the title of the recorded scenario; "" for none.
        contents: the summary; None until it has been computed.
        stamp: the value of ``Recording.stamp()`` when ``contents`` was computed, to detect later changes.
        clusters: the nodes of each cluster, for the recording's thumbnail.
        hit: the nodes that were stopped at some time.
        fault_times: when faults happened, for the thumbnail's time line; None until computed. It has at most
            :data:`FAULT_TIMES_MAX` entries.
    """

    name: str = ""
    contents: Contents | None = None
    stamp: str = ""
    clusters: list[list[int]] = []
    hit: list[int] = []
    fault_times: list[int] | None = None


def file_of(path: Path) -> Path:
    if path.is_dir():
        return path / f"recording{SUFFIX}"
    return path.with_name(path.name.removesuffix(SEGMENT_SUFFIX) + SUFFIX)


def read(path: Path) -> Label:
    try:
        return msgspec.json.decode(file_of(path).read_bytes(), type=Label)
    except OSError, msgspec.DecodeError:
        return Label()


def rename(path: Path, name: str) -> None:
    """Name a recording. If ``name`` is empty, the recording is named after its contents again.

    Raises:
        OSError: the name could not be written.
    """
    _update_label(path, name=cleaned(name))


def cleaned(name: str) -> str:
    """``name`` as one line without control characters, cut to :data:`NAME_MAX` characters."""
    return printable(name)[:NAME_MAX]


def contents(path: Path) -> Contents:
    """Return the summary of a recording. It is cached in the label until the recording changes.

    Raises:
        TraceError: the recording cannot be read.
    """
    recording = Recording(path)
    stamp = str(recording.stamp())
    label = read(path)
    if label.contents is not None and label.stamp == stamp and label.fault_times is not None:
        return label.contents
    clusters = [cluster["nodes"] for cluster in recording.whole_header()["topology"]["clusters"]]
    outages = islice(recording.between(0, END_OF_TIME_US, FAULT_KINDS), NOTABLE_EVENTS_MAX)
    faults = [event for event in outages if not event.get("planned")]
    hit = sorted({event["n"] for event in faults if event["k"].startswith("node.")})
    times = _thinned([event["ts"] for event in faults])
    summary = contents_of(recording)
    try:
        _update_label(path, contents=summary, stamp=stamp, clusters=clusters, hit=hit, fault_times=times)
    except OSError as error:
        _log.warning("the summary of %s is not stored and will be made again: %s", path.name, error)
    return summary


def _thinned(times: list[int]) -> list[int]:
    """Thin out ``times``: split their range into :data:`FAULT_TIMES_MAX` periods, and keep one in each."""
    first = min(times, default=0)
    period = (max(times, default=0) - first) // FAULT_TIMES_MAX + 1
    return list({(time - first) // period: time for time in times}.values())


def forget(path: Path) -> None:
    with _write_lock:
        file_of(path).unlink(missing_ok=True)


def _update_label(path: Path, **fields: Any) -> None:
    """Set some fields of a label; the others keep their values on the disk."""
    with _write_lock:
        path.stat()  # raises if the recording is gone, so that no orphaned label is written
        with replacing(file_of(path), file_of(path).with_suffix(".part")) as draft:
            draft.write_bytes(msgspec.json.encode(msgspec.structs.replace(read(path), **fields)))


def name_of(label: Label, header: dict[str, Any]) -> str:
    """The name that pages show for a recording.

    This is the name in the label, if there is one. Otherwise it is derived from the summary. Without a
    summary, it only says whether the recording comes from a simulation or from a real bank.
    """
    if label.name:
        return label.name
    if label.contents is not None:
        return label.contents.name
    return f"Simulated run, seed {header['seed']}" if header["src"] == "sim" else "Run of a bank"

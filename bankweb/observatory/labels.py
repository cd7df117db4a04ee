"""Names of recordings: given by a user, or derived from the contents.

A small file next to each recording, called its label, stores the given name and a summary of the contents. If
the label is missing or damaged, the recording has a generic name until it is summarized again.
"""

from __future__ import annotations

import logging
import threading
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.trace.contents import Contents, contents_of
from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX

_log = logging.getLogger(__name__)

NAME_MAX: Final = 80
SUFFIX: Final = ".label"
_write_lock: Final = threading.Lock()


class Label(msgspec.Struct, frozen=True):
    """The name and the contents of a recording.

    Attributes:
        name: given by a user, or the title of the recorded scenario; "" for none.
        contents: None until they are summarized.
        stamp: the value of ``Recording.stamp()`` when ``contents`` was computed, to detect later changes.
    """

    name: str = ""
    contents: Contents | None = None
    stamp: str = ""


def file_of(path: Path) -> Path:
    """The file that has the label of the recording at ``path``."""
    if path.is_dir():
        return path / f"recording{SUFFIX}"
    return path.with_name(path.name.removesuffix(SEGMENT_SUFFIX) + SUFFIX)


def read(path: Path) -> Label:
    """The label of a recording; an empty one if it is missing or damaged."""
    try:
        return msgspec.json.decode(file_of(path).read_bytes(), type=Label)
    except (OSError, msgspec.DecodeError):
        return Label()


def rename(path: Path, name: str) -> None:
    """Name a recording; with "" it is named after its contents again.

    Raises:
        OSError: the name could not be written.
    """
    _update_label(path, name=cleaned(name))


def cleaned(name: str) -> str:
    """``name`` as one line without control characters, cut to :data:`NAME_MAX`."""
    printable = "".join(char if char.isprintable() else " " for char in name)
    return " ".join(printable.split())[:NAME_MAX]


def contents(path: Path) -> Contents:
    """A summary of a recording; computed again after the recording has grown.

    Raises:
        TraceError: it cannot be read.
    """
    recording = Recording(path)
    stamp = str(recording.stamp())
    label = read(path)
    if label.contents is not None and label.stamp == stamp:
        return label.contents
    summary = contents_of(recording)
    try:
        _update_label(path, contents=summary, stamp=stamp)
    except OSError as error:
        _log.warning("the summary of %s is not stored and will be made again: %s", path.name, error)
    return summary


def forget(path: Path) -> None:
    """Delete the label of a recording that is deleted."""
    with _write_lock:
        file_of(path).unlink(missing_ok=True)


def _update_label(path: Path, **fields: Any) -> None:
    """Set some fields of a label; the others keep their values on the disk."""
    with _write_lock:
        path.stat()  # raises if the recording is gone, so that no orphaned label is written
        _write(path, msgspec.structs.replace(read(path), **fields))


def _write(path: Path, label: Label) -> None:
    file = file_of(path)
    temporary = file.with_suffix(".part")
    try:
        temporary.write_bytes(msgspec.json.encode(label))
        temporary.replace(file)
    finally:
        temporary.unlink(missing_ok=True)


def name_of(label: Label, header: dict[str, Any]) -> str:
    """The name to show: given by a user, else from the contents, else from the source.

    Args:
        label: the recording's label.
        header: the recording's header, with ``src`` and ``seed``.
    """
    if label.name:
        return label.name
    if label.contents is not None:
        return label.contents.name
    return f"Simulated run, seed {header['seed']}" if header["src"] == "sim" else "Run of a bank"

"""Stores the index of a trace recording in a file next to it, so that other processes can reuse the index.

The index lets :mod:`consensus.trace.blocks` seek in a recording. The index file is only a cache. If it is
missing, damaged or out of date, the index is built again. A failure to write it is therefore not an error.

In these functions, ``file`` is the recording's file, not the index file.
"""

import logging
import os
import threading
import zlib
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.atomic import replacing

_log = logging.getLogger(__name__)

SUFFIX: Final = ".index"
CHECKSUM_BYTES: Final = 4
VERSION: Final = 1


def _checksum(body: bytes) -> bytes:
    return zlib.crc32(body).to_bytes(CHECKSUM_BYTES)


def path_of(file: Path) -> Path:
    return file.with_name(file.name + SUFFIX)


def load[T](file: Path, stamp: tuple[int, int], kind: type[T]) -> T | None:
    """Load the index of ``file`` as a value of the type ``kind``. Returns None if there is no usable index.

    ``stamp`` is the current size and modification time (in nanoseconds) of ``file``. An index that was saved
    with a different stamp is out of date.
    """
    try:
        data = path_of(file).read_bytes()
        stored_checksum, body = data[:CHECKSUM_BYTES], data[CHECKSUM_BYTES:]
        if stored_checksum != _checksum(body):
            return None
        version, size, mtime_ns, raw_index = msgspec.msgpack.decode(
            body, type=tuple[int, int, int, msgspec.Raw]
        )
        if (version, size, mtime_ns) != (VERSION, *stamp):
            return None
        return msgspec.msgpack.decode(raw_index, type=kind)
    except OSError, msgspec.DecodeError:
        return None


def save(file: Path, stamp: tuple[int, int], value: Any) -> None:
    """Store ``value`` as the index of ``file``.

    ``stamp`` is the size and modification time of ``file``, by which :func:`load` detects an outdated index.
    """
    path, body = path_of(file), msgspec.msgpack.encode((VERSION, *stamp, value))
    try:
        with replacing(path, path.with_suffix(f".{os.getpid()}-{threading.get_ident()}.part")) as draft:
            draft.write_bytes(_checksum(body) + body)
            file.stat()  # raises if the recorder has deleted the file by now
    except OSError as error:
        _log.info("the index of %s is not stored: %s", file.name, error)


def forget(file: Path) -> None:
    path_of(file).unlink(missing_ok=True)

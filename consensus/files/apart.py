"""Reads a large workbook in another process, if the caller has more to do meanwhile.

Parsing one takes seconds of pure Python. In a thread, it would hold the interpreter's lock nearly all that
time, and so slow down every other request of the site.
"""

import gc
import pickle
import sys
import threading
import zipfile
from collections.abc import Callable
from typing import IO, Final

from consensus import child
from consensus.files import NoTextError

SMALL_BYTES: Final = 1 << 20
"""A workbook with at most this much XML is read in this process, since starting another takes as long."""


def is_due(workbook: IO[bytes]) -> bool:
    """Whether to read ``workbook`` in another process: it is large, and this is not the main thread.

    Code on the main thread belongs to a command, or to that other process, so it delays no other work.
    """
    if threading.current_thread() is threading.main_thread():
        return False
    with zipfile.ZipFile(workbook) as archive:
        size = sum(member.file_size for member in archive.infolist())
    workbook.seek(0)
    return size > SMALL_BYTES


def call[Result](work: Callable[[], Result]) -> Result:
    """Return what ``work`` returns in another process, or raise the ``ValueError`` that it raises there."""
    try:
        result: Result = child.call(f"{__name__}:read", pickle.dumps(work))
    except child.ChildError as error:
        raise NoTextError(f"could not be read: {error}") from error
    return result


def read(pickled_work: bytes) -> object:
    gc.disable()  # the process ends soon
    sys.modules["numpy"] = None  # type: ignore[assignment]  # openpyxl would import it, only for writing
    return pickle.loads(pickled_work)()

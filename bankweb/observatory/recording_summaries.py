"""What lists show of each recording. The functions block on file I/O."""

import logging
import threading
from pathlib import Path
from typing import Final

from cachetools import LRUCache, cached

from bankweb.observatory import labels, schemas
from bankweb.observatory.recordings import id_of, paths
from consensus.trace.events import TraceError
from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX

_log = logging.getLogger(__name__)

SPAN_CACHE_MAX: Final = 256


def list_summaries() -> list[schemas.Recording]:
    summaries = []
    for path in paths():
        try:
            summaries.append(read_summary(path))
        except TraceError as error:
            _log.warning("not listed: %s", error)
    return summaries


@cached(
    LRUCache(SPAN_CACHE_MAX), key=lambda path, recording: (path, recording.stamp()), lock=threading.Lock()
)
def span_of(path: Path, recording: Recording) -> tuple[int, int, int, int]:
    """The start time, end time, first sequence number and last sequence number of a recording."""
    return recording.span()


def read_summary(path: Path) -> schemas.Recording:
    """The summary of a recording, as shown in lists."""
    recording = Recording(path)
    start, end, first_sequence, last_sequence = span_of(path, recording)
    files = list(path.glob(f"*{SEGMENT_SUFFIX}")) if path.is_dir() else [path]
    header = recording.header
    label = labels.read(path)
    playback_start = start if label.contents is None else max(start, label.contents.opens)
    return schemas.Recording(
        id=id_of(path),
        name=labels.name_of(label, header),
        opens=playback_start,
        run=header["run"],
        src=header["src"],
        saved=not path.is_dir(),
        seed=header["seed"],
        start=start,
        end=end,
        first=first_sequence,
        last=last_sequence,
        truncated=header["truncated"],
        bytes=sum(file.stat().st_size for file in files),
    )

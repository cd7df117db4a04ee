"""Exports a recording file as a standalone web page. The file need not be in a site's data folder."""

import shutil
import tempfile
from pathlib import Path

from bankweb.observatory import labels
from bankweb.observatory.recording_pages import context_from_description
from bankweb.observatory.recording_summaries import read_summary
from bankweb.observatory.saved_page import saved_page
from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX


def write_page(recording: Path, page: Path) -> None:
    """Write ``page``, one HTML file that plays ``recording``.

    Raises:
        OSError: a file cannot be read or written.
        TraceError: the recording cannot be read.
    """
    # Work on a copy, because reading a recording creates an index file next to it.
    with tempfile.TemporaryDirectory(prefix="paxos-bank-page-") as folder:
        copy_path = Path(folder) / f"{page.stem}{SEGMENT_SUFFIX}"
        shutil.copyfile(recording, copy_path)
        labels.contents(copy_path)  # summarizes the recording, which names it
        description, topology = read_summary(copy_path), Recording(copy_path).header["topology"]
        context = context_from_description(description, topology)  # the template context of a recording
        html = saved_page(None, context, copy_path, description.start, description.end)
    page.write_text(html, encoding="utf-8")

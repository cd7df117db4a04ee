"""Writes the web page of a recording that is stored outside any site's data folder."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from consensus.trace.reader import Recording
from consensus.trace.recorder import SEGMENT_SUFFIX


def write_page(recording: Path, page: Path) -> None:
    """Write ``page``, one HTML file that plays ``recording``.

    Raises:
        OSError: a file cannot be read or written.
        TraceError: the recording cannot be read.
    """
    # Imported here, since they load the site's apps.
    from bankweb.observatory import labels
    from bankweb.observatory.recording_pages import cluster_rows, shown
    from bankweb.observatory.recordings import described
    from bankweb.observatory.saved_page import saved_page

    # Work on a copy, because reading a recording creates an index file next to it.
    with tempfile.TemporaryDirectory(prefix="paxos-bank-page-") as folder:
        path = Path(folder) / f"{page.stem}{SEGMENT_SUFFIX}"
        shutil.copyfile(recording, path)
        labels.contents(path)  # gives the recording a name
        summary, topology = described(path), Recording(path).header["topology"]
        context = shown(summary, topology)  # the template context of a recording
        context["clusters"] = cluster_rows(topology)
        html = saved_page(None, context, path, summary["start"], summary["end"])
    page.write_text(html, encoding="utf-8")

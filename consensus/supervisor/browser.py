"""Opens a secret URL in the browser without putting it on a command line, which other users can read."""

from __future__ import annotations

import html
import threading
import webbrowser
from pathlib import Path
from typing import Final

from consensus.supervisor.folder import write_durably

PAGE: Final = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="referrer" content="no-referrer">
<meta http-equiv="refresh" content="0; url={url}">
<title>Paxos Bank</title>
<p><a href="{url}">Open the bank</a></p>
"""


def open_privately(url: str, page: Path) -> None:
    """Open ``url`` in the user's browser through ``page``, a file that redirects to it.

    Only this user can read the file. It is not deleted here, because the browser may read it after this
    function returns; the caller must delete it. The browser is opened from a thread, because a terminal
    browser blocks until it exits.

    Raises:
        OSError: the file cannot be written.
    """
    write_durably(page, PAGE.format(url=html.escape(url)), mode=0o600)
    threading.Thread(target=webbrowser.open, args=(page.as_uri(),), name="browser", daemon=True).start()

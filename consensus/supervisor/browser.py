"""Opens a secret URL in the browser without putting it on a command line, where other users could read it."""

import html
import shutil
import subprocess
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
    """Open ``url`` in the user's browser by way of an HTML file that redirects to it.

    The file is written to the path ``page``, and only this user can read it. The caller must delete it later,
    because the browser may read it after this function has returned.

    The browser is opened from a thread, because opening a text-mode browser blocks until that browser exits.

    Raises:
        OSError: the file cannot be written.
    """
    write_durably(page, PAGE.format(url=html.escape(url)), mode=0o600)
    threading.Thread(target=_open, args=(page,), name="browser", daemon=True).start()


def _open(page: Path) -> None:
    # Under WSL the browser is a Windows program, for which the file has another path.
    if shutil.which("wslpath") and shutil.which("explorer.exe"):
        translation = subprocess.run(["wslpath", "-w", page], capture_output=True, check=False)
        if translation.returncode == 0:
            subprocess.run(["explorer.exe", translation.stdout.rstrip(b"\n")], check=False)
            return
    webbrowser.open(page.as_uri())

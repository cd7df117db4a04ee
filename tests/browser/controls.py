"""Records which UI controls (buttons, links, fields) the browser tests have seen, and which they have used.

``controls.js`` runs in every page and reports the controls to this module. The tests run in two processes,
and each process writes one report file. ``scripts/check_controls.py`` merges the files and lists the controls
that no test used.
"""

import json
import os
from pathlib import Path

from playwright.sync_api import BrowserContext

SCRIPT_PATH = Path(__file__).with_name("controls.js")
REPORT_FOLDER_VARIABLE = "BROWSER_CONTROLS"
"""The environment variable that names the folder for the reports. If it is unset, nothing is recorded."""


class ControlTracker:
    """The controls that this process has seen and used. ``controls.js`` gives each control its key."""

    def __init__(self) -> None:
        self.folder = os.environ.get(REPORT_FOLDER_VARIABLE)
        self.keys_by_status: dict[str, set[str]] = {"seen": set(), "used": set()}

    def watch(self, context: BrowserContext) -> None:
        """Add ``controls.js`` to every page of the context. Call this before opening the first page."""
        if self.folder is None:
            return
        context.expose_binding(
            "reportControl", lambda _source, status, key: self.keys_by_status[status].add(key)
        )
        context.add_init_script(path=SCRIPT_PATH)

    def write(self) -> None:
        """Write this process's report to the folder."""
        if self.folder is None or not self.keys_by_status["seen"]:
            return
        folder = Path(self.folder)
        folder.mkdir(parents=True, exist_ok=True)
        text = json.dumps({status: sorted(keys) for status, keys in self.keys_by_status.items()}, indent=1)
        (folder / f"{os.getpid()}.json").write_text(text, encoding="utf-8")

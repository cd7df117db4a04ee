"""List the page controls (buttons, links, fields) that no browser test has used.

The argument is the folder in which a full run of the browser tests has left its JSON files. Each test process
writes the controls that it saw and used (tests/browser/controls.py).
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

EXCEPTIONS: dict[str, str] = {
    "frame: button “×”": "closes Plotly's hint about zooming out, which disappears by itself",
}
"""Controls that need no test, each with the reason.

A key is a regex that must match the control's whole description, as this script prints it.
"""


def unused(files: list[Path]) -> list[str]:
    """The controls that some test saw but no test used, sorted."""
    seen: set[str] = set()
    used: set[str] = set()
    for file in files:
        report = json.loads(file.read_text(encoding="utf-8"))
        seen |= set(report["seen"])
        used |= set(report["used"])
    return sorted(key for key in seen - used if not any(re.fullmatch(pattern, key) for pattern in EXCEPTIONS))


def main(folder: str) -> int:
    """Print the unused controls. The exit status is 1 if there are any, or if the folder has no reports."""
    files = sorted(Path(folder).glob("*.json"))
    if not files:
        print("no browser test has reported any control")
        return 1
    unused_controls = unused(files)
    for key in unused_controls:
        print(f"no test uses  {key}")
    print(
        f"{len(unused_controls)} controls are used by no test"
        if unused_controls
        else "every control of every page is used"
    )
    return 1 if unused_controls else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

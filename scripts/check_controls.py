"""List the page controls (buttons, links, fields) that no browser test has used.

Each process that runs browser tests writes a JSON report of the controls that it saw and of those that it
used; see tests/browser/controls.py. The argument of this script is the folder with the reports of a full run.
"""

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


def unused(report_files: list[Path]) -> list[str]:
    seen_controls: set[str] = set()
    used_controls: set[str] = set()
    for file in report_files:
        report = json.loads(file.read_text(encoding="utf-8"))
        seen_controls |= set(report["seen"])
        used_controls |= set(report["used"])
    return sorted(control for control in seen_controls - used_controls if not _needs_no_test(control))


def _needs_no_test(control: str) -> bool:
    return any(re.fullmatch(pattern, control) for pattern in EXCEPTIONS)


def main(folder: str) -> int:
    report_files = sorted(Path(folder).glob("*.json"))
    if not report_files:
        print("no browser test has reported any control")
        return 1
    unused_controls = unused(report_files)
    for control in unused_controls:
        print(f"no test uses  {control}")
    if unused_controls:
        print(f"{len(unused_controls)} controls are used by no test")
        return 1
    print("every control of every page is used")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

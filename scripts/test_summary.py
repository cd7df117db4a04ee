"""Print one summary line for a test run that ``scripts/test.sh`` ran in several phases.

The arguments are the folder with the phases' JUnit files, the run's duration in seconds, and the names of any
phases that failed.
"""

from __future__ import annotations

import sys
import xml.etree.ElementTree as ElementTree
from pathlib import Path


def main(folder: str, duration_s: str, *failed_phases: str) -> int:
    """Print the totals and return the exit status: 1 if a phase or a test failed, or if no test ran."""
    total_count = failed_count = skipped_count = 0
    for file in sorted(Path(folder).glob("*.xml")):
        for suite in ElementTree.parse(file).getroot().iter("testsuite"):
            total_count += int(suite.get("tests", "0"))
            failed_count += int(suite.get("failures", "0")) + int(suite.get("errors", "0"))
            skipped_count += int(suite.get("skipped", "0"))
    summary_parts = [f"{failed_count} failed"] if failed_count else []
    summary_parts.append(f"{total_count - failed_count - skipped_count} passed")
    if skipped_count:
        summary_parts.append(f"{skipped_count} skipped")
    if failed_phases:
        print(f"\nphases that failed: {', '.join(failed_phases)}")
    print(f"\n==== {', '.join(summary_parts)} in {duration_s}s ====")
    return 1 if failed_phases or failed_count or not total_count else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

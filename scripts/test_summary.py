"""Print the slowest tests, the skips and the totals of a run of ``scripts/test.sh``.

The arguments are the folder with the phases' JUnit files, the run's duration in seconds, and the names of any
phases that failed.
"""

import sys
import xml.etree.ElementTree as ElementTree
from collections import Counter
from pathlib import Path

SLOWEST_COUNT = 10


def print_slowest(cases: list[ElementTree.Element]) -> None:
    print("\nslowest tests:")
    timed = [(float(case.get("time", "0")), f"{case.get('classname')}::{case.get('name')}") for case in cases]
    for seconds, name in sorted(timed, reverse=True)[:SLOWEST_COUNT]:
        print(f"{seconds:7.1f}s  {name}")


def print_skips(cases: list[ElementTree.Element], folder: Path) -> None:
    """A phase that was skipped whole has left its reason in a file."""
    lines = [file.read_text(encoding="utf-8").strip() for file in sorted(folder.glob("*.skipped"))]
    reasons = Counter(skip.get("message") for case in cases for skip in case.iter("skipped"))
    lines += [f"{count} test{'s' * (count > 1)}: {reason}" for reason, count in reasons.most_common()]
    if lines:
        print("\nskipped:", *lines, sep="\n  ")


def main(folder: str, duration_s: str, *failed_phases: str) -> int:
    """Print the totals and return the exit status: 1 if a phase or a test failed, or if no test ran."""
    total_count = failed_count = skipped_count = 0
    cases: list[ElementTree.Element] = []
    for file in sorted(Path(folder).glob("*.xml")):
        for suite in ElementTree.parse(file).getroot().iter("testsuite"):
            cases += suite.iter("testcase")
            total_count += int(suite.get("tests", "0"))
            failed_count += int(suite.get("failures", "0")) + int(suite.get("errors", "0"))
            skipped_count += int(suite.get("skipped", "0"))
    print_slowest(cases)
    print_skips(cases, Path(folder))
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

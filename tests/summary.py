"""Print the slowest tests, the skips, the failures and the totals of a run of ``scripts/test.sh``.

The arguments are the folder with the phases' results, and the run's duration in seconds.
"""

import sys
from collections import Counter
from pathlib import Path

from tests.outcomes import read

SLOWEST_COUNT = 10


def print_section(title: str, lines: list[str]) -> None:
    if lines:
        print(f"\n{title}:", *lines, sep="\n  ")


def phases(folder: Path, state: str) -> list[str]:
    return sorted(file.stem for file in folder.glob("*.state") if file.read_text().strip() == state)


def main(folder: Path, duration_s: str) -> int:
    """Return the exit status: 1 if a phase has failed or is unfinished, or if none has passed."""
    outcomes = [each for file in sorted(folder.glob("*.outcomes")) for each in read(file).values()]
    slowest = sorted(outcomes, key=lambda each: -each.seconds)[:SLOWEST_COUNT]
    print_section("slowest tests", [f"{each.seconds:5.1f}s  {each.test}" for each in slowest])
    # A phase that was skipped whole has left its reason in a file.
    skips = [file.read_text(encoding="utf-8").strip() for file in sorted(folder.glob("*.skipped"))]
    reasons = Counter(each.reason for each in outcomes if each.result == "skipped")
    skips += [f"{count} test{'s' * (count > 1)}: {reason}" for reason, count in reasons.most_common()]
    print_section("skipped", skips)
    print_section("tests that failed", [each.test for each in outcomes if each.result == "failed"])
    failed, unfinished = phases(folder, "failed"), phases(folder, "unfinished")
    print_section("phases that failed", failed)
    print_section("phases that are unfinished", unfinished)
    counts = Counter(each.result for each in outcomes)
    totals = ", ".join(f"{count} {result}" for result, count in sorted(counts.items()))
    print(f"\n==== {totals or 'done'} in {duration_s}s ====")
    return 1 if failed or unfinished or not phases(folder, "passed") else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), sys.argv[2]))

"""Runs the shipped nodes and clients on a virtual clock, under the load and the faults of each seed."""

import argparse
import gc
import secrets
import sys
import time
import traceback
from collections import Counter

from consensus.node.runtime import GC_THRESHOLDS
from tests.virtual.world import run_seed

PROGRESS_EVERY = 25


def seed_range(text):
    first, _, last = text.partition("..")
    return require_some(range(int(first), int(last or first) + 1))


def random_range(count):
    first = secrets.randbelow(10**9)
    return require_some(range(first, first + int(count)))


def require_some(seeds):
    if not seeds:
        raise argparse.ArgumentTypeError("these are no seeds")
    return seeds


def print_counts(title, counts_by_seed):
    seeds, totals = Counter(), Counter()
    for counts in counts_by_seed:
        seeds.update(counts.keys())
        totals.update(counts)
    print(f"\n{title:40}{'seeds':>8}{'times':>14}")
    for name in sorted(totals):
        print(f"{name:40}{seeds[name]:8,}{totals[name]:14,.0f}")


def print_summary(reports):
    print_counts("what the programs saw", [report.seen for report in reports])
    print_counts("counters of the nodes", [report.counters for report in reports])
    print("\nthe longest wait, as a share of its bound")
    for kind in sorted({kind for report in reports for kind in report.shares}):
        print(f"{kind:40}{max(report.shares[kind] for report in reports):8.0%}")


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.virtual", description=__doc__)
    choice = parser.add_mutually_exclusive_group(required=True)
    choice.add_argument("--seeds", type=seed_range, metavar="FIRST[..LAST]")
    choice.add_argument("--random-seeds", type=random_range, dest="seeds", metavar="COUNT")
    parser.add_argument("--summary", action="store_true", help="say in how many seeds each event occurred")
    parser.add_argument("--digests", action="store_true", help="print a hash of each seed's history")
    arguments = parser.parse_args()
    gc.set_threshold(*GC_THRESHOLDS)
    seeds, reports, failed = arguments.seeds, [], []
    print(f"seeds {seeds[0]}..{seeds[-1]}", flush=True)
    for count, seed in enumerate(seeds, 1):
        try:
            reports.append(run_seed(seed))
        except Exception:
            failed.append(seed)
            print(f"seed {seed} failed:\n{traceback.format_exc(limit=-4)}", flush=True)
        else:
            if arguments.digests:
                print(f"seed {seed}: {reports[-1].digest}")
        if count % PROGRESS_EVERY == 0:
            print(f"{count} of {len(seeds)} seeds, {len(failed)} failed", flush=True)
    if arguments.summary:
        print_summary(reports)
    print(
        f"{len(reports)} passed in {time.process_time():.0f} s of processor time; failed: {failed or 'none'}"
    )
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())

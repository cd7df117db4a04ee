"""Walks at random through the pages, and prints where one contradicts the bank. See docs/testing.md."""

import argparse
import secrets
import shutil
import sys
import tempfile
from pathlib import Path

from tests.browser.bank import chromium
from tests.browser.walk.walk import Walk

parser = argparse.ArgumentParser(prog="python -m tests.browser.walk", description=__doc__)
seeds = parser.add_mutually_exclusive_group(required=True)
seeds.add_argument("--seed", type=int, nargs="+")
seeds.add_argument("--random-seeds", type=int, metavar="COUNT")
parser.add_argument("--actions", type=int, default=30)
parser.add_argument("--steps", action="store_true", help="also print the steps of a walk that passes")
arguments = parser.parse_args()

walks = [
    Walk(seed) for seed in arguments.seed or (secrets.randbelow(10**9) for _ in range(arguments.random_seeds))
]
with chromium() as browser:
    for walk in walks:
        folder = Path(tempfile.mkdtemp(prefix="walk-"))
        walk.run(browser, folder, arguments.actions)
        if walk.findings:
            print(f"{walk}\npictures and logs: {folder}", flush=True)
        else:
            print(walk if arguments.steps else f"seed {walk.seed} passed", flush=True)
            shutil.rmtree(folder)
failed = sum(bool(walk.findings) for walk in walks)
print(f"{len(walks) - failed} passed, {failed} failed")
sys.exit(failed > 0)

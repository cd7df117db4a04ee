"""Unpacks earlier releases from the repository's history."""

import subprocess
import sys

import pytest

from tests.process.served import ROOT

COMMITS = {
    "0.1": "18038bd",
    "0.2": "826920b7",
    "0.3": "8198d5c4",
    "0.4": "66c66e5a",
    "0.5": "49d8b9f9",
    "0.6": "806258e0",
    "0.7": "f2951a90",
    "0.8": "5ca6e621",
    "0.9": "a483f047",
    "0.10": "0a822ee7",
    "0.11": "cd7d1c81",
    "0.12": "32c6467a7",
}


def unpack_release(commit, parent):
    folder = parent / commit
    folder.mkdir()
    archive = subprocess.run(
        ["git", "archive", commit, "consensus"], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode:
        pytest.skip(f"this checkout lacks the commit {commit}")
    subprocess.run(["tar", "x"], cwd=folder, input=archive.stdout, check=True)
    # Or else all nodes would compile the same modules at once.
    subprocess.run([sys.executable, "-c", "import consensus.node.__main__"], cwd=folder, check=True)
    return folder

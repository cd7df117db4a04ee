"""A command's advice uses the words that the user has typed."""

import subprocess
import sys

import pytest

from consensus import project
from consensus.cli.common import target_bank
from consensus.cli.common.command import UsageError


def test_advice_names_the_program_that_was_started():
    """A checkout's ``paxos-bank`` calls the entry point from ``python -c``."""
    code = """
from bankweb.program import main
main()
from consensus import project
print(project.command("restore"))
"""
    printed = subprocess.check_output(
        [sys.executable, "-c", code, "--version"], cwd=project.folder(), text=True
    )
    assert printed.splitlines()[-1] == "paxos-bank restore"
    assert project.command("restore") == "python manage.py restore"


def test_a_missing_bank_is_not_blamed_on_an_option(tmp_path):
    with pytest.raises(UsageError, match=r"^there is no bank in .*start one"):
        target_bank.running_bank(str(tmp_path / "var"))

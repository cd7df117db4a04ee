"""A command's advice uses the words that the user has typed."""

import subprocess
import sys

import pytest

from consensus import project
from consensus.cli.common import target_bank
from consensus.cli.common.command import UsageError


@pytest.mark.parametrize(
    ("typed", "advised"),
    [("bin/paxos-bank", "paxos-bank restore"), ("manage.py", "python manage.py restore")],
)
def test_advice_names_the_program_that_was_started(typed, advised):
    code = f"import sys; sys.argv[0] = {typed!r}\n"
    code += "from consensus import project; print(project.command('restore'))"
    printed = subprocess.check_output([sys.executable, "-c", code], cwd=project.folder(), text=True)
    assert printed.strip() == advised


def test_a_missing_bank_is_not_blamed_on_an_option(tmp_path):
    with pytest.raises(UsageError, match=r"^there is no bank in .*start one"):
        target_bank.running_bank(str(tmp_path / "var"))

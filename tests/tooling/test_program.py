"""``paxos-bank``: its own commands and none of Django's."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest

from bankweb import program
from consensus import project


def run(*words, folder):
    command = [sys.executable, "-c", "from bankweb.program import main; main()", *words]
    environment = {"PYTHONPATH": str(Path(program.__file__).parents[1]), "PATH": ""}
    return subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False, timeout=60
    )


@pytest.mark.long
def test_the_list_has_a_line_for_each_command(tmp_path):
    done = run("--help", folder=tmp_path)
    assert done.returncode == 0, done.stderr
    names = [line.split()[0] for line in done.stdout.splitlines() if line.startswith("  ")]
    assert names == ["run", *sorted(set(program.commands()) - program.HIDDEN_COMMANDS)]
    assert {"bench", "testset", "verify"} < set(names)


@pytest.mark.parametrize("word", ["migrate", "shell", "nonsense"])
def test_other_commands_are_refused(word, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["paxos-bank", word])
    with mock.patch.dict(os.environ), pytest.raises(SystemExit) as ended:
        program.main()
    assert (ended.value.code, capsys.readouterr().err) == (
        2, f"paxos-bank: there is no command {word}; paxos-bank --help lists them\n"
    )  # fmt: skip


@pytest.mark.long
def test_data_are_kept_in_the_current_folder(tmp_path):
    done = run("topology", "--clusters", "1", folder=tmp_path)
    assert done.returncode == 0 and "clusters:" in done.stdout, done.stderr
    assert (tmp_path / "var").is_dir()


def test_what_comes_with_the_bank_is_found():
    names = {path.name for path in project.folder().iterdir()}
    assert {"manage.py", "config", "static", "templates", "testcases"} <= names

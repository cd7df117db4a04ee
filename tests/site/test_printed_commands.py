"""A command that the bank prints can be pasted into a shell, whatever the paths in it are called."""

import contextlib
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from bankweb.lab import service
from bankweb.redistribution import partitions
from consensus.cli import backup_command, judged_program, topology_edit
from consensus.cli.command import UsageError

NAME = "Ann's $HOME; a *"


def words(line):
    """As a real shell splits and expands them."""
    done = subprocess.run(["sh", "-c", f"printf '%s\\n' {line}"], capture_output=True, text=True, check=True)
    return done.stdout.splitlines()


@pytest.mark.parametrize(("name", "word"), [(NAME, NAME), ("--k", "./--k")])
def test_partition(name, word):
    row = SimpleNamespace(name=name, parameters={"imbalance_pct": 3, "parts": 2, "seed": 1})
    assert {word, f"{word}.part.2"} <= {*words(partitions.shell_line(row))}


def test_lesson(settings, tmp_path):
    settings.BANK_DATA = tmp_path / NAME
    row = SimpleNamespace(kind=service.SCENARIO, parameters={"scenario": "mine", "bank": service.SHOWN})
    path = str(tmp_path / NAME / "lessons" / "mine.yaml")
    assert path in words(service.shell_line(row))
    assert path in service.Lab().options(row), "the site's own process gets it without quotes"


def test_certificates():
    steps = topology_edit.next_steps(Path(NAME), SimpleNamespace(tls=True), ())
    assert words(steps.splitlines()[0].partition(": ")[2])[-2:] == ["--topology", NAME]


def test_interpreter(tmp_path):
    (tmp_path / NAME).touch()
    with pytest.raises(UsageError) as refusal:
        judged_program.resolve_command(str(tmp_path / NAME))
    (program,) = words(str(refusal.value).partition("interpreter: ")[2])
    assert words(program) == ["python3", str(tmp_path / NAME)]


async def test_restore(tmp_path, monkeypatch, capsys):
    async def save(admin, file, say):
        file.touch()
        return SimpleNamespace(total=1, accounts=1)

    monkeypatch.setattr(backup_command.target_bank, "connected", lambda *_, **__: contextlib.nullcontext())
    monkeypatch.setattr(backup_command.backup, "save", save)
    await backup_command._save({"file": tmp_path / NAME})
    assert words(capsys.readouterr().out.partition("state: ")[2])[-2:] == ["restore", str(tmp_path / NAME)]

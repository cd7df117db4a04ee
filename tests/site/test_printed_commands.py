"""A command that the bank prints can be pasted into a shell, whatever the paths in it are called."""

import argparse
import contextlib
import html
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
from django.template.loader import render_to_string
from django.utils.html import strip_tags

from bankweb.lab import service
from bankweb.redistribution.partitioning import partitions
from consensus.cli import backup as backup_command
from consensus.cli.common import judged_program, topology_edit
from consensus.cli.common.command import UsageError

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


@pytest.mark.parametrize("flag", ["--bank", "--data-dir", "--topology"])
async def test_backup_hints_at_its_own_bank(tmp_path, monkeypatch, capsys, flag):
    async def save(admin, file, say, **options):
        file.write_bytes(bytes(4_200))
        return backup_command.backup.Saved(SimpleNamespace(total=1), 1, file, "")

    monkeypatch.setattr(backup_command.target_bank, "connected", lambda *_, **__: contextlib.nullcontext())
    monkeypatch.setattr(backup_command.target_bank, "site", lambda _: SimpleNamespace(exists=False))
    monkeypatch.setattr(backup_command.backup, "save", save)
    backup_command.add_arguments(parser := argparse.ArgumentParser())
    options = vars(parser.parse_args([str(tmp_path / NAME), flag, NAME]))
    bank = [flag.replace("--data-dir", "--bank"), NAME]
    await backup_command._save(options)
    saved = capsys.readouterr()
    assert words(saved.out.partition("state: ")[2])[-4:] == ["restore", str(tmp_path / NAME), *bank]
    assert "4.2 kB" in saved.out


def test_history_on_a_page(settings, tmp_path):
    settings.BANK_DATA = tmp_path / NAME
    line = html.unescape(strip_tags(render_to_string("partials/history_anew.html")))
    assert words(line.strip().removesuffix("."))[-3:] == ["FILE", "--bank", str(tmp_path / NAME)]

"""``paxos-bank history`` as a process, on real nodes."""

import argparse
import asyncio
import json
import resource
import signal
import sys
from types import SimpleNamespace

import pytest

from consensus import project
from consensus.benchmark.replay.trace import prepare
from consensus.cli import history as history_command
from consensus.client.bank import BankClient
from tests.waiting import until


@pytest.fixture
async def bank(new_bank):
    bank = await new_bank(2, 1, 20, 100)
    async with BankClient(bank.topology, bank.secret) as client:
        for payment in ((7, 15, 3), (15, 2, 40)):
            assert (await client.transfer(*payment)).outcome == "committed"
    return bank


async def start(bank, *arguments, **options):
    program = (sys.executable, project.folder() / "manage.py", *arguments, "--bank", bank.folder.path)
    return await asyncio.create_subprocess_exec(*program, stdout=-1, stderr=-1, **options)


async def run(bank, *arguments, **options):
    process = await start(bank, *arguments, **options)
    out, err = await process.communicate()
    return process.returncode, out.decode(), err.decode()


@pytest.mark.parametrize("name", ["all.csv", "all.csv.gz", "all.csv.bz2", "all.csv.xz"])
async def test_a_replay_reads_the_file_with_its_accounts_and_times(bank, tmp_path, name):
    status, out, _ = await run(bank, "history", tmp_path / name, "--json")
    assert (status, json.loads(out)) == (0, {"transfers": 2, "complete": True, "gaps": []})
    assert (tmp_path / name).read_bytes().startswith(b"time,") == (name == "all.csv")
    trace = prepare(str(tmp_path / name), str(tmp_path))
    assert trace.first == [(7, 15, 3), (15, 2, 40)] and trace.columns["time"] == "time"


@pytest.mark.parametrize("without", [None, "backup", "restore"])
async def test_a_backup_has_the_history_unless_either_command_leaves_it_out(bank, tmp_path, without):
    for command in ("backup", "restore"):
        status, _, err = await run(
            bank, command, tmp_path / "bank.zip", *["--no-history"] * (command == without)
        )
        assert status == 0
    assert ("No history" in err) == bool(without)
    status, out, err = await run(bank, "history", tmp_path / "all.csv", "--json")
    causes = [gap["cause"] for gap in json.loads(out)["gaps"]]
    assert (status, json.loads(out)["transfers"], causes) == (
        (0, 0, ["restore"] * 2) if without else (0, 2, [])
    )
    assert err.count("restored") == len(causes)


async def test_a_full_disk_or_a_signal_leaves_the_earlier_file_alone(bank, tmp_path):
    def allow_100_bytes():
        resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100))

    path = tmp_path / "all.csv"
    path.write_text("earlier")
    status, _, err = await run(bank, "history", path, preexec_fn=allow_100_bytes)
    assert status == 1 and f"{path} cannot be written" in err
    bank.kill(2)  # so that the export waits
    process = await start(bank, "history", path)
    await until(lambda: len(list(tmp_path.iterdir())) == 2, "the hidden file")
    process.send_signal(signal.SIGTERM)
    await process.communicate()
    assert process.returncode == 130
    assert list(tmp_path.iterdir()) == [path] and path.read_text() == "earlier"


async def test_status_fails_unless_every_node_says_that_it_is_filled(bank):
    status, out, _ = await run(bank, "history", "--status")
    assert (status, out.count(": filled")) == (0, 2)
    bank.kill(2)
    status, out, _ = await run(bank, "history", "--status", "--json")
    assert (status, json.loads(out)["1"]["filling"], json.loads(out)["2"]) == (1, False, None)


def test_an_export_is_synced_while_it_is_written(tmp_path, monkeypatch):
    path, sizes = tmp_path / "history.csv", []
    monkeypatch.setattr(history_command, "SYNC_BYTES", 100)
    monkeypatch.setattr(history_command.os, "fsync", lambda _: sizes.append(path.stat().st_size))
    with path.open("wb") as file:
        write = history_command._with_syncs(file.write, file)
        for _ in range(7):
            write(bytes(40))
    assert (sizes, path.stat().st_size) == ([120, 240], 280)


async def test_an_export_rests_three_times_as_long_as_it_has_worked(bank, tmp_path, monkeypatch):
    """The clock is read at the start, after each of the three lines, and after each rest."""
    readings, rests = iter([5.0, 5.0006, 5.0012, 5.0012, 5.1012, 5.1012]), []
    clock = SimpleNamespace(process_time=readings.__next__, sleep=rests.append)
    monkeypatch.setattr(history_command, "time", clock)
    monkeypatch.setattr("os.nice", lambda niceness: None)
    history_command.add_arguments(parser := argparse.ArgumentParser())
    options = parser.parse_args([str(tmp_path / "all.csv"), "--bank", str(bank.folder.path)])
    assert await history_command._export(vars(options)) == 0
    assert rests == pytest.approx([0.0036, 0.3])

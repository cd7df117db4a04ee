"""The bank's programs meet a closed terminal, ignored signals, and a data folder that is moved or deleted."""

import asyncio
import os
import pty
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from consensus import bank_folder
from consensus.client.rest import RestApi
from consensus.protocol import topology_file
from consensus.storage import label
from consensus.storage.files import Files
from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder
from tests.process.served import ROOT, WAIT_S, RunningBank, until

pytestmark = pytest.mark.timeout(240)
STOP_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
READY = {"runbank": "Ctrl-C stops", "node": "serving on"}


@contextmanager
def started(name, folder, ignoring=()):
    """Runs ``runbank``, ``node`` or ``site`` with the data folder ``folder/var``, until it serves."""
    site_port, node_port = ports.free_ports(2)
    topology = topology_file.with_ports(topology_file.generate(1, 1, 30, 100), [node_port])
    (folder / "nodes.yaml").write_text(topology_file.dump(topology))
    (folder / "secret").write_text("open sesame")
    options = {
        "runbank": ["--port", site_port, "--no-open"],
        "site": ["--port", site_port],
        "node": ["--node", 1, "--bootstrap"],
    }
    command = [
        sys.executable,
        "manage.py",
        name,
        "--topology",
        folder / "nodes.yaml",
        "--data-dir",
        folder / "var",
    ]

    def set_signals():
        for number in STOP_SIGNALS:
            signal.signal(number, signal.SIG_IGN if number in ignoring else signal.SIG_DFL)

    with (folder / "output").open("w") as output:
        arguments = [*map(str, command + options[name])]
        process = subprocess.Popen(arguments, cwd=ROOT, stdout=output, stderr=output, preexec_fn=set_signals)  # noqa: PLW1509
    try:
        if name == "site":
            until(
                lambda: asyncio.run(RestApi(f"http://127.0.0.1:{site_port}").status_of("health/live/")),
                "it serves",
            )
        else:
            until(lambda: READY[name] in (folder / "output").read_text(), "it serves")
        yield process
    finally:
        process.kill()
        process.wait()


def ignored_by(pid):
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return {number for number in STOP_SIGNALS if int(fields["SigIgn"], 16) >> (number - 1) & 1}


@pytest.mark.parametrize("name", ["runbank", "node", "site"])
def test_an_ignored_hang_up_or_sigterm_stays_ignored_but_a_script_can_interrupt(tmp_path, name):
    if name == "site" and sys.platform != "linux":
        pytest.skip("reads /proc")
    with started(name, tmp_path, ignoring=STOP_SIGNALS) as process:
        if sys.platform == "linux":
            assert ignored_by(process.pid) >= {signal.SIGHUP, signal.SIGTERM}
            if name == "runbank":  # it must still be able to stop its children
                children = RunningBank(process.pid, DataFolder(tmp_path / "var")).children()
                assert children and not any(signal.SIGTERM in ignored_by(child) for child in children)
        if name != "site":
            process.send_signal(signal.SIGINT)
            assert process.wait(WAIT_S) == 0


@pytest.mark.parametrize("name", ["runbank", "node", "site"])
def test_a_hang_up_stops_a_server_cleanly(tmp_path, name):
    with started(name, tmp_path) as process:
        process.send_signal(signal.SIGHUP)
        assert process.wait(WAIT_S) == 0


CLEANING_UP = """
import asyncio, os, signal, sys
from bankweb import program
from consensus.cli.common import command
from consensus.supervisor.temporary_bank import temporary_folder

async def work():
    with temporary_folder() as folder:
        try:
            print(folder)
            await asyncio.Event().wait()
        finally:
            print("stopping")
            signal.raise_signal(signal.SIGHUP)  # the shell passes the hang-up on
            await asyncio.sleep(0.01)
            open(sys.argv[1], "w").close()

signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
os.close(os.open(os.ttyname(0), os.O_RDWR))  # makes it the terminal of this session
program.execute(["paxos-bank", "bench"], lambda _: sys.exit(command.run("bench", work())))
"""


def test_a_command_cleans_up_after_its_terminal_has_closed(tmp_path):
    terminal, its_end = pty.openpty()
    command = [sys.executable, "-c", CLEANING_UP, tmp_path / "cleaned"]
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), its_end)
    with subprocess.Popen(command, cwd=ROOT, start_new_session=True, **streams) as process:
        os.close(its_end)
        with open(terminal) as screen:
            folder = Path(screen.readline().strip())
            assert folder.is_dir()
        try:
            assert process.wait(WAIT_S) == 130
        finally:
            process.kill()
    assert (tmp_path / "cleaned").exists() and not folder.exists()


ENDED_BY_THE_SITE = """
import asyncio, pathlib, signal, sys
from consensus.cli.common import command
from consensus.supervisor.experiment_lock import ask_to_end, claimed, commands

async def work(folder):
    async with claimed(folder, {"what": "scenario", "title": "A scenario"}, print):
        try:
            ask_to_end(folder, commands(folder)[0]["id"])
            await asyncio.Event().wait()
        finally:
            (folder / "cleaned").touch()

signal.signal(signal.SIGINT, signal.SIG_IGN)
sys.exit(command.run("scenario", work(pathlib.Path(sys.argv[1]))))
"""


def test_a_background_job_cleans_up_when_the_site_ends_it(tmp_path):
    command = [sys.executable, "-c", ENDED_BY_THE_SITE, tmp_path]
    assert subprocess.run(command, cwd=ROOT, timeout=WAIT_S, check=False).returncode == 130
    assert (tmp_path / "cleaned").exists()


@pytest.mark.parametrize(("name", "status"), [("runbank", 1), ("node", 3), ("site", 1)])
def test_a_server_stops_once_its_data_folder_is_deleted_and_leaves_the_next_alone(tmp_path, name, status):
    folder, others = tmp_path / "var", {"url", "supervisor.sock", "open.html"}
    with started(name, tmp_path) as process:
        if name == "node":  # it writes its label by path, which would fail with another message
            until(lambda: label.read(Files(), folder / "node-1").bank, "the bank has its identity")
        folder.rename(tmp_path / "moved")
        folder.mkdir()
        for file in others:
            (folder / file).touch()
        shutil.rmtree(tmp_path / "moved")
        assert process.wait(WAIT_S) == status
    deleted = folder / "node-1" if name == "node" else folder
    assert f"the data folder {deleted} was deleted" in (tmp_path / "output").read_text()
    assert others <= set(os.listdir(folder))


def test_a_node_stops_once_its_own_folder_is_emptied(tmp_path):
    folder = tmp_path / "var/node-1"
    with started("node", tmp_path) as process:
        until(lambda: label.read(Files(), folder).bank, "the bank has its identity")
        for path in list(folder.iterdir()):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        assert process.wait(WAIT_S) == 3
    assert f"{folder} was deleted" in (tmp_path / "output").read_text()


def test_only_the_deletion_of_the_folder_itself_counts(tmp_path):
    (tmp_path / "var/node-1").mkdir(parents=True)
    held = bank_folder.HeldFolder(tmp_path / "var")
    (tmp_path / "var/node-1").rmdir()
    (tmp_path / "var").rename(tmp_path / "moved")
    assert not held.is_deleted()
    (tmp_path / "moved").rmdir()
    (tmp_path / "var").mkdir()
    assert held.is_deleted()
    held.close()

"""The whole thing as a person starts it: runbank, REST, kill -9 of everything, start again, nothing lost."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder
from tests.process.served import ROOT, WAIT_S, Running, until
from tests.supervisor.conftest import lives

KEYS = [f"key-{number}" for number in range(5)]


def background(command: str, folder: DataFolder, *options: str) -> tuple[int, str]:
    result = subprocess.run(
        [sys.executable, "scripts/background.py", command, str(folder.path), *options],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=WAIT_S + 30,
        check=False,
    )
    return result.returncode, result.stdout + result.stderr


def running(folder: DataFolder) -> Running:
    pid = folder.running_pid()
    assert pid is not None
    return Running(pid, folder)


def pay(bank: Running, key: str) -> Any:
    transfer = {"sender": 21, "receiver": 700, "amount": 1}
    status, body = bank.rest("POST", "transactions/", transfer, **{"Idempotency-Key": key})
    assert (status, body["outcome"]) == (200, "committed"), body
    return body


@pytest.mark.timeout(240)
def test_nothing_is_lost_when_everything_is_killed(tmp_path: Path) -> None:
    """With start, status and stop in the background. The second start finds a stale pid on the disk."""
    folder = DataFolder(tmp_path / "the bank")
    (port,) = ports.free_ports(1)
    options = ("--no-ambient", "--port", str(port))
    assert background("status", folder) == (3, "not running\n")
    status, said = background("start", folder, *options, "--clusters", "1")
    assert (status, said.startswith("started (process ")) == (0, True), said
    try:
        bank = running(folder)
        assert bank.url.startswith(f"http://127.0.0.1:{port}/?token=")
        assert said.endswith(f": {bank.url}\n")
        assert background("start", folder, *options) == (0, said.replace("started (", "already running ("))
        status, told = background("status", folder)
        assert (status, [line.split()[:3] for line in told.splitlines()[1:]]) == (
            0,
            [*(["node", node, "running"] for node in "123"), ["site", "running", "pid"]],
        )
        paid = {key: pay(bank, key) for key in KEYS}
        status, body = bank.rest("POST", "transactions/", {"sender": 21, "receiver": 700, "amount": 6})
        assert (status, body["outcome"], body["reason"]) == (200, "aborted", "insufficient_funds")

        pids = bank.children()
        assert len(pids) == 5
        os.kill(bank.pid, signal.SIGKILL)
        until(lambda: not lives(bank.pid), "the supervisor is gone")
        until(lambda: not any(lives(pid) for pid in pids), "workers and site end with the supervisor")
        assert background("status", folder) == (3, "not running\n")

        status, said = background("start", folder, *options)
        assert status == 0, said
        check_nothing_is_lost(running(folder), paid)
    finally:
        assert background("stop", folder) == (0, "stopped\n")
    assert background("stop", folder) == (0, "not running\n")


def check_nothing_is_lost(bank: Running, paid: dict[str, Any]) -> None:
    until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader again")
    for account, balance in ((21, 5), (700, 15)):
        status, body = bank.rest("GET", f"accounts/{account}/")
        assert status == 200, body
        assert (body["balance"], body["version"]) == (balance, 5)
    for key, before in paid.items():
        body = pay(bank, key)
        assert (body["id"], body["positions"]) == (before["id"], before["positions"])
    status, body = bank.rest("GET", "accounts/21/")
    assert body["balance"] == 5, "a repeated key ran again"

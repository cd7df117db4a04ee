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
from tests.process.served import ROOT, WAIT_S, runbank, until
from tests.supervisor.conftest import lives


@pytest.mark.timeout(240)
def test_nothing_is_lost_when_everything_is_killed(tmp_path: Path) -> None:
    data = tmp_path / "the bank"
    bodies: dict[str, Any] = {}
    with runbank(data, "--clusters", "1") as bank:
        for number in range(5):
            key = f"key-{number}"
            status, body = bank.rest(
                "POST",
                "transactions/",
                {"sender": 21, "receiver": 700, "amount": 1},
                **{"Idempotency-Key": key},
            )
            assert (status, body["outcome"]) == (200, "committed"), body
            bodies[key] = body
        status, body = bank.rest("POST", "transactions/", {"sender": 21, "receiver": 700, "amount": 6})
        assert (status, body["outcome"], body["reason"]) == (200, "aborted", "insufficient_funds")
        pids = bank.children()
        assert len(pids) == 5
        bank.process.kill()
        bank.process.wait(WAIT_S)
        until(lambda: not any(lives(pid) for pid in pids), "workers and site end with the supervisor")
    with runbank(data) as bank:
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader again")
        for account, balance in ((21, 5), (700, 15)):
            status, body = bank.rest("GET", f"accounts/{account}/")
            assert status == 200, body
            assert (body["balance"], body["version"]) == (balance, 5)
        for key, before in bodies.items():
            status, body = bank.rest(
                "POST",
                "transactions/",
                {"sender": 21, "receiver": 700, "amount": 1},
                **{"Idempotency-Key": key},
            )
            assert status == 200
            assert (body["id"], body["positions"]) == (before["id"], before["positions"])
        status, body = bank.rest("GET", "accounts/21/")
        assert body["balance"] == 5, "a repeated key ran again"


@pytest.mark.timeout(240)
def test_in_the_background(tmp_path: Path) -> None:
    """start, status and stop, and a start after everything was killed, when the pid on the disk is stale."""
    data = tmp_path / "a bank"
    (port,) = ports.free_ports(1)

    def background(command: str, *options: str) -> tuple[int, str]:
        result = subprocess.run(
            [sys.executable, "scripts/background.py", command, str(data), *options],
            cwd=ROOT,
            capture_output=True,
            text=True,
            timeout=WAIT_S + 30,
            check=False,
        )
        return result.returncode, result.stdout + result.stderr

    start = ("start", "--port", str(port), "--clusters", "1", "--nodes", "1")
    assert background("status") == (3, "not running\n")
    status, said = background(*start)
    assert (status, said.startswith("started (process ")) == (0, True), said
    try:
        url = DataFolder(data).url_path.read_text(encoding="utf-8").strip()
        assert url.startswith(f"http://127.0.0.1:{port}/?token=")
        assert said.endswith(f": {url}\n")
        assert background(*start) == (0, said.replace("started (", "already running ("))
        status, told = background("status")
        assert (status, [line.split()[:3] for line in told.splitlines()[1:]]) == (
            0,
            [["node", "1", "running"], ["site", "running", "pid"]],
        )
        pid = DataFolder(data).running_pid()
        assert pid is not None
        os.kill(pid, signal.SIGKILL)
        until(lambda: not lives(pid), "the supervisor is gone")
        assert background("status") == (3, "not running\n")
        status, said = background(*start)
        assert status == 0, said
    finally:
        assert background("stop") == (0, "stopped\n")
    assert background("stop") == (0, "not running\n")

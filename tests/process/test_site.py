"""An end-to-end test of the bank and its site, started as a user starts them.

The test makes transfers over REST, kills the bank with SIGKILL, restarts it, and checks that nothing is lost.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder
from tests.process.served import ROOT, WAIT_S, RunningBank, until
from tests.supervisor.conftest import is_process_alive

IDEMPOTENCY_KEYS = [f"key-{number}" for number in range(5)]


def run_background_script(command: str, folder: DataFolder, *options: str) -> tuple[int, str]:
    """Run ``scripts/background.py``, and return its exit status and output."""
    result = subprocess.run(
        [sys.executable, "scripts/background.py", command, str(folder.path), *options],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=WAIT_S + 30,
        check=False,
    )
    return result.returncode, result.stdout + result.stderr


def running_bank(folder: DataFolder) -> RunningBank:
    pid = folder.running_pid()
    assert pid is not None
    return RunningBank(pid, folder)


def pay(bank: RunningBank, key: str) -> Any:
    transfer = {"sender": 21, "receiver": 700, "amount": 1}
    status, body = bank.rest("POST", "transactions/", transfer, **{"Idempotency-Key": key})
    assert (status, body["outcome"]) == (200, "committed"), body
    return body


@pytest.mark.timeout(240)
def test_committed_transfers_survive_sigkill_and_restart(tmp_path: Path) -> None:
    """Also covers the script's start, status and stop commands. The restart finds a stale pid file."""
    folder = DataFolder(tmp_path / "the bank")
    (port,) = ports.free_ports(1)
    options = ("--no-ambient", "--port", str(port))
    assert run_background_script("status", folder) == (3, "not running\n")
    status, start_output = run_background_script("start", folder, *options, "--clusters", "1")
    assert (status, start_output.startswith("started (process ")) == (0, True), start_output
    try:
        bank = running_bank(folder)
        assert bank.url.startswith(f"http://127.0.0.1:{port}/?token=")
        assert start_output.endswith(f": {bank.url}\n")
        assert run_background_script("start", folder, *options) == (
            0,
            start_output.replace("started (", "already running ("),
        )
        status, status_output = run_background_script("status", folder)
        assert (status, [line.split()[:3] for line in status_output.splitlines()[1:5]]) == (
            0,
            [*(["node", node, "running"] for node in "123"), ["site", "running", "pid"]],
        )
        response_by_key = {key: pay(bank, key) for key in IDEMPOTENCY_KEYS}
        status, body = bank.rest("POST", "transactions/", {"sender": 21, "receiver": 700, "amount": 6})
        assert (status, body["outcome"], body["reason"]) == (200, "aborted", "insufficient_funds")

        child_pids = bank.children()
        assert len(child_pids) == 5  # three nodes, their fork server and the site
        os.kill(bank.pid, signal.SIGKILL)
        until(lambda: not is_process_alive(bank.pid), "the supervisor is gone")
        until(
            lambda: not any(is_process_alive(pid) for pid in child_pids),
            "the nodes and the site exit with the supervisor",
        )
        assert run_background_script("status", folder) == (3, "not running\n")

        status, start_output = run_background_script("start", folder, *options)
        assert status == 0, start_output
        check_nothing_is_lost(running_bank(folder), response_by_key)
    finally:
        assert run_background_script("stop", folder) == (0, "stopped\n")
    assert run_background_script("stop", folder) == (0, "not running\n")


def check_nothing_is_lost(bank: RunningBank, response_by_key: dict[str, Any]) -> None:
    until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader again")
    # Both accounts started with 10, and five transfers of 1 have committed.
    for account, balance in ((21, 5), (700, 15)):
        status, body = bank.rest("GET", f"accounts/{account}/")
        assert status == 200, body
        assert (body["balance"], body["version"]) == (balance, 5)
    for key, first_response in response_by_key.items():
        body = pay(bank, key)
        assert (body["id"], body["positions"]) == (first_response["id"], first_response["positions"])
    status, body = bank.rest("GET", "accounts/21/")
    assert body["balance"] == 5, "a transfer with a repeated idempotency key was executed again"

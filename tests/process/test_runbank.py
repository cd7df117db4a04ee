"""``manage.py runbank`` with unusual settings and in an unusual process environment."""

import asyncio
import os
import resource
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest

from consensus.supervisor import control_socket, ports
from consensus.supervisor.folder import DataFolder
from tests.process.served import RunningBank, runbank, until
from tests.supervisor.conftest import ROOT

WAIT_S = 60.0


def wait_for_node_1(folder: DataFolder, *, restarts: int) -> dict[str, Any]:
    """Wait until node 1 is running and has been restarted ``restarts`` times. Returns its status."""
    deadline = time.monotonic() + WAIT_S
    while True:
        node = asyncio.run(control_socket.ask(folder.socket_path, "status"))["nodes"]["1"]
        if (node["state"], node["restarts"]) == ("running", restarts):
            return dict(node)
        assert time.monotonic() < deadline, node


@pytest.mark.timeout(240)
def test_runbank_works_with_closed_stdout_and_a_custom_host_name(tmp_path: Path) -> None:
    """Imitates ``PAXOS_BANK_HOSTS=bank.example make run | head``, then kills a node."""
    folder = DataFolder(tmp_path / "bank")
    (port,) = ports.free_ports(1)
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)

    def ignore_sigchld_and_limit_files() -> None:
        """Imitate a parent process that ignores SIGCHLD and has a low limit of open files."""
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_NOFILE, (256, hard_limit))

    command = [sys.executable, "manage.py", "runbank", "--clusters", "1", "--nodes", "1", "--no-open"]
    process = subprocess.Popen(
        [*command, "--port", str(port), "--data-dir", str(folder.path)],
        cwd=ROOT,
        env={**os.environ, "PAXOS_BANK_HOSTS": "bank.example"},
        preexec_fn=ignore_sigchld_and_limit_files,  # noqa: PLW1509
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    try:
        assert process.stdout is not None
        output_lines = []
        while "Ctrl-C" not in (line := process.stdout.readline()):
            assert line, "".join(output_lines)
            output_lines.append(line)
        process.stdout.close()
        for host_name in ("bank.example", "localhost"):
            request = Request(f"http://127.0.0.1:{port}/api/health/live/", headers={"Host": host_name})
            with urlopen(request, timeout=WAIT_S) as response:
                assert response.status == 200
        site_pid = asyncio.run(control_socket.ask(folder.socket_path, "status"))["site"]["pid"]
        # Both processes have raised their soft limit to the hard limit.
        for pid in (process.pid, site_pid):
            assert resource.prlimit(pid, resource.RLIMIT_NOFILE) == (hard_limit, hard_limit)
        os.kill(wait_for_node_1(folder, restarts=0)["pid"], signal.SIGKILL)
        wait_for_node_1(folder, restarts=1)
    finally:
        process.terminate()
        assert process.wait(WAIT_S) == 0


def test_bank_runs_in_a_folder_whose_name_is_not_utf8(tmp_path: Path) -> None:
    with runbank(tmp_path / os.fsdecode(b"\xdcbung"), "--clusters", "1", "--nodes", "1") as bank:
        transfer = {"sender": 1, "receiver": 2, "amount": 1}
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "the bank is ready")
        assert bank.rest("POST", "transactions/", transfer)[1]["outcome"] == "committed"


def test_migrate_and_runserver_lead_to_a_committed_transfer(tmp_path: Path) -> None:
    folder = DataFolder(tmp_path / "bank")
    manage = [sys.executable, str(ROOT / "manage.py")]
    environment = {**os.environ, "PAXOS_BANK_DATA": str(folder.path)}
    subprocess.run([*manage, "migrate"], env=environment, check=True)
    (port,) = ports.free_ports(1)
    options = [f"127.0.0.1:{port}", "--noreload", "--clusters", "1", "--nodes", "1", "--no-open"]
    with subprocess.Popen([*manage, "runserver", *options], env=environment) as process:
        try:
            until(lambda: folder.url_path.exists() or process.poll() is not None, "the site has started")
            bank = RunningBank(process.pid, folder)
            assert bank.base == f"http://127.0.0.1:{port}"
            until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "the bank is ready")
            transfer = {"sender": 1, "receiver": 2, "amount": 1}
            assert bank.rest("POST", "transactions/", transfer)[1]["outcome"] == "committed"
        finally:
            process.terminate()
    assert process.returncode == 0

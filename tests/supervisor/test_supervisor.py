"""The supervisor restarts a process that dies unexpectedly, but not one that was killed on request.

The nodes are stand-ins. ``stand_in.py`` explains the modes in which they misbehave.
"""

import asyncio
import json
import os
import shutil
import signal
import stat
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from consensus.supervisor import control_socket, ports
from consensus.supervisor import supervisor as supervisor_module
from consensus.supervisor.folder import FolderError
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.supervisor import Site, Supervisor
from tests.supervisor.conftest import is_process_alive
from tests.waiting import until

pytestmark = pytest.mark.process

type MakeBank = Callable[..., LocalBank]

SITE_PROGRAM = """
import socket, sys
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
while True:
    listener.accept()[0].close()
"""
"""A program that stands in for the Django site: it accepts connections and closes them."""


def make_site(port: int, program: str = SITE_PROGRAM) -> Site:
    async def accepts_connections() -> bool:
        try:
            _, writer = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            return False
        writer.close()
        return True

    return Site(
        command=[sys.executable, "-I", "-S", "-c", program, str(port)],
        environment=dict(os.environ),
        answers=accepts_connections,
    )


@asynccontextmanager
async def supervise(
    bank: LocalBank, site: Site | None = None, messages: list[str] | None = None
) -> AsyncIterator[Supervisor]:
    supervisor = Supervisor(bank, site, report=messages.append if messages is not None else None)
    await supervisor.start()
    try:
        yield supervisor
    finally:
        await supervisor.stop()


def node_state(supervisor: Supervisor, node: int) -> str:
    return str(supervisor.processes[node].status()["state"])


async def send_request(supervisor: Supervisor, op: str, node: int | None = None) -> Any:
    return await control_socket.ask(supervisor.bank.folder.socket_path, op, node)


async def test_node_that_dies_unexpectedly_is_restarted(make_bank: MakeBank) -> None:
    messages: list[str] = []
    async with supervise(make_bank(), messages=messages) as supervisor:
        pid = supervisor.processes[2].child.pid
        assert pid is not None
        os.kill(pid, signal.SIGKILL)
        await until(lambda: supervisor.processes[2].restarts == 1, "node 2 is restarted")
        assert node_state(supervisor, 2) == "running"
        assert supervisor.processes[2].child.pid != pid
    assert any(
        line.startswith("node-2 was ended by SIGKILL; starting it again in 0.25 s") for line in messages
    )


async def test_log_is_rotated_while_its_process_runs(
    make_bank: MakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("consensus.supervisor.process.LOG_CHECK_S", 0.01)
    monkeypatch.setattr("consensus.supervisor.process.LOG_BYTES_MAX", 10_000)
    async with supervise(make_bank()) as supervisor:
        child = supervisor.processes[2].child
        with child.log_path.open("ab", buffering=0) as log:  # as the process has it open
            log.write(b"old\n" * 5_000)
            await until(lambda: child.log_path.stat().st_size < 10_000, "the log is emptied")
            log.write(b"new\n")
        assert child.tail(1) == "new"
        assert child.log_path.with_suffix(".log.1").read_text().count("old\n") == 5_000


async def test_node_killed_on_request_stays_down_until_restarted(make_bank: MakeBank) -> None:
    async with supervise(make_bank()) as supervisor:
        response = await send_request(supervisor, "kill", 3)
        assert (response["state"], response["wanted"], response["exit"]) == ("down", "down", -signal.SIGKILL)
        # Kill node 2 unexpectedly. By the time it is back, a wrong restart of node 3 would have happened.
        node_2_pid = supervisor.processes[2].child.pid
        assert node_2_pid is not None
        os.kill(node_2_pid, signal.SIGKILL)
        await until(lambda: supervisor.processes[2].restarts == 1, "node 2 is restarted")
        assert node_state(supervisor, 3) == "down"
        await send_request(supervisor, "restart", 3)
        await until(lambda: node_state(supervisor, 3) == "running", "node 3 runs again")
        assert supervisor.processes[3].restarts == 0


async def test_restart_of_a_running_node_needs_no_back_off(make_bank: MakeBank) -> None:
    messages: list[str] = []
    async with supervise(make_bank(), messages=messages) as supervisor:
        original_pid = supervisor.processes[1].child.pid
        await send_request(supervisor, "restart", 1)
        await until(
            lambda: supervisor.processes[1].child.pid not in (None, original_pid), "node 1 runs again"
        )
        assert not any("node-1" in line for line in messages)


async def test_pause_and_resume(make_bank: MakeBank) -> None:
    async with supervise(make_bank()) as supervisor:
        await supervisor.bank.wait_ready()
        assert (await send_request(supervisor, "pause", 2))["state"] == "paused"
        assert set(await supervisor.bank.statuses([1, 3])) == {1, 3}
        assert (await send_request(supervisor, "resume", 2))["state"] == "running"
        assert set(await supervisor.bank.statuses([2])) == {2}
        await send_request(supervisor, "pause", 2)
        assert (await send_request(supervisor, "kill", 2))["state"] == "down"


async def test_back_off_doubles_up_to_a_limit(make_bank: MakeBank, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor_module, "BACKOFF_MAX_S", 1.0)
    messages: list[str] = []
    async with supervise(make_bank(mode="crash"), messages=messages):
        await until(lambda: sum("node-1" in line for line in messages) >= 4, "node 1 exits four times", 60)
    exit_messages = [line for line in messages if line.startswith("node-1 stopped with status 1")]
    delays = [line.partition("again in ")[2].partition(" s")[0] for line in exit_messages[:4]]
    assert delays == ["0.25", "0.5", "1", "1"]
    assert "its last line: something broke" in exit_messages[0]


async def test_configuration_error_aborts_the_start(make_bank: MakeBank) -> None:
    bank = make_bank(mode="refuse")
    with pytest.raises(StartError, match=r"(?s)node \d stopped with status 2; .*not to my taste"):
        await Supervisor(bank).start()
    assert not any(child.running for child in bank.children.values())
    assert bank.folder.running_pid() is None


async def test_disk_failure_of_a_new_bank_aborts_the_start(make_bank: MakeBank) -> None:
    with pytest.raises(StartError, match=r"(?s)stopped with status 3; .*the disk is full"):
        await Supervisor(make_bank(mode="disk")).start()


async def test_immediate_crash_in_a_new_bank_aborts_the_start(make_bank: MakeBank) -> None:
    with pytest.raises(StartError, match=r"(?s)node \d stopped with status 1; .*broke at once"):
        await Supervisor(make_bank(mode="broken")).start()


async def test_leaderless_cluster_is_reported_but_does_not_abort_the_start(make_bank: MakeBank) -> None:
    messages: list[str] = []
    supervisor = Supervisor(make_bank(mode="headless"), report=messages.append)
    await supervisor.start(timeout_s=1.0)
    await supervisor.stop()
    assert any(line.startswith("no leader in cluster 1") for line in messages)


async def test_node_folders_that_appear_late_are_recorded(make_bank: MakeBank) -> None:
    """The supervisor must record each node's folder, even one that appears after the start has timed out.

    Otherwise, a node that later loses its folder could bootstrap again as if it were new.
    """
    supervisor = Supervisor(make_bank(mode="headless"))
    bank = supervisor.bank
    await supervisor.start(timeout_s=0.0)
    await until(lambda: bank.folder.created_nodes() == {1, 2, 3}, "all folders are recorded")
    await supervisor.stop()
    shutil.rmtree(bank.data_dir / "node-2")
    bank.prepare()
    bank.spawn(2)
    assert "--bootstrap" not in bank.children[2].command
    await bank.stop()


async def test_killed_site_is_restarted_while_the_nodes_keep_running(make_bank: MakeBank) -> None:
    (port,) = ports.free_ports(1)
    site = make_site(port)
    bank = make_bank()
    async with supervise(bank, site) as supervisor:
        assert supervisor.site_process is not None
        pid = supervisor.site_process.child.pid
        node_pids = [supervisor.processes[node].child.pid for node in (1, 2, 3)]
        assert pid is not None
        os.kill(pid, signal.SIGKILL)
        await until(lambda: supervisor.site_process.restarts == 1, "the site is restarted")  # type: ignore[union-attr]
        while not await site.answers():
            assert supervisor.site_process.restarts == 1, "the site exited again"
        assert [supervisor.processes[node].child.pid for node in (1, 2, 3)] == node_pids, (
            "the bank outlives the site"
        )
        restarted_pid = supervisor.site_process.child.pid
    assert restarted_pid is not None
    assert not is_process_alive(restarted_pid)


async def test_site_that_exits_during_startup_aborts_the_start(make_bank: MakeBank) -> None:
    bank = make_bank()
    (port,) = ports.free_ports(1)
    site = make_site(port, "import sys; sys.exit('cannot serve')")
    with pytest.raises(StartError, match=r"(?s)the site stopped with status 1; .*cannot serve"):
        await Supervisor(bank, site).start()
    assert not any(child.running for child in bank.children.values())


BAD_REQUESTS = (
    (b"nonsense\n", "Expecting value"),
    (b"[1]\n", "a request is a JSON object"),
    (
        b'{"op": "explode", "node": 1}\n',
        "op: must be one of kill, restart, pause, resume, grow, start-over or status, not 'explode'",
    ),
    (b'{"op": ["kill"], "node": 1}\n', "op: must be one of"),
    (b'{"op": "kill", "node": 7}\n', "node: must be one of [1, 2, 3], not 7"),
    (b'{"op": "kill", "node": "1"}\n', "node: must be one of [1, 2, 3], not '1'"),
    (b'{"op": "kill"}\n', "node: must be one of [1, 2, 3], not None"),
    (b"x" * (control_socket.LINE_BYTES_MAX + 10) + b"\n", "line too long"),
)
"""Pairs of a request line and the beginning of the error that it causes."""


async def test_control_socket_rejects_bad_requests_and_reports_status(make_bank: MakeBank) -> None:
    """Only the owner may use the socket. Bad requests change nothing, and the status lists all processes."""
    async with supervise(make_bank()) as supervisor:
        path = supervisor.bank.folder.socket_path
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        for line, expected_error in BAD_REQUESTS:
            reader, writer = await asyncio.open_unix_connection(str(path))
            writer.write(line)
            error_response = json.loads(await reader.readline())
            assert error_response["ok"] is False
            assert error_response["error"].startswith(expected_error)
            writer.close()
        response = await send_request(supervisor, "status")
        assert {node: status["state"] for node, status in response["nodes"].items()} == dict.fromkeys(
            "123", "running"
        )
        assert response["nodes"]["1"]["pid"] == supervisor.processes[1].child.pid
        assert response["site"] is None
        with pytest.raises(FolderError, match="is running already"):
            await Supervisor(make_bank()).start()
        assert {node_state(supervisor, node) for node in (1, 2, 3)} == {"running"}
    assert not path.exists()
    with pytest.raises(
        control_socket.ControlError, match=r"no supervisor answers at .*; start the bank with runbank"
    ):
        await control_socket.ask(path, "status")


async def test_control_socket_works_with_a_long_path(tmp_path: Path) -> None:
    folder = tmp_path / ("deep" * 20) / ("deeper" * 10)
    folder.mkdir(parents=True)
    server = await control_socket.serve(folder / "supervisor.sock", lambda request: request)
    async with server:
        assert await control_socket.ask(folder / "supervisor.sock", "status") == {"op": "status"}

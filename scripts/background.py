"""Run a bank in the background: ``background.py start|stop|status DATA [options of runbank]``.

DATA is the bank's data folder. ``start`` passes the options on to ``manage.py runbank``, which runs the bank.

A running bank holds a lock on the file ``supervisor.pid`` in DATA. If the file is not locked, the pid in it
is stale and is ignored.
"""

import asyncio
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from consensus.cli import status as status_command  # noqa: E402
from consensus.storage.files import Files  # noqa: E402
from consensus.supervisor import control_socket  # noqa: E402
from consensus.supervisor.folder import DataFolder, FolderError  # noqa: E402
from consensus.supervisor.process_lifetime import keep_exit_statuses  # noqa: E402

NO_OUTPUT_TIMEOUT_S = 90.0
"""How long ``start`` waits for new log output. A starting runbank logs its progress every few seconds."""
STOP_TIMEOUT_S = 30.0
POLL_S = 0.1


def start(folder: DataFolder, options: list[str]) -> int:
    """Start runbank detached, and wait until it writes its URL or exits.

    If stderr is a terminal, runbank's log is copied to stderr during the wait.
    """
    pid = folder.running_pid()
    if pid is not None:
        print(f"already running (process {pid}): {read_url(folder)}")
        return 0
    log_path = folder.log_path("runbank")
    try:
        Files().make_folder(folder.path, 0o700)
        log_path.parent.mkdir(exist_ok=True)
        log_file = log_path.open("wb")
    except OSError as error:
        print(f"start: {log_path.parent} cannot be written: {error.strerror}", file=sys.stderr)
        return 2
    folder.url_path.unlink(missing_ok=True)
    command = [sys.executable, "manage.py", "runbank", "--no-open", "--data-dir", str(folder.path), *options]
    with log_file:
        process = subprocess.Popen(
            command,
            cwd=ROOT,
            stdin=subprocess.DEVNULL,
            stdout=log_file,
            stderr=log_file,
            start_new_session=True,
        )
    bytes_read, last_output_at = 0, time.monotonic()
    while process.poll() is None and time.monotonic() < last_output_at + NO_OUTPUT_TIMEOUT_S:
        if folder.url_path.exists() and folder.running_pid() == process.pid:
            print(f"started (process {process.pid}): {read_url(folder)}")
            return 0
        new_output = log_path.read_bytes()[bytes_read:]
        new_lines, newline, _unfinished_line = new_output.rpartition(b"\n")
        if new_lines:
            bytes_read += len(new_lines) + len(newline)
            last_output_at = time.monotonic()
            if sys.stderr.isatty():
                print(new_lines.decode(errors="replace"), file=sys.stderr)
        time.sleep(POLL_S)
    if process.poll() is None:
        print(
            f"start: no progress for {NO_OUTPUT_TIMEOUT_S:g} s, still trying; see {log_path}", file=sys.stderr
        )
        return 1
    # runbank has exited. Print the part of its log that the user has not seen yet.
    bytes_shown = bytes_read if sys.stderr.isatty() else 0
    rest_of_log = log_path.read_bytes()[bytes_shown:]
    print(rest_of_log.decode(errors="replace").rstrip(), file=sys.stderr)
    return 2


def stop(folder: DataFolder) -> int:
    pid = folder.running_pid()
    if pid is None:
        print("not running")
        return 0
    os.kill(pid, signal.SIGTERM)
    deadline = time.monotonic() + STOP_TIMEOUT_S
    while folder.running_pid() == pid:
        if time.monotonic() > deadline:
            print(f"stop: process {pid} is still running after {STOP_TIMEOUT_S:g} s", file=sys.stderr)
            return 1
        time.sleep(POLL_S)
    print("stopped")
    return 0


def status(folder: DataFolder) -> int:
    """Print the state of each of the bank's processes, and then what ``paxos-bank status`` prints.

    As in init scripts, the exit status is 3 if the bank is not running.
    """
    pid = folder.running_pid()
    if pid is None:
        print("not running")
        return 3
    try:
        reply: dict[str, Any] = asyncio.run(control_socket.ask(folder.socket_path, "status", timeout_s=5))
    except control_socket.ControlError as error:
        print(f"process {pid} is running but does not answer: {error}")
        return 1
    print(f"running (process {pid}): {read_url(folder)}")
    node_processes = [(f"node {node}", process) for node, process in reply["nodes"].items()]
    for name, process in [*node_processes, ("site", reply["site"])]:
        if process is not None:
            detail = (
                f"pid {process['pid']}, {process['uptime_s']:.0f} s" if process["pid"] else process["reason"]
            )
            print(f"  {name:8} {process['state']:8} {detail}")
    print()
    return status_command.main({"bank": str(folder.path), "topology": None, "output": None, "json": False})


def read_url(folder: DataFolder) -> str:
    try:
        return folder.url_path.read_text(encoding="utf-8").strip()
    except OSError:
        return "starting"


def main(arguments: list[str]) -> int:
    keep_exit_statuses()  # if SIGCHLD were ignored, the kernel would discard the exit status of runbank
    try:
        match arguments:
            case ["start", data, *options]:
                return start(DataFolder(data), options)
            case ["stop", data]:
                return stop(DataFolder(data))
            case ["status", data]:
                return status(DataFolder(data))
            case _:
                print(__doc__)
                return 2
    except FolderError as error:
        print(error, file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

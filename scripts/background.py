"""Run a bank in the background: ``background.py start|stop|status DATA [options of runbank]``.

A running bank holds a lock on ``supervisor.pid`` in its data folder. If the file is not locked, the pid in it
is stale and is ignored.
"""

from __future__ import annotations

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

from consensus.supervisor import control_socket  # noqa: E402
from consensus.supervisor.folder import DataFolder, FolderError  # noqa: E402
from consensus.supervisor.process_lifetime import keep_exit_statuses  # noqa: E402

NO_OUTPUT_TIMEOUT_S = 90.0
"""While it starts, runbank logs its progress every few seconds. Stop waiting if it is silent this long."""
STOP_TIMEOUT_S = 30.0
POLL_S = 0.1


def start(folder: DataFolder, options: list[str]) -> int:
    """Start runbank detached, and wait until it writes its URL or exits.

    If stderr is a terminal, runbank's log is copied there while it starts.
    """
    pid = folder.running_pid()
    if pid is not None:
        print(f"already running (process {pid}): {url_of(folder)}")
        return 0
    log_path = folder.log_path("runbank")
    try:
        folder.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        log_path.parent.mkdir(exist_ok=True)
        log = log_path.open("wb")
    except OSError as error:
        print(f"start: {log_path.parent} cannot be written: {error.strerror}", file=sys.stderr)
        return 2
    folder.url_path.unlink(missing_ok=True)
    command = [sys.executable, "manage.py", "runbank", "--no-open", "--data-dir", str(folder.path), *options]
    with log:
        process = subprocess.Popen(
            command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
    bytes_read, last_output_at = 0, time.monotonic()
    while process.poll() is None and time.monotonic() < last_output_at + NO_OUTPUT_TIMEOUT_S:
        if folder.url_path.exists() and folder.running_pid() == process.pid:
            print(f"started (process {process.pid}): {url_of(folder)}")
            return 0
        new_lines = log_path.read_bytes()[bytes_read:].rpartition(b"\n")[0]
        if new_lines:
            bytes_read, last_output_at = bytes_read + len(new_lines) + 1, time.monotonic()
            if sys.stderr.isatty():
                print(new_lines.decode(errors="replace"), file=sys.stderr)
        time.sleep(POLL_S)
    if process.poll() is None:
        print(
            f"start: no progress for {NO_OUTPUT_TIMEOUT_S:g} s, still trying; see {log_path}", file=sys.stderr
        )
        return 1
    bytes_shown = bytes_read if sys.stderr.isatty() else 0
    rest_of_log = log_path.read_bytes()[bytes_shown:]
    print(rest_of_log.decode(errors="replace").rstrip(), file=sys.stderr)
    return 2


def stop(folder: DataFolder) -> int:
    """Stop the bank in the folder and wait until its process has exited."""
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
    """Print the state of each process.

    As in init scripts, the exit status is 3 if the bank is not running.
    """
    pid = folder.running_pid()
    if pid is None:
        print("not running")
        return 3
    try:
        body: dict[str, Any] = asyncio.run(control_socket.ask(folder.socket_path, "status", timeout_s=5))
    except control_socket.ControlError as error:
        print(f"process {pid} is running but does not answer: {error}")
        return 1
    print(f"running (process {pid}): {url_of(folder)}")
    nodes = [(f"node {node}", process) for node, process in body["nodes"].items()]
    for name, process in [*nodes, ("site", body["site"])]:
        if process is not None:
            detail = (
                f"pid {process['pid']}, {process['uptime_s']:.0f} s" if process["pid"] else process["reason"]
            )
            print(f"  {name:8} {process['state']:8} {detail}")
    return 0


def url_of(folder: DataFolder) -> str:
    """The URL that the bank wrote when it was ready."""
    try:
        return folder.url_path.read_text(encoding="utf-8").strip()
    except OSError:
        return "starting"


def main(arguments: list[str]) -> int:
    """Run the subcommand and return its exit status."""
    keep_exit_statuses()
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

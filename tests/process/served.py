"""A bank with its site as a person starts it, driven over REST."""

from __future__ import annotations

import json
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder

ROOT = Path(__file__).parents[2]
WAIT_S = 60.0
Met = TypeVar("Met")


class Running:
    """A bank and its site behind ``runbank``, driven over REST."""

    def __init__(self, pid: int, folder: DataFolder) -> None:
        self.pid = pid
        self.url = folder.url_path.read_text(encoding="utf-8").strip()
        self.base, _, self.token = self.url.partition("/?token=")

    def rest(self, method: str, path: str, body: Any = None, **headers: str) -> tuple[int, Any]:
        """Status and document of one request to ``/api/…``."""
        request = urllib.request.Request(
            f"{self.base}/api/{path}",
            method=method,
            data=None if body is None else json.dumps(body).encode(),
            headers={"Authorization": f"Token {self.token}", "Content-Type": "application/json", **headers},
        )
        try:
            with urllib.request.urlopen(request, timeout=20) as response:
                return response.status, json.loads(response.read())
        except urllib.error.HTTPError as error:
            return error.code, json.loads(error.read() or b"null")

    def children(self) -> list[int]:
        """Pids of the workers, their fork server and the site."""
        path = Path(f"/proc/{self.pid}/task/{self.pid}/children")
        return [int(pid) for pid in path.read_text(encoding="utf-8").split()]

    def workers(self) -> list[int]:
        """Pids of the workers alone."""
        return [
            pid for pid in self.children() if b"consensus.node" in Path(f"/proc/{pid}/cmdline").read_bytes()
        ]


def until(condition: Callable[[], Met], what: str) -> Met:
    """What the condition returns once that is true."""
    deadline = time.monotonic() + WAIT_S
    while not (met := condition()):
        assert time.monotonic() < deadline, f"waited {WAIT_S:g} s in vain: {what}"
        time.sleep(0.05)
    return met


@contextmanager
def runbank(data: Path, *options: str) -> Iterator[Running]:
    """Run it until the block ends, then stop it politely."""
    (site_port,) = ports.free_ports(1)
    folder = DataFolder(data)
    folder.url_path.unlink(missing_ok=True)
    log_path = data.with_suffix(".log")
    command = [sys.executable, "manage.py", "runbank", "--no-open", "--no-ambient"]
    with log_path.open("wb") as log:
        process = subprocess.Popen(
            [*command, "--port", str(site_port), "--data-dir", str(data), *options],
            cwd=ROOT,
            stdout=log,
            stderr=log,
        )
    try:
        until(lambda: folder.url_path.exists() or process.poll() is not None, "runbank says its URL")
        assert process.poll() is None, log_path.read_text(encoding="utf-8")
        yield Running(process.pid, folder)
    finally:
        if process.poll() is None:
            process.terminate()
        assert process.wait(WAIT_S) == 0, log_path.read_text(encoding="utf-8")

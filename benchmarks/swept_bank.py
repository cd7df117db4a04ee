"""A bank for ``make bench-wide``. It is used through documented interfaces, so other releases fit too."""

import json
import os
import re
import secrets
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from operator import sub
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.error import HTTPError
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

import psutil

from benchmarks.processor import Processes
from consensus.cli.common.command import UsageError
from consensus.supervisor.served_bank import clean_environment, runbank

TIMEOUT_S: Final = 600.0
TICK_MS: Final = 10.0
"""The system counts processor time in such steps."""
QUIET_SHARE: Final = 0.03
"""In a quiet bank, the site and each node use less of a core than this, on average."""
_PAXOS_BANK: Final = "from bankweb.program import main; main()"
"""What the installed command runs."""
_CALLER: Final = """
import sys
from consensus.client import connect
with connect(sys.argv[1]) as folder, connect(sys.argv[2]) as url:
    for line in sys.stdin:
        exec(line)
        print(flush=True)
"""


class Cost(NamedTuple):
    """Of one use of a feature, in all processes but this one. ``site_ms`` leaves out the nodes."""

    processor_ms: float
    site_ms: float
    wall_ms: float


def _used() -> Cost:
    """What all children have used so far, and the clock."""
    while True:
        with suppress(psutil.Error):  # one has just ended, and will be counted by its parent
            processes = Processes.from_process_tree(os.getpid())
            site_s = processes.others().seconds - time.process_time()
            return Cost(1e3 * (site_s + processes.nodes().seconds), 1e3 * site_s, 1e3 * time.monotonic())


def _used_since(before: Cost) -> Cost:
    return Cost(*map(sub, _used(), before))


class SweptBank(ExitStack):
    """Three clusters of ``nodes``. ``scale`` multiplies the accounts, and the sizes of all inputs."""

    def __init__(self, checkout: Path, folder: Path, accounts: int, scale: int, nodes: int) -> None:
        super().__init__()
        self.checkout, self.folder, self.data = checkout, folder, folder / "data"
        self.scale, self.accounts = scale, accounts * scale
        self._options = f"--no-ambient --nodes={nodes} --accounts={self.accounts} --balance=10000000".split()
        self._environment = clean_environment() | {"PYTHONPATH": str(checkout)}
        self._browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
        self._idle, self._processes = Cost(0, 0, 1), 3 * nodes + 1

    def start(self) -> None:
        """Stop the bank if it runs, start it, and open its first page."""
        self.close()
        running = runbank(self.data, *self._options, environment=self._environment, checkout=self.checkout)
        self.url = self.enter_context(running)[0]
        self.site, self.token = self.url.split("/?token=")
        self.ask(f"/?token={self.token}")
        self._caller: subprocess.Popen[bytes] | None = None

    def wait_until_quiet(self) -> None:
        """Wait for background work, such as compiling the partitioner, and note what the idle bank costs."""
        for _ in range(int(2 * TIMEOUT_S)):
            before = _used()
            time.sleep(0.5)
            self._idle = _used_since(before)
            if self._idle.processor_ms / self._idle.wall_ms < QUIET_SHARE * self._processes:
                return
        raise UsageError("the bank does not come to rest")

    def cost(self, work: Callable[[], object], seconds: float) -> Cost:
        """``work`` runs at least once, and is repeated for ``seconds``."""
        before, count = _used(), 0
        began_s = time.monotonic()
        while not count or time.monotonic() - began_s < seconds:
            work()
            count += 1
        wall_ms, used = 1e3 * (time.monotonic() - began_s), _used_since(before)
        idle_periods = wall_ms / self._idle.wall_ms
        processor_ms = max(used.processor_ms - idle_periods * self._idle.processor_ms, TICK_MS)
        site_ms = max(used.site_ms - idle_periods * self._idle.site_ms, TICK_MS)
        return Cost(processor_ms / count, site_ms / count, wall_ms / count)

    def ask(self, path: str, body: Any = None, kind: str = "application/json", token: str = "") -> bytes:
        """GET, or POST with a new key. Pages are opened with the session, as a browser does."""
        headers = {"Content-Type": kind, "Idempotency-Key": secrets.token_hex(8)} if body is not None else {}
        headers |= {"Authorization": f"Token {token or self.token}"} if path.startswith("/api/") else {}
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        try:
            with self._browser.open(Request(self.site + path, data, headers), timeout=TIMEOUT_S) as answer:
                return bytes(answer.read())
        except HTTPError as error:
            raise UsageError(f"{path} answered {error.code}: {error.read()[:300]!r}") from error

    def submit(self, page: str, action: str, **fields: str | bytes) -> bytes:
        """Send a form of ``page``. A field of bytes is a file."""
        [csrf_token, *_] = re.findall(r'name="csrfmiddlewaretoken" value="(\w+)"', self.ask(page).decode())
        boundary, body = secrets.token_hex(8), b""
        for name, value in {**fields, "csrfmiddlewaretoken": csrf_token}.items():
            file_name, data = ("", value.encode()) if isinstance(value, str) else ('; filename="a"', value)
            head = f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"{file_name}\r\n\r\n'
            body += head.encode() + data + b"\r\n"
        body += f"--{boundary}--\r\n".encode()
        return self.ask(action, body, f"multipart/form-data; boundary={boundary}")

    def command(self, line: str, typed: str = "") -> None:
        ended = subprocess.run(
            [sys.executable, "-c", _PAXOS_BANK, *line.format(site=self.site).split()],
            env=self._environment | {"PAXOS_BANK_DATA": str(self.data), "PAXOS_BANK_TOKEN": self.token},
            cwd=self.folder, input=typed, text=True, capture_output=True, timeout=TIMEOUT_S, check=False,
        )  # fmt: skip
        if ended.returncode:
            raise UsageError(f"{line} failed: {(ended.stderr or ended.stdout)[-300:]}")

    def python(self, statement: str) -> None:
        """Run it in a program that has the clients ``folder`` and ``url``."""
        if self._caller is None:
            command = [sys.executable, "-P", "-c", _CALLER, str(self.data), self.url]
            pipe = subprocess.PIPE
            caller = subprocess.Popen(command, bufsize=0, stdin=pipe, stdout=pipe, env=self._environment)
            self._caller = self.enter_context(caller)
        assert self._caller.stdin is not None and self._caller.stdout is not None
        self._caller.stdin.write(f"{statement}\n".encode())
        if not self._caller.stdout.readline():
            raise UsageError(f"{statement} failed")

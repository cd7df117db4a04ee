"""Runs the Django site of a temporary bank, and injects faults into the site's process and database."""

from __future__ import annotations

import asyncio
import contextlib
import os
import resource
import sqlite3
import sys
import time
from collections.abc import Mapping
from http.client import HTTPConnection, HTTPException
from random import Random
from typing import Final

from consensus.supervisor.launcher import PROJECT, SECRET_VARIABLE, LocalBank, StartError
from consensus.supervisor.process import Child
from consensus.verification.nemesis.faults import DATABASE, SITE, Injected, Undo

HOST: Final = "127.0.0.1"
HEALTH_PATH: Final = "/api/health/live/"
START_TIMEOUT_S: Final = 120.0
"""Longest wait for the site to answer; on a busy machine, its imports alone take half a minute."""
STOP_TIMEOUT_S: Final = 5.0
# The descriptions of the four faults. `SiteProcess.inject` also uses them as keys.
KILLED, PAUSED = "SIGKILL of the site", "SIGSTOP of the site"
LOCKED, DISK_FULL = "the site's database is locked", "the site cannot write to its disk"
# Simulating a full disk needs prlimit(2), which only Linux has.
DATABASE_FAULTS: Final = (LOCKED, DISK_FULL) if hasattr(resource, "prlimit") else (LOCKED,)
KILL_PROBABILITY: Final = 0.4
"""Probability that the site is killed just before a database fault is undone."""
_SETTINGS_PREFIX: Final = "PAXOS_BANK_"
_POLL_S: Final = 0.1
_HEALTH_TIMEOUT_S: Final = 5.0
_LOCK_TIMEOUT_S: Final = 20.0


def environment_of(bank: LocalBank, inherited: Mapping[str, str]) -> dict[str, str]:
    """The environment variables for the site of ``bank``.

    They are based on ``inherited``, whose ``PAXOS_BANK_*`` variables are dropped because they may describe
    another bank.
    """
    return {
        **{name: value for name, value in inherited.items() if not name.startswith(_SETTINGS_PREFIX)},
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.local",
        "PAXOS_BANK_DATA": str(bank.data_dir),
        "PAXOS_BANK_TOPOLOGY": str(bank.folder.topology_path),
        "PAXOS_BANK_AMBIENT": "off",  # no background transfers: the history must hold every change
        SECRET_VARIABLE: bank.secret,
    }


class SiteProcess:
    """The site of ``bank`` on a loopback ``port``. Clients sign in with ``token``."""

    def __init__(self, bank: LocalBank, port: int) -> None:
        self.port = port
        self.token = ""
        self.database = bank.data_dir / "site.sqlite3"
        self._folder = bank.folder
        command = [sys.executable, "manage.py", "runsite", "--host", HOST, "--port", str(port)]
        environment = environment_of(bank, os.environ)
        log_path = bank.folder.log_path("site")
        self._child = Child("site", command, env=environment, cwd=PROJECT, log_path=log_path)

    async def start(self) -> None:
        """Start the process and wait until it answers.

        Raises:
            StartError: it exited or does not answer; the message includes the tail of its log.
        """
        self._child.spawn()
        await self.wait_until_healthy()
        self.token = self._folder.secret("token")

    async def wait_until_healthy(self) -> None:
        """Wait until the site answers.

        Raises:
            StartError: the site exited, or did not answer in time.
        """
        deadline_s = time.monotonic() + START_TIMEOUT_S
        while not await asyncio.to_thread(self._is_healthy):
            if not self._child.running:
                raise StartError(f"the site {self._child.describe_exit()}:\n{self._child.tail()}")
            if time.monotonic() > deadline_s:
                raise StartError(
                    f"the site does not answer after {START_TIMEOUT_S:g} s:\n{self._child.tail()}"
                )
            await asyncio.sleep(_POLL_S)

    def _is_healthy(self) -> bool:
        connection = HTTPConnection(HOST, self.port, timeout=_HEALTH_TIMEOUT_S)
        try:
            connection.request("GET", HEALTH_PATH)
            return connection.getresponse().status == 200
        except (OSError, HTTPException):
            return False
        finally:
            connection.close()

    async def stop(self) -> None:
        await self._child.stop(STOP_TIMEOUT_S)

    # --- faults ------------------------------------------------------------------------

    async def inject(self, kind: str, random: Random) -> Injected:
        """Inject a fault; ``kind`` is ``site`` or ``database``.

        After undoing the fault, call :meth:`wait_until_healthy`.

        Raises:
            OSError, sqlite3.Error: the fault cannot be injected.
        """
        assert kind in (SITE, DATABASE)
        description = random.choice((KILLED, PAUSED) if kind == SITE else DATABASE_FAULTS)
        injectors = {KILLED: self._kill, PAUSED: self._pause, LOCKED: self._lock, DISK_FULL: self._fill_disk}
        undo = await injectors[description]()
        if kind == DATABASE and random.random() < KILL_PROBABILITY:
            description += ", and the site is killed during the fault"
            undo = self._add_kill_to_undo(undo)
        return Injected(kind, description, node=0, undo=undo)

    def _add_kill_to_undo(self, repair_database: Undo) -> Undo:
        """Return an undo function that kills the site, repairs the database, and restarts the site.

        Killing comes first, so that the site loses the answers that it could not save during the fault.
        """

        async def undo() -> None:
            self._child.kill()
            await repair_database()
            self._child.spawn()

        return undo

    async def _kill(self) -> Undo:
        self._child.kill()

        async def undo() -> None:
            self._child.spawn()

        return undo

    async def _pause(self) -> Undo:
        self._child.pause()

        async def undo() -> None:
            self._child.resume()

        return undo

    async def _lock(self) -> Undo:
        """Hold the database's write lock from a second connection."""
        connection = await asyncio.to_thread(self._connect_and_lock)

        async def undo() -> None:
            connection.execute("ROLLBACK")
            connection.close()

        return undo

    def _connect_and_lock(self) -> sqlite3.Connection:
        connection = sqlite3.connect(
            self.database, timeout=_LOCK_TIMEOUT_S, isolation_level=None, check_same_thread=False
        )
        try:
            connection.execute("BEGIN EXCLUSIVE")
        except sqlite3.Error:
            connection.close()
            raise
        return connection

    async def _fill_disk(self) -> Undo:
        """Set the site's limit on file sizes to 0, so that each of its writes fails as on a full disk."""
        pid = self._child.pid
        assert pid is not None, "the site is running, because its previous fault has been undone"
        soft_limit, hard_limit = resource.prlimit(pid, resource.RLIMIT_FSIZE)
        resource.prlimit(pid, resource.RLIMIT_FSIZE, (0, hard_limit))

        async def undo() -> None:
            # If the site has exited, `wait_until_healthy` reports that.
            with contextlib.suppress(ProcessLookupError):
                resource.prlimit(pid, resource.RLIMIT_FSIZE, (soft_limit, hard_limit))

        return undo

"""Runs the Django site of a temporary bank, and injects faults into the site's process and database."""

import asyncio
import contextlib
import os
import resource
import sqlite3
from collections.abc import Mapping
from random import Random
from typing import Final

from consensus.client.rest import RestApi
from consensus.net.secret import SECRET_VARIABLE
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.supervisor import Site, site_command, site_environment
from consensus.supervisor.temporary_bank import without_settings
from consensus.verification.nemesis.faults import DATABASE, SITE, Injected, Undo

HOST: Final = "127.0.0.1"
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
_LOCK_TIMEOUT_S: Final = 20.0


def environment_of(bank: LocalBank, inherited: Mapping[str, str]) -> dict[str, str]:
    return {
        **site_environment(bank.folder, without_settings(inherited)),
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.local",
        "PAXOS_BANK_AMBIENT": "off",  # no background transfers: the history must hold every change
        SECRET_VARIABLE: bank.secret,
    }


class SiteProcess:
    """The site of ``bank`` on a loopback ``port``. Once it has started, ``api`` is signed in."""

    def __init__(self, bank: LocalBank, port: int) -> None:
        self.api = RestApi(f"http://{HOST}:{port}")
        self.database = bank.data_dir / "site.sqlite3"
        self._folder = bank.folder
        self._site = Site(site_command(HOST, port), environment_of(bank, os.environ), self._is_healthy)
        self._child = self._site.child(bank.folder)

    async def start(self) -> None:
        self._child.spawn()
        await self.wait_until_healthy()
        self.api = RestApi(self.api.address, self._folder.secret("token"))

    async def wait_until_healthy(self) -> None:
        """Raises StartError, with the end of the site's log, if the site exits or does not answer in time."""
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                await self._site.wait_for(self._child, START_TIMEOUT_S, report=lambda _: None)
        except TimeoutError:
            cause = f"the site does not answer after {START_TIMEOUT_S:g} s:\n{self._child.tail()}"
            raise StartError(cause) from None

    async def _is_healthy(self) -> bool:
        return await self.api.status_of("health/live/") == 200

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

"""Runs a temporary bank together with its Django site, for benchmarks.

Both are started by ``manage.py runbank``, with their data in a temporary folder.
The site records the bank's events, as in normal use.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit
from urllib.request import urlopen

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.launcher import PROJECT, StartError
from consensus.supervisor.ports import free_ports
from consensus.supervisor.process import Child

START_TIMEOUT_S: Final = 90.0
STOP_TIMEOUT_S: Final = 20.0
_POLL_S: Final = 0.05
_REQUEST_TIMEOUT_S: Final = 5.0
READY_PATH: Final = "/api/health/ready/"
OK: Final = 200
_SETTINGS_PREFIX: Final = "PAXOS_BANK_"


class ServedBank(NamedTuple):
    """The site's URL including its token, the nodes' secret, and the pid of the ``runbank`` process."""

    url: str
    secret: str
    pid: int


def clean_environment() -> dict[str, str]:
    """This process's environment without the ``PAXOS_BANK_*`` variables, which configure other banks.

    ``PYTHONDONTWRITEBYTECODE`` is dropped too, so that bytecode is cached as it is on a laptop. Many
    containers set that variable, which makes every start compile the whole project.
    """
    dropped_names = ("PYTHONDONTWRITEBYTECODE",)
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(_SETTINGS_PREFIX) and name not in dropped_names
    }


@asynccontextmanager
async def served_bank(topology: Topology, *, ambient: bool = False) -> AsyncIterator[ServedBank]:
    """Run the bank of ``topology`` and its site; they are stopped and deleted at the end.

    ``PAXOS_BANK_*`` environment variables are not passed on to them. With ``ambient``, the site generates
    background transfers, as it does in normal use.

    Raises:
        StartError: the bank did not start; the message includes the tail of its log.
    """
    temp_folder = Path(tempfile.mkdtemp(prefix="paxos-bank-"))
    data_path, topology_path = temp_folder / "data", temp_folder / "nodes.yaml"
    topology_path.write_text(topology_file.dump(topology), encoding="utf-8")
    (port,) = free_ports(1)
    command = [sys.executable, "manage.py", "runbank", "--no-open", "--port", str(port)]
    command += ["--ambient" if ambient else "--no-ambient"]
    command += ["--config", str(topology_path), "--data-dir", str(data_path)]
    log_path = temp_folder / "runbank.log"
    child = Child("runbank", command, env=clean_environment(), cwd=PROJECT, log_path=log_path)
    try:
        child.spawn()
        url = await _wait_until_ready(child, DataFolder(data_path))
        assert child.pid is not None
        yield ServedBank(url, DataFolder(data_path).secret(), child.pid)
    finally:
        await child.stop(STOP_TIMEOUT_S)
        shutil.rmtree(temp_folder, ignore_errors=True)


async def _wait_until_ready(child: Child, folder: DataFolder) -> str:
    """Wait until each cluster has a leader with a majority, and return the site's URL."""
    # runbank writes the URL to a file. Waiting for it needs no timeout, as runbank exits if it cannot start.
    while child.running and not folder.url_path.exists():  # noqa: ASYNC110  (nothing to await)
        await asyncio.sleep(_POLL_S)
    try:
        url = folder.url_path.read_text(encoding="ascii").strip() if child.running else ""
        async with asyncio.timeout(START_TIMEOUT_S):
            while child.running:
                if await asyncio.to_thread(_is_ready, url):
                    return url
                await asyncio.sleep(_POLL_S)
    except TimeoutError as error:
        raise StartError(f"the bank is not ready after {START_TIMEOUT_S:g} s:\n{child.tail()}") from error
    raise StartError(f"runbank {child.describe_exit()}:\n{child.tail()}")


def _is_ready(url: str) -> bool:
    url_parts = urlsplit(url)
    ready_url = f"{url_parts.scheme}://{url_parts.netloc}{READY_PATH}"
    try:
        with urlopen(ready_url, timeout=_REQUEST_TIMEOUT_S) as response:
            return bool(response.status == OK)
    except OSError:  # refused, timed out, or status 503 (the site does not know every leader yet)
        return False

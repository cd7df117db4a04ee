"""Runs a bank together with its site, as ``manage.py runbank`` does for a user."""

import asyncio
import os
import signal
import sys
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from http import HTTPStatus
from pathlib import Path
from typing import Final, NamedTuple

from consensus.client.rest import RestApi
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.launcher import PROJECT, StartError
from consensus.supervisor.ports import free_ports
from consensus.supervisor.process import Child
from consensus.supervisor.temporary_bank import temporary_folder, without_settings

START_TIMEOUT_S: Final = 90.0
STOP_TIMEOUT_S: Final = 60.0
_POLL_S: Final = 0.05


class ServedBank(NamedTuple):
    url: str
    secret: str
    pid: int


def clean_environment() -> dict[str, str]:
    """This process's environment without the settings of other banks.

    ``PYTHONDONTWRITEBYTECODE`` is dropped too, so that bytecode is cached as it is on a laptop. Many
    containers set that variable, which makes every start compile the whole project.
    """
    environment = without_settings(os.environ)
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    return environment


@contextmanager
def runbank(
    data_path: Path, *options: str, environment: Mapping[str, str] | None = None, checkout: Path = PROJECT
) -> Iterator[tuple[str, Child]]:
    """Run ``manage.py runbank`` on a free port, and yield the site's URL with its token, and the process.

    Entering and leaving the context both block the calling thread. The log is written beside ``data_path``.
    """
    (port,) = free_ports(1)
    url_path = DataFolder(data_path).url_path
    url_path.unlink(missing_ok=True)
    command = [sys.executable, "manage.py", "runbank", "--no-open", "--port", str(port)]
    command += ["--data-dir", str(data_path), *options]
    environment = clean_environment() if environment is None else environment
    child = Child("runbank", command, env=environment, cwd=checkout, log_path=data_path.with_suffix(".log"))
    child.spawn()
    try:
        while not url_path.exists():  # needs no timeout, as runbank exits if its start stalls
            _require_running(child)
            time.sleep(_POLL_S)
        yield url_path.read_text(encoding="ascii").strip(), child
    finally:
        child.signal(signal.SIGTERM)
        deadline_s = time.monotonic() + STOP_TIMEOUT_S
        while child.running and time.monotonic() < deadline_s:
            time.sleep(_POLL_S)
        child.kill()


@asynccontextmanager
async def served_bank(topology: Topology, *, ambient: bool | None = False) -> AsyncIterator[ServedBank]:
    """Run a temporary bank and its site. The block begins when each cluster has a leader with a majority.

    ``ambient`` turns the ambient traffic on or off. With None, the default of ``runbank`` applies.
    """
    with temporary_folder() as folder:
        data_path, topology_path = folder / "data", folder / "nodes.yaml"
        topology_path.write_text(topology_file.dump(topology), encoding="utf-8")
        options = {None: [], True: ["--ambient"], False: ["--no-ambient"]}[ambient]
        options += ["--config", str(topology_path)]
        with runbank(data_path, *options) as (url, child):
            deadline_s = time.monotonic() + START_TIMEOUT_S
            while await RestApi(url).status_of("health/ready/") != HTTPStatus.OK:
                _require_running(child)
                if time.monotonic() > deadline_s:
                    raise StartError(f"the bank is not ready after {START_TIMEOUT_S:g} s:\n{child.tail()}")
                await asyncio.sleep(_POLL_S)
            assert child.pid is not None
            yield ServedBank(url, DataFolder(data_path).secret(), child.pid)


def _require_running(child: Child) -> None:
    if not child.running:
        raise StartError(f"runbank {child.describe_exit()}:\n{child.tail()}")

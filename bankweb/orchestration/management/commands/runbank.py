"""``manage.py runbank``: runs the bank's local nodes and the site until Ctrl-C."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import signal
import socket
import sys
from pathlib import Path
from typing import Any, ClassVar, Final

from django.conf import settings
from django.core.management.base import BaseCommand, CommandParser

from consensus.net import descriptors
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor import browser, capacity, choice, ports
from consensus.supervisor.folder import DataFolder, FolderError, write_durably
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.progress import unfailing
from consensus.supervisor.supervisor import Site, Supervisor

HEALTH_PATH: Final = "/api/health/live/"
WORKER_PATH: Final = "/ws/worker/"
BROWSER_PAGE: Final = "open.html"
"""The page in the data folder that opens the site, see :mod:`consensus.supervisor.browser`."""
_WILDCARDS: Final = {"0.0.0.0": "127.0.0.1", "::": "::1", "": "127.0.0.1"}
"""For each wildcard listen address, the loopback address that connects to it."""


class Command(BaseCommand):
    help = "Start the local nodes of a bank and its site, and print the URL. Ctrl-C stops both."
    requires_system_checks: ClassVar[list[str]] = []

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("--host", default="127.0.0.1", help="address of the site (127.0.0.1)")
        parser.add_argument("--port", type=int, default=8000, help="port of the site (8000)")
        parser.add_argument("--clusters", type=int, help="Paxos groups of a new bank (3)")
        parser.add_argument("--nodes", type=int, help="nodes per cluster of a new bank (3)")
        parser.add_argument("--accounts", type=int, help="accounts of a new bank (9000)")
        parser.add_argument("--balance", type=int, help="money on each account of a new bank (10)")
        parser.add_argument("--data-dir", type=Path, default=settings.BANK_DATA, help="data folder (var)")
        parser.add_argument("--config", type=Path, help="topology file, written by the command topology")
        parser.add_argument(
            "--ambient",
            action=argparse.BooleanOptionalAction,
            help="background traffic of ten transfers a second (default: the last setting)",
        )
        parser.add_argument("--no-open", action="store_true", help="do not open a browser")

    def handle(self, **options: Any) -> None:
        descriptors.raise_limit()  # the site inherits it
        try:
            asyncio.run(self._run(options))
        except (topology_file.TopologyError, FolderError, ports.PortBusyError, StartError) as error:
            self.stderr.write(f"runbank: {error}")
            sys.exit(2)
        finally:
            _drop_unwritten_output()

    def _report(self, text: str) -> None:
        """Print a line. Write errors, as with ``make run | head``, do not stop the bank."""
        unfailing(self._print)(text)

    def _print(self, text: str) -> None:
        self.stdout.write(text)
        self.stdout.flush()

    async def _run(self, options: dict[str, Any]) -> None:
        """Start the bank, print its URL, wait for a signal, and stop the bank."""
        supervisor, site_url = self._prepare(options)
        stop_requested = asyncio.Event()
        loop = asyncio.get_running_loop()
        for signal_number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            loop.add_signal_handler(signal_number, stop_requested.set)
        waiting_for_stop = asyncio.create_task(stop_requested.wait())
        starting = asyncio.create_task(supervisor.start())
        await asyncio.wait({starting, waiting_for_stop}, return_when=asyncio.FIRST_COMPLETED)
        waiting_for_stop.cancel()
        if not starting.done():
            starting.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await starting
            return
        starting.result()  # raises if the start failed
        folder = supervisor.bank.folder
        try:
            url = f"{site_url}/?token={os.environ.get('PAXOS_BANK_TOKEN') or folder.secret('token')}"
            self._announce(supervisor.bank.topology, folder, url, open_browser=not options["no_open"])
            await stop_requested.wait()
            self._report("stopping")
        finally:
            folder.url_path.unlink(missing_ok=True)
            (folder.path / BROWSER_PAGE).unlink(missing_ok=True)
            await supervisor.stop()

    def _prepare(self, options: dict[str, Any]) -> tuple[Supervisor, str]:
        """The supervisor, not started, and the URL of its site."""
        host, port = options["host"], options["port"]
        folder = DataFolder(options["data_dir"])
        running_pid = folder.running_pid()
        if running_pid is not None:
            raise StartError(f"the bank in {folder.path} is running already (process {running_pid})")
        sizes = choice.Sizes(*(options[name] for name in choice.Sizes._fields))
        topology = choice.choose(folder, options["config"], sizes, self._report)
        for warning in topology_file.warnings(topology):
            self._report(f"warning: {warning}")
        _require_site_port(host, port, topology)
        connect_host = _WILDCARDS.get(host, host)
        authority = f"[{connect_host}]:{port}" if ":" in connect_host else f"{connect_host}:{port}"
        bank = LocalBank(
            topology, folder.path, control_url=f"ws://{authority}{WORKER_PATH}", progress=self._report
        )
        for warning in capacity.warnings(len(bank.local_nodes()), capacity.this_machine()):
            self._report(f"warning: {warning}")
        return self._create_supervisor(bank, options, connect_host), f"http://{authority}"

    def _create_supervisor(self, bank: LocalBank, options: dict[str, Any], connect_host: str) -> Supervisor:
        # "fresh" means on, unless a user has switched the background traffic off before.
        ambient = {None: "fresh", True: "on", False: "off"}[options["ambient"]]
        site = _site(bank.folder, options["host"], options["port"], connect_host, ambient)
        return Supervisor(bank, site, report=self._report)

    def _announce(self, topology: Topology, folder: DataFolder, url: str, *, open_browser: bool) -> None:
        """Print the site's URL and open it. If a file cannot be written now, the bank keeps running."""
        try:
            write_durably(folder.url_path, f"{url}\n", mode=0o600)
        except OSError as error:
            self._report(
                f"warning: {folder.url_path} cannot be written, so `make status` lacks the URL: {error}"
            )
        nodes = len(topology.nodes)
        self._report(f"{nodes} nodes in {len(topology.clusters)} clusters, {topology.accounts} accounts")
        self._report(f"data and logs: {folder.path}")
        self._report(f"\n  {url}\n\nCtrl-C stops the bank; nothing is lost.")
        has_display = (
            os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY") or sys.platform == "darwin"
        )
        if open_browser and has_display and sys.stdout.isatty():
            try:
                browser.open_privately(url, folder.path / BROWSER_PAGE)
            except OSError as error:
                self._report(f"warning: the browser is not opened: {error}")


def _drop_unwritten_output() -> None:
    """Discard unwritten output, since Python would try to write it again at exit and fail."""
    try:
        sys.stdout.flush()
    except OSError:
        nowhere = os.open(os.devnull, os.O_WRONLY)
        os.dup2(nowhere, sys.stdout.fileno())
        os.close(nowhere)


def _require_site_port(host: str, port: int, topology: Topology) -> None:
    if not 1 <= port <= topology_file.PORT_MAX:
        raise StartError(f"--port: must be 1–{topology_file.PORT_MAX}, not {port}")
    if any(node.port == port for node in topology.nodes.values()):
        raise StartError(f"--port: {port} is the port of a node; choose another")
    try:
        ports.require_free(host, port)
    except ports.PortBusyError as error:
        raise StartError(f"{error}; choose another with --port (make run PORT=…)") from error


def _site(folder: DataFolder, host: str, port: int, connect_host: str, ambient: str) -> Site:
    """Describe the site's process for the supervisor. The site reads its secrets from the data folder."""
    environment = {
        **os.environ,
        "PAXOS_BANK_DATA": str(folder.path),
        "PAXOS_BANK_TOPOLOGY": str(folder.topology_path),
        "DJANGO_SETTINGS_MODULE": os.environ.get("DJANGO_SETTINGS_MODULE", "bankweb.settings.local"),
    }
    if ambient == "fresh":  # no option was given, so an inherited value takes precedence
        environment.setdefault("PAXOS_BANK_AMBIENT", ambient)
    else:
        environment["PAXOS_BANK_AMBIENT"] = ambient
    environment["PAXOS_BANK_HOSTS"] = ",".join(
        _allowed_hosts(host, connect_host, os.environ.get("PAXOS_BANK_HOSTS", ""))
    )

    async def answers() -> bool:
        return await _site_answers(connect_host, port)

    return Site(
        command=[sys.executable, "manage.py", "runsite", "--host", host, "--port", str(port)],
        environment=environment,
        answers=answers,
    )


def _allowed_hosts(host: str, connect_host: str, given: str) -> list[str]:
    """The site's allowed host names. They include ``given`` (comma-separated) and the printed URL's host."""
    names = ["localhost", "127.0.0.1", "[::1]"]
    if given:
        names += [name for name in given.split(",") if name not in names]
        host = connect_host  # so that a wildcard address does not add this machine's names below
    if host in _WILDCARDS:
        hostname = socket.gethostname()
        names.append(hostname)
        with contextlib.suppress(OSError):
            entries = socket.getaddrinfo(hostname, None, socket.AF_INET)
            names += sorted({str(socket_address[0]) for *_, socket_address in entries})
    elif host not in names:
        names.append(f"[{host}]" if ":" in host else host)
    return names


async def _site_answers(host: str, port: int) -> bool:
    """Whether the site answers requests, even if only to refuse this host name."""
    request = f"GET {HEALTH_PATH} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    try:
        async with asyncio.timeout(5):
            reader, writer = await asyncio.open_connection(host, port)
            try:
                writer.write(request.encode())
                await writer.drain()
                line = await reader.readline()
            finally:
                writer.close()
    except (OSError, TimeoutError):
        return False
    return line.startswith(b"HTTP/")

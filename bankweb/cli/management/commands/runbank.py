"""``manage.py runbank``: runs the bank's local nodes and the site until Ctrl-C."""

import argparse
import asyncio
import contextlib
import os
import socket
import sys
from pathlib import Path
from typing import Any, Final

from django.conf import settings
from django.core.management.base import CommandError, CommandParser

from bankweb.cli.light_command import LightCommand, default_data_folder
from consensus import signals
from consensus.client.rest import RestApi
from consensus.net import descriptors
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor import browser, capacity, choice, ports, start_over
from consensus.supervisor.folder import DataFolder, FolderError, write_durably
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.process import never_raising
from consensus.supervisor.supervisor import Site, Supervisor, site_command, site_environment

WORKER_PATH: Final = "/ws/worker/"
"""The websocket at which the nodes connect to the site."""
BROWSER_PAGE: Final = "open.html"
"""A file in the data folder that sends the browser to the site (see :mod:`consensus.supervisor.browser`)."""
_LOOPBACK_BY_WILDCARD: Final = {"0.0.0.0": "127.0.0.1", "::": "::1", "": "127.0.0.1"}
"""For each wildcard listen address, the loopback address at which a client can reach the listener."""


class Command(LightCommand):
    help = "Start the local nodes of a bank and its site, and print the URL. Ctrl-C stops both."
    name = "runbank"

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("--host", default="127.0.0.1", help="address of the site (default: 127.0.0.1)")
        parser.add_argument("--port", type=int, default=8000, help="port of the site (default: 8000)")
        parser.add_argument(
            "--socket", type=Path, metavar="FILE", help="also serve the site at this Unix socket, for a proxy"
        )
        parser.add_argument("--clusters", type=int, help="Paxos groups of a new bank (default: 3)")
        parser.add_argument("--nodes", type=int, help="nodes per cluster of a new bank (default: 3)")
        parser.add_argument("--accounts", type=int, help="accounts of a new bank (default: 9000)")
        parser.add_argument("--balance", type=int, help="balance of each account of a new bank (default: 10)")
        parser.add_argument(
            "--data-dir", type=Path, default=default_data_folder(), help="data folder (default: var)"
        )
        parser.add_argument(
            "--topology", "--config", dest="config", type=Path, metavar="FILE", help="the topology (YAML)"
        )
        parser.add_argument(
            "--ambient",
            action=argparse.BooleanOptionalAction,
            help="background traffic of ten transfers a second (default: the last setting)",
        )
        parser.add_argument("--no-open", action="store_true", help="do not open a browser")

    def handle(self, **options: Any) -> None:
        descriptors.raise_limit()  # the site's process inherits the higher limit on open files
        try:
            asyncio.run(self._run(options))
        except (topology_file.TopologyError, FolderError, ports.PortBusyError, StartError) as error:
            self.stderr.write(f"{self.name}: {error}")
            sys.exit(2)

    def _report(self, text: str) -> None:
        """Print a line. A failed write, such as to a closed pipe, does not stop the bank."""
        print_without_raising = never_raising(self._print)
        print_without_raising(text)

    def _print(self, text: str) -> None:
        self.stdout.write(text)
        self.stdout.flush()

    async def _run(self, options: dict[str, Any]) -> None:
        supervisor, site_url = self._prepare(options)
        stop_requested = asyncio.Event()
        signals.on_stop(asyncio.get_running_loop(), stop_requested.set)
        stop_task = asyncio.create_task(stop_requested.wait())
        await self._serve(supervisor, site_url, stop_task, open_browser=not options["no_open"])
        while not stop_requested.is_set():  # the bank starts over
            await self._serve(*self._prepare(options), stop_task, open_browser=False)

    async def _serve(
        self, supervisor: Supervisor, site_url: str, stop_task: asyncio.Task[Any], *, open_browser: bool
    ) -> None:
        """Run the bank until ``stop_task`` is done, or until the bank is to start over."""
        start_task = asyncio.create_task(supervisor.start())
        await asyncio.wait({start_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
        if not start_task.done():  # a signal arrived during the start
            start_task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await start_task
            return
        start_task.result()  # raises if the start failed
        folder = supervisor.bank.folder
        assert folder.held is not None
        deletion = asyncio.create_task(supervisor.kill_once_deleted())
        starting_over = asyncio.create_task(supervisor.until_start_over())
        try:
            token = os.environ.get("PAXOS_BANK_TOKEN") or folder.secret("token")
            url = f"{site_url}/?token={token}"
            self._announce(supervisor.bank.topology, folder, url, open_browser=open_browser)
            await asyncio.wait({deletion, starting_over, stop_task}, return_when=asyncio.FIRST_COMPLETED)
            if deletion.done():
                raise CommandError(f"{deletion.result()}; the bank has stopped")
            self._report("stopping")
        finally:
            deletion.cancel()
            starting_over.cancel()
            folder.held.remove(folder.url_path.name)
            folder.held.remove(BROWSER_PAGE)
            await supervisor.stop()

    def _prepare(self, options: dict[str, Any]) -> tuple[Supervisor, str]:
        host, port = options["host"], options["port"]
        folder = DataFolder(options["data_dir"])
        running_pid = folder.running_pid()
        if running_pid is not None:
            raise StartError(f"the bank in {folder.path} is running already (process {running_pid})")
        sizes = choice.Sizes(*(options[name] for name in choice.Sizes._fields))
        if start_over.complete(folder, self._report):
            sizes = sizes._replace(clusters=None)  # it may count the clusters that were dropped
        # The topology comes from --config, from the data folder, or from the sizes given as options.
        topology = choice.choose(folder, options["config"], sizes, self._report)
        for warning in topology_file.warnings(topology):
            self._report(f"warning: {warning}")
        _require_usable_site_port(host, port, topology)
        # Loading the settings creates the secrets, and refuses a wrong environment before anything starts.
        _ = settings.BANK_DATA
        connect_host = _LOOPBACK_BY_WILDCARD.get(host, host)
        host_and_port = _host_and_port(connect_host, port)
        bank = LocalBank(
            topology, folder.path, control_url=f"ws://{host_and_port}{WORKER_PATH}", progress=self._report
        )
        for warning in capacity.warnings(len(bank.local_nodes()), capacity.this_machine()):
            self._report(f"warning: {warning}")
        site_url = f"http://{host_and_port}{settings.BANK_PREFIX}"
        return self._create_supervisor(bank, options, connect_host), site_url

    def _create_supervisor(self, bank: LocalBank, options: dict[str, Any], connect_host: str) -> Supervisor:
        # The value for PAXOS_BANK_AMBIENT, which controls the background traffic. Without the option it is
        # "fresh": the traffic runs unless a user has switched it off earlier.
        ambient = {None: "fresh", True: "on", False: "off"}[options["ambient"]]
        site = _describe_site_process(bank.folder, options["host"], options["port"], connect_host, ambient)
        if options.get("socket"):
            site = site._replace(command=[*site.command, "--socket", str(options["socket"].absolute())])
        return Supervisor(bank, site, report=self._report, topology_file=options["config"])

    def _announce(self, topology: Topology, folder: DataFolder, url: str, *, open_browser: bool) -> None:
        try:
            write_durably(folder.url_path, f"{url}\n", mode=0o600)
        except OSError as error:
            self._report(
                f"warning: {folder.url_path} cannot be written, so `make status` lacks the URL: {error}"
            )
        nodes = f"{len(topology.nodes)} nodes in {len(topology.clusters)} clusters"
        self._report(f"{nodes}, {topology.accounts} initial accounts")
        self._report(f"data and logs: {folder.path}")
        self._report(f"\n  {url}\n\nCtrl-C stops the bank; nothing is lost.")
        has_display = (
            os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY") or sys.platform == "darwin"
        )
        if open_browser and has_display and sys.stdout.isatty():
            try:
                browser.open_privately(url, folder.path / BROWSER_PAGE)
            except OSError as error:
                self._report(f"warning: the browser could not be opened: {error}")


def _require_usable_site_port(host: str, port: int, topology: Topology) -> None:
    if not 1 <= port <= topology_file.PORT_MAX:
        raise StartError(f"--port: must be 1–{topology_file.PORT_MAX}, not {port}")
    if any(node.port == port for node in topology.nodes.values()):
        raise StartError(f"--port: {port} is the port of a node; choose another")
    try:
        ports.require_free(host, port)
    except ports.PortBusyError as error:
        raise StartError(f"{error}; choose another with --port (make run PORT=…)") from error


def _describe_site_process(folder: DataFolder, host: str, port: int, connect_host: str, ambient: str) -> Site:
    environment = site_environment(folder, os.environ)
    if ambient == "fresh":  # no option was given, so a value from the environment takes precedence
        environment.setdefault("PAXOS_BANK_AMBIENT", ambient)
    else:
        environment["PAXOS_BANK_AMBIENT"] = ambient
    environment["PAXOS_BANK_HOSTS"] = ",".join(
        _allowed_hosts(host, connect_host, os.environ.get("PAXOS_BANK_HOSTS", ""))
    )

    api = RestApi(f"http://{_host_and_port(connect_host, port)}")

    async def is_answering() -> bool:
        return await api.status_of("health/live/") is not None  # even a refusal of the Host header counts

    return Site(site_command(host, port), environment, is_answering)


def _host_and_port(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _allowed_hosts(listen_host: str, connect_host: str, configured_hosts: str) -> list[str]:
    """The host names that the site accepts in requests.

    ``listen_host`` may be a wildcard address, and ``connect_host`` is the host in the printed URL.
    ``configured_hosts`` is the user's comma-separated list. If that list is empty and the site listens on a
    wildcard address, this machine's name and addresses are accepted too.
    """
    names = ["localhost", "127.0.0.1", "[::1]"]
    if configured_hosts:
        names += [name for name in configured_hosts.split(",") if name not in names]
    host = connect_host if configured_hosts else listen_host
    if host in _LOOPBACK_BY_WILDCARD:
        hostname = socket.gethostname()
        names.append(hostname)
        with contextlib.suppress(OSError):
            address_infos = socket.getaddrinfo(hostname, None, socket.AF_INET)
            names += sorted({str(socket_address[0]) for *_, socket_address in address_infos})
    elif host not in names:
        names.append(f"[{host}]" if ":" in host else host)
    return names

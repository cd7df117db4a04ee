"""``connect()``: finds a bank by its data folder, or by the URL of its site, and waits until it answers."""

import asyncio
import os
from collections.abc import Callable, Coroutine, Generator
from pathlib import Path
from typing import Any, Final

from consensus import bank_folder, project
from consensus.client.bank import BankClient
from consensus.client.connection import NodeLink
from consensus.client.errors import SecretError, UnreachableError
from consensus.client.sync import SyncBankClient
from consensus.net.releases import is_mismatch
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId

DATA_VARIABLE: Final = "PAXOS_BANK_DATA"
SECRET_VARIABLE: Final = "PAXOS_BANK_SECRET"
TOKEN_VARIABLE: Final = "PAXOS_BANK_TOKEN"
TIMEOUT_S: Final = 10.0
_POLL_S: Final = 0.1


def connect(
    source: str | os.PathLike[str] | None = None,
    *,
    token: str = "",
    name: str = "program",
    timeout_s: float | None = None,
) -> Connector:
    """Connect to a running bank.

    ::

        async with connect() as bank:
            await bank.transfer(21, 700, amount=2)

    There are three other ways to call it:

    * ``with connect() as bank:`` is for programs without an event loop. The client has the same methods.
    * ``bank = await connect()`` gives a client that you must close with ``await bank.close()``.
    * ``bank = connect().open()`` gives such a client with blocking calls, as a notebook needs.

    Args:
        source: the bank's data folder or its site's URL (the URL printed at start-up includes the token). The
            default is the folder in ``PAXOS_BANK_DATA``, or else ``var`` in the current folder.
        token: the site's token, if the URL has none; defaults to ``PAXOS_BANK_TOKEN``.
        name: the client's name, shown in the nodes' logs.
        timeout_s: seconds to wait for the bank to start and answer. By default, the call waits up to 10 s if
            the bank is starting, and fails immediately if it is not running.

    Entering, awaiting or opening the result raises:
        UnreachableError: no bank runs at ``source``; the message says what to do.
        SecretError: the bank refuses the secret or the token.
    """
    location = os.fspath(source) if source is not None else os.environ.get(DATA_VARIABLE) or "var"

    async def try_to_connect(remaining_s: float) -> BankClient:
        if location.startswith(("http://", "https://")):
            from consensus.client.site_client import open_site  # imported here: most programs need no HTTP

            return await open_site(location, token or os.environ.get(TOKEN_VARIABLE, ""), name, remaining_s)
        return await _open_folder(Path(location).absolute(), name, remaining_s)

    async def open_client() -> BankClient:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + (TIMEOUT_S if timeout_s is None else timeout_s)
        while True:
            try:
                return await try_to_connect(max(_POLL_S, deadline - loop.time()))
            except UnreachableError:
                if timeout_s is None or loop.time() + _POLL_S >= deadline:
                    raise
            await asyncio.sleep(_POLL_S)

    return Connector(open_client)


class Connector:
    """The result of :func:`connect`; use it in ``async with``, ``with`` or ``await``, or open it."""

    def __init__(self, open_client: Callable[[], Coroutine[Any, Any, BankClient]]) -> None:
        self._open_client = open_client
        self._client: BankClient | None = None
        self._sync_client: SyncBankClient | None = None

    def __await__(self) -> Generator[Any, None, BankClient]:
        return self._open_client().__await__()

    async def __aenter__(self) -> BankClient:
        self._client = await self._open_client()
        return self._client

    async def __aexit__(self, *_: object) -> None:
        if self._client is not None:
            await self._client.close()

    def open(self) -> SyncBankClient:
        """A blocking client that lasts until its ``close()``, or until the program ends."""
        return SyncBankClient.opened_by(self._open_client)

    def __enter__(self) -> SyncBankClient:
        self._sync_client = self.open()
        return self._sync_client

    def __exit__(self, *_: object) -> None:
        if self._sync_client is not None:
            self._sync_client.close()


class _FolderClient(BankClient):
    """A client that talks only to the bank in one data folder.

    After that bank stops, a copy of it can start with the same ports and secret, and must not get its
    requests.
    """

    def __init__(self, folder: Path, topology: Topology, secret: str, name: str) -> None:
        super().__init__(topology, secret, name=name, raises=True)
        self._folder = folder
        self._is_local = (folder / bank_folder.PID_FILE).exists()
        self._topology_in_folder = (0, topology)
        """The modification time of the folder's topology file, and the topology that was read from it."""

    def _is_stopped(self) -> bool:
        return bank_folder.is_stopped(self._folder) or (self._is_local and not self._folder.exists())

    def _is_own_node(self, link: NodeLink) -> bool:
        if self._is_stopped():
            return False
        if not self._is_local:
            return True
        # If a copy has its ports, the bank starts on others.
        path = self._folder / "nodes.yaml"
        try:
            if (modified_ns := path.stat().st_mtime_ns) != self._topology_in_folder[0]:
                self._topology_in_folder = modified_ns, topology_file.load(path)
        except topology_file.TopologyError, OSError:
            return False
        node = self._topology_in_folder[1].nodes.get(link.node.id)
        replacement = self.topology.nodes.get(link.node.id)
        if (
            node is None
            or (node.host, node.port) == link.address
            or (replacement and replacement.life > node.life)
        ):
            return True
        link.move(node.host, node.port)
        return False

    def _outage_message(self, cluster: ClusterId) -> str:
        if not self.dispatcher.links.is_any_up and self._is_stopped():
            return bank_folder.why_nodes_are_down(self._folder) or f"no bank runs in {self._folder}"
        return super()._outage_message(cluster)


async def _open_folder(folder: Path, name: str, timeout_s: float) -> BankClient:
    deadline = asyncio.get_running_loop().time() + timeout_s
    topology_path = folder / "nodes.yaml"
    while True:
        if not topology_path.exists():
            var_folder = folder / "var"
            hint = (
                f"; did you mean {var_folder}?" if (var_folder / "nodes.yaml").exists() else _start_advice()
            )
            raise UnreachableError(f"there is no bank in {folder}{hint}")
        if bank_folder.is_stopped(folder):
            if not bank_folder.is_locked(folder / bank_folder.PID_FILE):
                raise UnreachableError(f"no bank runs in {folder}{_start_advice()}")
            if asyncio.get_running_loop().time() >= deadline:
                reason = bank_folder.why_nodes_are_down(folder)
                raise UnreachableError(reason or f"no bank runs in {folder}{_start_advice()}")
            await asyncio.sleep(_POLL_S)
            continue
        try:
            modified_ns = topology_path.stat().st_mtime_ns
            topology = topology_file.load(topology_path)
            secret = os.environ.get(SECRET_VARIABLE) or (folder / "secret").read_text("utf-8").strip()
        except (topology_file.TopologyError, OSError) as error:
            raise UnreachableError(f"the bank in {folder} cannot be used: {error}") from error
        client = _FolderClient(folder, topology, secret, name)
        await client.start()
        try:
            # Wait for an answer. If the topology file changes meanwhile, start over with the new one.
            while not await client.reachable(_POLL_S) and topology_path.stat().st_mtime_ns == modified_ns:
                has_timed_out = asyncio.get_running_loop().time() >= deadline
                _raise_unless_starting(client, folder, has_timed_out)
        except BaseException:
            await client.close()
            raise
        if topology_path.stat().st_mtime_ns == modified_ns:
            return client
        await client.close()  # the bank assigned new ports to its nodes while starting


def _raise_unless_starting(client: BankClient, folder: Path, has_timed_out: bool) -> None:
    """Raise an error that says why the bank does not answer. Return if it is starting and may yet answer."""
    failures = client.failures
    if failures:
        node, failure = next(iter(failures.items()))  # one node serves as an example
    else:
        node, failure = min(client.topology.nodes), "no answer"
    address = client.topology.nodes[node]
    sample_failure = f"node {node} at {address.host}:{address.port}: {failure}"
    is_running = bank_folder.is_locked(folder / bank_folder.PID_FILE)
    if client.secret_refused:
        if is_running:
            raise SecretError(f"the bank in {folder} refuses the secret in its folder; start it again")
        raise UnreachableError(
            f"no bank runs in {folder}; another one uses the ports of its nodes{_start_advice()}"
        )
    have_all_failed = len(failures) == len(client.topology.nodes)
    if have_all_failed and (mismatch := next(filter(is_mismatch, failures.values()), "")):
        raise UnreachableError(f"the bank in {folder} refuses this program: {mismatch}")
    if have_all_failed and not is_running:
        raise UnreachableError(f"no bank runs in {folder} ({sample_failure}){_start_advice()}")
    if has_timed_out:
        cause = "; its disk is full" if is_running and bank_folder.is_disk_full(folder) else ""
        raise UnreachableError(
            f"no node of the bank in {folder} has answered in time ({sample_failure}){cause}"
        )


def _start_advice() -> str:
    return (
        f"; start one with `{project.START_COMMAND}`, or pass connect() the data folder of a running bank "
        "or the URL of its site"
    )

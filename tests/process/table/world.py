"""A real bank with its site, and everything that can change it under a request."""

import asyncio
import itertools
import os
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import requests
from msgspec.structs import replace

from consensus.backups import backup, restoring
from consensus.cli.replace import with_node_replaced
from consensus.client import connect
from consensus.client.admin_client import AdminClient
from consensus.client.operations import formation
from consensus.protocol import topology_file
from consensus.protocol.topology import Node, Topology
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.supervisor import ports
from consensus.supervisor.launcher import LocalBank
from consensus.verification.nemesis.site import HOST, SiteProcess
from tests.process import scaleout
from tests.process.load import leader_of
from tests.process.small_bank import small_topology
from tests.process.test_migration import move_accounts

ACCOUNTS, BALANCE = 2_400, 1_000
WAIT_S = 60.0


async def eventually(check: Callable[[], Awaitable[Any]]) -> Any:
    """Repeat ``check`` until it passes. Its last failure is the test's."""
    deadline = time.monotonic() + WAIT_S
    while True:
        try:
            return await check()
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        await asyncio.sleep(0.1)


def patient(topology: Topology) -> Topology:
    return replace(topology, timings=replace(topology.timings, twopc_ms=50_000, client_deadline_ms=60_000))


def write_patient(topology: Topology, path: Path) -> Path:
    path.write_text(topology_file.dump(patient(topology)), encoding="utf-8")
    return path


class PatientBank(LocalBank):
    """Its nodes wait long for a vote. Its clients keep their usual deadline."""

    def _default_node_command(
        self, node: Node, topology_path: Path, data_dir: Path, bootstrap: bool
    ) -> list[str]:
        path = write_patient(self.topology, data_dir.with_name(f"topology-of-{node.id}.yaml"))
        return super()._default_node_command(node, path, data_dir, bootstrap)


class World:
    """Three clusters. A transaction from the first to the second stays prepared while they are held apart."""

    def __init__(self, bank: LocalBank, site: SiteProcess, postgres: scaleout.Postgres | None) -> None:
        self.bank, self.site, self.postgres = bank, site, postgres
        self.token = bank.folder.secret("token")
        self.base = site.api.address
        self.restores = 0
        """Resets count too."""
        self._free = {
            each.id: iter(range(each.first_account, each.last_account + 1)) for each in bank.topology.clusters
        }
        self._parts = itertools.count(0, 100)
        self.backups: list[Path] = []
        self.by_folder: Any = None
        self.by_url: Any = None
        self._cookies: dict[str, str] = {}
        """Sent by hand: with PostgreSQL, the site expects a proxy that adds TLS, and marks them secure."""
        for path in (f"/?token={self.token}", "/transactions/"):  # the session's cookie, and that for CSRF
            self._cookies |= self.page(path).cookies.get_dict()

    def new_account(self, cluster: int) -> int:
        return next(self._free[cluster])

    def _request(self, method: str, path: str, **options: Any) -> requests.Response:
        with requests.Session() as session:
            session.trust_env = False
            return session.request(method, self.base + path, allow_redirects=False, timeout=WAIT_S, **options)

    def page(self, path: str) -> requests.Response:
        return self._request("GET", path, cookies=self._cookies)

    def rest(self, method: str, path: str, key: str = "", **options: Any) -> requests.Response:
        headers = {"Authorization": f"Token {self.token}", **({"Idempotency-Key": key} if key else {})}
        headers |= options.pop("headers", {})
        return self._request(method, f"/api/{path}", headers=headers, **options)

    async def get(self, path: str) -> Any:
        answer = await asyncio.to_thread(self.rest, "GET", path)
        assert answer.status_code == 200, (path, answer.text)
        return answer.json()

    async def accounts(self) -> list[dict[str, Any]]:
        rows, path = [], "accounts/?limit=1000"
        while path:
            page = await self.get(path)
            rows += page["results"]
            path = (page["next"] or "").removeprefix("/api/")
        return rows

    def form(self, path: str, files: Any = None, **fields: Any) -> requests.Response:
        fields["csrfmiddlewaretoken"] = next(value for name, value in self._cookies.items() if "csrf" in name)
        return self._request("POST", path, data=fields, files=files, cookies=self._cookies)

    def admin(self) -> AdminClient:
        return AdminClient(self.bank.topology, self.bank.secret)

    async def ready(self) -> None:
        await self.bank.wait_ready()
        await eventually(lambda: self.get("health/ready/"))

    # --- forcing the order -----------------------------------------------------------------------

    async def hold(self, *, cut: bool = True) -> None:
        first, second = (cluster.members for cluster in self.bank.topology.clusters[:2])
        async with self.admin() as admin:
            for pair in itertools.product(first, second):
                for source, target in (pair, pair[::-1]):
                    await admin.call(source, "link", to=target, cut=cut)

    async def release(self) -> None:
        await self.hold(cut=False)

    async def until_locked(self, accounts: set[int]) -> None:
        async def check() -> None:
            async with self.admin() as admin:
                reply = await admin.call(await leader_of(self.bank, 1), "locks")
            assert accounts <= {lock["account"] for lock in reply["locks"]}

        await eventually(check)

    # --- changes ---------------------------------------------------------------------------------

    async def back_up(self) -> None:
        self.backups.append(self.bank.data_dir.with_name(f"backup-{len(self.backups)}.zip"))
        async with self.admin() as admin:
            await backup.save(admin, self.backups[-1], report=lambda _: None)

    async def restore(self, index: int = -1) -> None:
        self.restores += 1
        async with self.admin() as admin:
            await restoring.restore(admin, self.backups[index], report=lambda _: None)

    async def reset(self) -> None:
        self.restores += 1
        async with self.admin() as admin:
            await admin.reset()

    async def move(self, accounts: Iterable[int], source: int, target: int) -> None:
        await move_accounts(self.bank, next(self._parts), source, target, set(accounts))

    async def gather(self, accounts: Iterable[int], target: int) -> None:
        """Move ``accounts`` to ``target`` from wherever they are, and let the site look at each.

        It would otherwise ask their former cluster, which still has the outcomes.
        """
        wanted, rows = set(accounts), await eventually(self.accounts)
        for source in sorted({row["cluster"] for row in rows} - {target}):
            await self.move(wanted & {row["id"] for row in rows if row["cluster"] == source}, source, target)
        for account in wanted:
            await eventually(partial(self.get, f"accounts/{account}/"))

    async def scatter(self, accounts: Iterable[int]) -> None:
        """Move ``accounts`` and hundreds of unused ones, between all pairs of clusters at once."""
        clusters, wanted = self.bank.topology.clusters, set(accounts)
        for each in clusters:
            wanted.update(range(each.first_account, each.last_account + 1)[-200:])
        rows, moves = await eventually(self.accounts), []
        for source in clusters:
            owned = [row["id"] for row in rows if row["cluster"] == source.id and row["id"] in wanted]
            targets = [each.id for each in clusters if each is not source]
            moves += [self.move(owned[at :: len(targets)], source.id, to) for at, to in enumerate(targets)]
        await asyncio.gather(*moves)

    def kill_cluster(self, cluster: int) -> None:
        for node in self.bank.topology.cluster_by_id[cluster].members:
            self.bank.kill(node)

    def start_cluster(self, cluster: int) -> None:
        for node in self.bank.topology.cluster_by_id[cluster].members:
            self.bank.restart(node)

    async def restart_site(self, *, kills: bool = True, is_patient: bool = False) -> None:
        if kills:
            self.site._child.kill()
        else:
            await self.site.stop()
        path = self.bank.folder.topology_path
        if is_patient:
            path = write_patient(self.bank.topology, path.with_name("topology-of-the-site.yaml"))
        self.site._child.env = {**self.site._child.env, "PAXOS_BANK_TOPOLOGY": str(path)}
        await self.site.start()

    def _adopt(self, topology: Topology) -> None:
        self.bank.topology = topology
        self.bank.folder.topology_path.write_text(topology_file.dump(topology), encoding="utf-8")
        self.bank.record_created_nodes()

    async def grow(self) -> int:
        """The steps of docs/operations.md. Returns the new cluster."""
        grown = with_new_cluster(self.bank.topology, [HOST])
        new_ports = [node.port for node in self.bank.topology.nodes.values()] + ports.free_ports(1)
        self._adopt(topology_file.with_ports(grown, new_ports))
        self.bank.spawn(max(grown.nodes))
        await formation.form(patient(self.bank.topology), self.bank.secret, WAIT_S)
        self._adopt(replace(self.bank.topology, init=False))
        await self.ready()

        async def all_have_heard() -> None:
            statuses = await self.bank.statuses()
            assert all(grown.clusters[-1].id in status["serving"] for status in statuses.values())

        await eventually(all_have_heard)
        return grown.clusters[-1].id

    async def replace_leader(self) -> None:
        node = await leader_of(self.bank, 1)
        self.bank.kill(node)
        self._adopt(with_node_replaced(self.bank.topology, node, port=ports.free_ports(1)[0]))
        shutil.rmtree(self.bank.data_dir / f"node-{node}")
        self.bank.restart(node)
        await self.restart_site(kills=False)
        await self.ready()


@asynccontextmanager
async def running_world(folder: Path, *, nodes: int = 1, has_postgres: bool = False) -> AsyncIterator[World]:
    topology = small_topology(3, nodes, ACCOUNTS, BALANCE)
    port, database_port = ports.free_ports(2)
    async with AsyncExitStack() as stack:
        control_url = f"ws://{HOST}:{port}/ws/worker/"
        bank = await stack.enter_async_context(
            PatientBank(topology, folder / "bank", control_url=control_url)
        )
        site, postgres = SiteProcess(bank, port), None
        if has_postgres:
            postgres, url = stack.enter_context(scaleout.postgres(database_port))
            settings = {"DJANGO_SETTINGS_MODULE": "bankweb.settings.scaleout", "PAXOS_BANK_DATABASE": url}
            site._child.env = {**site._child.env, **settings}
        stack.push_async_callback(site.stop)
        await site.start()
        world = World(bank, site, postgres)
        await world.ready()
        world.by_folder = stack.enter_context(connect(os.fspath(bank.data_dir)))
        world.by_url = stack.enter_context(connect(world.base, token=world.token))

        async def check_bulks_are_taken() -> None:
            result = await asyncio.to_thread(
                world.by_folder.transfer_many, *[[1, 801], [2, 802], [10**9] * 2]
            )
            assert all(run.is_bulk for run in result.runs)

        await eventually(check_bulks_are_taken)
        yield world

"""Fixtures that run the site with a small topology, a fake bank and fake workers (node processes)."""

from collections.abc import AsyncIterator, Iterator
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from consensus.protocol import topology_file
from tests.site import database_faults
from tests.site.fake_bench import FakeBench
from tests.site.fakes import FakeBank, FakeWorker, Site
from tests.site.restart import drain_store

CACHED_TOPOLOGY_MODULE = SimpleNamespace(
    load=cache(topology_file.load), TopologyError=topology_file.TopologyError
)
"""Replaces the module ``topology_file``, because hundreds of tests would otherwise parse the same file."""


@pytest.fixture(scope="session")
def django_db_modify_db_settings(django_db_modify_db_settings: None) -> None:
    """Let SQLite commit without waiting for the disk. This would matter only in a power cut."""
    from django.conf import settings

    settings.DATABASES["default"]["OPTIONS"]["init_command"] += "; PRAGMA synchronous=OFF"


@pytest.fixture(scope="session")
def django_db_setup(django_db_setup: None) -> None:
    """Replace Django's flush after each test by one that is ten times as fast: it skips empty tables."""
    from django.db import connection, transaction
    from django.test import TransactionTestCase

    table_names = connection.introspection.django_table_names()
    # Keep auth_group: a migration fills it with the groups that represent the roles.
    quoted_names = [connection.ops.quote_name(name) for name in table_names if name != "auth_group"]
    nonempty_tables_sql = " UNION ALL ".join(
        f"SELECT '{name}' WHERE EXISTS (SELECT 1 FROM {name})" for name in quoted_names
    )

    def empty_tables(_: TransactionTestCase) -> None:
        with connection.cursor() as cursor:
            nonempty_tables = [name for (name,) in cursor.execute(nonempty_tables_sql).fetchall()]
            if nonempty_tables:
                with transaction.atomic():
                    for name in nonempty_tables:
                        cursor.execute(f"DELETE FROM {name}")

    TransactionTestCase._fixture_teardown = empty_tables


@pytest.fixture
def bank() -> FakeBank:
    return FakeBank(accounts=60, balance=10)


@pytest.fixture(scope="session")
def topology_path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("site") / "topology.yaml"
    text = topology_file.dump(topology_file.generate(clusters=2, nodes=3, accounts=60, balance=10))
    path.write_text(text, encoding="utf-8")
    return path


@pytest.fixture
def small_topology(
    topology_path: Path, settings: Any, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[None]:
    """Two clusters of three nodes, and accounts 1..60 with a balance of 10 each."""
    from bankweb.orchestration import bank

    monkeypatch.setattr(bank, "topology_file", CACHED_TOPOLOGY_MODULE)
    settings.BANK_TOPOLOGY = str(topology_path)
    settings.BANK_SECRET = "the-secret"
    settings.BANK_TOKEN = "the-token"
    bank.forget()
    yield
    bank.forget()


@pytest.fixture
async def site(
    transactional_db: None,
    small_topology: None,
    bank: FakeBank,
    settings: Any,
    monkeypatch: pytest.MonkeyPatch,
) -> AsyncIterator[Site]:
    """A client for the whole ASGI application, which runs with an empty database and a fake bank."""
    from bankweb.benchmarks.service import benchmarks
    from bankweb.lab.service import lab
    from bankweb.ledger import gateway, spared
    from bankweb.ledger.background import ambient
    from bankweb.ledger.files import bulks
    from bankweb.ledger.lookup import steps
    from bankweb.ledger.paying import lost_keys, resolver, sending
    from bankweb.ledger.storage import unstored
    from bankweb.observatory import live
    from bankweb.orchestration import experiments, faults, node_connections, processes
    from bankweb.redistribution import drains, traffic
    from bankweb.redistribution.map import map_now
    from bankweb.redistribution.partitioning.partitions import partitions
    from bankweb.redistribution.planning import last_traffic
    from bankweb.testsets import runs

    node_connections.forget()
    experiments.experiments.cache_clear()
    ambient.ambient.cache_clear()
    spared.spared.cache_clear()
    steps.steps.cache_clear()  # one that is left over listens to the forgotten connections
    traffic.gatherer.cache_clear()
    traffic.loads.cache_clear()
    drains.drains.cache_clear()
    last_traffic.keeper.cache_clear()
    map_now.answers.cache_clear()
    live.forget()
    processes.forget()
    monkeypatch.setattr(gateway, "client_factory", lambda: bank)
    monkeypatch.setattr(sending, "_allowance", sending.Allowance())
    monkeypatch.setattr("consensus.client.exports.history_page.Page.read", read_one_commit)
    # Without the fixture ``workers``, a test plays the nodes itself, so no cluster counts as down.
    monkeypatch.setattr("bankweb.redistribution.outage.cluster_rows", list)
    # Several tests visit every route. A real build of the manual would outlive them and their event loops.
    monkeypatch.setattr("bankweb.manual.views.BUILD_COMMAND", ("true",))
    monkeypatch.setattr("bankweb.manual.views.PATIENCE_S", None)
    from bankweb import asgi

    # Only the first test has the listeners that the import adds. This one would write into its action log.
    listeners = node_connections.connections().listeners
    listeners[:] = [each for each in listeners if not isinstance(each, asgi.Happenings)]
    monkeypatch.setattr(runs, "bank_factory", FakeBench.open)
    monkeypatch.setattr(runs, "live_bank_factory", FakeBench.open)
    live.live_feed()
    steps.steps()
    last_traffic.keeper()
    yield Site(asgi.application)
    await last_traffic.keeper().close()
    await ambient.ambient().close()
    for queue in (benchmarks(), lab(), partitions()):
        await queue.close()
    await runs.close()
    await bulks.close()
    await resolver.close()
    await steps.close()
    await lost_keys.close()
    await gateway.close()
    faults.forget_links()
    await unstored.close()
    await drain_store()
    (settings.BANK_DATA / unstored.FILE).unlink(missing_ok=True)


@pytest.fixture
def database(site: Site, monkeypatch: pytest.MonkeyPatch) -> Iterator[database_faults.DatabaseFaults]:
    """Injects faults into the site's database; see :mod:`tests.site.database_faults`.

    The first key of a session uses the database as later ones do, without the search for lost keys.
    """
    monkeypatch.setattr("bankweb.ledger.paying.lost_keys.Watch.is_clear", lambda watch, *_: not watch.lost)
    with database_faults.installed() as faults:
        yield faults


@pytest.fixture
async def workers(site: Site, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[dict[int, FakeWorker]]:
    """Six workers that have connected and sent a first status report. Nodes 1 and 4 are the leaders.

    They report again only when a test tells them to. So the clock that measures their silence stands still;
    otherwise, they would count as down in a test that takes a few seconds.
    """
    from bankweb.orchestration.liveness import UnblockedClock
    from bankweb.orchestration.node_connections import connections
    from bankweb.orchestration.nodes import cluster_rows

    monkeypatch.setattr("bankweb.redistribution.outage.cluster_rows", cluster_rows)
    connections().silence_clock = UnblockedClock(now=lambda: 0.0)
    worker_by_node = {
        node: FakeWorker(site.application, node, leader=1 if node < 4 else 4) for node in range(1, 7)
    }
    for worker in worker_by_node.values():
        await worker.connect()
        await worker.report()
    yield worker_by_node
    for worker in worker_by_node.values():
        await worker.close()


async def read_one_commit(page: Any, dial: Any) -> None:
    """The fake bank has no history. ``tests/process/test_following.py`` follows a real one."""
    from consensus.history.blocks import Commit

    page.commits = [Commit(1, 0, "ab-1", 0, [(1, -3), (2, 3)])]

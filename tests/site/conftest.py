"""The site under test: a small topology, fakes for the bank and its workers."""

from __future__ import annotations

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

TOPOLOGY_FILES = SimpleNamespace(load=cache(topology_file.load), TopologyError=topology_file.TopologyError)
"""Hundreds of tests read the same file."""


@pytest.fixture(scope="session")
def django_db_modify_db_settings(django_db_modify_db_settings: None) -> None:
    """Commits do not wait for the disk: only a power cut could tell the difference."""
    from django.conf import settings

    settings.DATABASES["default"]["OPTIONS"]["init_command"] += "; PRAGMA synchronous=OFF"


@pytest.fixture(scope="session")
def django_db_setup(django_db_setup: None) -> None:
    """Tables are emptied after each test by what takes a tenth of the time of Django's flush."""
    from django.db import connection, transaction
    from django.test import TransactionTestCase

    names = connection.introspection.django_table_names()
    # The groups of the roles come from a migration.
    tables = [connection.ops.quote_name(name) for name in names if name != "auth_group"]
    used = " UNION ALL ".join(f"SELECT '{name}' WHERE EXISTS (SELECT 1 FROM {name})" for name in tables)

    def empty(_: TransactionTestCase) -> None:
        with connection.cursor() as cursor:
            names = [name for (name,) in cursor.execute(used).fetchall()]
            if names:
                with transaction.atomic():
                    for name in names:
                        cursor.execute(f"DELETE FROM {name}")

    TransactionTestCase._fixture_teardown = empty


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
    """Two clusters of three nodes, accounts 1..60 with 10 each."""
    from bankweb.orchestration import bank

    monkeypatch.setattr(bank, "topology_file", TOPOLOGY_FILES)
    settings.BANK_TOPOLOGY = str(topology_path)
    settings.BANK_SECRET = "the-secret"
    settings.BANK_TOKEN = "the-token"
    bank.topology.cache_clear()
    yield
    bank.topology.cache_clear()


@pytest.fixture
async def site(
    transactional_db: None,
    small_topology: None,
    bank: FakeBank,
    settings: Any,
    monkeypatch: pytest.MonkeyPatch,
) -> AsyncIterator[Site]:
    """The whole ASGI application on an empty database, its bank a fake."""
    from bankweb.benchmarks.service import benchmarks
    from bankweb.lab.service import lab
    from bankweb.ledger import ambient, gateway, resolver, steps, unstored
    from bankweb.observatory import live
    from bankweb.orchestration import experiments, faults, node_connections, processes
    from bankweb.redistribution.partitions import partitions
    from bankweb.testsets import runs

    node_connections.forget()
    experiments.experiments.cache_clear()
    ambient.ambient.cache_clear()
    live.forget()
    processes.forget()
    monkeypatch.setattr(gateway, "client_factory", lambda: bank)
    from bankweb import asgi

    monkeypatch.setattr(runs, "bank_factory", FakeBench.open)
    monkeypatch.setattr(runs, "live_bank_factory", FakeBench.open)
    live.live_feed()
    steps.steps()
    yield Site(asgi.application)
    await ambient.ambient().close()
    for queue in (benchmarks(), lab(), partitions()):
        await queue.close()
    await runs.close()
    await resolver.close()
    await steps.close()
    await gateway.close()
    faults.forget_links()
    await unstored.close()
    await drain_store()
    (settings.BANK_DATA / unstored.FILE).unlink(missing_ok=True)


@pytest.fixture
def database(site: Site) -> Iterator[database_faults.DatabaseFaults]:
    """The site's database, to be made to fail: see :mod:`tests.site.database_faults`."""
    with database_faults.installed() as faults:
        yield faults


@pytest.fixture
async def workers(site: Site) -> AsyncIterator[dict[int, FakeWorker]]:
    """Six workers, all connected and heard; 1 and 4 lead."""
    found = {node: FakeWorker(site.application, node, leader=1 if node < 4 else 4) for node in range(1, 7)}
    for worker in found.values():
        await worker.connect()
        await worker.report()
    yield found
    for worker in found.values():
        await worker.close()

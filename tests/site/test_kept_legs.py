"""The accounts of kept transactions, by which they are found."""

from __future__ import annotations

import datetime
from typing import Any

from asgiref.sync import sync_to_async
from django.db import connection

from bankweb.ledger import records
from bankweb.ledger.records import Ended
from tests.site.fakes import Site


def _ended(number: int, *legs: int) -> Ended:
    return Ended(f"{number:032x}-{number}", "committed", b'{"accounts":{}}', legs, "rest", "local")


def test_an_older_database_finds_its_transactions_by_account(transactional_db: None) -> None:
    from django.db.migrations.executor import MigrationExecutor

    executor = MigrationExecutor(connection)
    executor.migrate([("ledger", "0003_switch")])
    try:
        old = executor.loader.project_state([("ledger", "0003_switch")]).apps.get_model("ledger", "Kept")
        now = datetime.datetime.now(datetime.UTC)
        for number, touched in enumerate((",7,21,", ",21,700,3,", ",70,2,")):
            old.objects.create(
                tx=str(number), outcome="committed", body=b"{}", legs="[]", touched=touched, created=now
            )
    finally:
        executor = MigrationExecutor(connection)
        executor.migrate(executor.loader.graph.leaf_nodes())
    found = {account: [row.tx for row in records.page(99, 9, "", account)] for account in (21, 7, 700, 2, 1)}
    assert found == {21: ["1", "0"], 7: ["0"], 700: ["1"], 2: ["2"], 1: []}


async def test_what_is_dropped_leaves_no_accounts_behind(site: Site, settings: Any) -> None:
    from bankweb.ledger.models import KeptLeg

    settings.KEPT_TRANSACTIONS_MAX = 100
    ended = [_ended(number, 1, -1, 2 + number % 5, 1) for number in range(records.PRUNE_EVERY)]
    await sync_to_async(records.store_transactions)(ended[:-50])
    await sync_to_async(records.store_transactions)(ended[-50:])
    assert await KeptLeg.objects.acount() == 2 * 100
    rows = await sync_to_async(records.page)(10**9, 1_000, "", 3)
    assert [row.tx for row in rows] == [one.tx for one in reversed(ended[-100:]) if 3 in one.legs[::2]]

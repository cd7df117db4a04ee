"""Stored transactions (``Kept``) can be found by account, through one ``KeptLeg`` row per account."""

import datetime
from typing import Any

from asgiref.sync import sync_to_async
from django.db import connection
from msgspec.structs import replace

from bankweb.ledger.lookup import account_order
from bankweb.ledger.models import Kept, KeptLeg
from bankweb.ledger.storage import outcome_rows, pruning
from bankweb.ledger.storage.records import Record
from tests.site.fakes import Site, record_of


def _committed_transaction(number: int, *legs: int) -> Record:
    """``legs`` alternates between an account and the change to its balance."""
    return record_of(f"{number:032x}-{number}", "committed", legs)


def _listed(account: int) -> list[str]:
    pks = [entry.rank.pk for entry in account_order.stored_entries(account, account_order.TOP, 1_000)]
    return [Kept.objects.get(pk=pk).tx for pk in pks]


def test_transactions_of_an_older_database_are_found_by_account_after_migration(
    transactional_db: None,
) -> None:
    from django.db.migrations.executor import MigrationExecutor

    executor = MigrationExecutor(connection)
    executor.migrate([("ledger", "0003_switch")])
    try:
        old_model = executor.loader.project_state([("ledger", "0003_switch")]).apps.get_model(
            "ledger", "Kept"
        )
        now = datetime.datetime.now(datetime.UTC)
        # The old schema lists a transaction's accounts in the text column "touched".
        for number, touched in enumerate((",7,21,", ",21,700,3,", ",70,2,")):
            old_model.objects.create(
                tx=str(number), outcome="committed", body=b"{}", legs="[]", touched=touched, created=now
            )
    finally:
        executor = MigrationExecutor(connection)
        executor.migrate(executor.loader.graph.leaf_nodes())
    tx_ids_by_account = {account: _listed(account) for account in (21, 7, 700, 2, 1)}
    assert tx_ids_by_account == {21: ["1", "0"], 7: ["0"], 700: ["1"], 2: ["2"], 1: []}


def test_migration_orders_the_transactions_of_an_account_as_storing_them_does(transactional_db: None) -> None:
    from django.db.migrations.executor import MigrationExecutor

    def ended(tx: str, outcome: str, version: int, ran_in: int = 2, delta: int = -1) -> Record:
        accounts = {"1": {"version": version, "balance": 5}} if version else {}
        return record_of(tx, outcome, (1, delta, 2, -delta), accounts, incarnation=ran_in)

    outcome_rows.store_transactions(
        [
            ended("saw 3", "aborted", 3),
            ended("3", "committed", 3),
            ended("timed out", "aborted", 0),
            ended("late", "unknown", 0),
            ended("zero", "committed", 300, delta=0),
            ended("300", "committed", 300),
            ended("before a reset", "committed", 900, ran_in=1),
            ended("late", "committed", 2),
        ]
    )
    expected = ["zero", "300", "timed out", "saw 3", "3", "late", "before a reset"]
    assert _listed(1) == expected
    try:
        MigrationExecutor(connection).migrate([("ledger", "0015_loose_search")])
    finally:
        executor = MigrationExecutor(connection)
        executor.migrate(executor.loader.graph.leaf_nodes())
    assert _listed(1) == expected


def test_references_of_an_older_database_are_found_by_account_after_migration(transactional_db: None) -> None:
    from django.db.migrations.executor import MigrationExecutor

    from bankweb.ledger.storage import references

    older = MigrationExecutor(connection).migrate([("ledger", "0013_spent_keys")])
    rows = older.apps.get_model("ledger", "Referenced").objects
    try:
        now = datetime.datetime.now(datetime.UTC)
        for tx, legs in {"a": "[[7,-1],[21,1]]", "b": "[[21,-2],[70,1],[3,1]]"}.items():
            rows.create(tx=tx, reference="rent", body=b"{}", legs=legs, created=now)
        for reference in ("Rente", "RÉSUMÉ"):
            rows.create(tx=reference, reference=reference, body=b"{}", legs="[]", created=now)
    finally:
        executor = MigrationExecutor(connection)
        executor.migrate(executor.loader.graph.leaf_nodes())
    found = {each: [row.tx for row in references.page("rent", "", each, 2**62, 9)] for each in (21, 7, 3, 1)}
    assert found == {21: ["b", "a"], 7: ["a"], 3: ["b"], 1: []}
    assert [references.beginning_with(text, 9) for text in ("REN", "rés")] == [["rent", "Rente"], ["RÉSUMÉ"]]


async def test_pruning_transactions_also_deletes_their_legs(site: Site, settings: Any) -> None:
    settings.KEPT_TRANSACTIONS_MAX = 100
    transactions = [
        _committed_transaction(number, 1, -1, 2 + number % 5, 1) for number in range(pruning.PRUNE_EVERY)
    ]
    await sync_to_async(outcome_rows.store_transactions)(transactions[:-50])
    await sync_to_async(outcome_rows.store_transactions)(transactions[-50:])
    assert await KeptLeg.objects.acount() == 2 * 100  # two legs for each remaining transaction
    assert await sync_to_async(_listed)(3) == [
        transaction.tx for transaction in reversed(transactions[-100:]) if 3 in transaction.legs[::2]
    ]


async def test_programs_do_not_displace_transfers_sent_by_hand(
    site: Site, settings: Any, monkeypatch
) -> None:
    settings.KEPT_TRANSACTIONS_MAX = 2
    monkeypatch.setattr(pruning, "PRUNE_EVERY", 1)
    sources = ["form", "rest", "form", "form", "batch", "rest", "rest", "rest"]
    sent = [
        replace(_committed_transaction(n, 1, -1, 2, 1), source=source) for n, source in enumerate(sources)
    ]
    for transaction in sent:
        await sync_to_async(outcome_rows.store_transactions)([transaction])
    assert await sync_to_async(_listed)(1) == [sent[n].tx for n in (7, 6, 3, 2)]
    assert (await Kept.objects.acount(), await KeptLeg.objects.acount()) == (4, 8)

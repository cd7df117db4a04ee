"""No main route reads a whole table that grows with the use of the site."""

import datetime
import re
from contextlib import contextmanager
from functools import partial

import pytest
from asgiref.sync import sync_to_async
from django.apps import apps
from django.db import connection, transaction
from django.db.backends.utils import CursorWrapper
from django.utils import timezone
from msgspec.structs import replace

from bankweb.ledger.lookup.account_gaps import Gap, gaps_of
from bankweb.ledger.lookup.history import Page
from bankweb.ledger.models import Batch, Bulk, Claim
from bankweb.ledger.schemas import Position
from bankweb.ledger.storage import outcome_rows, pruning, records
from tests.site.fakes import Site, record_of, restore_to
from tests.site.test_people import create_user, sign_in_with_password
from tests.site.test_personal_tokens import create_token

ROWS = 4_000
STEPS_MAX = 2 * ROWS
"""SQLite's virtual machine needs at least three steps for each row that it passes."""
TRANSFER = {"sender": 1, "receiver": 2, "amount": 1, "reference": "r"}
BULK = {"senders": [5], "receivers": [6], "amounts": [1]}
GROWING = {
    "ledger_kept": {"id": "-i", "tx": "'old-' || i"},
    "ledger_keptleg": {"account": "100 + i", "kept_id": "-i"},
    "ledger_referenced": {"id": "-i", "tx": "'old-' || i", "reference": "'old-' || i"},
    "ledger_referencedleg": {"account": "100 + i", "referenced_id": "-i"},
    "ledger_bulkpart": {"tx": "'old-' || i", "bulk_id": "'old-' || i"},
    "ledger_claim": {"key": "'old-' || i", "batch_id": "NULL"},
    "ledger_batch": {"id": "-i"},
    "ledger_span": {"batch_id": "-i", "first": "-i", "last": "-i"},
    "ledger_bulk": {"id": "'old-' || i", "key": "'old-' || i"},
    "ledger_bulktransfers": {"bulk_id": "'old-' || i"},
    "ledger_bulkchanges": {"bulk_id": "'old-' || i", "block": "i"},
    "identity_action": {},
    "identity_personaltoken": {"digest": "'old-' || i", "user_id": "-i"},
    "auth_user": {"id": "-i", "username": "'old-' || i"},
    "django_session": {"session_key": "'old-' || i"},
}
"""The tables that grow, each with the columns in which the copies of a row differ."""


def fill_tables():
    with transaction.atomic(), connection.cursor() as cursor:
        for model in apps.get_models():
            if (table := model._meta.db_table) in GROWING:
                copied = {f.column: f'"{f.column}"' for f in model._meta.fields if not f.auto_created}
                values = copied | GROWING[table]
                cursor.execute(
                    f"""WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})
                    INSERT INTO {table} ({", ".join(f'"{name}"' for name in values)})
                    SELECT {", ".join(values.values())} FROM n, (SELECT * FROM {table} LIMIT 1)"""
                )
        for table in GROWING:
            assert cursor.execute(f"SELECT count(*) FROM {table}").fetchone()[0] > ROWS, table


def scans(statements):
    """The statements that read a whole table, with their plans.

    A plan does not say how far a search goes, nor how soon a limit ends a scan. So steps are counted too.
    """
    found, too_long = {}, set()
    with transaction.atomic(), connection.cursor() as cursor:
        for number, (sql, params) in enumerate(statements):
            if re.match(r"\s*(SELECT|UPDATE|DELETE|INSERT.*SELECT)", sql, re.DOTALL):
                plan = [row[-1] for row in cursor.execute(f"EXPLAIN QUERY PLAN {sql}", params).fetchall()]
                scanned = {
                    line.split()[1] for line in plan if line.startswith("SCAN") and "INDEX" not in line
                }
                connection.connection.set_progress_handler(partial(too_long.add, sql), STEPS_MAX)
                # The number makes it a new statement, whose steps count from zero.
                cursor.execute(f"{sql} -- {number}", params).fetchall()
                connection.connection.set_progress_handler(None, 0)
                if sql in too_long or (scanned & GROWING.keys() and "LIMIT" not in sql):
                    found[sql] = plan
        transaction.set_rollback(True)
    return found


@contextmanager
def recording():
    statements = []
    execute, execute_many = CursorWrapper._execute, CursorWrapper._executemany

    def one(self, sql, params, *rest):
        statements.append((sql, params))
        return execute(self, sql, params, *rest)

    def many(self, sql, rows, *rest):
        statements.append((sql, rows[0]))
        return execute_many(self, sql, rows, *rest)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CursorWrapper, "_execute", one)
        patch.setattr(CursorWrapper, "_executemany", many)
        yield statements


async def use_main_routes(site, browser, token, key):
    async def ok(request):
        answer = await request
        assert answer.status in (200, 302), answer.text
        return answer

    for _ in ("first", "repeated"):
        single, batch, bulk = [
            (
                await ok(
                    site.post(f"/api/transactions/{path}", body, headers={"Idempotency-Key": key + path})
                )
            ).json
            for path, body in (("", TRANSFER), ("batch/", [TRANSFER]), ("bulk/", BULK))
        ]
    await ok(site.post("/api/transactions/", TRANSFER, token=token))
    await ok(site.post("/api/transactions/batch/", [TRANSFER]))
    await ok(browser.form("/transactions/", **TRANSFER, key=f"{key}-form"))
    lists = ["transactions/", "transactions/?outcome=unknown", "transactions/?account=1", "accounts/1/"]
    details = [f"transactions/{each['id']}/" for each in (single, *batch["results"])]
    for path in (*lists, *details, f"transactions/bulk/{bulk['id']}/"):
        await ok(site.get(f"/api/{path}"))
        await ok(browser.get(f"/{path}", token=None))
    for path in ("/", "/api/transactions/bulk/", f"/api/transactions/{single['id']}/steps/"):
        await ok(site.get(path))
    searches = ("transactions/?reference=r", f"transactions/by-key/?key={key}", "accounts/5/statement/")
    for path in (*searches, f"transactions/by-key/?kind=bulk&key={key}bulk/"):
        await ok(site.get(f"/api/{path}"))
    for text in ("r", "R", "1", single["id"], single["id"][-8:], f"{key}batch/"):
        await ok(site.get(f"/transactions/?q={text}"))
    assert (await site.get(f"/api/transactions/{single['id']}000/")).status == 404


@pytest.fixture
async def full_site(site, workers, settings, monkeypatch):
    """Returns a function that uses the main routes, and returns the statements that they ran."""
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
    await create_user(site, "ann", "operator")
    browser, _ = await sign_in_with_password(site, "ann")
    token = await create_token(browser)
    program = Site(site.application)
    await use_main_routes(program, browser, token, "before")
    await sync_to_async(fill_tables)()
    monkeypatch.setattr(pruning, "PRUNE_EVERY", 1)
    monkeypatch.setattr(pruning, "_rows_since_prune", 0)

    async def use():
        with recording() as statements:
            await use_main_routes(program, browser, token, "after")
        return statements

    return use


async def test_no_main_route_scans_a_table_that_grows(full_site):
    statements = await full_site()
    assert [table for table in GROWING if not any(table in sql for sql, _ in statements)] == []
    found = await sync_to_async(scans)(statements)
    assert not found, "\n".join(f"{plan}: {sql}" for sql, plan in found.items())
    [index] = [index for index, (sql, _) in enumerate(statements) if "personaltoken" in sql]
    assert "auth_" not in statements[index + 1][0], "a personal token is read with one query"


async def test_a_page_of_an_account_costs_its_rows_before_and_after_a_reset(site, bank, workers):
    def ended(version, outcome="committed"):
        ran_in, accounts = bank.incarnation, {"1": {"version": version, "balance": 5}}
        record = record_of(f"{ran_in}-{version}", outcome, (1, -1, 2, 1), accounts, incarnation=ran_in)
        record.result.positions.append(Position(cluster=1, slot=version, index=0, ballot=[1, 1]))
        return replace(record, body=records.encode(record.result))

    async def listed(path):
        with recording() as statements:
            body = (await site.get(path)).json
        assert len(statements) < 50 and not await sync_to_async(scans)(statements)
        gaps = [(gap["first_version"], gap["last_version"]) for gap in body["gaps"]]
        return [row["id"] for row in body["results"]], gaps, body["next"]

    store, path = sync_to_async(outcome_rows.store_transactions), "/api/transactions/?account=1&limit=2"
    bank.incarnation = 1
    await site.get("/api/accounts/1/")
    await store([ended(3, "aborted"), *map(ended, range(2, 2 * ROWS + 1, 2))])
    *page, following = await listed(path)
    assert page == [["1-8000", "1-7998"], [(7999, 7999), (7997, 7997)]]
    assert (await listed(following))[:2] == (["1-7996", "1-7994"], [(7995, 7995), (7993, 7993)])
    assert await listed(f"{path}&outcome=aborted") == (["1-3"], [(3, 3)], None)
    restore_to(bank, workers)
    await site.get("/api/accounts/1/")
    await store([ended(4)])
    assert (await listed(path))[:2] == (["2-4", "1-8000"], [(1, 3), (7999, 7999)])


async def test_the_search_for_gaps_ends_if_a_key_names_an_earlier_incarnation(site, bank, workers):
    """A reset came between the claim of the key and the transaction, which a repeat has then resolved."""
    bank.incarnation = 2
    restore_to(bank, workers, (1, 5, 5))
    await site.get("/api/accounts/1/")
    legs, accounts = (1, -1, 2, 1), {"1": {"version": 9, "balance": 5}}
    resolved = record_of("a", "aborted", legs, accounts, incarnation=1)
    resolved.result.positions.append(Position(cluster=1, slot=9, index=0, ballot=[1, 1]))
    answers = [
        record_of("a", "unknown", legs, incarnation=2),
        replace(resolved, body=records.encode(resolved.result)),
    ]
    await sync_to_async(outcome_rows.store_transactions)(answers)
    assert await gaps_of(1, Page([], ""), 5, "") == [Gap(3, 1, 5)]


async def test_what_has_expired_is_deleted_in_portions(full_site):
    long_ago = timezone.now() - datetime.timedelta(days=2)
    expired = [Claim.objects.filter(created=long_ago), Batch.objects.filter(created=long_ago)]
    expired.append(Bulk.objects.filter(updated=long_ago))
    await Claim.objects.aupdate(created=long_ago)
    await Batch.objects.aupdate(created=long_ago)
    await Bulk.objects.aupdate(updated=long_ago)
    await full_site()
    for rows in expired:
        assert 0.9 * ROWS < await rows.acount() < ROWS, rows.model

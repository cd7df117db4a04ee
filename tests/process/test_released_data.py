"""The current code opens a data folder from each earlier release, and none of the stored data is lost."""

import hashlib
import json
import os
import re
import sqlite3
import subprocess
import sys
import tarfile
from contextlib import closing
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, Request, build_opener

import msgspec
import pytest

from consensus.client import connect
from consensus.client.site_clusters import Clusters
from consensus.client.statements.statement import time_of
from consensus.history.blocks import checked
from consensus.storage.history import Marks
from tests.compatibility.record_bank import (
    ADDING_KEY,
    DISCARDED_KEY,
    PASSWORD,
    STORED_COLLECTIONS,
    export_since_position,
    fetch_clusters,
    fetch_convoy,
    fetch_last_traffic,
    fetch_names_and_clip,
    fetch_rest_answers,
    fetch_statements,
    identity,
    open_and_fund,
    pay_rent,
    send_bulk,
    transfer_many,
)
from tests.compatibility.released_files import load_files
from tests.compatibility.released_payments import check_that_the_rest_is_paid_once, look_up, pay_under_keys
from tests.process.growing import wait_until_ready
from tests.process.releases import COMMITS
from tests.process.served import ROOT, RunningBank, runbank, until


def find_losses(old: Any, new: Any, path: str = "") -> list[str]:
    """Describe each place where ``new`` lacks or changes a value of ``old``. Extra dict keys are allowed."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [
            loss
            for name, old_value in old.items()
            for loss in (
                find_losses(old_value, new[name], f"{path}.{name}")
                if name in new
                else [f"{path}.{name}: gone"]
            )
        ]
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [
            loss
            for index, pair in enumerate(zip(old, new, strict=True))
            for loss in find_losses(*pair, f"{path}[{index}]")
        ]
    return [] if old == new else [f"{path}: {old!r} is {new!r}"]


def renew_keys(data_dir: Path, has_bulk: bool) -> None:
    """Every release keeps an ``Idempotency-Key`` for 24 hours, and these were stored long ago."""
    with closing(sqlite3.connect(data_dir / "site.sqlite3")) as database, database:
        database.execute("UPDATE ledger_claim SET created = datetime('now')")
        database.execute("UPDATE django_session SET expire_date = datetime('now', '+1 day')")
        if has_bulk:
            database.execute("UPDATE ledger_bulk SET updated = datetime('now')")


def bulks_with_ids(data_dir: Path) -> set[str]:
    """The bulk requests to which the migration has led the ids of their transactions."""
    with closing(sqlite3.connect(data_dir / "site.sqlite3")) as database:
        return {bulk for (bulk,) in database.execute("SELECT bulk_id FROM ledger_bulkpart")}


def read_beginnings(data_dir: Path) -> set[datetime]:
    """When the history began for each replica. A first leader notes its start, the rest the first commit."""
    files = data_dir.glob("node-*/incarnation-*/history.marks")
    marks = (msgspec.msgpack.decode(checked(file.read_bytes()), type=Marks) for file in files)
    return {time_of(time_ms) for each in marks for slot, time_ms in each.times.stamps if slot == 0}


def await_outcome(data_dir: Path, convoy: dict[str, Any], outcome: str) -> None:
    with connect(os.fspath(data_dir)) as client:
        for tx in convoy["ids"]:
            until(
                lambda tx=tx: client.resolve(tx, payer=convoy["hub"]).outcome == outcome, f"{tx} is {outcome}"
            )
        client.balances(convoy["partners"])  # waits for their locks


def add_payments(accounts: list[dict[str, Any]], convoy: dict[str, Any]) -> None:
    rows = {row["id"]: row for row in accounts}
    for partner in convoy["partners"]:
        for account, delta in ((convoy["hub"], -convoy["amount"]), (partner, convoy["amount"])):
            rows[account]["balance"] += delta
            rows[account]["version"] += 1


def check_statements(data_dir: Path, accounts: list[dict[str, Any]], cause: str) -> int:
    """What the journal no longer has is brought forward. Returns the number of lines."""
    with connect(os.fspath(data_dir)) as client:
        changed = sorted(accounts, key=lambda row: -row["version"])[:12]
        statements = [client.statement(row["id"]) for row in changed]
    for row, statement in zip(changed, statements, strict=True):
        changes = [*statement.results, *(gap for gap in statement.gaps if not gap.brought_forward)]
        assert statement.opening_balance + sum(each.amount for each in changes) == row["balance"], statement
        assert {gap.cause for gap in statement.gaps} <= {cause}, statement
    return sum(len(statement.results) for statement in statements)


def signs_in(site: str, password: str) -> bool:
    browser, url = build_opener(HTTPCookieProcessor), f"{site}/sign-in/"
    with browser.open(url) as page:
        csrf_token = re.findall(r'name="csrfmiddlewaretoken" value="(\w+)"', page.read().decode())[0]
    form = {"csrfmiddlewaretoken": csrf_token, "username": "teacher", "password": password}
    try:
        with browser.open(url, urlencode(form | {"next": "/api/nodes/"}).encode()) as page:
            return page.url.endswith("/api/nodes/")
    except HTTPError as refusal:
        assert b"no such name with this password" in refusal.read()  # noqa: PT017
        return False


def is_signed_in(site: str, data_dir: Path, session: str) -> bool:
    cookie = f"bank_session_{hashlib.sha256(bytes(data_dir.resolve())).hexdigest()[:8]}={session}"
    with build_opener().open(Request(f"{site}/tokens/", headers={"Cookie": cookie})) as page:
        return page.url.endswith("/tokens/") and b"teacher" in page.read()


def check_benchmark_pages(bank: RunningBank, runs: list[Any]) -> None:
    """Up to release 0.8, the rates of a run's chart included its aborts."""
    assert "Succeeded a second" in bank.page("/benchmarks/")
    for run in runs:
        counts_aborts = run["aborts"] is None and "epochs" not in run["parameters"]
        assert ("aborts included" in bank.page(f"/benchmarks/{run['id']}/")) == counts_aborts


@pytest.mark.timeout(240)
@pytest.mark.parametrize("release", COMMITS)
def test_data_of_a_release_is_fully_preserved(release: str, tmp_path: Path) -> None:
    with tarfile.open(ROOT / "tests" / "data" / f"release-{release}.tar.xz") as archive:
        archive.extractall(tmp_path)
    data_dir = tmp_path / "bank"
    # The REST responses that the release gave for this data.
    before = json.loads((data_dir / "answers.json").read_text(encoding="utf-8"))
    renew_keys(data_dir, has_bulk="bulk" in before)
    beginnings = read_beginnings(data_dir)
    with runbank(data_dir) as bank:
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader")
        if "identity" in before:  # the bank has started over
            assert list(until(lambda: identity(bank), "the site knows the bank")) == before.pop("identity")
            assert fetch_last_traffic(bank) == before.pop("last traffic")
            status, refusal = pay_rent(bank)
            assert (status, refusal["reason"]) == (409, "other_bank")
        saved_accounts = [dict(row) for row in before["accounts"]]
        if prepared := before.pop("prepared", None):
            await_outcome(data_dir, prepared, "committed")
            add_payments(before["accounts"], prepared)
        assert check_statements(data_dir, before["accounts"], "upgrade")
        transfer = {"sender": 1, "receiver": 2, "amount": 5}
        status, replayed_result = bank.rest("POST", "transactions/", transfer, **{"Idempotency-Key": "key-0"})
        assert status == 200 and replayed_result["id"] in before["transactions"], replayed_result
        repeated = {"bulk": send_bulk(bank)} if "bulk" in before else {}
        if "bulk" in before:
            assert bulks_with_ids(data_dir) >= {repeated["bulk"]["id"]}
        if "many" in before:
            repeated["many"] = transfer_many(data_dir, before["many"]["progress"])
            repeated |= fetch_names_and_clip(bank, before["by hand"])
        if "keyed" in before:
            repeated |= {"found": look_up(bank), "keyed": pay_under_keys(bank)}
            status, refusal = bank.rest("POST", "clusters/", None, **{"Idempotency-Key": DISCARDED_KEY})
            assert status == 409, refusal
        if "opened" in before:
            repeated["opened"] = open_and_fund(bank)
        if before.pop("loaded", None):
            for output in load_files(bank, data_dir):
                assert "has paid them before: lines 1" in output and "paying 1 transfer " in output, output
            assert is_signed_in(bank.base, data_dir, before.pop("session"))
        if "statements" in before:
            repeated["statements"] = fetch_statements(bank, before["statements"])
        if "clusters" in before:
            assert Clusters(bank.url).add(ADDING_KEY).id == before["clusters"][-1][0]
            until(lambda: fetch_clusters(bank) == before["clusters"], "the clusters are as they were")
            repeated["clusters"] = fetch_clusters(bank)
            exported = export_since_position(data_dir, "second.csv")
            assert sorted(row["id"] for row in exported) == sorted(prepared["ids"])
        if "convoy" in before:
            repeated["convoy"] = fetch_convoy(bank, before["recording"], list(before["convoy"]))
        after = repeated | fetch_rest_answers(bank, list(before["transactions"]), before["recording"])
        check_benchmark_pages(bank, after["benchmarks"])
        status, audit = bank.rest("GET", "audit/?totals=1")
        assert (status, audit["total"]) == (200, audit["expected"])
        if unfinished := before.pop("unfinished", None):
            check_that_the_rest_is_paid_once(bank, data_dir, unfinished)
        if release != "0.1":
            assert bank.rest("POST", "transactions/", transfer)[1]["outcome"] == "committed"
            restore = [sys.executable, "manage.py", "restore", data_dir / "backup.zip", "--bank", data_dir]
            subprocess.run(restore, cwd=ROOT, check=True)
            if prepared:
                await_outcome(data_dir, prepared, "aborted")
            balances = {row["id"]: row["balance"] for row in bank.rest("GET", "audit/")[1]["accounts"]}
            assert balances == {row["id"]: row["balance"] for row in saved_accounts}
            check_statements(data_dir, saved_accounts, "restore")
        if "many" in before:
            assert transfer_many(data_dir, before["many"]["progress"]) == before["many"]
        assert [signs_in(bank.base, password) for password in (PASSWORD, "another")] == [True, False]
    for name in before.keys() & {"accounts", *STORED_COLLECTIONS}:
        key = "name" if name == "scenarios" else "id"
        rows = {row[key]: row for row in after[name]}
        # Compare only the rows that the release listed. This run adds its own recording, and release 0.1
        # did not list every account.
        after[name] = [rows.get(row[key]) for row in before[name]]
    # Leave out descriptive texts, whose wording may change between releases.
    before["scenarios"] = [{name: row[name] for name in ("name", "title")} for row in before["scenarios"]]
    for transaction in before["transactions"].values():
        del transaction["text"]
    for plan in before["redistributions"]:
        if "remarks" in plan:
            plan["remarks"] = [each.replace("have paid after", "pay off after") for each in plan["remarks"]]
    for account, statement in before.get("statements", {}).items():
        if statement.pop("history_begins", None):  # any replica may answer
            assert datetime.fromisoformat(after["statements"][account]["history_begins"]) in beginnings
    before["shard-map"].pop("heat", None)  # recent traffic, which nodes keep in memory only
    assert find_losses(before, after) == []


@pytest.mark.timeout(240)
@pytest.mark.parametrize("release", ["0.9", "0.10", "0.11", "0.12"])
def test_starting_over_is_completed_if_a_release_has_decided_it(release: str, tmp_path: Path) -> None:
    with tarfile.open(ROOT / f"tests/data/release-{release}.tar.xz") as archive:
        archive.extractall(tmp_path)
    data_dir = tmp_path / "bank"
    record = (tmp_path / "start-over.json").rename(data_dir / "start-over.json")
    new = json.loads(record.read_bytes())["new"]
    with runbank(data_dir) as bank:
        until(lambda: identity(bank) == (new["bank"], new["incarnation"]), "the site has the new bank")
        wait_until_ready(bank, 3)
        summary = bank.rest("GET", "accounts/summary/")[1]
        assert summary == {"count": 240, "min": 1_000, "max": 1_000, "total": 240_000}
        assert bank.rest("GET", "map/now/")[1]["last_traffic"] is None
        assert signs_in(bank.base, PASSWORD)
    assert not record.exists()
    assert {path.name for path in data_dir.glob("node-*")} == {f"node-{node}" for node in range(1, 10)}

"""Sites that share PostgreSQL write one at a time."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from bankweb.store import LOCK
from consensus.client.loaded_files import digest
from consensus.supervisor import ports
from tests.process import scaleout
from tests.process.served import runbank, until

COLUMNS = {"senders": [1], "receivers": [2], "amounts": [1]}
FILE = digest(COLUMNS.values())


@pytest.mark.deep
@pytest.mark.timeout(240)
def test_a_payment_waits_for_another_sites_open_start_and_then_loses(tmp_path, monkeypatch):
    """The test's own connection is the other site, halfway through the transaction that starts a rival."""
    psycopg = pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    with scaleout.postgres(*ports.free_ports(1)) as (_, url):
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "bankweb.settings.scaleout")
        monkeypatch.setenv("PAXOS_BANK_DATABASE", url)
        with runbank(tmp_path / "bank", "--clusters", "1", "--nodes", "1", "--accounts", "2") as bank:
            until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "the cluster has a leader")

            def send(key, **more):
                return bank.rest("POST", "transactions/bulk/", COLUMNS | more, **{"Idempotency-Key": key})

            rival = send("rival")[1]["id"]
            last_start = bank.rest("GET", f"transactions/loaded/{FILE}/?size=1")[1]["last_start"]
            part = {"file": FILE, "name": "a", "number": 0, "incarnation": 0, "rows": [0], "renews": []}
            with ThreadPoolExecutor() as pool, psycopg.connect(url) as other:
                other.execute("SELECT pg_advisory_xact_lock(%s)", [LOCK])
                other.execute("INSERT INTO ledger_bulkstart (bulk_id) VALUES (%s)", [rival])
                answer = pool.submit(send, "load", part=part | {"last_start": last_start})
                waiting = "SELECT 1 FROM pg_locks WHERE NOT granted"
                until(lambda: answer.done() or other.execute(waiting).fetchone(), "the site waits")
                other.commit()
                assert answer.result()[1].get("code") == "key_reused"


@pytest.mark.deep
@pytest.mark.timeout(240)
def test_a_site_locks_no_key_while_another_site_writes(tmp_path, monkeypatch):
    """The test's own connection is the other site. It is halfway through a group of writes."""
    psycopg = pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    with scaleout.postgres(*ports.free_ports(1)) as (_, url):
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "bankweb.settings.scaleout")
        monkeypatch.setenv("PAXOS_BANK_DATABASE", url)
        with runbank(tmp_path / "bank", "--clusters", "1", "--nodes", "1", "--accounts", "2") as bank:
            until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "the cluster has a leader")
            body, key = {"sender": 1, "receiver": 2, "amount": 1}, {"Idempotency-Key": "k"}
            with ThreadPoolExecutor() as pool, psycopg.connect(url) as other:
                other.execute("SELECT pg_advisory_xact_lock(%s)", [LOCK])
                answer = pool.submit(bank.rest, "POST", "transactions/", body, **key)
                waiting = "SELECT 1 FROM pg_locks WHERE NOT granted"
                until(lambda: answer.done() or other.execute(waiting).fetchone(), "the site waits")
                other.execute("LOCK TABLE ledger_claim NOWAIT")
                assert not other.execute("SELECT 1 FROM ledger_claim").fetchone()
                other.commit()
                assert answer.result()[1]["outcome"] == "committed"

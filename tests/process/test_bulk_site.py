"""Bulk requests to a real site and bank: each transfer runs once, through a kill and a restore."""

import os
import signal
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import psutil
import pytest

from consensus.client import connect
from consensus.supervisor import ports
from tests.process import scaleout
from tests.process.served import runbank, until
from tests.process.test_restored_site import manage

ACCOUNTS, BALANCE, SIZE = 60, 1_000_000, 20_000
SENDERS = [1 + row % 7 * 8 for row in range(SIZE)]
RECEIVERS = [2 + row % 5 * 12 for row in range(SIZE)]
AMOUNTS = [1 + row % 11 for row in range(SIZE)]


def balances_after(times: int) -> list[int]:
    changes: Counter[int] = Counter()
    for sender, receiver, amount in zip(SENDERS, RECEIVERS, AMOUNTS, strict=True):
        changes[sender] -= amount
        changes[receiver] += amount
    return [BALANCE + times * changes[account] for account in range(1, ACCOUNTS + 1)]


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.deep)])
def site_database(request, monkeypatch):
    if request.param == "sqlite":
        yield
        return
    pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    with scaleout.postgres(*ports.free_ports(1)) as (_, url):
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "bankweb.settings.scaleout")
        monkeypatch.setenv("PAXOS_BANK_DATABASE", url)
        yield


@pytest.mark.timeout(240)
@pytest.mark.usefixtures("site_database")
def test_each_transfer_runs_once_through_a_kill_and_a_restore(tmp_path):
    data, file = tmp_path / "bank", tmp_path / "b.zip"
    sizes = ("--clusters", "2", "--nodes", "1", "--accounts", str(ACCOUNTS), "--balance", str(BALANCE))
    with runbank(data, *sizes) as bank:
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader")

        def send(key):
            body = {"senders": SENDERS, "receivers": RECEIVERS, "amounts": AMOUNTS}
            return bank.rest("POST", "transactions/bulk/", body, **{"Idempotency-Key": key})[1]

        def balances():
            return [row["balance"] for row in bank.rest("GET", "audit/")[1]["accounts"]]

        def through_client():
            with connect(bank.url) as client:
                return client.transfer_many(SENDERS, RECEIVERS, AMOUNTS)

        assert send("before")["counts"] == {"committed": SIZE}
        assert manage("backup", file, "--bank", data).returncode == 0

        # With one cluster paused, the request cannot end before the site is killed.
        assert bank.rest("POST", "nodes/2/pause/")[0] == 200
        with ThreadPoolExecutor() as pool, connect(data) as direct:
            before = direct.balance(1)
            call = pool.submit(through_client)
            until(lambda: direct.balance(1) != before, "a part has run")
            os.kill(bank.site_pid(), signal.SIGKILL)
            os.kill(next(pid for pid in bank.workers() if is_stopped(pid)), signal.SIGCONT)
            assert call.result().counts == {"committed": SIZE}
        assert balances() == balances_after(2)

        assert send("after")["counts"] == {"committed": SIZE}
        assert manage("restore", file, "--bank", data).returncode == 0
        until(lambda: send("after").get("counts") == {"undone": SIZE}, "the site knows of the restore")
        assert send("before")["counts"] == {"committed": SIZE}
        assert balances() == balances_after(1)


def is_stopped(pid: int) -> bool:
    return psutil.Process(pid).status() == psutil.STATUS_STOPPED

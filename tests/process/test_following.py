"""A worker follows all payments over REST, on a real bank."""

import copy
import os
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import psutil
import pytest

from consensus.client import connect
from consensus.client.rest import NoResponseError
from consensus.supervisor import ports
from tests.process.growing import wait_until_ready
from tests.process.served import ROOT, runbank, until
from tests.process.test_growth import errors_of_site
from tests.process.test_resizing import kill_leader, wait_until_gone
from tests.process.test_steering import command, persistently

ACCOUNTS = 30
OPTIONS = ("--accounts", str(ACCOUNTS), "--balance", "1000000")


class Worker:
    """Keeps what each transaction did to each account, and follows the manual after a restore."""

    def __init__(self, bank):
        self.bank, self.cursor = bank, ""
        self.books, self.positions, self.stated, self.restores = Counter(), [], set(), 0

    def statements(self):
        books = Counter()
        for account in range(1, ACCOUNTS + 1):
            path = f"accounts/{account}/statement/?limit=10000"
            while path:
                page = until(lambda path=path: self.whole_statement(path), "a statement is complete")
                assert page["incarnation"] == self.incarnation
                for line in page["results"]:
                    books[line["id"], account] += line["amount"]
                path = page["next"] and page["next"].removeprefix("/api/")
        return books

    def whole_statement(self, path):
        page = persistently(self.bank.rest, "GET", path)[1]
        return page.get("complete") and page

    def read(self, query="wait=1"):
        try:
            status, page = self.bank.rest("GET", f"transactions/committed/?{query}&cursor={self.cursor}")
        except NoResponseError:
            status = 503
        if status == 503:
            time.sleep(0.1)
            return None
        assert status == 200, page
        assert {gap["cause"] for gap in page["gaps"]} <= {"unreachable"} and not page["references_missing"]
        self.incarnation = page["incarnation"]
        if page["began_anew"]:
            self.books, self.restores = self.statements(), self.restores + 1
            self.stated = set(self.books)
        for item in page["results"]:
            self.positions.append(item["position"])
            for account, delta in item["legs"]:
                if (item["id"], account) not in self.stated:
                    self.books[item["id"], account] += delta
        self.cursor = page["cursor"]
        return page

    def check(self):
        until(lambda: (page := self.read("wait=0")) and not page["results"] + page["gaps"], "all is read")
        assert self.books == self.statements()
        assert len(set(self.positions)) == len(self.positions)


@pytest.mark.timeout(180)
def test_a_waiting_worker_gets_the_payments_of_every_door(tmp_path):
    data = tmp_path / "bank"
    with runbank(data, "--clusters", "2", "--nodes", "1", *OPTIONS) as bank, ThreadPoolExecutor(1) as thread:
        wait_until_ready(bank, 2)
        worker = Worker(bank)
        assert until(worker.read, "the site answers")["results"] == []
        waiting = thread.submit(worker.read, "wait=25")  # longer than the request's own timeout
        body = {"sender": 1, "receiver": 30, "amount": 2, "reference": "order 17"}
        paid = bank.rest("POST", "transactions/", body)[1]
        [item] = waiting.result()["results"]
        assert (item["id"], item["legs"], item["reference"]) == (paid["id"], [[1, -2], [30, 2]], "order 17")

        bank.rest("POST", "transactions/batch/", [body | {"reference": "item"}])
        columns = {"senders": [16, 16], "receivers": [17, 17], "amounts": [1, 1]}
        bulk = bank.rest("POST", "transactions/bulk/", columns, **{"Idempotency-Key": "k"})[1]
        with connect(data) as client:
            client.transfer(2, 3, 4)
        items = [item for _ in range(4) for item in worker.read("limit=1")["results"]]
        assert [(item["reference"], item["bulk"]) for item in items] == [
            ("item", None), (None, bulk["id"]), (None, bulk["id"]), (None, None)
        ]  # fmt: skip
        worker.check()
    assert errors_of_site(data) == []


@contextmanager
def other_site(data, folder):
    """A site with a database of its own, which no node reports to."""
    [port] = ports.free_ports(1)
    options = ["--topology", data / "nodes.yaml", "--data-dir", folder, "--port", str(port)]
    secrets = {
        f"PAXOS_BANK_{name.upper()}": (data / name).read_text().strip() for name in ("secret", "token")
    }
    with subprocess.Popen(
        [sys.executable, "manage.py", "site", *options], cwd=ROOT, env=os.environ | secrets
    ) as site:
        try:
            yield f"http://127.0.0.1:{port}"
        finally:
            site.terminate()


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_books_equal_the_statements_whatever_happens_to_the_bank(tmp_path):
    data, stop = tmp_path / "bank", threading.Event()
    with runbank(data, "--clusters", "2", *OPTIONS) as bank, ThreadPoolExecutor(1) as thread:
        wait_until_ready(bank, 2)
        worker = Worker(bank)

        def work():
            while not stop.is_set():
                worker.read("wait=1&limit=700")

        def pay(count=1_000):
            senders = [1 + row % ACCOUNTS for row in range(count)]
            with connect(data) as client:
                client.transfer_many(senders, [1 + (each + 6) % ACCOUNTS for each in senders], [1] * count)

        def catch_up(count):
            until(lambda: len(worker.positions) == count or working.done(), "the worker has caught up")

        working = thread.submit(work)
        try:
            pay()
            kill_leader(bank, data, 1)
            pay()
            os.kill(bank.site_pid(), signal.SIGKILL)
            pay()
            wait_until_ready(bank, 2)
            command("bankshell", "--site", bank.url, lines="move 1 2\nmove 30 1\n")
            assert [bank.rest("GET", f"accounts/{each}/")[1]["cluster"] for each in (1, 30)] == [2, 1]
            command("backup", tmp_path / "backup.zip", "--bank", data)
            catch_up(3_000)
            with other_site(data, tmp_path / "other") as base:
                worker.bank = copy.copy(bank)
                worker.bank.base = base
                pay()
                catch_up(4_000)
                worker.bank = bank
            command("restore", tmp_path / "backup.zip", "--bank", data)
            pay()
            command("retire", 2, "--into", 1, "--bank", data)
            wait_until_gone(data, 2)
            catch_up(5_000)
            site = psutil.Process(bank.site_pid())
            bytes_before = bytes_most = site.memory_info().rss
            pay(100_000)
            while len(worker.positions) < 105_000 and not working.done():
                bytes_most = max(bytes_most, site.memory_info().rss)
                time.sleep(0.05)
            assert bytes_most - bytes_before < 30 << 20
        finally:
            stop.set()
            working.result()
        worker.check()
        assert (worker.restores, len(worker.positions)) == (1, 105_000)

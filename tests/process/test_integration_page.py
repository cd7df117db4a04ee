"""Runs the code of docs/howto/integration.md as it is printed."""

import itertools
import os
import random
import re
import signal
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from consensus.supervisor.served_bank import clean_environment
from tests.process.served import ROOT, runbank, until

RESERVES, TELLERS = 3, 6


def blocks_of(page):
    return re.findall(r"(?s)```python\n(.*?)```", (ROOT / "docs" / "howto" / page).read_text("utf-8"))


CODE = "\n\n".join(blocks_of("integration.md"))


@pytest.mark.timeout(180)
def test_the_page_passes_as_a_test_file(tmp_path):
    assert blocks_of("rest.md")[0] in blocks_of("integration.md"), "both pages print the same loop"
    program = tmp_path / "paxos-bank"
    program.write_text(f"#!{sys.executable}\nfrom bankweb.program import main\nmain()\n")
    program.chmod(0o755)
    (tmp_path / "test_page.py").write_text(CODE)
    environment = clean_environment() | {"PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}"}
    environment |= {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "no_proxy": "127.0.0.1"}
    command = [sys.executable, "-m", "pytest", "--basetemp", tmp_path / "temporary"]
    result = subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr


class Saboteur:
    """Counts the answers by their ``retry``. Each fault returns those that must come before it is healed."""

    def __init__(self, bank):
        self.bank = bank
        self.answers = Counter()

    def call(self, method, path, body=None, headers=None):
        headers = {"Authorization": f"Token {self.bank.token}", **(headers or {})}
        url = f"{self.bank.base}/api/{path}"
        if path not in ("transactions/", "accounts/"):
            return requests.request(method, url, json=body, headers=headers, timeout=30)
        try:
            response = requests.request(method, url, json=body, headers=headers, timeout=30)
        except requests.RequestException:
            self.answers["none"] += 1
            raise
        self.answers[response.json()["retry"]] += 1
        return response

    def await_answers(self, before, kinds):
        until(lambda: all(self.answers[kind] > before[kind] for kind in kinds), f"payments get {kinds}")

    def command(self, path, body=None):
        until(lambda: self.call("POST", path, body).ok, path)

    def clusters(self):
        return self.call("GET", "clusters/").json()["results"]

    def heal(self):
        def is_healthy():
            try:
                self.call("POST", "faults/heal/")
                return all(node["state"] == "up" for each in self.clusters() for node in each["nodes"])
            except requests.ConnectionError:
                return False

        until(is_healthy, "the site and all nodes are back")
        until(lambda: self.call("GET", "health/ready/").ok, "each cluster has a leader")

    def kill_leaders(self, _):
        for cluster in self.clusters():
            if cluster["leader"]:
                self.command(f"nodes/{cluster['leader']}/kill/")
        return set()

    def kill_cluster(self, round_number):
        for node in self.clusters()[round_number % 2]["nodes"]:
            self.command(f"nodes/{node['id']}/kill/")
        return {"same_key"}

    def kill_site(self, _):
        os.kill(self.bank.site_pid(), signal.SIGKILL)
        return {"none"}

    def move_accounts(self, round_number):
        """The last reserve is among them, so that another cluster opens accounts from now on."""
        count = self.call("GET", "accounts/count/").json()["count"]
        accounts = [RESERVES, *range(RESERVES + 1 + round_number, count, 3)]
        self.command("redistributions/move/", {"accounts": accounts, "to": 1 + round_number % 2})
        return set()


def shop(wallet, name, others, rng):
    """One customer's whole story."""
    customer = wallet.sign_up(name)
    assert wallet.deposit(f"deposit of {name}", customer, 100)
    seller = rng.choice(others)
    others.append(customer)
    assert wallet.pay(f"payment of {name}", customer, seller, 9)
    escrow = wallet.hold(f"order of {name}", customer, 50)
    with ThreadPoolExecutor(2) as clerks:
        tickets = [
            clerks.submit(wallet.refund, f"ticket {n} of {name}", escrow, customer, 10) for n in (1, 2)
        ]
    assert sorted(ticket.result() for ticket in tickets) == [False, True]
    assert wallet.release(f"order of {name}", escrow, seller, 40)
    return customer, escrow


@pytest.mark.parametrize(
    "rounds", [pytest.param(1, marks=pytest.mark.long), pytest.param(6, marks=pytest.mark.deep)]
)
@pytest.mark.timeout(900)
def test_the_wallet_keeps_its_books_under_kills_and_moves(tmp_path, monkeypatch, rounds):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    page, stop = {}, threading.Event()
    exec(CODE, page)
    with (
        runbank(tmp_path / "bank", "--accounts", str(RESERVES), "--balance", "1000000000") as bank,
        ThreadPoolExecutor(TELLERS + 1) as tellers,
    ):
        saboteur = Saboteur(bank)
        saboteur.heal()
        wallet = page["Wallet"](saboteur.call)
        sellers = [wallet.sign_up("the first seller")]
        opened = [wallet.fees, *sellers]

        def serve(teller):
            rng, numbers = random.Random(teller), itertools.count()
            while not stop.is_set():
                opened.extend(shop(wallet, f"{teller}.{next(numbers)}", sellers, rng))

        def await_customers():
            wanted = len(opened) + TELLERS
            until(
                lambda: len(opened) >= wanted or any(each.done() for each in serving), "customers are served"
            )

        def work(cursor=""):
            while not stop.is_set():
                cursor = page["follow"](saboteur.call, cursor, followed.append)
            return cursor

        followed = []
        worker = tellers.submit(work)
        serving = [tellers.submit(serve, teller) for teller in range(TELLERS)]
        faults = (saboteur.kill_leaders, saboteur.move_accounts, saboteur.kill_site, saboteur.kill_cluster)
        try:
            for round_number, fault in itertools.product(range(rounds), faults):
                await_customers()
                before = saboteur.answers.copy()
                saboteur.await_answers(before, fault(round_number))
                saboteur.heal()
            await_customers()
        finally:
            stop.set()
        for each in serving:
            each.result()
        count = saboteur.call("GET", "accounts/count/").json()["count"]
        assert sorted(opened) == list(range(RESERVES + 1, count + 1)), "no id is given twice, or skipped"
        for account, lines in wallet.books.items():
            assert page["statement"](saboteur.call, account) == sorted(lines.items())
        booked = [(account, *line) for account, lines in wallet.books.items() for line in lines.items()]
        cursor = worker.result()
        while sum(len(each["legs"]) for each in followed) < len(booked):
            cursor = page["follow"](saboteur.call, cursor, followed.append)
        legs = [(account, each["reference"], delta) for each in followed for account, delta in each["legs"]]
        assert sorted(legs) == sorted(booked)
        shard_map, audit = (saboteur.call("GET", path).json() for path in ("shard-map/", "audit/"))
        assert shard_map["moved"] and shard_map["accounts"] == len(audit["accounts"]) == count
        assert audit["total"] == audit["expected"]
    print(count, saboteur.answers)

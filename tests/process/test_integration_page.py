"""Runs the code of docs/howto/integration.md as it is printed."""

import itertools
import os
import random
import re
import signal
import subprocess
import sys
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from consensus.supervisor.served_bank import clean_environment
from tests.process.served import ROOT, runbank, until

PAYMENTS, ACCOUNTS = 1_000, 90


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
        if path != "transactions/":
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
        for node in self.clusters()[round_number % 3]["nodes"]:
            self.command(f"nodes/{node['id']}/kill/")
        return {"same_key", "new_key"}

    def kill_site(self, _):
        os.kill(self.bank.site_pid(), signal.SIGKILL)
        return {"none"}

    def move_accounts(self, round_number):
        accounts = list(range(1 + round_number, ACCOUNTS, 7))
        self.command("redistributions/move/", {"accounts": accounts, "to": 1 + round_number % 3})
        return set()


@pytest.mark.deep
@pytest.mark.timeout(900)
def test_the_loop_pays_exactly_once_under_kills(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    page, rng = {}, random.Random(1)
    exec(CODE, page)
    payments = [
        dict(zip(("sender", "receiver"), rng.sample(range(1, ACCOUNTS + 1), 2), strict=True))
        | {"amount": rng.randint(1, 9), "reference": f"order {number}"}
        for number in range(PAYMENTS)
    ]
    with (
        runbank(tmp_path / "bank", "--accounts", str(ACCOUNTS), "--balance", "1000") as bank,
        ThreadPoolExecutor(16) as tellers,
    ):
        saboteur, paying = Saboteur(bank), []
        saboteur.heal()
        faults = (saboteur.kill_leaders, saboteur.move_accounts, saboteur.kill_site, saboteur.kill_cluster)
        rounds = list(itertools.product(range(2), faults))
        portions = (payments[index :: 2 * len(rounds)] for index in range(2 * len(rounds)))

        def pay_a_portion():
            paying.extend(
                tellers.submit(page["pay"], saboteur.call, each, each["reference"]) for each in next(portions)
            )

        for round_number, fault in rounds:
            until(lambda: all(each.done() for each in paying), "the earlier payments have ended")
            before = saboteur.answers.copy()
            pay_a_portion()
            saboteur.await_answers(before, {"no"})
            effects = fault(round_number)
            pay_a_portion()
            saboteur.await_answers(before, effects)
            saboteur.heal()
        answers = [each.result() for each in paying]
        assert Counter(answer.get("outcome") for answer in answers) == {"committed": PAYMENTS}
        books = defaultdict(Counter)
        for payment in payments:
            books[payment["sender"]][payment["reference"], -payment["amount"]] += 1
            books[payment["receiver"]][payment["reference"], payment["amount"]] += 1
        assert {account: Counter(page["booked"](saboteur.call, account)) for account in books} == books
        for answer in answers:
            tries = saboteur.call("GET", f"transactions/?reference={answer['reference']}&outcome=committed")
            assert [row["id"] for row in tries.json()["results"]] == [answer["id"]]
        assert saboteur.call("GET", "shard-map/").json()["moved"], "accounts have moved"
    print(saboteur.answers)

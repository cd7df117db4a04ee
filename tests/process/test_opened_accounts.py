"""A bank that grows from three accounts, used through its site, the clients and the shell."""

import random
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

from consensus.client import AbortedError, ClientError, RefusedError, UnknownAccountError, connect
from consensus.node.access_stats import MARK_INTERVAL_US
from tests.process.served import ROOT, runbank, until

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    folder = tmp_path_factory.mktemp("grown") / "bank"
    with runbank(folder, "--nodes", "1", "--accounts", "3", "--balance", "1000000") as bank:
        bank.folder = folder
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "each cluster has a leader")
        yield bank


@pytest.fixture
def bank(running):
    assert running.rest("POST", "reset/", {"forget_keys": True})[0] == 200
    return running


def get(bank, path):
    status, body = bank.rest("GET", path)
    assert status == 200, body
    return body


def sizes(bank):
    return [cluster["accounts"] for cluster in get(bank, "clusters/")["results"]]


def finish(bank, path, body=None):
    status, begun = bank.rest("POST", path, body)
    assert status < 300, begun
    until(lambda: get(bank, f"redistributions/{begun['id']}/")["ended"], "the moves have ended")
    return get(bank, f"redistributions/{begun['id']}/")


def test_what_one_client_opens_is_an_account_for_the_site_and_for_every_other(bank):
    with connect(bank.url) as by_url, connect(bank.folder) as direct:
        assert by_url.open_accounts(2).opened == range(4, 6)
        assert direct.open_accounts(5).opened == range(6, 11)
        assert [row["id"] for row in get(bank, "accounts/?from=9")["results"]] == [9, 10]
        assert get(bank, "accounts/summary/")["count"] == 10
        assert get(bank, "accounts/10/replicas/")["home"] == 3
        assert get(bank, "map/accounts/10/")["cluster"] == 3
        assert "been empty since it was opened" in bank.page("/accounts/10/")
        by_url.submit([(1, -7), (10, 7)], conditions=[(10, 2, 0)])
        with pytest.raises(AbortedError) as stale:
            by_url.submit([(1, -7), (10, 7)], conditions=[(10, 2, 0)])
        assert stale.value.result.reason == "condition_failed"
        assert by_url.transfer_many([1, 1], [9, 11], [2, 2]).statuses == ["committed", "unknown_account"]
        assert by_url.balances([4, 9, 10]) == {4: 0, 9: 2, 10: 7}
        assert (by_url.statement(10).opening_balance, by_url.balance(10)) == (0, 7)
        with pytest.raises(UnknownAccountError):
            by_url.transfer(1, 11, 1)
        assert by_url.count_accounts() == 10


def test_no_door_pays_an_id_that_it_had_refused_once_somebody_has_it(bank):
    def send_bulk(receivers):
        body = {"senders": [1] * len(receivers), "receivers": receivers, "amounts": [5] * len(receivers)}
        return bank.rest("POST", "transactions/bulk/", body, **{"Idempotency-Key": str(receivers)})[1][
            "statuses"
        ]

    with connect(bank.url) as by_url, connect(bank.folder) as direct:
        ids = {client: client.new_tx_id() for client in (by_url, direct)}
        for client, tx_id in ids.items():
            with pytest.raises(UnknownAccountError):
                client.transfer(1, 4, 5, tx_id=tx_id)
        first = [send_bulk([4]), send_bulk([2, 4])]
        direct.open_accounts(1)
        for client, tx_id in ids.items():
            with pytest.raises(ClientError):
                client.transfer(1, 4, 5, tx_id=tx_id)
        assert [send_bulk([4]), send_bulk([2, 4])] == first
        assert direct.balance(4) == 0


def test_after_a_reset_the_keys_of_an_opening_and_of_its_payments_answer_undone(bank):
    requests = [("accounts/", None, "o"), ("transactions/", {"sender": 1, "receiver": 4, "amount": 2}, "in")]
    requests.append(("transactions/", {"sender": 4, "receiver": 1, "amount": 1}, "out"))

    def reasons():
        answers = [bank.rest("POST", path, body, **{"Idempotency-Key": key}) for path, body, key in requests]
        return [(status, body["reason"]) for status, body in answers]

    assert reasons() == [(200, None)] * 3
    bank.rest("POST", "reset/")
    assert reasons() == [(200, "undone")] * 3
    assert bank.rest("GET", "accounts/4/")[0] == 404
    until(lambda: sizes(bank) == [1, 1, 1], "the map has only the initial accounts")


def test_after_a_restore_no_key_gets_an_id_that_was_given_before(bank, tmp_path):
    def opened(key):
        _, body = bank.rest("POST", "accounts/", None, **{"Idempotency-Key": key})
        return body.get("opened", {}).get("first") or body.get("reason")

    def command(*words):
        manage = [sys.executable, "manage.py", *words, "--data-dir", bank.folder]
        result = subprocess.run(manage, cwd=ROOT, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr

    assert opened("before") == 4
    command("backup", tmp_path / "backup")
    assert opened("after") == 5
    command("restore", tmp_path / "backup")
    until(lambda: opened("after") == "undone", "the site has heard of the restore")
    assert (opened("before"), opened("anew")) == (4, 6)
    assert get(bank, "accounts/5/statement/")["closing_balance"] == 0


@pytest.mark.parametrize("is_by_site", [True, False])
def test_the_shell_opens_accounts(bank, is_by_site):
    target = ["--site", bank.url] if is_by_site else ["--nodes", "1", "--accounts", "3"]
    lines = "open\nopen 2\nsend 1 6 5\nprintbalance 6\nprintbalance 4..9\nmove 6 1\nstatement 6\nclusters\n"
    command = [sys.executable, "manage.py", "bankshell", *target]
    output = subprocess.run(command, input=lines, cwd=ROOT, capture_output=True, text=True, check=False)
    for words in ("opened account 4", "opened accounts 5 to 6", "total 5, count 3", "c1: active, 2 accounts"):
        assert words in output.stdout, output.stdout + output.stderr
    assert "error" not in output.stdout


def test_a_plan_spreads_new_accounts_while_more_are_opened_and_leaves_the_opener(bank):
    rng = random.Random(1)
    with connect(bank.folder) as client:
        accounts = list(client.open_accounts(300).opened)
        client.transfer_many([1] * 300, accounts, [1_000] * 300)
        until(lambda: sizes(bank) == [1, 1, 301], "the new accounts have gathered in one cluster")
        # Nodes date their traffic only so finely, and the site ignores what seems older than the reset.
        time.sleep(2 * MARK_INTERVAL_US / 1e6)
        groups = [accounts[start::30] for start in range(30)]
        pairs = [rng.sample(rng.choice(groups), 2) for _ in range(6_000)]
        client.transfer_many(*zip(*pairs, strict=True), [1] * len(pairs))
        with opening_all_the_time(client):
            result = finish(bank, "redistributions/", {"quick": True, "dry_run": False})
            for path in ("map/", "map/?last_traffic=true", "map/now/", "shard-map/", "access-stats/"):
                get(bank, path)
        assert result["status"] == "done" and min(sizes(bank)) > 60, result
        assert get(bank, "accounts/3/replicas/")["cluster"] == 3
        count = client.count_accounts()
    until(lambda: get(bank, "map/")["dots"] == list(range(1, count + 1)), "each account has a dot")


def test_a_drain_takes_the_accounts_that_are_opened_meanwhile(bank):
    with connect(bank.folder) as client:
        client.open_accounts(500)
        with opening_all_the_time(client):
            result = finish(bank, "clusters/3/drain/")
        assert result["progress"]["moved"] == result["progress"]["total"] > 500
        until(lambda: sum(sizes(bank)) == client.count_accounts(), "the site has heard of all accounts")
        assert get(bank, "clusters/")["results"][2]["state"] == "drained"


@contextmanager
def opening_all_the_time(client):
    stop = threading.Event()

    def open_accounts():
        while not stop.wait(0.005):
            with suppress(RefusedError):
                client.open_accounts()

    with ThreadPoolExecutor(1) as pool:
        opening = pool.submit(open_accounts)
        try:
            yield
        finally:
            stop.set()
    opening.result()

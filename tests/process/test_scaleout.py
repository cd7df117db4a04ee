"""Deploys the site as docs/howto/deploy.md describes, then restarts the database, the proxy and the site."""

import http.client
import http.cookiejar
import json
import os
import shutil
import signal
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from consensus.supervisor import ports
from tests.process import scaleout
from tests.process.served import ROOT, WAIT_S, RunningBank, first_live_message, runbank, until

pytestmark = [pytest.mark.deep, pytest.mark.timeout(900)]

CUSTOMER_COUNT = 3
BALANCE = 1_000


class Customer(threading.Thread):
    """Sends transfers through the proxy, and retries each one until its outcome is known.

    ``balance_changes`` sums up, per account, the transfers that the site reported as committed.
    """

    def __init__(self, number: int, base_url: str, token: str, tls_context: ssl.SSLContext) -> None:
        super().__init__(name=f"customer-{number}", daemon=True)
        self.number, self.base_url, self.token, self.tls_context = number, base_url, token, tls_context
        self.balance_changes: Counter[int] = Counter()
        self.answered_count = 0
        self.retry_count = 0
        self.error: BaseException | None = None
        self.stop_requested = threading.Event()

    def run(self) -> None:
        try:
            while not self.stop_requested.is_set():
                self._transfer()
        except BaseException as error:
            self.error = error
            raise

    def _transfer(self) -> None:
        count = self.answered_count
        # Arbitrary strides that spread the transfers over the 60 accounts.
        sender, receiver = 1 + (7 * count + self.number) % 60, 1 + (11 * count + 30 + self.number) % 60
        if sender == receiver:
            receiver = receiver % 60 + 1
        transfer = {"sender": sender, "receiver": receiver, "amount": 1 + count % 5}
        answer = self._request_with_retries("POST", "transactions/", transfer, f"{self.number}-{count}")
        while answer["outcome"] == "unknown":
            time.sleep(0.1)
            answer = self._request_with_retries("GET", f"transactions/{answer['id']}/")
        if answer["outcome"] == "committed":
            self.balance_changes[sender] -= transfer["amount"]
            self.balance_changes[receiver] += transfer["amount"]
        self.answered_count += 1

    def _request_with_retries(
        self, method: str, path: str, body: Any = None, idempotency_key: str = ""
    ) -> Any:
        deadline = time.monotonic() + 4 * WAIT_S
        headers = {"Authorization": f"Token {self.token}", "Content-Type": "application/json"}
        if idempotency_key:
            headers["Idempotency-Key"] = idempotency_key
        data = None if body is None else json.dumps(body).encode()
        while True:
            request = urllib.request.Request(f"{self.base_url}/api/{path}", data, headers, method=method)
            try:
                with urllib.request.urlopen(request, timeout=30, context=self.tls_context) as response:
                    return json.loads(response.read())
            except urllib.error.HTTPError as error:
                # 409 means that an earlier request with this idempotency key is still in progress.
                if error.code not in (409, 502, 503, 504):
                    raise AssertionError(f"{error.code}: {error.read()!r}") from error
            except OSError, http.client.HTTPException:
                pass
            self.retry_count += 1
            assert time.monotonic() < deadline, f"{method} {path} gets no answer"
            time.sleep(0.2)


def sign_in(base_url: str, tls_context: ssl.SSLContext, name: str, password: str) -> str:
    """Submit the sign-in form as a browser does, with an Origin header. Returns the next page."""
    cookie_handler = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
    browser = urllib.request.build_opener(cookie_handler, urllib.request.HTTPSHandler(context=tls_context))
    page = browser.open(f"{base_url}/sign-in/", timeout=60).read().decode()
    csrf_token = page.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {"csrfmiddlewaretoken": csrf_token, "username": name, "password": password}
    request = urllib.request.Request(f"{base_url}/sign-in/", urlencode(fields).encode(), {"Origin": base_url})
    return str(browser.open(request, timeout=60).read().decode())


def test_reported_outcomes_match_balances_despite_database_proxy_and_site_restarts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    if shutil.which("nginx") is None:
        pytest.skip("nginx is not installed")
    database_port, proxy_port = ports.free_ports(2)
    base_url = f"https://localhost:{proxy_port}"
    with scaleout.postgres(database_port) as (database, database_url):
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "bankweb.settings.scaleout")
        monkeypatch.setenv("PAXOS_BANK_DATABASE", database_url)
        sizes = ["--clusters", "2", "--nodes", "3", "--accounts", "60", "--balance", str(BALANCE)]
        with runbank(tmp_path / "bank", *sizes) as bank:
            proxy = scaleout.Nginx(tmp_path, proxy_port, int(bank.base.rpartition(":")[2]))
            proxy.start()
            tls_context = ssl.create_default_context(cafile=str(proxy.certificate))
            try:
                _check_pages_through_proxy(bank, base_url, tls_context)
                until(lambda: "GET /people/" in proxy.access_log.read_text(), "nginx logs the sign-in")
                assert bank.token not in proxy.access_log.read_text()
                customers = [
                    Customer(number, base_url, bank.token, tls_context) for number in range(CUSTOMER_COUNT)
                ]
                for customer in customers:
                    customer.start()

                def wait_for_progress(phase: str) -> None:
                    """Wait until each customer has received five more answers."""
                    goals = [customer.answered_count + 5 for customer in customers]
                    until(
                        lambda: (
                            any(customer.error for customer in customers)
                            or all(c.answered_count >= goal for c, goal in zip(customers, goals, strict=True))
                        ),
                        f"transfers go on {phase}",
                    )
                    assert not [customer.error for customer in customers if customer.error]

                wait_for_progress("at first")
                database.pg_ctl("restart")
                wait_for_progress("after a restart of the database")
                proxy.stop()
                proxy.start()
                wait_for_progress("after a restart of the proxy")
                killed_pid = bank.site_pid()
                assert killed_pid is not None
                os.kill(killed_pid, signal.SIGKILL)
                until(lambda: bank.site_pid() not in (None, killed_pid), "the site is started again")
                wait_for_progress("after a restart of the site")
                for customer in customers:
                    customer.stop_requested.set()
                for customer in customers:
                    customer.join(4 * WAIT_S)
                    assert not customer.is_alive() and customer.error is None
                assert sum(customer.retry_count for customer in customers) > 0, "nothing was interrupted"
                expected_balances = dict.fromkeys(range(1, 61), BALANCE)
                for customer in customers:
                    for account, change in customer.balance_changes.items():
                        expected_balances[account] += change
                status, page = bank.rest("GET", "accounts/?limit=100")
                assert status == 200
                assert {row["id"]: row["balance"] for row in page["results"]} == expected_balances
            finally:
                proxy.stop()


def test_site_refuses_to_start_when_a_deployment_check_fails(tmp_path: Path) -> None:
    pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    environment = {
        **os.environ,
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.scaleout",
        "PAXOS_BANK_DATA": str(tmp_path),
        "PAXOS_BANK_DATABASE": "postgresql:///site",
        "PAXOS_BANK_ORIGINS": "bank.example",
    }
    command = [sys.executable, "manage.py", "runsite"]
    process = subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False, timeout=WAIT_S
    )
    assert process.returncode == 2, "status 2 tells runbank not to restart the site"
    assert "must start with a scheme" in process.stderr


def _check_pages_through_proxy(bank: RunningBank, base_url: str, tls_context: ssl.SSLContext) -> None:
    """Check that static files, forms and the live WebSocket work through the proxy."""
    with urllib.request.urlopen(f"{base_url}/static/css/base.css", timeout=60, context=tls_context) as answer:
        assert answer.status == 200
    browser = urllib.request.build_opener(
        urllib.request.HTTPCookieProcessor(), urllib.request.HTTPSHandler(context=tls_context)
    )
    with browser.open(f"{base_url}/people/?token={bank.token}", timeout=60) as answer:
        assert answer.url == f"{base_url}/people/"
    password = "abc-9-abc"
    fields = {"username": "ann", "usable_password": "true", "password1": password, "password2": password}
    request = urllib.request.Request(
        f"{base_url}/admin/auth/user/add/",
        urlencode({**fields, "is_superuser": "on"}).encode(),
        {"Authorization": f"Token {bank.token}"},
    )
    with urllib.request.urlopen(request, timeout=60, context=tls_context) as answer:
        assert "/change/" in answer.url
    assert "signed in as ann, admin" in sign_in(base_url, tls_context, "ann", password)
    assert first_live_message(base_url, bank.token, tls_context)["type"] == "key"


def test_references_keys_and_bulks_are_found_in_postgresql(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    order, key = {"sender": 1, "receiver": 2, "amount": 1, "reference": 'ä "17" \\'}, {"Idempotency-Key": "k"}
    with scaleout.postgres(ports.free_ports(1)[0]) as (_, database_url):
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "bankweb.settings.scaleout")
        monkeypatch.setenv("PAXOS_BANK_DATABASE", database_url)
        with runbank(tmp_path / "bank", "--clusters", "1", "--nodes", "1", "--accounts", "9") as bank:
            until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "the cluster has a leader")
            for run in (1, 2):
                paid = bank.rest("POST", "transactions/", order, **key)[1]
                assert bank.rest("GET", "transactions/by-key/?key=k")[1] == paid
                bank.rest("POST", "transactions/batch/", [order])
                columns = {"senders": [1], "receivers": [2], "amounts": [1]}
                bulk = bank.rest("POST", "transactions/bulk/", columns, **key)[1]["id"]
                lines = bank.rest("GET", "accounts/2/statement/")[1]["results"]
                expected = [(None, bulk), *[(order["reference"], None)] * 2]
                assert [(line["reference"], line["bulk"]) for line in lines] == expected
                path = f"transactions/?{urlencode({'reference': order['reference'], 'account': 2})}"
                assert len(bank.rest("GET", path)[1]["results"]) == 2 * run
                not_undone = bank.rest("GET", f"{path}&outcome=committed")[1]["results"]
                assert len(not_undone) == 2
                assert bank.rest("POST", "reset/", {"forget_keys": True})[0] == 200

"""The site's own traffic on a real bank: it changes no account, and aborts no user's transfer."""

import os
import signal
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from consensus.client import connect
from consensus.protocol.messages.entries import Condition
from consensus.supervisor import served_bank
from consensus.supervisor.folder import DataFolder
from tests.process.served import RunningBank, runbank, until

pytestmark = pytest.mark.timeout(300)

ACCOUNTS, BALANCE = 300, 10
OPTIONS = f"--clusters 3 --nodes 1 --accounts {ACCOUNTS} --balance {BALANCE} --ambient".split()


def start(bank: RunningBank, path: str, body: object = None) -> str:
    status, answer = bank.rest("POST", path, body)
    assert status < 300, answer
    return f"redistributions/{answer['id']}/"


def finish(bank: RunningBank, path: str, meanwhile: Callable[[], object]) -> None:
    def ended() -> dict | None:
        meanwhile()
        run = bank.rest("GET", path)[1]
        return run if run["ended"] else None

    run = until(ended, "the redistribution has ended")
    assert (run["status"], run["own_traffic"]) == ("done", True), run["reason"]
    assert run["progress"]["moved"] and run["observed"]["throughput_tps"]


def redistribute_and_undo(bank: RunningBank, meanwhile: Callable[[], object] = lambda: None) -> None:
    until(lambda: bank.rest("GET", "ambient/")[1]["committed"] >= 20, "ambient transfers commit")
    path = start(
        bank, "redistributions/", {"traffic": "own", "dry_run": False, "background": True, "quick": True}
    )
    finish(bank, path, meanwhile)
    finish(bank, start(bank, f"{path}rollback/"), meanwhile)


def test_every_account_is_as_new_after_a_redistribution_its_undo_and_a_kill(tmp_path: Path) -> None:
    data_dir = tmp_path / "bank"
    with served_bank.runbank(data_dir, *OPTIONS, environment=os.environ) as (_, child):
        bank = RunningBank(child.pid, DataFolder(data_dir))
        redistribute_and_undo(bank)
        start(bank, "redistributions/", {"traffic": "own", "background": True})
        until(lambda: bank.rest("GET", "map/now/")[1]["source"] == "own", "trial transfers flow")
        for pid in [bank.pid, *bank.children()]:
            with suppress(ProcessLookupError):  # the children end with their supervisor
                os.kill(pid, signal.SIGKILL)
    with runbank(data_dir, *OPTIONS), connect(os.fspath(data_dir)) as client:
        pages = [client.statement(account) for account in range(1, ACCOUNTS + 1)]
        assert {(page.closing_balance, len(page.results), len(page.gaps)) for page in pages} == {
            (BALANCE, 0, 0)
        }
        assert {client.read([account]).values[account] for account in range(1, ACCOUNTS + 1)} == {
            (0, BALANCE)
        }


def test_transfers_that_empty_accounts_and_name_their_versions_all_commit(tmp_path: Path) -> None:
    data_dir, rng = tmp_path / "bank", Random(1)
    balances = dict.fromkeys(range(1, ACCOUNTS + 1), BALANCE)
    versions = dict.fromkeys(balances, 0)

    def pay() -> None:
        for _ in range(5):
            payer = rng.choice([account for account, balance in balances.items() if balance])
            payee, amount = rng.choice([account for account in balances if account != payer]), balances[payer]
            guards = [(account, Condition.VERSION_EQUALS, versions[account]) for account in (payer, payee)]
            result = client.submit([(payer, -amount), (payee, amount)], guards)
            assert (result.outcome, result.reason) == ("committed", None)
            for account, delta in ((payer, -amount), (payee, amount)):
                balances[account] += delta
                versions[account] += 1

    with runbank(data_dir, *OPTIONS) as bank, connect(os.fspath(data_dir)) as client:
        redistribute_and_undo(bank, pay)
        assert client.balances(balances) == balances

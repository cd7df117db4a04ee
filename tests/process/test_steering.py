"""Moving accounts, and adding, filling, draining and rejoining clusters, on a bank of ``runbank``."""

import os
import signal
import subprocess
import sys
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from consensus.client import ClientError, connect
from consensus.client.site_clusters import Clusters
from consensus.verification.checker.history import collect
from tests.process.growing import HUB, checked_load, supervisor_status, wait_until_ready
from tests.process.served import ROOT, runbank, until
from tests.waiting import until_blocking

pytestmark = pytest.mark.timeout(600)

BALANCE = 100


def sizes(clusters, nodes, accounts):
    return f"--clusters {clusters} --nodes {nodes} --accounts {accounts} --balance {BALANCE}".split()


def command(*arguments, lines=""):
    program = (sys.executable, "-c", "from bankweb.program import main; main()", *map(str, arguments))
    done = subprocess.run(program, cwd=ROOT, input=lines, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def persistently(call, *arguments):
    """Repeat a call, as an operator does while the site restarts or a cluster elects."""
    errors = []

    def attempt():
        try:
            return call(*arguments)
        except ClientError as error:
            errors[:] = [error]
            time.sleep(0.2)
            return None

    try:
        return until_blocking(attempt, timeout_s=240)
    except AssertionError as timeout:
        raise timeout from errors[-1]


class Operator:
    """Takes each step. Unless ``victim`` is None, the site or a leader is killed once in it."""

    def __init__(self, bank, data_dir, victim=None):
        self.bank, self.data_dir, self.victim = bank, data_dir, victim
        self.clusters = Clusters(bank.url)
        self.count = len(persistently(self.clusters.states))
        wait_until_ready(bank, self.count)

    def _victim_pid(self, cluster):
        if self.victim == "leader":
            leader = self.bank.rest("GET", "clusters/")[1]["results"][cluster - 1]["leader"]
            return supervisor_status(self.data_dir)["nodes"][str(leader)]["pid"]
        return self.victim and self.bank.site_pid()

    def moves(self, call, *arguments, source):
        pid = self._victim_pid(source)
        begun = call(*arguments)
        if pid:
            os.kill(pid, signal.SIGKILL)
        ended = persistently(self.clusters.wait, begun)
        assert (ended.status, ended.progress.moved) == ("done", len(ended.moves)), ended.reason
        wait_until_ready(self.bank, self.count)
        return ended

    def add(self):
        pid = self._victim_pid(2)
        with ThreadPoolExecutor(1) as thread:
            added = thread.submit(persistently, self.clusters.add, "the key")
            if pid:
                until(lambda: supervisor_status(self.data_dir)["growth"]["step"], "the adding has begun")
                os.kill(pid, signal.SIGKILL)
            self.count += 1
            assert added.result().id == self.count
        wait_until_ready(self.bank, self.count)

    def rejoin(self, cluster):
        pid = self._victim_pid(cluster)
        with ThreadPoolExecutor(1) as thread:
            rejoined = thread.submit(persistently, self.clusters.rejoin, cluster)
            if pid:
                os.kill(pid, signal.SIGKILL)
            assert rejoined.result().state == "active"
        wait_until_ready(self.bank, self.count)

    def until_drained(self, cluster):
        until(lambda: persistently(self.clusters.states)[cluster - 1].state == "drained", "it is drained")


def until_answered(earlier, events):
    begun = {event.id for event in earlier}
    until(lambda: begun <= {event.id for event in events[:] if event.type != "invoke"}, "all have an answer")


def check_statements(data_dir, events, accounts):
    """Each has the transfers that a client was told are committed, and at most the unknown ones besides."""
    told, unknown = defaultdict(dict), set()
    for operation in collect(enumerate(events)).operations:
        if operation.outcome == "info":
            unknown.add(operation.id)
        for account, change in operation.invoke.legs if operation.outcome == "ok" else ():
            if change:  # a read names its accounts too
                told[account][operation.id] = change
    with connect(os.fspath(data_dir)) as client:
        for account in accounts:
            statement, listed = client.statement(account), Counter()
            for line in statement.results:
                listed[line.id] += line.amount
            assert statement.complete and statement.closing_balance == client.balance(account)
            assert {tx: change for tx, change in listed.items() if tx not in unknown} == told[account]


@pytest.mark.parametrize(
    ("victim", "accounts"),
    [(None, 300), *(pytest.param(victim, 3_000, marks=pytest.mark.deep) for victim in ("site", "leader"))],
)
def test_move_add_fill_drain_restart_and_rejoin_under_load(tmp_path, victim, accounts):
    data_dir, options = tmp_path / "bank", sizes(2, 3, accounts)
    with ExitStack() as running:
        operator = Operator(running.enter_context(runbank(data_dir, *options)), data_dir, victim)
        with checked_load(data_dir) as load:
            clusters, events = operator.clusters, load._recorder.events
            operator.moves(clusters.move, [HUB, range(20, accounts // 6)], 2, source=1)
            operator.add()
            filled = operator.moves(clusters.fill, 3, source=2)
            assert {target for _, _, target in filled.moves} == {3}
            assert clusters.states()[2].accounts == pytest.approx(accounts / 3, rel=0.1)
            drained = operator.moves(clusters.drain, 1, source=1)
            assert {source for _, source, _ in drained.moves} == {1}
            operator.until_drained(1)
            assert victim == "leader" or load.unanswered == []

            running.close()
            operator = Operator(running.enter_context(runbank(data_dir, *options)), data_dir, victim)
            clusters = operator.clusters
            operator.until_drained(1)
            until_answered(events[:], events)
            load.unanswered.clear()
            with pytest.raises(ClientError, match="rejoined"):
                clusters.move([HUB], 1)
            operator.rejoin(1)
            operator.moves(clusters.fill, 1, source=2)
            assert clusters.states()[0].accounts == pytest.approx(accounts / 3, rel=0.1)
            assert victim == "leader" or load.unanswered == []
        check_statements(data_dir, events, range(HUB, accounts + 1, accounts // 30))


def pay_from_every_account(client, accounts):
    """Each pays the next, singly and then in a bulk, so all balances end as they began."""
    payers = range(1, accounts + 1)
    payees = [payer % accounts + 1 for payer in payers]
    assert client.transfer_many(payers, payees, [1] * accounts).statuses == ["committed"] * accounts
    for payer, payee in zip(payers, payees, strict=True):
        client.transfer(payer, payee, 1)
    assert client.balances(payers) == dict.fromkeys(payers, BALANCE)


def test_bank_does_without_a_drained_cluster_and_a_restore_ends_the_drain(tmp_path):
    data_dir, accounts = tmp_path / "bank", 90
    with runbank(data_dir, *sizes(3, 1, accounts)) as bank:
        operator = Operator(bank, data_dir)
        clusters = operator.clusters
        output = command("bankshell", "--site", bank.url, lines="move 32 1\ndrain c1\nclusters\n")
        assert "(32, c2, c1)" in output and "31 of 31 accounts moved" in output, output
        assert "c1: drained, 0 accounts\nc2: active, 45 accounts" in output, output

        assert bank.rest("POST", "nodes/1/kill/")[0] == 200
        os.kill(bank.site_pid(), signal.SIGKILL)
        operator.until_drained(1)
        for source in (os.fspath(data_dir), bank.url):
            with connect(source) as client:
                pay_from_every_account(client, accounts)
        for to in (2, 3):
            assert clusters.wait(clusters.move([1, 90], to)).status == "done"
        assert bank.rest("GET", "health/ready/")[0] == 503
        assert bank.rest("POST", "ambient/", {"on": True})[0] == 200
        until(lambda: bank.rest("GET", "ambient/")[1]["committed"] >= 20, "ambient transfers commit")
        assert bank.rest("POST", "ambient/", {"on": False})[0] == 200

        assert bank.rest("POST", "nodes/1/restart/")[0] == 200
        wait_until_ready(bank, 3)
        command("backup", tmp_path / "drained.zip", "--data-dir", data_dir)
        command("restore", tmp_path / "drained.zip", "--data-dir", data_dir)
        until(lambda: clusters.states()[0].state == "active", "the drain has ended")
        wait_until_ready(bank, 3)
        filled = clusters.wait(clusters.fill(1))
        counts = [cluster.accounts for cluster in clusters.states()]
        assert (filled.status, counts[0], sum(counts)) == ("done", len(filled.moves), accounts)
        # The ambient traffic is random. Its groups, of up to half a share, move whole.
        assert counts == pytest.approx([30, 30, 30], abs=15 / 2)
        audit = bank.rest("GET", "audit/")[1]
        assert audit["total"] == audit["expected"] == accounts * BALANCE


@pytest.mark.deep
def test_redistribute_sends_its_trial_transfers_while_a_drained_cluster_is_down(tmp_path):
    with runbank(tmp_path / "bank", *sizes(3, 1, 900)) as bank:
        operator = Operator(bank, tmp_path / "bank")
        operator.moves(operator.clusters.drain, 1, source=1)
        assert bank.rest("POST", "nodes/1/kill/")[0] == 200
        os.kill(bank.site_pid(), signal.SIGKILL)
        operator.until_drained(1)
        status, row = bank.rest(
            "POST", "redistributions/", {"dry_run": False, "traffic": "auto", "background": True}
        )
        assert status == 200, row
        row = until(
            lambda: (now := bank.rest("GET", f"redistributions/{row['id']}/")[1])["ended"] and now, "it ends"
        )
        assert row["status"] == "done", row["reason"]
        assert {target for _, _, target in row["moves"]} == {2, 3}
        assert row["observed"]["cross_shard_pct"] < 15 and row["observed"]["account_imbalance_pct"] <= 3

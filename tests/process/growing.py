"""A bank of ``runbank`` that gains a cluster, and a load on it whose history is checked."""

import asyncio
import json
import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from random import Random
from typing import Any

from consensus.client.bank import BankClient
from consensus.client.rest import NoResponseError, RestApi
from consensus.supervisor import control_socket
from consensus.supervisor.folder import DataFolder
from consensus.verification.checker.history import collect
from consensus.verification.checker.judge import judge
from consensus.verification.nemesis.recorder import Recorder
from tests.process.served import RunningBank, until

ADDING_S = 240.0
HUB = 1
BULK_SIZE = 40


def add_cluster(bank: RunningBank, key: str = "") -> tuple[int, Any]:
    headers = {"Idempotency-Key": key} if key else {}
    response = RestApi(bank.base, bank.token).send("POST", "clusters/", None, headers, timeout_s=ADDING_S)
    return response.status, json.loads(response.data)


def supervisor_status(data_dir: Path) -> dict[str, Any]:
    return asyncio.run(control_socket.ask(DataFolder(data_dir).socket_path, "status"))


def wait_until_ready(bank: RunningBank, clusters: int) -> None:
    """Wait until the site sees that many clusters, each with a leader and with all its nodes voting."""

    def is_ready() -> bool:
        try:
            rows = bank.rest("GET", "clusters/")[1]["results"]
        except NoResponseError:  # the site is starting again
            return False
        roles = {(node["state"], node["role"]) for row in rows for node in row["nodes"]}
        is_led = all(row["leader"] for row in rows)
        return len(rows) == clusters and is_led and roles <= {("up", "leader"), ("up", "follower")}

    until(is_ready, f"{clusters} clusters are ready")


def move(bank: RunningBank, accounts: list[int], to: int) -> None:
    status, row = bank.rest("POST", "redistributions/move/", {"accounts": accounts, "to": to})
    assert status == 200, row
    until(
        lambda: bank.rest("GET", f"redistributions/{row['id']}/")[1]["status"] == "done", "the move is done"
    )
    assert {bank.rest("GET", f"accounts/{account}/")[1]["cluster"] for account in accounts} == {to}


class Load:
    """Single transfers with a hub, bulks and reads, from a client that has the topology of the beginning."""

    def __init__(self, data_dir: Path, site: RunningBank | None) -> None:
        self._folder = DataFolder(data_dir)
        self._site = site
        self.has_begun, self.must_stop = threading.Event(), threading.Event()
        self.unanswered: list[str] = []
        self.bulks = 0

    async def run(self) -> list[str]:
        """Returns the anomalies of the history."""
        topology = self._folder.stored_topology()
        self._accounts = range(1, topology.accounts + 1)
        async with BankClient(topology, self._folder.secret()) as client:
            assert await client.ready(ADDING_S)
            self._recorder = Recorder(client, dict.fromkeys(self._accounts, topology.initial_balance))
            steps = [self._pay, self._pay_with_hub, self._pay_with_hub, self._read, self._pay_in_bulk]
            steps += [self._pay_through_site] if self._site else []
            await asyncio.gather(*(self._repeat(step, Random(seed)) for seed, step in enumerate(steps)))
            for account in self._accounts:
                assert await self._recorder.read([account])
        verdict = judge(collect(enumerate(self._recorder.events)))
        assert verdict.outcomes["ok"] > len(self._accounts)
        return [str(anomaly) for anomaly in verdict.anomalies]

    async def _repeat(self, step: Any, random: Random) -> None:
        while not self.must_stop.is_set():
            await step(random)
            self.has_begun.set()
            await asyncio.sleep(0.06)

    def _note(self, outcome: str, reason: str) -> None:
        if outcome not in ("committed", "aborted"):
            self.unanswered.append(f"{outcome}: {reason}")

    async def _pay(self, random: Random) -> None:
        result = await self._recorder.transfer(*random.sample(self._accounts, 2), 1)
        self._note(result.outcome, result.reason)

    async def _pay_with_hub(self, random: Random) -> None:
        result = await self._recorder.transfer(*random.sample([HUB, random.choice(self._accounts[1:])], 2), 1)
        self._note(result.outcome, result.reason)

    async def _pay_through_site(self, random: Random) -> None:
        (sender, receiver), name = random.sample(self._accounts, 2), f"site-{random.random()}"
        self._recorder.record_transfer_request(name, [(sender, -1), (receiver, 1)], "rest")
        body = {"sender": sender, "receiver": receiver, "amount": 1}
        _, answer = await asyncio.to_thread(self._site.rest, "POST", "transactions/", body)
        assert "outcome" in answer, answer
        self._recorder.record_transfer_answer(name, answer)
        self._note(answer["outcome"], answer["reason"])

    async def _pay_in_bulk(self, random: Random) -> None:
        accounts = random.sample(self._accounts, 2 * BULK_SIZE)
        await self._recorder.transfer_many(accounts[:BULK_SIZE], accounts[BULK_SIZE:], [1] * BULK_SIZE)
        self.bulks += 1
        await asyncio.sleep(0.2)

    async def _read(self, random: Random) -> None:
        if not await self._recorder.read([random.choice(self._accounts)]):
            self.unanswered.append("a read")


@contextmanager
def checked_load(data_dir: Path, site: RunningBank | None = None) -> Iterator[Load]:
    """Run a :class:`Load` on a bank that nobody has used yet. The checker must agree with its answers."""
    load = Load(data_dir, site)
    with ThreadPoolExecutor(1) as thread:
        anomalies: Future[list[str]] = thread.submit(asyncio.run, load.run())
        try:
            until(lambda: load.has_begun.is_set() or anomalies.done(), "the load runs")
            yield load
        finally:
            load.must_stop.set()
        assert anomalies.result() == []

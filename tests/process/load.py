"""Sends transfers in the background, then checks that each acknowledged one happened exactly once."""

import asyncio
import random
import time
from collections import Counter
from contextlib import suppress
from typing import Any, Self

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.operator import Operator
from consensus.client.results import ABORTED, COMMITTED, REFUSED, UNKNOWN, TxResult
from consensus.course.testset.settling import settle
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.supervisor.launcher import LocalBank

SETTLE_S = 40.0
"""The timeout for waits that must succeed. Ordinary runs need only a fraction of it."""


class Load:
    """Keeps transfers in flight on all clusters, until :meth:`stop` is called.

    Args:
        clients: the number of tasks that send transfers, each one transfer at a time.
        deadline_s: how long a client waits for a transfer. None means the topology's deadline, which may be
            shorter than an outage of the whole bank.
    """

    def __init__(
        self, bank: LocalBank, clients: int = 45, seed: int = 1, deadline_s: float | None = None
    ) -> None:
        self.bank = bank
        self.client = BankClient(bank.topology, bank.secret, name="load")
        self.results: list[TxResult] = []
        self.committed: Counter[ClusterId] = Counter()
        self._random = random.Random(seed)
        self._client_count = clients
        self._deadline_s = deadline_s
        self._tasks: list[asyncio.Task[None]] = []
        self._stopping = False
        self._commit_event = asyncio.Event()

    async def __aenter__(self) -> Self:
        await self.client.start()
        clusters = self.bank.topology.clusters
        self._tasks = [
            asyncio.create_task(self._run(clusters[number % len(clusters)].id))
            for number in range(self._client_count)
        ]
        return self

    async def __aexit__(self, *_: object) -> None:
        for task in self._tasks:
            task.cancel()
        for task in self._tasks:
            with suppress(asyncio.CancelledError):
                await task
        await self.client.close()

    async def _run(self, cluster_id: ClusterId) -> None:
        cluster = self.bank.topology.cluster_by_id[cluster_id]
        accounts = range(cluster.first_account, cluster.last_account + 1)
        while not self._stopping:
            await self._pay(cluster_id, *self._random.sample(accounts, 2))

    async def _pay(self, cluster_id: ClusterId, sender: AccountId, receiver: AccountId) -> None:
        amount = self._random.randint(1, 3)
        result = await self.client.transfer(sender, receiver, amount, deadline_s=self._deadline_s)
        self.results.append(result)
        if result.outcome == COMMITTED:
            self.committed[cluster_id] += 1
            self._commit_event.set()

    async def wait_for_commits(self, count: int, clusters: set[ClusterId] | None = None) -> None:
        """Wait until each of ``clusters`` (default: all) has committed ``count`` more transfers."""
        awaited_clusters = set(self.bank.topology.cluster_by_id) if clusters is None else clusters
        target_counts = {cluster: self.committed[cluster] + count for cluster in awaited_clusters}
        deadline = time.monotonic() + SETTLE_S
        while any(self.committed[cluster] < target for cluster, target in target_counts.items()):
            for task in self._tasks:
                if task.done():
                    task.result()  # re-raises the task's exception
            remaining_s = deadline - time.monotonic()
            assert remaining_s > 0, (
                f"no progress to {target_counts}: {dict(self.committed)}; {await self.bank.statuses()}"
            )
            self._commit_event.clear()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._commit_event.wait(), min(remaining_s, 1.0))

    async def stop(self) -> None:
        """Wait until every transfer has its outcome, and every node has applied it.

        A client is answered before the participants learn the decision. The wait for them needs a bank
        that comes to rest, so stop several loads together.
        """
        self._stopping = True
        await asyncio.gather(*self._tasks)
        deadline = time.monotonic() + SETTLE_S
        for index, result in enumerate(self.results):
            while result.outcome == UNKNOWN:
                assert time.monotonic() < deadline, f"{result.id} cannot be resolved"
                resolved = await self.client.resolve(result.id)
                if resolved.final:
                    result = self.results[index] = with_legs(resolved, result)
        topology = self.bank.topology
        answered = {str(result.id) for result in self.results}
        async with AdminClient(topology, self.bank.secret) as admin:
            await settle(admin, topology.clusters, set(topology.nodes), answered, SETTLE_S)

    def expected_accounts(self) -> dict[int, tuple[int, int]]:
        """Balance and version of every account, from the committed transfers alone."""
        initial = self.bank.topology.initial_balance
        rows = dict.fromkeys(range(1, self.bank.topology.accounts + 1), (initial, 0))
        for result in self.results:
            if result.outcome == COMMITTED:
                # The legs are a flat sequence: account, change of balance, account, change of balance.
                for account, delta in zip(result.legs[::2], result.legs[1::2], strict=True):
                    balance, version = rows[account]
                    rows[account] = (balance + delta, version + 1)
        return rows


def with_legs(resolved: TxResult, original: TxResult) -> TxResult:
    """Complete a result from ``resolve`` with the original legs (the accounts and their changes)."""
    return TxResult(
        original.id,
        resolved.outcome,
        resolved.reason,
        original.clusters,
        original.legs,
        resolved.stored,
        epoch=0,
        latency_ms=0.0,
    )


async def verify(load: Load) -> None:
    """Stop the load, and check that every replica reflects exactly the committed transfers."""
    await load.stop()
    bank = load.bank
    assert {result.outcome for result in load.results} <= {COMMITTED, ABORTED, REFUSED}
    log_positions = [
        (position["cluster"], position["slot"], position["index"])
        for result in load.results
        if result.outcome == COMMITTED
        for position in result.positions
    ]
    assert len(set(log_positions)) == len(log_positions), "two transfers got the same position in the log"
    expected = load.expected_accounts()
    total_money = bank.topology.initial_balance * bank.topology.accounts
    assert sum(balance for balance, _ in expected.values()) == total_money
    for cluster in bank.topology.clusters:
        await check_replicas_agree(bank, cluster.members)
        cluster_rows = {
            account: row
            for account, row in expected.items()
            if cluster.first_account <= account <= cluster.last_account
        }
        for node in cluster.members:
            reply = await send_command(bank, node, "accounts", after=0, limit=10_000)
            actual = {account: (balance, version) for account, balance, version, *_ in reply["accounts"]}
            mismatches = {
                account: (actual.get(account), row)
                for account, row in cluster_rows.items()
                if actual.get(account) != row
            }
            assert not mismatches, (
                f"node {node}: actual and expected (balance, version) by account: {mismatches}"
            )
            assert set(actual) == set(cluster_rows)
        read_result = await load.client.read(list(cluster_rows))
        assert read_result.outcome == "ok", read_result.reason
        read_rows = {
            account: (balance, version) for account, (version, balance) in read_result.values.items()
        }
        assert read_rows == cluster_rows


async def check_replicas_agree(bank: LocalBank, members: tuple[NodeId, ...]) -> None:
    """Wait until the nodes have settled, and then check that their state hashes are equal.

    They have settled when one leads, the others follow, and all have applied the same chosen slots.
    """
    deadline = time.monotonic() + SETTLE_S
    while True:
        statuses = await bank.statuses(members)
        slot_pairs = {(status["watermark"], status["applied"]) for status in statuses.values()}
        roles = sorted(str(status["role"]) for status in statuses.values())
        is_caught_up = len(slot_pairs) == 1 and all(watermark == applied for watermark, applied in slot_pairs)
        expected_roles = ["follower"] * (len(members) - 1) + ["leader"]
        if is_caught_up and len(statuses) == len(members) and roles == expected_roles:
            hashes = [await send_command(bank, node, "hash", slot=0) for node in members]
            if len({row["slot"] for row in hashes}) == 1:
                assert len({row["hash"] for row in hashes}) == 1, f"replicas differ: {hashes}"
                return
        assert time.monotonic() < deadline, f"nodes {members} did not settle: {statuses}"
        await asyncio.sleep(0.05)


async def send_command(bank: LocalBank, node: NodeId, name: str, **arguments: Any) -> Any:
    """Send an operator command to a node, and return its reply."""
    address = bank.topology.nodes[node]
    async with Operator(address.host, address.port, bank.secret) as operator:
        return await operator.call(name, **arguments)


async def leader_of(bank: LocalBank, cluster: ClusterId) -> NodeId:
    """Wait until the cluster has exactly one established leader, and return it."""
    deadline = time.monotonic() + SETTLE_S
    while True:
        statuses = await bank.statuses(bank.topology.cluster_by_id[cluster].members)
        leaders = [
            node for node, status in statuses.items() if status["role"] == "leader" and status["established"]
        ]
        if len(leaders) == 1:
            return leaders[0]
        assert time.monotonic() < deadline, f"cluster {cluster} has no leader: {statuses}"
        await asyncio.sleep(0.05)

"""Replays a file's epochs on a running bank: gives its account names ids, pays, and moves accounts."""

import asyncio
import random
import secrets
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any, Final

import numpy as np

from consensus.benchmark.epochs.rows import Rows
from consensus.benchmark.epochs.sorting import shares
from consensus.benchmark.metrics import Latencies, RunMetrics
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.replay.name_book import NameBook
from consensus.benchmark.stream import RETRYABLE_REASONS, retry_pause_s
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.client.results import ABORTED, COMMITTED, STATUS_NAMES
from consensus.protocol.types import ClusterId
from consensus.redistribution.mover import AccountMove, BankResetError, MoveBatch, Mover
from consensus.redistribution.next_epoch.newcomers import UNPLACED
from consensus.redistribution.partitioner.traffic import Ids, Ints
from consensus.redistribution.plans import Placement

STALL_S: Final = 60.0
"""The run fails if no batch of moves ends for this long."""


class OnBank:
    """The running bank on which a file of transfers is replayed, epoch by epoch.

    ``accounts`` has the bank's account id for each account name in the file, or 0 if it has none yet.
    ``sent_s`` is the time spent on sending transfers, without the moves, and ``tally`` counts their outcomes.
    """

    def __init__(
        self, admin: AdminClient, client: BankClient, book: NameBook, rows: Rows, load: BenchOptions
    ) -> None:
        self.tally = RunMetrics()
        self.sent_s = 0.0
        book.require_room(rows.names, admin.topology.accounts)
        self.accounts: Ints = np.array([book.accounts.get(name, 0) for name in rows.names])
        self._admin, self._client, self._book, self._rows, self._load = admin, client, book, rows, load
        self._placement = Placement(admin.topology)
        self._jitter = random.Random(load.seed)
        self._answers: Counter[tuple[ClusterId, ...]] = Counter()
        """The transfers of the present epoch, by the clusters that ran them."""
        self._latencies = Latencies()

    @property
    def clusters(self) -> list[ClusterId]:
        return self._placement.clusters

    async def owners(self) -> Ids:
        """Ask the nodes which cluster owns each account of the file, and return the clusters' indexes.

        The client's shard map is updated with the answers too.
        """
        placement, admin = self._placement, self._admin
        await asyncio.gather(*(placement.read(node, admin.ask_one) for node in admin.topology.nodes))
        for account, _, epoch in placement.rows():
            self._client.directory.update(account, placement.owner(account), epoch)
        return np.where(self.accounts > 0, placement.blocks[self.accounts - 1], UNPLACED).astype(np.int32)

    def spare(self) -> list[Ints]:
        """For each cluster, its accounts that no name from a replayed file has been given yet."""
        blocks = self._placement.blocks.copy()
        blocks[np.fromiter(self._book.accounts.values(), np.int64) - 1] = UNPLACED
        return [np.flatnonzero(blocks == block) + 1 for block in range(len(self.clusters))]

    def open(self, owners: Ids) -> None:
        """Give an unused bank account to each name in the file that has a cluster, but no account yet."""
        new = np.flatnonzero((self.accounts == 0) & (owners != UNPLACED))
        for block, spare in enumerate(self.spare()):
            opened = new[owners[new] == block]
            if len(opened) > len(spare):
                raise OperatorError("someone else has moved the spare accounts during the replay")
            self.accounts[opened] = spare[: len(opened)]
        self._book.add((self._rows.names[vertex], int(self.accounts[vertex])) for vertex in new)

    async def send(self, start: int, end: int) -> dict[str, Any]:
        """Send the file's transfers from index ``start`` up to ``end``, and return the measured figures."""
        pairs, amounts = self.accounts[self._rows.pairs[start:end]], self._rows.amounts[start:end]
        size = self._load.bulk or 1
        offsets = iter(range(0, len(pairs), size))
        send: Callable[[Ints, Ints], Awaitable[None]] = self._send_bulk if self._load.bulk else self._send_one

        async def client() -> None:
            for offset in offsets:
                await send(pairs[offset : offset + size], amounts[offset : offset + size])

        self._answers, self._latencies = Counter(), Latencies()
        committed_before, began_s = self.tally.committed, time.monotonic()
        self.tally.start(began_s - self.sent_s)  # so that the timeline has no gaps
        clients = [asyncio.create_task(client()) for _ in range(self._load.clients)]
        try:
            await asyncio.gather(*clients)
        finally:
            for task in clients:
                task.cancel()
        duration_s, committed = time.monotonic() - began_s, self.tally.committed - committed_before
        self.sent_s += duration_s
        accesses = [
            sum(
                count * (clusters[0], clusters[-1]).count(cluster)
                for clusters, count in self._answers.items()
            )
            for cluster in self.clusters
        ]
        crossed = sum(count for clusters, count in self._answers.items() if len(clusters) > 1)
        return {
            **shares(crossed / max(self._answers.total(), 1), accesses),
            "committed": committed,
            "duration_s": round(duration_s, 5),
            "throughput_tps": round(committed / duration_s, 1),
            "p50_ms": self._latencies.quantile(0.5),
            "p99_ms": self._latencies.quantile(0.99),
        }

    async def move(self, owners: Ids, target: Ids) -> Ids:
        """Move the file's accounts from their clusters in ``owners`` to those in ``target``.

        Returns the cluster of each account afterwards, as the nodes report it.
        """
        moves = [
            AccountMove(
                int(self.accounts[vertex]), self.clusters[owners[vertex]], self.clusters[target[vertex]]
            )
            for vertex in np.flatnonzero(owners != target)
        ]
        if not moves:
            return owners

        async def on_batch(_batch: MoveBatch) -> None:
            stall.reschedule(asyncio.get_running_loop().time() + STALL_S)

        # Beside somebody else's load, a steady latency lets the throttle reach its full speed.
        mover = Mover(
            self._admin.topology, secrets.token_hex(16), moves, self._admin.ask_one, on_batch,
            p99_ms=lambda: 1.0, incarnation=self._client.incarnation, load="ended",
        )  # fmt: skip
        try:
            async with asyncio.timeout(STALL_S) as stall:
                await mover.run()
        except* TimeoutError:
            raise OperatorError(
                f"no account has moved for {STALL_S:g} s: a cluster has no majority"
            ) from None
        except* BankResetError as errors:
            raise errors.exceptions[0] from None
        return await self.owners()

    async def _send_bulk(self, pairs: Ints, amounts: Ints) -> None:
        result = await self._client.transfer_many(pairs[:, 0], pairs[:, 1], amounts)
        if not result.complete:
            raise OperatorError(
                f"the bank did not run all transfers of an epoch: {result.detail or result.reason}"
            )
        homes, destinations = np.zeros((2, len(pairs)), dtype=np.int64)
        for run in result.runs:  # the last run of a transfer counts
            homes[run.rows], destinations[run.rows] = run.result.clusters[0], run.destinations
        shape = (homes.max() + 1, destinations.max() + 1, 256)
        keys = np.ravel_multi_index((homes, destinations, np.frombuffer(result.codes, np.uint8)), shape)
        keys, counts = np.unique(keys, return_counts=True)
        for home, to, code, count in np.column_stack((*np.unravel_index(keys, shape), counts)).tolist():
            clusters = (home,) if home == to else (home, to)
            self._answers[clusters] += count
            self.tally.record_many(STATUS_NAMES[code], count, len(clusters) > 1, result.latency_ms)
        self._latencies.merge({int(result.latency_ms * 1e3): len(pairs)})

    async def _send_one(self, pairs: Ints, amounts: Ints) -> None:
        (payer, payee), amount = pairs[0].tolist(), int(amounts[0])
        began_s = time.monotonic()
        for attempt in range(1, self._load.retries + 2):
            result = await self._client.submit((payer, -amount, payee, amount))
            if result.reason not in RETRYABLE_REASONS or attempt > self._load.retries:
                break
            self.tally.record_retry(result)
            await asyncio.sleep(retry_pause_s(attempt, self._jitter))
        if result.outcome not in (COMMITTED, ABORTED):
            raise OperatorError(
                f"the bank did not run all transfers of an epoch: {result.detail or result.reason}"
            )
        latency_ms = 1e3 * (time.monotonic() - began_s)
        self._answers[result.clusters] += 1
        self.tally.record_transfer(result, latency_ms)
        self._latencies.add(latency_ms)

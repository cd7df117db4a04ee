"""The traffic that a redistribution brings if the bank has too little: transfers inside communities.

The site sends them itself, so they start at once and never outlive it. They leave out the accounts
that somebody has just used by hand. Bulks fill most of the window for a plan, which is fast. All the rest
are single transfers, and only these count for the throughput.
"""

from __future__ import annotations

import asyncio
import math
import secrets
from collections.abc import Iterator
from itertools import islice
from typing import Final

from bankweb.ledger import gateway
from bankweb.ledger.spared import spared
from bankweb.orchestration.bank import topology
from bankweb.redistribution.traffic import GOOD_TRANSFERS_PER_ACCOUNT, gatherer, loads, now_ms
from bankweb.runs.jobs import Jobs
from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED, REFUSED, UNKNOWN

NAME: Final = "the redistribution's own transfers"
CLIENTS: Final = 100
"""Each sends its next transfer when it has an answer, so throughput rises as fewer cross clusters."""
TRADERS_MAX: Final = 12_000
"""In a larger bank only so many accounts trade, or a plan would have to wait for millions of transfers."""
TRANSFERS_PER_TRADER: Final = GOOD_TRANSFERS_PER_ACCOUNT
TRANSFERS_MIN: Final = 3_000
COMMUNITY_SEED: Final = 1
"""That of a benchmark by default, so that its preset ``communities`` has the same ones."""
DURATION_MAX_S: Final = 600.0
BACKOFF_S: Final = 0.2
BULK_SHARE: Final = 0.8
"""A plan is tried on the newest fifth of its window. Bulks would skew it, as they end cluster by cluster."""
CALL_SIZE: Final = 4_000
CALL_DEADLINE_S: Final = 5.0


class OwnLoad:
    def __init__(self) -> None:
        self._jobs = Jobs("own load")
        self._unpaused = asyncio.Event()
        self._counted_from_ms: float | None = None
        self._committed = 0

    @property
    def is_running(self) -> bool:
        """Also while it is paused."""
        return bool(len(self._jobs))

    @property
    def counted_s(self) -> float:
        """The period that :attr:`tps` covers. It begins anew whenever single transfers begin to flow."""
        return 0.0 if self._counted_from_ms is None else (now_ms() - self._counted_from_ms) / 1_000

    @property
    def tps(self) -> float:
        """Committed single transfers per second. The nodes' reports cannot tell them from those in bulks."""
        return round(self._committed / seconds, 1) if (seconds := self.counted_s) else 0.0

    def count_anew(self) -> None:
        self._counted_from_ms, self._committed = now_ms(), 0

    @staticmethod
    def transfers_needed() -> int:
        return max(TRANSFERS_MIN, round(TRANSFERS_PER_TRADER * min(topology().accounts, TRADERS_MAX)))

    def start(self, *, with_bulks: bool = False) -> None:
        if not self.is_running:
            # Shells and programs do not send through the site, but the nodes know their transfers.
            spared().note((gatherer().few_transfers().accounts + 1).tolist())
            loads().begin_own()
            self._counted_from_ms = None
            self._unpaused.set()
            self._jobs.start(self._send(with_bulks))

    def pause(self) -> None:
        """Send no further single transfers. Unlike :meth:`stop`, this does not end the load for others."""
        self._unpaused.clear()

    def resume(self) -> None:
        self.count_anew()
        self._unpaused.set()

    async def stop(self) -> None:
        if self.is_running:
            await self._jobs.close()
            loads().end()

    async def _send(self, with_bulks: bool) -> None:
        client = gateway.client_factory()
        transfers = _transfers(topology().accounts)
        ends_at = asyncio.get_running_loop().time() + DURATION_MAX_S
        await client.start()
        try:
            if with_bulks:
                seen = (await gatherer().window()).count
                await _send_bulks(client, transfers, round(BULK_SHARE * self.transfers_needed()) - seen)
            self.count_anew()
            async with asyncio.TaskGroup() as group:
                for _ in range(CLIENTS):
                    group.create_task(self._send_in_turn(client, transfers, ends_at))
        finally:
            await client.close()

    async def _send_in_turn(self, client: BankClient, transfers: Iterator[list[int]], ends_at: float) -> None:
        now = asyncio.get_running_loop().time
        while now() < ends_at:
            await self._unpaused.wait()
            payer, payee = next(transfers)
            result = await client.submit((payer, -1, payee, 1))
            self._committed += result.outcome == COMMITTED
            if result.outcome in (REFUSED, UNKNOWN):
                await asyncio.sleep(BACKOFF_S)


async def _send_bulks(client: BankClient, transfers: Iterator[list[int]], count: int) -> None:
    """Gives up after a call that is not complete. Single transfers then fill the rest of the window."""
    for sent in range(0, count, CALL_SIZE):
        payers, payees = zip(*islice(transfers, min(CALL_SIZE, count - sent)), strict=True)
        loads().bulks_until_ms = math.inf
        try:
            result = await client.transfer_many(payers, payees, [1] * len(payers), deadline_s=CALL_DEADLINE_S)
        finally:
            loads().bulks_until_ms = now_ms()
        if not result.complete:
            return


def _transfers(accounts: int) -> Iterator[list[int]]:
    from consensus.benchmark.communities import Traffic  # it needs NumPy

    traders = min(accounts, TRADERS_MAX)
    traffic = Traffic("planted", traders, COMMUNITY_SEED)
    # A plan must not be measured with the very transfers that it was made from.
    traffic.reseed(secrets.randbits(32))
    while True:
        pairs = traffic.transfers(1_024).accounts.reshape(-1, 2).astype("int64")
        for payer, payee in (pairs * accounts // traders + 1).tolist():
            if payer not in spared() and payee not in spared():
                yield [payer, payee]

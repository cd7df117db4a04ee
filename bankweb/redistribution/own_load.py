"""The traffic that a redistribution brings if the bank has too little: transfers inside communities.

The site sends them itself, so they start at once and never outlive it. They leave out the accounts
that somebody has just used by hand.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Iterator
from typing import Final

from bankweb.ledger import gateway
from bankweb.ledger.spared import spared
from bankweb.orchestration.bank import topology
from bankweb.redistribution.traffic import GOOD_TRANSFERS_PER_ACCOUNT, gatherer, loads
from bankweb.runs.jobs import Jobs
from consensus.client.bank import BankClient
from consensus.client.results import REFUSED, UNKNOWN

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


class OwnLoad:
    def __init__(self) -> None:
        self._jobs = Jobs("own load")

    @property
    def is_running(self) -> bool:
        return bool(len(self._jobs))

    @staticmethod
    def transfers_needed() -> int:
        return max(TRANSFERS_MIN, round(TRANSFERS_PER_TRADER * min(topology().accounts, TRADERS_MAX)))

    def start(self) -> None:
        if not self.is_running:
            # Shells and programs do not send through the site, but the nodes know their transfers.
            spared().note((gatherer().few_transfers().accounts + 1).tolist())
            loads().begin_own()
            self._jobs.start(_send())

    async def stop(self) -> None:
        if self.is_running:
            await self._jobs.close()
            loads().end()


async def _send() -> None:
    client = gateway.client_factory()
    transfers = _transfers(topology().accounts)
    ends_at = asyncio.get_running_loop().time() + DURATION_MAX_S
    await client.start()
    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(CLIENTS):
                group.create_task(_send_in_turn(client, transfers, ends_at))
    finally:
        await client.close()


async def _send_in_turn(client: BankClient, transfers: Iterator[list[int]], ends_at: float) -> None:
    now = asyncio.get_running_loop().time
    while now() < ends_at:
        payer, payee = next(transfers)
        if payer in spared() or payee in spared():
            continue
        result = await client.submit((payer, -1, payee, 1))
        if result.outcome in (REFUSED, UNKNOWN):
            await asyncio.sleep(BACKOFF_S)


def _transfers(accounts: int) -> Iterator[list[int]]:
    from consensus.benchmark.communities import Traffic  # it needs NumPy

    traders = min(accounts, TRADERS_MAX)
    traffic = Traffic("planted", traders, COMMUNITY_SEED)
    # A plan must not be measured with the very transfers that it was made from.
    traffic.reseed(secrets.randbits(32))
    while True:
        pairs = traffic.transfers(1_024).accounts.reshape(-1, 2).astype("int64")
        yield from (pairs * accounts // traders + 1).tolist()

"""Demonstration traffic, which the site sends for a redistribution if the bank has too little to plan from.

The pages call it *trial transfers*. Accounts trade mostly within fixed groups (communities), so that a plan
has something to find. Some are shared bills, with three or four accounts. The site sends the transfers
itself, so they start at once and end when the site does. They are zero transfers, which take the rounds of a
payment, but change and lock no account.

The traffic pauses while the planner needs the processor, and slows down while the site is overloaded. It
stops while a cluster is down, and if the planner has seen none of it for 20 seconds.
"""

import asyncio
import contextlib
import secrets
from collections.abc import Iterator
from typing import Final

from bankweb.ledger import gateway
from bankweb.ledger.spared import spared
from bankweb.orchestration import births
from bankweb.orchestration.bank import topology
from bankweb.redistribution.traffic import GOOD_TRANSFERS_PER_ACCOUNT, gatherer, loads, now_ms
from bankweb.runs.jobs import Jobs
from consensus.benchmark.parameters import BILL_PCT
from consensus.client.bank import BankClient
from consensus.client.errors import ClientError
from consensus.client.results import COMMITTED, REFUSED, UNKNOWN, TxResult
from consensus.protocol.types import AccountId

NAME: Final = "the redistribution's own transfers"
CLIENTS: Final = 100
"""The number of concurrent clients.

Each sends its next transfer when it has an answer, so the throughput rises as fewer transfers cross clusters.
"""
CLIENTS_MIN: Final = 4
CLIENTS_STEP: Final = 10
PACE_S: Final = 0.25
"""The interval at which the number of clients that send trial transfers is adjusted.

The number of clients is halved if the site is so busy that an adjustment is more than one interval late.
"""
TRADERS_MAX: Final = 12_000
"""The most accounts that take part in the trial transfers.

A plan needs several transfers for each such account, so in a large bank it would otherwise wait for millions.
"""
TRANSFERS_PER_TRADER: Final = GOOD_TRANSFERS_PER_ACCOUNT
TRANSFERS_MIN: Final = 3_000
COMMUNITY_SEED: Final = 1
"""The seed that groups the accounts.

It is the benchmarks' default, so their preset ``communities`` has the same groups.
"""
DURATION_MAX_S: Final = 600.0
BACKOFF_S: Final = 0.2
UNLOCK_SHARE: Final = 1 / 3
"""The fraction of a cross-cluster transfer's latency for which the receiver stays locked afterwards.

In a real payment, the participant unlocks one Paxos round after the client has its answer. Zero transfers
lock nothing, so :class:`ZeroSender` imitates that delay.
"""


class ZeroSender:
    """Sends zero transfers, and delays those that would have waited for a lock if they were payments.

    Zero transfers take no locks. Without this delay, a bank of ninety accounts would seem twice as fast as it
    is.
    """

    def __init__(self, client: BankClient) -> None:
        self._client = client
        self._held: dict[AccountId, asyncio.Event] = {}

    async def send(self, payer: AccountId, *payees: AccountId) -> TxResult:
        client, held, accounts = self._client, self._held, (payer, *payees)
        while release := next((held[account] for account in accounts if account in held), None):
            await release.wait()
        is_across = any(client.owner_of(payer) != client.owner_of(payee) for payee in payees)
        if is_across:
            held |= {account: asyncio.Event() for account in accounts}
        legs = tuple(each for account in accounts for each in (account, 0))
        result = await client.submit(legs, tx_id=client.new_tx_id(ambient=True))
        if is_across:
            self._release(payer)
            delay_s = UNLOCK_SHARE * result.latency_ms / 1_000
            for payee in payees:
                asyncio.get_running_loop().call_later(delay_s, self._release, payee)
        return result

    def _release(self, account: AccountId) -> None:
        self._held.pop(account).set()


class OwnLoad:
    def __init__(self) -> None:
        self._jobs = Jobs("own load")
        self._unpaused = asyncio.Event()
        self._counted_from_ms: float | None = None
        self._committed = 0
        self._clients = self._clients_wanted = 0
        self._accounts = births.last_account()
        """The number of accounts when the load was created.

        It does not follow later openings, because that would change the groups of accounts that trade.
        """

    @property
    def is_running(self) -> bool:
        """Whether the load has started and not stopped. A paused load counts as running."""
        return bool(len(self._jobs))

    @property
    def counted_s(self) -> float:
        """The seconds since the transfers last started or resumed, over which :attr:`tps` is averaged."""
        return 0.0 if self._counted_from_ms is None else (now_ms() - self._counted_from_ms) / 1_000

    @property
    def tps(self) -> float:
        return round(self._committed / seconds, 1) if (seconds := self.counted_s) else 0.0

    def count_anew(self) -> None:
        self._counted_from_ms, self._committed = now_ms(), 0

    @staticmethod
    def transfers_needed() -> int:
        return max(TRANSFERS_MIN, round(TRANSFERS_PER_TRADER * min(births.last_account(), TRADERS_MAX)))

    def start(self) -> None:
        if not self.is_running:
            # Shells and programs do not send through the site, but the nodes know their transfers.
            spared().note((gatherer().few_transfers().accounts + 1).tolist())
            loads().begin_own()
            self._counted_from_ms = None
            self._unpaused.set()
            self._jobs.start(self._send())

    def pause(self) -> None:
        """Send no transfers until :meth:`resume`. Unlike after :meth:`stop`, the load counts as running."""
        self._unpaused.clear()

    def resume(self) -> None:
        self.count_anew()
        self._unpaused.set()

    async def stop(self) -> None:
        if self.is_running:
            await self._jobs.close()
            loads().end()

    async def _send(self) -> None:
        client = gateway.client_factory()
        sender, transfers = ZeroSender(client), _transfers(self._accounts)
        now = asyncio.get_running_loop().time
        ends_at = now() + DURATION_MAX_S
        await client.start()
        try:
            if self._accounts > topology().accounts:
                with contextlib.suppress(ClientError):  # the client then learns of them from refusals
                    await client.count_accounts(self._accounts)
            self.count_anew()
            self._clients, self._clients_wanted = 0, CLIENTS
            async with asyncio.TaskGroup() as group:
                while now() < ends_at:
                    while self._clients < self._clients_wanted:
                        self._clients += 1
                        group.create_task(self._send_in_turn(sender, transfers))
                    due_at = now() + PACE_S
                    await asyncio.sleep(PACE_S)
                    self._clients_wanted = _paced(self._clients_wanted, late_s=now() - due_at)
                self._clients_wanted = 0
        finally:
            await client.close()

    async def _send_in_turn(self, sender: ZeroSender, transfers: Iterator[list[int]]) -> None:
        while self._clients <= self._clients_wanted:
            await self._unpaused.wait()
            result = await sender.send(*next(transfers))
            self._committed += result.outcome == COMMITTED
            if result.outcome in (REFUSED, UNKNOWN):
                await asyncio.sleep(BACKOFF_S)
        self._clients -= 1


def _paced(clients: int, late_s: float) -> int:
    """How many clients to run next: half as many if the event loop is late, otherwise a few more.

    The clients share the site's event loop with the mover and the pages, which must get their turns.
    """
    return min(CLIENTS, max(CLIENTS_MIN, clients // 2) if late_s > PACE_S else clients + CLIENTS_STEP)


def _transfers(accounts: int) -> Iterator[list[int]]:
    from consensus.benchmark.communities import Traffic  # it needs NumPy

    traders = min(accounts, TRADERS_MAX)
    traffic = Traffic("planted", traders, COMMUNITY_SEED)
    # A plan must not be measured with the very transfers that it was made from.
    traffic.reseed(secrets.randbits(32))
    while True:
        for row in traffic.transfers(1_024, BILL_PCT).rows():
            yield [trader * accounts // traders + 1 for trader in row]

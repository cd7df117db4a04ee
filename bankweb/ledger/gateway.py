"""Sends the site's transactions and reads to the bank, using one client per process on Daphne's event loop.

No other module of the site uses ``consensus.client``'s bank client. ``client_factory`` makes it; tests
put a fake there.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

import msgspec
from django.conf import settings

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem, brief, invalid
from consensus.client.bank import BankClient
from consensus.client.errors import ClientError, ClientSaturatedError
from consensus.client.results import COMMITTED, REFUSED, UNKNOWN, ReadValues, TxResult
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, ClusterId, TxId, payer_of

_log = logging.getLogger(__name__)

Legs = tuple[int, ...]
"""Flat: account, delta, account, delta, …"""

BATCH_OUTSTANDING_MAX: Final = 1_000
"""Maximum batch transactions in flight; the client's remaining capacity is for single transactions.

Deadlines start when transactions are sent, and a slow machine would miss them for thousands of
transactions at once.
"""
YIELD_EVERY: Final = 250
"""Transactions of a batch that are handled before other tasks run on the event loop."""
FORGOTTEN: Final = ("session_expired", "session_unknown")
"""Reasons that mean an outcome stays unknown: the bank keeps outcomes only for a limited time."""
_NO_ID: Final = TxId(b"", 0)


def _bank_client() -> BankClient:
    return BankClient(topology(), settings.BANK_SECRET, name="site")


client_factory: Callable[[], Any] = _bank_client


class Reservation:
    """Ids of transactions, kept open at the bank until their answers are stored here.

    A client reports the number below which it has received all outcomes, and the bank deletes those. The
    guard is a number below ``tx_ids`` that is never submitted: while it is open, the bank keeps the outcomes
    of ``tx_ids``. If the site is killed before it has stored one, the next process can request it.
    """

    def __init__(self, client: Any, guard: TxId, tx_ids: list[TxId]) -> None:
        self.tx_ids = tx_ids
        self._client = client
        self._guard: TxId | None = guard

    def release(self) -> None:
        """Let the bank delete the outcomes; call this once the answers are stored."""
        guard, self._guard = self._guard, None
        if guard is not None:
            _drop(self._client, guard)

    def drop(self) -> None:
        """Give up the ids; nothing was or will be submitted under them."""
        self.release()
        for tx_id in self.tx_ids:
            _drop(self._client, tx_id)


def _drop(client: Any, tx_id: TxId) -> None:
    # After a reset, the client no longer has its sessions and their ids.
    with contextlib.suppress(ClientError):
        client.drop_tx_id(tx_id)


class Gateway:
    """Submits and resolves transactions and reads accounts. The client starts on first use."""

    def __init__(self) -> None:
        self._client: Any = None
        self._batch_room = asyncio.Semaphore(BATCH_OUTSTANDING_MAX)

    async def client(self) -> Any:
        """The running client."""
        if self._client is None:
            # There is no await between the check and the assignment, so two callers cannot create two
            # clients.
            self._client = client_factory()
            await self._client.start()
        return self._client

    async def close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            await client.close()

    async def reserve(self, count: int, *, keep: bool = False) -> Reservation:
        """Ids to be stored before anything is submitted under them. ``keep``: see :meth:`submit`."""
        client = await self.client()
        with _problems():
            while True:
                guard = client.new_tx_id(keep=keep)
                tx_ids = [client.new_tx_id(keep=keep) for _ in range(count)]
                if guard.session == tx_ids[0].session:
                    return Reservation(client, guard, tx_ids)
                # A session ended between two of these ids; the next one has room for all.
                Reservation(client, guard, tx_ids).drop()

    async def may_be_stored(self, reservation: Reservation, items: Sequence[Legs], wait_s: float) -> bool:
        """Whether another process could resolve the reserved ids (:meth:`BankClient.wait_open`)."""
        client = await self.client()
        with _problems():
            payers = (payer_of(legs) for legs in items)
            opened: bool = await client.wait_open(reservation.tx_ids[0], payers, timeout_s=wait_s)
            return opened

    async def submit(self, legs: Legs, tx_id: TxId | None = None, *, keep: bool = False) -> TxResult:
        """Run one transaction, under a new id unless one was reserved. ``keep``: nodes record all its steps.

        Raises:
            Problem: 503 when too many are waiting.
        """
        client = await self.client()
        with _problems():
            result: TxResult = await client.submit(legs, tx_id=tx_id, keep=keep)
            return result

    async def submit_ambient(self, legs: Legs) -> TxResult:
        """Run one transaction of the site's own traffic; its id is marked as ambient.

        Raises:
            Problem: 503 when too many are waiting.
        """
        client = await self.client()
        with _problems():
            result: TxResult = await client.submit(legs, tx_id=client.new_tx_id(ambient=True))
            return result

    async def submit_all(self, batch: Sequence[Legs], tx_ids: Sequence[TxId] | None = None) -> list[TxResult]:
        """Run independent transactions and return their results in order.

        A transaction that the client cannot even submit (too many are pending) counts as refused, with the
        empty id.
        """
        client = await self.client()
        results: dict[int, TxResult] = {}
        missing = len(batch)
        finished = asyncio.Event()

        def done(index: int, result: TxResult) -> None:
            nonlocal missing
            results[index] = result
            self._batch_room.release()
            missing -= 1
            if not missing:
                finished.set()

        for index, legs in enumerate(batch):
            await self._batch_room.acquire()
            tx_id = tx_ids[index] if tx_ids is not None else None
            try:
                client.submit_nowait(legs, partial(done, index), tx_id=tx_id)
            except ClientError as error:
                reason = "overloaded" if isinstance(error, ClientSaturatedError) else "unavailable"
                clusters = client.clusters_of(legs)
                done(index, TxResult(tx_id or _NO_ID, REFUSED, reason, clusters, legs, None, 0, 0.0))
            if index % YIELD_EVERY == YIELD_EVERY - 1:
                await asyncio.sleep(0)
        if missing:
            await finished.wait()
        return [results[index] for index in range(len(batch))]

    async def resolve(
        self,
        tx_id: TxId,
        legs: Legs,
        clusters: tuple[ClusterId, ...] = (),
        deadline_s: float | None = None,
    ) -> TxResult:
        """Make a transaction final (:meth:`BankClient.resolve`). Still ``unknown``: the bank cannot say.

        The request names the payer, so that only the present owner of that account can end the transaction:
        another cluster would store an abort, although it may have committed. ``clusters``: the clusters to
        ask if the legs are not known, from the first answer.

        Raises:
            Problem: 503, the site is stopping.
        """
        client = await self.client()
        with _problems():
            if legs:
                result: TxResult = await client.resolve(tx_id, payer=payer_of(legs), deadline_s=deadline_s)
            elif has_moved():
                return TxResult(tx_id, UNKNOWN, "wrong_owner", clusters, legs, None, 0, 0.0)
            else:
                result = await client.resolve(tx_id, cluster=clusters[0], deadline_s=deadline_s)
        touched = result.clusters
        if result.outcome != COMMITTED:
            # A commit names its clusters. Otherwise they are the present owners of the accounts.
            touched = tuple(dict.fromkeys((*touched[:1], *client.clusters_of(legs)))) if legs else clusters
        return msgspec.structs.replace(result, legs=legs or result.legs, clusters=touched)

    async def read(
        self, account: AccountId, level: Level, bound_ms: int, versions: tuple[int, ...]
    ) -> ReadValues:
        """Read one account."""
        client = await self.client()
        with _problems():
            values: ReadValues = await client.read((account,), level, bound_ms=bound_ms, versions=versions)
            return values


class _problems:
    """Converts errors of the client to problems."""

    def __enter__(self) -> None:
        return None

    def __exit__(self, kind: Any, error: BaseException | None, trace: Any) -> None:
        if isinstance(error, ClientSaturatedError):
            raise Problem("overloaded", str(error)) from error
        if isinstance(error, ClientError):
            raise Problem("unavailable", str(error)) from error


def has_moved() -> bool:
    """Whether any account has left its first cluster, by the latest reports of the nodes."""
    return any(view.status.get("epoch") for view in connections().nodes.values())


def incarnation() -> int:
    """The bank's incarnation, by the latest reports of the nodes; 0 before the first report."""
    return max((int(view.status.get("incarnation") or 0) for view in connections().nodes.values()), default=0)


def require_account(account: int, field: str) -> None:
    """Check that an account exists.

    Raises:
        Problem: there is none (400).
    """
    last = topology().accounts
    if not 1 <= account <= last:
        raise invalid(field, f"must be an account 1..{last}, not {brief(account)}")


_gateway: Gateway | None = None


def gateway() -> Gateway:
    """The gateway of this process."""
    global _gateway  # noqa: PLW0603  (one per process, closed by shutdown)
    if _gateway is None:
        _gateway = Gateway()
    return _gateway


async def close() -> None:
    """Close the gateway; the next use opens another."""
    global _gateway
    current, _gateway = _gateway, None
    if current is not None:
        await current.close()

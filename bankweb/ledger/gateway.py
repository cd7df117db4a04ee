"""Sends the site's transactions and reads to the bank, using one client per process on Daphne's event loop.

No other module of the site uses the bank client of ``consensus.client``. ``client_factory`` creates the
client, and tests replace it to supply a fake.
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
"""The legs of a transaction as a flat tuple: account, delta, account, delta, …"""

BATCH_OUTSTANDING_MAX: Final = 1_000
"""Maximum batch transactions in flight; the client's remaining capacity is for single transactions.

A deadline starts when its transaction is sent. If thousands were sent together, a slow machine would miss
their deadlines.
"""
YIELD_EVERY: Final = 250
"""A batch yields to the event loop each time it has handled this many transactions."""
OUTCOME_DELETED_REASONS: Final = ("session_expired", "session_unknown")
"""The reasons returned when the bank no longer has an outcome. The transaction then stays unknown."""
_NO_ID: Final = TxId(b"", 0)


def _bank_client() -> BankClient:
    return BankClient(topology(), settings.BANK_SECRET, name="site")


client_factory: Callable[[], Any] = _bank_client


class Reservation:
    """Reserved transaction ids, whose outcomes the bank keeps until the site has stored them.

    The ids of a session are numbered. The client regularly tells the bank its lowest id that is still open,
    and the bank deletes the outcomes of all lower ids. To delay that, a reservation also holds a *guard*: an
    id below ``tx_ids`` that is never submitted, and so stays open until :meth:`release`. If the site is
    killed before it has stored an outcome, the next process can still request it.
    """

    def __init__(self, client: Any, guard: TxId, tx_ids: list[TxId]) -> None:
        self.tx_ids = tx_ids
        self._client = client
        self._guard: TxId | None = guard

    def release(self) -> None:
        """Let the bank delete the outcomes; call this once the answers are stored."""
        guard, self._guard = self._guard, None
        if guard is not None:
            _drop_tx_id(self._client, guard)

    def drop(self) -> None:
        """Give up the ids; nothing was or will be submitted under them."""
        self.release()
        for tx_id in self.tx_ids:
            _drop_tx_id(self._client, tx_id)


def _drop_tx_id(client: Any, tx_id: TxId) -> None:
    # After a reset, the client no longer has its sessions and their ids.
    with contextlib.suppress(ClientError):
        client.drop_tx_id(tx_id)


class Gateway:
    """Submits and resolves transactions and reads accounts. The client starts on first use."""

    def __init__(self) -> None:
        self._client: Any = None
        self._batch_slots = asyncio.Semaphore(BATCH_OUTSTANDING_MAX)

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
        """Reserve ids, so that they can be stored before their transactions are submitted.

        With ``keep``, the nodes trace every step of these transactions.
        """
        client = await self.client()
        with _as_problems():
            while True:
                guard = client.new_tx_id(keep=keep)
                tx_ids = [client.new_tx_id(keep=keep) for _ in range(count)]
                if guard.session == tx_ids[0].session:
                    return Reservation(client, guard, tx_ids)
                # The client switched to a new session right after it issued the guard. Try again in the new
                # session.
                Reservation(client, guard, tx_ids).drop()

    async def wait_safe_to_store(
        self, reservation: Reservation, items: Sequence[Legs], wait_s: float
    ) -> bool:
        """Whether the reserved ids are safe to store, because another process could look up their outcomes.

        That is true once the payers' clusters have opened the session. Waits up to ``wait_s`` for that (see
        :meth:`BankClient.wait_open`).
        """
        client = await self.client()
        with _as_problems():
            payers = (payer_of(legs) for legs in items)
            opened: bool = await client.wait_open(reservation.tx_ids[0], payers, timeout_s=wait_s)
            return opened

    async def submit(self, legs: Legs, tx_id: TxId | None = None, *, keep: bool = False) -> TxResult:
        """Run one transaction under the reserved ``tx_id``, or under a new id.

        With ``keep``, the nodes trace every step of it.

        Raises:
            Problem: too many transactions are pending (503).
        """
        client = await self.client()
        with _as_problems():
            result: TxResult = await client.submit(legs, tx_id=tx_id, keep=keep)
            return result

    async def submit_ambient(self, legs: Legs) -> TxResult:
        """Run one transaction of the site's background traffic. Its id is marked as ambient.

        Raises:
            Problem: too many transactions are pending (503).
        """
        client = await self.client()
        with _as_problems():
            result: TxResult = await client.submit(legs, tx_id=client.new_tx_id(ambient=True))
            return result

    async def submit_all(self, batch: Sequence[Legs], tx_ids: Sequence[TxId] | None = None) -> list[TxResult]:
        """Run independent transactions and return their results in order.

        A transaction that the client cannot even submit (too many are pending) counts as refused, with the
        empty id.
        """
        client = await self.client()
        results: dict[int, TxResult] = {}
        pending_count = len(batch)
        finished = asyncio.Event()

        def on_result(index: int, result: TxResult) -> None:
            nonlocal pending_count
            results[index] = result
            self._batch_slots.release()
            pending_count -= 1
            if not pending_count:
                finished.set()

        for index, legs in enumerate(batch):
            await self._batch_slots.acquire()
            tx_id = tx_ids[index] if tx_ids is not None else None
            try:
                client.submit_nowait(legs, partial(on_result, index), tx_id=tx_id)
            except ClientError as error:
                reason = "overloaded" if isinstance(error, ClientSaturatedError) else "unavailable"
                clusters = client.clusters_of(legs)
                on_result(index, TxResult(tx_id or _NO_ID, REFUSED, reason, clusters, legs, None, 0, 0.0))
            if index % YIELD_EVERY == YIELD_EVERY - 1:
                await asyncio.sleep(0)
        if pending_count:
            await finished.wait()
        return [results[index] for index in range(len(batch))]

    async def resolve(
        self,
        tx_id: TxId,
        legs: Legs,
        clusters: tuple[ClusterId, ...] = (),
        deadline_s: float | None = None,
    ) -> TxResult:
        """Get the final outcome of a transaction (see :meth:`BankClient.resolve`).

        The result is still ``unknown`` if the bank cannot provide the outcome. The request names the paying
        account, so that only the cluster that now owns that account answers. Any other cluster would find no
        outcome and store an abort, although the transaction may have committed.

        If ``legs`` is empty, the payer is unknown. The request is then sent to the first of ``clusters``,
        which come from the transaction's first answer.

        Raises:
            Problem: the site is stopping (503).
        """
        client = await self.client()
        with _as_problems():
            if legs:
                result: TxResult = await client.resolve(tx_id, payer=payer_of(legs), deadline_s=deadline_s)
            elif has_moved():
                # The payer may have moved since, so ``clusters[0]`` may no longer be the cluster to ask.
                return TxResult(tx_id, UNKNOWN, "wrong_owner", clusters, legs, None, 0, 0.0)
            else:
                result = await client.resolve(tx_id, cluster=clusters[0], deadline_s=deadline_s)
        touched = result.clusters
        if result.outcome != COMMITTED:
            # Only a commit lists its clusters. For other outcomes, use the current owners of the accounts.
            if legs:
                touched = tuple(dict.fromkeys((*touched[:1], *client.clusters_of(legs))))  # no duplicates
            else:
                touched = clusters
        return msgspec.structs.replace(result, legs=legs or result.legs, clusters=touched)

    async def read(
        self, account: AccountId, level: Level, bound_ms: int, versions: tuple[int, ...]
    ) -> ReadValues:
        """Read one account."""
        client = await self.client()
        with _as_problems():
            values: ReadValues = await client.read((account,), level, bound_ms=bound_ms, versions=versions)
            return values


class _as_problems:
    """A context manager that converts errors of the bank client to REST problems."""

    def __enter__(self) -> None:
        return None

    def __exit__(self, error_type: Any, error: BaseException | None, traceback: Any) -> None:
        if isinstance(error, ClientSaturatedError):
            raise Problem("overloaded", str(error)) from error
        if isinstance(error, ClientError):
            raise Problem("unavailable", str(error)) from error


def has_moved() -> bool:
    """Whether any account has ever changed its cluster, according to the nodes' latest reports."""
    return any(view.status.get("epoch") for view in connections().nodes.values())


def incarnation() -> int:
    """The bank's incarnation, which increases with each reset.

    It is taken from the nodes' latest reports, and is 0 before the first report.
    """
    return max((int(view.status.get("incarnation") or 0) for view in connections().nodes.values()), default=0)


def require_account(account: int, field: str) -> None:
    """Check that an account exists.

    Raises:
        Problem: the account does not exist (400).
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

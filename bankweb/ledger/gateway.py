"""Sends the site's transactions and reads to the bank.

Each site process has one bank client (``consensus.client``), which runs on Daphne's event loop. No other
module of the site uses that client. Tests supply a fake client by replacing ``client_factory``.
"""

import asyncio
import contextlib
import datetime
import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import cache, partial
from itertools import batched
from typing import Any, Final

import msgspec
from django.conf import settings

from bankweb.ledger.spared import spared
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import bank_identity
from bankweb.rest.problems import Problem
from consensus.client.bank import BankClient
from consensus.client.errors import (
    ClientError,
    ClientSaturatedError,
    HistoryError,
    ReadError,
    UnknownAccountError,
    UnknownTransactionError,
)
from consensus.client.keyed_sessions import KeyedSessions
from consensus.client.results import COMMITTED, REFUSED, ReadValues, TxResult
from consensus.client.statements.statement import Request, Statement
from consensus.core.bank.origin import Origin
from consensus.protocol.births import Births
from consensus.protocol.messages.client import Level
from consensus.protocol.types import ACCOUNTS_MAX, KEYED_MARK, AccountId, ClusterId, TxId, payer_of

_log = logging.getLogger(__name__)

Legs = tuple[int, ...]
type Conditions = tuple[int, ...]

BATCH_OUTSTANDING_MAX: Final = 1_000
"""Maximum number of transactions from batches that are in flight at one time.

The client's remaining capacity is for single transactions. The limit also protects the batches: each
transaction's deadline starts when it is sent, so a slow machine would miss the deadlines if thousands were
sent together.
"""
LARGE_BATCHES_MAX: Final = 4
"""The most batches of more than :data:`SMALL_BATCH` transactions that run at once. Others wait.

This limits the nodes' memory, since they keep all outcomes of a batch until the site has stored its answer.
"""
SMALL_BATCH: Final = 100
"""A batch of at most this many transactions does not wait behind the large ones."""
YIELD_EVERY: Final = 250
_HISTORY_CODES: Final = {"busy": "overloaded", "reset": "conflict", "unbalanced": "conflict"}
_NO_ID: Final = TxId(b"", 0)


def _create_bank_client() -> BankClient:
    client = BankClient(topology(), settings.BANK_SECRET, name="site")
    client.identity = connections().identity
    client.dispatcher.bulks.prefix = KEYED_MARK
    return client


client_factory: Callable[[], BankClient] = _create_bank_client


class Reservation:
    """Reserved transaction ids, whose outcomes the bank holds until the site has stored them.

    An id consists of a client session and a number within that session. The client regularly reports its
    lowest unfinished id to the bank, and the bank deletes the outcomes of all lower ids.

    To delay that deletion, a reservation also holds a *guard*, which is an id below ``tx_ids``. The guard is
    never submitted, so it stays unfinished until :meth:`release` is called. If the site is killed before it
    has stored an outcome, the next site process can therefore still request that outcome.
    """

    def __init__(self, client: BankClient, guard: TxId | None, tx_ids: list[TxId]) -> None:
        self.tx_ids = tx_ids
        self._client = client
        self._guard = guard

    def release(self) -> None:
        """Let the bank delete the outcomes; call this once the site has stored them."""
        guard, self._guard = self._guard, None
        if guard is not None:
            _drop_tx_id(self._client, guard)

    def drop(self) -> None:
        """Give up the reserved transaction ids. Call this only if none of them was or will be submitted."""
        self.release()
        for tx_id in self.tx_ids:
            _drop_tx_id(self._client, tx_id)


def _drop_tx_id(client: BankClient, tx_id: TxId) -> None:
    # After a reset of the bank, the client has forgotten its old sessions, so dropping their ids fails.
    with contextlib.suppress(ClientError):
        client.drop_tx_id(tx_id)


class Gateway:
    """Submits transactions, requests their outcomes, and reads accounts.

    The bank client starts on first use.
    """

    def __init__(self) -> None:
        self._client: BankClient | None = None
        self.origins: dict[ClusterId, tuple[int, str, Origin]] = {}
        """A cache for :mod:`.undone`.

        For each cluster: the incarnation and the bank's identity when it was asked, and its origin.
        """
        self.list_read_in = (0, "")
        """The incarnation and the bank's identity when :mod:`.undone` last reloaded the clusters.

        That module reloads the list of clusters only once for each such pair.
        """
        self._outstanding_items = 0
        self._item_answered = asyncio.Event()
        self._turn_of_batches = asyncio.Lock()
        self._large_batches = asyncio.Semaphore(LARGE_BATCHES_MAX)

    async def client(self) -> BankClient:
        if self._client is None:
            self._client = client_factory()
            self._client.guard_outcomes()
            await self._client.start()
        return self._client

    @property
    def incarnation(self) -> int:
        """The incarnation in which the client works; 0 before its first contact with a node."""
        return 0 if self._client is None else self._client.incarnation

    def owner_of(self, account: AccountId) -> ClusterId | None:
        """The cluster that owns ``account``, as far as the client knows.

        The client learns of a move only when it next uses the account.
        """
        return None if self._client is None else self._client.owner_of(account)

    def clusters_of(self, legs: Legs) -> tuple[ClusterId, ...]:
        """The owners of the accounts in ``legs`` as far as the client knows, the coordinator first."""
        return () if self._client is None else self._client.clusters_of(legs)

    @property
    def last_account(self) -> AccountId:
        """The highest account that the client knows to exist."""
        return topology().accounts if self._client is None else self._client.last_account

    async def count_accounts(self, at_least: AccountId) -> AccountId:
        """Count the bank's accounts, as far as needed to tell whether there are ``at_least`` that many.

        A result below ``at_least`` is exact. Any other may be less than the true number. Raises a Problem if
        no cluster can tell.
        """
        if at_least <= self.last_account:
            return self.last_account
        client = await self.client()
        with _ErrorsAsProblems():
            return await client.count_accounts(min(at_least, ACCOUNTS_MAX))

    @property
    def births(self) -> Births:
        return () if self._client is None else self._client.directory.births

    async def close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            await client.close()

    async def reserve(self, count: int, *, keep: bool = False, mark: bytes = b"") -> Reservation:
        """Reserve ids, so that they can be stored before their transactions are submitted."""
        client = await self.client()
        if not count:
            return Reservation(client, None, [])
        with _ErrorsAsProblems():
            while True:
                guard = client.new_tx_id(keep=keep, mark=mark)
                tx_ids = [client.new_tx_id(keep=keep, mark=mark) for _ in range(count)]
                if guard.session == tx_ids[-1].session:
                    return Reservation(client, guard, tx_ids)
                # The client has switched to a new session, whose outcomes this guard would not hold. Try
                # again in that session.
                Reservation(client, guard, tx_ids).drop()

    async def wait_safe_to_store(
        self, reservation: Reservation, payers: Collection[AccountId], wait_s: float
    ) -> bool:
        """Wait up to ``wait_s`` until the reserved ids are safe to store, and return whether they are.

        The ids are safe to store once another process could look up their outcomes. That is the case when the
        cluster of every payer has opened the session of the ids (see :meth:`BankClient.wait_open`).
        """
        client = await self.client()
        with _ErrorsAsProblems():
            return await client.wait_open(reservation.tx_ids[0], payers, timeout_s=wait_s)

    async def keyed_sessions(self, cluster: ClusterId) -> KeyedSessions | None:
        """Ask the leader of ``cluster`` for the sessions in which sites have paid under Idempotency-Keys.

        Returns None if the leader does not answer. This does not start the bank client, because opening its
        session would write to the logs of a bank that nobody has used yet.
        """
        return await (self._client or client_factory()).keyed_sessions(cluster)

    async def submit(
        self, legs: Legs, tx_id: TxId | None = None, conditions: Conditions = (), *, keep: bool = False
    ) -> TxResult:
        """Run one transaction under the reserved ``tx_id``, or under a new id."""
        if len(legs) > 2:  # an opening uses no account
            spared().note(legs[::2])
        client = await self.client()
        with _ErrorsAsProblems():
            return await client.submit(legs, conditions, tx_id=tx_id, keep=keep)

    async def submit_ambient(self, legs: Legs) -> TxResult:
        """Run one zero transfer of the ambient traffic."""
        client = await self.client()
        with _ErrorsAsProblems():
            return await client.submit(legs, tx_id=client.new_tx_id(ambient=True))

    async def submit_all(
        self, batch: Sequence[tuple[Legs, Conditions]], tx_ids: Sequence[TxId]
    ) -> list[TxResult]:
        """Run independent transactions and return their results in order.

        If the client cannot submit a transaction, for example because too many are pending, the result is
        ``refused``. Without ``tx_ids``, such a result has an empty id.
        """
        client = await self.client()
        results: dict[int, TxResult] = {}
        began_in, all_answered = client.incarnation, asyncio.Event()

        def on_result(index: int, result: TxResult) -> None:
            results[index] = result
            self._outstanding_items -= 1
            self._item_answered.set()
            if len(results) == len(batch):
                all_answered.set()

        def submit(index: int) -> None:
            (legs, conditions), tx_id = batch[index], tx_ids[index] if tx_ids else None
            self._outstanding_items += 1
            try:
                if began_in and client.incarnation != began_in:  # a batch is stored under one incarnation
                    raise ClientError("the bank was reset or restored")
                client.submit_nowait(legs, partial(on_result, index), conditions, tx_id=tx_id)
            except ClientError as error:
                reason = "overloaded" if isinstance(error, ClientSaturatedError) else "unavailable"
                clusters = client.clusters_of(legs)
                on_result(index, TxResult(tx_id or _NO_ID, REFUSED, reason, clusters, legs, None, 0, 0.0))

        async with self._large_batches if len(batch) > SMALL_BATCH else contextlib.nullcontext():
            # Batches that took turns item by item would send a message for each item.
            for piece in batched(range(len(batch)), min(YIELD_EVERY, BATCH_OUTSTANDING_MAX), strict=False):
                async with self._turn_of_batches:
                    while self._outstanding_items + len(piece) > BATCH_OUTSTANDING_MAX:
                        self._item_answered.clear()
                        await self._item_answered.wait()
                    for index in piece:
                        submit(index)
                await asyncio.sleep(0)
        await all_answered.wait()
        return [results[index] for index in range(len(batch))]

    async def resolve(
        self,
        tx_id: TxId,
        legs: Legs,
        clusters: tuple[ClusterId, ...] = (),
        deadline_s: float | None = None,
        payer: AccountId = 0,
    ) -> TxResult:
        """Get the final outcome of a transaction (see :meth:`BankClient.resolve`).

        The result is still ``unknown`` if the bank cannot provide the outcome. Without ``legs`` or ``payer``,
        the request goes to the first of ``clusters``, which come from the transaction's first answer.
        """
        client = await self.client()
        with _ErrorsAsProblems():
            if legs or payer:
                ask = partial(client.resolve, tx_id, deadline_s=deadline_s)
                try:
                    result = await ask(payer=payer or payer_of(legs))
                except UnknownTransactionError:  # a reset has taken the payer away, so the opener answers
                    result = await ask(payer=topology().accounts)
            else:
                result = await client.resolve(tx_id, cluster=clusters[0], deadline_s=deadline_s)
        involved_clusters = result.clusters
        if result.outcome != COMMITTED:
            # Only a commit lists its clusters. For other outcomes, use the current owners of the accounts.
            if legs:
                coordinator_first = (*result.clusters[:1], *client.clusters_of(legs))
                involved_clusters = tuple(dict.fromkeys(coordinator_first))
            else:
                involved_clusters = clusters
        return msgspec.structs.replace(result, legs=legs or result.legs, clusters=involved_clusters)

    def release_resolved(self, tx_ids: Iterable[TxId]) -> None:
        """Let the bank delete outcomes that were unknown; call this once the site has stored them."""
        if self._client is not None:
            for tx_id in tx_ids:
                self._client.release_resolved(tx_id)

    async def read(
        self, account: AccountId, level: Level, bound_ms: int, versions: tuple[int, ...]
    ) -> ReadValues:
        client = await self.client()
        with _ErrorsAsProblems():
            return await client.read((account,), level, bound_ms=bound_ms, versions=versions)

    async def balances(self, accounts: list[AccountId], level: Level) -> dict[AccountId, int]:
        client = await self.client()
        with _ErrorsAsProblems():
            return await client.balances(accounts, level)

    async def statement(
        self,
        account: AccountId,
        limit: int,
        since: datetime.date | None = None,
        until: datetime.date | None = None,
        cursor: str | None = None,
        *,
        whole_bulks: bool = False,
    ) -> Statement:
        try:
            request = Request.checked(account, since, until, limit, cursor)
        except ValueError as error:  # its text begins with the argument's name
            raise Problem("invalid", str(error), str(error).partition(":")[0]) from error
        client = await self.client()
        with _ErrorsAsProblems():
            return await client.statement_for(request._replace(whole_bulks=whole_bulks))


async def mapped[T](function: Callable[..., T], *columns: Sequence[Any]) -> list[T]:
    """Like ``map``, but lets other tasks run in between, which the 10,000 items of a batch would stall."""
    if len(columns[0]) <= YIELD_EVERY:
        return list(map(function, *columns))
    results: list[T] = []
    for start in range(0, len(columns[0]), YIELD_EVERY):
        results += map(function, *(column[start : start + YIELD_EVERY] for column in columns))
        await asyncio.sleep(0)
    return results


class _ErrorsAsProblems:
    """A context manager that turns the errors of the bank's client into Problems.

    It is a class because ``contextmanager`` is slower, and each payment passes here three times.
    """

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, ClientError):
            raise _problem_for(error) from error


def _problem_for(error: ClientError) -> Problem:
    match error:
        case ClientSaturatedError():
            return Problem("overloaded", str(error), extra={"reason": "overloaded"})
        case UnknownAccountError():
            return Problem("not_found", str(error), "account")
        case ReadError():
            return Problem("refused", error.cause, extra={"reason": error.values.reason or "unavailable"})
        case HistoryError():
            return Problem(_HISTORY_CODES[error.reason], str(error), extra={"reason": error.reason})
    return Problem("unavailable", str(error))


def has_any_account_moved() -> bool:
    """Whether any account may be outside its initial cluster.

    That is also so if a cluster has retired: after a reset, its heir has its accounts without a migration.
    """
    return bool(topology().retired) or any(view.status.get("epoch") for view in connections().nodes.values())


def incarnation() -> int:
    """The bank's incarnation; 0 before the first contact with a node.

    The site hears of it from the bank client and from the nodes' reports. Either may be first after a reset,
    so the higher number counts.
    """
    return max(gateway().incarnation, connections().incarnation)


def identity() -> str:
    """The bank's identity; "" before the first contact, and while it has none."""
    return bank_identity() or ""


@cache
def gateway() -> Gateway:
    return Gateway()


async def close() -> None:
    if gateway.cache_info().currsize:
        closing = gateway()
        gateway.cache_clear()
        await closing.close()

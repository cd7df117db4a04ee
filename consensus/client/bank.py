"""The client of a bank. It runs on the event loop, without a task per transaction."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Iterable, Sequence
from datetime import date
from functools import partial
from typing import Any, Final, Self, TypeVar

from msgspec.structs import replace

from consensus.client import checks
from consensus.client.arguments import (
    check_flat,
    check_integer,
    check_level,
    check_seconds,
    check_tx_id,
    flatten,
    plain,
)
from consensus.client.bulks import Bulks, Save
from consensus.client.cluster_channel import ClusterChannel
from consensus.client.connection import BankIdentity, NodeLink
from consensus.client.errors import (
    ClientError,
    ClientSaturatedError,
    CrossClusterError,
    ReadError,
    UnknownAccountError,
    UnknownTransactionError,
)
from consensus.client.operator import Operator
from consensus.client.outage import SECRET_REFUSED
from consensus.client.reads import BOUND_MS_DEFAULT, WAIT_SHARE, PendingRead, Reads
from consensus.client.resolves import PendingResolve, Resolves
from consensus.client.results import (
    NO_MAJORITY,
    REFUSED,
    UNKNOWN,
    WRONG_SECRET,
    BulkResult,
    ReadValues,
    TxResult,
    from_outcome,
    located,
    refusal_name,
)
from consensus.client.routing import Directory
from consensus.client.session import OnDone, Pending, Session, Sessions, Unsettled
from consensus.client.statement import Request, Statement
from consensus.net.releases import is_mismatch
from consensus.protocol.messages.client import (
    Leads,
    Level,
    Open,
    Opened,
    ReadItem,
    ReadRefused,
    ReadReplies,
    Refusal,
    Refused,
    Replies,
)
from consensus.protocol.messages.control import Place, Role, Welcome
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Node, Topology
from consensus.protocol.types import (
    KEPT_PREFIX,
    ZERO_PREFIX,
    AccountId,
    ClusterId,
    NodeId,
    SessionId,
    TxId,
    payer_of,
    transfer_legs,
)

T = TypeVar("T")

TICK_S: Final = 0.05
OUTSTANDING_MAX: Final = 16_384
"""A client with this many pending transactions, over all its sessions, starts no further session.

The count is checked only then, so the sessions in use can still fill up (see ``session.SPAN_MAX``).
"""
SESSIONS_KEPT_MAX: Final = 16
"""Maximum number of earlier sessions kept so that their unknown outcomes can still be resolved."""
READ_ACCOUNTS_MAX: Final = 1_000
READS_AT_ONCE: Final = 8
"""How many full reads ``balances`` has in flight. With many more, a node would fall behind on its heartbeats,
and the client would resend reads that merely wait for their turn."""
_WAIT_S_MAX: Final = 3_600.0
WRONG_OWNER: Final = refusal_name(Refusal.WRONG_OWNER)

_log = logging.getLogger(__name__)


def age_now_us() -> int:
    """The wall clock in µs. A transaction's ``age_us`` is this timestamp, taken at its first attempt."""
    return time.time_ns() // 1_000


class BankClient:
    """A client for the whole bank. Use it on one event loop; :mod:`consensus.client.sync` is for threads.

    A client from :func:`consensus.client.connect` raises an exception if a transaction does not commit. If
    you call the constructor yourself, the default is to return every outcome as a result instead. That suits
    programs that count outcomes::

        async with BankClient(topology, secret) as bank:
            result = await bank.transfer(1001, 1002, 5)
            print(result.outcome, result.positions)

    Any number of tasks may share a client. Requests made in the same event-loop iteration are batched.

    Ordinary transactions use one session. The client starts another when an outcome has stayed unknown for
    too many numbers, when a cluster has forgotten the session, and when the bank was reset.

    Args:
        topology: the bank's configuration: clusters, addresses, account ranges and the default deadline.
        secret: the cluster secret; nodes refuse connections without it.
        name: the client's name in the nodes' logs.
        raises: raise an exception for a transaction that did not commit and for a read without an answer.
    """

    accounts_per_read = READ_ACCOUNTS_MAX
    """The number of accounts that :meth:`balances` puts into one read."""

    def __init__(
        self, topology: Topology, secret: str, *, name: str = "client", raises: bool = False
    ) -> None:
        self.topology = topology
        self.directory = Directory(topology)
        self.incarnation = 0
        """A counter that the bank increases each time it is reset; 0 until a node has sent it."""
        self.interrupted: BulkResult | None = None
        """The result so far of the latest :meth:`transfer_many` that was cancelled."""
        self._secret = secret
        self._name = name
        self._raises = raises
        self._loop: asyncio.AbstractEventLoop | None = None
        self.identity = BankIdentity()
        self._bank = ""
        """The identity of the bank to which the sessions and ``incarnation`` belong."""
        self._links: dict[NodeId, NodeLink] = {}
        self._new_addresses: dict[NodeId, Place] = {}
        """Current addresses of replaced nodes."""
        self._channels: dict[ClusterId, ClusterChannel] = {
            cluster.id: ClusterChannel(cluster, self) for cluster in topology.clusters
        }
        self._channel_by_node = {node: self._channels[c.id] for c in topology.clusters for node in c.members}
        self._reads = Reads(self, self._channels)
        self._resolves = Resolves(self, self._channels)
        self._sessions = Sessions()
        self._bulks = Bulks(self, self._channels, self._sessions, self._resolves)
        self._rerouting = self._bulks.rerouting
        self._eager_clusters: set[ClusterId] = set()
        """The clusters that are asked to open each new session ahead of its first transaction."""
        self._readiness_changed = asyncio.Event()
        """Set when a session opens, a connection comes up or the secret is refused, to wake up waiters."""
        self._timer: asyncio.TimerHandle | None = None
        self._running = False
        self._deadline_s = topology.timings.client_deadline_ms / 1e3

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def start(self, clusters: Iterable[ClusterId] | None = None) -> None:
        """Start connecting, and return immediately.

        You can submit transactions right away: each waits for a connection until its deadline.

        Args:
            clusters: the clusters in which to open the session now; the default is all clusters. The client
                connects to any other cluster when it first needs it.
        """
        self._loop = asyncio.get_running_loop()
        self._running = True
        self._rerouting.start()
        self._eager_clusters = set(self._channels if clusters is None else clusters)
        for cluster in self._eager_clusters:
            self._channels[cluster].open_session(self._sessions.current)
        self._timer = self._loop.call_later(TICK_S, self._tick)

    async def ready(self, timeout_s: float = 10.0) -> bool:
        """Wait until the client has a session in every cluster that was passed to :meth:`start`.

        Returns False after ``timeout_s``, or when the bank refuses the secret (:attr:`secret_refused`).
        """
        return await self._wait_until(
            lambda: self._eager_clusters <= self._sessions.current.opened, timeout_s
        )

    async def reachable(self, timeout_s: float = 10.0) -> bool:
        """Wait until a node answers. Returns False after ``timeout_s``, or if the secret is refused."""
        return await self._wait_until(lambda: any(link.up for link in self._links.values()), timeout_s)

    async def wait_for_incarnation(self, at_least: int, timeout_s: float | None = None) -> bool:
        """Wait until a node of that incarnation, or a later one, has answered. False after ``timeout_s``."""
        return await self._wait_until(lambda: self.incarnation >= at_least, self._timeout_s(timeout_s))

    async def wait_open(
        self, tx_id: TxId | str, payers: Iterable[AccountId], *, timeout_s: float | None = None
    ) -> bool:
        """Wait until the clusters that own ``payers`` have opened the session that ``tx_id`` belongs to.

        A cluster can resolve a transaction only if it has opened the transaction's session. This matters if
        you reserve an id with :meth:`new_tx_id` and store it, so that another process can :meth:`resolve` it
        later. In that case, call this method before you store the id.

        Returns False if the secret is refused, or after ``timeout_s`` (None for the topology's deadline).

        Raises:
            ClientError: ``tx_id`` is not an unused id of this client.
        """
        session, _ = self._sessions.find_reserved(check_tx_id(tx_id))
        if len(session.opened) == len(self._channels):
            return True  # every cluster has opened the session
        payers = flatten(payers, 1, "payers")

        def ask_unopened() -> set[ClusterId]:  # a payer may turn out to have moved
            unopened = {owner for payer in payers if (owner := self.owner_of(payer))} - session.opened
            for cluster in unopened:
                self._channels[cluster].open_session(session)
            return unopened

        self._rerouting.ask(payers)
        with self._rerouting.watching(ask_unopened, payers):
            return await self._wait_until(
                lambda: not ask_unopened(), self._deadline_s if timeout_s is None else timeout_s
            )

    async def _wait_until(self, is_done: Callable[[], bool], timeout_s: float) -> bool:
        try:
            async with asyncio.timeout(check_seconds(timeout_s, "timeout_s")):
                while not is_done():
                    if self.secret_refused:
                        return False
                    self._readiness_changed.clear()
                    await self._readiness_changed.wait()
        except TimeoutError:
            return False
        return True

    async def close(self) -> None:
        """Close the connections.

        A pending transaction gets the outcome ``unknown``, or ``refused`` if it was never sent.
        """
        self._running = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._resolves.reset()
        self._reads.reset()
        self._bulks.release_outcomes()
        for session in self._sessions.all():
            for pending in list(session.pending.values()):
                self.give_up(pending)
        links = list(self._links.values())
        self._links.clear()
        await asyncio.gather(self._rerouting.close(), *(link.close() for link in links))

    @property
    def leaders(self) -> dict[ClusterId, NodeId]:
        """The last known leader of each cluster, or 0 if it is unknown."""
        return {cluster: channel.leadership.leader for cluster, channel in self._channels.items()}

    @property
    def failures(self) -> dict[NodeId, str]:
        """For each disconnected node that the client has tried to reach: why the last attempt failed."""
        links = self._links.values()
        return {link.node.id: link.failure for link in links if link.failure and not link.up}

    # --- transactions -----------------------------------------------------

    async def transfer(
        self,
        sender: AccountId,
        receiver: AccountId,
        amount: int,
        *,
        deadline_s: float | None = None,
        tx_id: TxId | str | None = None,
        reference: str | None = None,
    ) -> TxResult:
        """Move ``amount`` from ``sender`` to ``receiver``. The other arguments are those of :meth:`submit`.

        Raises:
            TransferError: ``amount`` is below 1, or the accounts are the same. Nothing was sent. This is a
                subclass of ValueError. It is not raised for an account that does not exist: such a transfer
                aborts, or raises UnknownAccountError if the client has ``raises=True``.
            ClientSaturatedError, ClientError, TransactionError: see :meth:`submit`.
        """
        legs = transfer_legs(plain(sender), plain(receiver), plain(amount))
        return await self.submit(legs, deadline_s=deadline_s, tx_id=tx_id, reference=reference)

    async def transfer_many(
        self,
        senders: Iterable[AccountId],
        receivers: Iterable[AccountId],
        amounts: Iterable[int],
        *,
        deadline_s: float | None = None,
        save: Save | None = None,
        resume: bytes | None = None,
        keep: bool = False,
    ) -> BulkResult:
        """Run many transfers, given as lists or arrays. Each commits or aborts by itself, exactly once.

        Transfers with the same sender and receiver run in the order given. docs/protocol/bulks.md says which
        others do.

        Args:
            deadline_s: limits the whole call. Without it, the call lasts as long as the bank makes progress.
            save: called with the call's progress before each step and at the end, to store it durably. It
                may be a coroutine function.
            resume: the latest progress of a call with the same transfers, which must have ended. Only what
                that call did not run is run now, and nothing if the progress has been resumed before, or if
                the bank was reset or restored since, or in another bank.
            keep: make the nodes trace every bulk.

        Raises:
            ValueError: an argument is malformed; nothing was sent. For one bad value it is a TransferError.
            IncompleteError: a transfer was not run or has no known outcome, and ``raises`` is true.
            CancelledError: with the result so far as ``error.result``, which is also in :attr:`interrupted`.
        """
        from consensus.client.bulk_call import Call, check_transfers  # loads NumPy

        transfers = check_transfers(senders, receivers, amounts)
        self.require_running()
        result = await Call(self._bulks, transfers, resume, deadline_s, save, keep).run()
        return checks.require_complete(result) if self._raises else result

    async def resolve_many(self, progress: bytes, *, deadline_s: float | None = None) -> BulkResult:
        """What the bank now holds of a :meth:`transfer_many` of any client. Runs nothing new."""
        from consensus.client.bulk_call import Call

        self.require_running()
        return await Call(self._bulks, None, progress, deadline_s).run()

    async def submit(
        self,
        legs: Sequence[int] | Sequence[Sequence[int]],
        conditions: Sequence[int] | Sequence[Sequence[int]] = (),
        *,
        deadline_s: float | None = None,
        tx_id: TxId | str | None = None,
        age_us: int = 0,
        keep: bool = False,
        reference: str | None = None,
    ) -> TxResult:
        """Run a transaction of 2–16 legs, over any number of clusters, and return its outcome.

        Args:
            legs: ``[(account, delta), …]``, or the same values as a flat sequence.
            conditions: requirements such as a minimum balance; the transaction aborts unless they hold. Pass
                ``[(account, kind, value), …]``, or the same values as a flat sequence.
            deadline_s: seconds until the client gives up; None for the topology's default deadline.
            tx_id: an id from :meth:`new_tx_id`; None for a fresh one. If you pass an id to a client with
                ``raises=True``, :meth:`resolve` finds the outcome even if this call is cancelled.
            age_us: the timestamp of the first attempt, if this is a retry; see :meth:`submit_nowait`.
            keep: make the nodes trace every step of this transaction; normally they trace only a sample of
                the transactions. Ignored if ``tx_id`` is given.
            reference: your own text of up to 140 characters, for statements and searches. A site stores it,
                so a client that is not connected by URL raises ValueError.

        Raises:
            ValueError: a value is not an integer within ±2**62, or there are no legs or too many.
            ClientSaturatedError: too many transactions are pending already.
            ClientError: ``tx_id`` is not an unused id of this client.
            UnknownAccountError, AbortedError, RefusedError, OutcomeUnknownError, SecretError: the transaction
                did not commit. Raised only if the client has ``raises=True``.
        """
        flat_legs = flatten(legs, 2, "legs")
        flat_conditions = flatten(conditions, 3, "conditions")
        if not flat_legs:
            raise ValueError("legs: none were given")
        submit_nowait = self.submit_nowait if reference is None else self._submitter_with(reference)
        if self._raises:
            self._require_accounts(flat_legs[::2])
        if tx_id is not None:
            tx_id = check_tx_id(tx_id)
        elif keep:
            # Check before an id is reserved, which nobody would release.
            self._timeout_s(deadline_s)
            check_integer(age_us, "age_us")
            self.require_running()
            tx_id = self.new_tx_id(keep=True)
        future: asyncio.Future[TxResult] = self.loop.create_future()
        submit_nowait(flat_legs, partial(complete_future, future), flat_conditions, deadline_s, tx_id, age_us)
        if tx_id is None or not self._raises:
            result = await future
        else:
            try:
                result = await asyncio.shield(future)  # keeps an answer that follows a cancellation at once
            except asyncio.CancelledError:
                self._record_as_unknown(tx_id, future)
                raise
        return checks.require_committed(result) if self._raises else result

    def _submitter_with(self, reference: str) -> Callable[..., TxId]:
        raise ValueError(
            "reference: only a bank's site stores references, and this client talks to the nodes; "
            "connect by the site's URL"
        )

    def _record_as_unknown(self, tx_id: TxId, future: asyncio.Future[TxResult]) -> None:
        """Record a cancelled transaction's outcome as unknown, so that :meth:`resolve` can still find it."""
        session = self._sessions.get(tx_id.session)
        if session is None:
            return
        pending = session.pending.pop(tx_id.number, None)
        if pending is not None:
            pending.done = True
            session.hold_unknown(tx_id.number, Unsettled.of(pending))
        elif future.done():  # the answer came before the cancelled task woke
            result = future.result()
            unsettled = Unsettled(result.clusters, result.legs, result.stored, result.epoch)
            session.hold_unknown(tx_id.number, unsettled)

    async def resolve(
        self,
        tx_id: TxId | str,
        *,
        cluster: ClusterId | None = None,
        payer: AccountId | None = None,
        deadline_s: float | None = None,
    ) -> TxResult:
        """Make the outcome of a transaction final and return it.

        The cluster that owns the payer's account decides. If that cluster has no record of the transaction,
        it aborts the transaction permanently, with the reason ``coordinator_timeout``. The result stays
        ``unknown`` if there is no answer by the deadline, or if the bank may have forgotten the outcome.

        Args:
            tx_id: the transaction's id, or ``str`` of it.
            cluster: the cluster to ask first. Used only if the client has no record of the transaction and
                ``payer`` does not identify a cluster.
            payer: the account of the first debited leg. It is needed only for another client's
                transaction. Without it, the abort holds only in the cluster that was asked. The transaction
                can commit elsewhere if the account has moved away, or does so later.
            deadline_s: seconds to wait; None for the topology's default deadline.

        Raises:
            ValueError: an argument is malformed.
            UnknownTransactionError: the transaction is not from this client, and neither ``cluster`` nor
                ``payer`` identifies a cluster of the bank.
            OutcomeUnknownError: there is no answer by the deadline, and the client has ``raises=True``.
        """
        cluster = None if cluster is None else check_integer(cluster, "cluster")
        payer = None if payer is None else check_integer(payer, "payer")
        result = await self._resolve(check_tx_id(tx_id), cluster, payer, deadline_s)
        if self._raises and result.outcome == UNKNOWN:
            return checks.require_committed(result)  # raises OutcomeUnknownError
        return located(result, self.topology)

    async def _resolve(
        self, tx_id: TxId, cluster: ClusterId | None, payer: AccountId | None, deadline_s: float | None
    ) -> TxResult:
        self.require_running()
        session = self._sessions.get(tx_id.session)
        unsettled = session.unknown.get(tx_id.number) if session is not None else None
        pending = session.pending.get(tx_id.number) if session is not None else None
        if session is not None and unsettled is not None and unsettled.stored is not None:
            # The outcome arrived after the client had given up, so there is no need to ask.
            session.settle(tx_id.number)
            late = from_outcome(
                tx_id, unsettled.clusters, unsettled.legs, unsettled.stored, unsettled.epoch, latency_ms=0.0
            )
            return replace(late, resolved_in=self.incarnation)
        legs: tuple[int, ...] = ()
        if unsettled is not None:
            clusters, legs = unsettled.clusters, unsettled.legs
        elif pending is not None:
            clusters, legs = pending.clusters, pending.item.legs
        else:
            clusters = self._clusters_to_ask(tx_id, cluster, payer)
        payer_account = payer_of(legs) or payer or 0
        now = self.now()
        give_up_at = now + self._timeout_s(deadline_s)
        future: asyncio.Future[TxResult] = self.loop.create_future()
        self._resolves.submit(
            PendingResolve(
                tx_id,
                clusters,
                legs,
                [lambda result: complete_future(future, replace(result, resolved_in=self.incarnation))],
                now,
                give_up_at,
                payer=payer_account,
                # Only the payer's owner can conclude from a missing session that the transaction never ran.
                opener=Open(tx_id.session, in_doubt=True) if payer_account else None,
            )
        )
        result = await future
        if session is not None and result.stored is not None:  # only now: a cancelled caller may ask again
            session.settle(tx_id.number)
        return result

    def _clusters_to_ask(
        self, tx_id: TxId, cluster: ClusterId | None, payer: AccountId | None
    ) -> tuple[ClusterId, ...]:
        """The clusters to ask about another client's transaction. See :meth:`resolve` for errors."""
        owner = self.owner_of(payer) if payer is not None else None
        if owner is not None:
            return (owner,)
        if cluster in self._channels:
            return (cluster,)
        raise UnknownTransactionError(
            f"{tx_id} is not open in this client; name the paying account or the coordinating cluster"
        )

    def submit_nowait(
        self,
        legs: tuple[int, ...],
        on_done: OnDone,
        conditions: tuple[int, ...] = (),
        deadline_s: float | None = None,
        tx_id: TxId | None = None,
        age_us: int = 0,
    ) -> TxId:
        """Submit a transaction; ``on_done`` is called once with its :class:`TxResult`, on the loop.

        This is the hot path: it creates no task and no future. Call it on the event loop only.

        Args:
            legs: a flat tuple (account, delta, account, delta, …) of integers within ±2**62. The cluster
                aborts the transaction if the deltas do not sum to zero or an account does not exist.
            on_done: must not block.
            conditions: a flat tuple of (account, kind, value) triples (see ``messages.entries.Condition``).
            deadline_s: seconds until the client gives up; None for the topology's client deadline.
            tx_id: an unused id from :meth:`new_tx_id`; None for a fresh one.
            age_us: the transaction's timestamp; 0 means now. The older transaction wins a lock conflict. So
                when you retry after a conflict, pass the value that :func:`age_now_us` returned at the first
                attempt. Such a retry is a new transaction with the same legs.

        Raises:
            ValueError: an argument is not of the kind described.
            ClientSaturatedError: too many transactions are pending already.
            ClientError: the client is not running, or ``tx_id`` is not an unused id of this client.
        """
        if not self._running:  # checked inline to save a call
            self.require_running()
        legs = check_flat(legs, 2, "legs")
        if type(conditions) is not tuple or conditions:
            conditions = check_flat(conditions, 3, "conditions")
        if type(age_us) is not int or age_us:
            age_us = check_integer(age_us, "age_us")
        timeout_s = self._deadline_s if deadline_s is None else check_seconds(deadline_s)
        clusters = self.directory.clusters_of(legs)
        session = self._sessions.current
        if tx_id is not None:
            tx_id = check_tx_id(tx_id)
            session, number = self._sessions.find_reserved(tx_id)
        else:
            if session.full:
                session = self._new_session_unless_saturated()
            number = session.take_number()
            tx_id = TxId(session.id, number)
        now = time.monotonic()
        deadline = now + timeout_s
        pending = Pending(Item(number, legs, conditions, age_us), session, clusters, on_done, now, deadline)
        session.pending[number] = pending
        channel = self._channels[clusters[0]]
        channel.submit(pending)
        if channel.probing_since_s:
            self._rerouting.ask((payer_of(legs),))
        return tx_id

    def new_tx_id(self, *, keep: bool = False, ambient: bool = False) -> TxId:
        """Reserve an id, so that a program can store it before it submits the transaction.

        Release an unused id with :meth:`drop_tx_id`. While an id is reserved, the nodes must store the
        outcomes of all later transactions of its session.

        Args:
            keep: mark the id so that nodes always trace the transaction (``types.KEPT_PREFIX``).
            ambient: an id for a zero transfer of the site's own traffic (``types.ZERO_PREFIX``).
        """
        if keep:
            prefix = KEPT_PREFIX
        else:
            prefix = ZERO_PREFIX if ambient else b""
        session = self.session_for(prefix)
        return TxId(session.id, session.reserve())

    def session_for(self, prefix: bytes) -> Session:
        """A session whose id starts with ``prefix``, and that has room for further transactions."""
        session = self._sessions.in_use_for_prefix(prefix)
        return self._new_session_unless_saturated(prefix) if session is None or session.full else session

    def drop_tx_id(self, tx_id: TxId | str) -> None:
        """Release a reserved id that was not used."""
        session, number = self._sessions.find_reserved(check_tx_id(tx_id))
        session.settle(number)

    def _new_session_unless_saturated(self, prefix: bytes = b"") -> Session:
        outstanding = self._sessions.outstanding
        if outstanding >= OUTSTANDING_MAX:
            raise ClientSaturatedError(
                f"{outstanding} transactions are pending; submit more slowly or wait for some to complete"
            )
        return self._new_session(prefix)

    def _new_session(self, prefix: bytes = b"") -> Session:
        session = self._sessions.begin(prefix, SESSIONS_KEPT_MAX)
        for cluster in self._eager_clusters:
            self._channels[cluster].open_session(session)
        return session

    # --- reads ------------------------------------------------------------

    def read_nowait(
        self,
        accounts: tuple[AccountId, ...],
        on_done: Callable[[ReadValues], None],
        level: Level | str = Level.LINEARIZABLE,
        bound_ms: int = 0,
        versions: tuple[int, ...] = (),
        deadline_s: float | None = None,
    ) -> None:
        """Start a read; ``on_done`` is called once, on the event loop. See :meth:`read` for errors."""
        if not self._running:
            self.require_running()
        accounts = check_flat(accounts, 1, "accounts")
        if type(level) is not Level:
            level = check_level(level)
        if type(bound_ms) is not int or bound_ms:
            bound_ms = check_integer(bound_ms, "bound_ms")
        if type(versions) is not tuple or versions:
            versions = check_flat(versions, 1, "versions")
        clusters = self.directory.clusters_of_accounts(accounts)
        if len(clusters) > 1:
            raise CrossClusterError(clusters)
        now = self.now()
        timeout_s = self._timeout_s(deadline_s)
        # How long the node may wait before it answers. The minimum is 1 ms, as 0 selects a default.
        wait_ms = int(min(timeout_s, _WAIT_S_MAX) * WAIT_SHARE * 1e3) if timeout_s > 0 else 0
        item = ReadItem(
            self._reads.new_request_id(), accounts, level, bound_ms, versions, wait_ms if wait_ms > 0 else 1
        )
        self._reads.submit(PendingRead(item, clusters[0], on_done, now, now + timeout_s))
        if self._channels[clusters[0]].probing_since_s:
            self._rerouting.ask(accounts)

    async def read(
        self,
        accounts: Sequence[AccountId],
        level: Level | str = Level.LINEARIZABLE,
        *,
        bound_ms: int = 0,
        versions: Sequence[int] = (),
        deadline_s: float | None = None,
    ) -> ReadValues:
        """Read accounts of one cluster, all as of the same slot of its log.

        Args:
            accounts: up to 1,000 account ids.
            level: the consistency level or its name; docs/explanation/consistency.md defines the levels.
            bound_ms: for the level BOUNDED, the maximum age of the values.
            versions: for the level RYW (read your writes), the minimum version of each account, in the order
                of ``accounts``.
            deadline_s: seconds until the client gives up; None for the topology's client deadline.

        Raises:
            ValueError: ``accounts`` is empty or too long, or an argument is malformed.
            CrossClusterError: the accounts belong to several clusters; use :meth:`balances` instead.
            ReadError, SecretError: there is no answer by the deadline, and the client has ``raises=True``.
        """
        account_ids = flatten(accounts, width=1, name="accounts")
        if not 1 <= len(account_ids) <= READ_ACCOUNTS_MAX:
            raise ValueError(
                f"accounts: 1 to {READ_ACCOUNTS_MAX} can be read at once, not {len(account_ids)}"
            )
        future: asyncio.Future[ReadValues] = self.loop.create_future()
        versions = flatten(versions, width=1, name="versions")
        if len(account_ids) > 1 and len(self.clusters_of_accounts(account_ids)) > 1:
            # If one of these clusters is down, the client may know of only some of the accounts' moves.
            await self._rerouting.find(account_ids, self._timeout_s(deadline_s))
        self.read_nowait(account_ids, partial(complete_future, future), level, bound_ms, versions, deadline_s)
        values = await future
        return checks.require_answered(values) if self._raises else values

    async def balance(
        self, account: AccountId, level: Level | str = Level.LINEARIZABLE, *, deadline_s: float | None = None
    ) -> int:
        """The balance of an account. See :meth:`balances` for arguments and errors."""
        account = check_integer(account, "account")
        return (await self.balances((account,), level, deadline_s=deadline_s))[account]

    async def balances(
        self,
        accounts: Iterable[AccountId],
        level: Level | str = Level.LINEARIZABLE,
        *,
        deadline_s: float | None = None,
    ) -> dict[AccountId, int]:
        """The balances of accounts in any clusters. Each cluster is read separately.

        The reads are not one snapshot: a concurrent transfer may be visible in only one of its clusters.

        Many accounts are read in portions. ``deadline_s`` limits the whole call. Without it, the default
        deadline applies to each portion, so the call lasts as long as the bank keeps answering.

        Raises:
            ValueError: an argument is malformed.
            UnknownAccountError: there is no such account.
            ReadError, SecretError: a cluster did not answer by the deadline.
        """
        balances = dict.fromkeys(flatten(accounts, width=1, name="accounts"), 0)
        level = check_level(level)
        self._require_accounts(balances)
        account_ids = list(balances)
        timeout_s = self._timeout_s(deadline_s)
        deadline = self.now() + timeout_s
        portion = self.accounts_per_read * READS_AT_ONCE
        for start in range(0, len(account_ids), portion):
            if deadline_s is None:
                deadline = self.now() + timeout_s
            failure = await self._read_into(balances, account_ids[start : start + portion], level, deadline)
            is_late = deadline_s is not None and self.now() >= deadline
            if failure is not None and not (start and is_late):
                raise checks.read_error(failure)
            if is_late and (failure is not None or start + portion < len(account_ids)):
                count = start if failure is not None else start + portion
                detail = f"only {count:,} of {len(account_ids):,} accounts were read in {timeout_s:g} s"
                values = ReadValues("refused", "no_answer", 0, 0, {}, 0, timeout_s * 1e3, detail)
                raise ReadError(f"{detail}; pass a longer deadline_s, or none", values)
        return balances

    async def _read_into(
        self, balances: dict[AccountId, int], accounts: list[AccountId], level: Level, deadline: float
    ) -> ReadValues | None:
        """Store the balances of ``accounts`` in ``balances``. Returns the read that failed, if any."""
        unread_accounts = dict.fromkeys(accounts)  # an ordered set
        while unread_accounts:
            for result in await asyncio.gather(*self._read_by_cluster(unread_accounts, level, deadline)):
                for account, (_, balance) in result.values.items():
                    balances[account] = balance
                    del unread_accounts[account]
                # WRONG_OWNER means that the accounts of one read now belong to different clusters. The
                # refusal has updated the client's shard map, so the next pass regroups them.
                if result.outcome != "ok" and (result.reason != WRONG_OWNER or self.now() >= deadline):
                    return result
        return None

    def _read_by_cluster(
        self, accounts: Iterable[AccountId], level: Level, deadline: float
    ) -> list[asyncio.Future[ReadValues]]:
        """Start the reads that together cover ``accounts``. ``deadline`` is a time on the monotonic clock."""
        accounts_by_cluster: dict[ClusterId | None, list[AccountId]] = {}
        for account in accounts:
            accounts_by_cluster.setdefault(self.owner_of(account), []).append(account)
        futures = []
        for cluster_accounts in accounts_by_cluster.values():
            for start in range(0, len(cluster_accounts), self.accounts_per_read):
                future: asyncio.Future[ReadValues] = self.loop.create_future()
                chunk = tuple(cluster_accounts[start : start + self.accounts_per_read])
                bound_ms = BOUND_MS_DEFAULT if level == Level.BOUNDED else 0
                self.read_nowait(
                    chunk, partial(complete_future, future), level, bound_ms, (), deadline - self.now()
                )
                futures.append(future)
        return futures

    async def statement(
        self,
        account: AccountId,
        *,
        since: date | None = None,
        until: date | None = None,
        limit: int | None = None,
        cursor: str | None = None,
        deadline_s: float | None = None,
    ) -> Statement:
        """The account's transfers, newest first, including every one that was acknowledged before the call.

        Args:
            since: a date or a datetime, in UTC unless it has a zone.
            until: likewise. The range includes the whole day of a date, but not the moment of a datetime.
            limit: the number of lines on a page; None for all.
            cursor: the ``next`` of the page before. It remembers which lines are in the range. Pass
                ``since`` again, so that the last page can tell whether its opening balance is known.
            deadline_s: how long to wait for the account's balance; None for the topology's deadline.

        Raises:
            ValueError: an argument is malformed.
            UnknownAccountError: there is no such account.
            ReadError, SecretError: the account's cluster did not answer by the deadline.
            HistoryError: the nodes are busy, or the bank was reset or restored since the first page.
        """
        return await self.statement_for(Request.checked(account, since, until, limit, cursor), deadline_s)

    async def statement_for(self, request: Request, deadline_s: float | None = None) -> Statement:
        """Internal: :meth:`statement`, once its arguments are checked."""
        from consensus.client.statement_call import read_statement  # loads NumPy

        self._require_accounts((request.account,))
        self.require_running()
        read = partial(self.read, [request.account], deadline_s=self._timeout_s(deadline_s))
        return await read_statement(self, request, read)

    def _require_accounts(self, accounts: Iterable[AccountId]) -> None:
        for account in accounts:
            if self.owner_of(account) is None:
                raise UnknownAccountError(account, self.topology.accounts)

    # --- for the channels (cluster_channel.Host) --------------------------

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            raise ClientError("the client is not started; call start() first")
        return self._loop

    def require_running(self) -> None:
        if not self._running:
            raise ClientError("the client is not started, or closed; connect again")

    def now(self) -> float:
        # uvloop's clock has a resolution of a millisecond and does not advance within a loop iteration.
        return time.monotonic()

    def _timeout_s(self, deadline_s: float | None) -> float:
        return self._deadline_s if deadline_s is None else check_seconds(deadline_s)

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.loop.call_soon(callback)

    def call_later(self, delay_s: float, callback: Callable[[], None]) -> None:
        self.loop.call_later(delay_s, callback)

    def link(self, node: NodeId) -> NodeLink:
        link = self._links.get(node)
        if link is None:
            address = self.topology.nodes[node]
            link = NodeLink(
                address,
                self._secret,
                Role.CLIENT,
                self,
                name=self._name,
                is_wanted=self._is_own_node,
                identity=self.identity,
                is_added=self.topology.cluster_by_node[node].begins_empty,
            )
            self._links[node] = link
            if node in self._new_addresses:
                link.move(self._new_addresses[node].host, self._new_addresses[node].port)
            if self._running:
                link.open()
        return link

    def _is_own_node(self, link: NodeLink) -> bool:
        """Whether the process at the link's address belongs to this bank, and not to a copy of it."""
        return True

    def _outage_message(self, cluster: ClusterId) -> str:
        failures = () if any(link.up for link in self._links.values()) else self.failures.values()
        mismatch = next(filter(is_mismatch, failures), "")
        return mismatch or self._channels[cluster].outage.no_majority_message(self.now())

    def operator(self, node: NodeId) -> Operator:
        return Operator(*self.link(node).address, self._secret, name=self._name, tls=self.topology.tls)

    def session(self, session_id: SessionId) -> Session | None:
        return self._sessions.get(session_id)

    def open_sessions(self) -> Iterable[Session]:
        return self._sessions.all()

    def lane_ready(self, lane: ClusterChannel) -> None:
        self._readiness_changed.set()

    def leader_up(self, lane: ClusterChannel) -> None:
        self._reads.leader_up(lane.id)
        self._resolves.leader_up(lane.id)

    def leave(self, lane: ClusterChannel) -> list[AccountId]:
        self._readiness_changed.set()  # for wait_open
        return [
            *lane.release_moved(),
            *self._reads.release_moved(lane.id),
            *self._resolves.release_moved(lane.id),
        ]

    def session_lost(self, session: Session) -> None:
        _log.warning("%s: a cluster has forgotten session %s; starting another", self._name, session.id.hex())
        if session is self._sessions.current:
            self._new_session()
        else:
            self._sessions.retire(session)

    # --- connections (connection.LinkOwner) -------------------------------

    def _update_members(self, welcome: Welcome) -> None:
        for cluster, places in welcome.added.items():
            if cluster not in self._channels:
                self._add_cluster(cluster, places)
            elif self._bank != self.identity.first_name:  # the new bank may have added it at other ports
                self._follow_places(places)
        for place in welcome.places:
            known_address = self._new_addresses.get(place.node) or self.topology.nodes.get(place.node)
            if known_address is not None and place.life > known_address.life:
                self._new_addresses[place.node] = place
                if place.node in self._links:
                    self._links[place.node].move(place.host, place.port)

    def _follow_places(self, places: Iterable[Place]) -> None:
        for place in places:
            if place.node in self.topology.nodes and place.node not in self._new_addresses:
                link = self.link(place.node)
                if link.address != (place.host, place.port):
                    link.move(place.host, place.port)

    def _add_cluster(self, cluster: ClusterId, places: Iterable[Place]) -> None:
        tls = self.topology.tls
        nodes = tuple(Node(place.node, place.host, place.port, "", tls, place.life) for place in places)
        self.topology = self.topology.with_cluster(cluster, nodes)
        self.directory.add_cluster(cluster)
        # A client that opens its sessions in advance in all clusters does so in the new cluster, too.
        if self._eager_clusters == self._channels.keys():
            self._eager_clusters.add(cluster)
        channel = self._channels[cluster] = ClusterChannel(self.topology.cluster_by_id[cluster], self)
        self._channel_by_node |= {node.id: channel for node in nodes}

    def link_up(self, link: NodeLink, incarnation: int) -> None:
        assert link.welcome is not None
        self._follow_identity()
        self._update_members(link.welcome)
        self._readiness_changed.set()
        if self._adopt_incarnation(incarnation):
            self._channel_by_node[link.node.id].link_up(link)

    def link_lost(self, link: NodeLink) -> None:
        self._channel_by_node[link.node.id].link_lost(link)

    def link_refused(self, link: NodeLink) -> None:
        if self.secret_refused:
            self._readiness_changed.set()
            self._refuse_all()

    @property
    def secret_refused(self) -> bool:
        """Whether the bank refuses the client's secret: a node has refused it, and no connection is up."""
        links = self._links.values()
        return any(link.unauthorized for link in links) and not any(link.up for link in links)

    def _refuse_all(self) -> None:
        self._reads.refuse_all(WRONG_SECRET, SECRET_REFUSED)
        self._resolves.give_up_all(WRONG_SECRET, SECRET_REFUSED)
        for session in self._sessions.all():
            for pending in list(session.pending.values()):
                self.give_up(pending)

    def link_frame(self, link: NodeLink, incarnation: int, messages: list[Any]) -> None:
        if self.identity.name != self._bank:
            self._follow_identity()
        if incarnation != self.incarnation and not self._adopt_incarnation(incarnation):
            return
        for message in messages:
            message_type = type(message)
            if message_type is Replies:
                self._on_replies(link, message)
            elif message_type is ReadReplies:
                self._reads.on_replies(message)
            elif message_type is Refused:
                if message.owners:
                    self.directory.update_all(message.owners)
                channel = self._channel_by_node[link.node.id]
                self._resolves.on_refused(message, channel.id)
                channel.on_refused(link, message)
            elif message_type is ReadRefused:
                if message.owners:
                    self.directory.update_all(message.owners)
                self._reads.on_refused(link, message)
            elif message_type is Leads:
                self._channel_by_node[link.node.id].on_leads(link, message)
                self._rerouting.on_leads()
            elif message_type is Opened:
                self._channel_by_node[link.node.id].on_opened(message)
                self._resolves.on_opened(message)
            elif message_type is Welcome:
                self._update_members(message)

    def _on_replies(self, link: NodeLink, message: Replies) -> None:
        session = self._sessions.get(message.session)
        now = self.now()
        epoch = message.epoch
        if message.owners:
            self.directory.update_all(message.owners)
        self._channel_by_node[link.node.id].leadership.on_outcome()
        resolve_count = len(self._resolves)
        for number, outcome in zip(message.numbers, message.outcomes, strict=False):
            if resolve_count:
                self._resolves.on_outcome(TxId(message.session, number), outcome, epoch)
            if session is None:
                continue
            pending = session.pending.pop(number, None)
            if pending is None:
                unsettled = session.unknown.get(number)  # a late answer, after the client gave up
                if unsettled is not None:
                    unsettled.stored, unsettled.epoch = outcome, epoch
                continue
            session.settle(number)
            pending.done = True
            result = from_outcome(
                TxId(session.id, number),
                pending.clusters,
                pending.item.legs,
                outcome,
                epoch,
                (now - pending.started_s) * 1e3,
            )
            self._deliver(pending, located(result, self.topology))

    def clusters_of(self, legs: tuple[int, ...]) -> tuple[ClusterId, ...]:
        return self.directory.clusters_of(legs)

    def owner_of(self, account: AccountId) -> ClusterId | None:
        return self.directory.owner(account)

    def clusters_of_accounts(self, accounts: tuple[AccountId, ...]) -> tuple[ClusterId, ...]:
        return self.directory.clusters_of_accounts(accounts)

    def route(self, pending: Pending) -> None:
        if pending.bulk is None:  # a bulk stays with its cluster
            clusters = self.directory.clusters_of(pending.item.legs)
            if clusters[0] != pending.clusters[0]:
                pending.refusal = 0  # the former owner's refusal is not why the new one may fail
            pending.clusters = clusters
        self._channels[pending.clusters[0]].submit(pending)

    def _deliver(self, pending: Pending, result: TxResult) -> None:
        try:
            pending.on_done(result)
        except Exception:
            _log.exception("the callback of transaction %s failed", result.id)

    def _follow_identity(self) -> None:
        """Start over in a bank that was formed anew, so that it gets nothing meant for the former one."""
        former, self._bank = self._bank, self.identity.name
        if former and former != self._bank:
            self.incarnation = 0  # each bank counts its own
            self._reset()

    def _adopt_incarnation(self, incarnation: int) -> bool:
        """Switch to a newer incarnation. Returns False if the node is still in an earlier one."""
        if incarnation < self.incarnation:
            return False
        if incarnation > self.incarnation:
            old_incarnation, self.incarnation = self.incarnation, incarnation
            self._readiness_changed.set()
            if old_incarnation:  # 0 means that this is the first contact, not a reset
                self._reset()
            elif not self._bulks.first_incarnation:  # it stays that of the first bank
                self._bulks.first_incarnation = incarnation
        return True

    def _reset(self) -> None:
        """Handle a reset of the bank. Transactions in flight may have run, so their result is ``unknown``."""
        _log.info("the bank was reset (incarnation %d)", self.incarnation)
        old_sessions = self._sessions.all()
        self._sessions.clear()
        self.directory.clear()
        for channel in self._channels.values():
            channel.reset()
        self._new_session()
        self._resolves.reset()
        for session in old_sessions:
            for pending in list(session.pending.values()):
                self.give_up(pending)

    # --- time -------------------------------------------------------------

    def give_up(self, pending: Pending) -> None:
        """Complete ``pending`` as ``unknown`` if an attempt is unanswered, and otherwise as ``refused``."""
        session, number = pending.session, pending.item.number
        if session.pending.pop(number, None) is None:
            return
        pending.done = True
        reason = refusal_name(pending.refusal)  # `refusal` is 0 if no node has refused the transaction
        detail = self._outage_message(pending.clusters[0])
        if self.secret_refused:
            reason, detail = WRONG_SECRET, SECRET_REFUSED
        elif detail and pending.refusal in (0, Refusal.NOT_LEADER):
            reason = NO_MAJORITY
        if pending.unanswered:
            outcome = UNKNOWN
            if reason == refusal_name(0):  # no more specific reason was found
                reason = "no_answer"
            session.hold_unknown(number, Unsettled.of(pending))
        else:
            outcome = REFUSED
            session.settle(number)
        latency_ms = (self.now() - pending.started_s) * 1e3
        tx_id, legs = TxId(session.id, number), pending.item.legs
        result = TxResult(tx_id, outcome, reason, pending.clusters, legs, None, 0, latency_ms, detail)
        self._deliver(pending, result)

    def _tick(self) -> None:
        self._timer = self.loop.call_later(TICK_S, self._tick)
        now = self.now()
        if self.secret_refused:
            self._refuse_all()
        busy_since_s: dict[ClusterId, float] = {}  # the start time of each cluster's oldest pending request
        extra_delay_s: dict[ClusterId, float] = {}
        for session in self._sessions.all():
            overdue = []
            for pending in session.pending.values():
                if now >= pending.deadline_s:
                    overdue.append(pending)
                    continue
                cluster = pending.clusters[0]
                if cluster not in busy_since_s:
                    busy_since_s[cluster] = pending.started_s
                    extra_delay_s[cluster] = self._channels[cluster].extra_resend_delay_s(now)
                if not pending.queued and now >= pending.resend_s + extra_delay_s[cluster]:
                    self._channels[cluster].resend((pending,))
            for pending in overdue:
                self.give_up(pending)
        awaited_since_s = self._rerouting.tick()
        if self._reads:
            self._reads.tick(now, self._rerouting.is_asking)
        if self._resolves:
            self._resolves.tick(now)
        for since_s in (self._reads.busy_since_s(), self._resolves.busy_since_s(), awaited_since_s):
            for cluster, started_at in since_s.items():
                busy_since_s[cluster] = min(started_at, busy_since_s.get(cluster, started_at))
        for session in self._sessions.in_use:
            for cluster in self._eager_clusters - session.opened:
                self._channels[cluster].open_session(session)
                busy_since_s[cluster] = 0.0  # an unanswered Open counts as a pending request
        for cluster, started_at in busy_since_s.items():
            self._channels[cluster].tick(now, started_at)


def complete_future(future: asyncio.Future[T], result: T) -> None:
    """Set the future's result, unless the task that awaited it was cancelled."""
    if not future.done():
        future.set_result(result)

"""The calls that a program makes on a bank. :mod:`.dispatcher` carries them out, without a task for each."""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from datetime import date
from functools import partial
from typing import Final, Self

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
from consensus.client.balances_call import read_balances, read_by_cluster
from consensus.client.bulks.shared import Save
from consensus.client.connection import NodeLink
from consensus.client.delivery.reads import WAIT_SHARE, PendingRead
from consensus.client.delivery.session import OnDone, Pending, Session, complete_future
from consensus.client.dispatcher import NOT_RUNNING, Dispatcher
from consensus.client.errors import ClientError, CrossClusterError, ReadError, UnknownAccountError
from consensus.client.keyed_sessions import KeyedSessions, ask_leader
from consensus.client.results import (
    ABORTED,
    UNKNOWN,
    UNKNOWN_ACCOUNT,
    BulkResult,
    ReadValues,
    TxResult,
    located,
)
from consensus.client.statements.statement import Request, Statement
from consensus.net.releases import is_mismatch
from consensus.protocol.births import OPENING_MAX, opening
from consensus.protocol.messages.client import Level, ReadItem
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Topology
from consensus.protocol.types import (
    ACCOUNTS_MAX,
    KEPT_PREFIX,
    ZERO_PREFIX,
    AccountId,
    ClusterId,
    NodeId,
    TxId,
    payer_of,
    transfer_legs,
)

READ_ACCOUNTS_MAX: Final = 1_000
_WAIT_S_MAX: Final = 3_600.0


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
        self.dispatcher = dispatcher = Dispatcher(
            topology, secret, name, self._is_own_node, self._outage_message
        )
        self.directory, self.identity = dispatcher.directory, dispatcher.identity
        self.operator = dispatcher.operator
        self.now, self.owner_of, self.clusters_of = (
            dispatcher.now,
            dispatcher.owner_of,
            dispatcher.clusters_of,
        )
        self.interrupted: BulkResult | None = None
        """The result so far of the latest :meth:`transfer_many` that was cancelled."""
        self._name = name
        self._raises = raises
        self._loop: asyncio.AbstractEventLoop | None = None
        self._running = False
        self._channels, self._sessions = dispatcher.channels, dispatcher.sessions
        self._timeout_s = dispatcher.timeout_s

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
        self.dispatcher.start(clusters)

    async def ready(self, timeout_s: float = 10.0) -> bool:
        """Wait until the client has a session in every cluster that was passed to :meth:`start`.

        Returns False after ``timeout_s``, or when the bank refuses the secret (:attr:`secret_refused`).
        """
        return await self.dispatcher.wait_until(lambda: self.dispatcher.is_ready, timeout_s)

    async def reachable(self, timeout_s: float = 10.0) -> bool:
        """Wait until a node answers. Returns False after ``timeout_s``, or if the secret is refused."""
        return await self.dispatcher.wait_until(lambda: self.dispatcher.links.is_any_up, timeout_s)

    async def wait_for_incarnation(self, at_least: int, timeout_s: float | None = None) -> bool:
        """Wait until a node of that incarnation, or a later one, has answered. False after ``timeout_s``."""
        return await self.dispatcher.wait_for_incarnation(at_least, timeout_s)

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
        return await self.dispatcher.wait_open(tx_id, payers, timeout_s=timeout_s)

    async def close(self) -> None:
        """Close the connections.

        A pending transaction gets the outcome ``unknown``, or ``refused`` if it was never sent.
        """
        self._running = False
        await self.dispatcher.close()

    @property
    def topology(self) -> Topology:
        """The bank's configuration, with the clusters that were added since the client began."""
        return self.dispatcher.topology

    @property
    def incarnation(self) -> int:
        """A counter that the bank increases each time it is reset; 0 until a node has sent it."""
        return self.dispatcher.incarnation

    @property
    def leaders(self) -> dict[ClusterId, NodeId]:
        """The last known leader of each cluster, or 0 if it is unknown."""
        return {cluster: channel.leadership.leader for cluster, channel in self._channels.items()}

    @property
    def failures(self) -> dict[NodeId, str]:
        """For each disconnected node that the client has tried to reach: why the last attempt failed."""
        return self.dispatcher.links.failures

    @property
    def secret_refused(self) -> bool:
        """Whether the bank refuses the client's secret: a node has refused it, and no connection is up."""
        return self.dispatcher.links.secret_refused

    # --- accounts ---------------------------------------------------------

    @property
    def last_account(self) -> AccountId:
        """The highest id that this client knows to exist. Others may have opened accounts since."""
        return self.directory.last_account

    async def count_accounts(self, at_least: int = ACCOUNTS_MAX, *, deadline_s: float | None = None) -> int:
        """How many accounts the bank has, including all whose opening was acknowledged before the call.

        Args:
            at_least: return as soon as this many accounts are known to exist, even if the bank has more.
                ``id <= await count_accounts(id)`` thus tests whether the account ``id`` exists, usually
                without asking a node.

        Raises:
            ReadError, SecretError: no cluster that can tell has answered by the deadline.
        """
        if check_integer(at_least, "at_least") <= self.last_account:
            return self.last_account
        self.require_running()
        return await self.dispatcher.count_accounts(at_least, self._timeout_s(deadline_s))

    async def open_accounts(
        self,
        count: int = 1,
        *,
        deadline_s: float | None = None,
        tx_id: TxId | str | None = None,
        keep: bool = False,
    ) -> TxResult:
        """Open ``count`` empty accounts, at most 4,096. The result's ``opened`` has their ids.

        It is a transaction with the arguments and errors of :meth:`submit`. Another client can
        :meth:`resolve` it with ``payer=topology.accounts``.
        """
        if not 1 <= (count := check_integer(count, "count")) <= OPENING_MAX:
            raise ValueError(f"count: 1 to {OPENING_MAX} accounts can be opened at once, not {count}")
        legs, conditions = opening(self.topology.accounts, count)
        return await self.submit(legs, conditions, deadline_s=deadline_s, tx_id=tx_id, keep=keep)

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
        from consensus.client.bulks.bulk_call import Call  # loads NumPy
        from consensus.client.bulks.bulk_columns import check_transfers

        transfers = check_transfers(senders, receivers, amounts)
        self.require_running()
        try:
            result = await Call(self.dispatcher.bulks, transfers, resume, deadline_s, save, keep).run()
        except (asyncio.CancelledError, KeyboardInterrupt) as interruption:
            self.interrupted = getattr(interruption, "result", self.interrupted)
            raise
        return checks.require_complete(result) if self._raises else result

    async def resolve_many(
        self, progress: bytes, *, deadline_s: float | None = None, save: Save | None = None
    ) -> BulkResult:
        """Find out what became of the transfers of a :meth:`transfer_many`, from its saved ``progress``.

        The call may be that of any client. No transfer is run now. If outcomes were found that the progress
        lacks, ``save`` gets the new progress. After that, the nodes may delete the outcomes that belong to
        this client.
        """
        from consensus.client.bulks.bulk_call import Call

        self.require_running()
        return await Call(self.dispatcher.bulks, None, progress, deadline_s, save).run()

    async def submit(
        self,
        legs: Sequence[int] | Sequence[Sequence[int]],
        conditions: Sequence[int] | Sequence[Sequence[int]] = (),
        *,
        deadline_s: float | None = None,
        tx_id: TxId | str | None = None,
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
        if self._raises and tx_id is None:  # a caller's id is sent anyway, so that it can never pay later
            half_s = self._timeout_s(deadline_s) / 2
            try:
                await self._require_accounts(flat_legs[::2], half_s)
            except ReadError:  # only the transaction's own result can tell whether money has moved
                deadline_s = half_s
        if tx_id is not None:
            tx_id = check_tx_id(tx_id)
        elif keep:
            # Check before an id is reserved, which nobody would release.
            self._timeout_s(deadline_s)
            self.require_running()
            tx_id = self.new_tx_id(keep=True)
        future: asyncio.Future[TxResult] = self.loop.create_future()
        submit_nowait(flat_legs, partial(complete_future, future), flat_conditions, deadline_s, tx_id)
        if tx_id is None or not self._raises:
            result = await future
        else:
            try:
                result = await asyncio.shield(future)  # keeps an answer that follows a cancellation at once
            except asyncio.CancelledError:
                self.dispatcher.record_as_unknown(tx_id, future)
                raise
            if result.outcome == ABORTED:
                with contextlib.suppress(ReadError):  # the abort is raised below
                    await self._require_accounts(flat_legs[::2], deadline_s)
        return checks.require_committed(result) if self._raises else result

    def _submitter_with(self, reference: str) -> Callable[..., TxId]:
        raise ValueError(
            "reference: only a bank's site stores references, and this client talks to the nodes; "
            "connect by the site's URL"
        )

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
                transaction. Without it, a bank of several clusters aborts nothing: if the cluster that was
                asked has no outcome, the result is ``unknown``.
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
        if payer is not None and self.last_account < payer <= ACCOUNTS_MAX:
            try:
                await self.count_accounts(payer, deadline_s=deadline_s)
            except ReadError as error:
                return TxResult(tx_id, UNKNOWN, "no_answer", (), (), None, 0, 0.0, error.values.detail)
        return await self.dispatcher.resolve(tx_id, cluster, payer, deadline_s)

    def submit_nowait(
        self,
        legs: tuple[int, ...],
        on_done: OnDone,
        conditions: tuple[int, ...] = (),
        deadline_s: float | None = None,
        tx_id: TxId | None = None,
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
        timeout_s = self.dispatcher.deadline_s if deadline_s is None else check_seconds(deadline_s)
        clusters = self.directory.clusters_of(legs)
        session = self._sessions.current
        if tx_id is not None:
            tx_id = check_tx_id(tx_id)
            session, number = self._sessions.find_reserved(tx_id)
        else:
            if session.full:
                session = self.dispatcher.new_session_unless_saturated()
            number = session.take_number()
            tx_id = TxId(session.id, number)
        now = time.monotonic()
        deadline = now + timeout_s
        pending = Pending(Item(number, legs, conditions), session, clusters, on_done, now, deadline)
        pending.last_account = self.directory.last_account
        session.pending[number] = pending
        self._sessions.unrecorded.clear()
        channel = self._channels[clusters[0]]
        channel.submit(pending)
        if channel.probing_since_s:
            self.dispatcher.rerouting.ask((payer_of(legs),))
        return tx_id

    def new_tx_id(self, *, keep: bool = False, ambient: bool = False, mark: bytes = b"") -> TxId:
        """Reserve an id, so that a program can store it before it submits the transaction.

        Release an unused id with :meth:`drop_tx_id`. While an id is reserved, the nodes must store the
        outcomes of all later transactions of its session.

        Args:
            keep: mark the id so that nodes always trace the transaction (``types.KEPT_PREFIX``).
            ambient: an id for a zero transfer of the site's own traffic (``types.ZERO_PREFIX``).
            mark: bytes to put into the session's id, such as ``types.KEYED_MARK``. Only a site uses it.
        """
        if keep:
            prefix = KEPT_PREFIX
        else:
            prefix = ZERO_PREFIX if ambient else b""
        session = self.session_for(prefix + mark)
        return TxId(session.id, session.reserve())

    def drop_tx_id(self, tx_id: TxId | str) -> None:
        """Release a reserved id that was not used."""
        session, number = self._sessions.find_reserved(check_tx_id(tx_id))
        session.settle(number)

    def guard_outcomes(self) -> None:
        """Internal: let the program decide when the nodes may delete the outcomes of its transactions.

        Nodes keep all outcomes above the lowest reserved id. So the program reserves an id before it submits
        transactions, and drops that id once it has stored their outcomes. The nodes also keep the outcome of
        a transaction that was ``unknown``, even after :meth:`resolve`, until :meth:`release_resolved`.
        """
        self._sessions.are_guarded = True

    def release_resolved(self, tx_id: TxId) -> None:
        """Internal: the program has stored the final outcome of a transaction that was ``unknown``."""
        session = self._sessions.get(tx_id.session)
        if session is not None and tx_id.number in session.unknown:
            session.settle(tx_id.number)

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
            self.dispatcher.reads.new_request_id(),
            accounts,
            level,
            bound_ms,
            versions,
            wait_ms if wait_ms > 0 else 1,
        )
        self.dispatcher.reads.submit(PendingRead(item, clusters[0], on_done, now, now + timeout_s))
        if self._channels[clusters[0]].probing_since_s:
            self.dispatcher.rerouting.ask(accounts)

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
        if max(account_ids) > self.last_account and (refused := await self._refusal(account_ids, deadline_s)):
            return checks.require_answered(refused) if self._raises else refused
        if len(account_ids) > 1 and len(self.directory.clusters_of_accounts(account_ids)) > 1:
            # If one of these clusters is down, the client may know of only some of the accounts' moves.
            await self.dispatcher.rerouting.find(account_ids, self._timeout_s(deadline_s))
        self.read_nowait(account_ids, partial(complete_future, future), level, bound_ms, versions, deadline_s)
        values = await future
        return checks.require_answered(values) if self._raises else values

    async def _refusal(self, accounts: Sequence[AccountId], deadline_s: float | None) -> ReadValues | None:
        """Check that ``accounts`` exist. Returns None if so, and otherwise the result of a failed read."""
        try:
            await self._require_accounts(accounts, deadline_s)
        except UnknownAccountError as error:
            return ReadValues("refused", UNKNOWN_ACCOUNT, 0, 0, {}, 0, 0.0, str(error))
        except ReadError as error:
            return error.values
        return None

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
        await self._require_accounts(balances, deadline_s)
        await read_balances(self, balances, level, self._timeout_s(deadline_s), deadline_s is not None)
        return balances

    def _start_balance_reads(
        self, accounts: Collection[AccountId], level: Level, deadline: float
    ) -> Sequence[Awaitable[ReadValues]]:
        return read_by_cluster(self, accounts, level, deadline)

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
        from consensus.client.statements.statement_call import read_statement  # loads NumPy

        await self._require_accounts((request.account,), deadline_s)
        self.require_running()
        read = partial(self.read, [request.account], deadline_s=self._timeout_s(deadline_s))
        return await read_statement(self, request, read)

    async def keyed_sessions(self, cluster: ClusterId) -> KeyedSessions | None:
        """Internal: ask a cluster's leader for the highest transaction number in each of the site's sessions.

        These are the sessions in which the site pays under idempotency keys. Returns None if the leader does
        not answer. The client need not be started.
        """
        if (channel := self._channels.get(cluster)) is None:
            return None
        answer = await ask_leader(channel.leadership.leader_first(), self.operator)
        return None if answer is None or self.identity.excludes(answer.bank) else answer

    async def _require_accounts(self, accounts: Collection[AccountId], deadline_s: float | None) -> None:
        last = self.last_account
        if unheard_of := [account for account in accounts if last < account <= ACCOUNTS_MAX]:
            last = await self.count_accounts(max(unheard_of), deadline_s=deadline_s)
        for account in accounts:
            if not 1 <= account <= last:
                raise UnknownAccountError(account, last)

    # --- for subclasses ---------------------------------------------------

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            raise ClientError("the client is not started; call start() first")
        return self._loop

    def require_running(self) -> None:
        if not self._running:
            raise ClientError(NOT_RUNNING)

    def session_for(self, prefix: bytes) -> Session:
        """A session whose id starts with ``prefix``, and that has room for further transactions."""
        return self.dispatcher.session_for(prefix)

    def give_up(self, pending: Pending) -> None:
        """Complete ``pending`` as ``unknown`` if an attempt is unanswered, and otherwise as ``refused``."""
        self.dispatcher.give_up(pending)

    def _is_own_node(self, link: NodeLink) -> bool:
        """Whether the process at the link's address belongs to this bank, and not to a copy of it."""
        return True

    def _outage_message(self, cluster: ClusterId) -> str:
        failures = () if self.dispatcher.links.is_any_up else self.failures.values()
        mismatch = next(filter(is_mismatch, failures), "")
        return mismatch or self._channels[cluster].outage.no_majority_message(self.now())

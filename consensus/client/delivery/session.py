"""A client's sessions: each numbers transactions and tracks which numbers are settled.

If the client gives up waiting for an answer, the transaction's result is ``unknown``. Its number stays open
until the client has resolved it. If the number were settled earlier, nodes could not distinguish a late copy
of the transaction from a new one.
"""

import asyncio
import secrets
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from consensus.client.errors import ClientError
from consensus.client.results import TxResult
from consensus.protocol import session_rules
from consensus.protocol.messages.bulk import BulkRequest
from consensus.protocol.messages.client import Outcome
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import (
    OPEN_NUMBERS_MAX,
    SESSION_BYTES,
    AccountId,
    ClusterId,
    NodeId,
    SessionId,
    TxId,
    payer_of,
)

SPAN_MAX: Final = OPEN_NUMBERS_MAX * 3 // 4
"""The client starts a new session when the next number is this far ahead of ``settled_below``.

Nodes allow a distance of ``OPEN_NUMBERS_MAX``. The client stays below that limit, because a node's copy of
``settled_below`` lags behind the client's.
"""

type OnDone = Callable[[TxResult], None]
type Tries = tuple[tuple[NodeId, int], ...]
"""Requests about a transaction, each as the node that it was sent to and its serial."""


class Pending(msgspec.Struct, gc=False, eq=False):
    """A transaction that is waiting for an answer.

    Attributes:
        item: the transaction as it appears in a Submit message, identical in every attempt.
        clusters: the clusters of the transaction; the first one coordinates and gets the request.
        started_s: when the transaction was submitted, on the monotonic clock.
        deadline_s: when the client gives up, on the monotonic clock.
        sent_to: the node that the last attempt was sent to; 0 before the first attempt.
        resend_s: when the next attempt is due.
        unanswered: the number of attempts that were not refused. If above 0, the transaction may have run.
        refusal: the reason of the last refusal; 0 if there was none.
        queued: whether the transaction is waiting to be sent, in its cluster's queue or after a delay.
        bulk: the request, if the transaction is a bulk. ``item`` then has only the number.
        tries: the requests that ``unanswered`` counts.
        last_account: the highest id that the client knew when the transaction was submitted.
    """

    item: Item
    session: Session
    clusters: tuple[ClusterId, ...]
    on_done: OnDone
    started_s: float
    deadline_s: float
    sent_to: NodeId = 0
    resend_s: float = 0.0
    attempts: int = 0
    unanswered: int = 0
    refusal: int = 0
    queued: bool = True
    done: bool = False
    bulk: BulkRequest | None = None
    tries: Tries = ()
    last_account: AccountId = 0

    def stays(self, last_initial: AccountId) -> bool:
        """Whether the transaction must not be redirected to another cluster, where it could run twice.

        Usually a redirect is safe, because an outcome migrates with its payer. But two kinds of outcome stay
        where they were logged: that of a bulk, and an abort from before the bank's first opening whose payer
        did not exist yet. If that payer is opened later, the aborted transaction could commit in another
        cluster.
        """
        may_precede_openings = self.last_account == last_initial < payer_of(self.item.legs)
        return self.bulk is not None or (may_precede_openings and self.unanswered > 0)

    def on_sent(self, node: NodeId, serial: int) -> None:
        self.unanswered += 1
        self.tries += ((node, serial),)

    def on_refused(self, node: NodeId, serial: int) -> None:
        if (node, serial) in self.tries:
            self.tries = tuple(each for each in self.tries if each != (node, serial))
            self.unanswered -= 1


class Unsettled(msgspec.Struct, gc=False):
    """A transaction whose result was ``unknown``.

    Attributes:
        clusters: the clusters to ask for its outcome.
        stored: its outcome from the log, if an answer arrived after the client had given up.
        epoch: from the same late answer, the number of account ownership changes that the node had applied.
        tries: the requests by which it may have run; None if they are not known.
    """

    clusters: tuple[ClusterId, ...]
    legs: tuple[int, ...]
    stored: Outcome | None = None
    epoch: int = 0
    tries: Tries | None = None

    @classmethod
    def of(cls, pending: Pending) -> Unsettled:
        return cls(pending.clusters, pending.item.legs, tries=pending.tries)


class Session:
    """One session of a client, and its *open* numbers: those of the transactions that are not settled yet.

    Attributes:
        id: 16 bytes: the ``prefix``, followed by random bytes.
        prefix: usually empty. It marks the session's transactions, for example as ones to trace.
        next_number: the number of the next transaction; the first is 1.
        pending: transactions that are waiting for an answer, by number. The keys ascend, except that a number
            from :meth:`reserve` may be added out of order.
        unknown: unresolved transactions whose result was ``unknown``, by number.
        opened: the clusters that have confirmed that they accept transactions of this session.
        answered_below: the number after the highest whose outcome has arrived.
        told_below: the latest ``settled_below`` that each cluster was sent.
        bulks_in: the cluster that gets the session's bulks; 0 if it has none.
        abandoned: the numbers that a ``transfer_many`` left open when it ended. They stay open unless this
            client resumes or resolves that call.
    """

    __slots__ = (
        "_reserved_or_unknown",
        "_settled_below_cache",
        "abandoned",
        "answered_below",
        "bulks_in",
        "id",
        "next_number",
        "opened",
        "pending",
        "prefix",
        "told_below",
        "unknown",
    )

    def __init__(self, session_id: SessionId | None = None, *, prefix: bytes = b"") -> None:
        self.prefix = prefix
        if session_id is None:
            session_id = prefix + secrets.token_bytes(SESSION_BYTES - len(prefix))
        self.id: SessionId = session_id
        self.next_number = 1
        self.pending: dict[int, Pending] = {}
        self.unknown: dict[int, Unsettled] = {}
        self.opened: set[ClusterId] = set()
        self.answered_below = 1
        self.told_below: dict[ClusterId, int] = {}
        self.bulks_in: ClusterId = 0
        self.abandoned: set[int] = set()
        # The lowest open number is usually the first key of `pending`. These open numbers are the exceptions:
        # they are missing from `pending`, or out of order in it.
        self._reserved_or_unknown: set[int] = set()
        # The last computed `settled_below`. It is a lower bound, which is usually enough to decide `full`.
        self._settled_below_cache = 1

    def take_number(self) -> int:
        """Allocate the next number. The caller must add its transaction to ``pending`` immediately."""
        number = self.next_number
        self.next_number = number + 1
        return number

    def reserve(self) -> int:
        """Reserve the next number for a later transaction. Until it is settled, no higher one can be."""
        number = self.take_number()
        self._reserved_or_unknown.add(number)
        return number

    def is_reserved(self, number: int) -> bool:
        return (
            number in self._reserved_or_unknown and number not in self.pending and number not in self.unknown
        )

    def on_outcomes(self, numbers: list[int]) -> Collection[int]:
        """Note that the outcomes of ``numbers`` have arrived.

        Returns those of ``numbers`` that were reserved in advance or had the result ``unknown``. The program
        may have stored their ids, and needs time to record their outcomes.
        """
        if numbers and (highest := max(numbers)) >= self.answered_below:
            self.answered_below = highest + 1
        return self._reserved_or_unknown.intersection(numbers) if self._reserved_or_unknown else ()

    def hold_unknown(self, number: int, unsettled: Unsettled) -> None:
        """Record that the result of transaction ``number`` is ``unknown``, and keep the number unsettled."""
        self.unknown[number] = unsettled
        self._reserved_or_unknown.add(number)

    def may_have_run_outside(self, number: int, nodes: Collection[NodeId]) -> bool:
        """Whether transaction ``number`` may have been sent to a node that is not in ``nodes``.

        This is always true for a transaction that is still pending, since its next try may go to any node
        before a delayed resolve arrives.
        """
        transaction = self.unknown.get(number)
        if transaction is None or transaction.tries is None:
            return True
        return any(node not in nodes for node, _ in transaction.tries)

    def settle(self, number: int) -> None:
        """Settle ``number``, because the client has its outcome or the transaction will never run."""
        self.unknown.pop(number, None)
        if self._reserved_or_unknown:
            self._reserved_or_unknown.discard(number)

    @property
    def settled_below(self) -> int:
        """The lowest transaction number that is pending, reserved or ``unknown``; else the next number."""
        lowest = next(iter(self.pending), self.next_number)
        if self._reserved_or_unknown:
            return min(lowest, *self._reserved_or_unknown)
        return lowest

    @property
    def in_doubt(self) -> bool:
        """Whether a transaction may have run whose outcome the client lacks."""
        return bool(self.unknown) or session_rules.is_in_doubt(self.pending.values())

    @property
    def idle(self) -> bool:
        """Whether every transaction number of the session is settled, so that the session can be dropped."""
        return not self.pending and not self._reserved_or_unknown

    @property
    def is_only_kept_to_resolve(self) -> bool:
        """Whether the session has unsettled transactions, and the client has given up on all of them."""
        if self.pending or not self._reserved_or_unknown:
            return False
        return not self._reserved_or_unknown.difference(self.unknown, self.abandoned)

    @property
    def full(self) -> bool:
        """Whether the session can take no more transactions for now; see :data:`SPAN_MAX`."""
        if self.next_number - self._settled_below_cache < SPAN_MAX:
            return False
        self._settled_below_cache = self.settled_below
        return self.next_number - self._settled_below_cache >= SPAN_MAX


class Sessions:
    """The sessions of one client: those in use, and earlier ones that still have unsettled transactions.

    A session id may start with a *prefix* that marks its transactions, such as ``types.KEPT_PREFIX``. The
    client has one session in use for each prefix. The one without a prefix is ``current``.

    A program that has stored a transaction's id may be killed before it records the outcome, and must then be
    able to resolve it. So the bank has to keep such an outcome for a while, in one of two ways.

    Attributes:
        are_guarded: if true, the program holds its outcomes in the bank, by keeping a lower number reserved.
        unrecorded: otherwise, each session's lowest number whose outcome the program may not have recorded.
            That outcome is kept until the program's next transaction.
    """

    def __init__(self) -> None:
        self.current = Session()
        self._by_prefix: dict[bytes, Session] = {}
        self._by_id: dict[SessionId, Session] = {self.current.id: self.current}
        self.are_guarded = False
        self.unrecorded: dict[Session, int] = {}

    def get(self, session_id: SessionId) -> Session | None:
        return self._by_id.get(session_id)

    def all(self) -> list[Session]:
        """The sessions in use, and earlier ones that still have unsettled transactions."""
        return list(self._by_id.values())

    def in_use_for_prefix(self, prefix: bytes) -> Session | None:
        return self._by_prefix.get(prefix) if prefix else self.current

    @property
    def in_use(self) -> list[Session]:
        """The sessions that accept new transactions."""
        return [self.current, *self._by_prefix.values()]

    @property
    def outstanding(self) -> int:
        return sum(len(session.pending) for session in self._by_id.values())

    def begin(self, prefix: bytes, earlier_max: int) -> Session:
        """Replace the session in use for ``prefix`` by a new one.

        An earlier session is kept until its numbers and outcomes are settled. Of those that are only kept to
        resolve their unknown outcomes, the oldest are dropped if there are more than ``earlier_max``.
        """
        new_session = Session(prefix=prefix)
        if prefix:
            self._by_prefix[prefix] = new_session
        else:
            self.current = new_session
        self._by_id |= {self.current.id: self.current, new_session.id: new_session}
        earlier = [session for session in self._by_id.values() if not self._is_in_use(session)]
        unused = [session for session in earlier if session.idle and session.answered_below == 1]
        unresolved = [session for session in earlier if session.is_only_kept_to_resolve]
        for session in unused + unresolved[: max(len(unresolved) - earlier_max, 0)]:
            del self._by_id[session.id]
        return new_session

    def _is_in_use(self, session: Session) -> bool:
        return self.in_use_for_prefix(session.prefix) is session

    def drop_if_finished(self, session: Session) -> bool:
        """Drop ``session`` if it is no longer in use and all its numbers are settled. Returns True if so."""
        is_finished = session.idle and not self._is_in_use(session)
        if is_finished:
            del self._by_id[session.id]
        return is_finished

    def await_recording(self, session: Session, number: int) -> None:
        """Keep the outcome of ``number`` in the bank until the program has had time to record it.

        Called when the program gets the outcome of an id that it may have stored. This is not needed with
        ``are_guarded``, nor for bulks, whose calls keep their own numbers open.
        """
        if not self.are_guarded and not session.bulks_in:
            self.unrecorded[session] = min(number, self.unrecorded.get(session, number))

    def deletable_below(self, session: Session) -> int:
        """The number below which the nodes may delete the session's outcomes.

        The program has received and recorded all of these outcomes. The number is at most one above that of
        the highest outcome received. A site compares it with its own database, and would take a higher one as
        proof that the database has lost payments.
        """
        unrecorded = self.unrecorded.get(session, session.next_number)
        return min(session.settled_below, session.answered_below, unrecorded)

    def retire(self, session: Session) -> None:
        """Stop using ``session`` for new transactions. Does nothing if the session's id has no prefix."""
        if self._by_prefix.get(session.prefix) is session:
            del self._by_prefix[session.prefix]

    def find_reserved(self, tx_id: TxId) -> tuple[Session, int]:
        """The session and number of a transaction id that was reserved in advance (``Session.reserve``).

        Raises:
            ClientError: the id was not reserved by this client, or has already been used.
        """
        session = self._by_id.get(tx_id.session)
        if session is None or not session.is_reserved(tx_id.number):
            raise ClientError(
                f"{tx_id} is not an unused id of this client; use resolve() for one that was submitted"
            )
        return session, tx_id.number

    def clear(self) -> None:
        """Drop all sessions; :meth:`begin` creates the next one."""
        self._by_id.clear()
        self._by_prefix.clear()
        self.unrecorded.clear()


def complete_future[T](future: asyncio.Future[T], result: T) -> None:
    """Set the future's result, unless the task that awaited it was cancelled."""
    if not future.done():
        future.set_result(result)

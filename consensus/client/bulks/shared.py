"""What the ``transfer_many`` calls of a client share, and the progress that their callers store."""

import asyncio
import zlib
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import islice
from typing import Final, NamedTuple, Protocol

import msgspec

from consensus.client.bulks.canaries import Canaries
from consensus.client.delivery import rerouting
from consensus.client.delivery.cluster_channel import ClusterChannel
from consensus.client.delivery.resolves import Resolves
from consensus.client.delivery.session import Session, Sessions
from consensus.client.errors import OperatorError
from consensus.client.results import IN_DOUBT
from consensus.core.bank.origin import Origin
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, SessionId, Slot, TxId

LOCAL_BULKS_MAX: Final = 3
"""The most large bulks without a two-phase commit that a client has in flight to one cluster.

More would only wait at the leader, or be refused.
"""
ORIGIN_TIMEOUT_S: Final = 2.0
_GAP_S: Final = 0.005
"""A pause between two bulks that need the same accounts.

It lets transactions run that have waited for the first bulk's locks.
"""
_ITERATIONS_TO_SEND: Final = 3
"""The event loop needs this many iterations to send the next bulk.

The bulk's task, its cluster's channel and the connection take one each.
"""

type Save = Callable[[bytes], object]
type Hindrance = Callable[[SessionId, AccountId, float], Awaitable[tuple[str, str] | None]]
"""The type of a check that can stop a ``transfer_many`` before it sends a bulk.

The check gets the bulk's session, its first sender, and the seconds that the call has left. It returns None
to let the call go on, or a reason and a detail to end it.
"""


class Host(rerouting.Host, Protocol):
    topology: Topology

    def require_running(self) -> None: ...

    async def wait_for_incarnation(self, at_least: int, timeout_s: float | None = None) -> bool: ...

    def session_for(self, prefix: bytes) -> Session: ...

    async def count_accounts(self, at_least: AccountId, timeout_s: float) -> AccountId: ...

    async def wait_open(
        self, tx_id: TxId | str, payers: Iterable[AccountId], *, timeout_s: float | None = None
    ) -> bool: ...


class Flight(NamedTuple):
    """A transaction of a ``transfer_many`` that may have been sent: a bulk or a single transfer.

    ``rows`` are the indexes of its transfers in the call. ``payer`` is 0 for a bulk, whose outcome stays in
    ``cluster``.
    """

    id: TxId
    cluster: ClusterId
    payer: AccountId
    rows: Sequence[int]


class Decision(NamedTuple):
    """Records in a call's progress that one of its transactions has its outcome in ``slot`` of ``cluster``.

    ``row_bits`` is a bitmap of the transfers in that transaction, starting at the index ``first_row``.

    ``is_located`` is false in records of release 0.4. In these, ``cluster`` is only the cluster that
    answered. A single transfer's outcome may have migrated there from the cluster that logged it.
    """

    id: TxId
    cluster: ClusterId
    payer: AccountId
    slot: Slot
    first_row: int
    row_bits: bytes
    is_located: bool = False


class Resumes(NamedTuple):
    """How often a call was resumed, and the state that lets only one of two competing resumes run.

    To run, the n-th resume must be the first to store its bid under transaction number n of ``session``
    (``resuming.bid``). ``won`` counts the resumes that did. ``bids`` are the bids that may have been sent,
    but have no answer yet. The id of the cluster that stores the bids may be appended to ``session``
    (``canaries.place_of``).
    """

    session: SessionId = b""
    won: int = 0
    bids: tuple[int, ...] = ()


class Progress(NamedTuple):
    """What a ``transfer_many`` gives its caller to save, so that the call can be resumed.

    ``codes`` has the status of each transfer. ``flights`` are the transactions that may have been sent but
    have no outcome yet; in ``codes``, their transfers are marked as not run.

    Callers store the progress, so later releases must be able to read it. Release 0.3 wrote only the first
    three fields. The encoding also names the bank (:func:`bank_of`).
    """

    checksum: int
    codes: bytes
    flights: list[Flight]
    incarnation: int = 0
    decisions: Sequence[Decision] = ()
    resumes: Resumes = Resumes()


class _Turn(msgspec.Struct, eq=False):
    """A bulk's place in the client's queue of bulks. It may be sent once all ``earlier`` turns have ended.

    A second bulk that goes to the cluster ``open_to`` may share this turn, since that cluster's leader runs
    the two one after the other.
    """

    accounts: Collection[AccountId]
    open_to: ClusterId
    earlier: list[asyncio.Event]
    end: asyncio.Event
    is_local: bool
    is_optimistic: bool
    """Whether the bulk is small and its accounts are not busy. Two such bulks do not wait for each other."""

    def conflicts_with(self, other: _Turn) -> bool:
        if self.is_local or other.is_local:  # a large local bulk nearly always shares an account
            return self.is_local != other.is_local
        return _overlap(self.accounts, other.accounts)


class Bulks:
    """The state that a client's ``transfer_many`` calls share, such as canaries and the queue of bulks."""

    def __init__(
        self, host: Host, channels: Mapping[ClusterId, ClusterChannel], sessions: Sessions, resolves: Resolves
    ) -> None:
        self.host = host
        self.channels = channels
        self.sessions = sessions
        self.resolves = resolves
        self.canaries = Canaries(host, channels, resolves)
        self.rerouting = rerouting.Rerouting(host, channels)
        self.prefix = b"bulk"
        self.hindrance: Hindrance | None = None
        """A check that can end a call before its next bulk, if the call saves its progress.

        The site uses it to stop paying when its database has lost idempotency keys.
        """
        self.first_incarnation = 0
        """The first incarnation that a node has reported to this client.

        A call that began before any node had answered counts as begun in this incarnation.
        """
        self._turns: list[_Turn] = []
        self._small_bulks_at: Counter[AccountId] = Counter()
        self.places: dict[ClusterId, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(LOCAL_BULKS_MAX)
        )
        self.split_until_s = 0.0
        """Until this time, each bulk has its receivers in one cluster, since a cluster has failed to vote."""
        self.contended_until_s = 0.0
        """Until this time, bulks that need the same accounts are sent one at a time, and not in pairs.

        Other transactions are known to need the same locks, and would have to wait for both bulks of a pair.
        """
        self._origins: dict[tuple[str, int, ClusterId], Origin] = {}

    @asynccontextmanager
    async def turn(
        self,
        accounts: Collection[AccountId],
        ordered_by: ClusterId = 0,
        *,
        is_local: bool = False,
        parties: Sequence[AccountId] = (),
    ) -> AsyncIterator[None]:
        """Wait until a bulk on ``accounts`` may be sent, and hold back conflicting bulks within the block.

        Two bulks across clusters that share an account would abort each other, so they take turns. There are
        three exceptions:

        * Two bulks that go to the same cluster (``ordered_by``) are sent together, because its leader logs
          the second right behind the decision on the first.
        * Bulks within one cluster (``is_local``) take no locks, so they do not wait for each other.
        * Small bulks are cheap to send again, so they do not wait for each other either, unless their
          accounts are busy. For a small bulk, pass the sender and receiver of each transfer as ``parties``.
          Its accounts are busy if other small bulks use them at least once per transfer on average.
        """
        counts, counted = self._small_bulks_at, accounts if parties else ()
        is_optimistic = 2 * sum([counts.get(account, 0) for account in parties]) < len(parties)
        own = _Turn(accounts, ordered_by, [], asyncio.Event(), is_local, is_optimistic)
        self._queue_turn(own)
        counts.update(counted)
        try:
            for end in own.earlier:  # the list may grow meanwhile
                await end.wait()
            if own.earlier and ordered_by and self.host.now() < self.contended_until_s:
                await asyncio.sleep(_GAP_S)
            yield
        finally:
            self._turns.remove(own)
            own.end.set()
            for account in counted:
                if left := counts.pop(account) - 1:
                    counts[account] = left
        # The bank idles until the next bulk is sent, so that goes before reading this one's outcome.
        for _ in range(_ITERATIONS_TO_SEND if self._turns and not is_optimistic else 0):
            await asyncio.sleep(0)

    def _queue_turn(self, own: _Turn) -> None:
        turns, ordered_by = self._turns, own.open_to
        place = len(turns)
        may_share = ordered_by != 0 and self.host.now() >= self.contended_until_s
        partner = next((turn for turn in turns if turn.open_to == ordered_by), None) if may_share else None
        if partner is not None:
            place = turns.index(partner) + 1
            partner.open_to = own.open_to = 0  # an endless turn would starve the other clusters
        for index, other in enumerate(turns):
            if (
                (own.is_optimistic and other.is_optimistic)
                or other is partner
                or not own.conflicts_with(other)
            ):
                continue
            if index < place or all(end.is_set() for end in other.earlier):
                own.earlier.append(other.end)
            else:
                other.earlier.append(own.end)
        turns.insert(place, own)

    async def origins(self, clusters: set[ClusterId]) -> dict[ClusterId, Origin]:
        """The origin of each of ``clusters``. A cluster that does not answer is left out."""
        present = self.host.identity.name, self.host.incarnation
        known = clusters & self.host.topology.listed_by_id.keys()
        await asyncio.gather(*(self._learn_origin(*present, each) for each in known))
        return {key[2]: origin for key, origin in self._origins.items() if key[:2] == present}

    async def _learn_origin(self, bank: str, incarnation: int, cluster: ClusterId) -> None:
        for node in self.channels[self.host.heir_of(cluster)].leadership.leader_first():
            if (bank, incarnation, cluster) in self._origins:
                return
            try:
                async with self.host.operator(node) as operator:
                    reply = await operator.call("origin", cluster=cluster, timeout_s=ORIGIN_TIMEOUT_S)
            except TimeoutError, ConnectionError, OperatorError:
                continue
            if reply["origin"] is not None:
                self._origins[bank, reply["incarnation"], cluster] = msgspec.convert(reply["origin"], Origin)


def _overlap(accounts: Collection[AccountId], others: Collection[AccountId]) -> bool:
    """Whether the two collections share an account.

    Large bulks usually share one of their lowest accounts, which saves looking at the rest.
    """
    return any(not set(islice(accounts, count)).isdisjoint(islice(others, count)) for count in (64, None))


def codes_of(progress: bytes) -> bytes:
    """The :attr:`BulkResult.codes` as far as ``progress`` knows them, without asking the bank."""
    decoded = decode_progress(progress)
    codes = bytearray(decoded.codes)
    for flight in decoded.flights:
        for row in flight.rows:
            codes[row] = IN_DOUBT
    return bytes(codes)


def encode_progress(progress: Progress, bank: str = "") -> bytes:
    """Encode ``progress`` with a checksum, and with the identity ``bank`` if there is one.

    The identity is disguised as an extra, empty element of ``decisions``, so that earlier releases can still
    read the progress, and keep the identity when they save it.
    """
    if bank:
        name = Decision(TxId(bank.encode(), 0), cluster=0, payer=0, slot=0, first_row=0, row_bits=b"")
        progress = progress._replace(decisions=[*progress.decisions, name])
    data = msgspec.msgpack.encode(progress)
    return zlib.crc32(data).to_bytes(4) + data


def decode_progress(progress: object) -> Progress:
    decoded = _decode(progress)
    return decoded._replace(decisions=[each for each in decoded.decisions if each.row_bits])


def bank_of(progress: bytes) -> str:
    """The identity of the bank in which the call began; empty if the progress does not name it."""
    names = (each.id.session.decode() for each in _decode(progress).decisions if not each.row_bits)
    return next(names, "")


def _decode(progress: object) -> Progress:
    data = bytes(progress) if isinstance(progress, bytes | bytearray | memoryview) else b""
    if len(data) <= 4 or zlib.crc32(data[4:]).to_bytes(4) != data[:4]:
        raise ValueError(f"not the progress of a transfer_many, or damaged: {progress!r:.40}")
    return msgspec.msgpack.decode(data[4:], type=Progress)

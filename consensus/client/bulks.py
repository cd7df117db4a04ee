"""What the ``transfer_many`` calls of a client share, and the progress that their callers store."""

from __future__ import annotations

import asyncio
import zlib
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final, NamedTuple, Protocol

import msgspec

from consensus.client import cluster_channel
from consensus.client.cluster_channel import ClusterChannel
from consensus.client.errors import OperatorError
from consensus.client.operator import Operator
from consensus.client.resolves import Resolves
from consensus.client.results import IN_DOUBT
from consensus.client.routing import Directory
from consensus.client.session import Session, Sessions
from consensus.core.bank.origin import Origin
from consensus.protocol.messages.bulk import SubmitBulk
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId, SessionId, Slot, TxId

LOCAL_BULKS_MAX: Final = 3
"""Large bulks in flight within one cluster. More would only wait at the leader, or be refused."""
RELEASE_S: Final = 1.0
ORIGIN_TIMEOUT_S: Final = 2.0

Save = Callable[[bytes], Awaitable[object]]


class Host(cluster_channel.Host, Protocol):
    topology: Topology
    incarnation: int
    directory: Directory

    def require_running(self) -> None: ...

    async def wait_for_incarnation(self, at_least: int, timeout_s: float | None = None) -> bool: ...

    def operator(self, node: NodeId) -> Operator: ...

    def session_for(self, prefix: bytes) -> Session: ...

    async def wait_open(
        self, tx_id: TxId | str, payers: Iterable[AccountId], *, timeout_s: float | None = None
    ) -> bool: ...


class Flight(NamedTuple):
    """A transaction that may have been sent. ``payer`` is 0 for a bulk, whose outcome is in ``cluster``."""

    id: TxId
    cluster: ClusterId
    payer: AccountId
    rows: Sequence[int]


class Decision(NamedTuple):
    """A flight whose outcome was logged in ``slot``. ``row_bits`` has a bit for each row from the first.

    Release 0.4 wrote no ``is_located``. Its ``cluster`` is the one that answered, to which a single
    transfer's outcome may have moved from another log.
    """

    id: TxId
    cluster: ClusterId
    payer: AccountId
    slot: Slot
    first_row: int
    row_bits: bytes
    is_located: bool = False


class Resumes(NamedTuple):
    """How often a call was continued. The n-th continuation must win the n-th number of ``session``.

    ``bids`` are the random numbers with which it has asked for the next ones, without an answer so far.
    """

    session: SessionId = b""
    won: int = 0
    bids: tuple[int, ...] = ()


class Progress(NamedTuple):
    """Callers store this, so its encoding must stay readable. The rows of ``flights`` count as not run.

    Release 0.3 wrote the first three fields.
    """

    checksum: int
    codes: bytes
    flights: list[Flight]
    incarnation: int = 0
    decisions: Sequence[Decision] = ()
    resumes: Resumes = Resumes()


class Bulks:
    """What the calls of one client share."""

    def __init__(
        self, host: Host, channels: Mapping[ClusterId, ClusterChannel], sessions: Sessions, resolves: Resolves
    ) -> None:
        self.host = host
        self.channels = channels
        self.sessions = sessions
        self.resolves = resolves
        self._turns: dict[asyncio.Event, set[AccountId]] = {}
        """The accounts of each bulk that has or awaits its turn, by the event that ends the turn."""
        self.places: dict[ClusterId, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(LOCAL_BULKS_MAX)
        )
        self._unreleased: set[tuple[Session, ClusterId, int]] = set()
        self._origins: dict[tuple[int, ClusterId], Origin] = {}

    @asynccontextmanager
    async def turn(self, accounts: set[AccountId]) -> AsyncIterator[None]:
        """Two bulks across clusters that share an account would abort each other, so they take turns."""
        earlier = [end for end, others in self._turns.items() if not accounts.isdisjoint(others)]
        own_end = asyncio.Event()
        self._turns[own_end] = accounts
        try:
            for end in earlier:
                await end.wait()
            yield
        finally:
            del self._turns[own_end]
            own_end.set()

    def release_later(self, session: Session, cluster: ClusterId, incarnation: int = 0) -> None:
        if not self._unreleased:
            self.host.call_later(RELEASE_S, self.release_outcomes)
        self._unreleased.add((session, cluster, incarnation or self.host.incarnation))

    def release_outcomes(self) -> None:
        """Let the clusters delete the outcomes of bulks, which are large, even if no further bulk follows."""
        unreleased, self._unreleased = self._unreleased, set()
        for session, cluster, incarnation in unreleased:
            if incarnation == self.host.incarnation:  # a restored cluster may have other outcomes for the ids
                self.channels[cluster].send_bulk(session, SubmitBulk(session.id, 0, 0, cluster, 0))

    async def origins(self, clusters: set[ClusterId]) -> dict[ClusterId, Origin]:
        """What ``clusters`` have inherited. One that does not answer is left out."""
        incarnation = self.host.incarnation
        await asyncio.gather(*(self._learn_origin(incarnation, each) for each in clusters & {*self.channels}))
        return {each: origin for (told_in, each), origin in self._origins.items() if told_in == incarnation}

    async def _learn_origin(self, incarnation: int, cluster: ClusterId) -> None:
        members, leader = self.host.topology.cluster_by_id[cluster].members, self.channels[cluster].leadership
        for node in sorted(members, key=lambda node: node != leader.leader):
            if (incarnation, cluster) in self._origins:
                return
            try:
                async with self.host.operator(node) as operator:
                    reply = await operator.call("origin", timeout_s=ORIGIN_TIMEOUT_S)
            except (TimeoutError, ConnectionError, OperatorError):
                continue
            if reply["origin"] is not None:
                self._origins[reply["incarnation"], cluster] = msgspec.convert(reply["origin"], Origin)


def codes_of(progress: bytes) -> bytes:
    """The :attr:`BulkResult.codes` as far as ``progress`` knows them, without asking the bank."""
    decoded = decode_progress(progress)
    codes = bytearray(decoded.codes)
    for flight in decoded.flights:
        for row in flight.rows:
            codes[row] = IN_DOUBT
    return bytes(codes)


def encode_progress(progress: Progress) -> bytes:
    data = msgspec.msgpack.encode(progress)
    return zlib.crc32(data).to_bytes(4) + data


def decode_progress(progress: object) -> Progress:
    data = bytes(progress) if isinstance(progress, bytes | bytearray | memoryview) else b""
    if len(data) <= 4 or zlib.crc32(data[4:]).to_bytes(4) != data[:4]:
        raise ValueError(f"not the progress of a transfer_many, or damaged: {progress!r:.40}")
    return msgspec.msgpack.decode(data[4:], type=Progress)

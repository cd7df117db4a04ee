"""Keeps canaries, which let a ``transfer_many`` be resumed safely (docs/protocol/bulks.md). Internal.

Resumes of a call compete for the right to run by making *bids* in one session (``resuming.bid``). If a
cluster lacks that session, either nobody has resumed yet, or the session was evicted and a second resume
would pay twice. A canary tells these cases apart.

A *canary* is a session that is opened and never used. A cluster evicts its least recently used session
first, so while it has a canary, it has evicted no session that was opened later.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, Protocol

from consensus.client.delivery.resolves import Resolves
from consensus.client.results import SESSION_EXPIRED, TxResult
from consensus.protocol.messages.client import Open
from consensus.protocol.types import SESSION_BYTES, ClusterId, SessionId

RENEW_S: Final = 60.0
"""How long a client's calls share one canary before the client opens a new one.

A canary for each call would soon fill a cluster's table of sessions.
"""
_OPEN_TIMEOUT_S: Final = 10.0
_SUFFIX: Final = b"::canary"
_STEM_BYTES: Final = SESSION_BYTES - len(_SUFFIX)
"""The length of a canary's *stem*: the random first bytes of its session id.

The session that stores a call's bids has an id with the same stem, so a resume can find the canary.
"""


class Host(Protocol):
    incarnation: int

    def now(self) -> float: ...


class _Canary(NamedTuple):
    stem: bytes
    incarnation: int
    opened_s: float


class Canaries:
    def __init__(self, host: Host, clusters: Collection[ClusterId], resolves: Resolves) -> None:
        self._host = host
        self._clusters = clusters
        self._resolves = resolves
        self._latest: dict[ClusterId, _Canary] = {}
        self._opening: dict[ClusterId, asyncio.Event] = {}

    def renew(self) -> None:
        """Start to open a canary in each cluster that lacks a recent one."""
        for cluster in self._clusters:
            canary = self._canary_in(cluster)
            is_recent = canary is not None and self._host.now() - canary.opened_s < RENEW_S
            if not is_recent and cluster not in self._opening:
                stem, self._opening[cluster] = secrets.token_bytes(_STEM_BYTES), asyncio.Event()
                on_done = partial(self._on_answer, cluster, stem)
                self._resolves.open(Open(stem + _SUFFIX), cluster, _OPEN_TIMEOUT_S, on_done)

    def _on_answer(self, cluster: ClusterId, stem: bytes, failure: TxResult | None) -> None:
        if failure is None:
            self._latest[cluster] = _Canary(stem, self._host.incarnation, self._host.now())
        self._opening.pop(cluster).set()

    def _canary_in(self, cluster: ClusterId) -> _Canary | None:
        canary = self._latest.get(cluster)
        return canary if canary is not None and canary.incarnation == self._host.incarnation else None

    async def wait(self, cluster: ClusterId, timeout_s: float) -> None:
        """If a canary is being opened in ``cluster``, wait up to ``timeout_s`` for the confirmation."""
        if cluster in self._opening:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._opening[cluster].wait(), timeout_s)

    def new_bids(self, home: ClusterId, owner: ClusterId | None = None) -> bytes:
        """Make the id of the session in which resumes of a new call will compete. See :func:`place_of`.

        The id starts like that of a confirmed canary, so that a resume can find the canary. The session is
        preferably in the cluster ``owner``, which owns the call's first sender and so must be up anyway.
        """
        clusters = (owner or home, *self._clusters)
        confirmed = {each: canary for each in clusters if (canary := self._canary_in(each))}
        if not confirmed:
            return secrets.token_bytes(SESSION_BYTES)
        cluster = min(confirmed, key=lambda each: each in self._opening)
        session = confirmed[cluster].stem + secrets.token_bytes(SESSION_BYTES - _STEM_BYTES)
        return session if cluster == home else session + cluster.to_bytes(2)


def place_of(bids: bytes, home: ClusterId) -> tuple[SessionId, ClusterId]:
    """Split a result of ``Canaries.new_bids`` into a session id, and the cluster that stores the bids.

    That cluster is ``home``, unless another cluster's id is appended. A client of an older release would
    always bid in ``home``. It sends all the bytes as the session id, which is then too long and is refused.
    """
    return bids[:SESSION_BYTES], int.from_bytes(bids[SESSION_BYTES:]) or home


async def open_bids(
    session: SessionId, send: Callable[[Open], Awaitable[TxResult | None]]
) -> TxResult | None:
    """Open the session that stores the bids of a call's resumes, unless the cluster may have evicted it.

    The first try fails if the cluster may have evicted any session at all. The second try succeeds if the
    cluster still has this session's canary. Returns None on success, and otherwise the failure that ``send``
    has returned.
    """
    failure = await send(Open(session, in_doubt=True))
    if failure is None or failure.reason != SESSION_EXPIRED:
        return failure
    # The leader that opens the session looks for the canary itself, since an answer about it may be old.
    return await send(Open(session, canary=session[:_STEM_BYTES] + _SUFFIX))

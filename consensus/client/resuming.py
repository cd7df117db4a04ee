"""Decides whether a resumed ``transfer_many`` may pay the rest (docs/protocol/bulks.md). Internal.

It must not if the earlier call has gone on after this progress, or if another resume has come first.
"""

import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable
from functools import partial
from typing import Final

from consensus.client import canaries
from consensus.client.bulks import Flight, Resumes
from consensus.client.inquiries import Failure, Inquiries, why
from consensus.client.results import FORGOTTEN, RESUMED, SESSION_EXPIRED
from consensus.protocol.messages.client import Open
from consensus.protocol.types import ClusterId, TxId

BID_MIN: Final = 2**52
"""Above every account, so that no cluster takes a bid for a payer that it does not own."""
_FORGOTTEN: Final = (
    FORGOTTEN,
    "the bank cannot tell whether this progress was resumed before, so nothing ran now",
)


async def check_fences(
    inquiries: Inquiries, fenced: Iterable[TxId], clusters: Collection[ClusterId]
) -> Failure | None:
    """Return a failure if the earlier call may have settled one of ``fenced``, and gone on paying.

    The cluster that was told of the settling may have evicted the session. So all ``clusters`` are asked: the
    payer may have moved away and back, and a fence moves with its payer.
    """
    lowest = {tx.session: tx.number for tx in sorted(fenced, reverse=True)}
    for session, number in lowest.items():
        for cluster in list(clusters):
            if failure := await inquiries.open(cluster, Open(session, in_doubt=True), number):
                return why(failure)
    return None


async def bid(
    inquiries: Inquiries, resumes: Resumes, home: ClusterId, save: Callable[[Resumes], Awaitable[None]]
) -> Resumes | Failure:
    """A test-and-set in the bank: resolve an id that nobody submits, with a random number as its payer.

    The first such request logs an abort that names its payer, and every later one gets that abort. The bid is
    saved first, so that a caller that crashes now can recognize it as its own.
    """
    name, won, bids = resumes
    session, cluster = canaries.place_of(name, home)
    if failure := await canaries.open_bids(session, partial(inquiries.open, cluster)):
        return _FORGOTTEN if failure.reason == SESSION_EXPIRED else why(failure)
    bids = (*bids, BID_MIN + secrets.randbelow(BID_MIN))
    await save(Resumes(name, won, bids))
    for payer in bids:
        result = await inquiries.resolve(Flight(TxId(session, won + 1), cluster, payer, ()))
        if result.stored is None:
            return why(result)
        if result.stored.payer != payer:
            return RESUMED, "another call has already continued from this progress"
        won += 1
    return Resumes(name, won)

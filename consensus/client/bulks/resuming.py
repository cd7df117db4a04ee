"""Decides whether a resumed ``transfer_many`` may pay the rest (docs/protocol/bulks.md). Internal.

It must not if the earlier call kept paying after it saved this progress, or if another resume came first.
"""

import secrets
from collections.abc import Awaitable, Callable, Collection, Iterable
from functools import partial
from typing import Final

from consensus.client.bulks import canaries
from consensus.client.bulks.inquiries import Failure, Inquiries, why
from consensus.client.bulks.shared import Flight, Resumes
from consensus.client.results import FORGOTTEN, RESUMED, SESSION_EXPIRED
from consensus.protocol.messages.client import Open
from consensus.protocol.types import ClusterId, TxId

BID_MIN: Final = 2**52
"""Competing resumes each send a random number, a *bid*, in place of a resolve's payer.

Bids start here, above every account id, so that no cluster mistakes one for another cluster's account.
"""
_FORGOTTEN: Final = (
    FORGOTTEN,
    "the bank cannot tell whether this progress was resumed before, so nothing ran now",
)


async def check_fences(
    inquiries: Inquiries, fenced: Iterable[TxId], clusters: Collection[ClusterId]
) -> Failure | None:
    """Return a failure if the call that is being resumed may have kept paying after it saved its progress.

    ``fenced`` are that call's transactions for which a resolve has found only a fence. The call may have
    received their outcomes, let the bank delete them, and sent further transfers. To rule that out, every
    cluster must confirm that it has neither evicted their sessions nor settled their numbers. Asking the
    payer's owner is not enough, because the payer may have moved away and back.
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
    """Try to win the right to resume a call. Of several competing resumes, only one succeeds.

    This is a test-and-set, built from a resolve. Each resume resolves the same unused transaction id, and
    passes a random number, its *bid*, as the payer. The first request logs an abort with its bid, and all
    requests get that abort. So a resume has won if it gets its own bid back. The bid is saved before it is
    sent, so that a caller that crashes now can recognize it as its own.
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

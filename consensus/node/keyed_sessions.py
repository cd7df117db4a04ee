"""Lists the highest transaction number of each session that a site uses for requests with idempotency keys.

The site compares these numbers with its own database, to notice if it has lost keys.
"""

from heapq import nsmallest
from itertools import chain
from typing import Any, Final

from consensus.core.bank.sessions import Session
from consensus.core.bank.state import BankState
from consensus.protocol.messages.client import Status
from consensus.protocol.types import KEPT_PREFIX, KEYED_MARK, SessionId

PAGE_MAX: Final = 4_000
"""The most sessions in one reply, so that the reply fits into a frame."""
_PREFIXES: Final = (KEYED_MARK, KEPT_PREFIX + KEYED_MARK)


def page(state: BankState, after: SessionId) -> dict[str, Any]:
    """One page of the site's sessions with ids above ``after``, each with its highest transaction number.

    Only transactions that the cluster knows of count: those that are settled, decided or prepared.
    """
    ids = nsmallest(PAGE_MAX, (id for id in state.sessions if id.startswith(_PREFIXES) and id > after))
    highest = {id: _highest_sent(state.sessions[id]) for id in ids}
    for id, number in chain(state.cross.prepared, state.cross.in_convoy):
        if id in highest:
            highest[id] = max(highest[id], number)
    return {
        "numbers": {id.hex(): number for id, number in highest.items()},
        "next": ids[-1].hex() if len(ids) == PAGE_MAX else None,
        "epoch": state.epoch,
    }


def _highest_sent(session: Session) -> int:
    """The highest transaction number under which the site has sent a payment in this session.

    Aborts and fences that a resolve has stored do not count. They have paid nothing, and they do not prove
    that a payment was sent: after a restore, the site also resolves ids that the restored bank has never
    seen.
    """
    sent = (
        number
        for number, outcome in session.outcomes.items()
        if outcome.status != Status.COORDINATOR_TIMEOUT and not outcome.is_fence
    )
    return max(0, session.settled_below - 1, *sent)

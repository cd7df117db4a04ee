"""The rules by which a client treats its session. The library and the simulator's client both follow them.

A cluster that has evicted a session has forgotten what it ran (docs/protocol/sessions.md).
"""

from collections.abc import Iterable
from typing import Protocol

from consensus.protocol.messages.client import Refusal


class Attempted(Protocol):
    @property
    def unanswered(self) -> object:
        """True if a request about the transaction was sent and not refused."""


def is_in_doubt(waiting: Iterable[Attempted]) -> bool:
    """Whether one of a session's ``waiting`` transactions may have run without the client knowing.

    The client must then set ``in_doubt`` when it opens the session in a cluster.
    """
    return any(transaction.unanswered for transaction in waiting)


def may_open_to_resolve(reason: int, *, is_opened: bool) -> bool:
    """Whether a client should open its session in a cluster that has refused a resolve for ``reason``.

    A cluster also answers ``session_expired`` if it never had the session, because the client's first Open
    was lost. So unless the cluster has confirmed the session (``is_opened``), the client sends another Open.
    It sets ``in_doubt``, so that this Open fails if the session may have been evicted.
    """
    return reason == Refusal.SESSION_EXPIRED and not is_opened

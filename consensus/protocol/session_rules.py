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
    """Whether an Open must say ``in_doubt``, because one of the session's transactions may have run."""
    return any(transaction.unanswered for transaction in waiting)


def may_open_to_resolve(reason: int, *, is_opened: bool) -> bool:
    """Whether a client whose resolve was refused for ``reason`` should send an Open with ``in_doubt``.

    It should if its first Open may have been lost, so that the cluster has never had the session.
    """
    return reason == Refusal.SESSION_EXPIRED and not is_opened

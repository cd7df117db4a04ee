"""The sessions of one client: those in use, and earlier ones with open numbers."""

from __future__ import annotations

from consensus.client.errors import ClientError
from consensus.client.session import Session
from consensus.protocol.types import SessionId, TxId


class Sessions:
    """Holds the current session (for ids without a prefix), one session per prefix, and earlier sessions."""

    def __init__(self) -> None:
        self.current = Session()
        self._marked: dict[bytes, Session] = {}
        """The session in use for each prefix."""
        self._by_id: dict[SessionId, Session] = {self.current.id: self.current}

    def get(self, session_id: SessionId) -> Session | None:
        return self._by_id.get(session_id)

    def all(self) -> list[Session]:
        """The sessions in use, and earlier ones with open numbers."""
        return list(self._by_id.values())

    def of(self, prefix: bytes) -> Session | None:
        """The session in use for ``prefix``; the current one for an empty prefix."""
        return self._marked.get(prefix) if prefix else self.current

    @property
    def in_use(self) -> list[Session]:
        """The sessions that accept new transactions."""
        return [self.current, *self._marked.values()]

    @property
    def outstanding(self) -> int:
        """The number of pending transactions."""
        return sum(len(session.pending) for session in self._by_id.values())

    def begin(self, prefix: bytes, earlier_max: int) -> Session:
        """Replace the session in use for ``prefix`` by a new one.

        Earlier sessions stay while they have open numbers. If there are more than ``earlier_max``, the oldest
        ones without a pending transaction are dropped.
        """
        fresh = Session(prefix=prefix)
        if prefix:
            self._marked[prefix] = fresh
        else:
            self.current = fresh
        used = list(self._marked.values())
        kept = [session for session in self._by_id.values() if not session.idle or session in used]
        spare = len(kept) - earlier_max
        idle = [session for session in kept if not session.pending and session not in used]
        for session in idle[: max(spare, 0)]:
            kept.remove(session)
        self._by_id = {session.id: session for session in [*kept, self.current, fresh]}
        return fresh

    def retire(self, session: Session) -> None:
        """Stop using a prefixed session for new transactions."""
        if self._marked.get(session.prefix) is session:
            del self._marked[session.prefix]

    def reserved(self, tx_id: TxId) -> tuple[Session, int]:
        """The session and number of a reserved id.

        Raises:
            ClientError: the id was not reserved here, or it was used.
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
        self._marked.clear()

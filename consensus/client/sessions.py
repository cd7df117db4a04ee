"""The sessions of one client: those in use, and earlier ones that still have unsettled transactions.

A session id may start with a *prefix* that marks the session's transactions. For example, transactions with
``types.KEPT_PREFIX`` are always traced. The client has one session in use for each prefix. The *current*
session is the one in use for transactions without a prefix.
"""

from __future__ import annotations

from consensus.client.errors import ClientError
from consensus.client.session import Session
from consensus.protocol.types import SessionId, TxId


class Sessions:
    def __init__(self) -> None:
        self.current = Session()
        self._by_prefix: dict[bytes, Session] = {}
        self._by_id: dict[SessionId, Session] = {self.current.id: self.current}

    def get(self, session_id: SessionId) -> Session | None:
        return self._by_id.get(session_id)

    def all(self) -> list[Session]:
        """The sessions in use, and earlier ones with open numbers."""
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

        Earlier sessions are kept while they have open numbers. If more than ``earlier_max`` are left, the
        oldest are dropped, except for those in which a transaction is still waiting for an answer.
        """
        new_session = Session(prefix=prefix)
        if prefix:
            self._by_prefix[prefix] = new_session
        else:
            self.current = new_session
        prefixed_in_use = list(self._by_prefix.values())
        retained_sessions = [
            session for session in self._by_id.values() if not session.idle or session in prefixed_in_use
        ]
        excess_count = len(retained_sessions) - earlier_max
        droppable_sessions = [
            session for session in retained_sessions if not session.pending and session not in prefixed_in_use
        ]
        for session in droppable_sessions[: max(excess_count, 0)]:
            retained_sessions.remove(session)
        self._by_id = {session.id: session for session in [*retained_sessions, self.current, new_session]}
        return new_session

    def retire(self, session: Session) -> None:
        """Stop using a prefixed session for new transactions."""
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

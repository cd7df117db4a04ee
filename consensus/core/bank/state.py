"""The state of one cluster's bank at one slot, its hash, and its conversion to and from rows.

Rows are the format of checkpoints and state transfers. A *capture* is a copy-on-write snapshot: it yields the
rows as of one slot, piece by piece, while the state continues to change. A *view* is the NEW-VIEW entry with
which a leader began its term.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain, islice, takewhile
from struct import Struct as Packing
from typing import Final

import msgspec

from consensus.core.bank.hashing import LEAF_BITS, StateHash
from consensus.core.bank.migration_state import MOVE_TABLES, MigrationState, move_keys, move_row, restore_move
from consensus.core.bank.sessions import Session
from consensus.core.bank.twophase_rows import CROSS_TABLES, changed_rows, cross_keys, cross_row, restore_cross
from consensus.core.bank.twophase_state import TwoPhaseState
from consensus.protocol.messages.entries import NewView
from consensus.protocol.messages.rows import TABLES, Row
from consensus.protocol.types import AccountId, SessionId, Slot

VIEWS_MAX: Final = 1_000
META: Final = ("slot", "accounts_total", "epoch", "views_total", "audit")
"""State attributes that are stored as rows of the meta table."""
_ACCOUNT_LAYOUT = Packing("<4q")  # id, balance, version, epoch
_encode = msgspec.msgpack.Encoder().encode
_view_decoder = msgspec.msgpack.Decoder(NewView)


class StateError(ValueError):
    """The rows are not a complete state, or do not match their hash."""


class Account(msgspec.Struct, gc=False):
    """An account. ``version`` counts its committed changes, and ``epoch`` counts its changes of owner."""

    id: AccountId
    balance: int
    version: int = 0
    epoch: int = 0


class View(msgspec.Struct, frozen=True):
    """A chosen NEW-VIEW entry, and its slot."""

    number: int
    slot: Slot
    body: NewView


class BankState:
    """The whole replicated state. Only :class:`consensus.core.bank.machine.Machine` changes it."""

    def __init__(self, accounts_total: int) -> None:
        self.slot: Slot = 0
        self.accounts_total = accounts_total
        self.epoch = 0
        """The number of account batches that have migrated into or out of this cluster."""
        self.accounts: dict[AccountId, Account] = {}
        self.sessions: dict[SessionId, Session] = {}
        """The sessions, from the least to the most recently used."""
        self.views: deque[View] = deque(maxlen=VIEWS_MAX)
        self.views_total = 0
        self.audit = 0
        """Number of the last audit cut, a consistent snapshot across all clusters."""
        self.cross = TwoPhaseState()
        self.moves = MigrationState()
        # "Touched" means changed since the last hash.
        self.touched_accounts: set[AccountId] = set()
        self.touched_sessions: set[SessionId] = set()
        # "Dirty" means changed since the last checkpoint.
        self.dirty_accounts: set[AccountId] = set()
        self.dirty_sessions: set[SessionId] = set()
        self.dirty_views: list[View] = []
        self.dirty_rows: set[tuple[str, int | bytes]] = set()
        """(table, key) of changed rows in the two-phase-commit and migration tables."""
        self.captures: list[StateCapture] = []
        self._hash = StateHash()

    @classmethod
    def genesis(cls, accounts_total: int, first: AccountId, last: AccountId, balance: int) -> BankState:
        """The initial state, at slot 0: the accounts ``first..last``, each with ``balance``."""
        state = cls(accounts_total)
        for account in range(first, last + 1):
            state.accounts[account] = Account(account, balance)
        state.touched_accounts.update(state.accounts)
        return state

    # --- changing ----------------------------------------------------------

    def before_change(self, account: Account) -> None:
        """Call this before ``account`` changes: captures copy its row, and the next hash includes it."""
        for capture in self.captures:
            capture.keep(account.id)
        self.touched_accounts.add(account.id)

    def touch_session(self, session: SessionId) -> None:
        self.touched_sessions.add(session)

    def committed_balance(self, account: Account) -> int:
        """The balance without the delta of a prepared transaction."""
        return account.balance - self.cross.undo.get(account.id, 0)

    # --- hash ------------------------------------------------------------

    def digest(self) -> bytes:
        """16-byte hash of the whole state."""
        put = self._hash.put
        # A leaf is a group of neighbouring accounts that share a digest. In the names of the hashed parts,
        # "a" stands for accounts, "s" for a session, and "v" (in `add_view`) for a view.
        for leaf in {account >> LEAF_BITS for account in self.touched_accounts}:
            put(("a", leaf), self._leaf_bytes(leaf))
        for session_id in self.touched_sessions:
            session = self.sessions.get(session_id)
            put(("s", session_id), None if session is None else _encode(_session_row(session)))
        migration_rows = [move_row(self.moves, table, key) for table, key in self.moves.touched]
        for row in chain(changed_rows(self.cross), migration_rows):
            name = (row.table, row.key)
            put(name, None if row.values is None else _encode(row))
            self.dirty_rows.add(name)
        self.moves.touched.clear()
        self.dirty_accounts |= self.touched_accounts
        self.dirty_sessions |= self.touched_sessions
        self.touched_accounts.clear()
        self.touched_sessions.clear()
        put("meta", _encode(self._meta()))
        return self._hash.digest()

    def _leaf_bytes(self, leaf: int) -> bytes | None:
        first = leaf << LEAF_BITS
        accounts = filter(None, map(self.accounts.get, range(first, first + (1 << LEAF_BITS))))
        return b"".join([_ACCOUNT_LAYOUT.pack(a.id, a.balance, a.version, a.epoch) for a in accounts]) or None

    def _table_row(self, table: str, key: int | bytes) -> Row:
        if table in CROSS_TABLES:
            return cross_row(self.cross, table, key)
        return move_row(self.moves, table, key)

    def _table_keys(self) -> Iterator[tuple[str, int | bytes]]:
        yield from cross_keys(self.cross)
        yield from move_keys(self.moves)

    def _meta(self) -> list[tuple[str, int]]:
        return [(name, getattr(self, name)) for name in META]

    def add_view(self, slot: Slot, body: NewView) -> None:
        """Store a NEW-VIEW entry; above :data:`VIEWS_MAX`, the oldest is dropped."""
        if len(self.views) == VIEWS_MAX:
            self._hash.put(("v", self.views[0].number), None)
        view = View(self.views_total, slot, body)
        self.views_total += 1
        self.views.append(view)
        self.dirty_views.append(view)
        self._hash.put(("v", view.number), _encode(_view_row(view)))

    def longest_idle(self) -> SessionId:
        """The session to evict next: the least recently used one, by slot.

        The lowest id breaks a tie, because the order of use within a slot is not stored.
        """
        sessions = iter(self.sessions.values())
        first = next(sessions)
        equally_idle = takewhile(lambda session: session.used_slot == first.used_slot, sessions)
        return min([first.id, *[session.id for session in equally_idle]])

    # --- rows ------------------------------------------------------------

    def capture(self, everything: bool) -> StateCapture:
        """Capture the rows at this slot: all, or those changed since the last incremental capture."""
        return StateCapture(self, everything)

    @classmethod
    def restore(cls, rows: Iterable[Row]) -> BankState:
        """Build the state from a complete set of rows, and verify its hash.

        Raises:
            StateError: rows are missing or damaged.
        """
        state = cls(0)
        meta: dict[str, object] = {}
        for row in rows:
            if row.values is None:
                raise StateError(f"a full state has no deletions, but {row.table}[{row.key!r}] is a deletion")
            try:
                _check_column_types(row)
                _RESTORE_BY_TABLE[row.table](state, meta, row)
            except (KeyError, TypeError, ValueError, OverflowError, msgspec.DecodeError) as error:
                raise StateError(f"row {row.table}[{row.key!r}] is damaged: {error}") from error
        try:
            for name in META:
                number = meta[name]
                if not isinstance(number, int):
                    raise StateError(f"the meta row {name} is not a number")
                setattr(state, name, number)
            stored_hash = meta["hash"]
        except KeyError as error:
            raise StateError(f"the meta row {error} is missing") from error
        state.views = deque(sorted(state.views, key=lambda view: view.number), maxlen=VIEWS_MAX)
        state.sessions = dict(sorted(state.sessions.items(), key=lambda item: item[1].used_slot))
        state.touched_accounts.update(state.accounts)
        state.touched_sessions.update(state.sessions)
        state.cross.index()
        state.moves.index()
        state.moves.touched.update(move_keys(state.moves))
        for view in state.views:
            state._hash.put(("v", view.number), _encode(_view_row(view)))
        if state.digest() != stored_hash:
            raise StateError(f"the state at slot {state.slot} does not have the hash it was stored with")
        state.dirty_accounts.clear()
        state.dirty_sessions.clear()
        state.dirty_rows.clear()
        return state


class StateCapture:
    """Rows of a state at exactly one slot, read while the state continues to change.

    An account's row is copied when it is read, or just before the account changes (:meth:`keep`), whichever
    is first. All other rows are copied when the capture is created.
    """

    def __init__(self, state: BankState, everything: bool) -> None:
        self.state_hash = state.digest()
        self.slot = state.slot
        self.replace = everything
        """Whether the rows replace all stored rows, rather than update them."""
        sessions: Iterable[SessionId] = state.sessions if everything else sorted(state.dirty_sessions)
        views = list(state.views) if everything else state.dirty_views
        meta: list[tuple[str, int | bytes]] = [*state._meta(), ("hash", self.state_hash)]
        self._rows: list[Row] = [Row("meta", key, (value,)) for key, value in meta]
        for session_id in sessions:
            session = state.sessions.get(session_id)
            self._rows.append(Row("sessions", session_id, None) if session is None else _session_row(session))
        table_keys = state._table_keys() if everything else sorted(state.dirty_rows, key=repr)
        for table, key in table_keys:
            self._rows.append(state._table_row(table, key))
        self._rows.extend(_view_row(view) for view in views)
        if not everything and views:
            # Each new view may have pushed out an old one; delete the rows of those.
            oldest = state.views[0].number
            self._rows.extend(Row("views", n, None) for n in range(max(0, oldest - len(views)), oldest))
        self._uncopied = dict.fromkeys(state.accounts if everything else sorted(state.dirty_accounts))
        self._state = state
        if not everything:
            state.dirty_accounts = set()
            state.dirty_sessions = set()
            state.dirty_views = []
            state.dirty_rows = set()
        if self._uncopied:
            state.captures.append(self)

    def keep(self, account: AccountId) -> None:
        """Copy an account's row before its first change since the capture."""
        if account in self._uncopied:
            del self._uncopied[account]
            self._rows.append(self._row(account))

    def take(self, limit: int) -> list[Row]:
        """The next rows, at most ``limit``; empty at the end."""
        room = limit - len(self._rows)
        if room > 0 and self._uncopied:
            next_accounts = list(islice(self._uncopied, room))
            for account in next_accounts:
                del self._uncopied[account]
                self._rows.append(self._row(account))
        if not self._uncopied and self in self._state.captures:
            self._state.captures.remove(self)
        rows, self._rows = self._rows[:limit], self._rows[limit:]
        return rows

    def close(self) -> None:
        """Abandon the capture."""
        self._uncopied.clear()
        self._rows.clear()
        if self in self._state.captures:
            self._state.captures.remove(self)

    def _row(self, account: AccountId) -> Row:
        stored = self._state.accounts.get(account)
        values = None if stored is None else (stored.balance, stored.version, stored.epoch)
        return Row("accounts", account, values)


def all_rows(capture: StateCapture) -> Iterator[Row]:
    """All rows of a capture, for simulation and tests."""
    while rows := capture.take(10_000):
        yield from rows


def _session_row(session: Session) -> Row:
    return Row("sessions", session.id, session.columns())


def _view_row(view: View) -> Row:
    return Row("views", view.number, (view.slot, _encode(view.body)))


def _check_column_types(row: Row) -> None:
    """Check that key and values have their columns' types, and that integers fit 64 bits."""
    assert row.values is not None
    for value, column_type in zip((row.key, *row.values), _COLUMN_TYPES[row.table], strict=True):
        if column_type is not object and type(value) is not column_type:
            raise TypeError(f"{value!r:.40} is in a column of type {column_type.__name__}")
        if column_type is int and not -(1 << 63) <= value < 1 << 63:
            raise ValueError(f"{value} does not fit its column")


def _restore_meta(state: BankState, meta: dict[str, object], row: Row) -> None:
    assert row.values is not None
    meta[row.key] = row.values[0]


def _restore_account(state: BankState, meta: dict[str, object], row: Row) -> None:
    assert row.values is not None
    balance, version, epoch = row.values
    state.accounts[row.key] = Account(row.key, balance, version, epoch)


def _restore_session(state: BankState, meta: dict[str, object], row: Row) -> None:
    assert row.values is not None
    state.sessions[row.key] = Session.of_columns(row.key, *row.values)


def _restore_view(state: BankState, meta: dict[str, object], row: Row) -> None:
    assert row.values is not None
    slot, body = row.values
    state.views.append(View(row.key, slot, _view_decoder.decode(body)))


def _restore_cross(state: BankState, meta: dict[str, object], row: Row) -> None:
    restore_cross(state.cross, row)


def _restore_move(state: BankState, meta: dict[str, object], row: Row) -> None:
    restore_move(state.moves, row)


_PYTHON_TYPES: Final[dict[str, type]] = {"INTEGER": int, "BLOB": bytes, "TEXT": str}


def _python_type(declaration: str) -> type:
    """The type of a column that is declared like ``id INTEGER PRIMARY KEY``; ``object`` if it has none."""
    words = declaration.split()
    return _PYTHON_TYPES.get(words[1], object) if len(words) > 1 else object


_COLUMN_TYPES = {table: tuple(map(_python_type, columns)) for table, columns in TABLES.items()}
_RESTORE_BY_TABLE = {
    **dict.fromkeys(CROSS_TABLES, _restore_cross),
    **dict.fromkeys(MOVE_TABLES, _restore_move),
    "meta": _restore_meta,
    "accounts": _restore_account,
    "sessions": _restore_session,
    "views": _restore_view,
}

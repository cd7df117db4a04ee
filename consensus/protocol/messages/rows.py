"""A replica's state as table rows, the form in which it is checkpointed or sent to another node.

``TABLES`` has the SQLite column declarations of each table. The first column is the key.
"""

from typing import Any, Final

import msgspec

TABLES: Final[dict[str, tuple[str, ...]]] = {
    "meta": ("key TEXT PRIMARY KEY", "value"),
    "accounts": (
        "id INTEGER PRIMARY KEY",
        "balance INTEGER NOT NULL",
        "version INTEGER NOT NULL",
        "epoch INTEGER NOT NULL",
    ),
    # One row per client, with the results of its transactions. The client has received the results of all
    # transactions numbered below ``settled_below``. ``used_slot`` is the log slot of the session's last use,
    # negated if the client has not opened the session in this cluster, and 0 if it was never used here.
    "sessions": (
        "id BLOB PRIMARY KEY",
        "settled_below INTEGER NOT NULL",
        "used_slot INTEGER NOT NULL",
        "outcomes BLOB NOT NULL",
    ),
    # Two-phase commit. The column ``at`` identifies an attempt at the transaction ``tx``. It is the slot of
    # the prepare entry in the coordinator's log.
    "prepared": (
        "tx BLOB PRIMARY KEY",
        "role TEXT NOT NULL",
        "coordinator INTEGER NOT NULL",
        "at INTEGER NOT NULL",
        "body BLOB NOT NULL",
    ),
    "undo": (  # the balance changes of prepared transactions, which an abort reverses
        "account INTEGER PRIMARY KEY",
        "tx BLOB NOT NULL",
        "delta INTEGER NOT NULL",
    ),
    "unfinished": (  # at a coordinator: decisions that some participant has not acknowledged yet
        "tx BLOB PRIMARY KEY",
        "at INTEGER NOT NULL",
        "committed INTEGER NOT NULL",
        "participants TEXT NOT NULL",
    ),
    "finished": (  # at a participant: decisions that it has applied
        "tx BLOB PRIMARY KEY",
        "coordinator INTEGER NOT NULL",
        "at INTEGER NOT NULL",
        "committed INTEGER NOT NULL",
    ),
    # For each coordinator, a slot. Its decisions on all attempts in lower slots have been acknowledged.
    "finished_below": ("coordinator INTEGER PRIMARY KEY", "at INTEGER NOT NULL"),
    # Migration. Accounts move in batches. Each batch carries out one *part* (step) of a redistribution plan.
    "batches": (  # outgoing batches
        "number INTEGER PRIMARY KEY",
        "part BLOB NOT NULL",
        "destination INTEGER NOT NULL",
        "phase INTEGER NOT NULL",
        "slot INTEGER NOT NULL",
        "money INTEGER NOT NULL",
        "accounts BLOB NOT NULL",
    ),
    "parts": (  # the answer to each part's request, so that a repeated request gets the same answer
        "part BLOB PRIMARY KEY",
        "number INTEGER NOT NULL",
        "phase INTEGER NOT NULL",
        "taken BLOB NOT NULL",  # the accounts that the part migrates
    ),
    "incoming": ("batch BLOB PRIMARY KEY", "step INTEGER NOT NULL", "accounts BLOB NOT NULL"),
    # For each source cluster, the number below which all its batches are finished.
    "moves_below": ("source INTEGER PRIMARY KEY", "number INTEGER NOT NULL"),
    "forwards": (  # the new owners of accounts that have left this cluster
        "account INTEGER PRIMARY KEY",
        "cluster INTEGER NOT NULL",
        "epoch INTEGER NOT NULL",
    ),
    # Past leader changes: the NewView log entry with which each leader started its term.
    "views": (
        "number INTEGER PRIMARY KEY",
        "slot INTEGER NOT NULL",
        "body BLOB NOT NULL",
    ),
}


class Row(msgspec.Struct, frozen=True, array_like=True, gc=False):
    table: str
    key: Any
    """An int, str or bytes, depending on the type of the table's first column."""
    values: tuple[Any, ...] | None
    """The columns after the key. In an incremental checkpoint, None means that the row is deleted."""


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(list[Row])


def encode_rows(rows: list[Row]) -> bytes:
    return _encoder.encode(rows)


def decode_rows(data: bytes) -> list[Row]:
    """Inverse of :func:`encode_rows`.

    Raises:
        ValueError: the bytes are not rows of known tables.
    """
    try:
        rows = _decoder.decode(data)
    except msgspec.DecodeError as error:
        raise ValueError(f"not encoded rows: {error}") from error
    for row in rows:
        columns = TABLES.get(row.table)
        if columns is None or (row.values is not None and len(row.values) != len(columns) - 1):
            raise ValueError(f"not a row of a known table: {row.table!r}")
    return rows


def meta_number(rows: list[Row], key: str) -> int:
    """The number in a row of the table ``meta``; 0 if there is none."""
    for row in rows:
        if row.table == "meta" and row.key == key and row.values and isinstance(row.values[0], int):
            return row.values[0]
    return 0

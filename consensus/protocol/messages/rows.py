"""Rows of checkpoints and state transfers.

``TABLES`` has the columns of each table as SQLite declares them; the first column is the key. In an
incremental checkpoint, a :class:`Row` with ``values`` None deletes its key.
"""

from __future__ import annotations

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
    "sessions": (
        "id BLOB PRIMARY KEY",
        "settled_below INTEGER NOT NULL",
        "used_slot INTEGER NOT NULL",
        "outcomes BLOB NOT NULL",
    ),
    # Two-phase commit. ``at`` identifies an attempt: the slot of the coordinator's prepare entry.
    "prepared": (
        "tx BLOB PRIMARY KEY",
        "role TEXT NOT NULL",
        "coordinator INTEGER NOT NULL",
        "at INTEGER NOT NULL",
        "body BLOB NOT NULL",
    ),
    "undo": (
        "account INTEGER PRIMARY KEY",
        "tx BLOB NOT NULL",
        "delta INTEGER NOT NULL",
    ),
    "unfinished": (
        "tx BLOB PRIMARY KEY",
        "at INTEGER NOT NULL",
        "committed INTEGER NOT NULL",
        "participants TEXT NOT NULL",
    ),
    "finished": (
        "tx BLOB PRIMARY KEY",
        "coordinator INTEGER NOT NULL",
        "at INTEGER NOT NULL",
        "committed INTEGER NOT NULL",
    ),
    "finished_below": ("coordinator INTEGER PRIMARY KEY", "at INTEGER NOT NULL"),
    # Migration. Accounts move in batches; a part is one step of a redistribution plan.
    "batches": (
        "number INTEGER PRIMARY KEY",
        "part BLOB NOT NULL",
        "destination INTEGER NOT NULL",
        "phase INTEGER NOT NULL",
        "slot INTEGER NOT NULL",
        "money INTEGER NOT NULL",
        "accounts BLOB NOT NULL",
    ),
    "parts": (
        "part BLOB PRIMARY KEY",
        "number INTEGER NOT NULL",
        "phase INTEGER NOT NULL",
        "taken BLOB NOT NULL",  # the accounts that the part migrates
    ),
    "incoming": ("batch BLOB PRIMARY KEY", "step INTEGER NOT NULL", "accounts BLOB NOT NULL"),
    "moves_below": ("source INTEGER PRIMARY KEY", "number INTEGER NOT NULL"),
    "forwards": (  # the new owners of accounts that have left this cluster
        "account INTEGER PRIMARY KEY",
        "cluster INTEGER NOT NULL",
        "epoch INTEGER NOT NULL",
    ),
    # The NewView entries, with which leaders start their terms.
    "views": (
        "number INTEGER PRIMARY KEY",
        "slot INTEGER NOT NULL",
        "body BLOB NOT NULL",
    ),
}


class Row(msgspec.Struct, frozen=True, array_like=True, gc=False):
    table: str
    key: Any
    """int, str or bytes, by the type of the table's first column."""
    values: tuple[Any, ...] | None
    """The columns after the key."""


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

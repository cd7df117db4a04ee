"""Converts the two-phase-commit state to and from the rows of checkpoints and state transfers.

The code calls this state ``cross``, because it belongs to cross-cluster transactions. It has five tables:

* ``prepared``: the transactions that wait for a decision.
* ``undo``: for each locked account, the transaction that holds the lock, and the delta that an abort undoes.
* ``unfinished``: this cluster's decisions as coordinator, until all participants have acknowledged them.
* ``finished``: the decisions that this cluster has applied as a participant.
* ``finished_below``: for each coordinator, a slot of that coordinator's log. All participants have
  acknowledged the decisions on the transactions that the coordinator prepared in earlier slots.

``attempt_slot`` is the slot of a transaction's prepare entry in the coordinator's log.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from consensus.core.bank.twophase_state import (
    FinishedTx,
    Prepared,
    TwoPhaseState,
    Unfinished,
    tx_key,
    tx_of_key,
)
from consensus.protocol.messages.rows import Row
from consensus.protocol.types import AccountId, ClusterId, TxId

CROSS_TABLES = ("prepared", "undo", "unfinished", "finished", "finished_below")
_encoder = msgspec.msgpack.Encoder()
_prepared_decoder = msgspec.msgpack.Decoder(Prepared)


def cross_keys(cross: TwoPhaseState) -> Iterator[tuple[str, int | bytes]]:
    """(table, key) of every row, in a canonical order."""
    yield from (("prepared", key) for key in sorted(map(tx_key, cross.prepared)))
    yield from (("undo", account) for account in sorted(cross.undo))
    yield from (("unfinished", key) for key in sorted(map(tx_key, cross.unfinished)))
    yield from (("finished", key) for key in sorted(map(tx_key, cross.finished)))
    yield from (("finished_below", cluster) for cluster in sorted(cross.finished_below))


def cross_row(cross: TwoPhaseState, table: str, key: int | bytes) -> Row:
    """The current row for ``key``; its ``values`` is None if the table has no such key."""
    if isinstance(key, int):  # an account id or a cluster id; other keys are encoded transaction ids
        return _undo_row(cross, key) if table == "undo" else _finished_below_row(cross, key)
    return _ROW_BUILDERS[table](cross, tx_of_key(key))


def changed_rows(cross: TwoPhaseState) -> Iterator[Row]:
    """The current row for each key that has changed since the last call."""
    changed_keys = cross.take_changes()
    yield from [_prepared_row(cross, tx) for tx in changed_keys.prepared]
    yield from [_undo_row(cross, account) for account in changed_keys.undo]
    yield from [_unfinished_row(cross, tx) for tx in changed_keys.unfinished]
    yield from [_finished_row(cross, tx) for tx in changed_keys.finished]
    yield from [_finished_below_row(cross, cluster) for cluster in changed_keys.finished_below]


def _prepared_row(cross: TwoPhaseState, tx: TxId) -> Row:
    prepared = cross.prepared.get(tx)
    if prepared is None:
        return Row("prepared", tx_key(tx), None)
    role = "coordinator" if prepared.coordinates else "participant"
    # Only a bulk has the last field. The others keep the bytes that earlier releases hash.
    body = _encoder.encode(prepared if prepared.statuses else msgspec.structs.astuple(prepared)[:-1])
    return Row("prepared", tx_key(tx), (role, prepared.coordinator, prepared.attempt_slot, body))


def _undo_row(cross: TwoPhaseState, account: AccountId) -> Row:
    tx = cross.locks.get(account)
    return Row("undo", account, None if tx is None else (tx_key(tx), cross.undo[account]))


def _unfinished_row(cross: TwoPhaseState, tx: TxId) -> Row:
    unfinished = cross.unfinished.get(tx)
    if unfinished is None:
        return Row("unfinished", tx_key(tx), None)
    participants = ",".join(map(str, unfinished.participants))
    return Row("unfinished", tx_key(tx), (unfinished.attempt_slot, int(unfinished.commit), participants))


def _finished_row(cross: TwoPhaseState, tx: TxId) -> Row:
    finished = cross.finished.get(tx)
    values = None if finished is None else (finished.coordinator, finished.attempt_slot, int(finished.commit))
    return Row("finished", tx_key(tx), values)


def _finished_below_row(cross: TwoPhaseState, cluster: ClusterId) -> Row:
    slot = cross.finished_below.get(cluster)
    return Row("finished_below", cluster, None if slot is None else (slot,))


def restore_cross(cross: TwoPhaseState, row: Row) -> None:
    """Restore a row. After the last row, call :meth:`TwoPhaseState.rebuild_indexes`.

    Raises:
        ValueError: :func:`cross_row` does not reproduce the row from the restored state.
    """
    assert row.values is not None
    if row.table == "prepared":
        # The first three columns only repeat information from the fourth.
        encoded_prepared = row.values[3]
        prepared = _prepared_decoder.decode(encoded_prepared)
        cross.prepared[prepared.tx] = prepared
    elif row.table == "undo":
        holder_key, delta = row.values[0], row.values[1]
        cross.locks[row.key] = tx_of_key(holder_key)
        cross.undo[row.key] = delta
    elif row.table == "unfinished":
        attempt_slot, commit, participants = row.values
        clusters = tuple(int(cluster) for cluster in participants.split(",") if cluster)
        cross.unfinished[tx_of_key(row.key)] = Unfinished(attempt_slot, bool(commit), clusters)
    elif row.table == "finished":
        coordinator, attempt_slot, commit = row.values
        cross.finished[tx_of_key(row.key)] = FinishedTx(coordinator, attempt_slot, bool(commit))
    else:  # "finished_below"
        cross.finished_below[row.key] = row.values[0]
    if cross_row(cross, row.table, row.key) != row:
        raise ValueError("its columns contradict each other")


_ROW_BUILDERS: Final = {"prepared": _prepared_row, "unfinished": _unfinished_row, "finished": _finished_row}
"""For each table whose key is a transaction, the function that builds its rows."""

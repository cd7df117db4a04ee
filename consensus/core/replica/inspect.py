"""Read-only views of a replica as JSON-like data, for operator commands and the site's pages."""

from array import array
from functools import cache
from itertools import islice
from typing import Any, Final

from msgspec import Struct

from consensus.core.bank.accounts import Account
from consensus.core.bank.migration_state import Phase
from consensus.core.bank.state import BankState
from consensus.core.replica.replica import Replica
from consensus.core.scheduler.requests import TurnRequest
from consensus.protocol.codec import CHUNK_BYTES, CodecError, decode_batch
from consensus.protocol.messages import bulk, entries
from consensus.protocol.messages.migration import Step
from consensus.protocol.messages.packed import Pairs
from consensus.protocol.types import AccountId, Slot, TxId, parse_tx_id

# Limits on the number of accounts, log slots, outcomes and rows of the shard map in one answer.
ACCOUNTS_MAX: Final = 10_000
LOG_MAX: Final = 500
OUTCOMES_MAX: Final = 500
MAP_MAX: Final = 2_000
LOCKS_MAX: Final = 2_000
UNCHOSEN_SHOWN = 8
"""A status lists the values in this many slots above the watermark."""

PHASES: Final = {
    0: "nothing_taken",
    Phase.MIGRATING: "taken",
    Phase.FLIPPED: "flipped",
    Phase.ROLLED_BACK: "rolled_back",
}
"""The reported name of each phase of a batch at its source.

A batch is "taken" while it migrates, and "flipped" once the source has handed over ownership. The phase is
"nothing_taken" if none of the part's accounts could migrate.
"""
STEPS: Final = {
    Step.RESERVED: "reserved",
    Step.INSTALLED: "installed",
    Step.ACTIVE: "active",
    Step.DROPPED: "dropped",
}


def status(replica: Replica) -> dict[str, Any]:
    """The node's status. The section "Status" of docs/protocol/operator-commands.md describes the keys."""
    acceptor = replica.acceptor
    log = acceptor.log
    leader = replica.leader
    state = replica.machine.state
    if acceptor.learner:
        role = "learner"
    elif leader is not None:
        role = "leader"
    else:
        role = "follower" if acceptor.leader else "candidate"
    newest_hash_slot = max(replica.machine.hashes, default=0)
    return {
        "node": replica.ctx.me,
        "cluster": replica.ctx.cluster.id,
        "incarnation": replica.incarnation,
        "role": role,
        "state": "failed" if replica.frozen else "up",
        "learner": acceptor.learner,
        "lives": {str(node): life for node, life in replica.lives.known.items()},
        "ballot": list(acceptor.promised),
        "leader": acceptor.leader,
        "established": replica.leads,
        "watermark": log.watermark,
        "applied": state.slot,
        "proposed": leader.next_slot - 1 if leader is not None else log.last,
        "unchosen": [
            number
            for slot in range(log.watermark + 1, log.watermark + 1 + UNCHOSEN_SHOWN)
            if (entry := log.get(slot)) is not None
            for number in (slot, *entry.ballot)
        ],
        "checkpoint": replica.checkpoint,
        "lag": max(0, max(replica.catchup.target, log.watermark) - state.slot),
        "queue": replica.queue.queued,
        "in_flight": len(leader.in_flight) if leader is not None else 0,
        "timeout_ms": replica.paxos.timer.timeout_us // 1000,
        "sessions": len(state.sessions),
        "epoch": state.epoch,
        **_births(state),
        "counters": dict(replica.ctx.counters),
        "hash": {"slot": newest_hash_slot, "hash": replica.machine.hashes.get(newest_hash_slot, b"").hex()},
        "note": replica.learner.reason or replica.damage,
    }


def _births(state: BankState) -> dict[str, Any]:
    return {"births": _to_json_value(state.births)} if state.births else {}


def given_ids(replica: Replica) -> dict[str, Any]:
    """Which account ids this cluster may have given out.

    ``last_account`` is the highest id in the applied state or in a logged migration, whose source may have
    retired. ``ahead`` lists the openings that are logged but not applied yet, since a leader may already have
    confirmed them to a client.
    """
    log, state = replica.acceptor.log, replica.machine.state
    last, ahead = state.accounts_total, []
    for slot in range(state.slot + 1, log.last + 1):
        for entry in decode_batch(logged.value).entries if (logged := log.get(slot)) else ():
            if isinstance(entry, entries.OpenAccounts):
                ahead.append([slot, str(TxId(entry.session, entry.number)), entry.count])
            elif isinstance(entry, entries.MoveInstallBirths) and entry.births:
                last = max(last, entry.births[-1].last)
    return {"last_account": last, "slot": state.slot, "ahead": ahead}


def accounts(
    replica: Replica,
    ids: list[AccountId] | None = None,
    after: AccountId = 0,
    limit: int = 1_000,
    changed: bool = False,
) -> dict[str, Any]:
    """Rows ``[id, balance, version, epoch]`` of this replica's applied state.

    With ``ids``, returns these accounts and skips missing ones. Otherwise, returns one page: up to ``limit``
    accounts with ids above ``after``, in ascending order. If ``changed`` is set, the page omits accounts with
    version 0. To get the next page, pass the result's ``next`` as ``after``; it is None on the last page.
    """
    state = replica.machine.state
    if ids is not None:
        existing_accounts = [a for a in map(state.accounts.get, ids[:ACCOUNTS_MAX]) if a is not None]
        return {
            "applied": state.slot,
            "accounts": [_account_row(state, a) for a in existing_accounts],
            "next": None,
        }
    limit = max(1, min(limit, ACCOUNTS_MAX))
    places = state.accounts.places_between(after + 1)
    wanted = filter(state.accounts.versions.__getitem__, places) if changed else places
    found = [state.accounts.ids[place] for place in islice(wanted, limit + 1)]
    rows = [_account_row(state, state.accounts[account]) for account in found[:limit]]
    return {"applied": state.slot, "accounts": rows, "next": found[limit - 1] if len(found) > limit else None}


def _account_row(state: BankState, account: Account) -> list[int]:
    return [account.id, state.committed_balance(account), account.version, account.epoch]


def summary(replica: Replica, first: AccountId, last: AccountId) -> dict[str, Any]:
    state = replica.machine.state
    ids, column, undo = state.accounts.ids, state.accounts.balances, dict(state.cross.undo)
    balances = [
        column[place] - undo.get(ids[place], 0) for place in state.accounts.places_between(first, last)
    ]
    return {
        "applied": state.slot,
        "count": len(balances),
        "min": min(balances, default=None),
        "max": max(balances, default=None),
        "total": sum(balances),
    }


def log(replica: Replica, after: Slot = 0, limit: int = 100) -> dict[str, Any]:
    paxos_log = replica.acceptor.log
    limit = max(1, min(limit, LOG_MAX))
    rows: list[dict[str, Any]] = []
    slot = max(after, paxos_log.truncated)
    size_bytes = 0
    while slot < paxos_log.last and len(rows) < limit and size_bytes < CHUNK_BYTES:
        slot += 1
        entry = paxos_log.get(slot)
        if entry is None:
            continue
        size_bytes += len(entry.value)
        if slot <= replica.machine.state.slot:
            slot_state = "applied"
        elif entry.chosen:
            slot_state = "chosen"
        else:
            slot_state = "accepted"
        rows.append(
            {"slot": slot, "ballot": list(entry.ballot), "state": slot_state, **_batch_fields(entry.value)}
        )
    return {"floor": paxos_log.truncated, "entries": rows, "next": slot if slot < paxos_log.last else None}


def _batch_fields(value: bytes) -> dict[str, Any]:
    try:
        batch = decode_batch(value)
    except CodecError as error:
        return {"stamp_us": None, "proposed_in": None, "entries": [], "note": str(error)}
    return {
        "stamp_us": batch.stamp_us,
        "proposed_in": list(batch.ballot),
        "entries": [document(entry) for entry in batch.entries],
    }


def views(replica: Replica) -> dict[str, Any]:
    """The last 1,000 views since the bank was reset, from their NewView entries."""
    return {
        "views": [
            {
                "number": view.number,
                "slot": view.slot,
                "ballot": list(view.body.ballot),
                "leader": view.body.ballot.node,
                "watermark": view.body.watermark,
                "checkpoint": view.body.checkpoint,
                "slots": [
                    {
                        "slot": view_slot.slot,
                        "ballot": list(view_slot.accepted),
                        "bytes": view_slot.size_bytes,
                    }
                    for view_slot in view.body.slots
                ],
            }
            for view in replica.machine.state.views
        ]
    }


def hash_at(replica: Replica, slot: Slot = 0) -> dict[str, Any]:
    """The state hash at ``slot``, or at the applied slot if ``slot`` is 0.

    The result's ``hash`` is None if no hash is stored for ``slot``.
    """
    if slot:
        digest = replica.machine.hashes.get(slot)
        return {"slot": slot, "hash": None if digest is None else digest.hex()}
    return {"slot": replica.machine.state.slot, "hash": replica.machine.state.digest().hex()}


def locks(replica: Replica) -> dict[str, Any]:
    """Held locks, and the transactions that wait for one. Only the leader has lock queues."""
    cross_state = replica.machine.state.cross
    held_locks = [
        {"account": account, "tx": str(tx), "coordinator": cross_state.prepared[tx].coordinator}
        for account, tx in sorted(cross_state.locks.items())[:LOCKS_MAX]
    ]
    waiting_txs = [
        {"tx": str(tx), "accounts": sorted(waiter.accounts)}
        for tx, waiter in replica.scheduler.waiters.items()
        if not isinstance(waiter.request, TurnRequest)
    ]
    return {"locks": held_locks, "waiting": waiting_txs}


def wal(replica: Replica) -> dict[str, Any]:
    """The state of two-phase commit. Despite the name, this is not the node's journal on disk.

    * ``records``: the undo log. For each locked account, it has the delta that an abort would reverse.
    * ``unfinished``: this cluster's decisions that some participant has not acknowledged yet. ``number`` is
      the slot of the transaction's prepare entry.
    """
    cross_state = replica.machine.state.cross
    return {
        "records": [
            {
                "account": account,
                "delta": delta,
                "tx": str(cross_state.locks[account]),
                "prepared_in": cross_state.prepared[cross_state.locks[account]].slot,
            }
            for account, delta in sorted(cross_state.undo.items())[:LOCKS_MAX]
        ],
        "unfinished": [
            {
                "tx": str(tx),
                "number": decision.attempt_slot,
                "commit": decision.commit,
                "participants": list(decision.participants),
            }
            for tx, decision in cross_state.unfinished.items()
        ],
    }


def cross_cluster_outcomes(replica: Replica, txs: list[str]) -> dict[str, Any]:
    """Outcomes of cross-cluster transactions in this replica's applied state.

    * ``finished``: the stored outcomes of transactions in which this cluster was a participant, newest first.
    * ``known``: the transactions in ``txs`` that this cluster coordinated and decided.

    A row's ``number`` is the slot of the prepare entry in the coordinator's log. In ``known``, it is None
    once all participants have acknowledged the decision, and ``slot`` is then that of the outcome.
    """
    state = replica.machine.state
    cross_state = state.cross
    participant_rows = [
        {"tx": str(tx), "coordinator": row.coordinator, "number": row.attempt_slot, "commit": row.commit}
        for tx, row in islice(reversed(cross_state.finished.items()), OUTCOMES_MAX)
    ]
    coordinator_rows = []
    for tx_text in txs[:OUTCOMES_MAX]:
        tx = parse_tx_id(tx_text)
        decision = cross_state.unfinished.get(tx)
        session = state.sessions.get(tx.session)
        outcome = None if session is None else session.outcomes.get(tx.number)
        if decision is not None:
            coordinator_rows.append(
                {"tx": tx_text, "number": decision.attempt_slot, "commit": decision.commit}
            )
        elif outcome is not None and not outcome.is_fence:
            row = {"tx": tx_text, "number": None, "commit": not outcome.status, "slot": outcome.slot}
            coordinator_rows.append(row | {"prepared_in": list(outcome.parts[::5])})
    return {"applied": state.slot, "finished": participant_rows, "known": coordinator_rows}


def part(replica: Replica, plan: bytes, number: int) -> dict[str, Any]:
    """The progress of part ``number`` of a plan, according to the applied state of its source cluster.

    * ``phase``: a name from :data:`PHASES`, or "unknown" until the part's log entry is applied.
    * ``taken``: the accounts in the batch.
    * ``over``: whether the destination has activated or dropped the batch.
    * ``out_ms``: how long the accounts were unavailable. It is None if another leader started the batch.
    * ``frozen_us``, ``phases_ms``: with ``out_ms``, when that time began, and its parts.
    """
    moves = replica.machine.state.moves
    progress = moves.parts.get((plan, number))
    if progress is None:
        return {"batch": None, "phase": "unknown", "taken": [], "over": False, "out_ms": None}
    batch_number = progress.number
    is_over = batch_number not in moves.batches
    freeze = replica.source.freezes.get(batch_number)
    return {
        "batch": batch_number,
        "phase": PHASES[progress.phase],
        "taken": list(progress.taken),
        "over": is_over,
        "out_ms": round(sum(freeze.phases_ms), 3) if freeze else None,
        **({"frozen_us": freeze.wall_us, "phases_ms": list(freeze.phases_ms)} if freeze else {}),
    }


def move_times(replica: Replica, source: int, number: int) -> dict[str, int | None]:
    times, batch = replica.move_times, (source, number)
    return {"frozen_us": times.frozen_us.get(batch), "freed_us": times.freed_us.get(batch)}


def batches(replica: Replica) -> dict[str, Any]:
    moves = replica.machine.state.moves
    leaving = []
    for number, leaving_batch in sorted(moves.batches.items()):
        plan_id, part_number = leaving_batch.part
        leaving.append(
            {
                "batch": number,
                "plan": plan_id.hex(),
                "part": part_number,
                "to": leaving_batch.destination,
                "phase": PHASES[leaving_batch.phase],
                "accounts": list(leaving_batch.accounts),
            }
        )
    arriving = [
        {
            "from": source,
            "batch": number,
            "step": STEPS[batch.step],
            "accounts": [account.id for account in batch.accounts],
        }
        for (source, number), batch in sorted(moves.incoming.items())
    ]
    state = replica.machine.state
    return {"leaving": leaving, "arriving": arriving, "epoch": state.epoch, **_births(state)}


def shard_map(replica: Replica, after: int, limit: int, since: tuple[int, int] = (0, 0)) -> dict[str, Any]:
    """One page of the accounts that this node knows to have moved, as (account, cluster, epoch) rows.

    In the result, ``moved`` is the total number of such accounts. To get the next page, pass the result's
    ``next`` as ``after``. To get only recent changes, pass an earlier result's ``mark`` as ``since``. Most
    unchanged rows are then left out, unless the node has restarted meanwhile.
    """
    shards, nonce = replica.shards, replica.ctx.first_nonce
    rows = list(islice(shards.rows(after, since[1] if since[0] == nonce else 0), limit))
    next_after = rows[-1][0] if len(rows) == limit else None  # the last account on a full page
    page = {"moved": len(shards), "rows": [list(row) for row in rows], "next": next_after}
    return page | {"mark": [nonce, shards.move_count]} | _births(replica.machine.state)


# --- log entries, as the REST API and the shell show them -----------------------------------

_PRINTED_AS: Final = {"began_us": "age_us", "attempt_slot": "at", "states": "legs"}
"""The attributes that are printed under another name, on which programs rely."""
_BULK_HEAD: Final = ("session", "settled_below", "number")
_BULK_COLUMNS: Final = ("senders", "receivers", "amounts")
_BULK_ATTRIBUTES: Final[dict[type[Struct], tuple[str, ...]]] = {
    bulk.Bulk: (*_BULK_HEAD, "to", "began_us", *_BULK_COLUMNS),
    bulk.PackedBulk: (*_BULK_HEAD, "began_us", "clusters", "homes", *_BULK_COLUMNS),
}
"""A bulk's transfers are printed unpacked."""


def document(entry: Struct) -> dict[str, Any]:
    return {"kind": type(entry).__name__, **_printed_fields(entry)}


@cache
def printed_names(kind: type[Struct]) -> dict[str, str]:
    """The attributes that are printed of an entry, or of a row inside one, by their printed names."""
    return {_PRINTED_AS.get(name, name): name for name in _BULK_ATTRIBUTES.get(kind, kind.__struct_fields__)}


def _printed_fields(struct: Struct) -> dict[str, Any]:
    return {key: _to_json_value(getattr(struct, name)) for key, name in printed_names(type(struct)).items()}


def _to_json_value(value: Any) -> Any:
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, (Pairs, array)):
        return list(value)
    if isinstance(value, Struct):
        return _printed_fields(value)
    if isinstance(value, (list, tuple)):
        return [_to_json_value(element) for element in value]
    return value

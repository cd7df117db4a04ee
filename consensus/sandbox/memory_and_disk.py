"""Draws a node's memory and disk side by side, for a bank of one or two clusters with one node each."""

from collections.abc import Iterator
from typing import Final

from consensus.core.bank.state import BankState
from consensus.core.replica.replica import Replica
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import entries
from consensus.protocol.types import AccountId, ClusterId, NodeId, Slot, TxId
from consensus.protocol.vocabulary import LOCK, TRANSFER
from consensus.sandbox.bank import Bank
from consensus.sandbox.boards.unwritten_votes import unwritten_votes
from consensus.sandbox.moment import Moment
from consensus.sandbox.records import Record, records_in
from consensus.sandbox.scene import SESSION, Mark, letter_of

NODES_MAX: Final = 2


def has_this_picture(bank: Bank) -> bool:
    return len(bank.nodes) == len(bank.topology.clusters) <= NODES_MAX


def storage_of(moment: Moment, node: NodeId, cards: list[Mark]) -> Mark:
    """The picture of a node's memory, log and checkpoint, and of the records that a crash has taken.

    ``cards`` are the cards of the cluster's accounts. A node that is down has no ``memory``.
    """
    bank = moment.bank
    replica, checkpoint = bank.nodes[node].replica, _checkpoint_on_disk(bank, node)
    has_started = replica is not None and node in dict(moment.noted("started"))
    redone = redone_slots(bank, node) if has_started else []
    log = [
        record | {"isCovered": checkpoint is not None and slot <= checkpoint.slot, "isRedone": slot in redone}
        for slot, value in written_values(bank, node).items()
        for record in _records(bank, node, slot, value)
    ]
    shown = [bank.shape.account_named(card["id"]) for card in cards]
    lost = bank.lost_in_the_crash.get(node, {}) if has_started or replica is None else {}
    return {
        "memory": replica and _memory(bank, replica, cards),
        "lost": [record for slot, value in lost.items() for record in _records(bank, node, slot, value)],
        "log": log,
        "checkpoint": checkpoint
        and [_account(bank, checkpoint, each) for each in shown if each in checkpoint.accounts],
    }


def redone_slots(bank: Bank, node: NodeId) -> list[Slot]:
    """The slots that a node which has just started has found on its disk, and applied again."""
    replica = bank.replica(node)
    found = range(replica.checkpoint + 1, min(replica.applied, bank.last_slot_found[node]) + 1)
    return [slot for slot in written_values(bank, node) if slot in found]


def written_values(bank: Bank, node: NodeId) -> dict[Slot, bytes]:
    first = bank.first_slot[bank.topology.cluster_by_node[node].id]
    slots = [slot for slot in sorted(bank.cells_on_disk(node)) if slot >= first]
    return {slot: value for slot in slots if (value := bank.value_at(node, slot))}


def _checkpoint_on_disk(bank: Bank, node: NodeId) -> BankState | None:
    rows = bank.nodes[node].disk._checkpoint_rows
    return BankState.restore(rows.values()) if rows else None


# --- records -------------------------------------------------------------------------------------------


def _records(bank: Bank, node: NodeId, slot: Slot, value: bytes) -> Iterator[Mark]:
    cluster = bank.topology.cluster_by_node[node].id
    changes = dict(_changes_in(value, cluster))
    is_in_the_log = value == bank.value_at(node, slot)
    for record in records_in(value):
        mark = record._asdict() | {"slot": slot}
        own = [(bank.shape.names[account], change) for account, change in changes.get(record, ())]
        yield (bank.with_effect(cluster, slot, mark) if is_in_the_log else mark) | {"changes": own}


def _changes_in(value: bytes, own: ClusterId) -> Iterator[tuple[Record, list[tuple[AccountId, int]]]]:
    """Yield each record in a slot's value that changes balances, with its changes in the cluster ``own``."""
    for entry in decode_batch(value).entries:
        if isinstance(entry, entries.Transact):
            for item in entry.items:
                record = Record(TRANSFER.word, letter_of(entry.session, item.number))
                yield record, list(zip(item.legs[::2], item.legs[1::2], strict=True))
        elif isinstance(entry, entries.CrossPrepare):
            for cross in entry.items:
                legs = zip(cross.legs[::2], cross.legs[1::2], cross.homes, strict=True)
                record = Record(LOCK.word, letter_of(entry.session, cross.number))
                yield record, [(account, change) for account, change, home in legs if home == own]
        elif isinstance(entry, entries.PartPrepare):
            for row in entry.rows:
                record = Record(LOCK.word, letter_of(row.session, row.number))
                yield record, list(zip(row.legs[::2], row.legs[1::2], strict=True))


# --- memory --------------------------------------------------------------------------------------------


def _memory(bank: Bank, replica: Replica, cards: list[Mark]) -> Mark:
    node, state = replica.ctx.me, replica.machine.state
    accounts = [
        card if account not in state.accounts else card | _account(bank, state, account)
        for card in cards
        for account in [bank.shape.account_named(card["id"])]
    ]
    unwritten = [
        record for slot, value in bank.unwritten(node).items() for record in _records(bank, node, slot, value)
    ]
    votes = [{"word": "yes vote", "tx": letter_of(*tx)} for tx in unwritten_votes(replica.participant)]
    session = state.sessions.get(SESSION)
    outcomes = [
        {"tx": letter_of(SESSION, number), "word": "aborted" if outcome.status else "committed"}
        for number, outcome in sorted(session.outcomes.items() if session else ())
    ]
    return {"accounts": accounts, "unwritten": unwritten + votes, "outcomes": outcomes}


def _account(bank: Bank, state: BankState, account: AccountId) -> Mark:
    """The picture of an account in ``state``: its balance, its lock and its undo records.

    ``undo`` has a change for each prepared transfer. There can be several only if a lock was released early.
    """
    holder = state.cross.locks.get(account)
    undo = [
        {"tx": letter_of(*tx), "change": change}
        for tx, prepared in state.cross.prepared.items()
        for its, change in zip(prepared.legs[::2], prepared.legs[1::2], strict=True)
        if its == account
    ]
    return {
        "id": bank.shape.names[account],
        "balance": state.accounts[account].balance,
        "locked": holder is not None,
        "holder": holder and letter_of(*holder),
        "undo": undo,
    }


# --- the whole bank ------------------------------------------------------------------------------------


def early_senders(bank: Bank) -> list[NodeId]:
    """The nodes that have sent a promise, an acceptance, a vote or a decision that is not on their disk.

    That happens only with a safety rule switched off. A crash would make such a node forget what it has said.
    """
    return [
        node
        for node, each in bank.nodes.items()
        if node in bank.sent_early or (each.replica and unwritten_votes(each.replica.participant))
    ]


def by_age(bank: Bank) -> list[str]:
    """The undecided transfers that hold locks, as wait-die ranks them: the oldest first."""
    ages: dict[TxId, int] = {
        tx: prepared.began_us
        for state in bank.ahead.values()
        for tx, prepared in state.cross.prepared.items()
        if prepared.coordinates
    }
    return [letter_of(*tx) for tx in sorted(ages, key=lambda tx: (ages[tx], tx))]

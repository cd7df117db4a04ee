"""Converts simulated replicas into the data from which the stage is drawn (a *scene*).

static/js/stage/stage.js defines the type of a scene. It holds plain data with the trace's field names, such
as a message's type, ballot and slot. static/js/stage/notation.js derives the labels, as it does for a real
bank.
"""

from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple

from consensus.core.bank.state import BankState
from consensus.core.paxos.log import LogEntry
from consensus.core.paxos.paxos import Phase
from consensus.core.replica.replica import Replica
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import entries, migration, paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.bulk import AnyBulk, Bulk
from consensus.protocol.types import AccountId, NodeId, SessionId, Slot
from consensus.protocol.vocabulary import ENTRIES, MESSAGES, NO_OP, word_of_decision
from consensus.simulation.chosen import Choice

type Mark = dict[str, Any]

SESSION: Final = b"client".ljust(16, b".")
"""The session of the visitor's requests. The page calls its first request A, its second B, and so on."""
COLUMNS: Final = 8
HOUSEKEEPING: Final = frozenset(words.word for words in (*ENTRIES.values(), NO_OP) if words.is_housekeeping)


class Deed(NamedTuple):
    """What a log entry does, as the picture shows it. ``word`` names the action, such as a transfer.

    ``tx`` is the letter of the visitor's request, if there is one. ``amount`` is the sum that a transfer pays
    or, for a prepare, the change to a balance in this cluster.
    """

    word: str
    tx: str = ""
    amount: int = 0
    leader: NodeId = 0
    """For a NEW-VIEW entry, the leader whose term it opens."""


def letter_of(session: SessionId, number: int) -> str:
    """The letter, from A on, that names a request of the visitor; empty for another client's request."""
    return chr(ord("A") + (number - 1) % 26) if session == SESSION else ""


@lru_cache(maxsize=4_096)
def deeds_of(value: bytes) -> tuple[Deed, ...]:
    """What a slot's value does. Housekeeping is listed only if the slot holds nothing else."""
    deeds = [deed for entry in decode_batch(value).entries for deed in _deeds_of_entry(entry)]
    return tuple([deed for deed in deeds if deed.word not in HOUSEKEEPING] or deeds[:1] or [Deed(NO_OP.word)])


def _deeds_of_entry(entry: entries.Entry) -> Iterator[Deed]:
    word = ENTRIES[type(entry)].word
    match entry:
        case entries.Transact():
            for item in entry.items:
                paid = sum(change for change in item.legs[1::2] if change > 0)
                yield Deed(word, letter_of(entry.session, item.number), paid)
        case entries.CrossPrepare():
            for cross in entry.items:
                changes = zip(cross.legs[1::2], cross.homes, strict=False)
                own_change = sum(change for change, home in changes if home == cross.homes[0])
                yield Deed(word, letter_of(entry.session, cross.number), own_change)
        case entries.PartPrepare():
            for row in entry.rows:
                yield Deed(word, letter_of(row.session, row.number), sum(row.legs[1::2]))
        case entries.Decide() | entries.PartDecide():
            for decision in entry.rows:
                yield Deed(word_of_decision(decision), letter_of(decision.session, decision.number))
        case entries.Abort():
            yield Deed(word, letter_of(entry.session, entry.number))
        case entries.NewView():
            yield Deed(word, leader=entry.ballot.node)
        case AnyBulk():
            yield _deed_of_bulk(list(entry.amounts))
        case _:
            yield Deed(word)


def _deed_of_bulk(amounts: list[int]) -> Deed:
    if len(amounts) == 1:
        return Deed(ENTRIES[Bulk].word, amount=amounts[0])
    return Deed(f"{len(amounts):,} transfers" if amounts else ENTRIES[entries.OpenSession].word)


def is_housekeeping(value: bytes) -> bool:
    return deeds_of(value)[0].word in HOUSEKEEPING


def deed_marks(value: bytes) -> list[Mark]:
    return [deed._asdict() for deed in deeds_of(value)]


def columns_of(last: Slot) -> list[Slot]:
    """The slots that the picture shows as the log's columns: the newest ones, and at least one empty slot."""
    return list(range(max(1, last - COLUMNS + 1), max(last + 1, COLUMNS) + 1))


def cells_of(replica: Replica, slots: list[Slot]) -> dict[Slot, Mark]:
    log = replica.acceptor.log
    cells = {slot: _cell(entry) for slot in slots if (entry := log.get(slot)) is not None}
    for slot in slots:
        if slot <= log.truncated:
            cells[slot] = {"state": "chosen", "label": "truncated", "isSkipped": True}
    return cells


def _cell(entry: LogEntry) -> Mark:
    state = "chosen" if entry.chosen else "accepted"
    return {"state": state, "deeds": deed_marks(entry.value), "ballot": entry.ballot}


def chosen_marks(chosen: Mapping[Slot, Choice], slots: list[Slot]) -> dict[Slot, Mark]:
    """The drawing data for those of ``slots`` that are truly chosen, even if no node knows that yet."""
    return {slot: _choice(chosen[slot]) for slot in slots if slot in chosen}


def _choice(choice: Choice) -> Mark:
    mark = {"ballot": choice.ballot, "by": sorted(choice.by), "deeds": deed_marks(choice.value)}
    return mark | {"rival": _choice(choice.rival)} if choice.rival else mark


def role_of(replica: Replica) -> str:
    if replica.leader is not None:
        return "leader"
    if replica.acceptor.learner:
        return "learner"
    return "candidate" if replica.election.phase in (Phase.PREPARE, Phase.RECOVER) else "follower"


def node_of(node: NodeId, replica: Replica | None, slots: list[Slot]) -> Mark:
    if replica is None:
        return {"id": node, "state": "down", "role": "follower", "cells": {}}
    role = role_of(replica)
    mark: Mark = {"id": node, "state": "up", "role": role, "ballot": replica.acceptor.promised}
    mark["cells"] = cells_of(replica, slots)
    if role == "candidate":
        mark["votes"] = sorted(replica.election.promises)
    elif replica.leader is not None and (slot := open_slot(replica)):
        mark["votes"] = sorted(replica.leader.in_flight[slot].accepted_by)
    return mark


def open_slot(replica: Replica) -> Slot:
    """The first slot for which a leader is collecting votes; 0 if there is none."""
    in_flight = replica.leader.in_flight if replica.leader is not None else {}
    return min((slot for slot in in_flight if slot > replica.acceptor.log.watermark), default=0)


def message_of(source: NodeId, target: NodeId, message: Message) -> Mark:
    mark: Mark = {"from": source, "to": target, "type": MESSAGES[type(message)].type}
    if ballot := getattr(message, "ballot", None):
        mark["b"] = ballot
    if isinstance(message, txn.CommitMessage):
        mark["tx"] = letter_of(message.rows[0].session, message.rows[0].number)
        mark["count"] = len(message.rows)
    return mark | _particulars(message)


def _particulars(message: Message) -> Mark:
    match message:
        case paxos.Accept():
            return {"s": message.slot, "tx": deeds_of(message.value)[0].tx}
        case paxos.Accepted():
            return {"s": message.slot}
        case paxos.Commit() | paxos.Heartbeat():
            return {"w": message.watermark}
        case paxos.PreVoteReply():
            return {"granted": message.granted}
        case paxos.Promise():
            return {"values": [_value(entry) for entry in message.entries]}
        case paxos.Chosen():
            return {"w": message.watermark, "values": [_value(entry) for entry in message.entries]}
        case paxos.Fetch():
            return {"first": message.first, "last": message.last}
        case txn.TxVote():
            return {"yes": not message.rows[0].status}
        case txn.TxDecision():
            return {"commits": message.rows[0].commit}
        case migration.MoveReply():
            return {"step": migration.STEP_NAMES.get(message.step, "unknown")}
    return {}


def _value(entry: paxos.SlotValue) -> Mark:
    return {"slot": entry.slot, "deeds": deed_marks(entry.value), "b": None if entry.chosen else entry.ballot}


def account_of(state: BankState, account: AccountId) -> Mark:
    """The drawing data for an account: its balance, and the request that has locked it, if any.

    For a locked account, ``was`` is the balance that an abort would bring back.
    """
    row = state.accounts[account]
    card: Mark = {"id": account, "balance": row.balance}
    if (holder := state.cross.locks.get(account)) is not None:
        card |= {"locked": True, "holder": letter_of(*holder), "was": state.committed_balance(row)}
    return card


def rivals_in(slot: Slot, replicas: Mapping[NodeId, Replica | None]) -> dict[NodeId, LogEntry]:
    """The nodes whose values in ``slot`` contradict each other; empty if none do."""
    held = {
        node: entry
        for node, replica in replicas.items()
        if replica is not None and (entry := replica.acceptor.log.get(slot)) is not None
    }
    chosen = {node: entry for node, entry in held.items() if entry.chosen}
    chosen_values = {entry.value for entry in chosen.values()}
    rivals = {node: entry for node, entry in held.items() if entry.value not in chosen_values}
    if chosen and rivals:  # an older value that was only accepted threatens nothing
        newest = max(entry.ballot for entry in rivals.values())
        rivals = {node: entry for node, entry in rivals.items() if entry.ballot == newest}
    sides = chosen if len(chosen_values) > 1 else chosen | rivals
    return sides if len({entry.value for entry in sides.values()}) > 1 else {}


def mark_conflict(cluster: Mark, slot: Slot, rivals: Mapping[NodeId, LogEntry]) -> None:
    for node in cluster["nodes"]:
        if node["id"] in rivals and slot in node["cells"]:
            conflict = {"state": "conflict", "isUnknown": not rivals[node["id"]].chosen}
            node["cells"][slot] = node["cells"][slot] | conflict
    cluster.update(slot=slot, mark="one slot, two values" if rivals else "it breaks here")

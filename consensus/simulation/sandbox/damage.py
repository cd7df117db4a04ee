"""Notices the damage that a visitor can do with a safety rule switched off.

The simulator's own checks would stop at the broken rule itself, before there is anything to see.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from consensus.core.replica.replica import Replica
from consensus.core.step_io import Event
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import Accept, Chosen
from consensus.protocol.types import ClusterId, NodeId, Slot, parse_tx_id
from consensus.simulation.sandbox.client import Request
from consensus.simulation.sandbox.shape import Shape
from consensus.simulation.sandbox.words import value_words
from consensus.simulation.scene import deeds_of


class Damage(NamedTuple):
    """``harm`` is written on the card of the request ``letter``."""

    text: str
    cluster: ClusterId = 0
    slot: Slot = 0
    letter: str = ""
    harm: str = ""


class DamageError(Exception):
    def __init__(self, damage: Damage) -> None:
        super().__init__(damage.text)
        self.damage = damage


class Watchman:
    def __init__(self, shape: Shape, requests: list[Request]) -> None:
        self._shape = shape
        self._requests = requests
        self._chosen: dict[tuple[ClusterId, Slot], tuple[bytes, NodeId]] = {}
        self._paid_in: dict[int, Slot] = {}
        self._parts: dict[tuple[int, ClusterId], tuple[Slot, str]] = {}
        """By request and cluster: the newest slot that has prepared, committed or aborted it there."""

    def before(self, source: NodeId, replica: Replica, message: Message) -> None:
        """Stop a message that would replace a chosen value, at which the replica would only crash."""
        offered = [(entry.slot, entry.value) for entry in message.entries] if type(message) is Chosen else []
        if type(message) is Accept and message.ballot >= replica.acceptor.promised:
            offered = [(message.slot, message.value)]
        for slot, value in offered:
            held = replica.acceptor.log.get(slot)
            if held is not None and held.chosen and held.value != value:
                text = (
                    f"At n{replica.ctx.me}, {value_words(held.value)} is chosen in slot {slot},"
                    f" yet n{source} overwrites it with {value_words(value)}."
                )
                raise self._conflict(text, replica, slot, (held.value, value))

    def after(self, replica: Replica, events: Iterable[Event]) -> None:
        log, node = replica.acceptor.log, replica.ctx.me
        for slot in range(log.truncated + 1, log.last + 1):
            entry = log.get(slot)
            if entry is None or not entry.chosen:
                continue
            value, first = self._chosen.setdefault((replica.ctx.cluster.id, slot), (entry.value, node))
            if value != entry.value:
                text = (
                    f"Slot {slot} is chosen twice: {value_words(value)} at n{first},"
                    f" {value_words(entry.value)} at n{node}."
                )
                raise self._conflict(text, replica, slot, (value, entry.value))
        for event in events:
            if event.kind in ("tx.lock", "tx.apply"):
                request = self._requests[parse_tx_id(event.fields["tx"]).number - 1]
                self._check(request, replica.ctx.cluster.id, event.fields["s"], event.fields.get("outcome"))

    def _conflict(self, text: str, replica: Replica, slot: Slot, values: Iterable[bytes]) -> DamageError:
        letters = {deed.tx for value in values for deed in deeds_of(value)}
        for request in self._requests:
            if request.letter in letters and request.outcome and not request.outcome.status:
                text += f" The client was told that {request.letter} is committed."
                harm = f"committed, yet {request.amount} lost"
                return DamageError(Damage(text, replica.ctx.cluster.id, slot, request.letter, harm))
        return DamageError(Damage(text, replica.ctx.cluster.id, slot))

    def _check(self, request: Request, cluster: ClusterId, slot: Slot, outcome: str | None) -> None:
        if slot <= self._parts.get((request.number, cluster), (0, ""))[0]:
            return  # another replica was there first
        self._parts[request.number, cluster] = (slot, outcome or "prepared")
        owners = [self._shape.topology.initial_owner(account) for account in request.accounts]
        at_payer, at_payee = (
            self._parts.get((request.number, owner.id), (0, ""))[1] for owner in owners if owner
        )
        payer, payee = (self._shape.names[account] for account in request.accounts)
        amount, letter = request.amount, request.letter
        if owners[0] is owners[1]:
            if outcome == "committed" and self._paid_in.setdefault(request.number, slot) != slot:
                text = (
                    f"{letter} has run twice: account {payer} was to pay {amount}, and has paid {2 * amount}."
                )
                raise DamageError(Damage(text, letter=letter, harm="paid twice"))
        elif at_payer == "committed" and at_payee in ("", "aborted"):
            text = (
                f"Account {payer} has paid {amount}, and account {payee} does not get it: the money is lost."
            )
            raise DamageError(Damage(text, letter=letter, harm=f"{amount} lost"))
        elif at_payee == "committed" and at_payer in ("", "aborted"):
            text = f"Account {payee} has got {amount} that account {payer} has not paid: money was created."
            raise DamageError(Damage(text, letter=letter, harm=f"{amount} created"))

"""Patches that each remove one Paxos safety rule from the core, for the stepping page and for tests.

"Defect 1" and the like refer to the table of defects in docs/testing.md. The *watermark* is the slot up to
which a log is known to be chosen.
"""

from __future__ import annotations

from typing import Any, Protocol

from consensus.core.bank.sessions import Session
from consensus.core.paxos import context
from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.context import Context
from consensus.core.paxos.election import Elected, Election
from consensus.protocol.messages.paxos import Accepted, Promise, SlotValue
from consensus.protocol.types import Ballot


class Patch(Protocol):
    """Replaces attributes until it is undone; pytest's MonkeyPatch implements this protocol."""

    def setattr(self, target: Any, name: str, value: Any) -> None: ...


def _send_without_sync(patch: Patch, kind: type) -> None:
    send = Context.send

    def send_early(self: Context, to: Any, message: Any, after: int = 0, is_idle: bool = False) -> None:
        # ``after`` is the journal position that must be synced before the message leaves.
        send(self, to, message, 0 if type(message) is kind else after, is_idle)

    patch.setattr(Context, "send", send_early)


def promise_only_in_memory(patch: Patch) -> None:
    """Defect 1: the promise is sent before it is on disk."""
    _send_without_sync(patch, Promise)


def accepted_only_in_memory(patch: Patch) -> None:
    """Defect 1: the acceptance is sent before it is on disk."""
    _send_without_sync(patch, Accepted)


def minority_decides(patch: Patch) -> None:
    """Defect 4: half of the members, rounded down, count as a majority."""
    patch.setattr(context, "majority", lambda members: max(1, members // 2))


def values_of_the_quorum_ignored(patch: Patch) -> None:
    """A new leader ignores the accepted values that the promises report."""
    progress = Election.on_progress

    def without_values(self: Election) -> Elected | None:
        result = progress(self)
        return None if result is None else result._replace(values={})

    patch.setattr(Election, "on_progress", without_values)


def lowest_ballot_wins(patch: Patch) -> None:
    """Given two values for a slot, a new leader proposes the one with the lower ballot."""
    progress = Election.on_progress

    def inverted(self: Election) -> Elected | None:
        lowest: dict[int, SlotValue] = {}
        for promise_parts in self._promises.values():
            for value in [value for part in promise_parts for value in part.entries]:
                if value.slot not in lowest or value.ballot < lowest[value.slot].ballot:
                    lowest[value.slot] = value
        result = progress(self)
        if result is None:
            return None
        return result._replace(values={slot: lowest[slot] for slot in result.values})

    patch.setattr(Election, "on_progress", inverted)


def commit_by_slot_alone(patch: Patch) -> None:
    """Defect 6: any value accepted for a slot counts as chosen when the watermark passes the slot."""
    original = Acceptor.on_watermark

    def by_slot(self: Acceptor, ballot: Ballot, watermark: int) -> bool:
        for slot in range(self.log.watermark + 1, watermark + 1):
            entry = self.log.get(slot)
            if entry is None:
                break
            entry.chosen = True
        return original(self, ballot, watermark)

    patch.setattr(Acceptor, "on_watermark", by_slot)


def accepted_is_chosen(patch: Patch) -> None:
    """Defect 25: a value counts as chosen as soon as one node accepts it."""
    accept = Acceptor.accept

    def accept_as_chosen(
        self: Acceptor, ballot: Ballot, slot: int, value: bytes, traced: bool = False
    ) -> int:
        position = accept(self, ballot, slot, value, traced)
        entry = self.log.get(slot)
        assert entry is not None
        entry.chosen = True
        self.log.advance()
        return position

    patch.setattr(Acceptor, "accept", accept_as_chosen)


def accepts_below_the_promise(patch: Patch) -> None:
    """Defect 3: an acceptor accepts proposals whose ballot is below its promise."""
    accept = Acceptor.on_accept

    def lenient(self: Acceptor, sender: int, message: Any) -> bool:
        promised = self.promised
        if message.ballot < promised and not self.learner:
            self.promised = message.ballot
        accepted = accept(self, sender, message)
        self.promised = max(promised, self.promised)
        return accepted

    patch.setattr(Acceptor, "on_accept", lenient)


def retries_run_again(patch: Patch) -> None:
    """Defect 14: outcomes are not stored, so a retried transaction runs again."""
    patch.setattr(Session, "outcomes", property(lambda self: {}, lambda self, value: None))

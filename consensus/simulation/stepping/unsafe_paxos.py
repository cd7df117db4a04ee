"""Patches that each remove one Paxos safety rule from the core.

Tests use them, and so does the site's stepping page, on which a visitor can see why each rule is needed.
"Defect 1" and the like refer to the table of defects in docs/testing.md.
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


def _send_without_sync(patch: Patch, message_type: type) -> None:
    """Send messages of ``message_type`` without waiting for the journal to be synced."""
    original_send = Context.send

    def send_early(self: Context, to: Any, message: Any, after: int = 0, is_idle: bool = False) -> None:
        # ``after`` is the journal position that must be synced before the message leaves.
        original_send(self, to, message, 0 if type(message) is message_type else after, is_idle)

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
    original_on_progress = Election.on_progress

    def without_values(self: Election) -> Elected | None:
        elected = original_on_progress(self)
        return None if elected is None else elected._replace(values={})

    patch.setattr(Election, "on_progress", without_values)


def lowest_ballot_wins(patch: Patch) -> None:
    """Given two values for a slot, a new leader proposes the one with the lower ballot."""
    original_on_progress = Election.on_progress

    def with_lowest_ballots(self: Election) -> Elected | None:
        lowest_by_slot: dict[int, SlotValue] = {}
        for promise_parts in self._promises.values():
            # A promise may arrive in several messages.
            reported_values = [value for part in promise_parts for value in part.entries]
            for value in reported_values:
                if value.slot not in lowest_by_slot or value.ballot < lowest_by_slot[value.slot].ballot:
                    lowest_by_slot[value.slot] = value
        elected = original_on_progress(self)
        if elected is None:
            return None
        return elected._replace(values={slot: lowest_by_slot[slot] for slot in elected.values})

    patch.setattr(Election, "on_progress", with_lowest_ballots)


def commit_by_slot_alone(patch: Patch) -> None:
    """Defect 6: a follower considers its accepted value chosen, whatever the ballot of that value.

    The leader announces a *watermark*: the slot up to which the log is chosen. A correct follower applies
    the watermark only to values that it accepted in the leader's ballot.
    """
    original_on_watermark = Acceptor.on_watermark

    def choose_in_any_ballot(self: Acceptor, ballot: Ballot, watermark: int) -> bool:
        for slot in range(self.log.watermark + 1, watermark + 1):
            entry = self.log.get(slot)
            if entry is None:
                break
            entry.chosen = True
        return original_on_watermark(self, ballot, watermark)

    patch.setattr(Acceptor, "on_watermark", choose_in_any_ballot)


def accepted_is_chosen(patch: Patch) -> None:
    """Defect 25: a value counts as chosen as soon as one node accepts it."""
    original_accept = Acceptor.accept

    def accept_as_chosen(
        self: Acceptor, ballot: Ballot, slot: int, value: bytes, traced: bool = False
    ) -> int:
        journal_position = original_accept(self, ballot, slot, value, traced)
        entry = self.log.get(slot)
        assert entry is not None
        entry.chosen = True
        self.log.advance()
        return journal_position

    patch.setattr(Acceptor, "accept", accept_as_chosen)


def accepts_below_the_promise(patch: Patch) -> None:
    """Defect 3: an acceptor accepts proposals whose ballot is below its promise."""
    original_on_accept = Acceptor.on_accept

    def accept_any_ballot(self: Acceptor, sender: int, message: Any) -> bool:
        # Lower the promise for the duration of the call, so that the original method accepts the message.
        real_promise = self.promised
        if message.ballot < real_promise and not self.learner:
            self.promised = message.ballot
        is_accepted = original_on_accept(self, sender, message)
        self.promised = max(real_promise, self.promised)
        return is_accepted

    patch.setattr(Acceptor, "on_accept", accept_any_ballot)


def retries_run_again(patch: Patch) -> None:
    """Defect 14: outcomes are not stored, so a retried transaction runs again."""
    always_empty = property(fget=lambda self: {}, fset=lambda self, value: None)
    patch.setattr(Session, "outcomes", always_empty)

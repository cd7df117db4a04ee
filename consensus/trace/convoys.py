"""Derives trace events for each transaction in a convoy, when the events of all nodes are merged.

Two-phase commit runs under the convoy's id, and only the coordinator's nodes know its members. They report
each member's ``tx.lock`` and ``tx.apply``, with the field ``convoy``. A member's other steps are copies of
the convoy's: the vote, the decision, and the lock and the outcome at the participants' nodes.
"""

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from consensus.trace.events import TraceEvent
from consensus.trace.transactions import CONVOY_KINDS, is_convoy

CONVOYS_MAX: Final = 1_000
"""Maximum number of recent convoys whose events are remembered.

A convoy is needed only for a short time, because all nodes report their events about it within seconds.
"""
STEPS_MAX: Final = 64
"""Maximum number of trace events that are remembered for one convoy.

A convoy has more only if a vote is repeated many times.
"""
_STEP_KINDS: Final = ("tx.lock", "tx.vote", "tx.decide", "tx.apply")
_REPLICA_KINDS: Final = ("tx.lock", "tx.apply")
_MEMBERSHIP: Final = ("tx", "convoy", "members", "participant")


class _Member:
    def __init__(self, event: TraceEvent) -> None:
        self._membership: TraceEvent = {name: event[name] for name in _MEMBERSHIP if name in event}
        self._coordinator = event.get("cl")
        not_in = event.get("not_in")
        self._not_in = not_in if isinstance(not_in, list) else []
        own_accounts = event.get("accounts")
        is_paid_here = isinstance(own_accounts, list) and event.get("to") in own_accounts
        self._receiver = None if is_paid_here else event.get("to")
        self._copied: set[int] = set()
        self.has_outcome = False

    def new_copies(self, steps: list[TraceEvent]) -> Iterator[TraceEvent]:
        for index, step in enumerate(steps):
            if index not in self._copied and self._shares(step):
                self._copied.add(index)
                copy = {**step, **self._membership}
                if step["k"] in _REPLICA_KINDS:  # there may be several participants
                    copy["participant"] = step["cl"]
                is_at_receiver = step.get("cl") == self._membership.get("participant")
                if copy.pop("accounts", None) and self._receiver and is_at_receiver:
                    copy["accounts"] = [self._receiver]
                yield copy

    def _shares(self, step: TraceEvent) -> bool:
        if step["k"] in _REPLICA_KINDS and step.get("cl") in (None, self._coordinator):
            return False  # the coordinator's nodes report these themselves
        if step.get("cl") in self._not_in:
            return False
        # A convoy's abort need not be the member's, which may queue again and commit.
        is_abort = step.get("yes") is False or step.get("outcome") == "aborted"
        return self.has_outcome or not is_abort


class _Convoy(msgspec.Struct):
    steps: list[TraceEvent] = []
    members: dict[str, _Member] = {}


class MemberSteps:
    """Derives trace events for each transaction in a convoy (a *member*) from the events of the convoy.

    Nodes report at different times, so a convoy's event may arrive before or after those that name its
    members.
    """

    def __init__(self) -> None:
        self._convoys: dict[str, _Convoy] = {}

    def added_to(self, events: Iterable[TraceEvent]) -> list[TraceEvent]:
        """Return ``events``, with copies of each convoy's events added for the transactions in that convoy.

        This may be called before the events are validated, so it tolerates malformed ones.
        """
        result: list[TraceEvent] = []
        for event in events:
            tx = event.get("tx")
            if not isinstance(tx, str) or event.get("k") not in _STEP_KINDS:
                result.append(event)
            elif is_convoy(tx):
                result += self._on_convoy_step(event)
            elif isinstance(event.get("convoy"), str):
                result += self._on_member_step(event)
            else:
                result.append(event)
        return result

    def _on_convoy_step(self, event: TraceEvent) -> Iterator[TraceEvent]:
        yield {**event, "k": CONVOY_KINDS.get(event["k"], event["k"])}
        convoy = self._convoy(event["tx"])
        if len(convoy.steps) < STEPS_MAX:
            convoy.steps.append(event)
            for member in convoy.members.values():
                yield from member.new_copies(convoy.steps)

    def _on_member_step(self, event: TraceEvent) -> list[TraceEvent]:
        convoy = self._convoy(event["convoy"])
        if event["tx"] not in convoy.members:
            convoy.members[event["tx"]] = _Member(event)
        member = convoy.members[event["tx"]]
        if event["k"] == "tx.lock":
            return [event, *member.new_copies(convoy.steps)]
        member.has_outcome = True
        return [*member.new_copies(convoy.steps), event]

    def _convoy(self, tx: str) -> _Convoy:
        if tx not in self._convoys:
            if len(self._convoys) >= CONVOYS_MAX:
                del self._convoys[next(iter(self._convoys))]
            self._convoys[tx] = _Convoy()
        return self._convoys[tx]

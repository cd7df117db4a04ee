"""Two ways in which textbooks recover a two-phase commit, and the real bank does not.

Each wraps a few methods of a sandbox's own replicas, so all else is the bank's code.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from consensus.core.bank.state import BankState
from consensus.core.replica.replica import Replica
from consensus.core.twophase.coordinator import _leg_values
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import DecideRow
from consensus.protocol.messages.txn import DecisionRow, TxDecision, TxPending, TxPrepare, TxResolve, TxRow
from consensus.protocol.types import ClusterId, TxId
from consensus.protocol.vocabulary import LOCK
from consensus.simulation.chosen import Acceptances
from consensus.simulation.sandbox.records import Record, records_in
from consensus.simulation.sandbox.shape import RefusedError
from consensus.simulation.scene import letter_of

ABORT_ON_RESTART: Final = "abort-on-restart"
ASK_PEERS: Final = "ask-peers"
VARIANTS: Final = {
    ABORT_ON_RESTART: "A restarted coordinator aborts",
    ASK_PEERS: "Participants ask each other",
}
INTERRUPTED: Final = Status.COORDINATOR_TIMEOUT
"""The reason of an abort on restart. Nothing else in a sandbox has it."""


class PeerRow(TxRow):  # type: ignore[misc]  # msgspec inherits ``frozen``
    """The attempt about which one participant asks another. A plain row would get a coordinator's answer."""

    coordinator: ClusterId


class Variants:
    def __init__(self, text: str, logs: Mapping[ClusterId, Acceptances]) -> None:
        """``text`` is from a link, and has commas between the names."""
        self.on = frozenset(text.split(",")) if text else frozenset()
        if unknown := sorted(self.on - VARIANTS.keys()):
            raise RefusedError(f"There is no variant “{unknown[0][:40]}”. A bank has {', '.join(VARIANTS)}.")
        self._logs = logs
        self.participants: dict[PeerRow, set[ClusterId]] = defaultdict(set)
        """It stands in for the list that a textbook's request for a vote carries into the prepare record."""

    def equip(self, replica: Replica) -> None:
        if ABORT_ON_RESTART in self.on:
            _abort_on_restart(replica)
        if ASK_PEERS in self.on:
            self._ask_peers(replica)
            self._answer_peers(replica)

    def decision_at(self, cluster: ClusterId, state: BankState, row: PeerRow) -> DecisionRow | None:
        """What a participant can pass on. A missing record proves nothing, for it forgets commits too."""
        logged = state.cross.finished.get(TxId(row.session, row.number))
        if logged is None or self._has_prepared_twice(cluster, row):
            return None
        if (logged.coordinator, logged.attempt_slot) != (row.coordinator, row.attempt_slot):
            return None
        return DecisionRow(row.session, row.number, row.attempt_slot, logged.commit)

    def _has_prepared_twice(self, cluster: ClusterId, row: TxRow) -> bool:
        """The coordinator's ``verdict`` on a late copy differs between participants, so only it can tell."""
        prepare = Record(LOCK.word, letter_of(row.session, row.number))
        return sum(records_in(each.value).count(prepare) for each in self._logs[cluster].chosen.values()) > 1

    def _ask_peers(self, replica: Replica) -> None:
        send, own = replica.groups.send, replica.ctx.cluster.id

        def send_and_ask(cluster: ClusterId, message: Message, everyone: bool = False) -> None:
            send(cluster, message, everyone)
            if isinstance(message, TxPrepare):
                for asked in message.rows:
                    self.participants[PeerRow(asked.session, asked.number, asked.attempt_slot, own)].add(
                        cluster
                    )
            elif isinstance(message, TxResolve) and everyone:  # the decision is overdue
                for row in message.rows:
                    if self._has_prepared_twice(own, row):
                        continue
                    attempt = PeerRow(row.session, row.number, row.attempt_slot, cluster)
                    for peer in sorted(self.participants[attempt] - {own}):
                        send(peer, TxResolve(own, [attempt], message.audit), everyone)

        replica.groups.send = send_and_ask  # type: ignore[method-assign]

    def _answer_peers(self, replica: Replica) -> None:
        on_pending = replica.participant.on_pending

        def on_question(message: TxResolve) -> None:
            row, state = message.rows[0], replica.machine.state
            if not isinstance(row, PeerRow):
                replica.coordinator.on_resolve(message)
            elif decision := self.decision_at(replica.ctx.cluster.id, state, row):
                replica.groups.send(
                    message.participant, TxDecision(row.coordinator, 0, [decision], state.audit)
                )
            else:
                replica.groups.send(message.participant, TxPending(row.coordinator, [row], state.audit))

        def on_no_decision(message: TxPending) -> None:
            """Wait-die must not take a peer's "don't know" for the coordinator's "not yet"."""
            if not isinstance(message.rows[0], PeerRow):
                on_pending(message)

        replica._leader_handlers[TxResolve] = on_question
        replica.participant.on_pending = on_no_decision  # type: ignore[method-assign]


def is_between_peers(message: Message, source: ClusterId, target: ClusterId) -> bool:
    if isinstance(message, TxDecision):
        return source not in (message.coordinator, target)
    return isinstance(message, TxResolve | TxPending) and isinstance(message.rows[0], PeerRow)


def _abort_on_restart(replica: Replica) -> None:
    """A new leader counts as restarted. Its abort takes the usual way, so it is logged before it is sent."""
    coordinator, adopt = replica.coordinator, replica.coordinator.adopt

    def adopt_and_abort() -> None:
        adopt()
        coordinator._prepares.clear()
        for tx, undecided in list(coordinator._open.items()):
            coordinator._propose(tx, DecideRow(*tx, INTERRUPTED, _leg_values(undecided, commit=False)))

    coordinator.adopt = adopt_and_abort  # type: ignore[method-assign]

"""Textbook variants of recovery in two-phase commit, which the sandbox offers and the real bank lacks.

Each variant wraps a few methods of the sandbox's replicas. Everything else is the bank's own code.

In some variants, a participant asks the other participants (its *peers*) for the decision. The bank's
messages do not list the participants, so the sandbox supplies that list.
"""

from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import PartDecided
from consensus.core.replica.replica import Replica
from consensus.core.twophase.coordinator import _leg_values
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import DecideRow, PartDecide, PartPrepare
from consensus.protocol.messages.txn import (
    DecisionRow,
    PrepareRow,
    TxDecision,
    TxPending,
    TxPrepare,
    TxResolve,
    TxRow,
    TxVote,
)
from consensus.protocol.types import ClusterId, Slot, TxId
from consensus.protocol.vocabulary import LOCK
from consensus.sandbox.records import Record, records_in
from consensus.sandbox.scene import letter_of
from consensus.sandbox.shape import RefusedError
from consensus.simulation.chosen import Acceptances

ABORT_ON_RESTART: Final = "abort-on-restart"
COOPERATIVE: Final = "cooperative"
ASK_PEERS: Final = "ask-peers"
VARIANTS: Final = {
    ABORT_ON_RESTART: "A restarted coordinator aborts",
    COOPERATIVE: "Cooperative termination",
    ASK_PEERS: "Participants only pass decisions on",
}
INTERRUPTED: Final = Status.COORDINATOR_TIMEOUT
"""The reason with which a restarted coordinator aborts its undecided transactions, in a textbook variant.

No other abort in a sandbox has this reason, so captions can recognize these aborts by it.
"""
ABORTED_ALREADY: Final = Status.CONDITION_FAILED
"""The reason with which a participant votes no if it has already logged an abort of the transaction.

The code is borrowed from failed conditions. Transactions in a sandbox have none, so it is unambiguous.
"""


class PeerRow(TxRow):  # type: ignore[misc]  # msgspec inherits ``frozen``
    """Identifies the transaction attempt whose decision one participant asks another for.

    It is a type of its own, so that the receiver can tell a participant's question from the usual one. The
    usual one carries a plain ``TxRow``, and the receiver answers it as the coordinator.
    """

    coordinator: ClusterId


class Variants:
    def __init__(self, text: str, logs: Mapping[ClusterId, Acceptances]) -> None:
        """``text`` names the variants to switch on, separated by commas, as in a sandbox's link."""
        self.on = frozenset(text.split(",")) if text else frozenset()
        if unknown := sorted(self.on - VARIANTS.keys()):
            raise RefusedError(f"There is no variant “{unknown[0][:40]}”. A bank has {', '.join(VARIANTS)}.")
        self._logs = logs
        self.participants: dict[PeerRow, set[ClusterId]] = defaultdict(set)
        """The participants of each attempt.

        In textbooks, the request for a vote carries this list into the prepare record. The bank's messages do
        not, so the list is kept here.
        """
        self.aborted_alone: set[tuple[ClusterId, PeerRow]] = set()
        """The attempts that a participant has proposed to abort on its own, as (cluster, attempt).

        This serves only captions and pictures; the replicas do not act on it.
        """

    @property
    def asks_peers(self) -> bool:
        return not self.on.isdisjoint((COOPERATIVE, ASK_PEERS))

    def equip(self, replica: Replica) -> None:
        if ABORT_ON_RESTART in self.on:
            _abort_on_restart(replica)
        if self.asks_peers:
            self._list_participants(replica)
            self._ask_peers(replica)
            self._answer_peers(replica)
        if COOPERATIVE in self.on:
            self._abort_when_asked(replica)
            self._vote_no_after_an_abort(replica)

    # --- a participant's records ---

    def decision_at(self, cluster: ClusterId, state: BankState, row: PeerRow) -> DecisionRow | None:
        """The decision on the attempt ``row`` that ``cluster`` can tell another participant; else None.

        A replica's state may forget a finished attempt. So with the variant ``cooperative`` switched on, the
        decision is looked up in the cluster's log instead.
        """
        if self._has_prepared_twice(cluster, row):
            return None
        if COOPERATIVE in self.on:
            known = self._decisions(cluster, state, row)
        else:
            stored = state.cross.finished.get(TxId(row.session, row.number))
            known = (
                [(_attempt(row, stored.coordinator, stored.attempt_slot), stored.commit)] if stored else []
            )
        commit = next((commit for attempt, commit in known if attempt == row), None)
        return None if commit is None else DecisionRow(row.session, row.number, row.attempt_slot, commit)

    def has_not_voted_yes(self, cluster: ClusterId, state: BankState, row: PeerRow) -> bool:
        """Whether ``cluster`` certainly has not voted yes on the attempt ``row``.

        After a yes, the transaction stays prepared until a decision on this attempt or a later one is logged.
        """
        return not (
            TxId(row.session, row.number) in state.cross.prepared
            or self._has_prepared_twice(cluster, row)
            or any(
                commit or _covers(attempt, row) for attempt, commit in self._decisions(cluster, state, row)
            )
        )

    def _decisions(self, cluster: ClusterId, state: BankState, tx: TxRow) -> list[tuple[PeerRow, bool]]:
        """The decisions on ``tx`` that ``cluster`` has applied, as pairs of (attempt, whether it commits)."""
        return [
            (_attempt(tx, entry.coordinator, row.attempt_slot), row.commit)
            for slot, choice in sorted(self._logs[cluster].chosen.items())
            for entry in decode_batch(choice.value).entries
            if slot <= state.slot and isinstance(entry, PartDecide)
            for row in entry.rows
            if (row.session, row.number) == (tx.session, tx.number)
        ]

    def _has_prepared_twice(self, cluster: ClusterId, tx: TxRow) -> bool:
        """Whether ``cluster`` has logged two prepares of ``tx``, so that one may be a delayed duplicate.

        The coordinator's answer about such a duplicate can differ from one participant to the next. So a
        participant must not pass that answer on to the others.

        A participant that has voted no and is asked again logs a second prepare for the same attempt. That is
        harmless, so the variant ``cooperative`` counts only different attempts. The variant ``ask-peers``
        counts every prepare, so that links saved with earlier releases still show the same run.
        """
        values = [each.value for each in self._logs[cluster].chosen.values()]
        if COOPERATIVE not in self.on:
            prepare = Record(LOCK.word, letter_of(tx.session, tx.number))
            return sum(records_in(value).count(prepare) for value in values) > 1
        attempts = {
            (entry.coordinator, row.attempt_slot)
            for value in values
            for entry in decode_batch(value).entries
            if isinstance(entry, PartPrepare)
            for row in entry.rows
            if (row.session, row.number) == (tx.session, tx.number)
        }
        return len(attempts) > 1

    # --- asking and answering ---

    def _list_participants(self, replica: Replica) -> None:
        """Patch the replica's coordinator to record which clusters take part in each attempt.

        Two leaders can give their attempts the same number, and yet ask different clusters if an account has
        moved in between. That matters in the variant ``cooperative``, where any listed participant that has
        not voted yes may abort the attempt. A commit must therefore have the yes of every listed cluster. So
        that variant keeps the first list, and ignores yes votes if the current leader has asked other
        clusters.
        """
        coordinator, own = replica.coordinator, replica.ctx.cluster.id
        ask_for_votes, on_votes = coordinator._ask_for_votes, replica._leader_handlers[TxVote]

        def list_and_ask(tx: TxId, attempt_slot: Slot, rows: dict[ClusterId, PrepareRow]) -> None:
            listed = self.participants[PeerRow(*tx, attempt_slot, own)]
            if not listed or COOPERATIVE not in self.on:
                listed.update(rows)
            ask_for_votes(tx, attempt_slot, rows)

        def is_listed(tx: TxId) -> bool:
            asked = coordinator._open.get(tx)
            return not asked or asked.rows.keys() == self.participants[PeerRow(*tx, asked.attempt_slot, own)]

        def on_listed_votes(message: TxVote) -> None:
            rows = [row for row in message.rows if row.status or is_listed(TxId(row.session, row.number))]
            on_votes(replace(message, rows=rows))

        coordinator._ask_for_votes = list_and_ask  # type: ignore[method-assign]
        if COOPERATIVE in self.on:
            replica._leader_handlers[TxVote] = on_listed_votes

    def _ask_peers(self, replica: Replica) -> None:
        send, own = replica.groups.send, replica.ctx.cluster.id

        def send_and_ask(cluster: ClusterId, message: Message, everyone: bool = False) -> None:
            send(cluster, message, everyone)
            if isinstance(message, TxResolve) and everyone:  # the decision is overdue
                for row in message.rows:
                    attempt = _attempt(row, cluster, row.attempt_slot)
                    if own in self.participants[attempt] and not self._has_prepared_twice(own, row):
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
            """Drop another participant's answer that it does not know the decision.

            If the message were handled, the wait-die rule would take it for the coordinator's own statement
            that the transaction is undecided.
            """
            if not isinstance(message.rows[0], PeerRow):
                on_pending(message)

        replica._leader_handlers[TxResolve] = on_question
        replica.participant.on_pending = on_no_decision  # type: ignore[method-assign]

    def _abort_when_asked(self, replica: Replica) -> None:
        """Patch a participant for cooperative termination.

        If another participant asks it for the decision before it has voted yes, it logs an abort, and then
        answers.
        """
        participant, own = replica.participant, replica.ctx.cluster.id
        answer, on_decided = replica._leader_handlers[TxResolve], participant.on_decided
        on_decision = replica._leader_handlers[TxDecision]
        unbidden: dict[PeerRow, dict[ClusterId, TxResolve]] = {}
        """The attempts that this participant is deciding without a message from their coordinator.

        For each attempt, the value holds the other participants' questions about it, by cluster. They are
        answered once the decision is logged.
        """

        def on_question(message: TxResolve) -> None:
            row = message.rows[0]
            if not isinstance(row, PeerRow) or not self.has_not_voted_yes(own, replica.machine.state, row):
                answer(message)
            # Behind an open slot, the abort could be chosen after a later leader's prepare, and undo its yes.
            elif replica.leader is not None and not replica.leader.in_flight and not replica.queue.pending:
                replica.scheduler.cancel_prepare(TxId(row.session, row.number))
                abort = DecisionRow(row.session, row.number, row.attempt_slot, commit=False)
                replica.queue.add_part_decide(row.coordinator, abort, replica.ctx.now_us)
                self.aborted_alone.add((own, row))
                unbidden[row] = {message.participant: message}
            elif row in unbidden:
                unbidden[row][message.participant] = message

        def on_outcome(message: TxDecision) -> None:
            attempts = [_attempt(row, message.coordinator, row.attempt_slot) for row in message.rows]
            if not message.finished_below:  # only the coordinator can send that number, so this is a peer
                if not _is_in_doubt(replica.machine.state, attempts[0]):
                    return
                unbidden.setdefault(attempts[0], {})
            self.aborted_alone -= {(own, attempt) for attempt in attempts}
            on_decision(message)

        def on_logged(result: PartDecided) -> None:
            """Once a decision is logged, answer the participants that have been waiting for it.

            If the decision did not come from the coordinator, the coordinator gets no acknowledgement.
            """
            on_decided(result)
            for row in result.acks:
                if (attempt := _attempt(row, result.coordinator, row.attempt_slot)) in unbidden:
                    participant._acks[result.coordinator].remove(row)
                    for question in unbidden.pop(attempt).values():
                        answer(question)

        replica._leader_handlers[TxResolve] = on_question
        replica._leader_handlers[TxDecision] = on_outcome
        participant.on_decided = on_logged  # type: ignore[method-assign]

    def _vote_no_after_an_abort(self, replica: Replica) -> None:
        on_prepare, own = replica._leader_handlers[TxPrepare], replica.ctx.cluster.id

        def is_aborted(coordinator: ClusterId, row: PrepareRow) -> bool:
            attempt = PeerRow(row.session, row.number, row.attempt_slot, coordinator)
            decisions = self._decisions(own, replica.machine.state, attempt)
            return any(_covers(decided, attempt) and not commit for decided, commit in decisions)

        def on_request(message: TxPrepare) -> None:
            aborted = [row for row in message.rows if is_aborted(message.coordinator, row)]
            for row in aborted:
                replica.participant._vote_no(message.coordinator, row, ABORTED_ALREADY)
            on_prepare(replace(message, rows=[row for row in message.rows if row not in aborted]))

        replica._leader_handlers[TxPrepare] = on_request


def _attempt(tx: TxRow | DecisionRow, coordinator: ClusterId, attempt_slot: Slot) -> PeerRow:
    return PeerRow(tx.session, tx.number, attempt_slot, coordinator)


def _is_in_doubt(state: BankState, attempt: PeerRow) -> bool:
    prepared = state.cross.prepared.get(TxId(attempt.session, attempt.number))
    return prepared is not None and _attempt(attempt, prepared.coordinator, prepared.attempt_slot) == attempt


def _covers(decided: PeerRow, attempt: PeerRow) -> bool:
    """Whether a decision on ``decided`` also ends ``attempt``.

    It ends the same attempt, and all earlier attempts of the same coordinator.
    """
    return decided.coordinator == attempt.coordinator and decided.attempt_slot >= attempt.attempt_slot


def is_between_peers(message: Message, source: ClusterId, target: ClusterId) -> bool:
    if isinstance(message, TxDecision):
        return source not in (message.coordinator, target)
    return isinstance(message, TxResolve | TxPending) and isinstance(message.rows[0], PeerRow)


def _abort_on_restart(replica: Replica) -> None:
    """Patch a coordinator to abort its undecided transactions whenever it restarts or has a new leader.

    Like any decision, the abort is logged before it is sent.
    """
    coordinator, adopt = replica.coordinator, replica.coordinator.adopt

    def adopt_and_abort() -> None:
        adopt()
        coordinator._prepares.clear()
        for tx, undecided in list(coordinator._open.items()):
            coordinator._propose(tx, DecideRow(*tx, INTERRUPTED, _leg_values(undecided, commit=False)))

    coordinator.adopt = adopt_and_abort  # type: ignore[method-assign]

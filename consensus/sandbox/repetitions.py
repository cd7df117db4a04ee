"""Explains why a cluster ignores a message from another cluster that is a duplicate or comes too late.

Such a message changes nothing, so it gets no beat. The explanation goes into the caption of the next beat.
"""

from collections.abc import Iterator
from typing import Final

from consensus.core.bank.migration_state import MigrationState
from consensus.core.replica.replica import Replica
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.entries import PartDecide
from consensus.protocol.messages.migration import MoveFlip, MoveInstall, MoveRollback, Step
from consensus.protocol.messages.txn import DecisionRow, TxDecision, TxPrepare
from consensus.protocol.types import ClusterId, Slot, TxId
from consensus.protocol.vocabulary import MESSAGES
from consensus.sandbox.facts import Fact, fact
from consensus.sandbox.scene import letter_of
from consensus.simulation.chosen import Acceptances

_OF_MOVES: Final[dict[tuple[type[Message], int], str]] = {
    (MoveInstall, Step.ACTIVE): "copy_after_activation",
    (MoveInstall, Step.DROPPED): "copy_after_rollback",
    (MoveFlip, Step.ACTIVE): "repeated_flip",
    (MoveRollback, Step.DROPPED): "repeated_rollback",
}
"""The kind of caption fact for an ignored message of a migration.

The key is the message's type, and the step that its batch has reached at the destination.
"""


def ignored(leader: Replica, log: Acceptances, message: Message, is_cooperative: bool) -> Iterator[Fact]:
    """Facts on why ``leader`` will ignore ``message``; none if the message is neither repeated nor late.

    Call this before the leader gets the message. ``log`` is the log of the leader's cluster.
    """
    node, state = leader.ctx.me, leader.machine.state
    if isinstance(message, TxPrepare):
        finished_below = state.cross.finished_below.get(message.coordinator, 0)
        logged = _decisions_in(log, state.slot, message.coordinator)
        aborted = {TxId(each.session, each.number) for each in logged if not each.commit}
        for request in message.rows:
            tx, attempt = TxId(request.session, request.number), request.attempt_slot
            is_over = attempt < finished_below or state.cross.is_over(tx, message.coordinator, attempt)
            votes_no = is_cooperative and tx in aborted
            if is_over and not votes_no and tx not in state.cross.prepared:
                yield fact("late_request", node, txs=(letter_of(*tx),))
    elif isinstance(message, TxDecision):
        logged = _decisions_in(log, state.slot, message.coordinator)
        for decision in message.rows:
            tx = TxId(decision.session, decision.number)
            if decision in logged and tx not in state.cross.prepared:
                yield fact("repeated_decision", node, txs=(letter_of(*tx),))
    elif kind := _kind_in_a_move(state.moves, message):
        yield fact(kind, node, word=MESSAGES[type(message)].noun)


def _decisions_in(log: Acceptances, applied: Slot, coordinator: ClusterId) -> list[DecisionRow]:
    """The decisions of ``coordinator`` that a participant has logged, up to the slot ``applied``.

    They are read from the log, because the bank's state forgets finished attempts.
    """
    return [
        row
        for slot, choice in log.chosen.items()
        for entry in decode_batch(choice.value).entries
        if slot <= applied and isinstance(entry, PartDecide) and entry.coordinator == coordinator
        for row in entry.rows
    ]


def _kind_in_a_move(moves: MigrationState, message: Message) -> str:
    if not isinstance(message, MoveInstall | MoveFlip | MoveRollback):
        return ""
    batch = moves.incoming.get((message.source, message.number))
    if batch is None:
        return "after_the_move" if message.number < moves.moves_below.get(message.source, 0) else ""
    if isinstance(message, MoveInstall) and batch.step == Step.INSTALLED:
        # Without the freeze, two copies of a batch can differ.
        return "repeated_copy" if list(message.accounts) == list(batch.accounts) else "other_copy"
    return _OF_MOVES.get((type(message), batch.step), "")

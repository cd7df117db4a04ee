"""Answers messages to a retired cluster locally, at the leader that would have sent them.

A cluster retires only when it has no unfinished transactions or migrations, and never starts any again. So
its answers are known in advance and never change.
"""

from consensus.core.bank.twophase import no_vote
from consensus.protocol.messages import migration, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.types import ClusterId


def answers(retired: ClusterId, message: Message) -> list[Message]:
    match message:
        case txn.TxPrepare():
            return [txn.TxVote(retired, [no_vote(row, txn.MOVED) for row in message.rows])]
        case txn.TxDecision():  # it had nothing prepared, so it has applied every commit that concerns it
            rows = [txn.TxRow(row.session, row.number, row.attempt_slot) for row in message.rows]
            return [txn.TxAck(retired, rows)]
        case txn.TxResolve():  # all its commits were acknowledged, so the asker holds a late copy
            aborts = [
                txn.DecisionRow(row.session, row.number, row.attempt_slot, False) for row in message.rows
            ]
            return [txn.TxDecision(retired, 0, aborts)]
        case migration.MoveReserve() | migration.MoveInstall() | migration.MoveRollback():
            return [migration.MoveReply(retired, message.source, message.number, migration.Step.DROPPED)]
        case migration.MoveFlip():  # it had installed this batch, and could not close before activating it
            return [migration.MoveActivate(retired, message.source, message.number)]
        case migration.MoveResolve():  # all that it has flipped is active, and an active batch ignores this
            return [migration.MoveRollback(retired, number, 0) for number in message.numbers]
        case _:  # no other message is answered
            return []

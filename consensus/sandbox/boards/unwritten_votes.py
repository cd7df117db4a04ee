"""Switches off the rule that a participant logs its prepare record before it votes yes.

With the rule off, the participant's leader keeps its yes vote only in memory, and locks nothing. It logs the
prepare record only when the decision to commit arrives.
"""

from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from consensus.core.bank.twophase import PartPrepared
from consensus.core.twophase.participant import Participant
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxDecision, VoteRow
from consensus.protocol.types import BALLOT_NONE, ClusterId, TxId
from consensus.sandbox.boards.unsafe import Patch


class Yes(NamedTuple):
    coordinator: ClusterId
    row: PrepareRow
    commit: DecisionRow | None = None


_MEMORY: Final[WeakKeyDictionary[Participant, dict[TxId, Yes]]] = WeakKeyDictionary()


def unwritten_votes(participant: Participant) -> dict[TxId, Yes]:
    """The yes votes that the participant has sent without logging a prepare record.

    There are such votes only after :func:`yes_only_in_memory` has switched a safety rule off. They are lost
    when the node crashes or stops leading.
    """
    return _MEMORY.setdefault(participant, {})


def yes_only_in_memory(patch: Patch) -> None:
    original_on_decision, original_on_prepared = Participant.on_decision, Participant.on_prepared
    original_flush, original_clear = Participant.flush, Participant.clear

    def on_decision(self: Participant, message: TxDecision) -> None:
        rows = [row for row in message.rows if not _postpone(self, row)]
        _prepare_committed(self)
        original_on_decision(self, msgspec.structs.replace(message, rows=rows))

    def on_prepared(self: Participant, result: PartPrepared) -> None:
        votes = [vote for vote in result.votes if not _log_postponed(self, TxId(vote.session, vote.number))]
        original_on_prepared(self, msgspec.structs.replace(result, votes=votes))

    def flush(self: Participant) -> None:
        _prepare_committed(self)  # a lock may have been released
        original_flush(self)

    def clear(self: Participant) -> None:
        unwritten_votes(self).clear()
        original_clear(self)

    patch.setattr(Participant, "_on_new_attempt", _vote_yes)
    # Otherwise _prepare_committed would propose a prepare for ever if the log ignores it.
    patch.setattr(Participant, "on_applied", lambda self, entry: None)
    for method in (on_decision, on_prepared, flush, clear):
        patch.setattr(Participant, method.__name__, method)


def _vote_yes(self: Participant, coordinator: ClusterId, tx: TxId, row: PrepareRow) -> None:
    unwritten_votes(self)[tx] = Yes(coordinator, row)
    values = (-1,) * len(row.legs)  # without a lock, the versions and balances after the commit are unknown
    vote = VoteRow(row.session, row.number, row.attempt_slot, Status.COMMITTED, 0, 0, BALLOT_NONE, values)
    self._votes.setdefault(coordinator, []).append(vote)


def _postpone(self: Participant, decision: DecisionRow) -> bool:
    """Hold back a commit decision that arrives before the participant has logged its prepare record.

    Returns whether ``decision`` was held back.
    """
    votes, tx = unwritten_votes(self), TxId(decision.session, decision.number)
    if tx not in votes:
        return False
    if decision.commit and tx not in self._state().cross.prepared:
        votes[tx] = votes[tx]._replace(commit=decision)
        return True
    if decision.attempt_slot >= votes[tx].row.attempt_slot:
        del votes[tx]
    return False


def _prepare_committed(self: Participant) -> None:
    for tx, yes in unwritten_votes(self).items():
        if yes.commit is not None and tx not in self._proposed and self._scheduler.is_free(yes.row.legs[::2]):
            self._request_locks(yes.coordinator, tx, yes.row)


def _log_postponed(self: Participant, tx: TxId) -> bool:
    """Propose the commit of ``tx`` that was held back until the participant had logged its prepare record.

    Returns False if no commit was held back.
    """
    yes = unwritten_votes(self).pop(tx, None)
    if yes is None or yes.commit is None:
        return False
    self._proposed.pop(tx, None)
    self._deciding[tx] = (yes.coordinator, yes.commit.attempt_slot)
    self._queue.add_part_decide(yes.coordinator, yes.commit, self._ctx.now_us)
    return True

"""Effects of the migration entries at the source and at the destination of a batch.

A *batch* is a group of accounts that migrates together. First the destination reserves the batch and installs
a copy of its accounts. Then the source logs MoveFlip to give up ownership (the *flip*), or MoveRollback to
cancel. Whichever entry comes first in the log wins.

The destination takes ownership with MoveActivate, which it logs only after the flip. So an account never has
two owners. Between flip and activation, no cluster may change the accounts, and an audit counts the balances
that the source recorded at the flip (``bank.audit``).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from consensus.core.bank.migration_state import Arriving, Forward, Leaving, PartAnswer, Phase
from consensus.core.bank.sessions import Session, unpack
from consensus.core.bank.state import Account, BankState
from consensus.protocol.messages.entries import (
    MoveActivate,
    MoveDrop,
    MoveFinish,
    MoveFlip,
    MoveInstall,
    MoveInstallOpen,
    MovePrepare,
    MoveReserve,
    MoveRollback,
)
from consensus.protocol.messages.migration import MovedAccount, MovedSession, Step
from consensus.protocol.types import SESSIONS_MAX, AccountId, ClusterId, Slot

OUTCOME_BYTES: Final = 64
INTEGER_BYTES: Final = 9
"""Upper bounds of the encoded size of an outcome without legs, and of each integer in its legs."""

NO_OUTCOMES: Final = Session(b"").pack()
EMPTY_SESSION_BYTES: Final = 32
"""Upper bound of the encoded size of a session without outcomes."""

MoveEntry = (
    MovePrepare | MoveReserve | MoveInstall | MoveFlip | MoveActivate | MoveRollback | MoveDrop | MoveFinish
)


class BatchStarted(NamedTuple):
    """This entry, or an earlier one, created the batch for one part of a redistribution plan."""

    plan: bytes
    part: int
    answer: PartAnswer


class BatchEnded(NamedTuple):
    """A batch was flipped or rolled back at this source; ``accounts`` are no longer migrating."""

    number: int
    phase: int
    accounts: tuple[AccountId, ...]


class BatchProgress(NamedTuple):
    """Progress of a batch at this destination; ``accounts`` are owned here from now on."""

    source: ClusterId
    number: int
    step: int
    accounts: tuple[AccountId, ...]


MoveResult = BatchStarted | BatchEnded | BatchProgress


class MigrationRules:
    """Applies the migration entries (``Move…``) to the state of the cluster ``own``."""

    def __init__(self, state: BankState, own: ClusterId) -> None:
        self.state = state
        self.own = own

    def apply(self, slot: Slot, entry: MoveEntry) -> MoveResult | None:
        """Apply one entry. Returns its result for the leader, if there is any."""
        if isinstance(entry, MovePrepare):
            return self._prepare(slot, entry)
        if isinstance(entry, MoveFlip):
            return self._flip(entry.number)
        if isinstance(entry, MoveRollback):
            return self._rollback(entry.number)
        if isinstance(entry, MoveFinish):
            for number in entry.numbers:
                self.state.moves.finish(number)
            return None
        if isinstance(entry, MoveInstall):
            return self._install(slot, entry)
        # The remaining entries carry `below`: the source has finished all batches with lower numbers.
        self.state.moves.pass_below(entry.source, entry.below)
        if isinstance(entry, MoveReserve):
            return self._reserve(entry)
        if isinstance(entry, MoveActivate):
            return self._activate(entry)
        return self._drop(entry)

    # --- source -------------------------------------------------------------------------

    def _prepare(self, slot: Slot, entry: MovePrepare) -> BatchStarted:
        moves = self.state.moves
        part = (entry.plan, entry.part)
        existing = moves.parts.get(part)
        if existing is not None:
            return BatchStarted(*part, existing)
        movable: list[AccountId] = []
        if entry.destination != self.own:
            locks = self.state.cross.locks
            movable.extend(
                account
                for account in sorted(set(entry.accounts))
                if account in self.state.accounts and account not in locks and account not in moves.migrating
            )
        answer = PartAnswer(moves.next_number, tuple(movable), Phase.MIGRATING if movable else 0)
        moves.answer(part, answer)
        if movable:
            moves.take(answer.number, Leaving(part, entry.destination, answer.taken, slot))
        return BatchStarted(*part, answer)

    def _flip(self, number: int) -> BatchEnded | None:
        """Remove the accounts from this cluster, and store their new owner."""
        state = self.state
        batch = state.moves.batches.get(number)
        if batch is None or batch.phase != Phase.MIGRATING:
            return None
        money = 0
        for account_id in batch.accounts:
            account = state.accounts[account_id]
            assert account_id not in state.cross.locks
            state.before_change(account)
            money += account.balance
            del state.accounts[account_id]
            state.moves.forward(account_id, Forward(batch.destination, account.epoch + 1))
        state.epoch += 1
        state.moves.release(number, Phase.FLIPPED, money)
        return BatchEnded(number, Phase.FLIPPED, batch.accounts)

    def _rollback(self, number: int) -> BatchEnded | None:
        batch = self.state.moves.batches.get(number)
        if batch is None or batch.phase != Phase.MIGRATING:
            return None
        self.state.moves.release(number, Phase.ROLLED_BACK)
        return BatchEnded(number, Phase.ROLLED_BACK, batch.accounts)

    # --- destination ----------------------------------------------------------------------

    def _reserve(self, entry: MoveReserve) -> BatchProgress:
        moves = self.state.moves
        batch_id = (entry.source, entry.number)
        if entry.number < moves.moves_below.get(entry.source, 0):
            # A late duplicate: the source has finished this batch.
            return BatchProgress(*batch_id, Step.UNKNOWN, ())
        if batch_id not in moves.incoming:
            moves.arrive(batch_id, Arriving(Step.RESERVED))
        return BatchProgress(*batch_id, moves.step(batch_id), ())

    def _install(self, slot: Slot, entry: MoveInstall) -> BatchProgress:
        moves = self.state.moves
        batch_id = (entry.source, entry.number)
        if moves.step(batch_id) == Step.RESERVED:
            if entry.accounts:
                moves.arrive(batch_id, Arriving(Step.INSTALLED, tuple(entry.accounts)))
            for moved in entry.sessions:
                self._merge(slot, moved, isinstance(entry, MoveInstallOpen))
        return BatchProgress(*batch_id, moves.step(batch_id), ())

    def _merge(self, slot: Slot, moved: MovedSession, opened: bool) -> None:
        """Merge outcomes from the source into a session, so that their transactions do not run again here.

        If the session is new to this cluster, ``opened`` says whether it may run transactions before its
        client opens it here.
        """
        sessions = self.state.sessions
        session = sessions.get(moved.id)
        outcomes = unpack(moved.outcomes)
        if not outcomes:
            # Only ``settled_below`` was sent. Store it if it is higher, unless that means evicting a session.
            up_to_date = session is not None and session.settled_below >= moved.settled_below
            if up_to_date or (session is None and len(sessions) >= SESSIONS_MAX):
                return
        if session is not None:
            del sessions[moved.id]  # it is reinserted below, as the most recently used
        else:
            if len(sessions) >= SESSIONS_MAX:
                evicted = self.state.longest_idle()
                del sessions[evicted]
                self.state.touch_session(evicted)
            session = Session(moved.id, 0, slot, opened)
        session.used_slot = slot
        sessions[moved.id] = session
        session.settle(moved.settled_below)
        for number, outcome in outcomes.items():
            if number >= session.settled_below:
                session.outcomes.setdefault(number, outcome)
        self.state.touch_session(moved.id)

    def _activate(self, entry: MoveActivate) -> BatchProgress:
        state = self.state
        batch_id = (entry.source, entry.number)
        arriving = state.moves.incoming.get(batch_id)
        if arriving is None or arriving.step != Step.INSTALLED:
            return BatchProgress(*batch_id, state.moves.step(batch_id), ())
        for moved in arriving.accounts:
            assert moved.id not in state.accounts, f"account {moved.id} has two owners"
            account = Account(moved.id, moved.balance, moved.version, moved.epoch + 1)
            state.before_change(account)
            state.accounts[moved.id] = account
            state.moves.forward(moved.id, None)
        state.epoch += 1
        state.moves.arrive(batch_id, Arriving(Step.ACTIVE))
        return BatchProgress(*batch_id, Step.ACTIVE, tuple([moved.id for moved in arriving.accounts]))

    def _drop(self, entry: MoveDrop) -> BatchProgress:
        """Mark a batch as dropped, even if it is unknown here, so that a late MoveReserve cannot start it."""
        moves = self.state.moves
        batch_id = (entry.source, entry.number)
        if moves.step(batch_id) != Step.ACTIVE and entry.number >= moves.moves_below.get(entry.source, 0):
            moves.arrive(batch_id, Arriving(Step.DROPPED))
        return BatchProgress(*batch_id, moves.step(batch_id), ())


def accounts_of(state: BankState, number: int) -> list[MovedAccount]:
    """Contents of the accounts in batch ``number`` at its source, which must not be flipped yet."""
    batch = state.moves.batches[number]
    assert batch.phase == Phase.MIGRATING
    accounts = [state.accounts[account] for account in batch.accounts]
    return [MovedAccount(a.id, a.balance, a.version, a.epoch) for a in accounts]


def sessions_of(state: BankState, number: int, bytes_max: int, since: Slot = 0) -> list[list[MovedSession]]:
    """Sessions with the outcomes whose payer is in the batch, in chunks of about ``bytes_max``.

    Sessions without such outcomes are included too: the new owner needs their ``settled_below`` to refuse a
    late duplicate of a settled transaction. Such a session is left out if it was last used before slot
    ``since``, because the destination has it already.

    No outcome is added while the batch is migrating, since its accounts refuse transactions and aborts. Some
    may disappear when clients settle them.
    """
    payers = set(state.moves.batches[number].accounts)
    chunks: list[list[MovedSession]] = []
    bytes_left = 0
    for session in state.sessions.values():
        outcomes = [(n, outcome) for n, outcome in session.outcomes.items() if outcome.payer in payers]
        if not outcomes and session.settled_below and session.used_slot >= since:
            if bytes_left <= 0:
                chunks.append([])
                bytes_left = bytes_max
            chunks[-1].append(MovedSession(session.id, session.settled_below, NO_OUTCOMES))
            bytes_left -= EMPTY_SESSION_BYTES
        while outcomes:
            if bytes_left <= 0:
                chunks.append([])
                bytes_left = bytes_max
            piece = Session(session.id)  # holds the outcomes that fit into this chunk
            while outcomes and bytes_left > 0:
                n, outcome = outcomes.pop()
                piece.outcomes[n] = outcome
                bytes_left -= OUTCOME_BYTES + INTEGER_BYTES * (len(outcome.legs) + len(outcome.parts))
            chunks[-1].append(MovedSession(session.id, session.settled_below, piece.pack()))
    return chunks

"""Applies a convoy. docs/protocol/convoys.md has the rules, and ``replica/convoys.py`` forms convoys.

To two-phase commit, a convoy is one transaction, whose legs are those of its members in order. This module
adds what the members need: the checks before the prepare, and an outcome for each after the decision.
"""

from __future__ import annotations

from collections.abc import Container
from typing import Final, NamedTuple

from msgspec.structs import replace

from consensus.core.bank.sessions import tells_outcome
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import CrossAnswer, CrossPrepared, PartPrepared, TwoPhase, local_part
from consensus.core.bank.twophase_state import Prepared
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.messages.entries import (
    CONVOY_LEVEL,
    Convoy,
    Decide,
    DecideRow,
    Item,
    Member,
    PartPrepare,
)
from consensus.protocol.messages.txn import MOVED, PrepareRow
from consensus.protocol.types import CONVOY_SUFFIX, AccountId, Ballot, SessionId, Slot, TxId

_UNKNOWN: Final = (-1, -1)


class Disbanded(NamedTuple):
    """The members that a convoy has left without an outcome, and the receivers at which it timed out."""

    convoy: TxId
    transfers: list[tuple[SessionId, Item]]
    locked: list[AccountId]


class Funds:
    """What is left in the payers' accounts while transfers join a convoy."""

    def __init__(self, state: BankState, handed_over: Container[AccountId] = ()) -> None:
        self._state = state
        self._handed_over = handed_over
        self._spent: dict[AccountId, int] = {}

    def balance(self, payer: AccountId) -> int | None:
        """The balance before the convoy; None if the account is locked, migrating or elsewhere."""
        state = self._state
        place = state.accounts.places.get(payer)
        is_locked = payer in state.cross.locks and payer not in self._handed_over
        if place is None or is_locked or payer in state.moves.migrating:
            return None
        return state.accounts.balances[place]

    def spend(self, payer: AccountId, amount: int) -> bool:
        """Returns False, and spends nothing, if ``payer`` cannot pay this too."""
        spent = self._spent.get(payer, 0) + amount
        if spent > (self.balance(payer) or 0):
            return False
        self._spent[payer] = spent
        return True


def is_new(state: BankState, session_id: SessionId, number: int) -> bool:
    """Whether a transaction may start: its session takes it, and it has neither outcome nor attempt."""
    session, tx = state.sessions.get(session_id), (session_id, number)
    if session is None or number in session.outcomes or not session.accepts(number):
        return False
    return not state.cross.is_undecided(tx) and tx not in state.cross.unfinished


def prepare(
    rules: TwoPhase, slot: Slot, index: int, ballot: Ballot, convoy: Convoy
) -> CrossPrepared | Disbanded:
    """Prepare all members or none: the participant has already been asked for exactly these credits."""
    state, members, (whole,) = rules.state, convoy.members, convoy.items
    state.level = max(state.level, CONVOY_LEVEL)
    tx, funds = TxId(convoy.session, whole.number), Funds(state)
    if len({(member.session, member.number) for member in members}) < len(members) or not all(
        is_new(state, member.session, member.number) and funds.spend(payer, amount)
        for member, payer, amount in zip(members, whole.legs[::4], whole.legs[3::4], strict=True)
    ):
        transfers = [_transfer_of(member, whole.legs, i) for i, member in enumerate(members)]
        return Disbanded(tx, transfers, [])
    debits, _ = local_part(whole, rules.own)
    prepared = Prepared(
        *tx, rules.own, slot, whole.age_us, debits, rules.apply_legs(debits), slot, index, ballot,
        whole.legs, whole.homes, members=members,
    )  # fmt: skip
    state.cross.store_prepared(tx, prepared)
    return CrossPrepared([tx], [])


def is_among(entry: PartPrepare) -> bool:
    return any([row.session.endswith(CONVOY_SUFFIX) for row in entry.rows])  # noqa: C419  (faster)


def part_prepare(
    rules: TwoPhase, slot: Slot, index: int, ballot: Ballot, entry: PartPrepare
) -> tuple[list[PartPrepared], int]:
    """Prepare as usual, but give each member a position in the slot. Also returns the next position."""
    rules.state.level = max(rules.state.level, CONVOY_LEVEL)
    results = []
    for row in entry.rows:
        results.append(rules.part_prepare(slot, index, ballot, replace(entry, rows=[row])))
        index += len(row.legs) // 2 if row.session.endswith(CONVOY_SUFFIX) else 1
    return results, index


def decided_by(state: BankState, entry: Decide) -> list[tuple[Prepared, DecideRow]]:
    """The convoys that ``entry`` is about to decide, each with its first decision."""
    convoys: dict[TxId, tuple[Prepared, DecideRow]] = {}
    for row in entry.rows:
        if row.session.endswith(CONVOY_SUFFIX):
            prepared = state.cross.prepared.get(TxId(row.session, row.number))
            if prepared is not None and prepared.members:
                convoys.setdefault(prepared.tx, (prepared, row))
    return list(convoys.values())


def free_receivers(state: BankState, row: PrepareRow, locked: Container[AccountId]) -> tuple[int, ...]:
    """For the vote of a convoy that has timed out: the version and balance of each receiver not to blame."""
    if not row.session.endswith(CONVOY_SUFFIX):
        return ()
    values: list[int] = []
    for id in row.legs[::2]:
        account = state.accounts.get(id)
        values += _UNKNOWN if id in locked else (account.version, account.balance) if account else (0, 0)
    return tuple(values)


def holds_for(decision: DecideRow, i: int) -> bool:
    """Whether the decision is also that of member ``i``. A lock may have been in the way of others only."""
    if decision.status == Status.LOCK_TIMEOUT:
        return decision.legs[4 * i + 2 : 4 * i + 4] == _UNKNOWN
    return decision.status in (Status.COMMITTED, Status.PARTICIPANT_UNAVAILABLE, MOVED)


def answer_members(
    state: BankState, slot: Slot, index: int, ballot: Ballot, convoy: Prepared, decision: DecideRow
) -> tuple[list[CrossAnswer], Disbanded]:
    """After the decision, give each member the outcome that it would have had right after the one before."""
    answers: dict[SessionId, CrossAnswer] = {}
    rest = Disbanded(convoy.tx, [], [])
    for i, member in enumerate(convoy.members):
        if decision.status and not holds_for(decision, i):
            rest.transfers.append(_transfer_of(member, convoy.all_legs, i))
            continue
        if decision.status == Status.LOCK_TIMEOUT:
            rest.locked.append(convoy.all_legs[4 * i + 2])
        session = state.sessions.get(member.session)
        if (answer := answers.get(member.session)) is None:
            answer = answers[member.session] = CrossAnswer(member.session, [], [], [])
            state.touch_session(member.session)
        if decision.status == MOVED:
            answer.refused.append((member.number, Refusal.MIGRATING))
        elif not tells_outcome(session, member.number, decision.status):
            answer.refused.append((member.number, Refusal.SESSION_EXPIRED))
        else:
            payer = convoy.all_legs[4 * i]
            values, position = _share_of(state, decision, i, payer)
            outcome = Outcome(decision.status, slot, index + i, ballot, values, position, payer)
            if session is not None:
                session.outcomes[member.number] = outcome
            answer.numbers.append(member.number)
            answer.outcomes.append(outcome)
    return list(answers.values()), rest


def _transfer_of(member: Member, legs: tuple[int, ...], i: int) -> tuple[SessionId, Item]:
    return member.session, Item(member.number, legs[4 * i : 4 * i + 4], (), member.age_us)


def _share_of(
    state: BankState, decision: DecideRow, i: int, payer: AccountId
) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """The versions and balances of member ``i``, and its position in the participant's log."""
    if decision.status:
        return (state.accounts[payer].version, state.accounts[payer].balance, *_UNKNOWN), ()
    cluster, slot, index, *ballot = decision.parts
    return decision.legs[4 * i : 4 * i + 4], (cluster, slot, index + i, *ballot)

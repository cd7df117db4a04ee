"""Applies a convoy. docs/protocol/convoys.md has the rules, and ``replica/convoys.py`` forms convoys.

To two-phase commit, a convoy is one transaction, whose legs are those of its members in order. This module
adds what the members need: the checks before the prepare, and an outcome for each after the decision.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from functools import partial
from typing import Final

from msgspec import Struct

from consensus.core.bank.sessions import tells_outcome
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import Applied, CrossPrepared, TwoPhase, local_part
from consensus.core.bank.twophase_state import Prepared
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.messages.entries import (
    CONVOY_LEVEL,
    MIXED_LEVEL,
    SHAPES_LEVEL,
    Condition,
    Convoy,
    CrossItem,
    Decide,
    DecideRow,
    Member,
    MixedConvoy,
    PlainConvoy,
    Shapes,
)
from consensus.protocol.messages.packed import Flat, accounts_in, pairs_in
from consensus.protocol.messages.txn import MOVED, PrepareRow
from consensus.protocol.types import (
    CONVOY_SUFFIX,
    AccountId,
    Ballot,
    ClusterId,
    SessionId,
    Slot,
    TxId,
    payer_of,
    tx_id,
)

_UNKNOWN: Final = (-1, -1)
_PLAIN_SHAPE: Final = (2,)
_PART_INTEGERS: Final = 5
_LEVELS: Final = {PlainConvoy: CONVOY_LEVEL, Convoy: SHAPES_LEVEL, MixedConvoy: MIXED_LEVEL}
FOR_ITS_VALUES: Final = (Status.INSUFFICIENT_FUNDS, Status.CONDITION_FAILED)
"""The abort statuses that are caused by an account's balance or version, and not by a lock or a failure."""

type Values = tuple[int, int]
"""An account's version and balance."""


class Disbanded(Struct):
    """The result of a convoy that has failed. ``transactions`` are those of its members that must run again.

    If the convoy timed out, ``locked`` has the accounts whose locks it waited for. If a participant voted no
    because of insufficient funds or a condition, ``sound`` has the members that did not cause that vote.
    """

    convoy: TxId
    transactions: list[tuple[SessionId, CrossItem]]
    locked: list[AccountId]
    sound: set[TxId]


class Trial:
    """A dry run that finds out whether transactions would commit if they ran one after another.

    It checks only the legs and conditions in one cluster, and does not change the state.
    """

    def __init__(self, cluster: ClusterId, look_up: Callable[[AccountId], Values | None]) -> None:
        self._cluster, self._look_up = cluster, look_up
        self._changed: dict[AccountId, Values] = {}

    def run(self, item: CrossItem) -> int:
        """Try ``item`` after the transactions tried so far. Returns 0 if it would commit, or else why not.

        A transaction that fails leaves the trial's balances unchanged. The status is UNKNOWN_ACCOUNT if
        ``look_up`` returns None for one of the accounts.
        """
        (legs, conditions), changed = local_part(item, self._cluster), self._changed
        after = {}
        for i in range(0, len(legs), 2):
            account, delta = legs[i], legs[i + 1]
            if (values := changed.get(account) or self._look_up(account)) is None:
                return Status.UNKNOWN_ACCOUNT
            if values[1] + delta < 0:
                return Status.INSUFFICIENT_FUNDS
            after[account] = (values[0] + (delta != 0), values[1] + delta)
        for i in range(0, len(conditions), 3) if conditions else ():
            account, kind, value = conditions[i : i + 3]
            version, balance = changed.get(account) or self._look_up(account) or _UNKNOWN
            if kind == Condition.BALANCE_AT_LEAST and balance < value:
                return Status.INSUFFICIENT_FUNDS
            if kind == Condition.VERSION_EQUALS and version != value:
                return Status.CONDITION_FAILED
        changed.update(after)
        return 0

    def run_alone(self, item: CrossItem) -> int:
        """The status that ``item`` would get if no other transaction had run in this trial."""
        return Trial(self._cluster, self._look_up).run(item)


def values_if_free(state: BankState, account: AccountId) -> Values | None:
    """The account's version and balance; None if it is locked, migrating or in another cluster."""
    place = state.accounts.places.get(account)
    if place is None or account in state.cross.locks or account in state.moves.migrating:
        return None
    return state.accounts.versions[place], state.accounts.balances[place]


def is_new(state: BankState, session_id: SessionId, number: int) -> bool:
    """Whether a transaction may start: its session accepts its number, and it has not run already.

    A transaction that has an outcome, is prepared or has committed counts as having run.
    """
    session, tx = state.sessions.get(session_id), tx_id((session_id, number))
    if session is None or number in session.outcomes or not session.accepts(number):
        return False
    unfinished = state.cross.unfinished
    return not state.cross.is_undecided(tx) and not (tx in unfinished and unfinished[tx].commit)


def _split(
    members: Sequence[Member], shapes: Shapes, legs: tuple[int, ...], homes: tuple[ClusterId, ...]
) -> Iterator[tuple[Member, int, CrossItem]]:
    end = 0
    for i, member in enumerate(members):
        shape = shapes[i] if shapes else _PLAIN_SHAPE
        start, end = end, end + shape[0]
        its_legs = legs[2 * start : 2 * end]
        yield (
            member,
            2 * start,
            CrossItem(member.number, member.began_us, its_legs, homes[start:end], shape[1:]),
        )


def members_of(convoy: Prepared) -> Iterator[tuple[Member, int, CrossItem]]:
    """For each transaction in the convoy, yield (``Member`` record, offset in ``all_legs``, transaction)."""
    return _split(convoy.members, convoy.shapes, convoy.all_legs, convoy.homes)


def prepare(
    rules: TwoPhase, slot: Slot, index: int, ballot: Ballot, convoy: Convoy
) -> CrossPrepared | Disbanded:
    """Apply a convoy's entry at the coordinator: prepare all its transactions, or none if one cannot be.

    Preparing only some is not possible, because the participants have already been asked to prepare the legs
    of all of them.
    """
    state, members, (whole,) = rules.state, convoy.members, convoy.items
    is_plain = type(convoy) is PlainConvoy
    state.level = max(state.level, _LEVELS[type(convoy)])
    tx, (legs, _) = tx_id((convoy.session, whole.number)), local_part(whole, rules.own)
    ids = {(member.session, member.number) for member in members}
    are_new = (
        len(ids) == len(members)
        and (not is_plain or state.cross.unfinished.keys().isdisjoint(ids))  # type: ignore[arg-type]
        and all([is_new(state, session, number) for session, number in ids])  # noqa: C419  (faster)
    )
    has_conditions = sum(map(len, convoy.shapes)) > len(convoy.shapes)
    if not are_new or has_conditions or (after := rules.try_prepare(legs)) is None:
        trial = Trial(rules.own, partial(values_if_free, state))
        split = _split(members, convoy.shapes, whole.legs, whole.homes)
        items = [(member.session, item) for member, _, item in split]
        if not are_new or any(trial.run(item) for _, item in items):
            return Disbanded(tx, items, [], set())
        after = rules.apply_legs(legs)
    prepared = Prepared(
        *tx, rules.own, slot, whole.began_us, legs, after, slot, index, ballot,
        whole.legs, whole.homes, whole.conditions, members=members, shapes=convoy.shapes,
    )  # fmt: skip
    state.cross.store_prepared(tx, prepared)
    return CrossPrepared([tx], [])


def decided_by(state: BankState, entry: Decide) -> list[tuple[Prepared, DecideRow]]:
    """The convoys that ``entry`` is about to decide, each with its first decision."""
    convoys: dict[TxId, tuple[Prepared, DecideRow]] = {}
    for row in entry.rows:
        if row.session.endswith(CONVOY_SUFFIX):
            prepared = state.cross.prepared.get(tx := tx_id((row.session, row.number)))
            if prepared is not None and prepared.members:
                convoys.setdefault(tx, (prepared, row))
    return list(convoys.values())


def free_values(state: BankState, row: PrepareRow, locked: Container[AccountId]) -> tuple[int, ...]:
    """The version and balance of each leg's account, for a participant's no vote after a lock timeout.

    A ``locked`` account gets (-1, -1), so the coordinator can tell which transactions of a convoy were
    blocked. The result is empty if ``row`` does not belong to a convoy.
    """
    if not row.session.endswith(CONVOY_SUFFIX):
        return ()
    values: list[int] = []
    for id in accounts_in(row.legs):
        account = state.accounts.get(id)
        values += _UNKNOWN if id in locked else (account.version, account.balance) if account else (0, 0)
    return tuple(values)


def answer_members(
    state: BankState, slot: Slot, index: int, ballot: Ballot, convoy: Prepared, decision: DecideRow
) -> tuple[list[Applied], Disbanded]:
    """After the decision, give each member its outcome, as if the members had run one by one."""
    answers: dict[SessionId, Applied] = {}
    rest = Disbanded(convoy.tx, [], [], set())
    shares = _aborts(state, convoy, decision, rest) if decision.status else _commits(convoy, decision)
    for i, member, item, status, values, parts in shares:
        session = state.sessions.get(member.session)
        if (answer := answers.get(member.session)) is None:
            answer = answers[member.session] = Applied(member.session, [], [], [])
            state.touch_session(member.session)
        if status == MOVED:
            answer.refused.append((member.number, Refusal.MIGRATING))
        elif not tells_outcome(session, member.number, status):
            answer.refused.append((member.number, Refusal.SESSION_EXPIRED))
        else:
            outcome = Outcome(status, slot, index + i, ballot, values, parts, payer_of(item.legs))
            if session is not None:
                session.outcomes[member.number] = outcome
            answer.numbers.append(member.number)
            answer.outcomes.append(outcome)
    return list(answers.values()), rest


type _Share = tuple[int, Member, CrossItem, int, Flat, tuple[int, ...]]
"""The data from which the outcome of one transaction in a convoy is built.

The fields are the transaction's index in the convoy, its ``Member`` record, the transaction itself, and then
the outcome's status, (version, balance) pairs, and log positions at the participants.
"""


def _commits(convoy: Prepared, decision: DecideRow) -> Iterator[_Share]:
    """For each transaction in a committed convoy, yield the fields from which its outcome is built.

    The outcome lists only the participants in which this transaction has legs. For each of them, it gives the
    position that the transaction's first leg there has in that participant's log.
    """
    starts = range(0, len(decision.parts), _PART_INTEGERS)
    positions = [list(decision.parts[start : start + _PART_INTEGERS]) for start in starts]
    for i, (member, start, item) in enumerate(members_of(convoy)):
        parts: list[int] = []
        for position in positions:  # cluster, slot, index and ballot
            if leg_count := item.homes.count(position[0]):
                parts += position
                position[2] += leg_count
        yield i, member, item, 0, decision.states[start : start + len(item.legs)], tuple(parts)


def _aborts(state: BankState, convoy: Prepared, decision: DecideRow, rest: Disbanded) -> Iterator[_Share]:
    """For an aborted convoy, yield the fields of an outcome for each transaction that would fail alone too.

    The other transactions get no outcome. They are added to ``rest``, to run again.
    """
    voter = decision.parts[0] if decision.parts else convoy.homes[1]
    values = pairs_in(decision.states)
    legs = zip(accounts_in(convoy.all_legs), convoy.homes, values, strict=False)
    reported = {account: its_values for account, home, its_values in legs if home == voter}
    trial, is_for_values = Trial(voter, reported.get), decision.status in FOR_ITS_VALUES
    for i, (member, _, item) in enumerate(members_of(convoy)):
        status, accounts = decision.status, accounts_in(item.legs)
        if status == Status.LOCK_TIMEOUT:
            locked = [account for account in accounts if reported.get(account) == _UNKNOWN]
            rest.locked.extend(locked)
            fails = bool(locked)
        elif is_for_values:
            status, status_in_turn = trial.run_alone(item), trial.run(item)
            fails = bool(status and status_in_turn)
            if not status and not status_in_turn:
                rest.sound.add(TxId(member.session, member.number))
        elif status == Status.PARTICIPANT_UNAVAILABLE:  # ``parts`` has the silent clusters, or means all
            fails = not decision.parts or any(cluster in item.homes for cluster in decision.parts)
        else:
            fails = status == MOVED
        if not fails:
            rest.transactions.append((member.session, item))
            continue
        known: list[int] = []
        for account, home in zip(accounts, item.homes, strict=True):
            if home == convoy.coordinator:
                known += (state.accounts[account].version, state.accounts[account].balance)
            else:
                known += reported.get(account, _UNKNOWN) if is_for_values else _UNKNOWN
        yield i, member, item, status, tuple(known), ()

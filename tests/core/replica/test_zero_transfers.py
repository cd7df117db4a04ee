"""Zero transfers take the rounds of a payment, but change no account and are in no payment's way."""

import pytest

from consensus.core.bank.machine import Machine
from consensus.protocol.messages.bulk import SubmitBulk
from consensus.protocol.messages.client import Refusal, Status
from consensus.protocol.messages.entries import (
    ZERO_LEVEL,
    CrossItem,
    Decide,
    DecideRow,
    Item,
    MovePrepare,
    ZeroPrepare,
    ZeroTransact,
)
from consensus.protocol.messages.txn import PrepareRow, TxPrepare, TxVote, VoteRow
from consensus.protocol.types import ZERO_PREFIX, Ballot, TxId
from tests.core.bank import batches
from tests.core.replica.leading import ALICE, LeaderHarness, pay, statuses

SITE = ZERO_PREFIX + b"s" * 8


@pytest.fixture
def leader() -> LeaderHarness:
    return LeaderHarness(sessions=(ALICE, SITE))


def sent_rows(leader: LeaderHarness, kind: type[TxPrepare | TxVote]) -> list:
    return [row for send in leader.sent if isinstance(send.message, kind) for row in send.message.rows]


def accounts_of(machine: Machine) -> set[tuple[int, int]]:
    return set(zip(batches.balances(machine), batches.versions(machine), strict=True))


def test_they_commit_within_and_across_clusters_and_change_no_account(leader: LeaderHarness) -> None:
    leader.submit(Item(0, pay(1, 2, 0)), Item(1, pay(1, 11, 0)), session=SITE)
    (row,) = sent_rows(leader, TxPrepare)
    assert row.legs == ()
    leader.receive_from(4, TxVote(2, [VoteRow(SITE, 1, row.attempt_slot, 0, 5, 0, Ballot(1, 4), ())]))
    assert statuses(leader.take_outcomes()) == {0: Status.COMMITTED, 1: Status.COMMITTED}
    assert accounts_of(leader.replica.machine) == {(100, 0)}
    assert leader.replica.machine.state.level == ZERO_LEVEL


def test_no_payment_waits_for_an_older_undecided_one_or_gives_way_to_it(leader: LeaderHarness) -> None:
    leader.submit(Item(0, pay(1, 11, 0), began_us=1), Item(1, pay(2, 12, 0), began_us=1), session=SITE)
    leader.submit(Item(0, pay(1, 3, 100)))
    leader.receive_from(4, TxPrepare(2, 0, [PrepareRow(ALICE, 1, 7, 9, (2, 5))]))
    assert statuses(leader.take_outcomes()) == {0: Status.COMMITTED}
    assert [vote.status for vote in sent_rows(leader, TxVote)] == [Status.COMMITTED]


def test_they_pass_an_account_that_is_locked_and_empty(leader: LeaderHarness) -> None:
    leader.submit(Item(0, pay(1, 11, 100)))
    leader.submit(Item(0, pay(1, 2, 0)), Item(1, pay(1, 12, 0)), session=SITE)
    assert statuses(leader.take_outcomes()) == {0: Status.COMMITTED}
    cross = leader.replica.machine.state.cross
    assert (cross.locks, set(cross.prepared)) == ({1: TxId(ALICE, 0)}, {(ALICE, 0), (SITE, 1)})


@pytest.mark.parametrize("receiver", [2, 11])
@pytest.mark.parametrize(("session", "amount"), [(ALICE, 0), (SITE, 1)])
def test_an_amount_in_the_wrong_kind_of_session_is_invalid(
    leader: LeaderHarness, session: bytes, amount: int, receiver: int
) -> None:
    leader.submit(Item(0, pay(1, receiver, amount)), session=session)
    assert statuses(leader.take_outcomes()) == {0: Status.INVALID}
    assert accounts_of(leader.replica.machine) == {(100, 0)}


def test_a_bulk_does_not_pay_in_their_session(leader: LeaderHarness) -> None:
    leader.request(SubmitBulk(SITE, 0, 0, 1, 0, [1, 2], bytes([0, 0, 1, 0]), [5]))
    assert accounts_of(leader.replica.machine) == {(100, 0)}
    assert leader.take_refusals() == {0: Refusal.UNSUPPORTED}


def test_a_stored_prepare_with_amounts_of_zero_still_locks() -> None:
    """Release 0.1 has logged such entries."""
    machine = batches.make_machine(sessions=(SITE,))
    batches.apply(machine, batches.cross_prepare_entry(0, pay(1, 11, 0), session=SITE))
    assert (machine.state.cross.locks, machine.state.level) == ({1: TxId(SITE, 0)}, 0)


def test_no_outcome_is_stored_behind_a_payer_that_is_leaving() -> None:
    machine = batches.make_machine(sessions=(SITE,))
    batches.apply(machine, ZeroPrepare(SITE, 0, [CrossItem(0, 5, pay(1, 11, 0), (1, 2))]))
    machine = batches.copy_of(machine)  # as after a kill
    batches.apply(machine, MovePrepare(b"plan", 1, 3, (1,)))
    for number, entry in enumerate(
        [Decide([DecideRow(SITE, 0, Status.COMMITTED)]), ZeroTransact(SITE, 0, [Item(1, pay(1, 2, 0))])]
    ):
        assert batches.apply_single_entry(machine, entry).refused == [(number, Refusal.MIGRATING)]
    assert not machine.state.sessions[SITE].outcomes
    assert not machine.state.cross.unfinished[TxId(SITE, 0)].commit

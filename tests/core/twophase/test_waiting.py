"""The leader's queues of transactions that wait for locks.

The oldest waiter goes first. It gets all of its accounts or none, and stops waiting at its deadline. An
``Age`` is a time of arrival, so a smaller value is older. An account is *claimed* while the prepare entry
that will lock it is queued or proposed.
"""

from __future__ import annotations

import pytest

from consensus.core import lock_queues as waiting_module
from consensus.core.lock_queues import Age, Waiter, Waiting
from consensus.protocol.types import TxId


def tx(number: int) -> TxId:
    return TxId(b"s" * 16, number)


class Locks:
    """A stand-in for the locks of the replicated state, and the queues (``waiting``) that read them."""

    def __init__(self, *locked_accounts: int) -> None:
        self.holder_by_account = dict.fromkeys(locked_accounts, tx(99))
        self.waiting = Waiting(lambda: self.holder_by_account)

    def add_waiter(
        self, number: int, accounts: tuple[int, ...], *, age: int | None = None, deadline_us: int = 100
    ) -> Waiter:
        """Make transaction ``number`` wait for ``accounts``. Only cross-cluster transactions have an age."""
        full_age = None if age is None else Age(age, tx(number))
        waiter = Waiter(tx(number), accounts, full_age, deadline_us, payload=None)
        assert self.waiting.enter(waiter)
        return waiter

    def unlock(self, *accounts: int) -> list[int]:
        """Unlock ``accounts``, and return the numbers of the transactions that can then run, in order."""
        for account in accounts:
            self.holder_by_account.pop(account, None)
        admitted_numbers: list[int] = []
        freed_accounts = list(accounts)
        while (waiter := self.waiting.next_runnable(freed_accounts)) is not None:
            admitted_numbers.append(waiter.tx.number)
            freed_accounts += waiter.accounts
        return admitted_numbers


def test_account_is_free_unless_locked_claimed_or_waited_for() -> None:
    locks = Locks(1)
    waiting = locks.waiting
    waiting.claim((2, 3), Age(5, tx(0)))
    locks.add_waiter(1, (1, 4))
    assert [account for account in range(1, 7) if waiting.free((account,))] == [5, 6]
    assert not waiting.free((5, 4)) and waiting.free((5, 6)) and not waiting.idle()


def test_oldest_waiter_goes_first_even_if_it_entered_later() -> None:
    """A transaction that lost a conflict is retried with the age of its first attempt."""
    locks = Locks(1)
    for number, age in enumerate((30, 10, 20)):
        locks.add_waiter(number, (1,), age=age)
    assert locks.unlock(1) == [1, 2, 0]


def test_younger_waiter_with_remote_locks_gives_way_to_an_older_one() -> None:
    locks = Locks(1)
    aborted_numbers: list[int] = []
    locks.waiting.on_give_way = lambda waiter: aborted_numbers.append(waiter.tx.number)
    for number, age, holds_remote_locks in ((0, 10, False), (1, 20, False), (2, 30, True), (3, 5, True)):
        waiter = Waiter(
            tx(number), (1, 2), Age(age, tx(number)), deadline_us=100, payload=None, holds=holds_remote_locks
        )
        assert locks.waiting.enter(waiter)
    locks.holder_by_account.clear()
    for number in (3, 0):
        next_waiter = locks.waiting.next_runnable((1,))
        assert next_waiter is not None and next_waiter.tx.number == number
        locks.waiting.give_way_to(next_waiter.place, next_waiter.accounts)
        assert aborted_numbers == [2], "2 holds locks in another cluster and aborts; 1 holds none and stays"
    assert list(locks.waiting.waiters) == [tx(1)]


def test_idle_only_without_locks_claims_and_waiters() -> None:
    locks = Locks()
    waiting = locks.waiting
    assert waiting.idle()
    locks.holder_by_account[1] = tx(9)
    assert not waiting.idle()
    locks.holder_by_account.clear()
    waiting.claim((1,), Age(5, tx(0)))
    assert not waiting.idle()
    waiting.unclaim((1,), tx(0))
    waiter = locks.add_waiter(1, (1,))
    assert not waiting.idle()
    waiting.leave(waiter)
    assert waiting.idle()


def test_account_has_one_claim_that_only_its_claimer_can_drop() -> None:
    waiting = Locks().waiting
    waiting.claim((1, 2), Age(5, tx(0)))
    with pytest.raises(AssertionError):
        waiting.claim((2,), Age(6, tx(1)))
    waiting.unclaim((1, 2, 7), tx(1))
    assert set(waiting.claims) == {1, 2}
    waiting.unclaim((1, 2), tx(0))
    assert waiting.claims == {}


def test_waiters_for_an_account_run_in_arrival_order() -> None:
    locks = Locks(1)
    for number in range(4):
        locks.add_waiter(number, (1,))
    assert locks.unlock() == []
    assert locks.unlock(1) == [0, 1, 2, 3]
    assert not locks.waiting.waiters and locks.waiting.idle()


def test_claim_of_an_admitted_waiter_blocks_the_next_waiter() -> None:
    locks = Locks(1)
    locks.add_waiter(0, (1,))
    locks.add_waiter(1, (1,))
    locks.holder_by_account.clear()
    first_waiter = locks.waiting.next_runnable((1,))
    assert first_waiter is not None and first_waiter.tx == tx(0)
    locks.waiting.claim((1,), Age(1, first_waiter.tx))
    assert locks.waiting.next_runnable((1,)) is None
    locks.waiting.unclaim((1,), first_waiter.tx)
    assert locks.unlock(1) == [1]


def test_waiter_gets_all_of_its_accounts_or_none() -> None:
    locks = Locks(1, 2)
    locks.add_waiter(0, (1, 2))
    assert locks.unlock(1) == [], "the waiter also needs account 2"
    assert 1 not in locks.waiting.claims
    assert locks.unlock(2) == [0]


def test_later_waiter_does_not_overtake_on_a_free_account() -> None:
    locks = Locks(1)
    locks.add_waiter(0, (1, 2))
    locks.add_waiter(1, (2,))
    assert locks.unlock(2) == [], "account 2 is free, but its first waiter also needs account 1"
    assert locks.unlock(1) == [0, 1]


def test_waiter_that_leaves_unblocks_the_waiters_behind_it() -> None:
    locks = Locks(1)
    first_waiter = locks.add_waiter(0, (1, 2))
    locks.add_waiter(1, (2, 3))
    locks.add_waiter(2, (3,))
    locks.waiting.leave(first_waiter)
    assert locks.unlock(1, 2) == [1, 2]


def test_waiter_expires_at_its_deadline() -> None:
    locks = Locks(1)
    assert locks.waiting.wake_us() == 0
    for number, deadline_us in enumerate((100, 100, 150)):
        locks.add_waiter(number, (1,), deadline_us=deadline_us)
    assert locks.waiting.wake_us() == 100
    assert locks.waiting.pop_expired(99) == []
    assert [waiter.tx.number for waiter in locks.waiting.pop_expired(100)] == [0, 1]
    assert locks.waiting.wake_us() == 150
    assert locks.unlock(1) == [2]


def test_waiting_ages_lists_only_cross_cluster_transactions() -> None:
    locks = Locks(1)
    locks.add_waiter(0, (1, 2), age=7)
    locks.add_waiter(1, (1,))
    assert locks.waiting.waiting_ages((1,)) == [Age(7, tx(0))], "a single-cluster transaction has no age"
    assert locks.waiting.waiting_ages((3,)) == []
    assert Age(7, tx(0)) < Age(7, tx(1)) < Age(8, tx(0)), "the TxId breaks ties in arrival time"


def test_number_of_waiters_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting_module, "WAITERS_MAX", 2)
    locks = Locks(1)
    locks.add_waiter(0, (1,))
    locks.add_waiter(1, (1,))
    assert not locks.waiting.enter(Waiter(tx(2), (1, 5), age=None, deadline_us=100, payload=None))
    assert locks.waiting.free((5,)), "the rejected waiter is in no queue"


def test_transaction_cannot_wait_twice() -> None:
    locks = Locks(1)
    locks.add_waiter(0, (1,))
    assert not locks.waiting.enter(Waiter(tx(0), (1, 2), age=None, deadline_us=100, payload=None))
    assert locks.unlock(1) == [0] and locks.waiting.idle()


def test_clear_returns_the_waiters() -> None:
    locks = Locks(1)
    first_waiter, second_waiter = locks.add_waiter(0, (1,)), locks.add_waiter(1, (1, 2))
    locks.waiting.claim((7,), Age(1, tx(5)))
    assert locks.waiting.clear() == [first_waiter, second_waiter]
    assert locks.waiting.free((2, 7)) and locks.waiting.wake_us() == 0


def test_the_work_of_looking_past_a_waiting_bulk_is_linear_in_its_accounts() -> None:
    class Accounts(tuple):
        passes = 0

        def __iter__(self):
            self.passes += 1
            return super().__iter__()

    locks, accounts = Locks(1), Accounts(range(1, 1_001))
    locks.add_waiter(1, accounts, age=10)
    transfer = locks.add_waiter(2, (500, 2_000), age=20)

    assert locks.waiting.accounts_before(transfer) == {*range(1, 1_001), 2_000}
    assert accounts.passes < 10

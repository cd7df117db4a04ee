"""A correct bank never loses a mark, whatever it leaves open; an impossible answer does."""

from __future__ import annotations

from random import Random

import pytest

from consensus.course.judge.answers import (
    Wrong,
    judge_balance,
    judge_print,
    judge_transfer,
    outcome_of,
)
from consensus.course.judge.expectations import Expectations
from consensus.course.judge.possible import PossibleStates, Transfer
from consensus.course.judge.protocol import BalanceAnswer, PrintBalanceAnswer, Reply, TransferAnswer
from consensus.protocol.topology_file import generate
from tests.course.judge.random_bank import RandomBank

ACCOUNTS = (1, 2, 31, 32, 61, 62)
COMMITTED = Reply(TransferAnswer("committed"))


def run(seed: int, nodes: int, kind: type[RandomBank] = RandomBank) -> int:
    """A random set on a random bank; returns how many answers a correct bank would have had to repeat."""
    random = Random(seed)
    topology = generate(clusters=3, nodes=nodes, accounts=90, balance=10)
    live = {node for node in topology.nodes if random.random() < 0.9}
    bank, expected, again = kind(random, topology, live), Expectations(topology, live), 0

    def check(ask):
        nonlocal again
        bank.calm = False
        for _ in range(20):
            wrong = ask()
            if wrong is None:
                return
            assert wrong.again, f"seed {seed}: {wrong}"
            bank.calm, again = True, again + 1
        raise AssertionError(f"seed {seed}: {wrong}")

    def transfer() -> None:
        sent = Transfer(*random.sample(ACCOUNTS, 2), random.randint(1, 6))

        def ask() -> Wrong | None:
            nonlocal sent
            reply = bank.transfer(sent)
            wrong = judge_transfer(expected, sent, reply)
            if wrong and outcome_of(reply) == "unknown":
                sent = sent._replace(amount=1)
            return wrong

        check(ask)

    for _ in range(25):
        draw = random.random()
        if draw < 0.6:
            transfer()
        elif draw < 0.8:
            account = random.choice(ACCOUNTS)
            check(lambda account=account: judge_balance(expected, account, bank.read(account)))
        else:
            node = random.choice(list(topology.nodes))
            fails = node in bank.live and draw < 0.93
            for each in (bank, expected):
                (each.fail if fails else each.recover)(node)
    for account in ACCOUNTS:
        check(lambda account=account: judge_balance(expected, account, bank.read(account)))
        check(lambda account=account: judge_print(expected, account, bank.print_balance(account)))
    return again


@pytest.mark.long
@pytest.mark.parametrize("seeds", [pytest.param(400, marks=pytest.mark.deep), 80], ids=["many", "some"])
def test_a_correct_bank_loses_no_mark(seeds: int) -> None:
    assert sum(run(seed, 3) for seed in range(seeds)) > seeds
    assert sum(run(seed, 5) for seed in range(seeds // 4)) > seeds // 4


class MakesMoney(RandomBank):
    def run(self, transfer: Transfer) -> None:
        super().run(transfer)
        self.held[transfer.receiver] += self.random.random() < 0.1


class RunsTwice(RandomBank):
    def run(self, transfer: Transfer) -> None:
        super().run(transfer)
        if self.random.random() < 0.1 and self.balance(transfer.sender) >= transfer.amount:
            super().run(transfer)


class MinorityDecides(RandomBank):
    def able(self, cluster: int) -> bool:
        return bool(self.live.intersection(self.topology.cluster_by_id[cluster].members))


@pytest.mark.parametrize("kind", [MakesMoney, RunsTwice, MinorityDecides])
def test_a_wrong_bank_is_found(kind: type[RandomBank]) -> None:
    found = 0
    for seed in range(50):
        try:
            run(seed, 3, kind)
        except AssertionError:
            found += 1
        if found > 15:
            return
    pytest.fail(f"only {found} of 50 runs found it")


def test_a_transfer_without_an_outcome_may_run_at_any_time() -> None:
    states = PossibleStates(10)
    states.record_unknown(Transfer(1, 2, 7))
    assert states.balances(1) == {3, 10}
    assert states.record_read(2, 10)
    assert states.record_read(2, 17)  # it has run since
    assert not states.record_read(1, 10)
    assert not states.record_committed(Transfer(1, 3, 4))
    assert states.record_aborted_for_funds(Transfer(1, 3, 4))


def test_states_of_connected_accounts_stay_together() -> None:
    states = PossibleStates(10)
    states.record_unknown(Transfer(1, 2, 10))
    states.record_unknown(Transfer(2, 3, 15))
    assert states.balances(3) == {10, 25}
    assert states.record_read(3, 25)  # so both have run
    assert states.balances(1) == {0}
    assert states.balances(2) == {5}


def test_too_many_open_transfers_are_not_judged() -> None:
    states = PossibleStates(10)
    for _ in range(9):
        states.record_unknown(Transfer(1, 2, 1))
    assert states.balances(2) is None
    assert states.record_read(2, 77)
    assert states.balances(3) == {10}


@pytest.fixture
def expected() -> Expectations:
    return Expectations(generate(clusters=3, nodes=3, accounts=9_000, balance=10), range(1, 10))


def test_a_minority_commits_nothing(expected: Expectations) -> None:
    expected.fail(4)
    expected.fail(5)
    wrong = judge_transfer(expected, Transfer(1, 3001, 2), COMMITTED)
    assert wrong == Wrong("not committed: cluster 2 has no majority (n6 of n4-n6)")


def test_a_transfer_of_nothing_may_be_refused_or_have_no_effect(expected: Expectations) -> None:
    for transfer in (Transfer(1, 1, 1), Transfer(1, 2, 0)):
        assert judge_transfer(expected, transfer, COMMITTED) is None
        assert judge_transfer(expected, transfer, Reply(error="invalid")) is None
        assert expected.states.balances(1) == {10}


def test_an_impossible_transfer_is_refused(expected: Expectations) -> None:
    for transfer in (Transfer(1, 2, -1), Transfer(1, 9_001, 1), Transfer(9_001, 9_001, 1)):
        assert judge_transfer(expected, transfer, COMMITTED) is not None
        assert judge_transfer(expected, transfer, Reply(error="invalid")) is None


def test_a_failed_node_keeps_what_it_had(expected: Expectations) -> None:
    expected.fail(3)
    assert judge_transfer(expected, Transfer(1, 2, 2), COMMITTED) is None
    assert judge_print(expected, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8, 3: 10}))) is None
    wrong = judge_print(expected, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8, 3: 8})))
    assert wrong == Wrong("n1 : 8, n2 : 8, n3 : 10", again=True)
    assert judge_print(expected, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8}))) is not None


def test_a_recovered_node_may_catch_up_with_the_next_transfer(expected: Expectations) -> None:
    expected.fail(3)
    assert judge_transfer(expected, Transfer(1, 2, 2), COMMITTED) is None
    expected.recover(3)
    assert judge_print(expected, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8, 3: 10}))) is None
    assert judge_transfer(expected, Transfer(3, 4, 1), COMMITTED) is None
    assert judge_print(expected, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8, 3: 10}))) is not None


def test_money_comes_from_somewhere(expected: Expectations) -> None:
    assert judge_transfer(expected, Transfer(1, 2, 10), COMMITTED) is None
    assert judge_transfer(expected, Transfer(1, 2, 1), COMMITTED) == Wrong("aborted: account 1 holds 0")
    assert judge_balance(expected, 2, Reply(BalanceAnswer(21))) == Wrong("20")

"""The judge's model of which answers a correct bank may give.

A correct bank never loses a mark, even if it leaves the outcomes of transfers unknown. An impossible answer
loses a mark.
"""

from random import Random

import pytest

from consensus.course.judge.answers import (
    Wrong,
    judge_balance,
    judge_print,
    judge_transfer,
    outcome_of,
)
from consensus.course.judge.expectations import Expectations, PossibleStates, Transfer
from consensus.course.judge.protocol import BalanceAnswer, PrintBalanceAnswer, Reply, TransferAnswer
from consensus.protocol.topology_file import generate
from tests.course.judge.random_bank import RandomBank

ACCOUNTS = (1, 2, 31, 32, 61, 62)  # two in each cluster
COMMITTED = Reply(TransferAnswer("committed"))


def judge_random_set(seed: int, nodes: int, bank_class: type[RandomBank] = RandomBank) -> int:
    """Judge a random bank's answers to random commands, and return how many requests had to be retried.

    Raises AssertionError if the bank would lose a mark.
    """
    random = Random(seed)
    topology = generate(clusters=3, nodes=nodes, accounts=90, balance=10)
    live = {node for node in topology.nodes if random.random() < 0.9}
    bank = bank_class(random, topology, live)
    expectations = Expectations(topology, live)
    retry_count = 0

    def retry_until_accepted(send_and_judge):
        nonlocal retry_count
        bank.is_calm = False
        for _ in range(20):
            mistake = send_and_judge()
            if mistake is None:
                return
            # ``again`` means that a correct bank may give this answer temporarily.
            assert mistake.again, f"seed {seed}: {mistake}"
            bank.is_calm = True
            retry_count += 1
        raise AssertionError(f"seed {seed}: {mistake}")

    def send_random_transfer() -> None:
        transfer_to_send = Transfer(*random.sample(ACCOUNTS, 2), random.randint(1, 6))

        def send_and_judge() -> Wrong | None:
            nonlocal transfer_to_send
            reply = bank.transfer(transfer_to_send)
            mistake = judge_transfer(expectations, transfer_to_send, reply)
            if mistake and outcome_of(reply) == "unknown":
                transfer_to_send = transfer_to_send._replace(amount=1)
            return mistake

        retry_until_accepted(send_and_judge)

    for _ in range(25):
        draw = random.random()
        if draw < 0.6:
            send_random_transfer()
        elif draw < 0.8:
            account = random.choice(ACCOUNTS)
            retry_until_accepted(
                lambda account=account: judge_balance(expectations, account, bank.read(account))
            )
        else:
            node = random.choice(list(topology.nodes))
            should_fail = node in bank.live and draw < 0.93
            for bank_or_model in (bank, expectations):
                (bank_or_model.fail if should_fail else bank_or_model.recover)(node)
    for account in ACCOUNTS:
        retry_until_accepted(lambda account=account: judge_balance(expectations, account, bank.read(account)))
        retry_until_accepted(
            lambda account=account: judge_print(expectations, account, bank.print_balance(account))
        )
    return retry_count


@pytest.mark.long
@pytest.mark.parametrize("seed_count", [pytest.param(400, marks=pytest.mark.deep), 80], ids=["many", "some"])
def test_correct_bank_loses_no_mark(seed_count: int) -> None:
    assert sum(judge_random_set(seed, nodes=3) for seed in range(seed_count)) > seed_count
    assert sum(judge_random_set(seed, nodes=5) for seed in range(seed_count // 4)) > seed_count // 4


class MakesMoney(RandomBank):
    def commit(self, transfer: Transfer) -> None:
        super().commit(transfer)
        self.net_change[transfer.receiver] += self.random.random() < 0.1


class RunsTwice(RandomBank):
    def commit(self, transfer: Transfer) -> None:
        super().commit(transfer)
        if self.random.random() < 0.1 and self.balance(transfer.sender) >= transfer.amount:
            super().commit(transfer)


class MinorityDecides(RandomBank):
    def has_majority(self, cluster: int) -> bool:
        return bool(self.live.intersection(self.topology.cluster_by_id[cluster].members))


@pytest.mark.parametrize("bank_class", [MakesMoney, RunsTwice, MinorityDecides])
def test_faulty_bank_is_detected(bank_class: type[RandomBank]) -> None:
    detection_count = 0
    for seed in range(50):
        try:
            judge_random_set(seed, nodes=3, bank_class=bank_class)
        except AssertionError:
            detection_count += 1
        if detection_count > 15:
            return
    pytest.fail(f"only {detection_count} of 50 runs detected the faulty bank")


def test_transfer_with_unknown_outcome_may_run_at_any_time() -> None:
    states = PossibleStates(initial=10)
    states.record_unknown(Transfer(1, 2, 7))
    # Below, the ``record_`` methods return whether a correct bank could have given that answer.
    assert states.balances(1) == {3, 10}
    assert states.record_read(2, 10)
    assert states.record_read(2, 17)  # the transfer has run since the previous read
    assert not states.record_read(1, 10)
    assert not states.record_committed(Transfer(1, 3, 4))
    assert states.record_aborted_for_funds(Transfer(1, 3, 4))


def test_read_narrows_the_possible_balances_of_connected_accounts() -> None:
    states = PossibleStates(initial=10)
    states.record_unknown(Transfer(1, 2, 10))
    states.record_unknown(Transfer(2, 3, 15))
    assert states.balances(3) == {10, 25}
    assert states.record_read(3, 25)  # this balance proves that both transfers have run
    assert states.balances(1) == {0}
    assert states.balances(2) == {5}


def test_account_with_too_many_unknown_outcomes_is_not_judged() -> None:
    states = PossibleStates(initial=10)
    for _ in range(9):  # the judge tracks at most 8 unknown outcomes
        states.record_unknown(Transfer(1, 2, 1))
    assert states.balances(2) is None
    assert states.record_read(2, 77)
    assert states.balances(3) == {10}


@pytest.fixture
def expectations() -> Expectations:
    """The judge's model of a new bank with nine live nodes. Every account holds 10."""
    return Expectations(generate(clusters=3, nodes=3, accounts=9_000, balance=10), range(1, 10))


def test_cluster_without_a_majority_must_not_commit(expectations: Expectations) -> None:
    expectations.fail(4)
    expectations.fail(5)
    mistake = judge_transfer(expectations, Transfer(1, 3001, 2), COMMITTED)
    assert mistake == Wrong("not committed: cluster 2 has no majority (n6 of n4-n6)")


def test_self_transfer_or_zero_amount_may_be_refused_or_commit_without_effect(
    expectations: Expectations,
) -> None:
    for transfer in (Transfer(1, 1, 1), Transfer(1, 2, 0)):
        assert judge_transfer(expectations, transfer, COMMITTED) is None
        assert judge_transfer(expectations, transfer, Reply(error="invalid")) is None
        assert expectations.states.balances(1) == {10}


def test_negative_amount_or_unknown_account_must_be_refused(expectations: Expectations) -> None:
    for transfer in (Transfer(1, 2, -1), Transfer(1, 9_001, 1), Transfer(9_001, 9_001, 1)):
        assert judge_transfer(expectations, transfer, COMMITTED) is not None
        assert judge_transfer(expectations, transfer, Reply(error="invalid")) is None


def test_failed_node_must_show_its_old_balance(expectations: Expectations) -> None:
    expectations.fail(3)
    assert judge_transfer(expectations, Transfer(1, 2, 2), COMMITTED) is None
    assert judge_print(expectations, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8, 3: 10}))) is None
    mistake = judge_print(expectations, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8, 3: 8})))
    assert mistake == Wrong("n1 : 8, n2 : 8, n3 : 10", again=True)
    assert judge_print(expectations, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8}))) is not None


def test_recovered_node_may_lag_until_the_next_transfer(expectations: Expectations) -> None:
    expectations.fail(3)
    assert judge_transfer(expectations, Transfer(1, 2, 2), COMMITTED) is None
    expectations.recover(3)
    assert judge_print(expectations, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8, 3: 10}))) is None
    assert judge_transfer(expectations, Transfer(3, 4, 1), COMMITTED) is None
    assert judge_print(expectations, 1, Reply(PrintBalanceAnswer({1: 8, 2: 8, 3: 10}))) is not None


def test_overdraft_and_wrong_balance_are_mistakes(expectations: Expectations) -> None:
    assert judge_transfer(expectations, Transfer(1, 2, 10), COMMITTED) is None
    assert judge_transfer(expectations, Transfer(1, 2, 1), COMMITTED) == Wrong("aborted: account 1 holds 0")
    assert judge_balance(expectations, 2, Reply(BalanceAnswer(21))) == Wrong("20")

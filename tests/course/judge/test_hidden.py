"""The judge's hidden test sets, which it generates from a seed.

Some of them are *bursts*, in which several clients send commands concurrently. The answers in a burst must be
linearizable.
"""

from operator import itemgetter
from random import Random

import pytest

from consensus.course.judge.burst import Burst, BurstLog, TooManyOrdersError
from consensus.course.judge.hidden import hidden_sets
from consensus.course.judge.protocol import LATE, BalanceAnswer, Reply, TransferAnswer
from consensus.course.testset.commands import Command
from consensus.protocol.topology_file import generate

COMMITTED = Reply(TransferAnswer("committed"))
TRANSFER_4_FROM_1_TO_2 = Command("(1, 2, 4)", "transfer", line=0, column=0, accounts=(1, 2), amount=4)
READ_ACCOUNT_2 = Command("(2)", "read", line=0, column=0, accounts=(2,))


def test_same_seed_gives_the_same_sets() -> None:
    topology = generate()
    sets = hidden_sets(7, topology)
    assert sets == hidden_sets(7, topology)
    assert sets[0] != hidden_sets(8, topology)[0]
    assert [test_set.number for test_set in sets] == list(range(101, 109))
    bursts = [test_set for test_set in sets if isinstance(test_set, Burst)]
    assert [bool(burst.killed) for burst in bursts] == [False, True, False, True]


@pytest.fixture
def log(monkeypatch: pytest.MonkeyPatch) -> BurstLog:
    """An empty log of a burst on accounts 1 to 3, which each hold 10.

    Successive calls of ``add`` record their answers as received at 10, 20, 30, … ns.
    """
    times_ns = iter(range(10, 1_000, 10))
    monkeypatch.setattr("consensus.course.judge.burst.time.monotonic_ns", lambda: next(times_ns))
    return BurstLog([1, 2, 3], balance=10)


def test_read_concurrent_with_a_transfer_may_be_ordered_after_it(log: BurstLog) -> None:
    log.add(READ_ACCOUNT_2, sent_ns=1, reply=Reply(BalanceAnswer(14)))
    log.add(READ_ACCOUNT_2, sent_ns=11, reply=Reply(BalanceAnswer(14)))
    log.add(TRANSFER_4_FROM_1_TO_2, sent_ns=2, reply=COMMITTED)
    assert log.judge() is None


def test_stale_read_is_reported_with_the_correct_balance(log: BurstLog) -> None:
    log.add(TRANSFER_4_FROM_1_TO_2, sent_ns=1, reply=COMMITTED)
    log.add(READ_ACCOUNT_2, sent_ns=11, reply=Reply(BalanceAnswer(10)))
    log.add(READ_ACCOUNT_2, sent_ns=21, reply=Reply(BalanceAnswer(14)))
    lost_mark = log.judge()
    assert lost_mark is not None
    # ``came`` is the program's answer, and ``possible`` describes the correct answers.
    assert (lost_mark.place, lost_mark.command, lost_mark.came) == ("answer 2 of 3", "(2)", "10")
    assert lost_mark.possible.startswith("14, ")


def test_unanswered_transfer_may_run_later_but_is_never_undone(log: BurstLog) -> None:
    log.add(TRANSFER_4_FROM_1_TO_2, sent_ns=1, reply=Reply(error=LATE))
    log.add(READ_ACCOUNT_2, sent_ns=11, reply=Reply(BalanceAnswer(10)))
    log.add(READ_ACCOUNT_2, sent_ns=21, reply=Reply(BalanceAnswer(14)))
    assert log.judge() is None
    log.add(READ_ACCOUNT_2, sent_ns=31, reply=Reply(BalanceAnswer(10)))
    lost_mark = log.judge()
    assert lost_mark is not None and lost_mark.place == "answer 4 of 4"


def test_concurrent_transfers_must_not_overdraw_an_account(log: BurstLog) -> None:
    for _ in range(3):
        log.add(TRANSFER_4_FROM_1_TO_2, sent_ns=1, reply=COMMITTED)
    lost_mark = log.judge()
    assert lost_mark is not None and lost_mark.possible.startswith("aborted")


def test_long_history_with_many_unknown_outcomes_is_judged(
    log: BurstLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    transfer = Command("(1, 2, 1)", "transfer", line=0, column=0, accounts=(1, 2), amount=1)
    for index in range(9):
        log.add(transfer, sent_ns=10 * index + 1, reply=Reply(error=LATE))
    for index in range(9, 45):
        log.add(READ_ACCOUNT_2, sent_ns=10 * index + 1, reply=Reply(BalanceAnswer(19)))
    assert log.judge() is None
    log.add(READ_ACCOUNT_2, sent_ns=451, reply=Reply(BalanceAnswer(20)))
    lost_mark = log.judge()
    assert lost_mark is not None and lost_mark.possible.startswith("19,")
    monkeypatch.setattr("consensus.course.judge.burst.STATES_MAX", 100)
    with pytest.raises(TooManyOrdersError):
        log.judge()


def test_correct_bank_passes_in_any_interleaving(log: BurstLog, monkeypatch: pytest.MonkeyPatch) -> None:
    """Operations take effect at a random moment between request and answer."""
    for seed in range(30):
        random = Random(seed)
        operations = []
        for client in range(6):
            now_ms = random.random()
            for _ in range(5):
                sent_ms = now_ms = now_ms + random.random() / 10
                effect_ms = now_ms = now_ms + random.random()
                answered_ms = now_ms = now_ms + random.random()
                operations.append((effect_ms, sent_ms, answered_ms, client))
        balance_by_account = dict.fromkeys((1, 2, 3), 10)
        answers = []
        for _, sent_ms, answered_ms, _ in sorted(operations):
            sender, receiver = random.sample((1, 2, 3), 2)
            if random.random() < 0.4:
                command = Command("", "read", line=0, column=0, accounts=(sender,))
                answers.append(
                    (answered_ms, sent_ms, command, Reply(BalanceAnswer(balance_by_account[sender])))
                )
            elif balance_by_account[sender] >= 3:
                balance_by_account[sender] -= 3
                balance_by_account[receiver] += 3
                command = Command("", "transfer", line=0, column=0, accounts=(sender, receiver), amount=3)
                answers.append((answered_ms, sent_ms, command, COMMITTED))
        log = BurstLog([1, 2, 3], balance=10)
        for answered_ms, sent_ms, command, reply in sorted(answers, key=itemgetter(0)):
            monkeypatch.setattr(
                "consensus.course.judge.burst.time.monotonic_ns",
                lambda answered_ms=answered_ms: int(answered_ms * 1e6),
            )
            log.add(command, int(sent_ms * 1e6), reply)
        assert log.judge() is None, seed

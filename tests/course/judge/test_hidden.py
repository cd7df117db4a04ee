"""Sets from a seed, and concurrent operations of which some order must explain the answers."""

from __future__ import annotations

from random import Random

import pytest

from consensus.course.judge.burst import Burst, BurstLog
from consensus.course.judge.hidden import hidden_sets
from consensus.course.judge.protocol import LATE, BalanceAnswer, Reply, TransferAnswer
from consensus.course.testset.parser import Command
from consensus.protocol.topology_file import generate

COMMITTED = Reply(TransferAnswer("committed"))
PAY = Command("(1, 2, 4)", "transfer", 0, 0, (1, 2), 4)
READ = Command("(2)", "read", 0, 0, (2,))


def test_a_seed_always_gives_the_same_sets() -> None:
    topology = generate()
    sets = hidden_sets(7, topology)
    assert sets == hidden_sets(7, topology)
    assert sets[0] != hidden_sets(8, topology)[0]
    assert [each.number for each in sets] == list(range(101, 109))
    bursts = [each for each in sets if isinstance(each, Burst)]
    assert [bool(each.killed) for each in bursts] == [False, True, False, True]
    assert all(len(each.commands) + len(each.accounts) <= 40 for each in bursts)


@pytest.fixture
def log(monkeypatch: pytest.MonkeyPatch) -> BurstLog:
    """A burst whose answers come at the times 10, 20, 30, …"""
    times = iter(range(10, 1_000, 10))
    monkeypatch.setattr("consensus.course.judge.burst.time.monotonic_ns", lambda: next(times))
    return BurstLog([1, 2, 3], 10)


def test_a_read_beside_a_transfer_may_come_before_or_after_it(log: BurstLog) -> None:
    log.add(READ, 1, Reply(BalanceAnswer(14)))
    log.add(READ, 11, Reply(BalanceAnswer(14)))
    log.add(PAY, 2, COMMITTED)
    assert log.judge() is None


def test_a_stale_read_is_named_with_what_was_possible(log: BurstLog) -> None:
    log.add(PAY, 1, COMMITTED)
    log.add(READ, 11, Reply(BalanceAnswer(10)))
    log.add(READ, 21, Reply(BalanceAnswer(14)))
    lost = log.judge()
    assert lost is not None
    assert (lost.place, lost.command, lost.came) == ("answer 2 of 3", "(2)", "10")
    assert lost.possible.startswith("14, ")


def test_a_transfer_without_an_answer_may_run_later(log: BurstLog) -> None:
    log.add(PAY, 1, Reply(error=LATE))
    log.add(READ, 11, Reply(BalanceAnswer(10)))
    log.add(READ, 21, Reply(BalanceAnswer(14)))
    assert log.judge() is None
    log.add(READ, 31, Reply(BalanceAnswer(10)))
    lost = log.judge()
    assert lost is not None and lost.place == "answer 4 of 4"


def test_more_money_than_an_account_has_is_not_paid(log: BurstLog) -> None:
    for _ in range(3):
        log.add(PAY, 1, COMMITTED)
    lost = log.judge()
    assert lost is not None and lost.possible.startswith("aborted")


def test_a_correct_bank_passes_whatever_the_order(log: BurstLog, monkeypatch: pytest.MonkeyPatch) -> None:
    """Operations take effect at a random moment between request and answer."""
    for seed in range(30):
        random = Random(seed)
        effects = []
        for client in range(6):
            at = random.random()
            for _ in range(5):
                sent = at = at + random.random() / 10
                effect = at = at + random.random()
                ended = at = at + random.random()
                effects.append((effect, sent, ended, client))
        held = dict.fromkeys((1, 2, 3), 10)
        answers = []
        for _, sent, ended, _ in sorted(effects):
            sender, receiver = random.sample((1, 2, 3), 2)
            if random.random() < 0.4:
                command = Command("", "read", 0, 0, (sender,))
                answers.append((ended, sent, command, Reply(BalanceAnswer(held[sender]))))
            elif held[sender] >= 3:
                held[sender] -= 3
                held[receiver] += 3
                answers.append((ended, sent, Command("", "transfer", 0, 0, (sender, receiver), 3), COMMITTED))
        log = BurstLog([1, 2, 3], 10)
        for ended, sent, command, reply in sorted(answers, key=lambda each: each[0]):
            monkeypatch.setattr(
                "consensus.course.judge.burst.time.monotonic_ns", lambda ended=ended: int(ended * 1e6)
            )
            log.add(command, int(sent * 1e6), reply)
        assert log.judge() is None, seed

"""The history checker accepts correct histories and finds planted anomalies.

The checker orders operations by account versions. On short histories, it must agree with a second checker,
which searches for a linearization.

Two helpers appear throughout. ``genesis(3)`` gives accounts 0, 1 and 2 a balance of 100 each.
``successful_op(id, begin, end, legs, {account: (version, balance)})`` is a committed transfer, or a read if
it has no legs. A *leg* is a pair of an account and its balance change.
"""

import json
from pathlib import Path
from random import Random

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.cli import check_history as check_history_command
from consensus.verification.checker import version_order
from consensus.verification.checker.history import (
    AccountState,
    Event,
    HistoryError,
    Position,
    parse,
    write,
)
from consensus.verification.checker.judge import judge
from tests.verification.checker.histories import genesis, random_correct_history, successful_op, to_history
from tests.verification.checker.linearizability import UNVERSIONED, linearizable

TRANSFER_LEGS = [(0, -5), (1, 5)]
COMMITTED_TRANSFER = successful_op("t1", 10, 20, TRANSFER_LEGS, {0: (1, 95), 1: (1, 105)})


def anomaly_kinds(events: list[Event]) -> set[str]:
    return {anomaly.kind for anomaly in judge(to_history(events)).anomalies}


@given(st.integers(0, 2**32), st.sampled_from([0.0, 0.1, 0.5]), st.integers(2, 6), st.integers(0, 200))
@settings(deadline=None)
def test_correct_executions_pass(seed: int, unknown_rate: float, account_count: int, spread_ns: int) -> None:
    events = random_correct_history(
        Random(seed), 60, account_count, unknown_rate=unknown_rate, spread_ns=spread_ns
    )
    assert judge(to_history(events)).anomalies == []


@given(st.integers(0, 2**32), st.integers(0, 60), st.booleans(), st.sampled_from([0.0, 0.3]))
@settings(deadline=None, max_examples=200)
def test_both_checkers_agree_on_short_histories(
    seed: int, spread_ns: int, corrupt_one_event: bool, unknown_rate: float
) -> None:
    random = Random(seed)
    events = random_correct_history(random, 8, 3, unknown_rate=unknown_rate, spread_ns=spread_ns)
    if corrupt_one_event:
        index = random.choice([index for index, event in enumerate(events) if event.op != "genesis"])
        event = events[index]
        if event.type == "ok" and random.random() < 0.7:
            account = random.choice(list(event.accounts))
            state = event.accounts[account]
            version_error, balance_error = random.choice([(-1, 0), (1, 0), (0, 7)])
            if state.version + version_error == UNVERSIONED:
                version_error, balance_error = -2, 0  # UNVERSIONED would mean "no version", not a wrong one
            corrupted_accounts = event.accounts | {
                account: AccountState(state.version + version_error, state.balance + balance_error)
            }
            events[index] = msgspec.structs.replace(event, accounts=corrupted_accounts)
        else:
            # Shift the whole operation to a later time.
            for event_index in range(len(events)):
                if events[event_index].id == event.id:
                    events[event_index] = msgspec.structs.replace(
                        events[event_index], t_ns=events[event_index].t_ns + 35
                    )
    history = to_history(events)
    anomalies, is_linearizable = version_order.check(history), linearizable(history)
    if anomalies:
        assert not is_linearizable
    elif not unknown_rate:
        # The converse is checked only if every outcome is known.
        assert is_linearizable


# By test id: the expected kind of anomaly, and the events that contain it.
PLANTED_ANOMALIES = {
    "lost update": (
        "lost_update",
        [*COMMITTED_TRANSFER, *successful_op("t2", 12, 22, [(0, -3), (2, 3)], {0: (1, 97), 2: (1, 103)})],
    ),
    "stale read": ("cycle", [*COMMITTED_TRANSFER, *successful_op("r", 30, 40, [], {0: (0, 100)})]),
    "torn read": (
        "cycle",
        [*COMMITTED_TRANSFER, *successful_op("r", 11, 19, [], {0: (0, 100), 1: (1, 105)})],
    ),
    "real time": (
        "cycle",
        [
            *successful_op("t1", 10, 20, TRANSFER_LEGS, {0: (2, 85), 1: (1, 105)}),
            *successful_op("t2", 30, 40, [(0, -10), (2, 10)], {0: (1, 90), 2: (1, 110)}),
        ],
    ),
    "lost acknowledgement": (
        "cycle",
        [
            *COMMITTED_TRANSFER,
            *successful_op("r", 30, 40, [], {1: (0, 100)}),
            *successful_op("q", 50, 60, [], {0: (0, 100)}),
        ],
    ),
    "doubled acknowledgement": (
        "doubled_acknowledgement",
        [
            *COMMITTED_TRANSFER,
            Event(
                "t1", "ok", "transfer", "t1", 25, accounts={0: AccountState(2, 90), 1: AccountState(2, 110)}
            ),
        ],
    ),
    "shared position": (
        "shared_position",
        [
            msgspec.structs.replace(event, positions=[Position(1, 1, 0)] if event.type == "ok" else [])
            for event in [
                *COMMITTED_TRANSFER,
                *successful_op("t2", 30, 40, TRANSFER_LEGS, {0: (2, 90), 1: (2, 110)}),
            ]
        ],
    ),
    "money created": (
        "money_created",
        [Event("a", "invoke", "audit", "a", 10), Event("a", "ok", "audit", "a", 20, total=301)],
    ),
    "money lost": (
        "money_lost",
        [Event("a", "invoke", "audit", "a", 10), Event("a", "ok", "audit", "a", 20, total=299)],
    ),
    "aborted read": (
        "aborted_read",
        [
            Event("t1", "invoke", "transfer", "t1", 10, legs=TRANSFER_LEGS),
            Event("t1", "fail", "transfer", "t1", 20, reason="lock_timeout"),
            *successful_op("r", 30, 40, [], {0: (1, 95)}),
        ],
    ),
    "a version far ahead": ("aborted_read", successful_op("r", 30, 40, [], {0: (10**12, 95)})),
    "an unknown read twice": (
        "aborted_read",
        [
            Event("t1", "invoke", "transfer", "t1", 10, legs=TRANSFER_LEGS),
            *successful_op("r", 30, 40, [], {0: (1, 95)}),
            *successful_op("q", 50, 60, [], {0: (2, 90)}),
        ],
    ),
    "an unknown seen before it began": (
        "cycle",
        [
            *successful_op("r", 1, 5, [], {0: (1, 95)}),
            Event("t1", "invoke", "transfer", "t1", 10, legs=TRANSFER_LEGS),
        ],
    ),
    "wrong balance": ("wrong_balance", [*COMMITTED_TRANSFER, *successful_op("r", 30, 40, [], {0: (1, 96)})]),
    "overdraft": (
        "impossible_value",
        successful_op("t1", 10, 20, [(0, -101), (1, 101)], {0: (1, -1), 1: (1, 201)}),
    ),
    "wrong abort": (
        "wrong_abort",
        [
            Event("t1", "invoke", "transfer", "t1", 10, legs=TRANSFER_LEGS),
            Event(
                "t1",
                "fail",
                "transfer",
                "t1",
                20,
                accounts={0: AccountState(0, 100)},
                reason="insufficient_funds",
            ),
        ],
    ),
}


@pytest.mark.parametrize("name", PLANTED_ANOMALIES)
def test_planted_anomaly_is_found(name: str) -> None:
    kind, events = PLANTED_ANOMALIES[name]
    assert kind in anomaly_kinds([genesis(3), *events])


def test_similar_history_without_an_anomaly_passes() -> None:
    later_read = successful_op("r", 30, 40, [], {0: (1, 95), 1: (1, 105)})
    concurrent_read = successful_op("e", 11, 19, [], {0: (0, 100), 1: (0, 100)})
    repeated_answer = Event("t1", "ok", "transfer", "t1", 25, accounts=COMMITTED_TRANSFER[1].accounts)
    assert (
        anomaly_kinds([genesis(3), *COMMITTED_TRANSFER, *later_read, *concurrent_read, repeated_answer])
        == set()
    )


def test_smallest_cycle_gives_the_reason_for_each_of_its_two_edges() -> None:
    (cycle,) = judge(
        to_history([genesis(3), *COMMITTED_TRANSFER, *successful_op("r", 30, 40, [], {0: (0, 100)})])
    ).anomalies
    assert len(cycle.evidence) == 2
    assert any("real time" in line for line in cycle.evidence)
    assert any("the versions of account 0" in line for line in cycle.evidence)


@pytest.mark.long
@pytest.mark.parametrize("operation_count", [3_000, pytest.param(10_000, marks=pytest.mark.deep)])
def test_stale_read_is_found_in_a_long_history(operation_count: int) -> None:
    """Even the shorter history has more operations than Python's recursion limit."""
    events = random_correct_history(Random(7), operation_count, 300, unknown_rate=0.001)
    assert anomaly_kinds(events) == set()
    end_ns = max(event.t_ns for event in events)
    first_commit = next(event for event in events if event.op == "transfer" and event.type == "ok")
    stale_state = {next(iter(first_commit.accounts)): AccountState(0, 100)}
    verdict = judge(
        to_history(
            [
                *events,
                Event("late", "invoke", "read", "late", end_ns + 1),
                Event("late", "ok", "read", "late", end_ns + 2, accounts=stale_state),
            ]
        )
    )
    assert [anomaly.kind for anomaly in verdict.anomalies] == ["cycle"]
    assert len(verdict.anomalies[0].evidence) == 2


@pytest.mark.parametrize(
    ("lines", "expected_error"),
    [
        ([], "line 1"),
        ([b"{"], "line 1"),
        ([b'{"process":"a","type":"invoke","op":"read","id":"r","t_ns":1}'], "genesis"),
    ],
)
def test_malformed_history_is_rejected_with_the_line_or_reason(
    lines: list[bytes], expected_error: str
) -> None:
    with pytest.raises(HistoryError, match=expected_error):
        parse(lines)


@pytest.mark.parametrize(
    "events",
    [
        # An answer without an invocation.
        [Event("a", "ok", "read", "r", 1)],
        # An answer before its invocation.
        [Event("a", "invoke", "read", "r", 5), Event("a", "ok", "read", "r", 4)],
        # Two operations with the same id.
        [Event("a", "invoke", "read", "r", 5), Event("b", "invoke", "read", "r", 6)],
        # One client with two unanswered operations.
        [Event("a", "invoke", "read", "r", 5), Event("a", "invoke", "read", "q", 6)],
        # An account that does not exist.
        [Event("a", "invoke", "transfer", "t", 5, legs=[(9, 1), (0, -1)])],
        # A commit that reports no account states.
        [Event("a", "invoke", "transfer", "t", 5, legs=TRANSFER_LEGS), Event("a", "ok", "transfer", "t", 6)],
    ],
)
def test_inconsistent_events_are_rejected_with_their_line_number(events: list[Event]) -> None:
    with pytest.raises(HistoryError, match=f"line {len(events) + 1}"):
        to_history([genesis(3), *events])


def test_check_history_command_reports_the_verdict_in_output_and_exit_code(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    valid_path, stale_read_path = tmp_path / "good", tmp_path / "bad"
    write(valid_path, [genesis(3), *COMMITTED_TRANSFER])
    _, stale_read_events = PLANTED_ANOMALIES["stale read"]
    write(stale_read_path, [genesis(3), *stale_read_events])
    assert len(parse(valid_path.read_bytes().splitlines()).operations) == 1
    assert check_history_command.main({"file": valid_path, "json": True}) == 0
    assert json.loads(capsys.readouterr().out)["verdict"] == "ok"
    assert check_history_command.main({"file": stale_read_path, "json": False}) == 1
    assert "precedes the next by real time" in capsys.readouterr().out
    assert check_history_command.main({"file": tmp_path / "none", "json": False}) == 2

"""Packed bulks in the state machine, as plain loops and as array operations."""

import subprocess
import sys
from unittest.mock import patch

import msgspec
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.core.bank import audit, bulk, bulk_arrays, bulk_loops
from consensus.core.bank.machine import Machine
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import Applied
from consensus.protocol.messages import packed, packed_arrays
from consensus.protocol.messages.bulk import BULK_MAX, NOT_RUN, Bulk, PackedBulk
from consensus.protocol.messages.client import Refusal, Status
from consensus.protocol.messages.entries import (
    Decide,
    DecideRow,
    EvictSessions,
    MoveFlip,
    MovePrepare,
    OpenSession,
    PartDecide,
    PartPrepare,
)
from consensus.protocol.messages.txn import DecisionRow, PrepareRow
from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX, TxId
from tests.core.bank.batches import (
    ALICE,
    BOB,
    apply,
    apply_single_entry,
    copy_of,
    cross_prepare_entry,
    home,
    make_machine,
    pay,
    rows_of,
    transact,
)


@pytest.fixture(params=[bulk_loops, bulk_arrays], ids=["loops", "arrays"])
def both(request, monkeypatch):
    monkeypatch.setattr(bulk, "steps_for", lambda _: request.param)


def new_bank():
    return {cluster: make_machine(cluster) for cluster in (1, 2, 3)}


def entry(transfers, number=0):
    columns = zip(*transfers, strict=True)
    return PackedBulk(ALICE, 0, number, 1).with_transfers(*columns, lambda id: min(3, max(1, home(id))))


def stages(bank, request, commit=True):
    """Take a bulk through two-phase commit, and pause after each entry."""
    tx = TxId(ALICE, request.number)
    yield apply(bank[1], request)
    prepared = bank[1].state.cross.prepared.get(tx)
    if prepared is None or not prepared.parts:
        return
    values = []
    for cluster, legs in zip(prepared.homes, prepared.parts, strict=True):
        (result,) = apply(bank[cluster], PartPrepare(1, 0, [PrepareRow(*tx, prepared.slot, 1, legs)]))
        values += [vote.states for vote in result.votes if not vote.status]
        yield result
    commit = commit and len(values) == len(prepared.parts)
    row = (
        DecideRow(*tx, 0, bulk.steps_for(values).join(values))
        if commit
        else DecideRow(*tx, Status.LOCK_TIMEOUT)
    )
    yield apply(bank[1], Decide([row]))
    for cluster in prepared.homes:
        yield apply(bank[cluster], PartDecide(1, 0, [DecisionRow(*tx, prepared.slot, commit)]))


def outcome_of(bank, transfers):
    list(stages(bank, entry(transfers)))
    return bank[1].state.sessions[ALICE].outcomes[0].unpacked()


EDGES = [1, 2, 127, 128, 2**15, 2**31 - 1, 2**31, AMOUNT_MAX - 1, AMOUNT_MAX]
ODD_ACCOUNTS = [0, -1, 31, 2**63 - 1, -(2**63), 11]
TRANSFER = st.tuples(
    st.sampled_from([1, 2, 3, 4] * 15 + ODD_ACCOUNTS),
    st.sampled_from([1, 2, 3, 4, 11, 12, 21] * 10 + ODD_ACCOUNTS),
    st.sampled_from(EDGES),
).filter(lambda row: row[0] != row[1])
LOCAL_TRANSFER = st.builds(
    lambda accounts, amount: (*accounts[:2], amount), st.permutations([1, 2, 3, 4]), st.sampled_from(EDGES)
)
TRANSFERS = st.lists(TRANSFER, min_size=1, max_size=8) | st.lists(LOCAL_TRANSFER, min_size=1, max_size=8)
OBSTACLES = {
    "locked": (1, [cross_prepare_entry(0, (3, 0, 13, 0), session=BOB)]),
    "migrating": (1, [MovePrepare(b"p", 0, 2, (4,))]),
    "gone": (1, [MovePrepare(b"p", 0, 2, (2,)), MoveFlip(1)]),
    "all gone": (1, [MovePrepare(b"p", 0, 2, tuple(range(1, 11))), MoveFlip(1)]),
    "receiver locked": (2, [cross_prepare_entry(0, pay(12, 5, 1), session=BOB)]),
    "receiver gone": (3, [MovePrepare(b"p", 0, 2, (21,)), MoveFlip(1)]),
}


@settings(max_examples=250, deadline=None, derandomize=True, database=None)
@given(
    balances=st.lists(st.sampled_from([0, *EDGES, *[50 * AMOUNT_MAX] * 10]), min_size=4, max_size=4),
    richest=st.sampled_from([1, 5, 11]),
    obstacle=st.none() | st.sampled_from(list(OBSTACLES)),
    bulks=st.lists(
        st.tuples(TRANSFERS, st.booleans(), st.sampled_from([0, 0, 0, 1, 2])),
        min_size=1,
        max_size=3,
    ),
)
def test_loops_and_arrays_give_the_same_statuses_and_hashes(balances, richest, obstacle, bulks):
    def history():
        bank = new_bank()
        for account, balance in enumerate(balances, 1):
            bank[1].state.accounts[account].balance = balance
        total = sum(sum(machine.state.accounts.balances) for machine in bank.values())
        bank[home(richest)].state.accounts[richest].balance += BALANCE_MAX - total
        if obstacle:
            cluster, entries = OBSTACLES[obstacle]
            apply(bank[cluster], *entries)
        for number, (transfers, commit, to) in enumerate(bulks):
            older = Bulk(ALICE, 0, number, to, 1).with_transfers(*zip(*transfers, strict=True))
            for result in stages(bank, older if to else entry(transfers, number), commit):
                yield result, [machine.state.digest() for machine in bank.values()]

    with (
        patch.object(bulk, "steps_for", lambda _: bulk_loops),
        patch.object(bulk_loops, "commit_whole", lambda *_: None),  # the long way defines the result
    ):
        expected = list(history())
    for steps in (bulk_loops, bulk_arrays):
        with patch.object(bulk, "steps_for", return_value=steps):
            assert list(history()) == expected


@pytest.mark.usefixtures("both")
@pytest.mark.parametrize("receiver", [2, 11])
@pytest.mark.parametrize("count", [BALANCE_MAX // AMOUNT_MAX, BULK_MAX])
def test_the_largest_sums_do_not_overflow(count, receiver):
    bank, affordable = new_bank(), BALANCE_MAX // AMOUNT_MAX
    bank[1].state.accounts[1].balance = affordable * AMOUNT_MAX
    outcome = outcome_of(bank, [(1, receiver, AMOUNT_MAX)] * count)
    assert list(outcome.statuses) == [0] * affordable + [Status.INSUFFICIENT_FUNDS] * (count - affordable)
    assert outcome.states == (1, 0, 1, 100 + affordable * AMOUNT_MAX)


@pytest.mark.usefixtures("both")
def test_nothing_overtakes_a_transfer_that_is_left_out():
    bank = new_bank()
    apply(bank[1], cross_prepare_entry(0, pay(3, 13, 1), session=BOB))
    outcome = outcome_of(bank, [(1, 3, 1), (1, 11, 1), (2, 1, 1), (4, 11, 1)])
    assert list(outcome.statuses) == [NOT_RUN] * 3 + [0]


@pytest.mark.usefixtures("both")
@pytest.mark.parametrize("commit", [True, False])
def test_audits_and_checkpoints_see_a_bulk_at_every_stage(commit):
    bank, changes = new_bank(), []
    for _ in stages(bank, entry([(1, 2, 30), (2, 21, 10), (2, 11, 20)]), commit):
        bank.update({cluster: copy_of(machine) for cluster, machine in bank.items()})
        reports = {cluster: audit.report(machine.state, cluster, 1) for cluster, machine in bank.items()}
        assert audit.total(reports.values())[0] == 3_000
        counted = []
        for cluster, machine in bank.items():
            rows, _ = audit.AccountCut(machine.state).rows(0, 100)
            counted += audit.audited_accounts(rows, reports[cluster], audit.commits(reports.values()))
        changes.append([row for row in counted if row[1:] != (100, 0)])
    # Account 2 gets a new version although its balance is as before.
    decided = [(1, 70, 1), (2, 100, 1), (11, 120, 1), (21, 110, 1)] if commit else []
    assert changes == [[]] * 3 + [decided] * 3
    assert not any(
        machine.state.cross.locks or any(machine.state.accounts.is_held) for machine in bank.values()
    )


@pytest.mark.usefixtures("both")
def test_a_prepared_bulk_is_one_row_and_yet_locks_its_accounts():
    original = make_machine()
    apply(original, entry([(1, 2, 30), (2, 11, 5)]))
    assert [row.table for row in rows_of(original.state) if row.table in ("prepared", "undo")] == ["prepared"]
    for machine in (copy_of(original), original):
        assert machine.state.cross.undo == {1: -30, 2: 25}
        assert apply_single_entry(machine, transact(1, pay(3, 2, 1))).refused == [(1, Refusal.LOCKED)]
        assert list(apply_single_entry(machine, entry([(3, 1, 1), (4, 5, 1)], 2)).outcomes[0].statuses) == [
            NOT_RUN,
            0,
        ]
        assert apply(machine, MovePrepare(b"p", 0, 2, (1, 2, 3)))[0].answer.taken == (3,)


def test_a_commit_is_reported_after_its_session_is_evicted():
    bank = new_bank()
    run = stages(bank, entry([(1, 11, 5), (2, 12, 1_000)]))
    next(run)
    apply(bank[1], EvictSessions([ALICE]))
    _vote, decision, _ack = run
    (answer,) = [each for each in decision if isinstance(each, Applied)]
    assert answer.refused == []
    assert list(answer.outcomes[0].unpacked().statuses) == [Status.COMMITTED, Status.INSUFFICIENT_FUNDS]


def test_a_bulk_runs_without_numpy():
    program = """
import sys
sys.modules["numpy"] = None
from consensus.protocol.messages.bulk import PackedBulk
from tests.core.bank.batches import *
machine = make_machine()
apply(machine, PackedBulk(ALICE, 0, 0, 1).with_transfers([1, 2] * 30, [2, 11] * 30, [1, 4] * 30, home))
print(balances(machine)[:2])
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "[70, 10]\n"


def test_memory_follows_the_accounts_that_a_cluster_owns(monkeypatch):
    monkeypatch.setattr(bulk, "ARRAYS_MIN", 0)
    machine = Machine(BankState.genesis(10**7, 1, 3, 100), 1)
    accounts = machine.state.accounts
    apply(machine, OpenSession(ALICE), entry([(1, 2, 5)]))
    accounts.remove(2)
    accounts.add(10**7, 50, 7, 1)
    request = PackedBulk(ALICE, 0, 1, 1).with_transfers([1, 3], [10**7, 2], [5, 5], lambda _: 1)
    outcome = apply_single_entry(machine, request).outcomes[0].unpacked()
    assert (list(outcome.statuses), outcome.states) == ([0, NOT_RUN], (2, 90, 8, 55))
    assert (len(accounts.balances), accounts.place_table) == (3, (0, None))


@pytest.mark.parametrize("width", [1, 2, 4, 8])
def test_a_column_is_little_endian_in_the_smallest_width(width):
    values = [-(2 ** (8 * width - 1)), 2 ** (8 * width - 1) - 1]
    data = b"".join(value.to_bytes(width, "little", signed=True) for value in values) + bytes([width])
    assert packed.pack(values) == packed_arrays.pack(np.array(values)) == data
    assert list(packed.unpack(data)) == packed_arrays.unpack(data).tolist() == values


def test_pairs_read_like_a_tuple_but_do_not_decode_as_one():
    flat = (1, -5, 300, 6, 7, 2**40)
    pairs = packed.Pairs.of(flat)
    indexes = [
        *range(-6, 6),
        slice(2, 4),
        *(slice(start, stop, 2) for start in range(4) for stop in (None, 3, 99)),
    ]
    assert [pairs[index] for index in indexes] == [flat[index] for index in indexes]
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(msgspec.msgpack.encode(pairs), type=tuple[int, ...])


@pytest.mark.parametrize(
    ("transfers", "statuses"),
    [
        ([(99, 1, 1), (1, 99, 1), (1, 2, 1)], [Status.UNKNOWN_ACCOUNT, Status.UNKNOWN_ACCOUNT, 0]),
        ([(11, 21, 1), (12, 11, 1)], [NOT_RUN, NOT_RUN]),
    ],
    ids=["an unknown account on either side", "no account of this cluster"],
)
def test_a_transfer_that_cannot_run_here_says_whether_it_can_elsewhere(both, transfers, statuses):
    (outcome,) = apply_single_entry(make_machine(), entry(transfers)).outcomes
    assert list(outcome.statuses) == statuses


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_a_checkpoint_restores_the_same_hash_also_when_all_accounts_are_gone(obstacle):
    cluster, entries = OBSTACLES[obstacle]
    apply(machine := make_machine(cluster), *entries)
    assert copy_of(machine).state.digest() == machine.state.digest()

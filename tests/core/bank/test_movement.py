"""The log entries that migrate a batch of accounts from a source cluster (1) to a destination (2).

The source prepares the batch, and the destination reserves it and installs its data. The source then *flips*
the batch (gives up ownership), the destination activates it, and the source finishes it.

Cluster 1 starts with accounts 1 to 10, cluster 2 with 11 to 20, and cluster 3 with 21 to 30.
``MoveReserve``, ``MoveActivate`` and ``MoveDrop`` take (source, batch number, the source's finished_below).
"""

from collections.abc import Iterable

import pytest

from consensus.core.bank import machine as machine_module
from consensus.core.bank import migration_rules
from consensus.core.bank.audit import (
    AccountCut,
    AuditReport,
    accounts_in_flight,
    audited_accounts,
    commits,
    report,
    total,
)
from consensus.core.bank.machine import Machine
from consensus.core.bank.migration_rules import (
    BatchEnded,
    BatchProgress,
    BatchStarted,
    accounts_to_send,
    session_chunks,
)
from consensus.core.bank.migration_state import PARTS_KEPT, PartAnswer, Phase
from consensus.core.bank.state import BankState, all_rows
from consensus.core.bank.twophase import (
    Applied,
    CrossPrepared,
    Decided,
    PartDecided,
    PartPrepared,
    prepare_rows_by_participant,
)
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.messages.entries import (
    Abort,
    CrossItem,
    Decide,
    DecideRow,
    Entry,
    EvictSessions,
    Finish,
    MoveActivate,
    MoveDrop,
    MoveFinish,
    MoveFlip,
    MoveInstall,
    MoveInstallOpen,
    MoveInstallUsed,
    MovePrepare,
    MoveReserve,
    MoveRollback,
    OpenSession,
    PartDecide,
    PartPrepare,
    Resolve,
)
from consensus.protocol.messages.migration import MovedSession, Step
from consensus.protocol.messages.txn import MOVED, DecisionRow, PrepareRow, TxRow
from consensus.protocol.types import TxId
from tests.core.bank.batches import (
    ALICE,
    BALANCE,
    BOB,
    NOBODY,
    apply,
    apply_single_entry,
    copy_of,
    cross_prepare_entry,
    make_machine,
    pay,
    rows_of,
    run_transaction,
    transact,
)

PLAN_ID = b"p" * 16
CHUNK_BYTES = 1 << 14


def prepare_entry(accounts: Iterable[int], part: int = 0, destination: int = 2) -> MovePrepare:
    return MovePrepare(PLAN_ID, part, destination, tuple(accounts))


def install_entry(source: Machine, number: int = 1) -> MoveInstall:
    chunks = list(session_chunks(source.state, number, CHUNK_BYTES, 0))
    accounts = accounts_to_send(source.state, number)
    return MoveInstall(source.own, number, accounts, [session for chunk in chunks for session in chunk])


def assert_has_no_effect(machine: Machine, entry: Entry) -> None:
    """Apply the entry to a copy of the machine, and check that only the slot changes."""
    digest_before = machine.state.digest()
    copy = copy_of(machine)
    apply(copy, entry)
    copy.state.slot = machine.state.slot
    assert copy.state.digest() == digest_before, entry


def migrate(source: Machine, destination: Machine, accounts: Iterable[int], part: int = 0) -> int:
    """Run a complete migration, and return the batch's number."""
    (batch,) = apply(source, prepare_entry(accounts, part, destination.own))
    assert isinstance(batch, BatchStarted)
    number = batch.answer.number
    apply(destination, MoveReserve(source.own, number, source.state.moves.finished_below))
    apply(destination, install_entry(source, number))
    apply(source, MoveFlip(number))
    apply(destination, MoveActivate(source.own, number, source.state.moves.finished_below))
    apply(source, MoveFinish([number]))
    return number


def source_and_destination() -> tuple[Machine, Machine]:
    return make_machine(1), make_machine(2)


# --- the life cycle of a batch -----------------------------------------------------------


def test_a_batch_includes_only_owned_accounts_that_are_not_locked_or_migrating() -> None:
    source = make_machine(1)
    apply(source, cross_prepare_entry(0, pay(3, 13, 5)))
    (first_batch,) = apply(source, prepare_entry([5, 3, 4, 99, 5]))  # 3 is locked, and 99 is not owned
    assert first_batch == BatchStarted(PLAN_ID, 0, PartAnswer(1, (4, 5), Phase.MIGRATING))
    (second_batch,) = apply(source, prepare_entry([4, 6], part=1))  # 4 is in the first batch
    assert second_batch == BatchStarted(PLAN_ID, 1, PartAnswer(2, (6,), Phase.MIGRATING))
    (empty_batch,) = apply(source, prepare_entry([4], part=2))
    assert empty_batch == BatchStarted(PLAN_ID, 2, PartAnswer(3, ()))
    assert source.state.moves.batches.keys() == {1, 2}
    (batch_to_self,) = apply(source, prepare_entry([7], part=3, destination=1))
    assert isinstance(batch_to_self, BatchStarted) and batch_to_self.answer.taken == ()


def test_repeating_a_part_of_a_plan_returns_the_existing_batch() -> None:
    source, destination = source_and_destination()
    (first_answer,) = apply(source, prepare_entry([1, 2]))
    (repeat_answer,) = apply(source, prepare_entry([7, 8]))
    assert repeat_answer == first_answer and source.state.moves.migrating == {1: 1, 2: 1}
    apply(destination, MoveReserve(1, 1, 1), install_entry(source))
    apply(source, MoveFlip(1), MoveFinish([1]))
    (late_answer,) = apply(source, prepare_entry([1, 2]))
    flipped_batch = BatchStarted(PLAN_ID, 0, PartAnswer(1, (1, 2), Phase.FLIPPED))
    assert late_answer == flipped_batch and not source.state.moves.migrating


def test_plan_parts_beyond_the_limit_are_forgotten_in_batch_number_order() -> None:
    source = make_machine(1)
    apply(source, *[prepare_entry([], part=part) for part in reversed(range(PARTS_KEPT))])
    copy = copy_of(source)
    for machine in (source, copy):
        apply(machine, prepare_entry([], part=PARTS_KEPT))
        assert (PLAN_ID, PARTS_KEPT - 1) not in machine.state.moves.parts, "the oldest part is forgotten"
        assert (PLAN_ID, 0) in machine.state.moves.parts
    assert source.state.digest() == copy.state.digest()


def test_taken_accounts_refuse_transactions() -> None:
    source = make_machine(1)
    apply(source, prepare_entry([1, 2]))
    for legs in (pay(1, 3, 5), pay(3, 1, 5), (3, -5, 4, 3, 2, 2)):
        assert apply_single_entry(source, transact(0, legs)).refused == [(0, Refusal.MIGRATING)]
    cross_result = apply_single_entry(source, cross_prepare_entry(0, pay(1, 11, 5)))
    assert cross_result.refused == [(0, Refusal.MIGRATING)]
    assert not source.state.sessions[ALICE].outcomes
    run_transaction(source, 0, pay(3, 4, 5))  # accounts that were not taken into the batch still work


def test_migrated_accounts_keep_balance_and_version_and_get_a_new_epoch() -> None:
    source, destination = source_and_destination()
    run_transaction(source, 0, pay(1, 2, 30))
    run_transaction(source, 1, pay(1, 2, 5))
    apply(source, prepare_entry([1, 2]))
    assert apply(destination, MoveReserve(1, 1, 1)) == [BatchProgress(1, 1, Step.RESERVED, ())]
    assert apply(destination, install_entry(source)) == [BatchProgress(1, 1, Step.INSTALLED, ())]
    assert 1 in source.state.accounts and 1 not in destination.state.accounts
    assert apply(source, MoveFlip(1)) == [BatchEnded(1, Phase.FLIPPED, (1, 2))]
    assert 1 not in source.state.accounts and 1 not in destination.state.accounts
    assert apply(destination, MoveActivate(1, 1, 1)) == [BatchProgress(1, 1, Step.ACTIVE, (1, 2))]
    moved_accounts = [destination.state.accounts[account] for account in (1, 2)]
    assert [(a.balance, a.version, a.epoch) for a in moved_accounts] == [(65, 2, 1), (135, 2, 1)]
    assert (source.state.epoch, destination.state.epoch) == (1, 1)
    assert apply_single_entry(source, transact(2, pay(1, 3, 1))).refused == [(2, Refusal.WRONG_OWNER)]
    assert run_transaction(destination, 2, pay(1, 2, 1)).states == (3, 64, 3, 136)  # (version, balance) pairs


@pytest.mark.parametrize("moves_per_checkpoint", [1, 2, 3])
def test_checkpoints_and_the_hash_follow_a_forward_that_comes_and_goes(moves_per_checkpoint: int) -> None:
    machines = source_and_destination()
    state = machines[0].state
    stored = {(row.table, row.key): row for row in all_rows(state.capture(everything=True))}
    for number in range(6):
        migrate(machines[number % 2], machines[1 - number % 2], [1], part=number)
        if (number + 1) % moves_per_checkpoint == 0:
            stored |= {(row.table, row.key): row for row in all_rows(state.capture(everything=False))}
            restored = BankState.restore(row for row in stored.values() if row.values is not None)
            assert (restored.digest(), restored.moves.forwards) == (state.digest(), state.moves.forwards)


def test_an_account_goes_and_comes_back() -> None:
    source, destination = source_and_destination()
    migrate(source, destination, [1])
    assert source.state.moves.forwards[1].cluster == 2
    migrate(destination, source, [1])
    assert 1 not in source.state.moves.forwards, "an account that has returned needs no forwarding entry"
    assert destination.state.moves.forwards[1].cluster == 1
    assert (source.state.accounts[1].epoch, source.state.epoch) == (2, 2)


def test_a_rolled_back_batch_stays_at_the_source() -> None:
    source, destination = source_and_destination()
    apply(source, prepare_entry([1]))
    apply(destination, MoveReserve(1, 1, 1), install_entry(source))
    assert apply(source, MoveRollback(1)) == [BatchEnded(1, Phase.ROLLED_BACK, (1,))]
    assert apply(destination, MoveDrop(1, 1, 1)) == [BatchProgress(1, 1, Step.DROPPED, ())]
    run_transaction(source, 0, pay(1, 2, 5))
    assert 1 not in destination.state.accounts
    for machine in (source, destination):
        machine.state.digest()
    assert_has_no_effect(source, MoveFlip(1))
    for late_entry in (MoveReserve(1, 1, 1), MoveActivate(1, 1, 1)):
        assert apply(destination, late_entry) == [BatchProgress(1, 1, Step.DROPPED, ())]
    apply(source, MoveFinish([1]))
    assert not source.state.moves.batches and source.state.moves.finished_below == 2


def test_a_rollback_after_the_flip_is_ignored() -> None:
    source = make_machine(1)
    apply(source, prepare_entry([1]))
    apply(source, MoveFlip(1))
    assert apply(source, MoveRollback(1)) == []
    assert 1 not in source.state.accounts


def test_a_batch_dropped_before_its_reserve_stays_dropped() -> None:
    source, destination = source_and_destination()
    apply(source, prepare_entry([1]))
    install = install_entry(source)
    apply(destination, MoveDrop(1, 1, 1))
    assert apply(destination, MoveReserve(1, 1, 1), install) == [BatchProgress(1, 1, Step.DROPPED, ())] * 2


def test_nothing_is_installed_without_a_reserve() -> None:
    source, destination = source_and_destination()
    apply(source, prepare_entry([1]))
    assert apply(destination, install_entry(source)) == [BatchProgress(1, 1, Step.UNKNOWN, ())]
    assert apply(destination, MoveActivate(1, 1, 1)) == [BatchProgress(1, 1, Step.UNKNOWN, ())]
    assert 1 not in destination.state.accounts


def test_late_duplicates_for_a_finished_batch_have_no_effect() -> None:
    source, destination = source_and_destination()
    apply(source, prepare_entry([1]))
    install = install_entry(source)
    apply(destination, MoveReserve(1, 1, 1), install)
    apply(source, MoveFlip(1))
    apply(destination, MoveActivate(1, 1, 1))
    apply(source, MoveFinish([1]))
    migrate(source, destination, [2], part=1)
    assert destination.state.moves.incoming.keys() == {(1, 2)}, "the first batch is forgotten"
    for entry in (MoveReserve(1, 1, 1), install, MoveActivate(1, 1, 1), MoveDrop(1, 1, 1)):
        assert_has_no_effect(destination, entry)


def test_repeated_entries_have_no_effect() -> None:
    source, destination = source_and_destination()
    run_transaction(source, 0, pay(1, 2, 30))
    prepare = prepare_entry([1, 2])
    steps: list[tuple[Machine, Entry]] = [(source, prepare), (destination, MoveReserve(1, 1, 1))]
    for machine, entry in steps:
        apply(machine, entry)
        assert_has_no_effect(machine, entry)
    steps = [
        (destination, install_entry(source)),
        (source, MoveFlip(1)),
        (destination, MoveActivate(1, 1, 1)),
        (source, MoveFinish([1])),
    ]
    for machine, entry in steps:
        apply(machine, entry)
        assert_has_no_effect(machine, entry)
        assert copy_of(machine).state.digest() == machine.state.digest()


# --- outcomes move with the payer (the first debited account) --------------------------------


def test_a_retry_finds_its_outcome_at_the_new_owner() -> None:
    source = make_machine(1)
    destination = make_machine(2, sessions=(BOB,))
    commit_outcome = run_transaction(source, 0, pay(1, 2, 30))
    abort_outcome = run_transaction(source, 1, pay(1, 2, 3_000))
    other_payers_outcome = run_transaction(source, 2, pay(3, 1, 7))
    migrate(source, destination, [1])
    apply(destination, OpenSession(ALICE))
    for number, outcome in ((0, commit_outcome), (1, abort_outcome)):
        answer = apply_single_entry(destination, transact(number, pay(1, 11, 30)))
        assert (answer.numbers, answer.outcomes) == ([number], [outcome])
    assert destination.state.accounts[1].balance == BALANCE - 30 + 7
    assert 2 not in destination.state.sessions[ALICE].outcomes, "its payer, account 3, did not move"
    assert source.state.sessions[ALICE].outcomes[2] == other_payers_outcome


@pytest.mark.parametrize("sort_direction", [1, -1])
def test_restored_replicas_evict_the_same_idle_session_in_any_row_order(
    monkeypatch: pytest.MonkeyPatch, sort_direction: int
) -> None:
    """A checkpoint lists sessions by id, and a state transfer by last use. Eviction must be the same."""
    for module in (machine_module, migration_rules):
        monkeypatch.setattr(module, "SESSIONS_MAX", 3)
    session_ids = [bytes([byte]) * 16 for byte in (9, 5, 7)]
    source = make_machine(1)
    payment_outcome = run_transaction(source, 0, pay(1, 2, 30))
    destination = make_machine(2, sessions=())
    apply(destination, OpenSession(session_ids[0]))
    apply(destination, OpenSession(session_ids[1]), OpenSession(session_ids[2]))
    apply(destination, transact(0, pay(11, 12, 1), session=session_ids[0]))
    rows = sorted(rows_of(destination.state), key=lambda row: str(row.key))[::sort_direction]
    restored = Machine(BankState.restore(rows), 2)
    apply(source, prepare_entry([1]))
    for machine in (destination, restored):
        apply(machine, MoveReserve(1, 1, 0))
        apply(machine, install_entry(source))
    assert destination.state.digest() == restored.state.digest()
    # Two sessions had been idle for equally long, and the one with the lower id was evicted.
    assert set(destination.state.sessions) == {session_ids[0], session_ids[2], ALICE}
    assert destination.state.sessions[ALICE].outcomes == {0: payment_outcome}


def evict_session_then_migrate(entry_type: type[MoveInstall]) -> tuple[Machine, Outcome]:
    """Run ALICE's transaction 5 at the destination, evict her session there, and migrate account 1 in.

    Returns the destination, and the outcome of her transaction 0, which arrived with the account.
    """
    source, destination = source_and_destination()
    moved_outcome = run_transaction(source, 0, pay(1, 2, 30))
    run_transaction(destination, 5, pay(11, 12, 1))
    apply(destination, EvictSessions([ALICE]))
    apply(source, prepare_entry([1]))
    apply(destination, MoveReserve(1, 1, 0))
    entry = install_entry(source)
    apply(destination, entry_type(entry.source, entry.number, entry.accounts, entry.sessions))
    apply(source, MoveFlip(1))
    apply(destination, MoveActivate(1, 1, 0))
    return destination, moved_outcome


def test_an_evicted_session_that_migrates_back_runs_nothing_until_it_is_opened() -> None:
    """Otherwise a late duplicate of transaction 5 would run again (simulator seeds 1357 and 1412)."""
    destination, moved_outcome = evict_session_then_migrate(MoveInstall)
    restored = Machine(BankState.restore(rows_of(destination.state)), 2)
    for machine in (destination, restored):
        retry_result = apply_single_entry(machine, transact(5, pay(11, 12, 1)))
        assert (retry_result.outcomes, retry_result.refused) == ([], [(5, Refusal.SESSION_EXPIRED)])
        assert apply_single_entry(machine, transact(0, pay(1, 2, 30))).outcomes == [moved_outcome]
        for abort_entry in (Resolve(ALICE, [5, 0], (11, 1)), Abort(ALICE, 5, Status.LOCK_TIMEOUT, payer=11)):
            assert (5, Refusal.SESSION_EXPIRED) in apply_single_entry(machine, abort_entry).refused
        assert apply_single_entry(machine, cross_prepare_entry(5, pay(11, 21, 1))).refused == [
            (5, Refusal.SESSION_EXPIRED)
        ]
        assert machine.state.accounts[11].balance == BALANCE - 1
    assert destination.state.digest() == restored.state.digest()


def test_a_client_can_open_its_migrated_session() -> None:
    destination, moved_outcome = evict_session_then_migrate(MoveInstall)
    (result,) = apply(destination, OpenSession(ALICE))
    assert isinstance(result, Applied) and result.opened
    assert destination.state.sessions[ALICE].outcomes == {0: moved_outcome}
    assert run_transaction(destination, 6, pay(11, 12, 1)).status == Status.COMMITTED
    restored = Machine(BankState.restore(rows_of(destination.state)), 2)
    assert restored.state.sessions[ALICE].opened


def test_the_install_entry_of_older_releases_still_opens_sessions() -> None:
    destination, _ = evict_session_then_migrate(MoveInstallOpen)
    assert destination.state.sessions[ALICE].opened


def test_settled_numbers_stay_settled_after_a_migration() -> None:
    """A client settles the numbers below ``settled_below`` by confirming that it has their outcomes."""
    source = make_machine(1)
    destination = make_machine(2, sessions=())
    for number in range(4):
        run_transaction(source, number, pay(1, 2, 1))
    source.state.sessions[ALICE].settle(3)
    source.state.touch_session(ALICE)
    migrate(source, destination, [1])
    session = destination.state.sessions[ALICE]
    assert (session.settled_below, session.outcomes.keys()) == (3, {3})
    assert apply_single_entry(destination, transact(2, pay(1, 11, 1))).refused == [
        (2, Refusal.SESSION_EXPIRED)
    ]


def test_a_transaction_settled_at_the_old_owner_does_not_run_at_the_new_owner() -> None:
    """A duplicate that was first sent to the new owner arrives late (simulator seed 1000)."""
    source, destination = source_and_destination()
    run_transaction(source, 0, pay(1, 2, 30))
    apply(source, transact(1, pay(3, 2, 1), below=1))
    migrate(source, destination, [1])
    assert destination.state.sessions[ALICE].opened
    late_result = apply_single_entry(destination, transact(0, pay(1, 11, 30)))
    assert (late_result.outcomes, late_result.refused) == ([], [(0, Refusal.SESSION_EXPIRED)])


def test_settled_below_follows_migrations_but_evicts_no_session(monkeypatch: pytest.MonkeyPatch) -> None:
    first, second, third = make_machine(1), make_machine(2, sessions=(BOB,)), make_machine(3)
    run_transaction(first, 0, pay(1, 2, 30))
    apply(first, transact(1, pay(3, 2, 1), below=1))
    full_destination = copy_of(second)
    migrate(copy_of(first), second, [1])
    moved_session = second.state.sessions[ALICE]
    assert (moved_session.settled_below, moved_session.outcomes, moved_session.opened) == (1, {}, False)
    migrate(second, third, [1])
    assert third.state.sessions[ALICE].settled_below == 1
    monkeypatch.setattr(migration_rules, "SESSIONS_MAX", 1)
    migrate(first, full_destination, [1])
    assert list(full_destination.state.sessions) == [BOB]


def test_only_sessions_used_since_the_given_slot_are_sent() -> None:
    source = make_machine(1, sessions=(ALICE, BOB))
    for session in (ALICE, BOB):
        apply(source, transact(0, pay(3, 2, 1), session=session))
        apply(source, transact(1, pay(3, 2, 1), session=session, below=1))
    apply(source, prepare_entry([1]))
    chunks = list(session_chunks(source.state, 1, CHUNK_BYTES, 0))
    assert [sent_session.id for chunk in chunks for sent_session in chunk] == [ALICE, BOB]
    since_slot = source.state.sessions[BOB].used_slot
    (recent_chunk,) = list(session_chunks(source.state, 1, CHUNK_BYTES, since_slot))
    assert [sent_session.id for sent_session in recent_chunk] == [BOB]
    assert len(list(session_chunks(source.state, 1, 1, 0))) == 2, (
        "with a limit of 1 byte, each session gets a chunk"
    )


def arrive(machine: Machine, kind: type[MoveInstall], *sessions: bytes) -> None:
    """These sessions come from cluster 1, with a higher ``settled_below`` and no outcomes."""
    moved = [MovedSession(session, 5, migration_rules.NO_OUTCOMES) for session in sessions]
    apply(machine, MoveReserve(1, 1, 0), kind(1, 1, [], moved))


def eviction_order(machine: Machine) -> list[bytes]:
    order = []
    while machine.state.sessions:
        order.append(machine.state.longest_idle())
        apply(machine, EvictSessions(order[-1:]))
    return order


@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize(
    ("kind", "order", "level"), [(MoveInstall, b"xzaby", 7), (MoveInstallUsed, b"baxyz", 0)]
)
def test_sessions_without_outcomes_arrive_as_old_unless_the_entry_is_an_earlier_releases(
    kind: type[MoveInstall], order: bytes, level: int, is_restored: bool
) -> None:
    machine = make_machine(2, sessions=(ALICE, BOB))
    arrive(machine, kind, b"z" * 16, b"y" * 16, ALICE, b"x" * 16)
    machine = Machine(BankState.restore(rows_of(machine.state)), 2) if is_restored else machine
    assert not machine.state.sessions[b"x" * 16].opened and machine.state.level == level
    apply(machine, OpenSession(b"y" * 16))
    assert bytes(session[0] for session in eviction_order(machine)) == order


def test_a_settled_below_that_has_arrived_since_the_given_slot_is_sent_on() -> None:
    machine = make_machine(2, sessions=(ALICE, BOB))
    since_slot = machine.state.slot + 1
    arrive(machine, MoveInstall, ALICE)
    apply(machine, prepare_entry([11], destination=3))
    ((sent,),) = session_chunks(machine.state, 1, CHUNK_BYTES, since_slot)
    assert (sent.id, sent.settled_below) == (ALICE, 5)


def test_an_outcome_known_at_the_destination_is_never_replaced() -> None:
    source, destination = source_and_destination()
    run_transaction(source, 0, pay(1, 2, 1))
    destination_outcome = run_transaction(destination, 0, pay(11, 12, 1))
    migrate(source, destination, [1])
    assert destination.state.sessions[ALICE].outcomes[0] == destination_outcome


def test_outcomes_are_installed_in_chunks_before_the_accounts() -> None:
    source = make_machine(1)
    destination = make_machine(2, sessions=())
    for number in range(20):
        run_transaction(source, number, pay(1, 2, 1))
    apply(source, prepare_entry([1]))
    chunks = list(session_chunks(source.state, 1, bytes_max=300, since=0))
    assert len(chunks) > 3
    apply(destination, MoveReserve(1, 1, 1))
    for chunk in chunks:
        assert apply(destination, MoveInstall(1, 1, [], chunk)) == [BatchProgress(1, 1, Step.RESERVED, ())]
    last_chunk = MoveInstall(1, 1, accounts_to_send(source.state, 1), [])
    assert apply(destination, last_chunk)[0].step == Step.INSTALLED  # type: ignore[union-attr]
    assert destination.state.sessions[ALICE].outcomes == source.state.sessions[ALICE].outcomes


def test_abort_is_refused_if_the_payer_is_migrating_or_has_migrated() -> None:
    source, destination = source_and_destination()
    apply(source, prepare_entry([1]))
    abort = Abort(ALICE, 0, Status.LOCK_TIMEOUT, payer=1)
    assert apply_single_entry(source, abort).refused == [(0, Refusal.MIGRATING)]
    apply(destination, MoveReserve(1, 1, 1), install_entry(source))
    apply(source, MoveFlip(1))
    assert apply_single_entry(source, abort).refused == [(0, Refusal.WRONG_OWNER)]
    assert apply_single_entry(source, Abort(ALICE, 0, Status.LOCK_TIMEOUT, payer=2)).outcomes[0].payer == 2


def test_the_outcome_of_a_cross_cluster_transaction_migrates_too() -> None:
    source, destination = source_and_destination()
    apply(source, cross_prepare_entry(0, pay(1, 21, 30)))
    apply(source, Decide([DecideRow(ALICE, 0, Status.COMMITTED, (1, 70, 1, 130))]))
    migrate(source, destination, [1])
    assert destination.state.sessions[ALICE].outcomes[0].status == Status.COMMITTED


# --- cross-cluster transactions on migrating accounts --------------------------------------------


def vote_status(machine: Machine, row: PrepareRow) -> int:
    (result,) = apply(machine, PartPrepare(3, 0, [row]))
    assert isinstance(result, PartPrepared)
    return result.votes[0].status


@pytest.mark.parametrize("legs", [(1, -5, 10**9, 5), (10**9, 5, 1, -5)], ids=["payer first", "payer last"])
def test_a_migrating_payer_causes_a_refusal_even_if_the_payee_is_unknown(legs: tuple[int, ...]) -> None:
    """An abort stored now would not migrate with its payer, so the new owner would add a second outcome."""
    source, _ = source_and_destination()
    apply(source, prepare_entry([1]))
    assert apply_single_entry(source, transact(0, legs)).refused == [(0, Refusal.MIGRATING)]
    homes = (1, 2, 1) if legs[0] == 1 else (1, 1, 2)
    legs_with_account_12 = (*legs[:2], 12, 0, *legs[2:]) if legs[0] == 1 else (*legs, 12, 0)
    cross_entry = cross_prepare_entry(
        1, legs_with_account_12, homes=homes
    )  # homes: the cluster of each leg's account
    assert apply_single_entry(source, cross_entry).refused == [(1, Refusal.MIGRATING)]
    assert not source.state.sessions[ALICE].outcomes


def test_a_participant_votes_moved_during_a_migration_and_then_names_the_new_owner() -> None:
    source, destination = source_and_destination()
    row = PrepareRow(NOBODY, 0, attempt_slot=9, began_us=5, legs=(1, 10))
    apply(source, prepare_entry([1]))
    assert vote_status(source, row) == MOVED
    apply(destination, MoveReserve(1, 1, 1), install_entry(source))
    apply(source, MoveFlip(1))
    (result,) = apply(source, PartPrepare(3, 0, [row]))
    assert isinstance(result, PartPrepared)
    assert (result.votes[0].status, result.votes[0].states) == (MOVED, (1, 2, 1))  # account, owner, epoch
    assert not source.state.cross.prepared


def test_an_attempt_is_rolled_back_after_a_moved_vote_and_the_retry_commits() -> None:
    """Account 1 pays 11 and 21. The coordinator does not know that 11 has moved from cluster 2 to 3."""
    coordinator, old_owner, new_owner = make_machine(1), make_machine(2), make_machine(3)
    migrate(old_owner, new_owner, [11])
    tx = TxId(ALICE, 0)
    legs = (1, -30, 11, 10, 21, 20)
    first_try = cross_prepare_entry(0, legs)
    apply(coordinator, first_try)
    row_by_cluster = prepare_rows_by_participant(ALICE, first_try.items[0], 2, 1)
    (old_reply,) = apply(old_owner, PartPrepare(1, 0, [row_by_cluster[2]]))
    assert isinstance(old_reply, PartPrepared) and old_reply.votes[0].status == MOVED
    apply(new_owner, PartPrepare(1, 0, [row_by_cluster[3]]))
    assert tx in new_owner.state.cross.prepared
    answer, decision = apply(coordinator, Decide([DecideRow(ALICE, 0, MOVED)]))
    assert isinstance(answer, Applied) and answer.refused == [(0, Refusal.MIGRATING)]
    assert isinstance(decision, Decided) and not decision.decided[0][1].commit
    assert coordinator.state.accounts[1].balance == BALANCE
    assert not coordinator.state.sessions[ALICE].outcomes, "nothing is stored"

    retry = cross_prepare_entry(0, legs, homes=(1, 3, 3))
    assert apply_single_entry(coordinator, retry).refused == [(0, Refusal.MIGRATING)], (
        "the abort is not finished"
    )
    abort_row = DecisionRow(ALICE, 0, attempt_slot=2, commit=False)
    apply(new_owner, PartDecide(1, 0, [abort_row]))
    apply(old_owner, PartDecide(1, 0, [abort_row]))
    assert new_owner.state.accounts[21].balance == BALANCE
    apply(coordinator, Finish([TxRow(ALICE, 0, 2)]))

    apply(coordinator, retry)
    retry_slot = coordinator.state.slot
    retry_row = prepare_rows_by_participant(ALICE, retry.items[0], retry_slot, 1)[3]
    # Late duplicates of the first attempt's prepare and of its abort must not affect the retry.
    assert apply(new_owner, PartPrepare(1, 0, [row_by_cluster[3]]))[0] == PartPrepared(1, [], [])
    (new_reply,) = apply(new_owner, PartPrepare(1, 0, [retry_row]))
    assert isinstance(new_reply, PartPrepared) and new_reply.votes[0].status == Status.COMMITTED
    assert apply(new_owner, PartDecide(1, 0, [abort_row])) == [PartDecided(1, [], [], [tx])]
    assert tx in new_owner.state.cross.prepared
    apply(coordinator, Decide([DecideRow(ALICE, 0, Status.COMMITTED)]))
    apply(new_owner, PartDecide(1, 0, [DecisionRow(ALICE, 0, retry_slot, True)]))
    assert [new_owner.state.accounts[account].balance for account in (11, 21)] == [110, 120]
    assert coordinator.state.accounts[1].balance == 70


def test_a_decided_attempt_is_forgotten_once_finished_below_passes_its_slot() -> None:
    machine = make_machine(2)
    legs = (11, 10)
    for attempt_slot in (5, 9):
        apply(machine, PartPrepare(1, 0, [PrepareRow(ALICE, 0, attempt_slot, 5, legs)]))
        apply(machine, PartDecide(1, 0, [DecisionRow(ALICE, 0, attempt_slot, False)]))
    apply(machine, PartDecide(1, finished_below=7, rows=[]))
    assert machine.state.cross.is_over(TxId(ALICE, 0), 1, 9), "the attempt in slot 9 is still remembered"
    apply(machine, PartDecide(1, finished_below=10, rows=[]))
    assert not machine.state.cross.finished


def test_attempt_slots_of_different_coordinators_are_not_compared() -> None:
    """Cluster 1 aborted its attempt in slot 120. The payer then moved to cluster 2, whose log is shorter."""
    machine = make_machine(3)
    first_row = PrepareRow(ALICE, 0, 120, 5, (21, 10))
    apply(machine, PartPrepare(1, 0, [first_row]))
    apply(machine, PartDecide(1, 0, [DecisionRow(ALICE, 0, 120, False)]))
    retry_row = PrepareRow(ALICE, 0, 15, 5, (21, 10))
    (reply,) = apply(machine, PartPrepare(2, 0, [retry_row]))
    assert isinstance(reply, PartPrepared) and reply.votes[0].status == Status.COMMITTED
    apply(machine, PartDecide(2, 0, [DecisionRow(ALICE, 0, 15, True)]))
    apply(machine, PartDecide(1, finished_below=500, rows=[]))
    assert apply(machine, PartPrepare(1, 0, [first_row])) == [PartPrepared(1, [], [])]
    assert machine.state.cross.is_over(TxId(ALICE, 0), 2, 15), "cluster 2's attempt is still remembered"
    assert machine.state.accounts[21].balance == BALANCE + 10


# --- audits --------------------------------------------------------------------------------------


def audit_reports(machines: Iterable[Machine], number: int) -> list[AuditReport]:
    return [report(machine.state, machine.own, number) for machine in machines]


def audited_balances(machines: Iterable[Machine]) -> list[tuple[int, int]]:
    """The id and balance of every account, as an audit lists them."""
    reports = audit_reports(machines, 1)
    balances: list[tuple[int, int]] = []
    for machine, own_report in zip(machines, reports, strict=True):
        cut = AccountCut(machine.state)
        rows = audited_accounts(cut.rows(0, 100)[0], own_report, commits(reports))
        balances += [(account, balance) for account, balance, _ in rows]
        arriving_rows = accounts_in_flight(cut.arriving, machine.own, reports)
        balances += [(account, balance) for account, balance, _ in arriving_rows]
    return sorted(balances)


def test_the_audited_total_is_constant_at_every_step_of_a_migration() -> None:
    machines = [make_machine(cluster) for cluster in (1, 2, 3)]
    source, destination, _ = machines
    bank_total = 30 * BALANCE
    expected_balances = [(1, BALANCE - 30), (2, BALANCE + 30), *[(a, BALANCE) for a in range(3, 31)]]
    run_transaction(source, 0, pay(1, 2, 30))
    apply(source, prepare_entry([1, 2]))
    steps: list[tuple[Machine, Entry]] = [
        (destination, MoveReserve(1, 1, 1)),
        (destination, install_entry(source)),
        (source, MoveFlip(1)),
        (destination, MoveActivate(1, 1, 1)),
        (source, MoveFinish([1])),
    ]
    for machine, entry in steps:
        assert total(audit_reports(machines, 1))[0] == bank_total
        apply(machine, entry)
        money, in_flight = total(audit_reports(machines, 1))
        assert (money, in_flight) == (bank_total, 200 if isinstance(entry, MoveFlip) else 0), entry
        assert audited_balances(machines) == expected_balances, entry


@pytest.mark.parametrize("steps_applied", range(4))
def test_an_audit_that_spans_the_flip_counts_the_batch_once(steps_applied: int) -> None:
    """The source reports after its flip. The destination reports before or after any of its three steps."""
    source, destination = source_and_destination()
    apply(source, prepare_entry([1]))
    steps: list[Entry] = [MoveReserve(1, 1, 1), install_entry(source), MoveActivate(1, 1, 1)]
    apply(source, MoveFlip(1))
    source_report = report(source.state, 1, 1)
    for entry in steps[:steps_applied]:
        apply(destination, entry)
    assert total([source_report, report(destination.state, 2, 1)])[0] == 20 * BALANCE


def test_an_account_in_a_prepared_transaction_is_left_out_of_the_batch() -> None:
    source = make_machine(1)
    (_, prepare_result) = apply(source, cross_prepare_entry(0, pay(1, 11, 5)))
    assert isinstance(prepare_result, CrossPrepared)
    (batch,) = apply(source, prepare_entry([1]))
    assert isinstance(batch, BatchStarted) and batch.answer.taken == ()


def test_a_transaction_with_malformed_homes_is_invalid_rather_than_moved() -> None:
    """The item has two legs, but ``homes`` names the cluster of only one."""
    machine = make_machine(1)
    item = CrossItem(number=0, began_us=5, legs=pay(1, 11, 5), homes=(1,), conditions=())
    entry = cross_prepare_entry(0, pay(1, 11, 5))
    (answer, _, _) = apply(machine, type(entry)(ALICE, 0, [item]))
    assert isinstance(answer, Applied) and answer.outcomes[0].status == Status.INVALID


def test_entries_that_come_too_early_or_too_late_leave_a_batch_alone():
    source, destination = source_and_destination()
    number = migrate(source, destination, [1])
    assert_has_no_effect(source, MoveFlip(number))
    assert_has_no_effect(source, MoveRollback(number))
    assert_has_no_effect(destination, MoveDrop(1, number, number))
    apply(source, prepare_entry([2], part=1))
    assert_has_no_effect(source, MoveFinish([number + 1]))

"""An audit counts the bank's money correctly from a *cut*, a consistent snapshot of all clusters."""

from itertools import permutations

import pytest

from consensus.core.bank.audit import (
    AccountCut,
    AuditReport,
    PreparedPart,
    audited_accounts,
    commits,
    from_document,
    report,
    to_document,
    total,
)
from consensus.core.bank.machine import Machine
from consensus.core.bank.twophase_state import tx_key, tx_of_key
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Decide, DecideRow, Finish, PartDecide, PartPrepare
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxRow
from consensus.protocol.types import TxId
from tests.core.bank.batches import ALICE, apply, cross_prepare_entry, make_machine, pay, transact

TOTAL_MONEY = 3_000
CUT_NUMBER = 1


def steps_of_a_commit() -> list[tuple[int, object]]:
    """The seven steps of one two-phase commit, each as (cluster, log entry).

    Cluster 1 coordinates and pays 40. Cluster 2 receives 25, and cluster 3 receives 15.
    """
    return [
        (1, cross_prepare_entry(0, (1, -30, 2, -10, 11, 25, 21, 15))),  # step 1
        (2, PartPrepare(1, 0, [PrepareRow(ALICE, 0, 2, 5, (11, 25))])),  # step 2
        (3, PartPrepare(1, 0, [PrepareRow(ALICE, 0, 2, 5, (21, 15))])),  # step 3
        (1, Decide([DecideRow(ALICE, 0, Status.COMMITTED)])),  # step 4
        (3, PartDecide(1, 0, [DecisionRow(ALICE, 0, 2, True)])),  # step 5
        (2, PartDecide(1, 0, [DecisionRow(ALICE, 0, 2, True)])),  # step 6
        (1, Finish([TxRow(ALICE, 0, 2)])),  # step 7
    ]


def reports_by_cluster(machines: dict[int, Machine]) -> dict[int, AuditReport]:
    return {cluster: report(machine.state, cluster, CUT_NUMBER) for cluster, machine in machines.items()}


def test_the_total_is_constant_at_every_step_of_a_transaction() -> None:
    machines = {cluster: make_machine(cluster) for cluster in (1, 2, 3)}
    totals: list[tuple[int, int]] = []
    for cluster, entry in steps_of_a_commit():
        apply(machines[cluster], entry)  # type: ignore[arg-type]
        totals.append(total(reports_by_cluster(machines).values()))
    assert [money for money, _ in totals] == [TOTAL_MONEY] * 7
    assert [in_flight for _, in_flight in totals] == [0, 0, 0, 40, 25, 0, 0]


def test_the_total_is_constant_over_every_consistent_cut() -> None:
    """Each cluster may report after a different step, as long as no effect is included without its cause."""
    reports_after_step: list[dict[int, AuditReport]] = []
    machines = {cluster: make_machine(cluster) for cluster in (1, 2, 3)}
    reports_after_step.append(reports_by_cluster(machines))
    for cluster, entry in steps_of_a_commit():
        apply(machines[cluster], entry)  # type: ignore[arg-type]
        reports_after_step.append(reports_by_cluster(machines))
    # A cut consists of the step after which each cluster reports. Step 0 is the initial state.
    consistent_cuts = [
        (c1_step, c2_step, c3_step)
        for c1_step, c2_step, c3_step in permutations([*range(8), *range(8), *range(8)], 3)
        # The participants prepare (steps 2 and 3) after the coordinator (step 1).
        if (c2_step < 2 or c1_step >= 1)
        and (c3_step < 3 or c1_step >= 1)
        # The coordinator commits (step 4) after both participants have prepared.
        and (c1_step < 4 or (c2_step >= 2 and c3_step >= 3))
        # The participants commit (steps 5 and 6) after the coordinator.
        and (c3_step < 5 or c1_step >= 4)
        and (c2_step < 6 or c1_step >= 4)
        # The coordinator finishes (step 7) after both participants have committed.
        and (c1_step < 7 or (c2_step >= 6 and c3_step >= 5))
    ]
    assert len(consistent_cuts) > 100
    for cut in set(consistent_cuts):
        reports = [reports_after_step[step][cluster] for cluster, step in zip((1, 2, 3), cut, strict=True)]
        money, _in_flight = total(reports)
        assert money == TOTAL_MONEY, cut


def test_the_accounts_of_a_cut_add_up_at_every_step_of_a_transaction() -> None:
    machines = {cluster: make_machine(cluster) for cluster in (1, 2, 3)}
    for cluster, entry in steps_of_a_commit():
        apply(machines[cluster], entry)  # type: ignore[arg-type]
        reports = reports_by_cluster(machines)
        committed_txs = commits(reports.values())
        rows = []
        for cluster_id, machine in machines.items():
            page, _ = AccountCut(machine.state).rows(after=0, limit=100)
            rows += audited_accounts(page, reports[cluster_id], committed_txs)
        assert sum(balance for _, balance, _ in rows) == TOTAL_MONEY
        is_decided = bool(committed_txs) or (machines[1].state.accounts[1].version == 1)
        assert {account: (balance, version) for account, balance, version in rows if version} == (
            {1: (70, 1), 2: (90, 1), 11: (125, 1), 21: (115, 1)} if is_decided else {}
        )


def test_accounts_of_a_cut_are_paginated() -> None:
    cut = AccountCut(make_machine().state)
    first_page, after = cut.rows(0, 6)
    second_page, next_after = cut.rows(after or 0, 6)
    assert ([account for account, *_ in first_page], after) == ([1, 2, 3, 4, 5, 6], 6)
    assert ([account for account, *_ in second_page], next_after) == ([7, 8, 9, 10], None)
    assert cut.rows(10, 6) == ([], None)


def test_report_round_trips_through_its_document() -> None:
    machines = {cluster: make_machine(cluster) for cluster in (1, 2, 3)}
    for cluster, entry in steps_of_a_commit()[:4]:
        apply(machines[cluster], entry)  # type: ignore[arg-type]
        for cluster_id, machine in machines.items():
            cluster_report = report(machine.state, cluster_id, CUT_NUMBER)
            assert from_document(to_document(cluster_report)) == cluster_report


def test_missing_money_lowers_the_total() -> None:
    machine = make_machine()
    apply(machine, transact(0, pay(1, 2, 5)))
    assert total([report(machine.state, 1, CUT_NUMBER)]) == (1_000, 0)  # (money, money in flight)
    machine.state.accounts[2].balance -= 1
    assert total([report(machine.state, 1, CUT_NUMBER)]) == (999, 0)


def cut_report(
    cluster: int, balances: int, prepared: list[PreparedPart], committed: list[bytes]
) -> AuditReport:
    return AuditReport(
        CUT_NUMBER,
        cluster,
        slot=9,
        accounts=10,
        balances=balances,
        prepared=prepared,
        committed=committed,
        participants=[[1, 2, 3]] * len(committed),
    )


def test_prepared_money_counts_only_if_its_own_coordinator_committed() -> None:
    tx = tx_key(TxId(ALICE, 4))
    participant = cut_report(2, 1_025, prepared=[PreparedPart(tx, coordinator=1, delta=25)], committed=[])
    assert total([participant, cut_report(1, 975, prepared=[], committed=[tx])]) == (2_000, 25)
    assert total([participant, cut_report(3, 975, prepared=[], committed=[tx])]) == (1_975, 0)


@pytest.mark.parametrize("number", [0, 1, 255, 2**64 - 1])
def test_transaction_id_round_trips_through_its_key(number: int) -> None:
    assert tx_of_key(tx_key(TxId(ALICE, number))) == TxId(ALICE, number)


def test_money_in_flight_between_two_participants_counts_once() -> None:
    """Cluster 1 pays 30 and cluster 2 pays 10, both to cluster 3. Only cluster 1 has applied the commit."""
    tx = tx_key(TxId(ALICE, 4))
    reports = [
        cut_report(1, 970, prepared=[], committed=[tx]),
        cut_report(2, 990, prepared=[PreparedPart(tx, coordinator=1, delta=-10)], committed=[]),
        cut_report(3, 1_040, prepared=[PreparedPart(tx, coordinator=1, delta=40)], committed=[]),
    ]
    assert total(reports) == (TOTAL_MONEY, 40)

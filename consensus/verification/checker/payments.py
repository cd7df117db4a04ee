"""Checks that the answers to payments (transfers through the REST API) agree with the balances.

:mod:`~consensus.verification.checker.version_order` builds a *chain* of the versions of each account. It
finds every *gap* in a chain: a change of the balance that no answer explains.

This module identifies the payment at fault: one that ran twice, was lost, or ran although it was reported as
failed. The payment can be identified because each REST client follows three rules:

* It uses accounts that no other client uses.
* It uses a different amount for each payment.
* It switches to new accounts after a payment with an unknown outcome.
"""

from itertools import combinations
from typing import Final

from consensus.verification.checker.history import FOREVER_NS, READ, TRANSFER, History, Operation
from consensus.verification.checker.verdict import Anomaly
from consensus.verification.checker.version_order import Chain, VersionGap, chains_of

SUSPECTS_MAX: Final = 15
"""How many recent payments are considered as the cause of an unexplained change of a balance.

The limit applies separately to the refused payments and to the others. They are tried alone and combined.
"""


def check(history: History) -> list[Anomaly]:
    """Find payments that ran twice, were lost, or ran although they were reported as failed."""
    rest_payments = [operation for operation in history.operations if operation.invoke.via == "rest"]
    rest_accounts = {account for payment in rest_payments for account in payment.deltas}
    if not rest_accounts:
        return []
    payments_by_account: dict[int, list[Operation]] = {account: [] for account in rest_accounts}
    last_read_by_account: dict[int, Operation] = {}
    for operation in history.operations:
        if operation.invoke.op == TRANSFER:
            for account in rest_accounts & operation.deltas.keys():
                payments_by_account[account].append(operation)
        elif operation.invoke.op == READ:
            last_read_by_account |= dict.fromkeys(
                rest_accounts & operation.reported_accounts.keys(), operation
            )
    anomaly_by_payment_id: dict[str, Anomaly] = {}
    for account, chain in sorted(chains_of(history, rest_accounts).items()):
        for gap in chain.unexplained_gaps:
            for payment in _explaining_payments(gap, account, payments_by_account[account]):
                anomaly_by_payment_id.setdefault(
                    payment.id, _describe_anomaly(payment, gap, payments_by_account[account])
                )
        if account in last_read_by_account:
            for payment in _lost_payments(chain, last_read_by_account[account], payments_by_account[account]):
                text = f"{payment.id} was acknowledged, but its money did not move"
                evidence = (payment.describe(), last_read_by_account[account].describe())
                anomaly_by_payment_id.setdefault(payment.id, Anomaly("payment_lost", text, evidence))
    return list(anomaly_by_payment_id.values())


def _explaining_payments(gap: VersionGap, account: int, payments: list[Operation]) -> tuple[Operation, ...]:
    """Find payments whose amounts add up to the change of the balance across ``gap``.

    Each of them must have run once more than its answer admits. Refused payments are tried first.
    """
    # `gap.source` is the operation whose answer revealed the gap.
    gap_observed_ns = FOREVER_NS if gap.source is None else gap.source.end_ns
    earlier_payments = [payment for payment in payments if payment.invoke.t_ns < gap_observed_ns]
    # If a failed payment's answer lists account versions, the bank itself aborted the payment, so it
    # is not a suspect. The other failed payments count as refused.
    refused_payments = [
        payment for payment in earlier_payments if payment.outcome == "fail" and not payment.reported_accounts
    ]
    ok_or_unknown_payments = [payment for payment in earlier_payments if payment.outcome != "fail"]
    refused_payments = refused_payments[-SUSPECTS_MAX:]
    ok_or_unknown_payments = ok_or_unknown_payments[-SUSPECTS_MAX:]
    missing_version_count = gap.high - gap.low  # each payment creates one version
    for suspects in (refused_payments, ok_or_unknown_payments + refused_payments):
        if missing_version_count > len(suspects):
            continue  # ``combinations`` would first allocate an index for each version
        for subset in combinations(reversed(suspects), missing_version_count):
            if sum(payment.deltas[account] for payment in subset) == gap.change:
                return subset
    return ()


def _describe_anomaly(culprit: Operation, gap: VersionGap, payments: list[Operation]) -> Anomaly:
    evidence = [culprit.describe()] + ([] if gap.source is None else [gap.source.describe()])
    if culprit.outcome != "fail":
        text = f"{culprit.id} was acknowledged at most once, but moved its money twice"
        return Anomaly("paid_twice", text, tuple(evidence))
    successful_retries = [
        payment
        for payment in payments
        if payment.invoke.legs == culprit.invoke.legs and payment.outcome == "ok"
    ]
    if not successful_retries:
        text = f"{culprit.id} was reported as not done, but its money moved"
        return Anomaly("told_aborted", text, tuple(evidence))
    retry = successful_retries[0]
    text = f"{culprit.id} was reported as not done and sent again as {retry.id}; both moved the money"
    return Anomaly("paid_twice", text, (evidence[0], retry.describe()))


def _lost_payments(chain: Chain, last_read: Operation, payments: list[Operation]) -> list[Operation]:
    """Find payments that were acknowledged before the last read but are missing from the balance it saw."""
    read_version, read_begin_ns = last_read.reported_accounts[chain.account].version, last_read.invoke.t_ns
    lost_payments = []
    for payment in payments:
        if payment.outcome == "ok" and payment.end_ns < read_begin_ns:
            written_version = payment.reported_accounts[chain.account].version
            if written_version > read_version or chain.writers[written_version] is not payment:
                lost_payments.append(payment)
        elif (
            payment.outcome == "info"
            and (payment.acknowledged_ns or FOREVER_NS) < read_begin_ns
            and payment in chain.unanswered_transfers
        ):
            # The payment was acknowledged without versions, and no version in the chain is attributed to it.
            lost_payments.append(payment)
    return lost_payments

"""The SmallBank and YCSB-like workloads: the operations that they generate, and how clients run them.

A transaction has *legs* and *conditions*, both flat tuples. The legs are (account, delta) pairs, and the
conditions are (account, kind of condition, value) triples. A *vault* is an account that holds the bank's
own cash.
"""

from collections import Counter
from collections.abc import AsyncIterator
from typing import Any

import pytest

from consensus.benchmark import smallbank, ycsb
from consensus.benchmark.generator import LoadError, Mix
from consensus.benchmark.operations import AccountSnapshot, Operation, branches
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.parameters import PRESETS
from consensus.benchmark.runner import run_bench
from consensus.benchmark.smallbank import SmallBank, cheque
from consensus.benchmark.ycsb import Ycsb
from consensus.client.delivery.routing import Directory
from consensus.core.bank.rules import well_formed
from consensus.protocol.messages.client import Status, Submit
from consensus.protocol.topology_file import generate
from tests.benchmark.test_runner import FakeAdminReplies
from tests.client.fake_node import SECRET, FakeBank, FakeNode, start_fake_bank

# The generators in these tests serve cluster 2, which has accounts 301 to 600. In SmallBank, each customer
# has an odd checking account followed by an even savings account, and the vaults are 598 to 600.
TOPOLOGY = generate(accounts=900)
CHECKING, SAVINGS, VAULT = 301, 302, 600
VAULTS = range(598, 601)
VERSION_EQUALS = 2
"""The kind of condition that requires an account to have a given version."""


def make_smallbank(mix: Mix | None = None, seed: str = "1") -> SmallBank:
    mix = mix or Mix()
    return SmallBank(branches(TOPOLOGY, mix, 1, smallbank.ACCOUNTS_PER_CUSTOMER), 2, mix, seed)


def draw_operations(workload: SmallBank | Ycsb, count: int = 4_000) -> list[Operation]:
    return [workload.operation() for _ in range(count)]


def transaction_of(operation: Operation, *balances: int) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """The legs and conditions that ``operation`` submits if it reads these balances, all at version 7."""
    if operation.decide is None:
        return operation.legs, ()
    return operation.decide([AccountSnapshot(7, balance) for balance in balances])


def test_smallbank_operations_have_their_specified_shares() -> None:
    counts = Counter(operation.kind for operation in draw_operations(make_smallbank(), 20_000))
    assert counts.keys() == smallbank.SHARES.keys()
    for kind, percent in smallbank.SHARES.items():
        assert counts[kind] / 200 == pytest.approx(percent, abs=1.5), kind  # 200 operations are 1 %


def test_same_seed_gives_same_operations() -> None:
    first_run, same_seed_run, other_seed_run = (
        [
            (operation.kind, operation.reads, operation.legs)
            for operation in draw_operations(make_smallbank(seed=seed), 50)
        ]
        for seed in ("1", "1", "2")
    )
    assert first_run == same_seed_run != other_seed_run


def test_transactions_are_well_formed_and_use_only_local_customers_and_vaults() -> None:
    for operation in draw_operations(make_smallbank()):
        if operation.kind == "balance":
            assert operation.reads[1] == operation.reads[0] + 1
            continue
        legs, conditions = transaction_of(operation, 30, 40)
        assert well_formed(legs, conditions), operation.kind
        vaults_used = [account for account in legs[::2] if account in VAULTS]
        needs_vault = operation.kind in ("deposit_checking", "transact_savings", "write_check")
        assert len(vaults_used) == (1 if needs_vault else 0), operation.kind
        assert set(legs[::2]) <= set(range(301, VAULTS.start)) | set(vaults_used)


def test_checking_accounts_are_odd_and_savings_accounts_even() -> None:
    for operation in draw_operations(make_smallbank()):
        if operation.kind in ("deposit_checking", "send_payment"):
            customers = [account for account in operation.legs[::2] if account < VAULTS.start]
            assert all(account % 2 == 1 for account in customers)
        if operation.kind == "transact_savings":
            assert sum(account % 2 == 0 for account in operation.legs[::2] if account < VAULTS.start) == 1


def test_amalgamate_moves_both_balances_to_another_customer() -> None:
    operation = next(
        candidate for candidate in draw_operations(make_smallbank()) if candidate.kind == "amalgamate"
    )
    checking, savings = operation.reads
    legs, conditions = transaction_of(operation, 30, 40)
    assert legs[:4] == (checking, -30, savings, -40)
    receiver, credit = legs[4], legs[5]
    assert receiver not in (checking, savings)
    assert credit == 70
    assert conditions == (checking, VERSION_EQUALS, 7, savings, VERSION_EQUALS, 7)


@pytest.mark.parametrize(
    ("checking_balance", "savings_balance", "expected_legs"),
    [
        (30, 40, (CHECKING, -10, SAVINGS, 0, VAULT, 10)),
        (4, 40, (CHECKING, -4, SAVINGS, -6, VAULT, 10)),
        (0, 10, (CHECKING, 0, SAVINGS, -10, VAULT, 10)),
        (4, 5, (CHECKING, -1, SAVINGS, 0, VAULT, 1)),
        (0, 9, (CHECKING, 0, SAVINGS, -1, VAULT, 1)),
        (0, 0, (CHECKING, -1, SAVINGS, 0, VAULT, 1)),
    ],
)
def test_cheque_draws_on_checking_then_savings(
    checking_balance: int, savings_balance: int, expected_legs: tuple[int, ...]
) -> None:
    """The cheque is for 10. If both accounts together cannot cover it, only a penalty of 1 is charged."""
    legs, conditions = cheque(
        CHECKING, VAULT, 10, [AccountSnapshot(3, checking_balance), AccountSnapshot(5, savings_balance)]
    )
    assert legs == expected_legs
    assert well_formed(legs, conditions)
    assert conditions == (CHECKING, VERSION_EQUALS, 3, SAVINGS, VERSION_EQUALS, 5)


def test_share_of_receivers_in_other_clusters_follows_the_mix() -> None:
    two_customer_legs = [
        transaction_of(operation, 1, 1)[0]
        for operation in draw_operations(make_smallbank(Mix(cross_pct=30)), 20_000)
        if operation.kind in ("amalgamate", "send_payment")
    ]
    # legs[-2] is the receiver's account.
    cross_shard_count = sum(not 301 <= legs[-2] <= 600 for legs in two_customer_legs)
    assert cross_shard_count / len(two_customer_legs) == pytest.approx(0.3, abs=0.03)


@pytest.mark.parametrize("name", list(ycsb.READ_SHARE))
def test_ycsb_workloads_have_their_specified_read_shares(name: str) -> None:
    mix = Mix(distribution="zipf", skewness=ycsb.SKEWNESS)
    workload = Ycsb(name, branches(TOPOLOGY, mix, 1, ycsb.ACCOUNTS_PER_CUSTOMER), 2, mix, "1")
    operations = draw_operations(workload, 10_000)
    count_by_kind = Counter(operation.kind for operation in operations)
    assert count_by_kind["read"] / 10_000 == pytest.approx(ycsb.READ_SHARE[name], abs=0.02)
    write_kinds = {
        "ycsb-a": {"update"},
        "ycsb-b": {"update"},
        "ycsb-c": set(),
        "ycsb-f": {"read_modify_write"},
    }
    assert count_by_kind.keys() - {"read"} == write_kinds[name]
    reads_by_account = Counter(operation.reads[0] for operation in operations if operation.reads)
    _, top_read_count = reads_by_account.most_common(1)[0]
    uniform_read_count = 10_000 / 300 * ycsb.READ_SHARE[name]  # the cluster has 300 accounts
    assert top_read_count > 5 * uniform_read_count, "Zipf's law"
    for operation in operations:
        if operation.kind != "read":
            assert well_formed(*transaction_of(operation, 50))


def test_smallbank_refuses_unsuitable_banks_and_options() -> None:
    with pytest.raises(LoadError, match="cluster 1 has 4 accounts; two customers and a teller need 5"):
        branches(generate(accounts=12), Mix(), 1, smallbank.ACCOUNTS_PER_CUSTOMER)
    with pytest.raises(LoadError, match="cross-shard: needs two clusters"):
        branches(generate(clusters=1), Mix(cross_pct=1), 1, smallbank.ACCOUNTS_PER_CUSTOMER)
    with pytest.raises(LoadError, match="mix: smallbank chooses its own reads"):
        BenchOptions(mix="smallbank", read_pct=5).check()
    for preset in ("smallbank", *ycsb.READ_SHARE):
        BenchOptions(**PRESETS[preset]).check()


@pytest.fixture
async def bank() -> AsyncIterator[FakeBank]:
    """Two fake clusters that also answer the benchmark's final audit."""
    bank = await start_fake_bank(2)
    audit_replies = FakeAdminReplies()
    for node in bank.nodes.values():
        node.script = audit_replies.script
    yield bank
    await bank.stop()


async def test_each_kind_of_operation_is_counted(bank: FakeBank) -> None:
    options = BenchOptions(clients=4, transactions=600, warmup_s=0.0, mix="smallbank", cross_pct=50)
    result = await run_bench(bank.topology, SECRET, options)
    stats_by_kind = result["by_operation"]
    assert stats_by_kind.keys() == smallbank.SHARES.keys()
    assert (
        sum(stats["succeeded"] for stats in stats_by_kind.values())
        == 600
        == result["committed"] + result["reads"]
    )
    assert stats_by_kind["balance"]["succeeded"] == result["reads"]
    assert all(stats["failed"] == 0 and stats["latency_ms"]["p50"] > 0 for stats in stats_by_kind.values())
    assert result["by_kind"]["cross"]["throughput_tps"] > 0


async def test_operation_is_retried_after_a_failed_condition(bank: FakeBank) -> None:
    """The fake leader fails the first two attempts to amalgamate an account, as if it had changed."""
    audit_replies = FakeAdminReplies()
    attempts_by_account: Counter[int] = Counter()

    def script(node: FakeNode, message: Any) -> list[Any] | None:
        if node.leader != node.id or not isinstance(message, Submit):
            return audit_replies.script(node, message)
        answers = []
        for item in message.items:
            # An amalgamation has two conditions of three numbers each.
            should_fail = len(item.conditions) == 6 and attempts_by_account[item.legs[0]] < 2
            attempts_by_account[item.legs[0]] += bool(item.conditions)
            answers.append(node.commit(message, [item.number], Status.CONDITION_FAILED if should_fail else 0))
        return answers

    for node in bank.nodes.values():
        node.script = script
    options = BenchOptions(clients=1, transactions=100, warmup_s=0.0, mix="smallbank", retries=3)
    result = await run_bench(bank.topology, SECRET, options)
    assert result["aborted"] == {}
    assert result["retried"]["condition_failed"] > 10
    assert result["attempts"] == result["transfers"] + result["retried"]["condition_failed"]


async def test_balance_is_read_when_a_customers_accounts_are_in_two_clusters(bank: FakeBank) -> None:
    """A read covers only one cluster, so the client gets both balances by a transaction with zero deltas."""
    audit_replies = FakeAdminReplies()
    submitted_legs: list[tuple[int, ...]] = []

    def script(node: FakeNode, message: Any) -> list[Any] | None:
        if node.leader != node.id or not isinstance(message, Submit):
            return audit_replies.script(node, message)
        submitted_legs.extend(item.legs for item in message.items)
        return None

    for node in bank.nodes.values():
        node.script = script
    # Flat (account, cluster, epoch) triples that move savings accounts from cluster 1 to cluster 2.
    moves = [value for account in range(2, 100, 2) for value in (account, 2, 1)]
    options = BenchOptions(clients=2, transactions=300, warmup_s=0.0, mix="smallbank")
    original_init = Directory.__init__

    def init_with_moves(self: Directory, topology: Any) -> None:
        original_init(self, topology)
        self.update_all(tuple(moves))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Directory, "__init__", init_with_moves)
        result = await run_bench(bank.topology, SECRET, options)
    balance_queries = [legs for legs in submitted_legs if not any(legs[1::2])]
    assert balance_queries and all(
        checking % 2 == 1 and savings == checking + 1 for checking, _, savings, _ in balance_queries
    )
    assert result["by_operation"]["balance"]["succeeded"] > 0
    assert result["refused"] == {}

"""Helpers that build log entries and apply them directly to a cluster's state machine, without Paxos.

The default bank has three clusters of ten accounts each, and every account starts with a balance of 100.
"""

from consensus.core.bank.machine import Machine, Result
from consensus.core.bank.state import BankState, all_rows
from consensus.core.bank.twophase import Applied
from consensus.protocol.messages.client import Outcome
from consensus.protocol.messages.entries import (
    Batch,
    CrossItem,
    CrossPrepare,
    Entry,
    Item,
    OpenSession,
    Transact,
)
from consensus.protocol.messages.rows import Row
from consensus.protocol.types import Ballot, ClusterId, SessionId

BALLOT = Ballot(1, 1)
BALANCE = 100
ACCOUNTS = 10
CLUSTERS = 3
ALICE: SessionId = b"a" * 16
BOB: SessionId = b"b" * 16
NOBODY: SessionId = b"n" * 16  # a session that is not opened by default


def make_machine(cluster: ClusterId = 1, sessions: tuple[SessionId, ...] = (ALICE, BOB)) -> Machine:
    """A new state machine for ``cluster``, which has opened ``sessions`` in slot 1.

    Cluster 1 owns accounts 1–10, cluster 2 owns accounts 11–20, and so on.
    """
    last_account = cluster * ACCOUNTS
    first_account = last_account - ACCOUNTS + 1
    machine = Machine(BankState.genesis(CLUSTERS * ACCOUNTS, first_account, last_account, BALANCE), cluster)
    apply(machine, *map(OpenSession, sessions))
    return machine


def home(account: int) -> ClusterId:
    """The cluster that owns the account initially."""
    return (account - 1) // ACCOUNTS + 1


def apply(machine: Machine, *entries: Entry, ballot: Ballot = BALLOT) -> list[Result]:
    """Apply the entries as the next slot."""
    return machine.apply(machine.state.slot + 1, Batch(ballot, machine.state.slot, list(entries)))


def apply_single_entry(machine: Machine, entry: Entry) -> Applied:
    """Apply one entry, and return the outcomes and refusals of its transactions."""
    result = apply(machine, entry)[0]
    assert isinstance(result, Applied)
    return result


def pay(sender: int, receiver: int, amount: int) -> tuple[int, ...]:
    """The legs of a transfer, as flattened (account, delta) pairs."""
    return (sender, -amount, receiver, amount)


def transact(
    number: int,
    legs: tuple[int, ...],
    conditions: tuple[int, ...] = (),
    session: SessionId = ALICE,
    below: int = 0,
) -> Transact:
    """An entry with one transaction within a cluster. ``below`` is the entry's ``settled_below``."""
    return Transact(session, below, [Item(number, legs, conditions)])


def run_transaction(
    machine: Machine, number: int, legs: tuple[int, ...], conditions: tuple[int, ...] = ()
) -> Outcome:
    """Apply one transaction in Alice's session, and return its outcome."""
    result = apply_single_entry(machine, transact(number, legs, conditions))
    assert result.numbers == [number] and not result.refused, result
    return result.outcomes[0]


def cross_prepare_entry(
    number: int,
    legs: tuple[int, ...],
    conditions: tuple[int, ...] = (),
    session: SessionId = ALICE,
    homes: tuple[ClusterId, ...] | None = None,
) -> CrossPrepare:
    """The coordinator's prepare entry for one cross-cluster transaction.

    ``homes`` gives the cluster of each leg's account. It defaults to the initial owners.
    """
    if homes is None:
        homes = tuple(home(account) for account in legs[::2])
    item = CrossItem(number, began_us=5, legs=legs, homes=homes, conditions=conditions)
    return CrossPrepare(session, settled_below=0, items=[item])


def balances(machine: Machine) -> list[int]:
    return [account.balance for account in machine.state.accounts.values()]


def versions(machine: Machine) -> list[int]:
    return [account.version for account in machine.state.accounts.values()]


def rows_of(state: BankState) -> list[Row]:
    """The whole state as rows, the form in which a checkpoint stores it."""
    return list(all_rows(state.capture(everything=True)))


def copy_of(machine: Machine) -> Machine:
    """A new state machine, restored from the rows of ``machine``."""
    return Machine(BankState.restore(rows_of(machine.state)), machine.own)


def make_replicated_clusters(accounts_per_cluster: int, balance: int) -> dict[ClusterId, list[Machine]]:
    """The state machines of two clusters with two replicas each."""

    def new_replica(cluster: ClusterId) -> Machine:
        last_account = cluster * accounts_per_cluster
        first_account = last_account - accounts_per_cluster + 1
        return Machine(
            BankState.genesis(2 * accounts_per_cluster, first_account, last_account, balance), cluster
        )

    return {cluster: [new_replica(cluster), new_replica(cluster)] for cluster in (1, 2)}


def other_cluster(cluster: ClusterId) -> ClusterId:
    """The other cluster in a bank of two clusters."""
    return 3 - cluster


def apply_to_both(replicas: list[Machine], *entries: Entry) -> list[Result]:
    """Apply the entries to both replicas of a cluster, and assert that the results are equal."""
    first, second = replicas
    slot = first.state.slot + 1
    batch = Batch(Ballot(1, first.own), slot, list(entries))
    results = first.apply(slot, batch)
    assert second.apply(slot, batch) == results
    return results

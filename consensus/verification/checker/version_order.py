"""Checks strict serializability by version order, in time proportional to the history.

Every reply includes account versions, so the order of an account's writers is known and need not be searched
(Adya, Weak Consistency, 1999, section 4.2; Kingsbury and Alvaro, Elle, 2020). The operations on each account
form a chain: the writer of a version precedes its readers, which precede the writer of the next version. Real
time adds a second order. If the two orders together have no cycle, a topological order is a serial execution
that respects real time. Checking the balances along each chain then proves that this execution gives the
recorded answers.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import combinations, islice, pairwise
from typing import Final, NamedTuple

from consensus.verification.checker.graph import Graph
from consensus.verification.checker.history import TRANSFER, History, Operation
from consensus.verification.checker.verdict import Anomaly

SUBSET_MAX: Final = 12
"""Limit for trying subsets of an account's unanswered transfers to explain a gap in its versions.

With more such transfers, the check only requires that there are enough of them to fill the gap.
"""


class VersionGap(NamedTuple):
    """The versions above ``low``, up to and including ``high``, for which no writer is known.

    ``change`` is the balance change across the gap. ``source`` is the operation that revealed ``high``.
    """

    low: int
    high: int
    change: int
    source: Operation | None


class Chain:
    """An account's versions as seen in replies, each with its writer, its readers and its balance."""

    def __init__(self, account: int, version: int, balance: int) -> None:
        self.account = account
        self.first = version
        self.writers: dict[int, Operation] = {}
        self.readers: dict[int, list[Operation]] = {}
        self.balances: dict[int, tuple[int, Operation | None]] = {version: (balance, None)}
        """By version: the balance, and the operation that revealed it (None for the initial balance)."""
        self.unknown: list[Operation] = []
        """Transfers without an answer. :meth:`fill` removes those to which it attributes a version."""
        self.unexplained: list[VersionGap] = []
        self.anomalies: list[Anomaly] = []

    def write(self, operation: Operation, version: int, balance: int) -> None:
        """Record that ``operation`` made ``version``. Its delta gives the balance of the version before."""
        other = self.writers.setdefault(version, operation)
        if other is not operation:
            text = f"two committed transfers made version {version} of account {self.account}"
            self.anomalies.append(Anomaly("lost_update", text, (other.words(), operation.words())))
            return
        self._record_balance(operation, version, balance)
        self._record_balance(operation, version - 1, balance - operation.deltas[self.account])

    def read(self, operation: Operation, version: int, balance: int) -> None:
        self.readers.setdefault(version, []).append(operation)
        self._record_balance(operation, version, balance)

    def _record_balance(self, operation: Operation, version: int, balance: int) -> None:
        if version < self.first or balance < 0:
            text = f"account {self.account} has version {version} with balance {balance}"
            self.anomalies.append(Anomaly("impossible_value", text, (operation.words(),)))
            return
        known, source = self.balances.setdefault(version, (balance, operation))
        if known != balance:
            text = f"version {version} of account {self.account} has balance {known} and balance {balance}"
            description = "the genesis" if source is None else source.words()
            self.anomalies.append(Anomaly("wrong_balance", text, (description, operation.words())))

    def fill(self) -> None:
        """Attribute each version without a writer to an unanswered transfer, or report that none fits."""
        versions = sorted(self.balances)
        for low, high in pairwise(versions):
            if high in self.writers:
                continue
            change, version_count = self.balances[high][0] - self.balances[low][0], high - low
            unanswered = self.unknown
            if version_count == 1:
                fitting = [transfer for transfer in unanswered if transfer.deltas[self.account] == change]
                if len(fitting) == 1:
                    self.writers[high] = fitting[0]
                    unanswered.remove(fitting[0])
                possible = bool(fitting)
            elif len(unanswered) <= SUBSET_MAX:
                matching_subsets = (
                    subset
                    for subset in combinations(unanswered, version_count)
                    if self._total_change(subset) == change
                )
                fitting_sets = list(islice(matching_subsets, 2))
                if len(fitting_sets) == 1:
                    self.unknown = unanswered = [
                        transfer for transfer in unanswered if transfer not in fitting_sets[0]
                    ]
                possible = bool(fitting_sets)
            else:
                possible = len(unanswered) >= version_count
            if not possible:
                text = (
                    f"account {self.account} went from version {low} to {high} with {change:+d}, and no "
                    "committed or unanswered transfer did that"
                )
                source = self.balances[high][1]
                self.unexplained.append(VersionGap(low, high, change, source))
                self.anomalies.append(
                    Anomaly("aborted_read", text, () if source is None else (source.words(),))
                )

    def _total_change(self, operations: tuple[Operation, ...]) -> int:
        return sum(operation.deltas[self.account] for operation in operations)


def chains_of(history: History, accounts: Iterable[int]) -> dict[int, Chain]:
    """Build the chain of each account."""
    chains = {a: Chain(a, history.genesis[a].version, history.genesis[a].balance) for a in accounts}
    for operation in history.operations:
        is_transfer = operation.invoke.op == TRANSFER
        if is_transfer and operation.answer is None:
            for account in operation.deltas.keys() & chains.keys():
                chains[account].unknown.append(operation)
        for account, seen in operation.seen.items():
            if account not in chains:
                continue
            if is_transfer and operation.outcome == "ok":
                chains[account].write(operation, seen.version, seen.balance)
            else:
                chains[account].read(operation, seen.version, seen.balance)
    for chain in chains.values():
        chain.fill()
    return chains


def check(history: History) -> list[Anomaly]:
    """Find anomalies in the chains, and a cycle in version order combined with real time.

    Every reported anomaly is real. If all transfers were answered, no anomaly is missed. Otherwise one may
    be: a version is left without a writer if several unanswered transfers could have written it.
    """
    chains = chains_of(history, history.genesis)
    anomalies = [anomaly for chain in chains.values() for anomaly in chain.anomalies]
    cycle = _graph(history, chains).smallest_cycle()
    if cycle:
        text = f"{len(cycle)} operations form a cycle: each must precede the next"
        lines = tuple(f"{operation.words()}; precedes the next by {why}" for operation, why in cycle)
        anomalies.append(Anomaly("cycle", text, lines))
    return anomalies


def _graph(history: History, chains: dict[int, Chain]) -> Graph[Operation]:
    graph = Graph(history.operations)
    for chain in chains.values():
        previous_end = -1
        why = f"the versions of account {chain.account}"
        for version in sorted(chain.readers.keys() | chain.writers.keys()):
            # The version's writer precedes `begin`, and its readers lie between `begin` and `end`.
            begin, end = graph.helper(why), graph.helper(why)
            graph.edge(begin, end)
            writer = chain.writers.get(version)
            if previous_end >= 0:
                graph.edge(previous_end, begin)
            if writer is not None:
                graph.edge(graph.node(writer), begin)
                if previous_end >= 0:
                    graph.edge(previous_end, graph.node(writer))
            for reader in chain.readers.get(version, ()):
                if reader is not writer:
                    graph.edge(begin, graph.node(reader))
                    graph.edge(graph.node(reader), end)
            previous_end = end
    graph.real_time()
    return graph

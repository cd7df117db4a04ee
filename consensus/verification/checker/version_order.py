"""Checks strict serializability by version order, in time proportional to the length of the history.

Each committed change gives an account its next version number, and every reply includes these versions. So
the order of an account's writers is known, and the checker need not search for it. The method follows Adya
(Weak Consistency, 1999, section 4.2) and Kingsbury and Alvaro (Elle, 2020).

The operations on each account form a *chain*: the writer of a version precedes its readers, and they precede
the writer of the next version. Real time adds a second order. If the two orders together have no cycle, then
any topological order of the operations is a serial execution that respects real time. Checking the balances
along each chain proves that this execution gives the recorded answers.
"""

from collections.abc import Iterable
from itertools import combinations, islice, pairwise
from typing import Final, NamedTuple

from consensus.verification.checker.graph import Graph
from consensus.verification.checker.history import BACKUP, TRANSFER, History, Operation
from consensus.verification.checker.verdict import Anomaly

SUBSET_SEARCH_TRANSFERS_MAX: Final = 12
"""The largest number of unanswered transfers on an account for which the check tries all subsets.

The check looks for a subset that explains a gap in the account's versions. Above this limit, it only requires
at least as many unanswered transfers as there are versions in the gap.
"""


class VersionGap(NamedTuple):
    """The versions above ``low``, up to and including ``high``, for which no writer is known.

    ``change`` is the balance change across the gap. ``source`` is the operation whose reply revealed
    the balance at version ``high``.
    """

    low: int
    high: int
    change: int
    source: Operation | None


class Chain:
    """An account's versions as seen in replies, each with its writer, its readers and its balance."""

    def __init__(self, account: int, version: int, balance: int) -> None:
        self.account = account
        self.initial_version = version
        """The account's version at the start of the history."""
        self.writers: dict[int, Operation] = {}
        self.readers: dict[int, list[Operation]] = {}
        self.balances: dict[int, tuple[int, Operation | None]] = {version: (balance, None)}
        """By version: the balance, and the operation that revealed it (None for the initial balance)."""
        self.unanswered_transfers: list[Operation] = []
        """Transfers without an answer.

        :meth:`attribute_missing_versions` removes those to which it attributes a version.
        """
        self.unexplained_gaps: list[VersionGap] = []
        """The gaps that no unanswered transfer can explain."""
        self.anomalies: list[Anomaly] = []

    def write(self, operation: Operation, version: int, balance: int) -> None:
        """Record that ``operation`` wrote ``version``, which has ``balance``.

        Subtracting the operation's change also reveals the balance of the previous version.
        """
        first_writer = self.writers.setdefault(version, operation)
        if first_writer is not operation:
            text = f"two committed transfers made version {version} of account {self.account}"
            self.anomalies.append(
                Anomaly("lost_update", text, (first_writer.describe(), operation.describe()))
            )
            return
        self.record_balance(operation, version, balance)
        self.record_balance(operation, version - 1, balance - operation.deltas[self.account])

    def read(self, operation: Operation, version: int, balance: int) -> None:
        """Record that ``operation`` saw ``balance`` at ``version``, without changing the account."""
        self.readers.setdefault(version, []).append(operation)
        self.record_balance(operation, version, balance)

    def record_balance(self, operation: Operation, version: int, balance: int) -> None:
        if version < self.initial_version or balance < 0:
            text = f"account {self.account} has version {version} with balance {balance}"
            self.anomalies.append(Anomaly("impossible_value", text, (operation.describe(),)))
            return
        known_balance, source = self.balances.setdefault(version, (balance, operation))
        if known_balance != balance:
            text = (
                f"version {version} of account {self.account} "
                f"has balance {known_balance} and balance {balance}"
            )
            known_from = "the genesis" if source is None else source.describe()
            self.anomalies.append(Anomaly("wrong_balance", text, (known_from, operation.describe())))

    def attribute_missing_versions(self) -> None:
        """Attribute each version without a writer to an unanswered transfer, or report that none fits."""
        versions = sorted(self.balances)
        for low, high in pairwise(versions):
            if high in self.writers:
                continue
            low_balance, _ = self.balances[low]
            high_balance, source = self.balances[high]
            change, version_count = high_balance - low_balance, high - low
            unanswered = self.unanswered_transfers
            if version_count == 1:
                matching_transfers = [
                    transfer for transfer in unanswered if transfer.deltas[self.account] == change
                ]
                if len(matching_transfers) == 1:
                    self.writers[high] = matching_transfers[0]
                    unanswered.remove(matching_transfers[0])
                is_explainable = bool(matching_transfers)
            elif version_count <= len(unanswered) <= SUBSET_SEARCH_TRANSFERS_MAX:
                matching_subsets = (
                    subset
                    for subset in combinations(unanswered, version_count)
                    if self._total_change(subset) == change
                )
                # Two matches are enough to show that the choice is ambiguous.
                first_matches = list(islice(matching_subsets, 2))
                if len(first_matches) == 1:
                    self.unanswered_transfers = [
                        transfer for transfer in unanswered if transfer not in first_matches[0]
                    ]
                is_explainable = bool(first_matches)
            else:
                is_explainable = len(unanswered) >= version_count
            if not is_explainable:
                text = (
                    f"account {self.account} went from version {low} to {high} with {change:+d}, and no "
                    "committed or unanswered transfer did that"
                )
                self.unexplained_gaps.append(VersionGap(low, high, change, source))
                self.anomalies.append(
                    Anomaly("aborted_read", text, () if source is None else (source.describe(),))
                )

    def _total_change(self, operations: tuple[Operation, ...]) -> int:
        return sum(operation.deltas[self.account] for operation in operations)


def chains_of(history: History, accounts: Iterable[int]) -> dict[int, Chain]:
    initial = history.beginnings()  # each account's state at the start of the history
    chains = {
        account: Chain(account, initial[account].version, initial[account].balance) for account in accounts
    }
    for operation in history.operations:
        is_transfer = operation.invoke.op == TRANSFER
        if is_transfer and operation.answer is None:
            for account in operation.deltas.keys() & chains.keys():
                chains[account].unanswered_transfers.append(operation)
        for account, state in operation.reported_accounts.items():
            if account not in chains:
                continue
            if is_transfer and operation.outcome == "ok":
                chains[account].write(operation, state.version, state.balance)
            elif operation.invoke.op == BACKUP:  # a cut does not keep real-time order across accounts
                chains[account].record_balance(operation, state.version, state.balance)
            else:
                chains[account].read(operation, state.version, state.balance)
    for chain in chains.values():
        chain.attribute_missing_versions()
    return chains


def check(history: History) -> list[Anomaly]:
    """Find the anomalies within each chain, and look for a cycle among the chains and the real-time order.

    Every reported anomaly is real. If all transfers were answered, every anomaly is found. Otherwise the
    check may miss some, because it assigns no writer to a version that several unanswered transfers could
    have written.
    """
    chains = chains_of(history, history.beginnings())
    anomalies = [anomaly for chain in chains.values() for anomaly in chain.anomalies]
    cycle = _build_precedence_graph(history, chains).smallest_cycle()
    if cycle:
        text = f"{len(cycle)} operations form a cycle: each must precede the next"
        evidence = tuple(
            f"{operation.describe()}; precedes the next by {reason}" for operation, reason in cycle
        )
        anomalies.append(Anomaly("cycle", text, evidence))
    return anomalies


def _build_precedence_graph(history: History, chains: dict[int, Chain]) -> Graph[Operation]:
    """Build the graph of which operation must precede which, according to the chains and to real time."""
    graph = Graph(history.operations)
    for chain in chains.values():
        previous_end = -1  # -1 until the first version has been added
        reason = f"the versions of account {chain.account}"
        for version in sorted(chain.readers.keys() | chain.writers.keys()):
            # `begin` and `end` are extra nodes that stand for no operation. The version's writer
            # precedes `begin`, and its readers lie between `begin` and `end`.
            begin, end = graph.add_helper_node(reason), graph.add_helper_node(reason)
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
    graph.add_real_time_edges()
    return graph

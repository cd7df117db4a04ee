"""Invariants over all clusters: each transaction ends the same everywhere, and no money is lost or created.

Each cluster's model (``model.Bank``) reports the effects of its log here; replicas are not inspected. The
rules are those of atomic commitment (Gray and Lamport, *Consensus on Transaction Commit*, 2006, 2): no two
clusters decide a transaction differently, and a commit requires that every cluster is prepared.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from consensus.core.bank.audit import AuditReport, total
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, SessionId, TxId


class WholeBankError(AssertionError):
    """Clusters contradict each other."""


class Part(NamedTuple):
    """A cluster's prepared legs of a transaction, and (version, balance) of each after a commit."""

    legs: tuple[int, ...]
    after: tuple[int, ...]


class Carried(NamedTuple):
    """Contents of a migrating account; ``epoch`` is its epoch at the new owner."""

    balance: int
    version: int
    epoch: int


class WholeBank:
    """Decisions, owners and money of all clusters. ``committed`` and ``aborted`` count decisions."""

    def __init__(self, topology: Topology) -> None:
        self.clusters = frozenset(cluster.id for cluster in topology.clusters)
        self.money = topology.initial_balance * topology.accounts
        self.committed = 0
        self.aborted = 0
        self.cuts = 0
        """Number of complete audit cuts, all with the right total."""
        self.seen_versions: dict[AccountId, list[tuple[int, int]]] = {}
        """By account: world times, and the highest version that any client had received by then."""
        self._decided: dict[TxId, bool] = {}
        self._given_up: set[tuple[TxId, ClusterId, int]] = set()
        """Attempts (transaction, coordinator, attempt slot) that a participant aborted."""
        self._reported: dict[TxId, Any] = {}
        self._forgotten: dict[TxId, set[ClusterId]] = {}
        """Clusters that evicted a transaction's session while its client still used it."""
        self._parts: dict[TxId, dict[ClusterId, Part]] = {}
        self._due: dict[tuple[TxId, ClusterId], int] = {}
        """By committed transaction and participant: balance change that is not applied yet."""
        self.ended: dict[ClusterId, dict[TxId, Any]] = {}
        """All outcomes (``model.Verdict``) by cluster."""
        self.moved = 0
        """Number of accounts that have migrated."""
        self._owner: dict[AccountId, tuple[ClusterId, int]] = {}
        self._on_its_way: dict[tuple[ClusterId, int], tuple[ClusterId, dict[AccountId, Carried]]] = {}
        self._reports: dict[int, dict[ClusterId, AuditReport]] = {}
        self._counted = 0
        """Number of the last cut that was counted."""

    @property
    def in_flight(self) -> int:
        """Net balance change of committed transactions that participants have not applied yet."""
        return sum(self._due.values())

    # --- decisions -------------------------------------------------------------------

    def prepared(self, cluster: ClusterId, tx: TxId, part: Part) -> None:
        self._parts.setdefault(tx, {})[cluster] = part

    def decided(
        self, own: ClusterId, tx: TxId, at: int, commit: bool, legs: dict[ClusterId, tuple[int, ...]]
    ) -> dict[ClusterId, Part]:
        """The coordinator decided attempt ``at``. ``legs``: the transaction's legs by cluster.

        Returns the prepared parts by cluster.

        Raises:
            WholeBankError: it was decided differently before, or commits although a cluster is not prepared.
        """
        if self._forgotten.get(tx, {own}) != {own}:
            self._decided[tx] = commit
        before = self._decided.setdefault(tx, commit)
        parts = self._parts.get(tx, {})
        if before != commit or (commit and (tx, own, at) in self._given_up):
            raise WholeBankError(f"{tx} commits and aborts")
        if not commit:
            self.aborted += 1
            return parts
        self.committed += 1
        for cluster, wanted in legs.items():
            held = parts.get(cluster)
            if held is None:
                raise WholeBankError(f"{tx} commits although cluster {cluster} is not prepared")
            if held.legs != wanted:
                raise WholeBankError(f"{tx}: cluster {cluster} prepared {held.legs}, not {wanted}")
            if cluster != own:
                self._due[tx, cluster] = sum(wanted[1::2])
        return parts

    def settled(self, cluster: ClusterId, tx: TxId, attempt: tuple[ClusterId, int], commit: bool) -> None:
        """A participant applied the decision on ``attempt`` (coordinator and attempt slot).

        Raises:
            WholeBankError: the coordinator decided differently, or the participant commits twice.
        """
        self._parts[tx].pop(cluster, None)
        if commit:
            if not self._decided.get(tx):
                raise WholeBankError(
                    f"{tx} commits in cluster {cluster} without a decision of its coordinator"
                )
            if self._due.pop((tx, cluster), None) is None:
                raise WholeBankError(f"{tx} commits twice in cluster {cluster}")
        elif (tx, cluster) in self._due:
            raise WholeBankError(f"{tx} is committed, but aborts in cluster {cluster}")
        else:
            self._given_up.add((tx, *attempt))

    def outcome_received(self, tx: TxId, verdict: Any) -> None:
        """A client received the outcome of ``tx``.

        Raises:
            WholeBankError: it received another outcome before, from an earlier owner of the payer.
        """
        first = self._reported.setdefault(tx, verdict)
        if first != verdict and tx not in self._forgotten:
            raise WholeBankError(f"a client received {first} for {tx}, and then {verdict}")

    told = outcome_received  # its name in an earlier release

    def _check_aborts(self) -> None:
        """No cluster may commit a transaction whose client received an abort."""
        for tx, verdict in self._reported.items():
            if not verdict.status or tx in self._forgotten:
                continue
            for cluster, ended in self.ended.items():
                if tx in ended and not ended[tx].status:
                    raise WholeBankError(
                        f"a client received {verdict} for {tx}, which committed in cluster {cluster}"
                    )

    def forget(self, own: ClusterId, session: SessionId, numbers: Iterable[int]) -> None:
        """Cluster ``own`` evicted a session with outcomes that its client may still ask for.

        The cluster refuses the session from then on, which is checked elsewhere. But a new owner of the payer
        does not get these outcomes: transactions run once only while their session is stored
        (``docs/fault-model.md``).
        """
        for number in numbers:
            self._forgotten.setdefault(TxId(session, number), set()).add(own)

    # --- migrations --------------------------------------------------------------------

    def left(
        self, batch: tuple[ClusterId, int], destination: ClusterId, accounts: dict[AccountId, Carried]
    ) -> None:
        """The source flipped a batch.

        Raises:
            WholeBankError: the source does not own all the accounts, or the batch was flipped before.
        """
        if batch in self._on_its_way:
            raise WholeBankError(f"batch {batch} is flipped twice")
        for account, carried in accounts.items():
            owner, epoch = self._owner.get(account, (batch[0], 0))
            if (owner, epoch + 1) != (batch[0], carried.epoch):
                raise WholeBankError(f"cluster {batch[0]} flips account {account} of cluster {owner}")
            self._owner[account] = (0, epoch)
        self._on_its_way[batch] = (destination, accounts)

    def arrived(
        self, batch: tuple[ClusterId, int], destination: ClusterId, accounts: dict[AccountId, Carried]
    ) -> None:
        """The destination activated a batch.

        Raises:
            WholeBankError: no such batch was flipped to it, or the contents differ.
        """
        if self._on_its_way.get(batch) != (destination, accounts):
            raise WholeBankError(
                f"cluster {destination} activates batch {batch}, in flight: {self._on_its_way}"
            )
        del self._on_its_way[batch]
        self.moved += len(accounts)
        for account, carried in accounts.items():
            self._owner[account] = (destination, carried.epoch)

    # --- money -----------------------------------------------------------------------

    def cut(self, report: AuditReport) -> None:
        """A replica reported an audit cut.

        Raises:
            WholeBankError: replicas of a cluster report differently, or the total is wrong.
        """
        if report.number <= self._counted:
            return
        reports = self._reports.setdefault(report.number, {})
        if reports.setdefault(report.cluster, report) != report:
            raise WholeBankError(f"cut {report.number}: two reports of cluster {report.cluster}")
        if reports.keys() == self.clusters:
            found, _ = total(reports.values())
            if found != self.money:
                raise WholeBankError(f"cut {report.number} counts {found}, not {self.money}")
            self.cuts += 1
            self._counted = report.number
            self._reports = {number: held for number, held in self._reports.items() if number > report.number}

    def at_rest(self, balances: int) -> None:
        """The bank is at rest. ``balances``: sum over all clusters.

        Raises:
            WholeBankError: money or accounts are still in flight, the sum is wrong, or a client received an
                abort for a committed transaction.
        """
        self._check_aborts()
        if self._due:
            raise WholeBankError(f"committed, but not in every cluster: {sorted(self._due)}")
        if self._on_its_way:
            raise WholeBankError(f"flipped, but not activated: {self._on_its_way}")
        if balances != self.money:
            raise WholeBankError(f"the bank holds {balances}, not {self.money}")

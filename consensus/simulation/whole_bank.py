"""Invariants over all clusters: they agree on every outcome, and no money is lost or created.

Each cluster's model (``model.Bank``) reports the effects of its log here; replicas are not inspected. The
rules are those of atomic commitment (Gray and Lamport, *Consensus on Transaction Commit*, 2006, section 2):
no two clusters decide a transaction differently, and a commit requires that every cluster is prepared.

Accounts migrate in batches. The source cluster *flips* a batch when it gives up the accounts, and the
destination *activates* it when it starts to serve them. An *audit cut* is a consistent snapshot of the money
in all clusters.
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
    """One cluster's part of a prepared transaction.

    ``legs`` has flat (account, delta) pairs. ``after`` has each account's (version, balance) after a commit.
    """

    legs: tuple[int, ...]
    after: tuple[int, ...]


class Carried(NamedTuple):
    """Contents of a migrating account; ``epoch`` counts its moves, including this one."""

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
        """Number of completed audit cuts. Each had the right total, since a wrong total raises an error."""
        self.seen_versions: dict[AccountId, list[tuple[int, int]]] = {}
        """For each account, pairs of (time, highest version that any client had received by then)."""
        self._is_committed: dict[TxId, bool] = {}
        self._aborted_attempts: set[tuple[TxId, ClusterId, int]] = set()
        """Attempts (transaction, coordinator, attempt slot) that a participant aborted."""
        self._client_outcomes: dict[TxId, Any] = {}
        self._evicted_by: dict[TxId, set[ClusterId]] = {}
        """Clusters that evicted a transaction's session while its client still used it."""
        self._parts: dict[TxId, dict[ClusterId, Part]] = {}
        self._unapplied: dict[tuple[TxId, ClusterId], int] = {}
        """The balance change that a participant has yet to apply, by (committed transaction, participant)."""
        self.ended: dict[ClusterId, dict[TxId, Any]] = {}
        """All outcomes (``model.Verdict``) by cluster."""
        self.moved = 0
        """Number of accounts that have migrated."""
        self._owner: dict[AccountId, tuple[ClusterId, int]] = {}
        """(owner, epoch) of each account that has migrated. The owner is 0 while the account is in flight."""
        self._migrating_batches: dict[tuple[ClusterId, int], tuple[ClusterId, dict[AccountId, Carried]]] = {}
        self._audit_reports: dict[int, dict[ClusterId, AuditReport]] = {}
        self._last_cut = 0
        """Number of the last cut that was counted."""

    @property
    def in_flight(self) -> int:
        """Net balance change of committed transactions that participants have not applied yet."""
        return sum(self._unapplied.values())

    # --- decisions -------------------------------------------------------------------

    def prepared(self, cluster: ClusterId, tx: TxId, part: Part) -> None:
        self._parts.setdefault(tx, {})[cluster] = part

    def decided(
        self, own: ClusterId, tx: TxId, at: int, commit: bool, legs: dict[ClusterId, tuple[int, ...]]
    ) -> dict[ClusterId, Part]:
        """Record that the coordinator ``own`` decided the attempt that it prepared in slot ``at``.

        ``legs`` holds the transaction's legs by cluster. Returns the prepared parts by cluster.

        Raises:
            WholeBankError: an earlier decision differs, or this is a commit and a cluster is not prepared.
        """
        # If another cluster has evicted the outcome, the transaction may run again and end differently.
        evicted_elsewhere = self._evicted_by.get(tx, {own}) != {own}
        if evicted_elsewhere:
            self._is_committed[tx] = commit
        first_decision = self._is_committed.setdefault(tx, commit)
        parts = self._parts.get(tx, {})
        if first_decision != commit or (commit and (tx, own, at) in self._aborted_attempts):
            raise WholeBankError(f"{tx} commits and aborts")
        if not commit:
            self.aborted += 1
            return parts
        self.committed += 1
        for cluster, expected_legs in legs.items():
            part = parts.get(cluster)
            if part is None:
                raise WholeBankError(f"{tx} commits although cluster {cluster} is not prepared")
            if part.legs != expected_legs:
                raise WholeBankError(f"{tx}: cluster {cluster} prepared {part.legs}, not {expected_legs}")
            if cluster != own:
                self._unapplied[tx, cluster] = sum(expected_legs[1::2])
        return parts

    def settled(self, cluster: ClusterId, tx: TxId, attempt: tuple[ClusterId, int], commit: bool) -> None:
        """A participant applied the decision on ``attempt`` (coordinator and attempt slot).

        Raises:
            WholeBankError: the coordinator decided differently, or the participant commits twice.
        """
        self._parts[tx].pop(cluster, None)
        if commit:
            if not self._is_committed.get(tx):
                raise WholeBankError(
                    f"{tx} commits in cluster {cluster} without a decision of its coordinator"
                )
            if self._unapplied.pop((tx, cluster), None) is None:
                raise WholeBankError(f"{tx} commits twice in cluster {cluster}")
        elif (tx, cluster) in self._unapplied:
            raise WholeBankError(f"{tx} is committed, but aborts in cluster {cluster}")
        else:
            self._aborted_attempts.add((tx, *attempt))

    def outcome_received(self, tx: TxId, verdict: Any) -> None:
        """A client received the outcome of ``tx``.

        Raises:
            WholeBankError: the cluster that owned the paying account earlier reported a different outcome.
        """
        first = self._client_outcomes.setdefault(tx, verdict)
        if first != verdict and tx not in self._evicted_by:
            raise WholeBankError(f"a client received {first} for {tx}, and then {verdict}")

    told = outcome_received  # its name in an earlier release

    def _check_aborts(self) -> None:
        """No cluster may commit a transaction whose client received an abort."""
        for tx, verdict in self._client_outcomes.items():
            if not verdict.status or tx in self._evicted_by:  # status 0 means committed
                continue
            for cluster, ended in self.ended.items():
                if tx in ended and not ended[tx].status:
                    raise WholeBankError(
                        f"a client received {verdict} for {tx}, which committed in cluster {cluster}"
                    )

    def forget(self, own: ClusterId, session: SessionId, numbers: Iterable[int]) -> None:
        """Record that cluster ``own`` evicted a session whose outcomes the client may still ask for.

        The cluster refuses the session from then on, which is checked elsewhere. But if the paying account
        migrates, its new owner does not get these outcomes and may run the transactions again. Exactly-once
        execution is guaranteed only while the session is stored (``docs/fault-model.md``).
        """
        for number in numbers:
            self._evicted_by.setdefault(TxId(session, number), set()).add(own)

    # --- migrations --------------------------------------------------------------------

    def left(
        self, batch: tuple[ClusterId, int], destination: ClusterId, accounts: dict[AccountId, Carried]
    ) -> None:
        """The source flipped a batch.

        Raises:
            WholeBankError: the source does not own all the accounts, or the batch was flipped before.
        """
        if batch in self._migrating_batches:
            raise WholeBankError(f"batch {batch} is flipped twice")
        source, _ = batch
        for account, carried in accounts.items():
            owner, epoch = self._owner.get(account, (source, 0))
            if (owner, epoch + 1) != (source, carried.epoch):
                raise WholeBankError(f"cluster {source} flips account {account} of cluster {owner}")
            self._owner[account] = (0, epoch)
        self._migrating_batches[batch] = (destination, accounts)

    def arrived(
        self, batch: tuple[ClusterId, int], destination: ClusterId, accounts: dict[AccountId, Carried]
    ) -> None:
        """The destination activated a batch.

        Raises:
            WholeBankError: no such batch was flipped to it, or the contents differ.
        """
        if self._migrating_batches.get(batch) != (destination, accounts):
            raise WholeBankError(
                f"cluster {destination} activates batch {batch}, in flight: {self._migrating_batches}"
            )
        del self._migrating_batches[batch]
        self.moved += len(accounts)
        for account, carried in accounts.items():
            self._owner[account] = (destination, carried.epoch)

    # --- money -----------------------------------------------------------------------

    def cut(self, report: AuditReport) -> None:
        """A replica reported an audit cut.

        Raises:
            WholeBankError: replicas of a cluster report differently, or the total is wrong.
        """
        if report.number <= self._last_cut:
            return
        reports = self._audit_reports.setdefault(report.number, {})
        if reports.setdefault(report.cluster, report) != report:
            raise WholeBankError(f"cut {report.number}: two reports of cluster {report.cluster}")
        if reports.keys() == self.clusters:
            counted, _ = total(reports.values())
            if counted != self.money:
                raise WholeBankError(f"cut {report.number} counts {counted}, not {self.money}")
            self.cuts += 1
            self._last_cut = report.number
            self._audit_reports = {
                number: pending for number, pending in self._audit_reports.items() if number > report.number
            }

    def at_rest(self, balances: int) -> None:
        """Run the final checks, once all activity has ceased.

        ``balances`` is the sum over all clusters.

        Raises:
            WholeBankError: money or accounts are still in flight, the sum is wrong, or a client received an
                abort for a committed transaction.
        """
        self._check_aborts()
        if self._unapplied:
            raise WholeBankError(f"committed, but not in every cluster: {sorted(self._unapplied)}")
        if self._migrating_batches:
            raise WholeBankError(f"flipped, but not activated: {self._migrating_batches}")
        if balances != self.money:
            raise WholeBankError(f"the bank holds {balances}, not {self.money}")

"""Invariants over all clusters: they agree on every outcome, and no money is lost or created.

Each cluster's model (``model.Bank``) reports the effects of its log to :class:`WholeBank`, which does not
inspect replicas. It checks the two rules of atomic commitment (Gray and Lamport, *Consensus on Transaction
Commit*, 2006, section 2):

* No two clusters decide a transaction differently.
* A transaction commits only if every cluster in it is prepared.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from consensus.core.bank.audit import AuditReport, total
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, SessionId, TxId


class WholeBankError(AssertionError):
    """Clusters contradict each other."""


class Part(NamedTuple):
    """One cluster's part of a prepared transaction.

    Both fields are flattened pairs. ``legs`` is (account, balance change, account, balance change, ...).
    ``after`` holds the version and balance that each account will have if the transaction commits.
    """

    legs: tuple[int, ...]
    after: tuple[int, ...]


class AccountContents(NamedTuple):
    """Contents of a migrating account; ``epoch`` counts its moves, including this one."""

    balance: int
    version: int
    epoch: int


class WholeBank:
    """Collects what the models of all clusters report, and checks that they agree.

    With ``is_strict``, it is also an error if a coordinator deletes a commit record before all participants
    have applied the commit. Otherwise that is caught only if it leads to a wrong outcome.
    """

    def __init__(self, topology: Topology, is_strict: bool = False) -> None:
        self.is_strict = is_strict
        self.clusters = frozenset(cluster.id for cluster in topology.clusters)
        self.money = topology.initial_balance * topology.accounts
        self.begun: set[ClusterId] = set()
        """The clusters whose logs have recorded that the bank may have accounts beyond the initial ones."""
        self.last_account = self.last_acknowledged = topology.accounts
        """The highest account id that exists, and the highest that a client knows to exist."""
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
        """Clusters that evicted a transaction's session while the client was still using that session."""
        self.forgotten_sessions: set[SessionId] = set()
        """The sessions that a cluster has evicted, or has left out of a move because its table was full."""
        self.paid_by: dict[AccountId, list[TxId]] = {}
        """For each payer, its committed transactions that involved only one cluster."""
        self._committed_by: dict[TxId, ClusterId] = {}
        self._prepared_parts: dict[TxId, dict[ClusterId, Part]] = {}
        self._unapplied_changes: dict[tuple[TxId, ClusterId], int] = {}
        """The balance change that a participant has yet to apply, by (committed transaction, participant)."""
        self.fences: dict[tuple[TxId, int], Any] = {}
        """The ``model.Verdict`` of each fence, by transaction and slot."""
        self.verdicts_by_cluster: dict[ClusterId, dict[TxId, Any]] = {}
        """For each cluster, the outcome (``model.Verdict``) of each transaction that finished there."""
        self.statuses_by_bulk: dict[TxId, bytes] = {}
        self.moved = 0
        self._owner_and_epoch: dict[AccountId, tuple[ClusterId, int]] = {}
        """(owner, epoch) of each account that has migrated. The owner is 0 while the account is in flight."""
        self._migrating_batches: dict[
            tuple[ClusterId, int], tuple[ClusterId, dict[AccountId, AccountContents]]
        ] = {}
        """(destination, accounts) of each batch in flight. A batch's id is (source cluster, number)."""
        self._audit_reports: dict[int, dict[ClusterId, AuditReport]] = {}
        """The reports of the audits that still await some cluster's report, by audit number and cluster."""
        self._last_cut_number = 0

    @property
    def in_flight(self) -> int:
        """Net balance change of committed transactions that participants have not applied yet."""
        return sum(self._unapplied_changes.values())

    # --- decisions -------------------------------------------------------------------

    def prepared(self, cluster: ClusterId, tx: TxId, part: Part) -> None:
        self._prepared_parts.setdefault(tx, {})[cluster] = part

    def decided(
        self,
        coordinator: ClusterId,
        tx: TxId,
        attempt_slot: int,
        commit: bool,
        legs: dict[ClusterId, tuple[int, ...]],
    ) -> dict[ClusterId, Part]:
        # If another cluster has evicted the session, the transaction may run again with a different outcome.
        # The new decision then replaces the old one.
        is_evicted_elsewhere = self._evicted_by.get(tx, {coordinator}) != {coordinator}
        if is_evicted_elsewhere:
            self._is_committed[tx] = commit
        first_decision = self._is_committed.setdefault(tx, commit)
        parts = self._prepared_parts.get(tx, {})
        commits_aborted_attempt = commit and (tx, coordinator, attempt_slot) in self._aborted_attempts
        if first_decision != commit or commits_aborted_attempt:
            raise WholeBankError(f"{tx} commits and aborts")
        if not commit:
            self.aborted += 1
            return parts
        self.committed += 1
        self._committed_by[tx] = coordinator
        for cluster, expected_legs in legs.items():
            part = parts.get(cluster)
            if part is None:
                raise WholeBankError(f"{tx} commits although cluster {cluster} is not prepared")
            if part.legs != expected_legs:
                raise WholeBankError(f"{tx}: cluster {cluster} prepared {part.legs}, not {expected_legs}")
            if cluster != coordinator:
                self._unapplied_changes[tx, cluster] = sum(expected_legs[1::2])  # the balance changes
        return parts

    def settled(self, cluster: ClusterId, tx: TxId, attempt: tuple[ClusterId, int], commit: bool) -> None:
        self._prepared_parts[tx].pop(cluster, None)
        if commit:
            if not self._is_committed.get(tx):
                raise WholeBankError(
                    f"{tx} commits in cluster {cluster} without a decision of its coordinator"
                )
            if self._unapplied_changes.pop((tx, cluster), None) is None:
                raise WholeBankError(f"{tx} commits twice in cluster {cluster}")
        elif (tx, cluster) in self._unapplied_changes:
            raise WholeBankError(f"{tx} is committed, but aborts in cluster {cluster}")
        else:
            self._aborted_attempts.add((tx, *attempt))

    def finished(self, coordinator: ClusterId, tx: TxId) -> None:
        if self.is_strict and self._committed_by.get(tx) == coordinator:
            for cluster in sorted(self.clusters):
                if (tx, cluster) in self._unapplied_changes:
                    raise WholeBankError(f"the commit of {tx} is deleted before cluster {cluster} has it")

    def outcome_received(self, tx: TxId, verdict: Any) -> None:
        first_verdict = self._client_outcomes.setdefault(tx, verdict)
        if first_verdict != verdict and tx not in self._evicted_by:
            raise WholeBankError(f"a client received {first_verdict} for {tx}, and then {verdict}")

    def _check_aborts(self) -> None:
        """No cluster may commit a transaction whose client received an abort."""
        for tx, verdict in self._client_outcomes.items():
            if not verdict.status or tx in self._evicted_by:  # status 0 means committed
                continue
            for cluster, verdict_by_tx in self.verdicts_by_cluster.items():
                if tx in verdict_by_tx and not verdict_by_tx[tx].status:
                    raise WholeBankError(
                        f"a client received {verdict} for {tx}, which committed in cluster {cluster}"
                    )

    def _check_single_runs(self) -> None:
        """Check that no transaction has run and committed twice, in two different clusters.

        The other checks could miss that, since the total stays right and the client may see only one answer.
        When a payer migrates, its outcomes are copied to the new cluster; such a copy does not count as a
        second run. Sessions that a cluster has forgotten are skipped, because the bank promises nothing for
        their pending requests.
        """
        first_runs: dict[TxId, tuple[ClusterId, Any]] = {}
        for cluster, verdict_by_tx in self.verdicts_by_cluster.items():
            for tx, verdict in verdict_by_tx.items():
                if not verdict.status and tx.session not in self.forgotten_sessions:
                    first_cluster, first_verdict = first_runs.setdefault(tx, (cluster, verdict))
                    if first_verdict is not verdict:
                        raise WholeBankError(
                            f"{tx} has run twice: see clusters {first_cluster} and {cluster}"
                        )

    def record_eviction(self, cluster: ClusterId, session: SessionId, numbers: Iterable[int]) -> None:
        """Record that ``cluster`` evicted a session whose outcomes the client may still ask for.

        The cluster refuses the session from then on, which is checked elsewhere. But if the paying account
        migrates, its new owner does not get these outcomes and may run the transactions again. Exactly-once
        execution is guaranteed only while the session is stored (``docs/fault-model.md``).
        """
        self.forgotten_sessions.add(session)
        for number in numbers:
            self._evicted_by.setdefault(TxId(session, number), set()).add(cluster)

    # --- migrations --------------------------------------------------------------------

    def record_flip(
        self, batch: tuple[ClusterId, int], destination: ClusterId, accounts: dict[AccountId, AccountContents]
    ) -> None:
        """Record that the source cluster flipped a batch, so that its accounts are now in flight."""
        if batch in self._migrating_batches:
            raise WholeBankError(f"batch {batch} is flipped twice")
        source, _ = batch
        for account, contents in accounts.items():
            owner, epoch = self._owner_and_epoch.get(account, (source, 0))
            if (owner, epoch + 1) != (source, contents.epoch):
                raise WholeBankError(f"cluster {source} flips account {account} of cluster {owner}")
            self._owner_and_epoch[account] = (0, epoch)  # no owner while in flight
        self._migrating_batches[batch] = (destination, accounts)

    def record_activation(
        self, batch: tuple[ClusterId, int], destination: ClusterId, accounts: dict[AccountId, AccountContents]
    ) -> None:
        if self._migrating_batches.get(batch) != (destination, accounts):
            raise WholeBankError(
                f"cluster {destination} activates batch {batch}, in flight: {self._migrating_batches}"
            )
        del self._migrating_batches[batch]
        self.moved += len(accounts)
        for account, contents in accounts.items():
            self._owner_and_epoch[account] = (destination, contents.epoch)

    # --- money -----------------------------------------------------------------------

    def check_cut(self, report: AuditReport) -> None:
        """Record a replica's report of an audit cut. Once all clusters have reported, check the total."""
        if report.number <= self._last_cut_number:
            return
        reports = self._audit_reports.setdefault(report.number, {})
        if reports.setdefault(report.cluster, report) != report:
            raise WholeBankError(f"cut {report.number}: two reports of cluster {report.cluster}")
        if reports.keys() == self.clusters:
            counted_money, _ = total(reports.values())
            if counted_money != self.money:
                raise WholeBankError(f"cut {report.number} counts {counted_money}, not {self.money}")
            self.cuts += 1
            self._last_cut_number = report.number
            self._audit_reports = {
                number: later_reports
                for number, later_reports in self._audit_reports.items()
                if number > report.number
            }

    def at_rest(self, total_balance: int) -> None:
        self._check_aborts()
        if self._unapplied_changes:
            raise WholeBankError(f"committed, but not in every cluster: {sorted(self._unapplied_changes)}")
        if self._migrating_batches:
            raise WholeBankError(f"flipped, but not activated: {self._migrating_batches}")
        if total_balance != self.money:
            raise WholeBankError(f"the bank holds {total_balance}, not {self.money}")
        self._check_single_runs()

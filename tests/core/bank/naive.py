"""A simple reference model of one cluster. It predicts each entry's status or refusal in ``test_stateful``.

The simulation's model (``consensus.simulation.model``) cannot be used instead, because it does not predict
refusals. It also rejects a log in which a client used the same transaction number at two coordinators, and
``test_stateful`` generates such logs.
"""

from consensus.protocol.messages.client import Refusal, Status
from consensus.protocol.messages.entries import Condition
from consensus.protocol.types import ClusterId, SessionId, Slot, TxId

type Leg = tuple[int, int]  # account, delta
type AccountCondition = tuple[int, int, int]  # account, kind of condition, value


class NaiveBank:
    """The state of a cluster that owns the accounts ``first`` to ``last``."""

    def __init__(
        self, cluster: ClusterId, first: int, last: int, total_accounts: int, initial_balance: int
    ) -> None:
        self.cluster = cluster
        self.total_accounts = total_accounts
        self.balance = dict.fromkeys(range(first, last + 1), initial_balance)
        self.version = dict.fromkeys(self.balance, 0)
        self.outcomes: dict[TxId, int] = {}
        """The status of each transaction whose outcome is stored."""
        self.settled: dict[SessionId, int] = {}
        """The ``settled_below`` of each session."""
        self.lock_holders: dict[int, TxId] = {}
        """The transaction that holds the lock on each locked account."""
        self.prepared: dict[TxId, tuple[ClusterId, Slot, list[Leg]]] = {}
        """(coordinator, attempt slot, legs) of each prepared transaction."""
        self.finished: dict[TxId, tuple[ClusterId, Slot, bool]] = {}
        """(coordinator, attempt slot, committed) of decided attempts that other clusters coordinated."""

    def check_funds_and_conditions(self, legs: list[Leg], conditions: list[AccountCondition]) -> int:
        """COMMITTED if the balances suffice and the conditions hold, or else the reason to abort."""
        if any(self.balance[account] + delta < 0 for account, delta in legs):
            return Status.INSUFFICIENT_FUNDS
        for account, kind, value in conditions:
            if kind == Condition.BALANCE_AT_LEAST and self.balance[account] < value:
                return Status.INSUFFICIENT_FUNDS
            if kind == Condition.VERSION_EQUALS and self.version[account] != value:
                return Status.CONDITION_FAILED
        return Status.COMMITTED

    def apply_legs(self, legs: list[Leg], sign: int, bump_versions: bool) -> None:
        """``sign`` is 1 to apply the deltas, -1 to undo them, and 0 to leave the balances alone."""
        for account, delta in legs:
            self.balance[account] += sign * delta
            if bump_versions and delta != 0:
                self.version[account] += 1

    def refusal_reason(self, tx: TxId) -> Refusal | None:
        """The reason to refuse the transaction, or None if it may run."""
        if tx in self.prepared:
            return Refusal.IN_DOUBT
        return Refusal.SESSION_EXPIRED if tx.number < self.settled.get(tx.session, 0) else None

    def is_over(self, tx: TxId, coordinator: ClusterId, attempt_slot: Slot) -> bool:
        """Whether it is too late to prepare this attempt in this cluster."""
        last_coordinator, last_attempt_slot, is_committed = self.finished.get(tx, (0, 0, False))
        return is_committed or (last_coordinator == coordinator and last_attempt_slot >= attempt_slot)

    def settle(self, session: SessionId, settled_below: int) -> None:
        """Delete the session's outcomes with numbers below ``settled_below``."""
        self.settled[session] = max(self.settled.get(session, 0), settled_below)
        self.outcomes = {
            tx: status
            for tx, status in self.outcomes.items()
            if tx.session != session or tx.number >= self.settled[session]
        }

    def transact(
        self, tx: TxId, legs: list[Leg], conditions: list[AccountCondition]
    ) -> tuple[int | None, Refusal | None]:
        """Run a transaction within the cluster. Return (status, None) or (None, refusal)."""
        if tx in self.outcomes:
            return self.outcomes[tx], None
        if (refusal := self.refusal_reason(tx)) is not None:
            return None, refusal
        status = self.malformed_status(legs)
        if status is None:
            missing_accounts = [account for account, _ in legs if account not in self.balance]
            if any(account <= self.total_accounts for account in missing_accounts):
                return None, Refusal.WRONG_OWNER
            if missing_accounts:
                status = Status.UNKNOWN_ACCOUNT
        if status is None:
            if any(account in self.lock_holders for account, _ in legs):
                return None, Refusal.LOCKED
            status = self.check_funds_and_conditions(legs, conditions)
            if status == Status.COMMITTED:
                self.apply_legs(legs, 1, bump_versions=True)
        self.outcomes[tx] = status
        return status, None

    def malformed_status(self, legs: list[Leg]) -> int | None:
        """INVALID if the legs are malformed, or else None."""
        accounts = [account for account, _ in legs]
        repeats_account = len(set(accounts)) != len(accounts)
        is_malformed = repeats_account or sum(delta for _, delta in legs) != 0 or len(legs) < 2
        return Status.INVALID if is_malformed else None

    def give_up(self, tx: TxId, reason: int) -> tuple[int | None, Refusal | None]:
        """Abort the transaction unless it has an outcome. Return (status, None) or (None, refusal)."""
        if tx in self.outcomes:
            return self.outcomes[tx], None
        if (refusal := self.refusal_reason(tx)) is not None:
            return None, refusal
        self.outcomes[tx] = reason
        return reason, None

    def prepare(
        self,
        coordinator: ClusterId,
        tx: TxId,
        attempt_slot: Slot,
        legs: list[Leg],
        conditions: list[AccountCondition],
    ) -> int | str:
        """Prepare this cluster's part of a cross-cluster transaction.

        Return COMMITTED if the part is now prepared, or another status if it cannot commit. If one of its
        accounts is locked, change nothing and return "locked".
        """
        if any(account not in self.balance for account, _ in legs):
            return Status.UNKNOWN_ACCOUNT
        if any(account in self.lock_holders for account, _ in legs):
            return "locked"
        status = self.check_funds_and_conditions(legs, conditions)
        if status == Status.COMMITTED:
            self.apply_legs(legs, 1, bump_versions=False)
            self.prepared[tx] = (coordinator, attempt_slot, legs)
            self.lock_holders.update({account: tx for account, _ in legs})
        return status

    def decide(self, tx: TxId, commit: bool) -> None:
        _, _, legs = self.prepared.pop(tx)
        if commit:
            self.apply_legs(legs, 0, bump_versions=True)
        else:
            self.apply_legs(legs, -1, bump_versions=False)
        for account, _ in legs:
            del self.lock_holders[account]

"""Checks that a short history is linearizable, by searching all orders of its operations."""

from typing import Final

from consensus.verification.checker.history import TRANSFER, History, Operation
from consensus.verification.checker.search import order_exists

UNVERSIONED: Final = -1
"""Stands in for the version if an answer has none."""
OPERATIONS_MAX: Final = 40
"""Maximum length of a history, since the search takes exponential time.

For longer histories, use :mod:`consensus.verification.checker.version_order`.
"""


def linearizable(history: History) -> bool:
    """Whether some order of the operations explains every answer and respects real time.

    Raises:
        ValueError: the history is longer than ``OPERATIONS_MAX``.
    """
    operations = history.operations
    if len(operations) > OPERATIONS_MAX:
        raise ValueError(f"{len(operations)} operations; at most {OPERATIONS_MAX} can be searched")
    initial_state = {
        account: (initial.version, initial.balance) for account, initial in history.genesis.items()
    }
    result = order_exists(
        operations,
        # An operation without an answer may never have taken effect, so an order may leave it out.
        needed=lambda operation: operation.answer is not None,
        begin=initial_state,
        apply=_apply,
        # The search memoizes the set of operations done, plus this key for the state. Versions and balances
        # are sums, so the set alone determines the state, and a constant key is enough.
        memory=lambda state: None,
    )
    return result is True


def _apply(operation: Operation, state: dict[int, tuple[int, int]]) -> dict[int, tuple[int, int]] | None:
    """The state after an operation, or None when its answer contradicts ``state``.

    A state maps each account to (version, balance). The version counts the changes of the account.
    """
    if operation.invoke.op == TRANSFER and operation.outcome != "fail":
        state = dict(state)
        for account, delta in operation.deltas.items():
            version, balance = state[account]
            if balance + delta < 0:
                return None
            state[account] = (version + 1, balance + delta)
    for account, reported in operation.reported_accounts.items():  # the accounts in the answer
        version, balance = state[account]
        if reported.balance != balance or reported.version not in (version, UNVERSIONED):
            return None
    return state

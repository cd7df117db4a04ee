"""A client of the bank that records requests and answers for :mod:`consensus.verification.checker`."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

from consensus.client.bank import BankClient
from consensus.client.results import ABORTED, COMMITTED, REFUSED, UNKNOWN, TxResult
from consensus.protocol.types import AccountId
from consensus.verification.checker.bank_total import INSUFFICIENT
from consensus.verification.checker.history import (
    ACKNOWLEDGED,
    GENESIS,
    READ,
    TRANSFER,
    AccountState,
    Event,
    Position,
)

EVENT_TYPE_BY_OUTCOME: Final[dict[str, Literal["ok", "fail", "info"]]] = {
    COMMITTED: "ok",
    ABORTED: "fail",
    REFUSED: "fail",
    UNKNOWN: "info",
}
"""The type of the history event for each outcome of a transfer. As in Jepsen, "info" means unknown."""
REST: Final = "rest"
"""Marks a transfer that was sent over the REST API."""


class Recorder:
    """Records the transfers and reads that are sent through it.

    ``events`` is the history so far. Use a recorder from one event loop only.

    Args:
        client: a started client. Transfers that other clients send must be recorded too, with
            :meth:`record_transfer_request` and :meth:`record_transfer_answer`.
        genesis: every account's balance before the first change.
    """

    def __init__(self, client: BankClient, genesis: dict[AccountId, int]) -> None:
        initial_states = {
            account: AccountState(version=0, balance=balance) for account, balance in genesis.items()
        }
        self.events = [
            Event(
                process="bank",
                type="ok",
                op=GENESIS,
                id=GENESIS,
                t_ns=time.monotonic_ns(),
                accounts=initial_states,
            )
        ]
        self.operation_count = 0
        """Number of transfers and reads that were sent."""
        self._client = client

    async def transfer(self, sender: AccountId, receiver: AccountId, amount: int) -> TxResult:
        """Send a transfer with :meth:`BankClient.transfer`, and record the request and its answer."""
        tx_id = self._client.new_tx_id()
        self.record_transfer_request(str(tx_id), [(sender, -amount), (receiver, amount)])
        result = await self._client.transfer(sender, receiver, amount, tx_id=tx_id)
        self.record_transfer_answer(str(tx_id), result.to_json())
        return result

    async def read(self, accounts: Sequence[AccountId]) -> bool:
        """Read accounts of one cluster linearizably; returns whether the read was answered."""
        self.operation_count += 1
        operation_id = f"read-{self.operation_count}"
        # In the history, each operation is its own process, so its id also serves as the process name.
        self.events.append(Event(operation_id, "invoke", READ, operation_id, time.monotonic_ns()))
        result = await self._client.read(accounts)
        is_answered = result.outcome == "ok"
        account_states = (
            {account: AccountState(*value) for account, value in result.values.items()} if is_answered else {}
        )
        event_type: Literal["ok", "fail"] = "ok" if is_answered else "fail"
        self.events.append(
            Event(
                operation_id,
                event_type,
                READ,
                operation_id,
                time.monotonic_ns(),
                accounts=account_states,
                reason=result.reason,
            )
        )
        return is_answered

    # --- transfers of any client -------------------------------------------------------

    def record_transfer_request(
        self, operation_id: str, legs: list[tuple[int, int]], via: Literal["", "rest"] = ""
    ) -> None:
        """Record a transfer before it is sent. ``legs`` are its (account, change of balance) pairs."""
        self.operation_count += 1
        self.events.append(
            Event(operation_id, "invoke", TRANSFER, operation_id, time.monotonic_ns(), legs=legs, via=via)
        )

    def record_transfer_answer(self, operation_id: str, body: Mapping[str, Any]) -> None:
        """Record the answer to a transfer.

        ``body`` is a result of the REST API or of :meth:`TxResult.to_json`, which have the same form.
        """
        outcome, reason = body["outcome"], body["reason"]
        event_type = EVENT_TYPE_BY_OUTCOME[outcome]
        account_states: dict[int, AccountState] = {}
        if outcome == COMMITTED or reason == INSUFFICIENT:
            account_states = {
                int(account): AccountState(state["version"], state["balance"])
                for account, state in body["accounts"].items()
            }
        if outcome == COMMITTED and not account_states:
            # A transaction that was looked up by its id alone has an outcome but no account versions.
            # An "ok" event needs versions, so record an "info" event whose reason says that it committed.
            event_type, reason = "info", ACKNOWLEDGED
        # Keep only the first of the transaction's positions in the clusters' logs.
        positions = [
            Position(position["cluster"], position["slot"], position["index"])
            for position in body["positions"][:1]
        ]
        event = Event(
            operation_id,
            event_type,
            TRANSFER,
            operation_id,
            time.monotonic_ns(),
            positions=positions if event_type != "info" else [],
            accounts=account_states,
            reason=reason,
        )
        self.events.append(event)

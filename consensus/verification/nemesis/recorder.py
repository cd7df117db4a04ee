"""A client of the bank that records requests and answers for :mod:`consensus.verification.checker`."""

import asyncio
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

from consensus.client.bank import BankClient
from consensus.client.results import (
    ABORTED,
    COMMITTED,
    REFUSED,
    STATUS_NAMES,
    UNKNOWN,
    UNKNOWN_ACCOUNT,
    BulkResult,
    Run,
    TxResult,
)
from consensus.protocol.types import AccountId
from consensus.verification.checker.bank_total import INSUFFICIENT
from consensus.verification.checker.history import (
    ACKNOWLEDGED,
    GENESIS,
    OPEN,
    READ,
    TRANSFER,
    AccountState,
    BulkTransfer,
    Event,
    EventType,
    Op,
    Position,
)

EVENT_TYPE_BY_OUTCOME: Final[dict[str, EventType]] = {
    COMMITTED: "ok",
    ABORTED: "fail",
    REFUSED: "fail",
    UNKNOWN: "info",
}
"""The type of the history event for each outcome of a transfer. As in Jepsen, "info" means unknown."""
RESUME_PAUSE_S: Final = 0.05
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
        self.events = [Event("bank", "ok", GENESIS, GENESIS, time.monotonic_ns(), accounts=initial_states)]
        self.operation_count = 0
        """Number of transfers and reads that were sent."""
        self._client = client

    def record(self, event_type: EventType, op: Op, name: str, **fields: Any) -> None:
        """Add an event of the operation ``name``, which is also its process, at the present time."""
        self.events.append(Event(name, event_type, op, name, time.monotonic_ns(), **fields))

    async def transfer(self, sender: AccountId, receiver: AccountId, amount: int) -> TxResult:
        tx_id = self._client.new_tx_id()
        self.record_transfer_request(str(tx_id), [(sender, -amount), (receiver, amount)])
        epoch = self._client.directory.epoch(sender)
        result = await self._client.transfer(sender, receiver, amount, tx_id=tx_id)
        body = result.to_json()
        if self._client.directory.epoch(sender) != epoch:
            body["positions"] = []  # the outcome may have moved, and then names the slot of another cluster
        self.record_transfer_answer(str(tx_id), body)
        return result

    async def open_accounts(self, client: BankClient, count: int) -> None:
        """Open ``count`` accounts, and record that. If the outcome is unknown, one resolve asks for it."""
        self.operation_count += 1
        name = f"open-{self.operation_count}"
        self.record("invoke", OPEN, name, count=count)
        result = await client.open_accounts(count)
        if result.outcome == UNKNOWN:
            result = await client.resolve(result.id)
        accounts = dict.fromkeys(result.opened, AccountState(0, 0))
        self.record(
            EVENT_TYPE_BY_OUTCOME[result.outcome], OPEN, name, accounts=accounts, reason=result.reason
        )

    async def transfer_many(self, senders: list[int], receivers: list[int], amounts: list[int]) -> BulkResult:
        """Make the transfers with the client's ``transfer_many``, and record each bulk that it ran.

        If the call returns unfinished, it is resumed until it is complete.
        """
        begin_ns, progress = time.monotonic_ns(), None
        runs: list[Run] = []
        while True:
            result = await self._client.transfer_many(senders, receivers, amounts, resume=progress)
            runs += result.runs
            if result.complete:
                break
            progress = result.progress
            await asyncio.sleep(RESUME_PAUSE_S)
        for run in runs:
            assert run.result.stored is not None
            # A run that was sent as a single transfer is recorded as a bulk of one.
            statuses = run.result.stored.statuses if run.is_bulk else bytes([run.result.stored.status])
            transfers = [
                BulkTransfer(f"bulk-{begin_ns}-{row}", senders[row], receivers[row], amounts[row], name)
                for row, status in zip(run.rows, statuses, strict=False)
                if (name := STATUS_NAMES[status]) in (COMMITTED, INSUFFICIENT)
            ]
            if transfers:
                self._record_bulk(run, begin_ns, transfers)
        for row in (row for row, status in enumerate(result.statuses) if status == UNKNOWN_ACCOUNT):
            name = f"bulk-{begin_ns}-{row}"
            legs = [(senders[row], -amounts[row]), (receivers[row], amounts[row])]
            self.events.append(Event(name, "invoke", TRANSFER, name, begin_ns, legs=legs))
            self.record("fail", TRANSFER, name, reason=UNKNOWN_ACCOUNT)
        return result

    def _record_bulk(self, run: Run, begin_ns: int, transfers: list[BulkTransfer]) -> None:
        result = run.result
        assert result.stored is not None
        self.operation_count += 1
        committed = [transfer for transfer in transfers if transfer.status == COMMITTED]
        changes: Counter[int] = Counter()
        for _, sender, receiver, amount, _ in committed or transfers:
            changes.update({sender: -amount, receiver: amount})
        accounts, values = run.changed_accounts(), result.stored.states
        states = {account: AccountState(*values[2 * i : 2 * i + 2]) for i, account in enumerate(accounts)}
        name, legs = str(result.id), list(changes.items())
        self.events.append(Event(name, "invoke", TRANSFER, name, begin_ns, legs=legs, transfers=transfers))
        self.record("ok" if committed else "fail", TRANSFER, name, accounts=states)

    async def read(self, accounts: Sequence[AccountId]) -> bool:
        """Read accounts of one cluster linearizably; returns whether the read was answered."""
        self.operation_count += 1
        name = f"read-{self.operation_count}"
        self.record("invoke", READ, name, legs=[(account, 0) for account in accounts])
        result = await self._client.read(accounts)
        if result.outcome != "ok":
            self.record("fail", READ, name, reason=result.reason)
            return False
        states = {account: AccountState(*value) for account, value in result.values.items()}
        self.record("ok", READ, name, accounts=states, reason=result.reason)
        return True

    # --- transfers of any client -------------------------------------------------------

    def record_transfer_request(
        self, operation_id: str, legs: list[tuple[int, int]], via: Literal["", "rest"] = ""
    ) -> None:
        """Record a transfer before it is sent. ``legs`` are its (account, change of balance) pairs."""
        self.operation_count += 1
        self.record("invoke", TRANSFER, operation_id, legs=legs, via=via)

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
        positions = [
            Position(position["cluster"], position["slot"], position["index"])
            for position in body["positions"][:1]
            if event_type != "info"
        ]
        self.record(
            event_type, TRANSFER, operation_id, positions=positions, accounts=account_states, reason=reason
        )

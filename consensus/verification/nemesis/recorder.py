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
    Event,
    Position,
    Seen,
)

KINDS: Final[dict[str, Literal["ok", "fail", "info"]]] = {
    COMMITTED: "ok",
    ABORTED: "fail",
    REFUSED: "fail",
    UNKNOWN: "info",
}
"""The type of the history event for each outcome of a transfer."""
REST: Final = "rest"


class Recorder:
    """Records the transfers and reads that are sent through it.

    Use it from one event loop only.

    Args:
        client: a started client. No other client may change the bank without being recorded.
        genesis: every account's balance before the first change.
    """

    def __init__(self, client: BankClient, genesis: dict[AccountId, int]) -> None:
        initial = {account: Seen(0, balance) for account, balance in genesis.items()}
        self.events = [Event("bank", "ok", GENESIS, GENESIS, time.monotonic_ns(), accounts=initial)]
        self.operations = 0
        """Number of transfers and reads that were sent."""
        self._client = client

    async def transfer(self, sender: AccountId, receiver: AccountId, amount: int) -> TxResult:
        """Send a transfer with :meth:`BankClient.transfer`, and record the request and its answer."""
        tx_id = self._client.new_tx_id()
        self.paying(str(tx_id), [(sender, -amount), (receiver, amount)])
        result = await self._client.transfer(sender, receiver, amount, tx_id=tx_id)
        self.paid(str(tx_id), result.to_json())
        return result

    async def read(self, accounts: Sequence[AccountId]) -> bool:
        """Read accounts of one cluster linearizably; returns whether the read was answered."""
        self.operations += 1
        name = f"read-{self.operations}"
        # Each operation counts as a separate process, so `name` is both the process and the id.
        self.events.append(Event(name, "invoke", READ, name, time.monotonic_ns()))
        result = await self._client.read(accounts)
        answered = result.outcome == "ok"
        seen = {account: Seen(*value) for account, value in result.values.items()} if answered else {}
        kind: Literal["ok", "fail"] = "ok" if answered else "fail"
        self.events.append(
            Event(name, kind, READ, name, time.monotonic_ns(), accounts=seen, reason=result.reason)
        )
        return answered

    # --- transfers of any client -------------------------------------------------------

    def paying(self, name: str, legs: list[tuple[int, int]], via: Literal["", "rest"] = "") -> None:
        """Record a transfer before it is sent."""
        self.operations += 1
        self.events.append(Event(name, "invoke", TRANSFER, name, time.monotonic_ns(), legs=legs, via=via))

    def paid(self, name: str, body: Mapping[str, Any]) -> None:
        """Record the answer to a transfer; ``body`` has the form of :meth:`TxResult.to_json`, as in REST."""
        outcome, reason = body["outcome"], body["reason"]
        kind = KINDS[outcome]
        seen: dict[int, Seen] = {}
        if outcome == COMMITTED or reason == INSUFFICIENT:
            seen = {int(a): Seen(v["version"], v["balance"]) for a, v in body["accounts"].items()}
        if outcome == COMMITTED and not seen:
            # An answer that was looked up by id alone has the outcome and no versions.
            kind, reason = "info", ACKNOWLEDGED
        positions = [Position(p["cluster"], p["slot"], p["index"]) for p in body["positions"][:1]]
        event = Event(
            name,
            kind,
            TRANSFER,
            name,
            time.monotonic_ns(),
            positions=positions if kind != "info" else [],
            accounts=seen,
            reason=reason,
        )
        self.events.append(event)

"""The benchmark's client for a student's program. All benchmark clients share the program's stdin."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from consensus.benchmark.engines.client import EngineClient, RefusedError
from consensus.course.judge.answers import FUNDS
from consensus.course.judge.load_ledger import LoadLedger
from consensus.course.judge.load_requests import Requests
from consensus.course.judge.program import ProgramError
from consensus.course.judge.protocol import (
    COMMITTED,
    LATE,
    UNAVAILABLE,
    UNKNOWN,
    BalanceAnswer,
    Reply,
    TransferAnswer,
)
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId

ABORT_REASONS: Final = {FUNDS: "insufficient_funds", "locked": "lock_conflict"}
"""Maps the program's abort reasons to the names that benchmark results use for Paxos Bank."""


class NoOutcomeError(Exception):
    """It is unknown whether a transfer has run or will run."""


class ProgramClient(EngineClient):
    """Sends transfers and reads to the program, and records the transfers' outcomes in ``ledger``."""

    failures = (NoOutcomeError, ProgramError)

    def __init__(self, requests: Requests, topology: Topology, ledger: LoadLedger) -> None:
        super().__init__(topology)
        self._requests = requests
        self._ledger = ledger

    async def start(self, clusters: Iterable[ClusterId] | None = None) -> None:
        """Do nothing: the program is already running."""

    async def disconnect(self) -> None:
        """Do nothing: ``load_engine`` stops the program when the benchmark is over."""

    async def transfer(self, legs: tuple[int, ...], versions: dict[int, int]) -> str | None:
        """Run a transfer. Returns None if it committed, and otherwise the abort reason."""
        assert not versions, "the judge's protocol has no versions"
        sender, sender_delta, receiver, amount = legs
        assert sender_delta == -amount
        fields = {"from": sender, "to": receiver, "amount": amount}
        reply = await self._requests.ask("transfer", **fields)
        if isinstance(reply.value, TransferAnswer):
            if reply.value.result == COMMITTED:
                self._ledger.record_committed(legs)
                return None
            if reply.value.result != UNKNOWN:
                return ABORT_REASONS.get(reply.value.reason or "", "other")
        # The program answered "unknown", or did not answer before the timeout (LATE).
        if reply.value is not None or reply.error == LATE:
            self._ledger.record_unknown(legs)
            raise NoOutcomeError(LATE if reply.error else UNKNOWN)
        raise self._error_for(f"the transfer of {amount} from {sender} to {receiver}", reply)

    async def look(self, accounts: tuple[int, ...]) -> dict[int, tuple[int, int]]:
        """Read one account, and return its (version, balance). The version is always 0."""
        (account,) = accounts
        reply = await self._requests.ask("balance", account=account)
        if isinstance(reply.value, BalanceAnswer):
            return {account: (0, reply.value.balance)}
        if reply.error == LATE:
            raise NoOutcomeError(LATE)
        raise self._error_for(f"the balance of {account}", reply)

    def named(self, failure: Exception) -> str:
        """The label under which the benchmark's results count this failure."""
        return str(failure)

    def _error_for(self, request: str, reply: Reply) -> Exception:
        """The error to raise for a failed request. Any error but ``UNAVAILABLE`` also kills the program."""
        if reply.error == UNAVAILABLE:
            return RefusedError(UNAVAILABLE)
        return self._requests.kill_for_impossible_answer(request, reply)

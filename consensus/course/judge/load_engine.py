"""Runs a student's program as a benchmark *engine*: a system that is measured in place of the bank."""

import asyncio
import shlex
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from consensus.benchmark.engines import EngineError
from consensus.benchmark.engines.client import EngineClient, RefusedError
from consensus.benchmark.runner import Engine
from consensus.course.judge.answers import FUNDS
from consensus.course.judge.limits import limited
from consensus.course.judge.program import Program, ProgramError, running
from consensus.course.judge.protocol import (
    COMMITTED,
    LATE,
    UNAVAILABLE,
    UNKNOWN,
    UNSUPPORTED,
    BalanceAnswer,
    Database,
    Reply,
    ResetAnswer,
    TransferAnswer,
)
from consensus.course.judge.remarks import Remarks
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId
from consensus.supervisor.process_lifetime import cancelled_on_sigterm

DURABILITY: Final = "the program decides when it answers committed"
READ_ALL_TIMEOUT_S: Final = 30.0
"""Time limit for reading all balances after a benchmark. Accounts not read by then are not checked."""
SETTLE_S: Final = 12.0
"""Timeout for replicas to agree, and for an account to become readable."""
RETRY_PAUSE_S: Final = 0.2
ERRORS_DESCRIBED_MAX: Final = 3
PRINTED_BALANCES_MAX: Final = 200_000
"""The most balances to ask a student's program for with ``print_db``.

The answer must fit into one line of limited length. So if there are more balances, the replicas are not
compared.
"""
ABORT_REASONS: Final = {FUNDS: "insufficient_funds", "locked": "lock_conflict"}
OUTSTANDING_MAX: Final = 64


@asynccontextmanager
async def program_engine(
    command: Sequence[str], topology: Topology, memory_gb: float
) -> AsyncIterator[Engine]:
    """Start a program and reset it to this topology. All its processes are stopped when the block exits."""
    name, remarks = shlex.join([Path(command[0]).name, *command[1:]]), Remarks()
    stderr_tail: list[str] = []
    try:
        with cancelled_on_sigterm():
            async with running(command, remarks) as program, limited(program, memory_gb):
                try:
                    yield await _reset_and_wrap(program, name, topology, remarks)
                except ProgramError:
                    stderr_tail = program.stderr_tail()
                    raise
    except ProgramError as error:
        lines = [f"{name}: {error}", *(f"  standard error: {line}" for line in stderr_tail)]
        lines += [f"  remark: {remark}" for remark in remarks.take()]
        raise EngineError("\n".join(lines)) from None


async def _reset_and_wrap(program: Program, name: str, topology: Topology, remarks: Remarks) -> Engine:
    reply = await program.reset(topology, list(topology.nodes))
    if not isinstance(reply.value, ResetAnswer):
        raise ProgramError(f"it answered reset with {reply}")
    requests, ledger = Requests(program), LoadLedger(topology.initial_balance)

    async def audit() -> dict[str, Any]:
        result = await LoadCheck(requests, topology, ledger).run()
        result["notes"] += [f"Remark: {remark}." for remark in remarks.take()]
        return result

    description = {
        "name": name,
        "version": "",
        "servers": len(program.descendants.alive()),
        "durability": DURABILITY,
    }
    return Engine(
        dial=lambda _, __: ProgramClient(requests, topology, ledger),
        audit=audit,
        about=description,
        ended=requests.ended,
    )


class LoadCheck:
    def __init__(self, requests: Requests, topology: Topology, ledger: LoadLedger) -> None:
        self._requests = requests
        self._topology = topology
        self._ledger = ledger

    async def run(self) -> dict[str, Any]:
        """Run the checks, and return a result in the format of :func:`consensus.supervisor.audit.audit`.

        A field is None if its check could not be made. There are two additional fields. ``balances_right``
        says whether each balance matches the ledger. ``notes`` lists what is wrong or was not checked.
        """
        account_count, initial_balance = self._topology.accounts, self._topology.initial_balance
        balances = await self._read_all()
        errors = [
            error for account in balances if (error := self._ledger.balance_error(account, balances[account]))
        ]
        notes = [f"{error}." for error in errors[:ERRORS_DESCRIBED_MAX]]
        if len(errors) > ERRORS_DESCRIBED_MAX:
            notes.append(f"{len(errors) - ERRORS_DESCRIBED_MAX:,} more accounts have a wrong balance.")
        total, expected_total = sum(balances.values()), len(balances) * initial_balance
        has_read_all_used_accounts = balances.keys() >= set(self._ledger.used)
        is_conserved = (total == expected_total) if has_read_all_used_accounts else None
        if len(balances) < account_count:
            notes.append(
                f"{account_count - len(balances):,} of {account_count:,} accounts could not be read in time"
                + ("." if is_conserved is not None else ", so the money was not checked.")
            )
        replicas_agree, skip_reason = await self._compare_replicas()
        if skip_reason:
            notes.append(f"Replicas were not compared: {skip_reason}.")
        return {
            "conserved": is_conserved,
            "replicas_agree": replicas_agree,
            "balances_right": not errors,
            "notes": notes,
            "audit": {
                "total": total,
                "expected_total": expected_total,
                "accounts": len(balances),
                "clusters": [],
            },
        }

    # --- balances ---------------------------------------------------------

    async def _read_all(self) -> dict[int, int]:
        """Read the balances of as many accounts as time allows, starting with those that transfers used."""
        used_accounts = self._ledger.used
        other_accounts = sorted(set(range(1, self._topology.accounts + 1)).difference(used_accounts))
        balances: dict[int, int] = {}
        deadline_s = time.monotonic() + READ_ALL_TIMEOUT_S
        await self._read_into([*used_accounts, *other_accounts], balances, deadline_s)
        # A transfer with an unknown outcome may run between the reads of its two accounts, which makes the
        # total look wrong. So read such accounts again until the total is right or time runs out.
        deadline_s = min(deadline_s, time.monotonic() + SETTLE_S)
        while (
            self._ledger.unsettled
            and sum(balances.values()) != len(balances) * self._topology.initial_balance
        ):
            if time.monotonic() + RETRY_PAUSE_S > deadline_s:
                break
            await asyncio.sleep(RETRY_PAUSE_S)
            await self._read_into(self._ledger.unsettled, balances, deadline_s)
        return balances

    async def _read_into(self, accounts: Iterable[int], balances: dict[int, int], deadline_s: float) -> None:
        unread_accounts = iter(accounts)  # shared by all readers

        async def read_remaining() -> None:
            for account in unread_accounts:
                if time.monotonic() > deadline_s:
                    return
                balance = await self._read_balance(account, deadline_s)
                if balance is not None:
                    balances[account] = balance

        readers = [asyncio.create_task(read_remaining()) for _ in range(OUTSTANDING_MAX)]
        try:
            await asyncio.gather(*readers)
        finally:
            for reader in readers:
                reader.cancel()

    async def _read_balance(self, account: int, deadline_s: float) -> int | None:
        deadline_s = min(deadline_s, time.monotonic() + SETTLE_S)
        while time.monotonic() <= deadline_s:
            reply = await self._requests.ask("balance", account=account)
            if isinstance(reply.value, BalanceAnswer):
                return reply.value.balance
            if reply.error not in (LATE, UNAVAILABLE):
                raise self._requests.kill_for_impossible_answer(f"the balance of {account}", reply)
            await asyncio.sleep(RETRY_PAUSE_S)
        return None

    # --- replicas ---------------------------------------------------------

    async def _compare_replicas(self) -> tuple[bool | None, str]:
        """Check whether all nodes of each cluster print the same balances.

        Returns ``(True, "")`` or ``(False, "")``, or ``(None, reason)`` if they could not be compared.
        """
        used_accounts = self._ledger.used
        cluster_size = len(self._topology.clusters[0].members)
        if len(used_accounts) * cluster_size > PRINTED_BALANCES_MAX:
            return None, f"{len(used_accounts):,} accounts are too many for print_db"
        deadline_s = time.monotonic() + SETTLE_S
        while True:
            reply = await self._requests.ask("print_db")
            if not isinstance(reply.value, Database):
                if reply.error == UNSUPPORTED:
                    return None, "the program has no print_db"
                return None, f"print_db gave {reply}"
            if self._printed_balances_match(reply.value, used_accounts):
                return True, ""
            if time.monotonic() > deadline_s:
                return False, ""
            await asyncio.sleep(RETRY_PAUSE_S)

    def _printed_balances_match(self, database: Database, used_accounts: Sequence[int]) -> bool:
        initial_balance = self._topology.initial_balance
        for account in used_accounts:
            cluster = self._topology.initial_owner(account)
            assert cluster is not None
            balances = {
                database.nodes.get(node, {}).get(account, initial_balance) for node in cluster.members
            }
            if len(balances) > 1:
                return False
        return True


class NoOutcomeError(Exception):
    """It is unknown whether a transfer has run or will run."""


class ProgramClient(EngineClient):
    failures = (NoOutcomeError, ProgramError)

    def __init__(self, requests: Requests, topology: Topology, ledger: LoadLedger) -> None:
        super().__init__(topology)
        self._requests = requests
        self._ledger = ledger

    async def start(self, clusters: Iterable[ClusterId] | None = None) -> None: ...

    async def disconnect(self) -> None: ...

    async def transfer(self, legs: tuple[int, ...], versions: dict[int, int]) -> str | None:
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
        (account,) = accounts
        reply = await self._requests.ask("balance", account=account)
        if isinstance(reply.value, BalanceAnswer):
            return {account: (0, reply.value.balance)}
        if reply.error == LATE:
            raise NoOutcomeError(LATE)
        raise self._error_for(f"the balance of {account}", reply)

    def named(self, failure: Exception) -> str:
        return str(failure)

    def _error_for(self, request: str, reply: Reply) -> Exception:
        """The error to raise for a failed request. Any error but ``UNAVAILABLE`` also kills the program."""
        if reply.error == UNAVAILABLE:
            return RefusedError(UNAVAILABLE)
        return self._requests.kill_for_impossible_answer(request, reply)


class LoadLedger:
    def __init__(self, initial: int) -> None:
        self._initial_balance = initial
        self._committed_change: defaultdict[int, int] = defaultdict(int)
        self._unknown_change_range: defaultdict[int, list[int]] = defaultdict(lambda: [0, 0])
        """For each account, the [minimum, maximum] change from transfers with unknown outcomes."""

    def record_committed(self, legs: Sequence[int]) -> None:
        for account, change in zip(legs[::2], legs[1::2], strict=True):
            self._committed_change[account] += change

    def record_unknown(self, legs: Sequence[int]) -> None:
        """Record a transfer that may run at any time from now on, or never."""
        for account, change in zip(legs[::2], legs[1::2], strict=True):
            self._committed_change[account] += 0  # creates the key, so that `used` lists it
            bound_index = 1 if change > 0 else 0  # a credit raises the maximum, a debit lowers the minimum
            self._unknown_change_range[account][bound_index] += change

    @property
    def used(self) -> list[int]:
        return sorted(self._committed_change)

    @property
    def unsettled(self) -> list[int]:
        """The accounts that a transfer with an unknown outcome may still change."""
        return sorted(self._unknown_change_range)

    def bounds(self, account: int) -> tuple[int, int]:
        committed_balance = self._initial_balance + self._committed_change.get(account, 0)
        min_change, max_change = self._unknown_change_range.get(account, (0, 0))
        return committed_balance + min_change, committed_balance + max_change

    def balance_error(self, account: int, balance: int) -> str:
        lowest, highest = self.bounds(account)
        if lowest <= balance <= highest:
            return ""
        allowed_text = f"{lowest:,}" if lowest == highest else f"{lowest:,} to {highest:,}"
        return f"account {account} holds {balance:,}, but its transfers' outcomes imply {allowed_text}"


class Requests:
    """Sends a benchmark's requests to a student's program, with a limit on how many are in flight.

    The future ``ended`` gets an exception once the program cannot answer any more.
    """

    def __init__(self, program: Program) -> None:
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._program = program
        self._free_slots = asyncio.Semaphore(OUTSTANDING_MAX)
        self._last_answer_at_s = 0.0

    async def ask(self, op: str, **fields: Any) -> Reply:
        async with self._free_slots:
            sent_at_s = time.monotonic()
            try:
                reply = await self._program.ask(op, **fields)
                # One timeout (LATE) is fatal only if no other request was answered during the wait.
                if reply.error == LATE and self._last_answer_at_s < sent_at_s:
                    raise ProgramError(f"it fell silent: {reply.text}; flush standard output after each line")
            except ProgramError as error:
                self.end(str(error))
                raise
        if reply.error != LATE:
            self._last_answer_at_s = time.monotonic()
        return reply

    def kill_for_impossible_answer(self, request: str, reply: Reply) -> ProgramError:
        """Kill the program for an answer that no correct bank gives; returns the error to raise."""
        cause = f"it answered a request for {request} with {reply}"
        self.end(cause)
        return ProgramError(cause)

    def end(self, cause: str) -> None:
        if not self.ended.done():
            self._program.end(cause)
            self.ended.set_exception(ProgramError(cause))
            self.ended.exception()  # keeps asyncio from logging the error if nobody awaits the future

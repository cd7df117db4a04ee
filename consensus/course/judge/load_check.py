"""Checks a student's program after a benchmark: its total money, each balance, and whether replicas agree."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Sequence
from typing import Any, Final

from consensus.course.judge.load_ledger import LoadLedger
from consensus.course.judge.load_requests import Requests
from consensus.course.judge.protocol import LATE, UNAVAILABLE, UNSUPPORTED, BalanceAnswer, Database
from consensus.protocol.topology import Topology

READ_ALL_TIMEOUT_S: Final = 30.0
"""Accounts that have not been read within this time are not checked."""
SETTLE_S: Final = 12.0
"""Timeout for replicas to agree, and for an account to become readable."""
RETRY_PAUSE_S: Final = 0.2
ERRORS_DESCRIBED_MAX: Final = 3
"""Maximum number of wrong balances that are described individually."""
PRINTED_BALANCES_MAX: Final = 200_000
"""The ``print_db`` request is skipped if it would return more balances than this. Its answer is a single
line, and the length of a line is limited."""


class LoadCheck:
    """Compares the program's balances with ``ledger``, which adds up the transfers of the benchmark."""

    def __init__(self, requests: Requests, topology: Topology, ledger: LoadLedger) -> None:
        self._requests = requests
        self._topology = topology
        self._ledger = ledger

    async def run(self) -> dict[str, Any]:
        """Run the checks, and return a result in the format of :func:`consensus.supervisor.audit.audit`.

        A field is None if its check could not be made. There are two additional fields. ``balances_right``
        says whether each balance matches the ledger. ``notes`` lists what is wrong or was not checked.

        Raises:
            ProgramError: the program has exited.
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
        """Read accounts into ``balances``, with the maximum number of concurrent requests."""
        unread_accounts = iter(accounts)  # shared by all readers

        async def read_remaining() -> None:
            for account in unread_accounts:
                if time.monotonic() > deadline_s:
                    return
                balance = await self._read_balance(account, deadline_s)
                if balance is not None:
                    balances[account] = balance

        readers = [asyncio.create_task(read_remaining()) for _ in range(self._requests.outstanding_max)]
        try:
            await asyncio.gather(*readers)
        finally:
            for reader in readers:
                reader.cancel()

    async def _read_balance(self, account: int, deadline_s: float) -> int | None:
        """Read an account; None if it is not available in time."""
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

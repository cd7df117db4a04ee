"""Retries a transaction that aborted for a transient reason, such as a lock conflict."""

import asyncio
from typing import Final

import msgspec

from consensus.client.bank import BankClient
from consensus.client.results import ABORTED, TRANSIENT, TxResult

PAUSE_FIRST_S: Final = 0.005
PAUSE_MAX_S: Final = 0.16


async def submit_until(
    client: BankClient, legs: tuple[int, ...], deadline_s: float, *, keep: bool = False
) -> TxResult:
    """Run a transaction; if it aborts for a :data:`TRANSIENT` reason, run it again until the deadline.

    Each attempt is a separate transaction. It is submitted only after the previous attempt has aborted, so at
    most one attempt commits.

    Args:
        legs: the accounts and the changes of their balances, as ``(account, delta, account, delta, …)``.
        deadline_s: the time limit for all attempts together, in seconds from now.
        keep: have the nodes trace every attempt in full.

    Returns:
        The last attempt's result, with the latency of all attempts together.

    Raises:
        ValueError, ClientError: see :meth:`BankClient.submit`.
    """
    loop = asyncio.get_running_loop()
    started_at = loop.time()
    pause_s = PAUSE_FIRST_S
    elapsed_s = 0.0
    while True:
        result = await client.submit(legs, deadline_s=deadline_s - elapsed_s, keep=keep)
        elapsed_after_pause_s = loop.time() - started_at + pause_s
        is_transient = result.outcome == ABORTED and result.reason in TRANSIENT
        if not is_transient or elapsed_after_pause_s >= deadline_s:
            return msgspec.structs.replace(result, latency_ms=elapsed_s * 1e3 + result.latency_ms)
        await asyncio.sleep(pause_s)
        elapsed_s = loop.time() - started_at
        if elapsed_s >= deadline_s:
            return msgspec.structs.replace(result, latency_ms=elapsed_s * 1e3)
        pause_s = min(2 * pause_s, PAUSE_MAX_S)

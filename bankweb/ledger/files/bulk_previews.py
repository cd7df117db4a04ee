"""The totals of a file before it is paid, and whether its payers have the money."""

import asyncio
from typing import Any, Final

from bankweb.ledger.files.bulks import Transfers
from bankweb.ledger.gateway import gateway
from bankweb.orchestration import births
from bankweb.rest.problems import Problem
from consensus.files.payment_totals import Totals
from consensus.protocol.messages.client import Level

PAYERS_CHECKED: Final = 50
BALANCE_WAIT_S: Final = 0.5


async def totals(transfers: Transfers) -> dict[str, Any]:
    last_account = await births.fresh_last_account()
    sums = await asyncio.to_thread(Totals, transfers, last_account)
    largest = [account for account, _ in sums.owed.most_common(PAYERS_CHECKED)]
    balances = await asyncio.gather(*map(_balance_of, largest))
    return await asyncio.to_thread(sums.figures, dict(zip(largest, balances, strict=True)))


async def _balance_of(account: int) -> int | None:
    """The balance of ``account``; None if the bank does not answer at once, which the preview then says."""
    try:
        result = await asyncio.wait_for(gateway().read(account, Level.LINEARIZABLE, 0, ()), BALANCE_WAIT_S)
    except TimeoutError, Problem:
        return None
    return result.values[account][1] if result.outcome == "ok" else None

"""The accounts that somebody has just used by hand. The site's own transfers leave them alone."""

from __future__ import annotations

import time
from collections.abc import Iterable
from functools import cache
from typing import Final

from bankweb.orchestration.bank import topology
from consensus.protocol.types import AccountId

SPARED_S: Final = 3_600.0
SPARED_MAX: Final = 200
"""Only the newest are spared, and at most a quarter of the bank: a script may use every account."""


class Spared:
    def __init__(self) -> None:
        self._used_at: dict[AccountId, float] = {}
        """Oldest first."""

    def note(self, accounts: Iterable[AccountId]) -> None:
        used_at, most = self._used_at, min(SPARED_MAX, topology().accounts // 4)
        for account in accounts:
            used_at.pop(account, None)
            used_at[account] = time.monotonic()
            if len(used_at) > most:
                del used_at[next(iter(used_at))]

    def __contains__(self, account: AccountId) -> bool:
        return account in self._used_at and time.monotonic() - self._used_at[account] < SPARED_S

    def accounts(self) -> set[AccountId]:
        return {account for account in self._used_at if account in self and account <= topology().accounts}


@cache
def spared() -> Spared:
    return Spared()

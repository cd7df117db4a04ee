"""The accounts that somebody has just used by hand. A plan for trial transfers does not move them."""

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

    def accounts(self) -> set[AccountId]:
        since, last = time.monotonic() - SPARED_S, topology().accounts
        return {account for account, at in self._used_at.items() if at > since and account <= last}


@cache
def spared() -> Spared:
    return Spared()

"""Remembers the accounts that a person has used in the last hour.

A redistribution that is planned from the site's own demonstration traffic does not move these accounts.
"""

import time
from collections.abc import Iterable
from functools import cache
from itertools import islice
from typing import Final

from bankweb.orchestration import births
from consensus.protocol.types import AccountId

SPARED_S: Final = 3_600.0
SPARED_MAX: Final = 200
"""At most this many of the most recently used accounts are remembered, since a script may use every account.

For the same reason, no more than a quarter of the bank is ever spared.
"""


class Spared:
    def __init__(self) -> None:
        self._used_at: dict[AccountId, float] = {}
        """When each account was last used, on the monotonic clock. The oldest entry is first."""

    def note(self, accounts: Iterable[AccountId]) -> None:
        used_at = self._used_at
        for account in accounts:
            used_at.pop(account, None)
            used_at[account] = time.monotonic()
            if len(used_at) > SPARED_MAX:
                del used_at[next(iter(used_at))]

    def accounts(self) -> set[AccountId]:
        since, last = time.monotonic() - SPARED_S, births.last_account()
        newest = islice(reversed(self._used_at.items()), last // 4)
        return {account for account, at in newest if at > since and account <= last}


@cache
def spared() -> Spared:
    return Spared()

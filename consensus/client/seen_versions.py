"""The account versions that a caller has seen, for reads at the level read-your-writes.

An account's version counts its committed changes. A read-your-writes read sends the versions recorded here,
and its answer is at least as new as they are.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from cachetools import FIFOCache

from consensus.protocol.types import AccountId

SEEN_MAX: Final = 100_000
"""Maximum number of accounts to remember. The least recently seen accounts are dropped first."""


class SeenVersions:
    """For each account, the highest version that the bank has returned to the caller."""

    def __init__(self) -> None:
        self._versions: FIFOCache[AccountId, int] = FIFOCache(SEEN_MAX)

    def note(self, accounts: Mapping[Any, Mapping[str, int]]) -> None:
        """Record the versions in a transaction's result.

        ``accounts`` maps each account id, as an int or a string, to its fields ``version`` and ``balance``.
        """
        self.note_versions((int(account), fields["version"]) for account, fields in accounts.items())

    def note_versions(self, pairs: Iterable[tuple[AccountId, int]]) -> None:
        for account, version in pairs:
            self._versions[account] = max(self._versions.get(account, 0), version)

    def versions(self, accounts: Sequence[AccountId]) -> tuple[int, ...]:
        """The versions that a read-your-writes read must require; 0 for accounts never seen."""
        return tuple(self._versions.get(account, 0) for account in accounts)

    def forget(self, accounts: Iterable[AccountId]) -> None:
        """Drop ``accounts``. Called when the bank no longer has the versions that are recorded for them."""
        for account in accounts:
            self._versions.pop(account, None)

    def clear(self) -> None:
        """Drop all accounts. Called after a reset of the bank, when versions start over."""
        self._versions.clear()

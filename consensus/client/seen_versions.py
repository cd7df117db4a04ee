"""The account versions that a caller has seen, for read-your-writes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from consensus.protocol.types import AccountId

SEEN_MAX: Final = 100_000
"""Maximum number of accounts; the least recently seen are dropped first."""


class SeenVersions:
    """The highest version of each account in any answer."""

    def __init__(self) -> None:
        self._versions: dict[AccountId, int] = {}

    def note(self, accounts: Mapping[Any, Mapping[str, int]]) -> None:
        """Record the accounts of a transaction's result, a mapping from id (int or string) to fields."""
        self.note_versions((int(account), value["version"]) for account, value in accounts.items())

    def note_versions(self, pairs: Iterable[tuple[AccountId, int]]) -> None:
        """Record the (account, version) pairs of a read's result."""
        for account, version in pairs:
            # Removing and reinserting moves the account to the end, as the most recently seen.
            before = self._versions.pop(account, 0)
            self._versions[account] = max(before, version)
        while len(self._versions) > SEEN_MAX:
            del self._versions[next(iter(self._versions))]

    def versions(self, accounts: Sequence[AccountId]) -> tuple[int, ...]:
        """The versions that a read-your-writes read must require; 0 for accounts never seen."""
        return tuple(self._versions.get(account, 0) for account in accounts)

    def forget(self, accounts: Iterable[AccountId]) -> None:
        """Drop accounts whose versions the bank does not have any more."""
        for account in accounts:
            self._versions.pop(account, None)

    def clear(self) -> None:
        """Drop all accounts. Called after a reset of the bank, when versions start over."""
        self._versions.clear()

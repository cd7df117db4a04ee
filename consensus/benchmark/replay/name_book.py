"""Remembers which account id each account name in a replayed file was given on a running bank.

The mapping (the *book*) is the file ``names.json`` in the bank's data folder, and holds until a reset or a
restore. Only the holder of the bank's experiment lock writes it.
"""

import itertools
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, Literal

import msgspec

from consensus.benchmark.generator import LoadError
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.protocol.types import AccountId
from consensus.storage.files import Files

FILE_NAME: Final = "names.json"
STATUS_TIMEOUT_S: Final = 5.0


class _Head(msgspec.Struct):
    format: int


class _Stored(msgspec.Struct):
    format: Literal[1]
    incarnation: int
    accounts: dict[str, AccountId]


async def incarnation_of(admin: AdminClient) -> int:
    """The bank's incarnation: the highest that any node reports. Raises OperatorError if none answers."""
    statuses = await admin.statuses(timeout_s=STATUS_TIMEOUT_S)
    incarnation = max((int(status.get("incarnation") or 0) for status in statuses.values()), default=0)
    if not incarnation:
        raise OperatorError("no node of the bank is up")
    return incarnation


class NameBook:
    """Maps the account names of replayed files to account ids, for the bank whose data are in ``folder``.

    A mapping that was stored in another ``incarnation`` is ignored. Without a folder, nothing is stored.

    Raises:
        LoadError: the file is damaged, or of a newer release.
    """

    def __init__(self, folder: Path | None = None, incarnation: int = 0) -> None:
        self._path = None if folder is None else folder / FILE_NAME
        self._incarnation = incarnation
        self.accounts: dict[str, AccountId] = {}
        if self._path is not None and self._path.exists():
            try:
                data = self._path.read_bytes()
                if msgspec.json.decode(data, type=_Head).format > 1:
                    raise LoadError(f"{self._path} was written by a newer release; use that release")
                stored = msgspec.json.decode(data, type=_Stored)
            except msgspec.DecodeError as error:
                raise LoadError(
                    f"{self._path} cannot be read ({error}); delete it to forget the names"
                ) from error
            if stored.incarnation == incarnation:
                self.accounts = stored.accounts

    def by_account(self) -> dict[AccountId, str]:
        return {account: name for name, account in self.accounts.items()}

    def require_room(self, names: Sequence[str], bank_accounts: int) -> None:
        new_count = sum(name not in self.accounts for name in names)
        spare = bank_accounts - len(self.accounts)
        if new_count > spare:
            raise LoadError(
                f"replay: the trace has {new_count:,} new names, the bank {spare:,} accounts without one; "
                "replay it on a private bank, without --bank and --accounts"
            )

    def number(self, names: Sequence[str], bank_accounts: int) -> list[AccountId]:
        """Return the account id for each of ``names``. New names get the lowest ids that have no name yet."""
        self.require_room(names, bank_accounts)
        named = set(self.accounts.values())
        unnamed = (account for account in itertools.count(1) if account not in named)
        self.add(zip([name for name in names if name not in self.accounts], unnamed, strict=False))
        return [self.accounts[name] for name in names]

    def add(self, accounts: Iterable[tuple[str, AccountId]]) -> None:
        self.accounts.update(accounts)
        if self._path is not None:
            Files().replace_file(
                self._path, msgspec.json.encode(_Stored(1, self._incarnation, self.accounts))
            )

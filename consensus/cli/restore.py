"""Replace a running bank's state with a backup.

All changes since the backup are lost. The backup's history of transfers replaces the bank's. The site
keeps its keys, references and paid files, and gets those of the backup.
"""

import argparse
import asyncio
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from consensus import project
from consensus.cli.common import command, target_bank
from consensus.client.admin_client import AdminClient
from consensus.supervisor import backup, backup_archive, backup_history, site_books
from consensus.supervisor.backup import UnconfirmedError
from consensus.supervisor.backup_archive import Archive, BackupError
from consensus.supervisor.temporary_bank import to_stderr

EXIT_UNCONFIRMED: Final = 3


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="the backup")
    target_bank.add_arguments(parser)
    parser.add_argument(
        "--force", action="store_true", help="restore a backup that does not hold a whole bank"
    )
    parser.add_argument(
        "--no-history",
        action="store_true",
        help="leave out the backup's history, so that statements begin anew",
    )
    parser.add_argument(
        "--only-keys",
        action="store_true",
        help="only add the backup's keys, references and paid files, and leave the balances as they are",
    )


def main(options: dict[str, Any]) -> int:
    """Restore the backup.

    The exit status is 1 if the bank is unchanged, and 3 if the nodes did not confirm.
    """
    return command.run("restore", _restore(options))


async def _restore(options: dict[str, Any]) -> int:
    if not options["file"].is_file():
        raise command.UsageError(f"there is no file {options['file']}")
    async with target_bank.connected(options, what="restore", title="A restore") as admin:
        try:
            with backup_archive.opened(options["file"]) as archive:
                books = _Books(archive, options)
                try:
                    if options.get("only_keys"):
                        return await _add_only_keys(admin, archive, books)
                    return await _restore_all(admin, books, options)
                finally:  # a repeated command would find these users, and not list them
                    books.list_added_people()
        except BackupError as error:
            command.print_error("restore", error)
            return EXIT_UNCONFIRMED if isinstance(error, UnconfirmedError) else command.EXIT_FAILED


async def _restore_all(admin: AdminClient, books: _Books, options: dict[str, Any]) -> int:
    summary = await backup.restore(
        admin,
        options["file"],
        to_stderr,
        force=bool(options.get("force")),
        history=not options.get("no_history"),
        before_upload=books.add,
    )
    await books.conclude(admin)
    sys.stdout.write(
        f"the bank is restored to its state of {summary.made_at}: {summary.total:,} in all accounts\n"
    )
    books.report()
    return 0


async def _add_only_keys(admin: AdminClient, archive: Archive, books: _Books) -> int:
    if site_books.HEAD_MEMBER not in archive:
        raise BackupError(f"{archive.name} holds no keys; nothing was done")
    await asyncio.to_thread(backup_history.verify_all_else, archive)
    async with admin.exclusive("A restore"):
        await books.add()
        await books.conclude(admin)
    if not books.failures:
        sys.stdout.write(f"the keys, references and paid files of {archive.name} are added\n")
    books.report()
    return command.EXIT_FAILED if books.failures or books.are_keys_lost else 0


class _Books:
    """Restores the parts of a backup that the nodes do not hold: the site's payment records.

    Errors are collected in ``failures``, since a site that is down must not prevent a restore.
    """

    def __init__(self, archive: Archive, options: dict[str, Any]) -> None:
        self._archive, self._options = archive, options
        self._site = target_bank.site(options)
        self._restoration = site_books.Restoration(self._site, archive, to_stderr)
        self._site_takes_part = site_books.HEAD_MEMBER in archive
        self.failures: list[str] = []
        self.are_keys_lost = False

    async def add(self) -> None:
        """Add the backup's records to the site's. Call this before the nodes are restored."""
        await self._at_site(self._restoration.add)

    async def conclude(self, admin: AdminClient) -> None:
        incarnation = max((status["incarnation"] for status in (await admin.statuses()).values()), default=0)
        await self._at_site(partial(self._restoration.conclude, incarnation))
        await self._at_site(self._ask_for_lost_keys)

    async def _ask_for_lost_keys(self) -> None:
        self.are_keys_lost = await site_books.has_lost_keys(self._site)

    async def _at_site(self, step: Callable[[], Awaitable[None]]) -> None:
        try:
            if self._site_takes_part:
                await step()
        except site_books.SiteError as error:
            self._site_takes_part = False
            self.failures.append(f"the site has not got all keys, references and paid files: {error}")

    def list_added_people(self) -> None:
        if names := ", ".join(self._restoration.added_people):
            sys.stdout.write(
                "these users are restored, but have no access until an admin lets them in under People: "
                f"{names}\n"
            )

    def report(self) -> None:
        if self.are_keys_lost:
            command.print_error(
                "restore",
                "keys are still missing: the bank has payments that neither the site nor this backup knows, "
                f"so the site refuses new keys and files. {site_books.LOST_KEYS_REMEDY}",
            )
        elif self._site.exists and site_books.END_MEMBER not in self._archive:
            to_stderr("This backup lacks keys. If the site lacks one too, it refuses new keys and files.")
        for failure in self.failures:
            command.print_error("restore", failure)
        if self.failures:
            file, bank = project.shell_path(self._options["file"]), command.bank_option(self._options)
            to_stderr(f"To add them later: {project.command('restore')} {file} --only-keys {bank}")

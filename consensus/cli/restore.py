"""Replace a running bank's state with a backup.

All changes since the backup are lost. The backup's history of transfers replaces the bank's. The site
keeps its keys, references and paid files, and gets those of the backup.
"""

import argparse
import asyncio
import sys
from pathlib import Path
from typing import Any, Final

from consensus import project
from consensus.backups import backup_archive, checking, folding, restoring, site_books
from consensus.backups.backup_archive import BackupError
from consensus.backups.restoring import UnconfirmedError
from consensus.cli.common import command, target_bank
from consensus.client.admin_client import AdminClient
from consensus.history.holdings import Span, without
from consensus.supervisor.temporary_bank import to_stderr
from consensus.wording import listed, numbered, printable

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
        "--overwrite", action="store_true", help="restore another bank's backup into a bank that is in use"
    )
    task = parser.add_mutually_exclusive_group()
    task.add_argument(
        "--only-keys",
        action="store_true",
        help="only add the backup's keys, references and paid files, and leave the balances as they are",
    )
    task.add_argument(
        "--check", action="store_true", help="only verify the backup and say what it holds; needs no bank"
    )


def main(options: dict[str, Any]) -> int:
    """Restore the backup.

    The exit status is 1 if the bank is unchanged, and 3 if the nodes did not confirm.
    """
    return command.run("restore", _run(options))


async def _run(options: dict[str, Any]) -> int:
    path: Path = options["file"]
    if path.is_dir():
        raise command.UsageError(f"{path} is a folder; if it is an unpacked backup, zip what is inside it")
    if not path.is_file():
        raise command.UsageError(f"there is no file {path}")
    try:
        return _check(options) if options.get("check") else await _restore(options)
    except BackupError as error:
        command.print_error("restore", error)
        return EXIT_UNCONFIRMED if isinstance(error, UnconfirmedError) else command.EXIT_FAILED


async def _restore(options: dict[str, Any]) -> int:
    async with target_bank.connected(options, what="restore", title="A restore") as admin:
        books = site_books.Restoration(target_bank.site(options), to_stderr)
        try:
            return await (_add_only_keys if options.get("only_keys") else _restore_all)(admin, books, options)
        except asyncio.CancelledError:
            _warn_of_missing_keys(books, options)
            raise
        finally:  # a repeated command would find these users, and not list them
            if names := ", ".join(books.added_people):
                sys.stdout.write(
                    "these users are restored, but have no access until an admin lets them in under People: "
                    f"{names}\n"
                )


async def _restore_all(admin: AdminClient, books: site_books.Restoration, options: dict[str, Any]) -> int:
    summary = await restoring.restore(
        admin,
        options["file"],
        to_stderr,
        force=bool(options.get("force")),
        history=not options.get("no_history"),
        overwrite=bool(options.get("overwrite")),
        books=books,
    )
    sys.stdout.write(
        f"the bank is restored to its state of {summary.made_at}: {summary.total:,} in all accounts\n"
    )
    _warn_of_missing_keys(books, options)
    return 0


async def _add_only_keys(admin: AdminClient, books: site_books.Restoration, options: dict[str, Any]) -> int:
    await restoring.restore_only_keys(admin, options["file"], books)
    if not books.failure:
        sys.stdout.write(f"the keys, references and paid files of {options['file']} are added\n")
    _warn_of_missing_keys(books, options)
    return command.EXIT_FAILED if books.failure or books.are_keys_lost else 0


def _warn_of_missing_keys(books: site_books.Restoration, options: dict[str, Any]) -> None:
    if books.are_keys_lost:
        command.print_error(
            "restore",
            "keys are still missing: the bank has payments that neither the site nor this backup knows, "
            f"so the site refuses new keys and files. {site_books.LOST_KEYS_REMEDY}",
        )
    if books.failure:
        command.print_error("restore", books.failure)
        to_stderr(_how_to_add_keys(options))


def _how_to_add_keys(options: dict[str, Any]) -> str:
    file, bank = project.shell_path(options["file"]), command.bank_option(options)
    return f"To add them later: {project.command('restore')} {file} --only-keys {bank}"


def _check(options: dict[str, Any]) -> int:
    wants_history = not options.get("no_history")
    with backup_archive.opened(options["file"]) as archive:
        checked = checking.check(archive, force=bool(options.get("force")), history=wants_history)
    contents, keys = checked.contents, checked.keys
    facts = {
        "made at": contents.metadata.made_at,
        "bank": (contents.cut and contents.cut.bank) or "not recorded",
        "clusters": listed(contents.states),
        "accounts": f"{contents.last_account:,}",
        "total": f"{contents.metadata.total:,}",
        "history": _history_text(checked) if wants_history and not checked.faults else "left out",
        "keys": "none" if keys is None else f"{keys.keys:,}{'' if keys.is_whole else ', but not all'}",
    }
    verdict = f"is torn: {'; '.join(checked.faults)}" if checked.faults else "is a sound backup"
    sys.stdout.write(f"{options['file']} {verdict}\n")
    sys.stdout.writelines(f"  {name:8}  {printable(text)}\n" for name, text in facts.items())
    return 0


def _history_text(checked: checking.Checked) -> str:
    if not checked.inventories:
        return "none"
    logs = folding.logs_in(checked.contents.states)
    inventories = checked.inventories.items()
    with_gaps = [own for own, each in inventories if without(Span(1, logs[own].last_slot), each.parts)]
    return f"with gaps in {numbered('cluster', with_gaps)}" if with_gaps else "complete"

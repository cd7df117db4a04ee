"""Save a running bank, with its history of transfers and the site's keys, in one file.

The bank keeps serving transfers. The file holds no password, token or secret.
"""

import argparse
import sys
from pathlib import Path
from typing import Any

from consensus import project
from consensus.cli.common import command, target_bank
from consensus.supervisor import backup, site_books
from consensus.supervisor.backup_archive import Draft
from consensus.supervisor.backup_file import BackupError
from consensus.supervisor.consistent_cut import CutError
from consensus.supervisor.temporary_bank import to_stderr


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="the backup")
    target_bank.add_arguments(parser)
    parser.add_argument(
        "--no-history",
        action="store_true",
        help="leave out the history of transfers, which is most of the file",
    )


def main(options: dict[str, Any]) -> int:
    """Make the backup. The exit status is 1 if no backup was written."""
    return command.run("backup", _save(options))


async def _save(options: dict[str, Any]) -> int:
    command.require_writable("FILE", options["file"])
    gaps: list[str] = []

    async def add_books(draft: Draft) -> None:
        gaps.extend(await _add_books(draft, options))

    async with target_bank.connected(options, what="backup", title="A backup") as admin:
        try:
            metadata, account_count = await backup.save(
                admin,
                options["file"],
                to_stderr,
                history=not options.get("no_history"),
                add_members=add_books,
            )
        except (BackupError, CutError) as error:
            command.print_error("backup", error)
            return command.EXIT_FAILED
    size_bytes = options["file"].stat().st_size
    size = f"{size_bytes / 1e6:.1f} MB" if size_bytes >= 1e6 else f"{size_bytes / 1e3:.1f} kB"
    sys.stdout.write(
        f"{options['file']}: {metadata.total:,} in {account_count:,} accounts, {size}\n"
        f"To go back to this state: {project.command('restore')} {project.shell_path(options['file'])} "
        f"{command.bank_option(options)}\n"
    )
    for gap in gaps:
        command.print_error("backup", gap)
    return 0


async def _add_books(draft: Draft, options: dict[str, Any]) -> list[str]:
    """Add to a backup the records that prevent paying twice, which the nodes do not hold.

    These are the site's idempotency keys, references and paid files.
    Returns a message for each part that is missing, since the balances are worth saving without it.
    """
    site, gaps = target_bank.site(options), []
    try:
        if site.exists:
            if await site_books.has_lost_keys(site):
                gaps.append(
                    "this backup lacks keys that the site has lost, so new keys and files are refused, also "
                    f"after a restore. {site_books.LOST_KEYS_REMEDY}. Then repeat the backup"
                )
            await site_books.save(site, draft, to_stderr)
    except site_books.SiteError as error:
        gaps.append(
            f"this backup lacks the site's keys, references and paid files: {error}. Repeat it once the site "
            "runs. After a restore of this one, a site that lacks them refuses new keys and files"
        )
    return gaps

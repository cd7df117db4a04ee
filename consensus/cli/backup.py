"""Save a running bank, with its history of transfers and the site's keys, in one file.

The bank keeps serving transfers. The file holds no password, token or secret.
"""

import argparse
import sys
from pathlib import Path
from typing import Any

from consensus import project
from consensus.backups import backup
from consensus.backups.backup_file import BackupError
from consensus.cli.common import command, target_bank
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
    parser.add_argument(
        "--no-keys", action="store_true", help="leave out the site's keys, references and paid files"
    )


def main(options: dict[str, Any]) -> int:
    """Make the backup. The exit status is 1 if FILE was not written."""
    return command.run("backup", _save(options))


async def _save(options: dict[str, Any]) -> int:
    command.require_writable("FILE", options["file"])
    async with target_bank.connected(options, what="backup", title="A backup") as admin:
        site = target_bank.site(options)
        try:
            saved = await backup.save(
                admin,
                options["file"],
                to_stderr,
                history=not options.get("no_history"),
                site=site if site.exists and not options.get("no_keys") else None,
            )
        except (BackupError, CutError) as error:
            command.print_error("backup", error)
            return command.EXIT_FAILED
    size_bytes = saved.path.stat().st_size
    size = f"{size_bytes / 1e6:.1f} MB" if size_bytes >= 1e6 else f"{size_bytes / 1e3:.1f} kB"
    sys.stdout.write(
        f"{saved.path}: {saved.metadata.total:,} in {saved.account_count:,} accounts, {size}\n"
        f"To go back to this state: {project.command('restore')} {project.shell_path(saved.path)} "
        f"{command.bank_option(options)}\n"
    )
    if saved.lack:
        command.print_error(
            "backup",
            f"{options['file']} was not written, because this backup lacks keys: {saved.lack}. "
            "To do without them, add --no-keys",
        )
    return command.EXIT_FAILED if saved.lack else 0

"""Save a running bank, with its history of transfers, in one file.

The bank keeps serving transfers.
"""

import argparse
import sys
from pathlib import Path
from typing import Any

from consensus import project
from consensus.cli.common import command, target_bank
from consensus.supervisor import backup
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
    """The exit status is 1 if no backup was written."""
    return command.run("backup", _save(options))


async def _save(options: dict[str, Any]) -> int:
    command.require_writable("FILE", options["file"])
    async with target_bank.connected(options, what="backup", title="A backup") as admin:
        try:
            summary = await backup.save(
                admin, options["file"], to_stderr, history=not options.get("no_history")
            )
        except (BackupError, CutError) as error:
            command.print_error("backup", error)
            return command.EXIT_FAILED
    size_bytes = options["file"].stat().st_size
    size = f"{size_bytes / 1e6:.1f} MB" if size_bytes >= 1e6 else f"{size_bytes / 1e3:.1f} kB"
    sys.stdout.write(
        f"{options['file']}: {summary.total:,} in {summary.accounts:,} accounts, {size}\n"
        f"To go back to this state: {project.command('restore')} {project.shell_path(options['file'])} "
        f"{command.bank_option(options)}\n"
    )
    return 0

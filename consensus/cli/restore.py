"""Replace a running bank's state with a backup.

All changes since the backup are lost. The backup's history of transfers replaces the bank's.
"""

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from consensus.cli.common import command, target_bank
from consensus.supervisor import backup
from consensus.supervisor.backup import UnconfirmedError
from consensus.supervisor.backup_file import BackupError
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


def main(options: dict[str, Any]) -> int:
    """The exit status is 1 if the bank is unchanged, and 3 if the nodes did not confirm."""
    return command.run("restore", _restore(options))


async def _restore(options: dict[str, Any]) -> int:
    if not options["file"].is_file():
        raise command.UsageError(f"there is no file {options['file']}")
    async with target_bank.connected(options, what="restore", title="A restore") as admin:
        try:
            summary = await backup.restore(
                admin,
                options["file"],
                to_stderr,
                force=bool(options.get("force")),
                history=not options.get("no_history"),
            )
        except BackupError as error:
            command.print_error("restore", error)
            return EXIT_UNCONFIRMED if isinstance(error, UnconfirmedError) else command.EXIT_FAILED
    sys.stdout.write(
        f"the bank is restored to its state of {summary.made_at}: {summary.total:,} in all accounts\n"
    )
    return 0

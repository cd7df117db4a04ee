"""``paxos-bank backup FILE`` and ``restore FILE``: save and restore the whole state of a running bank."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from consensus import project
from consensus.cli import command, target_bank
from consensus.supervisor import backup
from consensus.supervisor.backup import BackupError
from consensus.supervisor.consistent_cut import CutError, take_cut
from consensus.supervisor.temporary_bank import to_stderr

SAVE_HELP: Final = "Save the state of a running bank in one file. The bank keeps serving transfers."
RESTORE_HELP: Final = "Replace a running bank's state with a backup. All changes since the backup are lost."


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="the backup")
    target_bank.add_arguments(parser)


def save(options: dict[str, Any]) -> int:
    """Run ``backup``. The exit status is 1 if no backup was written."""
    return command.run("backup", _save(options))


def restore(options: dict[str, Any]) -> int:
    """Run ``restore``. The exit status is 1 if the bank was not restored."""
    return command.run("restore", _restore(options))


async def _save(options: dict[str, Any]) -> int:
    async with target_bank.connected(options, what="backup", title="A backup") as admin:
        try:
            summary = await backup.save(admin, options["file"], to_stderr)
        except (BackupError, CutError) as error:
            sys.stderr.write(f"backup: {error}\n")
            return command.EXIT_FAILED
    size_bytes = options["file"].stat().st_size
    sys.stdout.write(
        f"{options['file']}: {summary.total:,} in {summary.accounts:,} accounts, {size_bytes / 1e6:.1f} MB\n"
        f"To go back to this state: {project.command('restore')} {options['file']}\n"
    )
    return 0


async def _restore(options: dict[str, Any]) -> int:
    async with target_bank.connected(options, what="restore", title="A restore") as admin:
        try:
            summary = await backup.restore(admin, options["file"], to_stderr)
            # Verify the restore by counting the money in a consistent cut (a snapshot across all clusters).
            cut = await take_cut(admin.topology, admin.ask_one, nodes=lambda cluster: cluster.members)
        except (BackupError, CutError) as error:
            sys.stderr.write(f"restore: {error}\n")
            return command.EXIT_FAILED
    if cut.total != summary.total:
        sys.stderr.write(f"restore: the bank has {cut.total:,}, the backup had {summary.total:,}\n")
        return command.EXIT_FAILED
    sys.stdout.write(
        f"the bank is restored to its state of {summary.made_at}: {summary.total:,} in all accounts\n"
    )
    return 0

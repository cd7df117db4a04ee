"""Restart the nodes one by one, for an upgrade or a changed topology.

The bank stays available.
"""

import argparse
import sys
from typing import Any

from consensus import project
from consensus.cli.common import command, target_bank
from consensus.client.operations.rollout import TITLE, rollout
from consensus.client.operations.survey import survey
from consensus.supervisor.temporary_bank import to_stderr
from consensus.wording import numbered


def add_arguments(parser: argparse.ArgumentParser) -> None:
    target_bank.add_arguments(parser)


def main(options: dict[str, Any]) -> int:
    """Restart the nodes. The exit status is 1 if not every node was restarted."""
    return command.run("rollout", _run(options))


async def _run(options: dict[str, Any]) -> int:
    async with target_bank.connected(options, what="rollout", title=TITLE) as admin:
        if planned := (await survey(admin)).planned_in(target_bank.locate(options)[0]):
            raise command.UsageError(
                f"the file plans to replace {numbered('node', planned)}, which a restart would evict. "
                f"Finish or undo that first; see {project.command('status')} {command.bank_option(options)}"
            )
        await rollout(admin, to_stderr)
        sys.stdout.write(f"all {len(admin.topology.nodes)} nodes were restarted\n")
    return 0

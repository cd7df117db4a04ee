"""Restart the nodes one by one, for an upgrade or a changed topology.

The bank stays available.
"""

import argparse
import sys
from typing import Any, Final

from consensus.cli.common import command, target_bank
from consensus.client.operations.rollout import RolloutError, rollout
from consensus.supervisor.temporary_bank import to_stderr

NAME: Final = "rollout"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    target_bank.add_arguments(parser)


def main(options: dict[str, Any]) -> int:
    """Restart the nodes. The exit status is 1 if not every node was restarted."""
    return command.run(NAME, _run(options))


async def _run(options: dict[str, Any]) -> int:
    async with target_bank.connected(options, what="rollout", title="A restart of all nodes") as admin:
        try:
            await rollout(admin, to_stderr)
        except RolloutError as error:
            sys.stderr.write(f"{NAME}: {error}\n")
            return command.EXIT_FAILED
        sys.stdout.write(f"all {len(admin.topology.nodes)} nodes were restarted\n")
    return 0

"""Free the nodes that an interrupted reset or restore has sealed, and keep their data.

It changes nothing if a node has already carried out that reset or restore. A running site frees such nodes by
itself.
"""

import argparse
import sys
from typing import Any

from consensus.cli.common import command, target_bank
from consensus.client.sealing import Sealing
from consensus.wording import numbered

TITLE = "An unsealing"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    target_bank.add_arguments(parser)


def main(options: dict[str, Any]) -> int:
    """Free the nodes. The exit status is 1 if a node stays sealed, or if no node answers."""
    return command.run("unseal", _unseal(options))


async def _unseal(options: dict[str, Any]) -> int:
    async with target_bank.connected(options, what="unseal", title=TITLE) as admin, admin.exclusive(TITLE):
        sealing = Sealing(admin.topology, admin.call, TITLE)
        obstacles = await sealing.unseal()
        if not sealing.nodes:
            await admin.statuses()  # raises if the secret or the release is the cause
            command.print_error("unseal", "no node answers")
            return command.EXIT_FAILED
    for seal, obstacle in obstacles.items():
        if obstacle:
            command.print_error("unseal", f"{seal.title} has left a seal, which stays: {obstacle}")
        else:
            sys.stdout.write(f"{seal.title} had left a seal. It is withdrawn, and the data are kept.\n")
    if not obstacles:
        sys.stdout.write("No node that answers is sealed.\n")
    if silent := [node for node in admin.topology.nodes if node not in sealing.nodes]:
        sys.stdout.write(f"No answer came from {numbered('node', silent)}; run this again once all are up.\n")
    return command.EXIT_FAILED if any(obstacles.values()) else 0

"""Free the nodes that an interrupted reset or restore has sealed.

If the nodes may already have agreed on that command, it is finished. Otherwise it is withdrawn, and the bank
keeps its data. A running site does this by itself.
"""

import argparse
import sys
from typing import Any

from consensus.cli.common import command, target_bank
from consensus.client.sealing import OUTCOMES, Sealing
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
        results = await sealing.unseal()
        if not sealing.nodes:
            await admin.statuses()  # raises if the secret or the release is the cause
            command.print_error("unseal", "no node answers")
            return command.EXIT_FAILED
    for seal, choice, obstacle in results:
        if choice:
            sys.stdout.write(f"{seal.title} had left a seal. {OUTCOMES[choice]}\n")
        if obstacle:
            command.print_error(
                "unseal", f"{seal.title} has left a seal, which stays on some nodes: {obstacle}"
            )
    if not results:
        sys.stdout.write("No node that answers is sealed. If a site has freed them, its log says how.\n")
    if silent := [node for node in admin.topology.nodes if node not in sealing.nodes]:
        sys.stdout.write(f"No answer came from {numbered('node', silent)}; run this again once all are up.\n")
    return command.EXIT_FAILED if any(each.obstacle for each in results) else 0

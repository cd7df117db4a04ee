"""Bootstrap a multi-host bank.

Run it once, when every node is running and has no data.
"""

import argparse
import sys
from functools import partial
from pathlib import Path
from typing import Any, Final

from consensus import project
from consensus.cli.common import command, topology_edit
from consensus.client.operations.formation import form, wait_for_leaders

NAME: Final = "init"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    topology_edit.add_argument(parser)
    parser.add_argument(
        "--wait",
        type=float,
        default=0.0,
        metavar="S",
        help="seconds to wait for nodes that do not answer (0)",
    )


def main(options: dict[str, Any]) -> int:
    """Form the bank. The exit status is 0 if it is formed, whether by this call or an earlier one."""
    return command.run(NAME, _form_bank(options["topology"], options.get("wait", 0.0)))


async def _form_bank(path: Path, wait_s: float) -> int:
    topology, secret = topology_edit.access(path)
    if await form(topology, secret, wait_s, partial(command.print_error, NAME)):
        nodes = (await wait_for_leaders(topology, secret, topology.clusters)).nodes
        sys.stdout.write(f"the bank is formed: {len(nodes)} nodes, and a leader in each cluster\n")
    else:
        status = f"{project.command('status')} --topology {project.shell_path(path)}"
        sys.stdout.write(f"the bank is formed already; nothing was changed. To see its state: {status}\n")
    return 0

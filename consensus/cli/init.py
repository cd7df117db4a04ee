"""Bootstrap a multi-host bank.

Run it once, when every node is running and has no data.
"""

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from consensus.cli.common import command, topology_edit
from consensus.client.admin_client import AdminClient
from consensus.client.operations.formation import FormationError, form, wait_for_leaders

NAME: Final = "init"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")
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


def _report(text: str) -> None:
    sys.stderr.write(f"{NAME}: {text}\n")


async def _form_bank(topology_path: Path, wait_s: float) -> int:
    topology, secret = topology_edit.access(topology_path)
    try:
        is_newly_formed = await form(topology, secret, wait_s, _report)
    except FormationError as error:
        _report(str(error))
        return command.EXIT_FAILED
    if not is_newly_formed:
        sys.stdout.write("the bank is formed already; nothing was changed\n")
        return 0
    await wait_for_leaders(topology, secret, topology.clusters)
    async with AdminClient(topology, secret) as admin:
        topology = await admin.follow()  # the file may list clusters that are retired
    sys.stdout.write(f"the bank is formed: {len(topology.nodes)} nodes, and a leader in each cluster\n")
    return 0

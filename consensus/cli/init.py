"""Bootstrap a multi-host bank.

Run it once, when every node is running and has no data.
"""

import argparse
import asyncio
import sys
import time
from pathlib import Path
from typing import Any, Final

from consensus.cli.common import command
from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.formation import FormationError, NodesMissingError, form
from consensus.net.secret import shared_secret
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology

NAME: Final = "init"
LEADER_WAIT_S: Final = 30.0
POLL_S: Final = 0.05
RETRY_S: Final = 1.0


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
    """The exit status is 0 if the bank is formed, whether by this call or an earlier one."""
    return command.run(NAME, _form_bank(options["topology"], options.get("wait", 0.0)))


async def _form_bank(topology_path: Path, wait_s: float) -> int:
    topology = topology_file.load(topology_path)
    secret = shared_secret(topology_path)
    try:
        is_newly_formed = await _form_once_all_answer(topology, secret, wait_s)
    except FormationError as error:
        sys.stderr.write(f"{NAME}: {error}\n")
        return command.EXIT_FAILED
    if not is_newly_formed:
        sys.stdout.write("the bank is formed already; nothing was changed\n")
        return 0
    await _wait_for_leaders(topology, secret)
    sys.stdout.write(f"the bank is formed: {len(topology.nodes)} nodes, and a leader in each cluster\n")
    return 0


async def _form_once_all_answer(topology: Topology, secret: str, wait_s: float) -> bool:
    deadline = time.monotonic() + wait_s
    missing = ""
    while True:
        try:
            return await form(topology, secret)
        except NodesMissingError as error:
            if not time.monotonic() < deadline:
                raise
            if error.nodes != missing:
                missing = error.nodes
                sys.stderr.write(f"{NAME}: waiting for {error.nodes}\n")
        await asyncio.sleep(RETRY_S)


async def _wait_for_leaders(topology: Topology, secret: str) -> None:
    async with AdminClient(topology, secret) as admin:
        try:
            # Each poll is brief, since old nodes may be restarting while a cluster is added.
            async with asyncio.timeout(LEADER_WAIT_S):
                while True:
                    if leaders_in(await admin.statuses()).keys() >= topology.cluster_by_id.keys():
                        return
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            raise TimeoutError(
                f"the bank is formed, but a cluster has had no leader for {LEADER_WAIT_S:g} s; "
                "the nodes' logs have the reason"
            ) from None

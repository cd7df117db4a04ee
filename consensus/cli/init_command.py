"""``paxos-bank init``: bootstraps (*forms*) a multi-host bank from running nodes that have no data yet."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from consensus.cli import command
from consensus.client.admin_client import AdminClient
from consensus.client.formation import FormationError, form
from consensus.net.secret import shared_secret
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology

NAME: Final = "init"
LEADER_WAIT_S: Final = 30.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")


def main(options: dict[str, Any]) -> int:
    """The exit status is 0 if the bank is formed, whether by this call or an earlier one."""
    return command.run(NAME, _form_bank(options["topology"]))


async def _form_bank(topology_path: Path) -> int:
    topology = topology_file.load(topology_path)
    secret = shared_secret(topology_path)
    try:
        is_newly_formed = await form(topology, secret)
    except FormationError as error:
        sys.stderr.write(f"{NAME}: {error}\n")
        return command.EXIT_FAILED
    if not is_newly_formed:
        sys.stdout.write("the bank is formed already; nothing was changed\n")
        return 0
    await _wait_for_leaders(topology, secret)
    sys.stdout.write(f"the bank is formed: {len(topology.nodes)} nodes, and a leader in each cluster\n")
    return 0


async def _wait_for_leaders(topology: Topology, secret: str) -> None:
    async with AdminClient(topology, secret) as admin:
        try:
            await admin.wait_leaders(topology.cluster_by_id, topology.nodes, LEADER_WAIT_S)
        except TimeoutError:
            raise TimeoutError(
                f"the bank is formed, but a cluster has had no leader for {LEADER_WAIT_S:g} s; "
                "the nodes' logs have the reason"
            ) from None

"""Replace nodes whose machine or disk is lost.

The command asks the bank first, and refuses a replacement that would stop a cluster or lose history.
"""

# A replacement has the lost node's id, but the next life. The other nodes ignore messages from earlier lives.

import argparse
import sys
from typing import Any, Final

from msgspec.structs import replace

from consensus.cli.common import command, topology_edit
from consensus.client.admin_client import AdminClient
from consensus.client.errors import ClientError
from consensus.client.operations import replacement
from consensus.client.operations.survey import NodeState, survey
from consensus.net.secret import SecretMissingError
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_keys import TopologyError
from consensus.protocol.types import NodeId
from consensus.wording import numbered

NAME: Final = "replace"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", type=int, nargs="+", metavar="NODE", help="ids of the lost nodes")
    topology_edit.add_argument(parser)
    parser.add_argument("--host", default="", help="host of the replacement (default: unchanged)")
    parser.add_argument("--port", type=int, default=0, help="port of the replacement (default: unchanged)")
    parser.add_argument("--again", action="store_true", help="replace a replacement, at the same address")
    parser.add_argument(
        "--force", action="store_true", help="replace even if that stops a cluster, or the bank is silent"
    )


def main(options: dict[str, Any]) -> int:
    """Replace the nodes. The exit status is 2 if that is refused, or a node or its address is invalid."""
    return command.run(NAME, run(options))


async def run(options: dict[str, Any]) -> int:
    path, nodes = topology_edit.original(options["topology"]), sorted(set(options["nodes"]))
    async with topology_edit.editing(path) as file:
        states: dict[NodeId, NodeState] = {}
        try:
            async with AdminClient(*topology_edit.access(path)) as admin:
                bank = await survey(admin)
                states, file.topology = bank.nodes, await topology_edit.updated(file.topology, admin)
                planned = bank.planned_in(file.topology) - set(nodes)
                if (refusal := await replacement.refusal(admin, bank, {*nodes, *planned})) and planned:
                    undo = topology_edit.update_command(path)
                    refusal += f". To drop the earlier plan for {numbered('node', planned)}, run `{undo}`"
        except (SecretMissingError, ClientError, TimeoutError, ConnectionError) as error:
            refusal = f"the bank cannot be asked: {error}"
        old_warnings, raised = topology_file.warnings(file.topology), []
        for id in nodes:
            life = states[id].life if id in states else 0
            changed = with_node_replaced(file.topology, id, options["host"], options["port"], above=life)
            old, new = file.topology.nodes[id], changed.nodes[id]
            is_repeat = old.life >= max(1, life) and (old.host, old.port) == (new.host, new.port)
            if options.get("again") or not is_repeat:
                file.topology = changed
                raised.append(id)
        if raised and refusal and not options.get("force"):
            raise command.UsageError(f"nothing was changed, since {refusal}. To replace anyway, add --force")
    for node in map(file.topology.nodes.__getitem__, nodes):
        if node.id not in raised:
            sys.stdout.write(f"node {node.id} has this replacement already; if it is lost too, add --again\n")
        sys.stdout.write(f"{path}: node {node.id} is at {node.host}:{node.port}, life {node.life}\n")
    steps = ("Start these nodes with empty data folders. The other nodes and the sites keep running.",)
    sys.stdout.write(topology_edit.next_steps(path, file.topology, steps if raised else ()))
    warnings = [each for each in topology_file.warnings(file.topology) if each not in old_warnings]
    for warning in (*warnings, *topology_edit.evictions(path, file.topology, states)):
        command.print_error(NAME, f"warning: {warning}")
    return 0


def with_node_replaced(
    topology: Topology, node: NodeId, host: str = "", port: int = 0, above: int = 0
) -> Topology:
    """Give ``node`` its next life, which is higher than ``above``. An empty ``host`` or ``port`` is kept."""
    if node not in topology.nodes:
        raise TopologyError(f"{node}: the topology has the nodes {', '.join(map(str, topology.nodes))}")
    old = topology.nodes[node]
    new = replace(old, host=host or old.host, port=port or old.port, life=max(old.life, above) + 1)
    # A listen address that named the old host does not apply to the new one. Empty means "listen on host".
    if host and old.listen == old.host:
        new = replace(new, listen="")
    new_topology = topology.with_nodes([new])
    topology_file.validate(new_topology)
    return new_topology

"""Replace nodes whose machine or disk is lost.

The bank stays available.
"""

# A replacement has the lost node's id, but the next life. The other nodes ignore messages from earlier lives.

import argparse
import sys
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.cli.common import command, topology_edit
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_keys import TopologyError
from consensus.protocol.types import NodeId

NAME: Final = "replace"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", type=int, nargs="+", metavar="NODE", help="ids of the lost nodes")
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")
    parser.add_argument("--host", default="", help="host of the replacement (default: unchanged)")
    parser.add_argument("--port", type=int, default=0, help="port of the replacement (default: unchanged)")
    parser.add_argument("--again", action="store_true", help="replace a replacement, at the same address")


def main(options: dict[str, Any]) -> int:
    """Replace the nodes. The exit status is 2 if a node or its new address is invalid."""
    path, nodes = options["topology"], sorted(set(options["nodes"]))

    replaced_before: list[NodeId] = []

    def replace_nodes(topology: Topology) -> Topology:
        for node in nodes:
            changed = with_node_replaced(topology, node, options["host"], options["port"])
            old, new = topology.nodes[node], changed.nodes[node]
            if old.life and (old.host, old.port) == (new.host, new.port) and not options.get("again"):
                replaced_before.append(node)
            else:
                topology = changed
        return topology

    try:
        topology = topology_edit.edit(path, replace_nodes)
    except (TopologyError, OSError) as error:
        sys.stderr.write(f"{NAME}: {error}\n")
        return command.EXIT_USAGE
    for node in nodes:
        replacement = topology.nodes[node]
        if node in replaced_before:
            sys.stdout.write(
                f"node {node} is already replaced; if the replacement is lost too, add --again\n"
            )
        sys.stdout.write(
            f"{path}: node {node} is at {replacement.host}:{replacement.port}, life {replacement.life}\n"
        )
    steps = ("Start these nodes with empty data folders. The other nodes and the sites keep running.",)
    sys.stdout.write(topology_edit.next_steps(path, topology, steps))
    return 0


def with_node_replaced(topology: Topology, node: NodeId, host: str = "", port: int = 0) -> Topology:
    """Return the topology with ``node`` replaced. An empty ``host`` or ``port`` keeps the old value."""
    if node not in topology.nodes:
        raise TopologyError(f"{node}: the topology has the nodes {', '.join(map(str, topology.nodes))}")
    old_node = topology.nodes[node]
    new_node = msgspec.structs.replace(
        old_node, host=host or old_node.host, port=port or old_node.port, life=old_node.life + 1
    )
    # A listen address that named the old host does not apply to the new one. Empty means "listen on host".
    if host and old_node.listen == old_node.host:
        new_node = msgspec.structs.replace(new_node, listen="")
    clusters = tuple(
        msgspec.structs.replace(
            cluster, nodes=tuple(new_node if member.id == node else member for member in cluster.nodes)
        )
        for cluster in topology.clusters
    )
    new_topology = msgspec.structs.replace(topology, clusters=clusters)
    topology_file.validate(new_topology)
    return new_topology

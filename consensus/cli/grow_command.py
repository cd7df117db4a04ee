"""``paxos-bank grow``: adds a cluster to the topology of a running bank."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus import project
from consensus.cli import command, topology_edit
from consensus.protocol import topology_file
from consensus.protocol.topology import Cluster, Node, Topology
from consensus.protocol.topology_keys import TopologyError

NAME: Final = "grow"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")
    parser.add_argument(
        "--hosts", required=True, metavar="D,E,F", help="the hosts of the new cluster; each runs one node"
    )
    parser.add_argument("--again", action="store_true", help="add a further cluster on hosts that have one")


def main(options: dict[str, Any]) -> int:
    """The exit status is 2 if a host is invalid or the topology file cannot be edited."""
    path = options["topology"]
    hosts = [host.strip() for host in options["hosts"].split(",")]
    added_before: list[Cluster] = []

    def add_cluster(topology: Topology) -> Topology:
        added_before.extend(
            cluster
            for cluster in topology.clusters
            if cluster.last_account < cluster.first_account  # only an added cluster starts without accounts
            and sorted(node.host for node in cluster.nodes) == sorted(hosts)
            and not options.get("again")
        )
        return topology if added_before else with_new_cluster(topology, hosts)

    try:
        topology = topology_edit.edit(path, add_cluster)
    except (TopologyError, OSError) as error:
        sys.stderr.write(f"{NAME}: {error}\n")
        return command.EXIT_USAGE
    new_cluster = (added_before or topology.clusters)[-1]
    if added_before:
        sys.stdout.write(f"{path} already has this cluster and is unchanged; --again adds a further one\n")
    nodes_text = ", ".join(f"node {node.id} on {node.host}:{node.port}" for node in new_cluster.nodes)
    steps = (
        "Start the new nodes.",
        f"On a host, form the new cluster: {project.command('init')} --topology FILE",
        f"Restart the nodes with the new file: {project.command('rollout')} --topology FILE",
        "Restart every site, and start a redistribution: it moves accounts to the new cluster.",
    )
    instructions = topology_edit.next_steps(path, topology, steps)
    sys.stdout.write(f"{path}: cluster {new_cluster.id} with {nodes_text}\n{instructions}")
    return 0


def with_new_cluster(topology: Topology, hosts: Sequence[str]) -> Topology:
    first_id = max(topology.nodes) + 1
    first_port = 1 + max(node.port for node in topology.nodes.values())
    # The new nodes copy the TLS setting of an existing node. They also copy its listen address, unless that
    # is the node's host. An empty address makes each node listen on its own host.
    existing_node = next(iter(topology.nodes.values()))
    listen_address = existing_node.listen if existing_node.listen != existing_node.host else ""
    nodes = [
        Node(first_id + index, host, first_port + index, listen_address, existing_node.tls)
        for index, host in enumerate(hosts)
    ]
    # With ``init=True``, the new nodes wait until ``paxos-bank init`` bootstraps their cluster, even if the
    # bank was first started with --bootstrap. Nodes that already have data ignore this flag.
    new_topology = msgspec.structs.replace(topology, init=True)
    new_topology = new_topology.with_cluster(max(topology.cluster_by_id) + 1, tuple(nodes))
    topology_file.validate(new_topology)
    return new_topology

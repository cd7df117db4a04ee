"""Add a cluster to a bank on several hosts.

The bank stays available.
"""

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from consensus import project
from consensus.cli.common import command, topology_edit
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.topology_hosts import nodes_by_host, with_new_cluster
from consensus.protocol.topology_keys import TopologyError

NAME: Final = "grow"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")
    parser.add_argument(
        "--hosts", required=True, metavar="D,E,F", help="the hosts of the new cluster; each runs one node"
    )
    parser.add_argument("--again", action="store_true", help="add a further cluster on hosts that have one")


def main(options: dict[str, Any]) -> int:
    """Add the cluster. The exit status is 2 if a host is invalid or the topology file cannot be edited."""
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
        "Fill the new cluster with accounts, on the site's map.",
    )
    instructions = topology_edit.next_steps(path, topology, steps)
    if len(nodes_by_host(topology)) == 1:
        instructions += (
            "If runbank runs this bank, just start it again with this file. It forms the cluster.\n"
        )
    sys.stdout.write(f"{path}: cluster {new_cluster.id} with {nodes_text}\n{instructions}")
    return 0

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
from consensus.protocol.topology import Node, Topology
from consensus.protocol.topology_keys import TopologyError

NAME: Final = "grow"
HELP: Final = "Add a cluster to a bank on several hosts. The bank stays available."


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")
    parser.add_argument(
        "--hosts", required=True, metavar="D,E,F", help="the hosts of the new cluster; each runs one node"
    )


def main(options: dict[str, Any]) -> int:
    """Run the command. Exit status 2: a host is invalid."""
    path = options["topology"]
    hosts = [host.strip() for host in options["hosts"].split(",")]
    try:
        topology = topology_edit.edit(path, lambda before: grown(before, hosts))
    except (TopologyError, OSError) as error:
        sys.stderr.write(f"{NAME}: {error}\n")
        return command.EXIT_USAGE
    cluster = topology.clusters[-1]
    nodes = ", ".join(f"node {node.id} on {node.host}:{node.port}" for node in cluster.nodes)
    steps = (
        "Start the new nodes.",
        f"On a host, form the new cluster: {project.command('init')} --topology FILE",
        f"Restart the nodes with the new file: {project.command('rollout')} --topology FILE",
        "Restart every site, and start a redistribution: it moves accounts to the new cluster.",
    )
    sys.stdout.write(
        f"{path}: cluster {cluster.id} with {nodes}\n{topology_edit.next_steps(path, topology, steps)}"
    )
    return 0


def grown(topology: Topology, hosts: Sequence[str]) -> Topology:
    """The topology with one more cluster, which owns no account yet. It has one node on each of ``hosts``.

    Raises:
        TopologyError: a host is invalid.
    """
    first_id = max(topology.nodes) + 1
    first_port = 1 + max(node.port for node in topology.nodes.values())
    template = next(iter(topology.nodes.values()))
    listen = template.listen if template.listen != template.host else ""
    nodes = [
        Node(first_id + index, host, first_port + index, listen, template.tls)
        for index, host in enumerate(hosts)
    ]
    # With this flag, the new nodes wait for ``paxos-bank init`` to form their cluster, even if the bank was
    # first started with --bootstrap. Nodes that already have data ignore the flag.
    changed = msgspec.structs.replace(topology, init=True)
    changed = changed.with_cluster(max(topology.cluster_by_id) + 1, tuple(nodes))
    topology_file.validate(changed)
    return changed

"""Add a cluster to a bank on several hosts.

The bank stays available.
"""

import argparse
import sys
from contextlib import suppress
from typing import Any

from consensus import project
from consensus.cli.common import command, topology_edit
from consensus.client.admin_client import AdminClient
from consensus.client.operations.survey import survey
from consensus.net.secret import SecretMissingError
from consensus.protocol.topology_hosts import nodes_by_host, with_new_cluster


def add_arguments(parser: argparse.ArgumentParser) -> None:
    topology_edit.add_argument(parser)
    parser.add_argument(
        "--hosts", required=True, metavar="D,E,F", help="the hosts of the new cluster; each runs one node"
    )
    parser.add_argument("--again", action="store_true", help="add a further cluster on hosts that have one")


def main(options: dict[str, Any]) -> int:
    """Add the cluster. The exit status is 2 if a host is invalid or the topology file cannot be edited."""
    return command.run("grow", run(options))


async def run(options: dict[str, Any]) -> int:
    path = topology_edit.original(options["topology"])
    hosts = [host.strip() for host in options["hosts"].split(",")]
    async with topology_edit.editing(path) as file:
        topology, warnings = file.topology, []
        with suppress(SecretMissingError):  # such a bank has not started; and `init` refuses ids in use
            async with AdminClient(*topology_edit.access(path)) as admin:
                bank = await survey(admin)
                topology = await topology_edit.updated(topology, admin)
                warnings = topology_edit.evictions(path, topology, bank.nodes)
        added_before = [
            cluster
            for cluster in topology.clusters
            if cluster.begins_empty
            and sorted(node.host for node in cluster.nodes) == sorted(hosts)
            and not options.get("again")
        ]
        topology = file.topology = topology if added_before else with_new_cluster(topology, hosts)
    new_cluster = (added_before or topology.clusters)[-1]
    if added_before:
        sys.stdout.write(f"{path} has this cluster already; --again adds a further one\n")
    nodes_text = ", ".join(f"node {node.id} on {node.host}:{node.port}" for node in new_cluster.nodes)
    steps = (
        "Start the new nodes.",
        f"Form the new cluster: {project.command('init')} --topology {project.shell_path(path)}",
        "Fill the new cluster with accounts, on the site's map.",
    )
    instructions = topology_edit.next_steps(path, topology, steps)
    if len(nodes_by_host(topology)) == 1:
        instructions += (
            "If runbank runs this bank, just start it again with this file. It forms the cluster.\n"
        )
    sys.stdout.write(f"{path}: cluster {new_cluster.id} with {nodes_text}\n{instructions}")
    for warning in warnings:
        command.print_error("grow", f"warning: {warning}")
    return 0

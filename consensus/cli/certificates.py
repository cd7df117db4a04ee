"""Make the certificates and the secret of a bank over several hosts.

Each host gets a folder to copy there. Run the command again with the same --output to renew the certificates.
"""

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from consensus.cli.common import topology_edit
from consensus.cli.common.command import EXIT_FAILED, EXIT_USAGE
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import AUTHORITY, CLIENT, HOSTS_FOLDER, TLS_FOLDER, nodes_by_host
from consensus.supervisor import certificates

NAME: Final = "certificates"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")
    parser.add_argument(
        "--output", type=Path, default=Path(HOSTS_FOLDER), metavar="DIR", help="folder to write to (hosts)"
    )
    parser.add_argument(
        "--days",
        type=int,
        default=certificates.HOST_DAYS,
        help=f"how long the certificates of hosts are valid ({certificates.HOST_DAYS})",
    )


def main(options: dict[str, Any]) -> int:
    """Make the certificates. The exit status is 1 if a file cannot be written, and 2 for wrong usage."""
    topology_path, output_folder = topology_edit.original(options["topology"]), options["output"]
    try:
        topology = topology_file.load(topology_path)
        expected_tls_folder = topology_path.absolute().parent / TLS_FOLDER
        if topology.tls != str(expected_tls_folder):
            raise topology_file.TopologyError(
                f'{topology_path}: tls: must be "{TLS_FOLDER}" for these certificates'
            )
        if not 1 <= options["days"] <= certificates.CA_DAYS:
            raise topology_file.TopologyError(
                f"--days: must be 1–{certificates.CA_DAYS}, not {options['days']}"
            )
        _require_up_to_date(topology_path, topology, output_folder / CLIENT / certificates.TOPOLOGY_FILE)
    except topology_file.TopologyError as error:
        sys.stderr.write(f"{NAME}: {error}\n")
        return EXIT_USAGE
    try:
        folders = certificates.make(
            certificates.hosts_of(topology), topology_path.read_text("utf-8"), output_folder, options["days"]
        )
    except (OSError, ValueError) as error:
        sys.stderr.write(f"{NAME}: {output_folder} cannot be used: {error}\n")
        return EXIT_FAILED
    node_ids_by_host = nodes_by_host(topology)
    for folder in folders:
        node_ids = ", ".join(map(str, node_ids_by_host.get(folder.name, [])))
        if folder.name == CLIENT:
            purpose = "for programs"
        elif node_ids:
            purpose = f"nodes {node_ids}"
        else:
            purpose = "site"  # a host without nodes runs the Django site
        sys.stdout.write(f"{folder}: {purpose}\n")
    sys.stdout.write(f"keep {output_folder / AUTHORITY} to yourself: its key signs certificates\n")
    return 0


def _require_up_to_date(path: Path, topology: Topology, copy: Path) -> None:
    """With an older file than it has, a host could no longer start a node that was added or replaced."""
    if copy.is_file() and (staleness := topology_edit.staleness(path, topology, topology_file.load(copy))):
        raise topology_file.TopologyError(f"{staleness}\nIf you have undone that on purpose, delete {copy}")

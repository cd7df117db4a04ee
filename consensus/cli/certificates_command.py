"""``paxos-bank certificates``: creates a certificate authority and a folder to copy to each host."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from consensus.cli.command import EXIT_FAILED, EXIT_USAGE
from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import TLS_FOLDER, nodes_by_host
from consensus.supervisor import certificates

NAME: Final = "certificates"
HELP: Final = (
    "Make the certificates and the secret of a bank over several hosts. Each host gets a folder to copy "
    "there. Run the command again with the same --output to renew the certificates."
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")
    parser.add_argument(
        "--output", type=Path, default=Path("hosts"), metavar="DIR", help="folder to write to (hosts)"
    )
    parser.add_argument(
        "--days",
        type=int,
        default=certificates.HOST_DAYS,
        help=f"how long the certificates of hosts are valid ({certificates.HOST_DAYS})",
    )


def main(options: dict[str, Any]) -> int:
    """Run the command. Exit status 0: done; 1: a file cannot be written; 2: wrong usage."""
    path: Path = options["topology"]
    try:
        topology = topology_file.load(path)
        if topology.tls != str(path.absolute().parent / TLS_FOLDER):
            raise topology_file.TopologyError(f'{path}: tls: must be "{TLS_FOLDER}" for these certificates')
        if not 1 <= options["days"] <= certificates.CA_DAYS:
            raise topology_file.TopologyError(
                f"--days: must be 1–{certificates.CA_DAYS}, not {options['days']}"
            )
    except topology_file.TopologyError as error:
        sys.stderr.write(f"{NAME}: {error}\n")
        return EXIT_USAGE
    output: Path = options["output"]
    try:
        folders = certificates.make(
            certificates.hosts_of(topology), path.read_text("utf-8"), output, options["days"]
        )
    except (OSError, ValueError) as error:
        sys.stderr.write(f"{NAME}: {output} cannot be used: {error}\n")
        return EXIT_FAILED
    nodes = nodes_by_host(topology)
    for folder in folders:
        node_ids = ", ".join(map(str, nodes.get(folder.name, [])))
        if folder.name == certificates.CLIENT:
            purpose = "for programs"
        elif node_ids:
            purpose = f"nodes {node_ids}"
        else:
            purpose = "site"
        sys.stdout.write(f"{folder}: {purpose}\n")
    sys.stdout.write(f"keep {output / certificates.AUTHORITY} to yourself: its key signs certificates\n")
    return 0

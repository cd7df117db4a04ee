"""Make the certificates and the secret of a bank over several hosts.

Each host gets a folder to copy there. Run the command again with the same --output to renew the certificates.
"""

import argparse
import sys
from pathlib import Path
from typing import Any, Final

from consensus.cli.common import command, topology_edit
from consensus.cli.common.command import UsageError
from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import AUTHORITY, CLIENT, HOSTS_FOLDER, TLS_FOLDER, nodes_by_host
from consensus.supervisor import certificates

NAME: Final = "certificates"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    topology_edit.add_argument(parser)
    parser.add_argument(
        "--output", type=Path, default=Path(HOSTS_FOLDER), metavar="DIR", help="folder to write to (hosts)"
    )
    add_days(parser)


def add_days(parser: argparse.ArgumentParser) -> None:
    text = f"how long the certificates of hosts are valid ({certificates.HOST_DAYS})"
    parser.add_argument("--days", type=int, default=certificates.HOST_DAYS, help=text)


def require_days(days: int) -> None:
    if not 1 <= days <= certificates.CA_DAYS:
        raise UsageError(f"--days: must be 1–{certificates.CA_DAYS}, not {days}")


def main(options: dict[str, Any]) -> int:
    """Make the certificates. The exit status is 1 if a file cannot be written, and 2 for wrong usage."""
    return command.exit_status(NAME, lambda: _make(options))


def _make(options: dict[str, Any]) -> int:
    path, output_folder = topology_edit.original(options["topology"]), options["output"]
    topology = topology_file.load(path)
    if topology.tls != str(path.absolute().parent / TLS_FOLDER):
        raise UsageError(f'{path}: tls: must be "{TLS_FOLDER}" for these certificates')
    require_days(options["days"])
    # With an older file than it has, a host could no longer start a node that was added or replaced.
    copy = output_folder / CLIENT / certificates.TOPOLOGY_FILE
    if copy.is_file() and (lack := topology_edit.lack(topology, topology_file.load(copy))):
        raise UsageError(
            f"{path} lacks {lack}, which {copy} has. If you have undone that on purpose, delete {copy}. "
            f"Otherwise, update the file: {topology_edit.update_command(path)}"
        )
    try:
        folders = certificates.make(
            certificates.hosts_of(topology), path.read_text("utf-8"), output_folder, options["days"]
        )
    except (OSError, ValueError) as error:
        raise OSError(f"{output_folder} cannot be used: {error}") from error
    node_ids_by_host = nodes_by_host(topology)
    for folder in folders:
        node_ids = ", ".join(map(str, node_ids_by_host.get(folder.name, [])))
        purpose = "for programs" if folder.name == CLIENT else f"nodes {node_ids}" if node_ids else "site"
        sys.stdout.write(f"{folder}: {purpose}\n")
    sys.stdout.write(f"keep {output_folder / AUTHORITY} to yourself: its key signs certificates\n")
    return 0

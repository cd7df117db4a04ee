"""Runs a *private bank*: a bank that exists only while one command runs.

Its nodes listen on free ports and keep their data in a temporary folder.
"""

import sys
import tempfile
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor import capacity
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.ports import free_ports
from consensus.supervisor.process import Report
from consensus.supervisor.process_lifetime import cancelled_on_sigterm


def to_stderr(text: str) -> None:
    """Write a progress line. It goes to stderr, because stdout is for the result."""
    sys.stderr.write(f"{text}\n")
    sys.stderr.flush()


def sizes_of(topology: Topology) -> dict[str, Any]:
    """``nodes`` is the size of the first cluster. If others differ, ``nodes_by_cluster`` has all sizes."""
    sizes = [len(cluster.members) for cluster in topology.clusters]
    return ({"nodes_by_cluster": sizes} if len(set(sizes)) > 1 else {}) | {
        "clusters": len(topology.clusters),
        "nodes": sizes[0],
        "accounts": topology.accounts,
        "balance": topology.initial_balance,
    }


def topology_of(clusters: int, nodes: int, accounts: int, balance: int) -> Topology:
    """Create a topology on free ports of this machine, and print any warnings about its size.

    Raises:
        topology_file.TopologyError: a size is invalid; the error message says which one.
        OSError: there are too few free ports.
    """
    topology = topology_file.generate(clusters=clusters, nodes=nodes, accounts=accounts, balance=balance)
    capacity_warnings = capacity.warnings(clusters * nodes, capacity.this_machine())
    for warning in topology_file.warnings(topology) + capacity_warnings:
        to_stderr(f"warning: {warning}")
    return topology_file.with_ports(topology, free_ports(clusters * nodes))


def without_settings(environment: Mapping[str, str]) -> dict[str, str]:
    """``environment`` without the ``PAXOS_BANK_*`` variables, which configure another bank."""
    return {name: value for name, value in environment.items() if not name.startswith("PAXOS_BANK_")}


@contextmanager
def temporary_folder(prefix: str = "paxos-bank-") -> Iterator[Path]:
    """Yield a temporary folder for a bank's data, and delete it at the end of the block.

    SIGTERM cancels the current task, so the folder is deleted in that case too.
    """
    with (
        cancelled_on_sigterm(),
        tempfile.TemporaryDirectory(prefix=prefix, ignore_cleanup_errors=True) as folder,
    ):
        yield Path(folder)


@asynccontextmanager
async def private_bank(
    topology: Topology,
    report: Report = to_stderr,
    environment: Mapping[str, str] | None = None,
    control_url: str | None = None,
) -> AsyncIterator[LocalBank]:
    """Run a bank in a temporary folder. On exit, or on SIGTERM, stop the bank and delete the folder.

    Raises:
        StartError, PortBusyError, FolderError: the bank did not start; the error message says why.
    """
    with temporary_folder() as folder:
        async with LocalBank(
            topology, folder, progress=report, environment=environment, control_url=control_url
        ) as bank:
            yield bank

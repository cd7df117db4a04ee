"""Chooses the topology of a local bank: its stored one, one from a file, or a new one of given sizes."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from consensus import renamed
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder, FolderError
from consensus.supervisor.launcher import PROJECT

DEFAULT_FILE = PROJECT / "config" / "nodes.yaml"


class Sizes(NamedTuple):
    """The sizes that the user has given; None where a size was omitted."""

    clusters: int | None = None
    nodes: int | None = None
    """The number of nodes in each cluster."""
    accounts: int | None = None
    balance: int | None = None


@renamed.arguments(told="report")
def choose(
    folder: DataFolder, config: Path | None, sizes: Sizes, report: Callable[[str], None] = lambda _: None
) -> Topology:
    """The topology for starting the bank in ``folder``.

    An existing bank keeps its sizes. Busy ports are replaced by free ones, so that two banks can run at the
    same time. Ports from ``config`` are never replaced.

    Args:
        folder: the bank's data folder.
        config: a topology file that the user has named.
        sizes: sizes that the user has given.
        report: called with a line of text if the ports change.

    Raises:
        topology_file.TopologyError: the file or the sizes are invalid.
        FolderError: the bank in the folder has different sizes.
        PortBusyError: a port in ``config`` is busy.
    """
    if config is not None:
        if any(size is not None for size in sizes):
            raise topology_file.TopologyError("--config has all sizes; leave the other options out")
        topology = topology_file.load(config)
        for node in topology.nodes.values():
            if ports.is_local(node.host):
                ports.require_free(node.bind, node.port)
        return topology
    stored = folder.stored_topology() if folder.created() else None
    if stored is not None:
        _require_same_sizes(folder, stored, sizes)
        return _with_free_ports(stored, report)
    if any(size is not None for size in sizes):
        given = {name: size for name, size in sizes._asdict().items() if size is not None}
        return _with_free_ports(topology_file.generate(**given), report)
    default = topology_file.load(DEFAULT_FILE) if DEFAULT_FILE.exists() else topology_file.generate()
    return _with_free_ports(default, report)


def _require_same_sizes(folder: DataFolder, stored: Topology, sizes: Sizes) -> None:
    stored_sizes = Sizes(
        len(stored.clusters), len(stored.clusters[0].nodes), stored.accounts, stored.initial_balance
    )
    for name, wanted, actual in zip(Sizes._fields, sizes, stored_sizes, strict=True):
        if wanted is not None and wanted != actual:
            raise FolderError(
                f"--{name}: the bank in {folder.path} was created with {actual}, not {wanted}; "
                "leave the option out to start it, or choose another data folder"
            )


def _with_free_ports(topology: Topology, report: Callable[[str], None]) -> Topology:
    nodes = topology.nodes.values()
    try:
        for node in nodes:
            if ports.is_local(node.host):
                ports.require_free(node.bind, node.port)
                # Two banks that start at the same time would both find the port free, so claim it.
                if not ports.claim(node.port):
                    raise ports.PortBusyError(f"port {node.port} belongs to another bank that is starting")
    except ports.PortBusyError as error:
        hosts = {node.host for node in nodes}
        if len(hosts) > 1:
            raise
        report(f"{error}; the nodes use other ports")
        return topology_file.with_ports(topology, ports.free_ports(len(nodes), hosts.pop()))
    return topology

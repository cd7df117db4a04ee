"""Chooses the topology with which a local bank starts.

The first of these sources that exists is used:

1. a topology file that the user has named,
2. the data folder's ``nodes.yaml``, if it is an existing bank's, or a user has put it there,
3. sizes that the user has given, such as the number of clusters,
4. the default topology.
"""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor import added_clusters, ports
from consensus.supervisor.folder import DataFolder, FolderError
from consensus.supervisor.launcher import PROJECT

DEFAULT_FILE = PROJECT / "config" / "nodes.yaml"


class Sizes(NamedTuple):
    clusters: int | None = None
    nodes: int | None = None
    accounts: int | None = None
    balance: int | None = None


def choose(
    folder: DataFolder, config: Path | None, sizes: Sizes, report: Callable[[str], None] = lambda _: None
) -> Topology:
    """The topology for starting the bank in ``folder``.

    An existing bank keeps its sizes. Busy ports are replaced by free ones, so that two banks can run at the
    same time. Ports from a user's file are never replaced.
    """
    given_sizes = {name: size for name, size in sizes._asdict().items() if size is not None}
    if config is not None:
        if given_sizes:
            raise topology_file.TopologyError("--config has all sizes; leave the other options out")
        return _require_free_ports(topology_file.load(config))
    if (users_topology := folder.users_topology()) is not None:
        if difference := _difference(folder, users_topology, sizes):
            name, its_size, given_size = difference
            raise FolderError(
                f"--{name}: {folder.topology_path} has {its_size}, not {given_size}; leave the option out "
                "to use that file, or move it away"
            )
        return _require_free_ports(users_topology)
    has_created_nodes = bool(folder.created_nodes())
    stored_topology = folder.stored_topology() if has_created_nodes else None
    if stored_topology is not None:
        if difference := _difference(folder, stored_topology, sizes):
            name, its_size, given_size = difference
            raise FolderError(
                f"--{name}: the bank in {folder.path} was created with {its_size}, not {given_size}; "
                "leave the option out to start it, or choose another data folder"
            )
        return _ensure_free_ports(stored_topology, report)
    if given_sizes:
        return _ensure_free_ports(topology_file.generate(**given_sizes), report)
    default_topology = topology_file.load(DEFAULT_FILE) if DEFAULT_FILE.exists() else topology_file.generate()
    return _ensure_free_ports(default_topology, report)


def _difference(folder: DataFolder, stored_topology: Topology, sizes: Sizes) -> tuple[str, int, int] | None:
    """Find a size, such as the number of nodes, in which ``sizes`` differs from the existing bank.

    Returns its name, the bank's value and the given value; None if all agree.
    """
    stored_sizes = Sizes(
        clusters=len(stored_topology.listed),
        nodes=len(stored_topology.listed[0].nodes),
        accounts=stored_topology.accounts,
        balance=stored_topology.initial_balance,
    )
    # Every command that has started the bank must still start it after clusters were added or retired.
    count = len(stored_topology.listed)
    if sizes.clusters in range(count - len(added_clusters.load(folder, stored_topology)), count):
        sizes = sizes._replace(clusters=None)
    for name, given_size, stored_size in zip(Sizes._fields, sizes, stored_sizes, strict=True):
        if given_size is not None and given_size != stored_size:
            return name, stored_size or 0, given_size
    return None


def _require_free_ports(topology: Topology) -> Topology:
    for node in topology.nodes.values():
        if ports.is_local(node.host):
            ports.require_free(node.bind, node.port)
    return topology


def _ensure_free_ports(topology: Topology, report: Callable[[str], None]) -> Topology:
    """Return ``topology`` if its ports are free, and otherwise a copy in which all nodes have new ports.

    If the nodes are spread over several hosts, a busy port is an error instead.
    """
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

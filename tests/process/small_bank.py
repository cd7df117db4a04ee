"""Topologies of banks that are cheap to start and to reset."""

from __future__ import annotations

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor import ports
from tests.supervisor.small_journals import generate_small


def small_topology(clusters: int, nodes: int, accounts: int, balance: int) -> Topology:
    """A topology on free ports, with small journal segments."""
    topology = generate_small(clusters, nodes, accounts, balance)
    return topology_file.with_ports(topology, ports.free_ports(clusters * nodes))

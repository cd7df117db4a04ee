"""Topologies of banks that are cheap to start and to reset."""

from __future__ import annotations

from msgspec.structs import replace

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor import ports

SEGMENT_BYTES = 256 * 1024
"""Small, because a node fills a whole journal segment with zeros at each start and each reset."""


def small_topology(clusters: int, nodes: int, accounts: int, balance: int) -> Topology:
    """A topology on free ports, with small journal segments."""
    topology = topology_file.generate(clusters, nodes, accounts, balance)
    topology = replace(topology, limits=replace(topology.limits, segment_bytes=SEGMENT_BYTES))
    return topology_file.with_ports(topology, ports.free_ports(clusters * nodes))

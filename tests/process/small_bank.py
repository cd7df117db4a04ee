"""Topologies of banks that are cheap to start and to reset."""

from msgspec.structs import replace

from consensus.protocol import topology_file
from consensus.protocol.topology import Timings, Topology
from consensus.supervisor import ports
from tests.supervisor.small_journals import generate_small

CALM = Timings(heartbeat_ms=75, election_min_ms=250, election_max_ms=400)
"""Heartbeats are most of an idle bank's work. And on a busy machine, a slow leader must not pass for dead."""


def small_topology(clusters: int, nodes: int, accounts: int, balance: int) -> Topology:
    """A topology on free ports, with small journal segments and calm timings."""
    topology = replace(generate_small(clusters, nodes, accounts, balance), timings=CALM)
    return topology_file.with_ports(topology, ports.free_ports(clusters * nodes))

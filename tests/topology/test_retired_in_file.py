"""What ``paxos-bank retire`` writes into the topology file of several hosts."""

from unittest.mock import Mock

from consensus.cli import retire
from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import generate_hosts, with_new_cluster

HOSTS = ["10.20.0.1", "10.20.0.2", "10.20.0.3"]


async def test_the_file_gains_the_retirement_and_keeps_a_cluster_that_is_yet_to_be_formed(tmp_path):
    bank, path = generate_hosts(HOSTS), tmp_path / "nodes.yaml"
    file = with_new_cluster(bank, HOSTS)
    path.write_text(topology_file.dump(file))
    await retire._record(path, Mock(topology=bank.with_retired(1, 3, incarnation=1)), 1)
    assert topology_file.parse(path.read_text()) == file.with_retired(1, 3)

"""Topologies that span several hosts. A cluster's nodes are spread over the hosts as evenly as possible."""

from collections import Counter
from pathlib import Path

import pytest
from django.core.management import call_command
from hypothesis import strategies as st

from consensus.protocol.topology_file import TopologyError, dump, load, parse, warnings
from consensus.protocol.topology_hosts import generate_hosts, nodes_by_host
from tests.hypothesis_samples import sampled

HOSTS = ["bank1.example", "bank2.example", "bank3.example"]


@sampled(hosts=st.integers(1, 9), clusters=st.integers(1, 9), nodes=st.integers(1, 7), few=20, many=40)
def test_nodes_and_first_leaders_are_spread_over_the_hosts(hosts: int, clusters: int, nodes: int) -> None:
    host_names = [f"host{number}" for number in range(hosts)]
    topology = generate_hosts(host_names, clusters=clusters, nodes=nodes, accounts=900)
    for cluster in topology.clusters:
        node_count_by_host = Counter(node.host for node in cluster.nodes)
        assert len(node_count_by_host) == min(hosts, nodes)
        assert max(node_count_by_host.values()) - min(node_count_by_host.values()) <= 1
    leader_count_by_host = Counter(cluster.nodes[0].host for cluster in topology.clusters)
    assert len(leader_count_by_host) == min(hosts, clusters)
    assert len({node.port for node in topology.nodes.values()}) == clusters * nodes
    assert sum(map(len, nodes_by_host(topology).values())) == clusters * nodes
    assert parse(dump(topology)) == topology


def test_node_binds_its_ip_address_or_all_interfaces_if_it_has_a_hostname() -> None:
    topology = generate_hosts(["10.0.0.1", "bank2.example", "fd00::3"])
    bind_address_by_host = {node.host: node.bind for node in topology.nodes.values()}
    assert bind_address_by_host == {"10.0.0.1": "10.0.0.1", "bank2.example": "0.0.0.0", "fd00::3": "fd00::3"}
    assert {node.bind for node in generate_hosts(HOSTS, listen="::").nodes.values()} == {"::"}


def test_tls_folder_defaults_to_the_one_next_to_the_topology_file(tmp_path: Path) -> None:
    path = tmp_path / "nodes.yaml"
    path.write_text(dump(generate_hosts(HOSTS)))
    assert load(path).tls == str(tmp_path / "tls")
    path.write_text(dump(generate_hosts(HOSTS, tls="/etc/bank/tls")))
    assert load(path).tls == "/etc/bank/tls"
    path.write_text(dump(generate_hosts(HOSTS, tls="")))
    assert load(path).tls == ""


def test_majority_on_one_host_causes_a_warning() -> None:
    assert warnings(generate_hosts(HOSTS)) == []
    assert (
        "2 of 3 are on bank1.example, so the cluster stops without that host"
        in warnings(generate_hosts(HOSTS[:2]))[0]
    )


@pytest.mark.parametrize(
    ("hosts", "sites", "message"),
    [
        ([], [], "hosts: at least one"),
        (["a", "b", "a"], [], "hosts: a is named twice"),
        (["a", ""], [], "must be a host name or address, not ''"),
        (["a"], ["a:8000"], "sites[0]: must look like https://host:port, not 'a:8000'"),
        (["a"], ["https://a:x"], "sites[0]: must look like"),
        (["a"], ["https://b", "http://a:7101"], "sites[1]: a:7101 is the address of node 1"),
    ],
)
def test_invalid_hosts_and_sites_are_rejected(hosts: list[str], sites: list[str], message: str) -> None:
    with pytest.raises(TopologyError) as caught:
        generate_hosts(hosts, sites=sites)
    assert message in str(caught.value)


def test_topology_command_writes_the_file_and_lists_the_nodes_of_each_host(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "nodes.yaml"
    with pytest.raises(SystemExit, match="0"):
        call_command(
            "topology", "--hosts", ",".join(HOSTS), "--site", "https://bank1.example:8000", output=path
        )
    topology = load(path)
    assert topology.init
    assert topology.sites == ("https://bank1.example:8000",)
    assert "bank1.example: nodes 1, 6, 8" in capsys.readouterr().err
    with pytest.raises(SystemExit):
        call_command("topology", "--plain")
    assert "--plain: works only with --hosts" in capsys.readouterr().err

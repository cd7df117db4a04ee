"""The YAML topology file: it survives a round trip, and an invalid file is rejected with the key's name."""

from pathlib import Path

import msgspec
import pytest
from hypothesis import strategies as st

from consensus.protocol import topology_file, topology_keys
from consensus.protocol.topology import Limits, Timings, Topology
from consensus.protocol.topology_file import TopologyError, dump, generate, load, parse
from tests.hypothesis_samples import sampled

SMALL_YAML = """
initial_balance: 10
clusters:
  - {id: 1, first_account: 1, last_account: 5, nodes: [{id: 1, host: localhost, port: 7101}]}
  - {id: 2, first_account: 6, last_account: 9, nodes: [{id: 2, host: localhost, port: 7102}]}
"""


def account_ranges(topology: Topology) -> list[tuple[int, int]]:
    return [(cluster.first_account, cluster.last_account) for cluster in topology.clusters]


def test_default_topology_is_that_of_the_university_course() -> None:
    topology = generate()
    assert account_ranges(topology) == [(1, 3000), (3001, 6000), (6001, 9000)]
    assert [cluster.members for cluster in topology.clusters] == [(1, 2, 3), (4, 5, 6), (7, 8, 9)]
    assert [cluster.first_leader for cluster in topology.clusters] == [1, 4, 7]
    assert topology.initial_balance == 10
    assert (topology.timings.election_min_ms, topology.timings.election_max_ms) == (100, 200)


def test_shipped_file_is_the_default_topology() -> None:
    shipped_path = Path(__file__).parents[2] / "config" / "nodes.yaml"
    assert load(shipped_path) == generate()
    assert shipped_path.read_text(encoding="utf-8") == dump(generate())


def test_remainder_accounts_are_spread_over_the_first_clusters() -> None:
    assert account_ranges(generate(clusters=4, nodes=3, accounts=122)) == [
        (1, 31),
        (32, 62),
        (63, 92),
        (93, 122),
    ]


def test_many_nodes_get_longer_election_timeouts() -> None:
    timings = generate(clusters=5, nodes=5, accounts=9000).timings
    assert (timings.election_min_ms, timings.election_max_ms) == (200, 400)


@sampled(
    clusters=st.integers(1, 12),
    nodes=st.integers(1, 7),
    accounts=st.integers(1, 50_000),
    balance=st.integers(0, 10**12),
    few=20,
)
def test_generated_topology_survives_dump_and_parse(
    clusters: int, nodes: int, accounts: int, balance: int
) -> None:
    topology = generate(clusters, nodes, accounts, balance)
    assert parse(dump(topology)) == topology
    assert topology.accounts == accounts
    assert len(topology.nodes) == clusters * nodes
    owners = [topology.initial_owner(account) for account in (1, accounts)]
    assert None not in owners
    assert topology.initial_owner(accounts + 1) is None


def test_every_key_of_the_file_has_a_comment() -> None:
    lines = dump(generate()).replace("# history_bytes:", "history_bytes:").splitlines()
    checked_keys: set[str] = set()
    for previous_line, line in zip(["", *lines], lines, strict=False):
        key = line.strip().removeprefix("- ").partition(":")[0]
        # Skip comments, one-line list items and blank lines. Only the first use of a key needs a comment.
        if line.strip().startswith(("#", "- {")) or not line.strip() or key in checked_keys:
            continue
        checked_keys.add(key)
        assert previous_line.strip().startswith("#"), f"{key} has no comment"
    assert {*topology_keys.LIMITS, *topology_keys.TIMINGS} <= checked_keys


@pytest.mark.parametrize(("kind", "keys"), [(Timings, topology_keys.TIMINGS), (Limits, topology_keys.LIMITS)])
def test_every_setting_has_a_key_and_its_default_is_in_range(
    kind: type[Timings | Limits], keys: dict[str, topology_keys.Key]
) -> None:
    assert list(keys) == list(kind.__struct_fields__)
    defaults = kind()
    for name, key in keys.items():
        assert key.least <= getattr(defaults, name) <= key.most


def test_omitted_settings_keep_their_defaults() -> None:
    topology = parse(SMALL_YAML + "timings: {heartbeat_ms: 20}\nlimits: {window_slots: 3}\n")
    assert topology.timings.heartbeat_ms == 20
    assert topology.timings.election_min_ms == 100
    assert topology.limits.window_slots == 3


def test_leases_are_off_unless_switched_on() -> None:
    assert not parse(SMALL_YAML).lease
    topology = parse(SMALL_YAML + "lease: true\n")
    assert topology.lease and parse(dump(topology)) == topology


def test_node_listens_on_its_host_unless_listen_is_set() -> None:
    topology_without_listen = parse(SMALL_YAML)
    assert topology_without_listen.nodes[1].bind == "localhost"
    topology = parse(small_yaml_with("port: 7101", "port: 7101, listen: 0.0.0.0"))
    assert (topology.nodes[1].host, topology.nodes[1].bind) == ("localhost", "0.0.0.0")
    assert parse(dump(topology)) == topology
    assert "listen" not in dump(topology_without_listen).replace(topology_keys.NODE_COMMENT, "")


def test_fractional_milliseconds_survive_dump_and_parse() -> None:
    topology = parse(SMALL_YAML + "timings: {batch_delay_ms: 1.5}\n")
    assert parse(dump(topology)).timings.batch_delay_ms == 1.5


def small_yaml_with(old: str, new: str) -> str:
    """``SMALL_YAML`` with the first occurrence of ``old`` replaced by ``new``."""
    assert old in SMALL_YAML
    return SMALL_YAML.replace(old, new, 1)


# For each case: the text of the file, and the start of the expected error message.
BAD_FILES = {
    "port not a number": (
        small_yaml_with("7102", "x"),
        "clusters[1].nodes[0].port: must be 1–65535, not 'x'",
    ),
    "port too large": (
        small_yaml_with("7102", "70000"),
        "clusters[1].nodes[0].port: must be 1–65535, not 70000",
    ),
    "port true": (small_yaml_with("7102", "true"), "clusters[1].nodes[0].port: must be 1–65535, not True"),
    "address twice": (
        small_yaml_with("7102", "7101"),
        "clusters[1].nodes[0].port: localhost:7101 is already used by clusters[0].nodes[0].port",
    ),
    "node id twice": (
        small_yaml_with("{id: 2, host", "{id: 1, host"),
        "clusters[1].nodes[0].id: 1 is already used by clusters[0].nodes[0].id",
    ),
    "cluster id twice": (
        small_yaml_with("{id: 2, first", "{id: 1, first"),
        "clusters[1].id: 1 is already used by",
    ),
    "gap": (
        small_yaml_with("first_account: 6", "first_account: 7"),
        "clusters[1].first_account: must be 6, not 7",
    ),
    "overlap": (
        small_yaml_with("first_account: 6", "first_account: 5"),
        "clusters[1].first_account: must be 6, not 5: overlaps the accounts of clusters[0]",
    ),
    "does not start at 1": (
        small_yaml_with("first_account: 1", "first_account: 2"),
        "clusters[0].first_account: must be 1",
    ),
    "range backwards": (
        small_yaml_with("last_account: 9", "last_account: 3"),
        "clusters[1].last_account: must be at least",
    ),
    "no node": (
        small_yaml_with("[{id: 2, host: localhost, port: 7102}]", "[]"),
        "clusters[1].nodes: must be a list",
    ),
    "host a number": (small_yaml_with("localhost", "127"), "clusters[0].nodes[0].host: must be a host name"),
    "listen a number": (
        small_yaml_with("port: 7102", "port: 7102, listen: 0"),
        "clusters[1].nodes[0].listen: must be a host name or address, not 0",
    ),
    "host with a space": (
        small_yaml_with("localhost", "'a b'"),
        "clusters[0].nodes[0].host: must be a host name",
    ),
    "unknown key": (
        small_yaml_with("port: 7102", "port: 7102, colour: red"),
        "clusters[1].nodes[0].colour: unknown key",
    ),
    "missing key": (small_yaml_with("host: localhost, ", ""), "clusters[0].nodes[0].host: is missing"),
    "key twice": (
        small_yaml_with("initial_balance: 10", "initial_balance: 10\ninitial_balance: 11"),
        "initial_balance: appears twice",
    ),
    "lease a word": (
        small_yaml_with("initial_balance: 10", "initial_balance: 10\nlease: 1"),
        "lease: must be true or",
    ),
    "balance negative": (
        small_yaml_with("initial_balance: 10", "initial_balance: -1"),
        "initial_balance: must be 0–",
    ),
    "balance too large together": (
        small_yaml_with("initial_balance: 10", f"initial_balance: {2**61}"),
        "initial_balance: 9 accounts times",
    ),
    "no clusters": ("initial_balance: 10\nclusters: []\n", "clusters: must be a list with at least one item"),
    "not a mapping": ("[1, 2]", "file: must be a mapping"),
    "not YAML": ("clusters: [", "line 1, column 12: not YAML"),
    "empty": ("", "file: must be a mapping"),
    "heartbeat too slow": (
        SMALL_YAML + "timings: {heartbeat_ms: 40}",
        "timings.election_min_ms: must exceed 3 heartbeats (120)",
    ),
    "election without spread": (
        SMALL_YAML + "timings: {election_max_ms: 100}",
        "timings.election_max_ms: must be above",
    ),
    "2PC shorter than lock wait": (
        SMALL_YAML + "timings: {twopc_ms: 100}",
        "timings.twopc_ms: must be above timings.lock_wait_ms",
    ),
    "deadline shorter than 2PC": (
        SMALL_YAML + "timings: {client_deadline_ms: 400}",
        "timings.client_deadline_ms: must be above",
    ),
    "timing not a number": (
        SMALL_YAML + "timings: {resend_ms: soon}",
        "timings.resend_ms: must be a number 1–60000, not 'soon'",
    ),
    "timing not finite": (SMALL_YAML + "timings: {resend_ms: .nan}", "timings.resend_ms: must be a number"),
    "limit a fraction": (
        SMALL_YAML + "limits: {window_slots: 1.5}",
        "limits.window_slots: must be 1–1024, not 1.5",
    ),
    "segment too small for batches": (
        SMALL_YAML + "limits: {segment_bytes: 65536}",
        "limits.segment_bytes: must be at least twice batch_bytes",
    ),
}


@pytest.mark.parametrize("name", BAD_FILES)
def test_invalid_file_is_rejected_in_one_line_that_names_the_key(name: str, tmp_path: Path) -> None:
    text, message = BAD_FILES[name]
    path = tmp_path / "nodes.yaml"
    path.write_text(text, encoding="utf-8")
    with pytest.raises(TopologyError) as caught:
        load(path)
    assert str(caught.value).startswith(f"{path}: {message}")
    assert "\n" not in str(caught.value)


def test_missing_file_has_a_clear_error(tmp_path: Path) -> None:
    with pytest.raises(TopologyError, match=r"nodes\.yaml: cannot be read: No such file or directory"):
        load(tmp_path / "nodes.yaml")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_file_loads_with_windows_encodings_and_line_endings(tmp_path: Path, encoding: str) -> None:
    text = f"# für drei Cluster\n{dump(generate())}".replace("\n", "\r\n")
    path = tmp_path / "nodes.yaml"
    path.write_bytes(text.encode(encoding, "replace"))
    assert load(path) == generate()


def test_binary_file_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "nodes.yaml"
    path.write_bytes(b"\xff\xfe\x00")
    with pytest.raises(TopologyError, match="is not text"):
        load(path)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"clusters": 0}, "clusters: must be 1"),
        ({"nodes": 0}, "nodes: must be 1"),
        ({"accounts": 0}, "accounts: must be 1"),
        ({"base_port": 65_530}, "base_port: 9 nodes from port 65530 on would pass port 65535"),
        ({"balance": -1}, "initial_balance"),
        ({"host": "a b"}, r"clusters\[0\]\.nodes\[0\]\.host"),
    ],
)
def test_generate_rejects_invalid_arguments(arguments: dict[str, int], message: str) -> None:
    with pytest.raises(TopologyError, match=f"^{message}"):
        generate(**arguments)


def test_even_number_of_nodes_causes_a_warning() -> None:
    assert topology_file.warnings(generate(clusters=2, nodes=3)) == []
    (warning,) = topology_file.warnings(generate(clusters=1, nodes=4))
    assert warning.startswith("clusters[0].nodes: 4 nodes survive no more failures than 3 would")


def test_fewer_accounts_than_clusters_leaves_empty_ranges() -> None:
    topology = generate(clusters=3, nodes=1, accounts=2)
    assert account_ranges(topology) == [(1, 1), (2, 2), (3, 2)]  # (3, 2) is the empty range
    assert parse(dump(topology)) == topology


def test_with_ports_replaces_the_port_of_every_node() -> None:
    topology = topology_file.with_ports(generate(clusters=2, nodes=2, accounts=8), [9001, 9002, 9003, 9004])
    assert [node.port for node in topology.nodes.values()] == [9001, 9002, 9003, 9004]
    assert [cluster.members for cluster in topology.clusters] == [(1, 2), (3, 4)]
    with pytest.raises(TopologyError, match="fewer than the 4 nodes"):
        topology_file.with_ports(topology, [9001])


def test_topology_built_in_code_is_validated_too() -> None:
    topology = generate(clusters=1, nodes=3)
    invalid_topology = msgspec.structs.replace(
        topology, timings=msgspec.structs.replace(topology.timings, resend_ms=0)
    )
    with pytest.raises(TopologyError, match=r"timings\.resend_ms: must be 1–60000, not 0"):
        topology_file.validate(invalid_topology)

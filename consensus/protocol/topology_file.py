"""Reads, checks, generates and writes topology files (YAML with comments).

Every error message is one line that starts with the *key path*: the position of the bad value in the file.
An example is ``clusters[1].nodes[0].port: must be 1–65535, not 'x'``.
"""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import msgspec
import yaml

from consensus.files import NoTextError, strict_yaml
from consensus.files.text import decode_file
from consensus.protocol import topology_keys
from consensus.protocol.topology import Cluster, Limits, Node, Timings, Topology
from consensus.protocol.topology_checks import abbreviated, check_heirs, check_host, validate, warnings
from consensus.protocol.topology_keys import (
    BASE_PORT,
    FILE_BYTES_MAX,
    ID_MAX,
    MANY_NODES,
    PORT_MAX,
    Key,
    TopologyError,
)
from consensus.protocol.types import ACCOUNTS_MAX

__all__ = ["BASE_PORT", "PORT_MAX", "TopologyError", "validate", "warnings"]


# --- reading ----------------------------------------------------------------


def load(path: str | Path) -> Topology:
    """Read and check the topology in ``path``.

    Raises:
        TopologyError: the file is unreadable, is not YAML, or has an invalid value. The message starts
            with ``path``.
    """
    try:
        with Path(path).open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
        if len(data) > FILE_BYTES_MAX:
            raise TopologyError(f"longer than {FILE_BYTES_MAX} bytes")
        topology = parse(decode_file(data))
    except OSError as error:
        raise TopologyError(f"{path}: cannot be read: {error.strerror or error}") from error
    except (NoTextError, TopologyError) as error:
        raise TopologyError(f"{path}: {error}") from error
    if not topology.tls:
        return topology
    # A relative TLS folder is relative to the topology file.
    return with_tls(topology, str(Path(path).absolute().parent / topology.tls))


def parse(text: str) -> Topology:
    """Read and check a topology from YAML text.

    Raises:
        TopologyError: the text is not YAML, a key is unknown or missing, or a value is invalid.
    """
    try:
        document, _ = strict_yaml.load(text, alias_chars_max=FILE_BYTES_MAX)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        location = f"line {mark.line + 1}, column {mark.column + 1}: " if mark else ""
        if mark and isinstance(error, strict_yaml.RepeatedKeyError):
            raise TopologyError(
                f"{error.key}: appears twice in one mapping (line {mark.line + 1})"
            ) from error
        verdict = "" if isinstance(error, strict_yaml.RefusedError) else "not YAML: "
        raise TopologyError(f"{location}{verdict}{error.problem}") from error
    fields = _parse_mapping(
        document,
        key_path="",
        required=("initial_balance", "clusters"),
        optional=("timings", "limits", "lease", "init", "tls", "sites"),
    )
    balance_spec = topology_keys.TOP["initial_balance"]
    topology = Topology(
        clusters=tuple(
            _parse_cluster(value, f"clusters[{index}]")
            for index, value in enumerate(_parse_list(fields["clusters"], "clusters"))
        ),
        initial_balance=_parse_integer(
            fields["initial_balance"], "initial_balance", balance_spec.least, balance_spec.most
        ),
        timings=_parse_settings(Timings, topology_keys.TIMINGS, fields.get("timings"), "timings"),
        limits=_parse_settings(Limits, topology_keys.LIMITS, fields.get("limits"), "limits"),
        lease=_parse_boolean(fields.get("lease", False), "lease"),
        init=_parse_boolean(fields.get("init", False), "init"),
        sites=_parse_sites(fields["sites"]) if "sites" in fields else (),
    )
    if "tls" in fields:
        topology = with_tls(topology, _parse_text(fields["tls"], "tls"))
    check_heirs(topology.listed)
    topology = topology.with_clusters(topology.listed)
    validate(topology)
    return topology


def _parse_sites(value: Any) -> tuple[str, ...]:
    return tuple(_parse_text(url, f"sites[{index}]") for index, url in enumerate(_parse_list(value, "sites")))


def _parse_cluster(value: Any, key_path: str) -> Cluster:
    required = ("id", "first_account", "last_account", "nodes")
    fields = _parse_mapping(value, key_path, required, optional=("retired_into",))
    has_no_nodes = (
        "retired_into" in fields and not fields["nodes"]
    )  # a restore has brought it from another bank
    return Cluster(
        id=_parse_integer(fields["id"], f"{key_path}.id", 1, ID_MAX),
        nodes=tuple(
            _parse_node(item, f"{key_path}.nodes[{index}]")
            for index, item in enumerate(
                [] if has_no_nodes else _parse_list(fields["nodes"], f"{key_path}.nodes")
            )
        ),
        first_account=_parse_integer(
            fields["first_account"], f"{key_path}.first_account", 1, ACCOUNTS_MAX + 1
        ),
        last_account=_parse_integer(fields["last_account"], f"{key_path}.last_account", 0, ACCOUNTS_MAX),
        retired_into=_parse_integer(fields.get("retired_into", 0), f"{key_path}.retired_into", 0, ID_MAX),
    )


def _parse_node(value: Any, key_path: str) -> Node:
    fields = _parse_mapping(value, key_path, required=("id", "host", "port"), optional=("listen", "life"))
    return Node(
        id=_parse_integer(fields["id"], f"{key_path}.id", 1, ID_MAX),
        host=check_host(fields["host"], f"{key_path}.host"),
        port=_parse_integer(fields["port"], f"{key_path}.port", 1, PORT_MAX),
        listen=check_host(fields["listen"], f"{key_path}.listen") if "listen" in fields else "",
        life=_parse_integer(fields.get("life", 0), f"{key_path}.life", 0, ID_MAX),
    )


def _parse_settings[Settings: (Timings, Limits)](
    settings_type: type[Settings], specs: dict[str, Key], value: Any, key_path: str
) -> Settings:
    """Read the section ``timings`` or ``limits``. Missing keys get their defaults."""
    if value is None:
        return settings_type()
    fields = _parse_mapping(value, key_path, optional=tuple(specs))
    parse_value = _parse_integer if specs is topology_keys.LIMITS else _parse_number
    values: dict[str, Any] = {
        name: parse_value(raw_value, f"{key_path}.{name}", specs[name].least, specs[name].most)
        for name, raw_value in fields.items()
    }
    return settings_type(**values)


def _parse_mapping(
    value: Any, key_path: str, required: tuple[str, ...] = (), optional: tuple[str, ...] = ()
) -> dict[str, Any]:
    allowed_keys = (*required, *optional)
    if not isinstance(value, dict):
        raise TopologyError(
            f"{key_path or 'file'}: must be a mapping with the keys {', '.join(allowed_keys)}, "
            f"not {abbreviated(value)}"
        )
    prefix = f"{key_path}." if key_path else ""
    for name in value:
        if name not in allowed_keys:
            raise TopologyError(f"{prefix}{name}: unknown key; known here: {', '.join(allowed_keys)}")
    for name in required:
        if name not in value:
            raise TopologyError(f"{prefix}{name}: is missing")
    return value


def _parse_list(value: Any, key_path: str) -> list[Any]:
    if not isinstance(value, list) or not value:
        raise TopologyError(f"{key_path}: must be a list with at least one item, not {abbreviated(value)}")
    return value


def _parse_boolean(value: Any, key_path: str) -> bool:
    if not isinstance(value, bool):
        raise TopologyError(f"{key_path}: must be true or false, not {abbreviated(value)}")
    return value


def _parse_text(value: Any, key_path: str) -> str:
    if not isinstance(value, str) or not value.strip() or not value.isprintable():
        raise TopologyError(f"{key_path}: must be a string, not {abbreviated(value)}")
    return value


def _parse_integer(value: Any, key_path: str, minimum: float, maximum: float) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not minimum <= value <= maximum:
        raise TopologyError(f"{key_path}: must be {minimum:.0f}–{maximum:.0f}, not {abbreviated(value)}")
    return value


def _parse_number(value: Any, key_path: str, minimum: float, maximum: float) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or not minimum <= value <= maximum:
        raise TopologyError(
            f"{key_path}: must be a number {minimum:.0f}–{maximum:.0f}, not {abbreviated(value)}"
        )
    return float(value)


# --- generating and writing -------------------------------------------------


def generate(
    clusters: int = 3,
    nodes: int = 3,
    accounts: int = 9000,
    balance: int = 10,
    host: str = "127.0.0.1",
    base_port: int = BASE_PORT,
) -> Topology:
    """A topology on one host, with ``clusters`` clusters that have ``nodes`` nodes each.

    The nodes get consecutive ports, starting at ``base_port``. The accounts are divided evenly among the
    clusters. If there is a remainder, the first clusters get one more account each.

    Raises:
        TopologyError: a number is out of range.
    """
    _parse_integer(clusters, "clusters", 1, ID_MAX)
    _parse_integer(nodes, "nodes", 1, ID_MAX)
    _parse_integer(accounts, "accounts", 1, ACCOUNTS_MAX)
    _parse_integer(base_port, "base_port", 1, PORT_MAX)
    node_count = clusters * nodes
    if base_port + node_count - 1 > PORT_MAX:
        raise TopologyError(
            f"base_port: {node_count} nodes from port {base_port} on would pass port {PORT_MAX}"
        )
    accounts_per_cluster, remainder = divmod(accounts, clusters)
    new_clusters: list[Cluster] = []
    first_account = 1
    for index in range(clusters):
        last_account = first_account + accounts_per_cluster - 1 + (1 if index < remainder else 0)
        node_indexes = range(index * nodes, (index + 1) * nodes)
        members = tuple(Node(id=i + 1, host=host, port=base_port + i) for i in node_indexes)
        new_clusters.append(Cluster(index + 1, members, first_account, last_account))
        first_account = last_account + 1
    # Many nodes on one host compete for its CPUs, so they get twice the default election timeouts.
    timings = Timings(election_min_ms=200, election_max_ms=400) if node_count > MANY_NODES else Timings()
    topology = Topology(tuple(new_clusters), balance, timings)
    validate(topology)
    return topology


def with_ports(topology: Topology, ports: Iterable[int]) -> Topology:
    """The same topology with other ports, given in node order.

    Raises:
        TopologyError: there are fewer ports than nodes, or a port appears twice.
    """
    remaining_ports = iter(ports)
    try:
        clusters = tuple(
            msgspec.structs.replace(
                cluster,
                nodes=tuple(
                    msgspec.structs.replace(node, port=next(remaining_ports)) for node in cluster.nodes
                ),
            )
            for cluster in topology.clusters
        )
    except (StopIteration, RuntimeError) as error:  # a generator turns StopIteration into RuntimeError
        raise TopologyError(f"ports: fewer than the {len(topology.nodes)} nodes") from error
    new_topology = msgspec.structs.replace(topology, clusters=clusters)
    validate(new_topology)
    return new_topology


def with_tls(topology: Topology, folder: str) -> Topology:
    """The same topology with the certificates in ``folder``. An empty ``folder`` turns TLS off."""
    return topology.with_clusters(
        msgspec.structs.replace(
            cluster, nodes=tuple(msgspec.structs.replace(node, tls=folder) for node in cluster.nodes)
        )
        for cluster in topology.listed
    )


def dump(topology: Topology) -> str:
    """The topology as YAML, with a comment for each key. :func:`parse` reads it back unchanged."""
    lines = [
        "# Topology of the bank: clusters, nodes, account ranges, timings, limits.",
        "# To generate another: paxos-bank topology --clusters N --nodes N --accounts N --output FILE",
        "",
        f"# {topology_keys.TOP['initial_balance'].comment}",
        f"initial_balance: {topology.initial_balance}",
        "",
        f"# {topology_keys.LEASE_COMMENT}",
        f"lease: {str(topology.lease).lower()}",
        "",
        *_dump_multi_host_keys(topology),
        "# Paxos groups. Each owns a range of accounts and survives the loss of a minority of its nodes.",
        "clusters:",
    ]
    for index, cluster in enumerate(topology.listed):
        lines += _dump_cluster(cluster, with_comments=index == 0)
    sections = (
        (
            "Times in milliseconds. Omitted keys use defaults.",
            "timings",
            topology.timings,
            topology_keys.TIMINGS,
        ),
        (
            "Size limits of queues, batches and logs. Omitted keys use defaults.",
            "limits",
            topology.limits,
            topology_keys.LIMITS,
        ),
    )
    for section_comment, section_name, settings, specs in sections:
        lines += ["", f"# {section_comment}", f"{section_name}:"]
        for key, spec in specs.items():
            value = getattr(settings, key)
            if value == int(value):
                value = int(value)  # write 25 instead of 25.0
            lines += [f"  # {spec.comment}", f"  {key}: {value}"]
    return "\n".join(lines) + "\n"


def _dump_multi_host_keys(topology: Topology) -> list[str]:
    lines: list[str] = []
    if topology.init:
        lines += [f"# {topology_keys.INIT_COMMENT}", "init: true", ""]
    if topology.tls:
        lines += [f"# {topology_keys.TLS_COMMENT}", f"tls: {_quoted(topology.tls)}", ""]
    if topology.sites:
        lines += [f"# {topology_keys.SITES_COMMENT}", "sites:"]
        lines += [*(f"  - {_quoted(url)}" for url in topology.sites), ""]
    return lines


def _quoted(text: str) -> str:
    """Quote ``text`` for YAML. A JSON string is also a valid YAML string."""
    return json.dumps(text)


def _dump_cluster(cluster: Cluster, with_comments: bool) -> list[str]:
    lines: list[str] = []
    for name, comment in topology_keys.CLUSTER_COMMENTS.items():
        indent = "  - " if name == "id" else "    "  # the first key, id, starts the list item
        if with_comments:
            lines.append(f"  # {comment}" if name == "id" else f"    # {comment}")
        if name == "nodes":  # the last key; its list items follow below
            lines.append(f"{indent}{name}:")
        else:
            lines.append(f"{indent}{name}: {getattr(cluster, name)}")
    if cluster.retired_into:
        lines.insert(len(lines) - 1 - with_comments, f"    retired_into: {cluster.retired_into}")
    if with_comments:
        lines.append(f"      # {topology_keys.NODE_COMMENT}")
    for node in cluster.nodes:
        listen = f', listen: "{node.listen}"' if node.listen else ""
        life = f", life: {node.life}" if node.life else ""
        lines.append(f'      - {{id: {node.id}, host: "{node.host}", port: {node.port}{listen}{life}}}')
    return lines

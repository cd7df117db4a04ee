"""Reads, checks, generates and writes topology files (YAML with comments).

Every error is one line that starts with the key it is about, for example ``clusters[1].nodes[0].port: must be
1–65535, not 'x'``.
"""

from __future__ import annotations

import json
from collections.abc import Hashable, Iterable
from pathlib import Path
from typing import Any, TypeVar

import msgspec
import yaml

from consensus.protocol import topology_keys
from consensus.protocol.topology import Cluster, Limits, Node, Timings, Topology
from consensus.protocol.topology_checks import abbreviated, check_host, validate, warnings
from consensus.protocol.topology_keys import (
    ACCOUNTS_MAX,
    BASE_PORT,
    FILE_BYTES_MAX,
    ID_MAX,
    MANY_NODES,
    PORT_MAX,
    Key,
    TopologyError,
)
from consensus.protocol.types import BALANCE_MAX as BALANCE_MAX  # programs import it from here
from consensus.spreadsheets import NoTextError, decoded

__all__ = [
    "BASE_PORT",
    "PORT_MAX",
    "TopologyError",
    "dump",
    "generate",
    "load",
    "parse",
    "validate",
    "warnings",
    "with_ports",
    "with_tls",
]


# --- reading ----------------------------------------------------------------


class _StrictLoader(yaml.SafeLoader):
    """Refuses duplicate keys; the default loader silently keeps the last one."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        seen: set[Any] = set()
        for key_node, _ in node.value:
            key = self.construct_object(key_node, deep=True)
            if isinstance(key, Hashable):
                if key in seen:
                    line = key_node.start_mark.line + 1
                    raise TopologyError(f"{key}: appears twice in one mapping (line {line})")
                seen.add(key)
        return super().construct_mapping(node, deep)


def load(path: str | Path) -> Topology:
    """Read and check the topology in ``path``.

    Raises:
        TopologyError: unreadable, not YAML, or an invalid value; the text starts with the path.
    """
    try:
        with Path(path).open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
        if len(data) > FILE_BYTES_MAX:
            raise TopologyError(f"longer than {FILE_BYTES_MAX} bytes")
        topology = parse(decoded(data))
    except OSError as error:
        raise TopologyError(f"{path}: cannot be read: {error.strerror or error}") from error
    except NoTextError as error:
        raise TopologyError(f"{path}: {error}") from error
    except TopologyError as error:
        raise TopologyError(f"{path}: {error}") from error
    if not topology.tls:
        return topology
    # A relative TLS folder is relative to the topology file.
    return with_tls(topology, str(Path(path).absolute().parent / topology.tls))


def parse(text: str) -> Topology:
    """Read and check a topology from YAML text.

    Raises:
        TopologyError: not YAML, an unknown or missing key, or an invalid value.
    """
    try:
        document = yaml.load(text, _StrictLoader)  # a SafeLoader
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        where = f"line {mark.line + 1}, column {mark.column + 1}: " if mark else ""
        raise TopologyError(f"{where}not YAML: {error.problem}") from error
    except (yaml.YAMLError, RecursionError, ValueError) as error:
        if isinstance(error, TopologyError):
            raise
        raise TopologyError(f"not YAML: {str(error).splitlines()[0]}") from error
    top = _mapping(
        document,
        "",
        required=("initial_balance", "clusters"),
        optional=("timings", "limits", "lease", "init", "tls", "sites"),
    )
    balance_key = topology_keys.TOP["initial_balance"]
    topology = Topology(
        clusters=tuple(
            _cluster(value, f"clusters[{index}]")
            for index, value in enumerate(_list(top["clusters"], "clusters"))
        ),
        initial_balance=_integer(
            top["initial_balance"], "initial_balance", balance_key.least, balance_key.most
        ),
        timings=_settings(Timings, topology_keys.TIMINGS, top.get("timings"), "timings"),
        limits=_settings(Limits, topology_keys.LIMITS, top.get("limits"), "limits"),
        lease=_boolean(top.get("lease", False), "lease"),
        init=_boolean(top.get("init", False), "init"),
        sites=_sites(top["sites"]) if "sites" in top else (),
    )
    if "tls" in top:
        topology = with_tls(topology, _text(top["tls"], "tls"))
    validate(topology)
    return topology


def _sites(value: Any) -> tuple[str, ...]:
    return tuple(_text(url, f"sites[{index}]") for index, url in enumerate(_list(value, "sites")))


def _cluster(value: Any, key: str) -> Cluster:
    fields = _mapping(value, key, required=("id", "first_account", "last_account", "nodes"))
    return Cluster(
        id=_integer(fields["id"], f"{key}.id", 1, ID_MAX),
        nodes=tuple(
            _node(item, f"{key}.nodes[{index}]")
            for index, item in enumerate(_list(fields["nodes"], f"{key}.nodes"))
        ),
        first_account=_integer(fields["first_account"], f"{key}.first_account", 1, ACCOUNTS_MAX + 1),
        last_account=_integer(fields["last_account"], f"{key}.last_account", 0, ACCOUNTS_MAX),
    )


def _node(value: Any, key: str) -> Node:
    fields = _mapping(value, key, required=("id", "host", "port"), optional=("listen", "life"))
    return Node(
        id=_integer(fields["id"], f"{key}.id", 1, ID_MAX),
        host=check_host(fields["host"], f"{key}.host"),
        port=_integer(fields["port"], f"{key}.port", 1, PORT_MAX),
        listen=check_host(fields["listen"], f"{key}.listen") if "listen" in fields else "",
        life=_integer(fields.get("life", 0), f"{key}.life", 0, ID_MAX),
    )


_Settings = TypeVar("_Settings", Timings, Limits)


def _settings(settings_type: type[_Settings], specs: dict[str, Key], value: Any, key: str) -> _Settings:
    """Read a mapping of numbers. Missing keys get their defaults."""
    if value is None:
        return settings_type()
    fields = _mapping(value, key, optional=tuple(specs))
    check = _integer if specs is topology_keys.LIMITS else _number
    values: dict[str, Any] = {
        name: check(given, f"{key}.{name}", specs[name].least, specs[name].most)
        for name, given in fields.items()
    }
    return settings_type(**values)


def _mapping(
    value: Any, key: str, required: tuple[str, ...] = (), optional: tuple[str, ...] = ()
) -> dict[str, Any]:
    known = (*required, *optional)
    if not isinstance(value, dict):
        raise TopologyError(
            f"{key or 'file'}: must be a mapping with the keys {', '.join(known)}, not {abbreviated(value)}"
        )
    prefix = f"{key}." if key else ""
    for name in value:
        if name not in known:
            raise TopologyError(f"{prefix}{name}: unknown key; known here: {', '.join(known)}")
    for name in required:
        if name not in value:
            raise TopologyError(f"{prefix}{name}: is missing")
    return value


def _list(value: Any, key: str) -> list[Any]:
    if not isinstance(value, list) or not value:
        raise TopologyError(f"{key}: must be a list with at least one item, not {abbreviated(value)}")
    return value


def _boolean(value: Any, key: str) -> bool:
    if not isinstance(value, bool):
        raise TopologyError(f"{key}: must be true or false, not {abbreviated(value)}")
    return value


def _text(value: Any, key: str) -> str:
    if not isinstance(value, str) or not value.strip() or not value.isprintable():
        raise TopologyError(f"{key}: must be a string, not {abbreviated(value)}")
    return value


def _integer(value: Any, key: str, least: float, most: float) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not least <= value <= most:
        raise TopologyError(f"{key}: must be {least:.0f}–{most:.0f}, not {abbreviated(value)}")
    return value


def _number(value: Any, key: str, least: float, most: float) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or not least <= value <= most:
        raise TopologyError(f"{key}: must be a number {least:.0f}–{most:.0f}, not {abbreviated(value)}")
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
    """A topology of ``clusters`` times ``nodes`` nodes on one host, with ports from ``base_port`` on.

    Accounts are divided evenly; the first clusters get one more each if there is a remainder.

    Raises:
        TopologyError: a number is out of range.
    """
    _integer(clusters, "clusters", 1, ID_MAX)
    _integer(nodes, "nodes", 1, ID_MAX)
    _integer(accounts, "accounts", 1, ACCOUNTS_MAX)
    _integer(base_port, "base_port", 1, PORT_MAX)
    total = clusters * nodes
    if base_port + total - 1 > PORT_MAX:
        raise TopologyError(f"base_port: {total} nodes from port {base_port} on would pass port {PORT_MAX}")
    share, remainder = divmod(accounts, clusters)
    generated: list[Cluster] = []
    first = 1
    for index in range(clusters):
        last = first + share - 1 + (1 if index < remainder else 0)
        node_indexes = range(index * nodes, (index + 1) * nodes)
        members = tuple(Node(i + 1, host, base_port + i) for i in node_indexes)
        generated.append(Cluster(index + 1, members, first, last))
        first = last + 1
    timings = Timings(election_min_ms=200, election_max_ms=400) if total > MANY_NODES else Timings()
    topology = Topology(tuple(generated), balance, timings)
    validate(topology)
    return topology


def with_ports(topology: Topology, ports: Iterable[int]) -> Topology:
    """The same topology with other ports, given in node order.

    Raises:
        TopologyError: there are fewer ports than nodes, or a port appears twice.
    """
    given = iter(ports)
    try:
        clusters = tuple(
            msgspec.structs.replace(
                cluster,
                nodes=tuple(msgspec.structs.replace(node, port=next(given)) for node in cluster.nodes),
            )
            for cluster in topology.clusters
        )
    except (StopIteration, RuntimeError) as error:  # a generator turns StopIteration into RuntimeError
        raise TopologyError(f"ports: fewer than the {len(topology.nodes)} nodes") from error
    changed = msgspec.structs.replace(topology, clusters=clusters)
    validate(changed)
    return changed


def with_tls(topology: Topology, folder: str) -> Topology:
    """The same topology with the certificates in ``folder``; "" for plain sockets."""
    clusters = tuple(
        msgspec.structs.replace(
            cluster, nodes=tuple(msgspec.structs.replace(node, tls=folder) for node in cluster.nodes)
        )
        for cluster in topology.clusters
    )
    return msgspec.structs.replace(topology, clusters=clusters)


def dump(topology: Topology) -> str:
    """YAML with a comment per key; :func:`parse` reads it back to an equal topology."""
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
        *_dump_hosts(topology),
        "# Paxos groups. Each owns a range of accounts and survives the loss of a minority of its nodes.",
        "clusters:",
    ]
    for index, cluster in enumerate(topology.clusters):
        lines += _dump_cluster(cluster, commented=index == 0)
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
    for title, name, settings, specs in sections:
        lines += ["", f"# {title}", f"{name}:"]
        for key, spec in specs.items():
            value = getattr(settings, key)
            lines += [f"  # {spec.comment}", f"  {key}: {int(value) if value == int(value) else value}"]
    return "\n".join(lines) + "\n"


def _dump_hosts(topology: Topology) -> list[str]:
    """The keys of a multi-host topology; omitted when they are not set."""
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
    """JSON strings are YAML strings, too."""
    return json.dumps(text)


def _dump_cluster(cluster: Cluster, commented: bool) -> list[str]:
    lines: list[str] = []
    for name, comment in topology_keys.CLUSTER_COMMENTS.items():
        indent = "  - " if name == "id" else "    "  # the first key, id, starts the list item
        if commented:
            lines.append(f"  # {comment}" if name == "id" else f"    # {comment}")
        lines.append(f"{indent}{name}:" if name == "nodes" else f"{indent}{name}: {getattr(cluster, name)}")
    if commented:
        lines.append(f"      # {topology_keys.NODE_COMMENT}")
    for node in cluster.nodes:
        listen = f', listen: "{node.listen}"' if node.listen else ""
        life = f", life: {node.life}" if node.life else ""
        lines.append(f'      - {{id: {node.id}, host: "{node.host}", port: {node.port}{listen}{life}}}')
    return lines

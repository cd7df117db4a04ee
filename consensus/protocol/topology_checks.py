"""Checks of a topology as a whole: unique ids and addresses, account ranges, and consistent timeouts."""

import re
from collections import Counter
from collections.abc import Hashable, Sequence
from typing import Any
from urllib.parse import urlsplit

from consensus.protocol import topology_keys
from consensus.protocol.topology import Cluster, Limits, Timings, Topology
from consensus.protocol.topology_keys import PORT_MAX, SITES_MAX, Key, TopologyError
from consensus.protocol.types import ACCOUNTS_MAX, BALANCE_MAX, majority


def validate(topology: Topology) -> None:
    """Check that the values of ``topology`` are within their bounds and consistent with each other.

    Raises:
        TopologyError: the first error found.
    """
    if not topology.clusters:
        raise TopologyError("clusters: must be a list with at least one item")
    _check_ids_and_addresses(topology)
    _check_sites(topology)
    _check_ranges(topology)
    _check_settings(topology.timings, topology_keys.TIMINGS, "timings")
    _check_settings(topology.limits, topology_keys.LIMITS, "limits")
    _check_timings(topology.timings)
    if topology.limits.segment_bytes < 2 * topology.limits.batch_bytes:
        raise TopologyError(
            f"limits.segment_bytes: must be at least twice batch_bytes ({topology.limits.batch_bytes}), "
            f"not {topology.limits.segment_bytes}"
        )
    balance = topology.initial_balance
    if not 0 <= balance <= BALANCE_MAX or balance * topology.accounts > BALANCE_MAX:
        raise TopologyError(
            f"initial_balance: {topology.accounts} accounts times {balance} must be 0–{BALANCE_MAX}, "
            "or one account could not hold all of it"
        )


def warnings(topology: Topology) -> list[str]:
    """One line of warning for each setting that is valid, but usually a mistake."""
    messages = [
        f"clusters[{index}].nodes: {len(cluster.nodes)} nodes survive no more failures than "
        f"{len(cluster.nodes) - 1} would, since a majority is {len(cluster.nodes) // 2 + 1}"
        for index, cluster in enumerate(topology.clusters)
        if len(cluster.nodes) % 2 == 0
    ]
    if len({node.host for node in topology.nodes.values()}) > 1:
        for index, cluster in enumerate(topology.clusters):
            nodes_per_host = Counter(node.host for node in cluster.nodes)
            fullest_host, nodes_on_host = nodes_per_host.most_common(1)[0]
            cluster_size = len(cluster.nodes)
            nodes_elsewhere = cluster_size - nodes_on_host
            if cluster_size > 1 and nodes_elsewhere < majority(cluster_size):
                messages.append(
                    f"clusters[{index}].nodes: {nodes_on_host} of {cluster_size} are on {fullest_host}, "
                    "so the cluster stops without that host"
                )
    return messages


def _check_ids_and_addresses(topology: Topology) -> None:
    path_by_cluster_id: dict[int, str] = {}
    path_by_node_id: dict[int, str] = {}
    path_by_address: dict[tuple[str, int], str] = {}
    for index, cluster in enumerate(topology.listed):
        path = f"clusters[{index}]"
        _check_unique(path_by_cluster_id, cluster.id, f"{path}.id")
        if not cluster.nodes and not cluster.retired_into:
            raise TopologyError(f"{path}.nodes: must be a list with at least one item")
        for position, node in enumerate(cluster.nodes):
            node_path = f"{path}.nodes[{position}]"
            _check_unique(path_by_node_id, node.id, f"{node_path}.id")
            check_host(node.host, f"{node_path}.host")
            check_host(node.bind, f"{node_path}.listen")
            if not 1 <= node.port <= PORT_MAX:
                raise TopologyError(f"{node_path}.port: must be 1–{PORT_MAX}, not {node.port}")
            if not cluster.retired_into:  # otherwise its address is free again
                _check_unique(path_by_address, (node.host, node.port), f"{node_path}.port")


def check_heirs(clusters: Sequence[Cluster]) -> None:
    """Raise TopologyError unless each retired cluster's chain of heirs ends at one that is not retired."""
    heirs = {cluster.id: cluster.retired_into for cluster in clusters}
    for index, cluster in enumerate(clusters):
        heir, passed = cluster.retired_into, {cluster.id}
        while heir:
            if heir in passed or heir not in heirs:
                raise TopologyError(f"clusters[{index}].retired_into: must lead to a cluster that serves")
            passed.add(heir)
            heir = heirs[heir]


def _check_sites(topology: Topology) -> None:
    if len(topology.sites) > SITES_MAX:
        raise TopologyError(f"sites: {len(topology.sites)} are more than {SITES_MAX}")
    node_by_address = {(node.host, node.port): node.id for node in topology.nodes.values()}
    for index, url in enumerate(topology.sites):
        path = f"sites[{index}]"
        try:
            parts = urlsplit(url)
            scheme, host, port = parts.scheme, parts.hostname or "", parts.port
        except ValueError:  # the port is not a number, for example
            scheme, host, port = "", "", None
        if scheme not in ("http", "https") or not host:
            raise TopologyError(f"{path}: must look like https://host:port, not {abbreviated(url)}")
        check_host(host, path)
        if port is not None and (host, port) in node_by_address:
            raise TopologyError(f"{path}: {host}:{port} is the address of node {node_by_address[host, port]}")


def _check_unique[Value: Hashable](path_by_value: dict[Value, str], value: Value, path: str) -> None:
    if value in path_by_value:
        # A tuple is a (host, port) address.
        text = f"{value[0]}:{value[1]}" if isinstance(value, tuple) else value
        raise TopologyError(f"{path}: {text} is already used by {path_by_value[value]}")
    path_by_value[value] = path


def _check_ranges(topology: Topology) -> None:
    """Check that the clusters' account ranges together cover 1..N, without an overlap or a gap."""
    next_account = 1
    previous_range_text = ""
    sorted_ranges = sorted(
        (cluster.first_account, cluster.last_account, index) for index, cluster in enumerate(topology.listed)
    )
    for first, last, index in sorted_ranges:
        path = f"clusters[{index}]"
        if last < first - 1:
            raise TopologyError(
                f"{path}.last_account: must be at least first_account - 1 ({first - 1}), not {last}"
            )
        if last < first:  # the cluster starts without accounts
            continue
        if first != next_account:
            if next_account == 1:
                detail = "accounts start at 1"
            elif first < next_account:
                detail = f"overlaps the accounts of {previous_range_text}"
            else:
                detail = f"leaves a gap after {previous_range_text}"
            raise TopologyError(f"{path}.first_account: must be {next_account}, not {first}: {detail}")
        next_account = last + 1
        previous_range_text = f"{path}, which ends at {last}"
    account_count = next_account - 1
    if account_count == 0:
        raise TopologyError("clusters: own no account at all; set first_account and last_account")
    if account_count > ACCOUNTS_MAX:
        raise TopologyError(f"clusters: {account_count} accounts are more than {ACCOUNTS_MAX}")


def _check_settings(settings: Timings | Limits, specs: dict[str, Key], section: str) -> None:
    for name, spec in specs.items():
        value = getattr(settings, name)
        if not spec.least <= value <= spec.most:
            raise TopologyError(f"{section}.{name}: must be {spec.least:.0f}–{spec.most:.0f}, not {value}")


def _check_timings(timings: Timings) -> None:
    """Check that each timeout is longer than the waits that can happen while it runs."""
    if timings.election_min_ms <= 3 * timings.heartbeat_ms:
        raise TopologyError(
            f"timings.election_min_ms: must exceed 3 heartbeats ({3 * timings.heartbeat_ms:g}), "
            f"not {timings.election_min_ms:g}: one lost heartbeat must not start an election"
        )
    for longer_name, shorter_name in (
        ("election_max_ms", "election_min_ms"),
        ("twopc_ms", "lock_wait_ms"),
        ("client_deadline_ms", "twopc_ms"),
        ("election_min_ms", "batch_delay_ms"),
        ("election_min_ms", "commit_delay_ms"),
    ):
        shorter_ms, longer_ms = getattr(timings, shorter_name), getattr(timings, longer_name)
        if longer_ms <= shorter_ms:
            raise TopologyError(
                f"timings.{longer_name}: must be above timings.{shorter_name} ({shorter_ms:g}), "
                f"not {longer_ms:g}"
            )


def check_host(value: Any, key: str) -> str:
    """Return ``value`` if it looks like a host name or address."""
    if not isinstance(value, str) or not re.fullmatch(r"[0-9A-Za-z_.:%-]{1,253}", value):
        raise TopologyError(f"{key}: must be a host name or address, not {abbreviated(value)}")
    return value


def abbreviated(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= 60 else f"{text[:57]}..."

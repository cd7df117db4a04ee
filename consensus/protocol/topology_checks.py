"""Checks of a topology as a whole: unique ids and addresses, account ranges, order of the timings."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Hashable
from typing import Any, TypeVar
from urllib.parse import urlsplit

from consensus.protocol import topology_keys
from consensus.protocol.topology import Limits, Timings, Topology
from consensus.protocol.topology_keys import ACCOUNTS_MAX, PORT_MAX, SITES_MAX, Key, TopologyError
from consensus.protocol.types import BALANCE_MAX, majority


def validate(topology: Topology) -> None:
    """Check the values against each other: unique ids, account ranges, order of the timings.

    Raises:
        TopologyError: the first error found.
    """
    if not topology.clusters:
        raise TopologyError("clusters: must be a list with at least one item")
    _check_ids(topology)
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
    """Valid settings that are usually mistakes, one line each."""
    messages = [
        f"clusters[{index}].nodes: {len(cluster.nodes)} nodes survive no more failures than "
        f"{len(cluster.nodes) - 1} would, since a majority is {len(cluster.nodes) // 2 + 1}"
        for index, cluster in enumerate(topology.clusters)
        if len(cluster.nodes) % 2 == 0
    ]
    if len({node.host for node in topology.nodes.values()}) > 1:
        for index, cluster in enumerate(topology.clusters):
            host, count = Counter(node.host for node in cluster.nodes).most_common(1)[0]
            size = len(cluster.nodes)
            on_other_hosts = size - count
            if size > 1 and on_other_hosts < majority(size):
                messages.append(
                    f"clusters[{index}].nodes: {count} of {size} are on {host}, "
                    "so the cluster stops without that host"
                )
    return messages


def _check_ids(topology: Topology) -> None:
    clusters: dict[int, str] = {}
    nodes: dict[int, str] = {}
    addresses: dict[tuple[str, int], str] = {}
    for index, cluster in enumerate(topology.clusters):
        key = f"clusters[{index}]"
        _check_unique(clusters, cluster.id, f"{key}.id")
        if not cluster.nodes:
            raise TopologyError(f"{key}.nodes: must be a list with at least one item")
        for position, node in enumerate(cluster.nodes):
            node_key = f"{key}.nodes[{position}]"
            _check_unique(nodes, node.id, f"{node_key}.id")
            check_host(node.host, f"{node_key}.host")
            check_host(node.bind, f"{node_key}.listen")
            if not 1 <= node.port <= PORT_MAX:
                raise TopologyError(f"{node_key}.port: must be 1–{PORT_MAX}, not {node.port}")
            _check_unique(addresses, (node.host, node.port), f"{node_key}.port")


def _check_sites(topology: Topology) -> None:
    if len(topology.sites) > SITES_MAX:
        raise TopologyError(f"sites: {len(topology.sites)} are more than {SITES_MAX}")
    addresses = {(node.host, node.port): node.id for node in topology.nodes.values()}
    for index, url in enumerate(topology.sites):
        key = f"sites[{index}]"
        try:
            parts = urlsplit(url)
            scheme, host, port = parts.scheme, parts.hostname or "", parts.port
        except ValueError:  # the port is not a number, for example
            scheme, host, port = "", "", None
        if scheme not in ("http", "https") or not host:
            raise TopologyError(f"{key}: must look like https://host:port, not {abbreviated(url)}")
        check_host(host, key)
        if port is not None and (host, port) in addresses:
            raise TopologyError(f"{key}: {host}:{port} is the address of node {addresses[host, port]}")


_Value = TypeVar("_Value", bound=Hashable)


def _check_unique(seen: dict[_Value, str], value: _Value, key: str) -> None:
    """Add ``value`` to ``seen``, which maps each value to the key in the file that uses it."""
    if value in seen:
        text = f"{value[0]}:{value[1]}" if isinstance(value, tuple) else value
        raise TopologyError(f"{key}: {text} is already used by {seen[value]}")
    seen[value] = key


def _check_ranges(topology: Topology) -> None:
    """The ranges, put in order, must cover 1..N without overlap or gap."""
    next_account = 1
    previous_text = "accounts start at 1"
    in_order = sorted(
        enumerate(topology.clusters), key=lambda item: (item[1].first_account, item[1].last_account)
    )
    for index, cluster in in_order:
        first, last, key = cluster.first_account, cluster.last_account, f"clusters[{index}]"
        if last < first - 1:
            raise TopologyError(
                f"{key}.last_account: must be at least first_account - 1 ({first - 1}), not {last}"
            )
        if last < first:  # the cluster starts without accounts
            continue
        if first != next_account:
            relation = "overlaps the accounts of" if first < next_account else "leaves a gap after"
            detail = previous_text if next_account == 1 else f"{relation} {previous_text}"
            raise TopologyError(f"{key}.first_account: must be {next_account}, not {first}: {detail}")
        next_account = last + 1
        previous_text = f"{key}, which ends at {last}"
    accounts = next_account - 1
    if accounts == 0:
        raise TopologyError("clusters: own no account at all; set first_account and last_account")
    if accounts > ACCOUNTS_MAX:
        raise TopologyError(f"clusters: {accounts} accounts are more than {ACCOUNTS_MAX}")


def _check_settings(settings: Timings | Limits, keys: dict[str, Key], prefix: str) -> None:
    for name, key in keys.items():
        value = getattr(settings, name)
        if not key.least <= value <= key.most:
            raise TopologyError(f"{prefix}.{name}: must be {key.least:.0f}–{key.most:.0f}, not {value}")


def _check_timings(timings: Timings) -> None:
    """Each timeout must exceed the timeouts nested in it."""
    if timings.election_min_ms <= 3 * timings.heartbeat_ms:
        raise TopologyError(
            f"timings.election_min_ms: must exceed 3 heartbeats ({3 * timings.heartbeat_ms:g}), "
            f"not {timings.election_min_ms:g}: one lost heartbeat must not start an election"
        )
    for larger, smaller in (
        ("election_max_ms", "election_min_ms"),
        ("twopc_ms", "lock_wait_ms"),
        ("client_deadline_ms", "twopc_ms"),
        ("election_min_ms", "batch_delay_ms"),
        ("election_min_ms", "commit_delay_ms"),
    ):
        low, high = getattr(timings, smaller), getattr(timings, larger)
        if high <= low:
            raise TopologyError(f"timings.{larger}: must be above timings.{smaller} ({low:g}), not {high:g}")


def check_host(value: Any, key: str) -> str:
    """Return ``value`` if it can be a host name or address.

    Raises:
        TopologyError: it cannot.
    """
    if not isinstance(value, str) or not re.fullmatch(r"[0-9A-Za-z_.:%-]{1,253}", value):
        raise TopologyError(f"{key}: must be a host name or address, not {abbreviated(value)}")
    return value


def abbreviated(value: Any) -> str:
    """A value for an error message, of up to 60 characters."""
    text = repr(value)
    return text if len(text) <= 60 else f"{text[:57]}..."

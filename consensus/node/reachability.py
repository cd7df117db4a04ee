"""Warns if other machines cannot reach a node, or can reach it without TLS."""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import socket
from collections.abc import Iterable

from consensus.net.tls import MAKE_CERTIFICATES
from consensus.protocol.topology import Node

_log = logging.getLogger(__name__)


def is_exposed(me: Node, listening: Iterable[str]) -> bool:
    """Whether other machines can reach ``me`` without TLS. Logs a warning if so."""
    if me.tls or all(map(_is_loopback, listening)):
        return False
    _log.warning(
        "node %d listens on %s without TLS: the shared secret and all transactions travel unprotected. "
        "Use this only in a network that you trust, or add the key `tls` to the topology file and make "
        "certificates with %s.",
        me.id,
        me.bind,
        MAKE_CERTIFICATES,
    )
    return True


async def warn(me: Node, listening: Iterable[str], hosts: Iterable[str]) -> None:
    """Log a warning if ``me`` listens only on loopback addresses and one of ``hosts`` is another machine."""
    if not all(map(_is_loopback, listening)):
        return
    loop = asyncio.get_running_loop()
    for host in sorted({*hosts} - {me.host}):
        try:
            addresses = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except OSError:
            continue  # this check needs only the names that resolve
        if not all(_is_loopback(str(address[0])) for *_, address in addresses):
            _log.warning(
                "node %d listens on %s, which is a loopback address on this machine: %s and others cannot "
                'reach it. Set `listen: "0.0.0.0"` or an external address for the node in the topology file.',
                me.id,
                me.bind,
                host,
            )
            return


def _is_loopback(address: str) -> bool:
    without_zone = address.partition("%")[0]  # an IPv6 address may end in a zone, as in fe80::1%eth0
    return ipaddress.ip_address(without_zone).is_loopback

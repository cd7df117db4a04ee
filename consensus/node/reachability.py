"""Warns if other machines cannot reach a node, or can reach it without TLS."""

import ipaddress
import logging
from collections.abc import Iterable

from consensus.net import sockets
from consensus.net.tls import MAKE_CERTIFICATES
from consensus.protocol.topology import Node

_log = logging.getLogger(__name__)


def is_exposed(me: Node, listening: Iterable[str]) -> bool:
    """Whether other machines can reach this node (``me``) without TLS. Logs a warning if so."""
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


async def warn_if_unreachable(me: Node, listening: Iterable[str], hosts: Iterable[str]) -> None:
    """Log a warning if one of ``hosts`` cannot reach this node (``me``).

    That is the case if the host is another machine, and all addresses in ``listening`` are loopback ones.
    """
    if not all(map(_is_loopback, listening)):
        return
    for host in sorted({*hosts} - {me.host}):
        try:
            address_infos = await sockets.look_up(host, 0)
        except OSError:
            continue  # skip a host name that does not resolve
        if not all(_is_loopback(str(socket_address[0])) for *_, socket_address in address_infos):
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

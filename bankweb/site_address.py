"""Finds out where this machine must listen, so that others reach the site under one of its URLs."""

import ipaddress
import socket
from collections.abc import Iterable

from consensus.net import sockets
from consensus.protocol.topology_hosts import ALL_INTERFACES

type Address = tuple[str, int]


def first_local(addresses: Iterable[Address]) -> Address | None:
    return next(((host, port) for host, port in addresses if sockets.is_local(host)), None)


def listen_address(host: str) -> str:
    """Where to listen so that others reach ``host``, which is a name or an address of this machine.

    Debian's ``/etc/hosts`` resolves the machine's own name to 127.0.1.1, which no other machine can reach.
    """
    *_, (address, *_) = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)[0]
    is_meant_for_loopback = host == address or host.rpartition(".")[2] == "localhost"
    return ALL_INTERFACES if ipaddress.ip_address(address).is_loopback and not is_meant_for_loopback else host

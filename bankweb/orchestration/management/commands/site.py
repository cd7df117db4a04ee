"""``paxos-bank site``: serves the site of a multi-host bank, whose nodes are started separately.

The command sets the environment variables for such a bank, and then replaces its process with
``manage.py runsite``.
"""

from __future__ import annotations

import ipaddress
import os
import socket
import sys
from pathlib import Path
from typing import Any, Final, NoReturn
from urllib.parse import urlsplit

from django.core.management.base import CommandParser

from bankweb.light_command import LightCommand
from consensus import project
from consensus.net import sockets
from consensus.net.secret import SECRET_VARIABLE, SecretMissingError, shared_secret
from consensus.net.tls import CertificateError, ServerCertificate
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import ALL_INTERFACES, SEPARATE_NODES_VARIABLE
from consensus.supervisor.supervisor import site_command

DEFAULT_PORT: Final = 8000
EXIT_NO_ADDRESS: Final = 1
EXIT_CONFIG: Final = 2
_STANDARD_PORTS: Final = {"http": 80, "https": 443}


class Command(LightCommand):
    help = "Serve the site of a multi-host bank. The nodes are started separately."

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument(
            "--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)"
        )
        parser.add_argument(
            "--host", help="address to listen on (default: from the topology's site URL for this machine)"
        )
        parser.add_argument("--port", type=int, help=f"port (default: from the topology, or {DEFAULT_PORT})")
        parser.add_argument(
            "--data-dir",
            default=os.environ.get("PAXOS_BANK_DATA") or "var",
            help="data folder of the site (default: var)",
        )

    def run(self, options: dict[str, Any]) -> int:
        topology_path: Path = options["topology"].absolute()
        try:
            topology = topology_file.load(topology_path)
            secret = shared_secret(topology_path)
            if topology.tls:
                ServerCertificate(topology.tls)  # loaded only to report a bad certificate now
        except (topology_file.TopologyError, SecretMissingError, CertificateError) as error:
            reason = error.strerror if isinstance(error, CertificateError) else error
            self.stderr.write(f"site: {reason}")
            return EXIT_CONFIG
        address = _local_site_address(topology)
        if address is None and topology.sites and not options["host"]:
            # Not EXIT_CONFIG: at boot, the address or its name may come late, and systemd must try again.
            self.stderr.write(
                f"site: this machine does not have the address of {' or '.join(topology.sites)}; "
                "if a proxy has it, say with --host where the site is to listen"
            )
            return EXIT_NO_ADDRESS
        return self._exec_site(topology, topology_path, secret, address, options)

    def _exec_site(
        self,
        topology: Topology,
        topology_path: Path,
        secret: str,
        address: tuple[str, int] | None,
        options: dict[str, Any],
    ) -> NoReturn:
        default_host, default_port = address or ("127.0.0.1", DEFAULT_PORT)
        host, port = options["host"] or default_host, options["port"] or default_port
        listen_host = options["host"] or _listen_address(default_host)
        os.environ |= {
            SECRET_VARIABLE: secret,
            "PAXOS_BANK_TOPOLOGY": str(topology_path),
            "PAXOS_BANK_DATA": str(Path(options["data_dir"]).absolute()),
            "PAXOS_BANK_TLS": topology.tls,
            SEPARATE_NODES_VARIABLE: "1",
        }
        os.environ.setdefault("PAXOS_BANK_HOSTS", ",".join(_allowed_hosts(topology, host)))
        os.chdir(project.folder())
        scheme = "https" if topology.tls else "http"
        self.stderr.write(
            f"{scheme}://{host}:{port}/ starts, listening on {listen_host}; the token for signing in is in "
            f"{os.environ['PAXOS_BANK_DATA']}/token"
        )
        self.stderr.flush()
        os.execv(sys.executable, site_command(listen_host, port))


def _local_site_address(topology: Topology) -> tuple[str, int] | None:
    for url in topology.sites:
        parsed_url = urlsplit(url)
        if parsed_url.hostname and sockets.is_local(parsed_url.hostname):
            return parsed_url.hostname, parsed_url.port or _STANDARD_PORTS[parsed_url.scheme]
    return None


def _listen_address(host: str) -> str:
    """Where to listen so that others reach ``host``, which is a name or an address of this machine.

    Debian's ``/etc/hosts`` resolves the machine's own name to 127.0.1.1, which no other machine can reach.
    """
    *_, (address, *_) = socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)[0]
    is_meant_for_loopback = host == address or host.rpartition(".")[2] == "localhost"
    return ALL_INTERFACES if ipaddress.ip_address(address).is_loopback and not is_meant_for_loopback else host


def _allowed_hosts(topology: Topology, host: str) -> list[str]:
    names = [
        "localhost",
        "127.0.0.1",
        "[::1]",
        host,
        *(urlsplit(url).hostname or "" for url in topology.sites),
    ]
    # IPv6 addresses need brackets.
    bracketed_names = [f"[{name}]" if ":" in name and name[0] != "[" else name for name in names]
    return list(dict.fromkeys(bracketed_names))  # without duplicates

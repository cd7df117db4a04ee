"""Serve the site of a multi-host bank. The nodes are started separately.

The command sets the environment variables for such a bank, and then replaces its process with
``manage.py runsite``.
"""

import os
import sys
from pathlib import Path
from typing import Any, Final, NoReturn
from urllib.parse import urlsplit

from django.core.management.base import CommandParser

from bankweb.cli.light_command import LightCommand
from bankweb.site_address import Address, first_local, listen_address
from consensus import project
from consensus.net.secret import SECRET_VARIABLE, SecretMissingError, shared_secret
from consensus.net.tls import CertificateError, ServerCertificate
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import SEPARATE_NODES_VARIABLE
from consensus.supervisor.supervisor import site_command

DEFAULT_PORT: Final = 8000
EXIT_CONFIG: Final = 2
_STANDARD_PORTS: Final = {"http": 80, "https": 443}


class Command(LightCommand):
    help = __doc__.splitlines()[0]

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
        return self._exec_site(topology, topology_path, secret, options)

    def _exec_site(
        self, topology: Topology, topology_path: Path, secret: str, options: dict[str, Any]
    ) -> NoReturn:
        address = first_local(_site_addresses(topology))
        default_host, default_port = address or ("127.0.0.1", DEFAULT_PORT)
        host, port = options["host"] or default_host, options["port"] or default_port
        listen_host = options["host"] or listen_address(default_host)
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
        prefix = os.environ.get("PAXOS_BANK_PREFIX", "").removesuffix("/")
        self.stderr.write(
            f"{scheme}://{host}:{port}{prefix}/ starts, listening on {listen_host}; "
            f"the token for signing in is in {os.environ['PAXOS_BANK_DATA']}/token"
        )
        self.stderr.flush()
        command = site_command(listen_host, port)
        if address is None and not options["host"]:  # a proxy has the address, or it comes late at boot
            for url_host, url_port in _site_addresses(topology):
                command += ["--later", f"{url_host}:{options['port'] or url_port}"]
        os.execv(sys.executable, command)


def _site_addresses(topology: Topology) -> list[Address]:
    urls = map(urlsplit, topology.sites)
    return [(url.hostname, url.port or _STANDARD_PORTS[url.scheme]) for url in urls if url.hostname]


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

"""Write a topology as YAML with a comment per key, for runbank --config and for the nodes."""

import argparse
import sys
from pathlib import Path
from typing import Any

from consensus.cli.common.command import EXIT_USAGE, print_error
from consensus.protocol import topology_file, topology_hosts
from consensus.protocol.topology import Topology


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--clusters", type=int, default=3, help="Paxos groups (default: 3)")
    parser.add_argument("--nodes", type=int, default=3, help="nodes per cluster (default: 3)")
    parser.add_argument(
        "--accounts",
        type=int,
        default=9000,
        help="total number of accounts, with ids 1..N (default: 9000)",
    )
    parser.add_argument(
        "--balance", type=int, default=10, help="initial balance of each account (default: 10)"
    )
    parser.add_argument("--host", help="address of all nodes (default: 127.0.0.1)")
    parser.add_argument(
        "--hosts",
        metavar="A,B,C",
        help="hosts to spread each cluster over; start the bank with `paxos-bank init`",
    )
    parser.add_argument(
        "--site",
        action="append",
        default=[],
        metavar="URL",
        help="with --hosts: a site that nodes report to, such as https://a:8000; may be repeated",
    )
    parser.add_argument(
        "--listen",
        default="",
        metavar="ADDRESS",
        help="with --hosts: address that nodes listen on "
        "(default: the host's IP address, or 0.0.0.0 if the host is given by name)",
    )
    parser.add_argument("--plain", action="store_true", help="with --hosts: plain sockets instead of TLS")
    parser.add_argument("--base-port", type=int, default=topology_file.BASE_PORT, help="port of node 1")
    parser.add_argument("--output", type=Path, help="file to write; default: standard output")


def main(options: dict[str, Any]) -> int:
    try:
        topology = _generate(options)
        text = topology_file.dump(topology)
        if options["output"] is None:
            sys.stdout.write(text)
        else:
            options["output"].write_text(text, encoding="utf-8")
    except (topology_file.TopologyError, OSError) as error:
        print_error("topology", error)
        return EXIT_USAGE
    for warning in topology_file.warnings(topology):
        print_error("topology", f"warning: {warning}")
    if options["hosts"]:
        for host, nodes in topology_hosts.nodes_by_host(topology).items():
            sys.stderr.write(f"{host}: nodes {', '.join(map(str, nodes))}\n")
    return 0


def _generate(options: dict[str, Any]) -> Topology:
    common_arguments = {
        name: options[name] for name in ("clusters", "nodes", "accounts", "balance", "base_port")
    }
    if options["hosts"] is None:
        for name in ("site", "listen", "plain"):
            if options[name]:
                raise topology_file.TopologyError(f"--{name}: works only with --hosts")
        return topology_file.generate(host=options["host"] or "127.0.0.1", **common_arguments)
    if options["host"]:
        raise topology_file.TopologyError("--host: leave it out, since --hosts names all hosts")
    return topology_hosts.generate_hosts(
        [host.strip() for host in options["hosts"].split(",")],
        listen=options["listen"],
        sites=options["site"],
        tls="" if options["plain"] else topology_hosts.TLS_FOLDER,
        **common_arguments,
    )

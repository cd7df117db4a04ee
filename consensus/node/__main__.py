"""``python -m consensus.node --node 1 --config FILE --data DIR``: runs one node until SIGTERM or SIGINT.

``paxos-bank node`` does the same. The shared secret comes from the environment variable
``PAXOS_BANK_SECRET``, or from the file ``secret`` next to the topology FILE.

Exit status: 0 stopped on request, 2 wrong configuration, 3 disk failure or deleted data folder, 1 any other
error. The node logs JSON lines to stderr. If it cannot start, it prints the reason as one line of plain text.
"""

import argparse
import os
import socket
import sys
from collections.abc import Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

# A node does no linear algebra, but importing NumPy would start a thread for it on every core.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
# On some Xeons, a process runs a tenth slower once NumPy has used AVX-512. A node gains nothing from that.
if "NPY_DISABLE_CPU_FEATURES" not in os.environ:  # NumPy refuses both variables together
    os.environ.setdefault("NPY_ENABLE_CPU_FEATURES", ",")  # an empty list, which leaves the baseline

from consensus import bank_folder, signals
from consensus.net import control, descriptors
from consensus.net.reconnect import Target
from consensus.net.secret import SecretMissingError, shared_secret
from consensus.net.sockets import is_local
from consensus.net.tls import CertificateError, ServerCertificate
from consensus.node import health_file, logs
from consensus.node.runtime import EXIT_CONFIG, EXIT_DISK, Node
from consensus.protocol import topology_file
from consensus.protocol.types import Ballot, NodeId
from consensus.storage.breakable_files import NEMESIS_VARIABLE, BreakableFiles
from consensus.storage.errors import FolderInUse, FolderOutdated, StorageError, WrongFolder
from consensus.storage.files import Files
from consensus.storage.folder import NodeFolder
from consensus.storage.history import make_room_for_start

if TYPE_CHECKING:
    from consensus.protocol.topology import Topology

DATA_VARIABLE = "PAXOS_BANK_DATA"
EXIT_OTHER = 1
SWITCH_INTERVAL_S = 0.001
"""Maximum time that the event loop's thread keeps the GIL while the journal's thread waits for it."""


class ConfigError(Exception):
    """The configuration is wrong; the text says how, in one line."""


def main(arguments: Sequence[str] | None = None) -> int:
    return run(_parse_arguments(arguments))


def run(args: argparse.Namespace) -> int:
    """Run a node with the parsed options of :func:`add_arguments`; returns the exit status."""
    try:
        topology, secret, sites = _load_configuration(args)
    except ConfigError as error:
        return _report_failure(EXIT_CONFIG, str(error))
    logs.configure(args.node, args.log_level)
    descriptors.raise_limit()
    import uvloop

    sys.setswitchinterval(SWITCH_INTERVAL_S)
    health_path = getattr(args, "health_file", None)
    try:
        return uvloop.run(
            _run_node(args.node, topology, Path(args.data), args.bootstrap, secret, sites, health_path)
        )
    except FolderInUse as error:
        return _report_failure(EXIT_OTHER, str(error))
    except (FolderOutdated, WrongFolder) as error:
        return _report_failure(EXIT_CONFIG, str(error))
    except StorageError as error:
        return _report_failure(EXIT_DISK, str(error))
    except OSError as error:
        node = topology.listed_nodes[args.node]
        if error.errno and not isinstance(error, socket.gaierror):  # DNS error codes are not errno values
            reason = os.strerror(error.errno).lower()
        else:
            reason = error.strerror or str(error)
        return _report_failure(
            EXIT_OTHER, f"node {node.id} cannot listen on {node.bind}:{node.port}: {reason}"
        )


async def _run_node(
    node_id: NodeId,
    topology: Topology,
    data_dir: Path,
    bootstrap: bool,
    secret: str,
    sites: list[Target],
    health_path: Path | None = None,
) -> int:
    import asyncio

    first_ballot = Ballot(1, topology.cluster_by_node[node_id].first_leader)
    files = BreakableFiles() if os.environ.get(NEMESIS_VARIABLE) else Files()
    make_room = partial(make_room_for_start, files, topology)
    folder = NodeFolder(data_dir, node_id, first_ballot, topology.limits.segment_bytes, files, make_room)
    try:
        node = Node(node_id, topology, folder, bootstrap, secret, sites)
        loop = asyncio.get_running_loop()
        signals.on_stop(loop, node.stop)
        tasks = [loop.create_task(_fail_once_deleted(folder.path, node))]
        if health_path is not None:
            tasks.append(loop.create_task(health_file.keep(health_path, node.status)))
        try:
            return await node.run()
        finally:
            for task in tasks:
                task.cancel()
    finally:
        folder.close()


async def _fail_once_deleted(folder: Path, node: Node) -> None:
    with closing(bank_folder.HeldFolder(folder, witness="lock")) as held:
        node.disk_failed(StorageError(await held.until_deleted()))


def _parse_arguments(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m consensus.node", description="Run one node of the bank.")
    add_arguments(parser)
    return parser.parse_args(arguments)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--node", type=int, required=True, help="id of the node in the topology")
    parser.add_argument(
        "--topology", "--config", dest="config", required=True, metavar="FILE", help="the topology (YAML)"
    )
    parser.add_argument(
        "--data-dir",
        "--data",
        dest="data",
        default=os.environ.get(DATA_VARIABLE) or "var",
        metavar="DIR",
        help="data folder of the bank (var)",
    )
    parser.add_argument(
        "--control",
        action="append",
        default=[],
        metavar="URL",
        help="ws://host:port/ws/worker/ of a site, in addition to the sites in the topology file",
    )
    parser.add_argument(
        "--bootstrap",
        action="store_true",
        help="start a new bank if the folder is empty; a topology with `init: true` ignores it",
    )
    parser.add_argument(
        "--listen",
        metavar="ADDRESS",
        help="address to listen on, or * for all addresses of IPv4 and IPv6 (from the topology)",
    )
    parser.add_argument(
        "--health-file",
        type=Path,
        metavar="FILE",
        help="every second, write the Unix time into this file, and `ready` or why the node does not vote",
    )
    parser.add_argument("--log-level", default="INFO", choices=("DEBUG", "INFO", "WARNING", "ERROR"))


def _load_configuration(args: argparse.Namespace) -> tuple[Topology, str, list[Target]]:
    try:
        topology = topology_file.load(Path(args.config))
    except topology_file.TopologyError as error:
        raise ConfigError(str(error)) from error
    if args.node not in topology.listed_nodes:
        node_ids = ", ".join(map(str, topology.nodes))
        raise ConfigError(f"--node {args.node}: {args.config} has the nodes {node_ids}")
    if address := getattr(args, "listen", None):
        topology = _listening_on(address, args.node, topology)
    try:
        secret = shared_secret(Path(args.config))
        sites = [control.parse_url(url, topology.tls) for url in args.control]
        sites += [control.site_target(url, topology.tls) for url in topology.sites]
        sites[1:] = [site._replace(path=f"{site.path}?{control.FURTHER_SITE}") for site in sites[1:]]
        if topology.tls:
            ServerCertificate(topology.tls)  # raises CertificateError if the files are unusable
            for site in sites:
                if site.tls is None and not is_local(site.host):
                    raise ConfigError(
                        f"the site at {site.host}:{site.port} needs https (or wss): without it, the "
                        "secret of this bank would travel unprotected"
                    )
    except (SecretMissingError, ValueError) as error:
        raise ConfigError(str(error)) from error
    except CertificateError as error:
        raise ConfigError(str(error.strerror)) from error
    unique_sites = {(site.host, site.port): site for site in sites}
    return topology, secret, list(unique_sites.values())


def _listening_on(address: str, me: NodeId, topology: Topology) -> Topology:
    clusters = []
    for cluster in topology.listed:
        nodes = tuple(replace(node, listen=address) if node.id == me else node for node in cluster.nodes)
        clusters.append(replace(cluster, nodes=nodes))
    return topology.with_clusters(clusters)


def _report_failure(status: int, reason: str) -> int:
    # If stderr is a file on a full disk, the write fails. The exit status still reports the kind of failure.
    try:
        sys.stderr.write(reason.replace("\n", " ") + "\n")
    except OSError:  # Python would write the buffer again at exit, and then change the status to 120
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stderr.fileno())
    return status


if __name__ == "__main__":
    sys.exit(main())

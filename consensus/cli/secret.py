"""Make or update the Kubernetes Secret of a bank, from the values of its Helm chart.

Each run renews the certificates.
"""

# The Secret holds ``hosts.tgz``, an archive of the folder that :mod:`consensus.supervisor.certificates`
# writes, without the authority. ``config/kubernetes/pod.sh`` unpacks it.

import argparse
import base64
import io
import json
import subprocess
import sys
import tarfile
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
import yaml

from consensus import project
from consensus.cli.certificates import add_days, require_days
from consensus.cli.common.command import EXIT_FAILED, EXIT_USAGE, UsageError, print_error
from consensus.net.tls import CA_FILE
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import (
    ALL_INTERFACES,
    AUTHORITY,
    CLIENT,
    generate_hosts,
    with_new_cluster,
)
from consensus.storage.files import Files
from consensus.supervisor import certificates
from consensus.supervisor.certificates import TOPOLOGY_FILE
from consensus.supervisor.folder import write_durably

NAME: Final = "secret"
SECRET: Final = "paxos-bank"
ARCHIVE: Final = "hosts.tgz"
SITE: Final = "site"
DESTINATION_FILE: Final = "destination"
"""The file that lists where the credentials were deployed: one Kubernetes namespace and server per line.

It is in the folder of the certificate authority.
"""

type Count = Annotated[int, msgspec.Meta(ge=1, le=1000)]


class SiteValues(msgspec.Struct):
    names: list[str] = []


class Values(msgspec.Struct, rename="camel"):
    """The values of the chart that the Secret depends on."""

    clusters: Count
    nodes_per_cluster: Count
    accounts: int
    balance: int
    cluster_domain: str
    site: SiteValues

    def pods(self, cluster: int) -> list[str]:
        return [f"cluster-{cluster}-{index}.nodes" for index in range(self.nodes_per_cluster)]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--values", "-f", type=Path, action="append", default=[], metavar="FILE", help="values, as for helm"
    )
    parser.add_argument("--namespace", "-n", default="", help="the namespace (that of kubectl's context)")
    parser.add_argument(
        "--output", type=Path, default=Path("hosts"), metavar="DIR", help="folder of the authority (hosts)"
    )
    parser.add_argument(
        "--reuse",
        action="store_true",
        help="the folder's bank has moved to this namespace of the same API server",
    )
    add_days(parser)


def main(options: dict[str, Any]) -> int:
    """Make the Secret.

    The exit status is 2 if the values or the folder do not fit the bank, and 1 for other failures.
    """
    try:
        _apply(options)
    except (UsageError, topology_file.TopologyError) as error:
        print_error(NAME, error)
        return EXIT_USAGE
    except (OSError, ValueError) as error:
        print_error(NAME, error)
        return EXIT_FAILED
    return 0


def _apply(options: dict[str, Any]) -> None:
    folder: Path = options["output"]
    require_days(options["days"])
    values = _read_values(options["values"])
    namespace = (
        options["namespace"] or _kubectl("config view --minify -o jsonpath={..namespace}") or "default"
    )
    deployed = _deployed_topology(namespace, folder)
    topology = _fitted(deployed or _local_topology(folder) or _new_topology(values), values)
    _dedicate(folder, namespace, is_deployed=deployed is not None, may_reuse=options.get("reuse", False))
    service = f"{SITE}.{namespace}"
    site_names = [service, f"{service}.svc", f"{service}.svc.{values.cluster_domain}", *values.site.names]
    folders = certificates.make(
        certificates.hosts_of(topology),
        topology_file.dump(topology),
        folder,
        options["days"],
        {SITE: site_names},
    )
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": SECRET},
        "data": {ARCHIVE: base64.b64encode(_archive(folders)).decode()},
    }
    # On the server's side, because kubectl would otherwise copy the keys into an annotation.
    _kubectl("apply --server-side --force-conflicts -f -", namespace, json.dumps(secret))
    sys.stdout.write(
        f"the Secret {SECRET} in the namespace {namespace} has {len(topology.nodes)} nodes, "
        f"with certificates for {options['days']} days\n"
        f"keep {folder}, and keep it to yourself: each later run needs it\n"
    )


def _dedicate(folder: Path, namespace: str, *, is_deployed: bool, may_reuse: bool) -> None:
    """Record for which Kubernetes namespace the credentials in ``folder`` are used.

    Two banks with the same credentials could be mistaken for each other. So using them for a second bank
    raises UsageError, or prints a warning if it may be the same bank.
    """
    server = _kubectl("config view --minify -o jsonpath={..cluster.server}")
    destination = f"{namespace} at {server}" if server else namespace
    path = folder / AUTHORITY / DESTINATION_FILE
    known = path.read_text("utf-8").splitlines() if path.exists() else []
    is_new = destination not in known
    if (folder / AUTHORITY / CA_FILE).exists():
        remedy = "a new bank needs an --output of its own"
        # Only these are surely other banks: a Kubernetes cluster that is made anew may get another address.
        neighbours = [each for each in known if each.partition(" at ")[2] == server]
        if is_new and neighbours and not (is_deployed or may_reuse):
            raise UsageError(
                f"{folder} has the credentials of the bank in the namespace {neighbours[-1]}; {remedy}. "
                f"If that same bank now belongs in {destination}, add --reuse"
            )
        is_renewal = is_deployed and (not is_new or not known)
        if not is_renewal:
            owner = f"the bank in the namespace {' or '.join(known)}" if known else "an earlier bank"
            sys.stderr.write(
                f"{NAME}: warning: {folder} has the credentials of {owner}. If that bank still exists, "
                f"both share their secret and keys; {remedy}\n"
            )
    if is_new:
        Files().make_folder(path.parent, 0o700)
        write_durably(path, "".join(f"{each}\n" for each in [*known, destination]))


def _read_values(paths: Sequence[Path]) -> Values:
    """Read the Helm chart's default values, then the files ``paths``. Later files override single keys."""
    merged: dict[str, Any] = {}
    for path in (project.folder() / "config" / "kubernetes" / "chart" / "values.yaml", *paths):
        try:
            given = msgspec.convert(yaml.safe_load(path.read_bytes()) or {}, dict[str, Any])
            if unknown := merged and given.keys() - merged.keys() - {"global"}:
                raise UsageError(f"{path}: the chart has no value {min(unknown)}")
            site = merged.get(SITE, {}) | msgspec.convert(given.get(SITE) or {}, dict[str, Any])
            merged |= given | {SITE: site}
            values = msgspec.convert(merged, Values)
        except (OSError, yaml.YAMLError, msgspec.ValidationError) as error:
            raise UsageError(f"{path}: {error}") from error
    return values


def _deployed_topology(namespace: str, folder: Path) -> Topology | None:
    """The topology in the deployed Secret, or None if there is no Secret.

    Raises UsageError unless the Secret was made with the certificate authority in ``folder``. Certificates
    from another authority would cut new pods off from the bank.
    """
    answer = _kubectl(f"get secret {SECRET} --ignore-not-found -o json", namespace)
    if not answer:
        return None
    try:
        with tarfile.open(
            fileobj=io.BytesIO(base64.b64decode(json.loads(answer)["data"][ARCHIVE]))
        ) as archive:
            authority, topology = (_member(archive, name) for name in (f"tls/{CA_FILE}", TOPOLOGY_FILE))
    except (KeyError, tarfile.TarError) as error:
        raise UsageError(f"the Secret {SECRET} in the namespace {namespace} is not that of a bank") from error
    own_authority = folder / AUTHORITY / CA_FILE
    if not own_authority.exists() or own_authority.read_bytes() != authority:
        raise UsageError(
            f"the Secret in the namespace {namespace} was not made with the folder {folder}; "
            "name the right one with --output"
        )
    return topology_file.parse(topology.decode())


def _member(archive: tarfile.TarFile, name: str) -> bytes:
    file = archive.extractfile(f"hosts/{CLIENT}/{name}")
    if file is None:
        raise KeyError(name)
    return file.read()


def _local_topology(folder: Path) -> Topology | None:
    path = folder / CLIENT / TOPOLOGY_FILE
    return topology_file.parse(path.read_text("utf-8")) if path.exists() else None


def _new_topology(values: Values) -> Topology:
    return generate_hosts(
        [pod for cluster in range(1, values.clusters + 1) for pod in values.pods(cluster)],
        clusters=values.clusters,
        nodes=values.nodes_per_cluster,
        accounts=values.accounts,
        balance=values.balance,
        listen=ALL_INTERFACES,
        sites=[f"https://{SITE}:8000"],
    )


def _fitted(topology: Topology, values: Values) -> Topology:
    """Extend ``topology`` to the number of clusters that the chart's ``values`` ask for.

    Raises UsageError if the values change anything else about the bank's size.
    """
    count = len(topology.clusters)
    for name, has, wanted in (
        ("nodesPerCluster", len(topology.clusters[0].nodes), values.nodes_per_cluster),
        ("accounts", topology.accounts, values.accounts),
        ("balance", topology.initial_balance, values.balance),
        ("clusters", count, min(count, values.clusters)),
    ):
        if has != wanted:
            raise UsageError(
                f"{name}: the bank has {has}, which cannot become {wanted}; "
                "another bank needs a namespace and an --output of its own"
            )
    if [node.host for node in topology.clusters[0].nodes] != values.pods(1):
        raise UsageError("--output: this folder belongs to a bank outside Kubernetes")
    for cluster in range(count + 1, values.clusters + 1):
        topology = with_new_cluster(topology, values.pods(cluster))
    return topology


def _archive(folders: Sequence[Path]) -> bytes:
    """Pack ``folders`` as a .tar.gz, without hidden files such as the half-written ones of a killed run."""

    def unless_hidden(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        return None if "/." in member.name else member

    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w:gz") as archive:
        for folder in folders:
            archive.add(folder, f"hosts/{folder.name}", filter=unless_hidden)
    return content.getvalue()


def _kubectl(arguments: str, namespace: str = "", stdin: str = "") -> str:
    command = ["kubectl", *arguments.split(), *([f"--namespace={namespace}"] if namespace else [])]
    try:
        process = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise UsageError("kubectl is not installed") from None
    if process.returncode:
        raise OSError(f"kubectl: {process.stderr.strip()}")
    return process.stdout.strip()

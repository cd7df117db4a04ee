"""The topology of the bank that this site serves.

It is read from the topology file at first, and then updated with the clusters that the nodes report.
"""

from functools import cache
from pathlib import Path

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from consensus.client.admin_client import AdminClient
from consensus.client.connection import BankIdentity
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology


class _Bank:
    def __init__(self, file: Topology) -> None:
        self.topology = file
        self.admin = AdminClient(file, settings.BANK_SECRET)


@cache
def _bank() -> _Bank:
    try:
        return _Bank(load_file())
    except topology_file.TopologyError as error:
        raise ImproperlyConfigured(f"topology {error}") from error


forget = _bank.cache_clear


def topology() -> Topology:
    """The bank's present topology.

    It changes when a cluster is added or retired. Code that caches something from it must therefore refresh
    that in ``Listener.on_topology``.

    Raises:
        ImproperlyConfigured: the file cannot be read; the message names the file and the invalid key.
    """
    return _bank().topology


def no_cluster(cluster: int) -> str:
    """Why this number is not that of a cluster that serves."""
    heir = topology().heir_of(cluster)
    return (
        f"there is no cluster {cluster}"
        if heir == cluster
        else f"cluster {cluster} is retired, and cluster {heir} has its place"
    )


def no_node(node: int) -> str:
    """Why this number is not that of a node that serves."""
    cluster = topology().cluster_by_node.get(node)
    return f"node {node} is retired with cluster {cluster.id}" if cluster else f"there is no node {node}"


async def look_up(identity: BankIdentity) -> bool:
    """Ask the nodes for the bank's list of clusters. Returns whether :func:`topology` has changed.

    The site opens its own connections for this. It does not trust the incoming ones, because a node of
    another bank could connect to it too.
    """
    bank = _bank()
    async with bank.admin as admin:
        await admin.follow()
    former = bank.topology
    if not identity.excludes(admin.bank):
        bank.topology = admin.topology
    return bank.topology != former


def load_file() -> Topology:
    file_in_data_folder = Path(settings.BANK_DATA) / "nodes.yaml"
    bundled_file = Path(settings.BASE_DIR) / "config" / "nodes.yaml"
    default_file = file_in_data_folder if file_in_data_folder.exists() else bundled_file
    return topology_file.load(Path(settings.BANK_TOPOLOGY or default_file))

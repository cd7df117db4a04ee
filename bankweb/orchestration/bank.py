"""The topology of the bank that this site serves. While the site runs, it can only gain clusters."""

import logging
from functools import cache, lru_cache
from pathlib import Path

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor.folder import has_grown

_log = logging.getLogger(__name__)


@cache
def topology() -> Topology:
    """The bank's topology. Whoever keeps a part of it must also listen to ``Listener.on_topology``.

    Raises:
        ImproperlyConfigured: the file cannot be read; the message names the file and the invalid key.
    """
    try:
        return _load()
    except topology_file.TopologyError as error:
        raise ImproperlyConfigured(f"topology {error}") from error


def topology_in_file() -> Topology:
    """The file's present topology if clusters were added to it, and otherwise :func:`topology`."""
    try:
        in_file = _load()
    except topology_file.TopologyError as error:
        _log.warning("the site keeps its topology: %s", error)
        return topology()
    return in_file if has_grown(topology(), in_file) else topology()


def take_added_clusters() -> bool:
    """Let :func:`topology` return :func:`topology_in_file`. Returns whether that is a change."""
    if topology_in_file() is topology():
        return False
    topology.cache_clear()
    topology()
    return True


def _load() -> Topology:
    file_in_data_folder = Path(settings.BANK_DATA) / "nodes.yaml"
    bundled_file = Path(settings.BASE_DIR) / "config" / "nodes.yaml"
    default_file = file_in_data_folder if file_in_data_folder.exists() else bundled_file
    path = Path(settings.BANK_TOPOLOGY or default_file)
    try:
        content = path.read_bytes()
    except OSError:
        return topology_file.load(path)  # it explains the error
    return _parsed(path, content)


@lru_cache(maxsize=1)
def _parsed(path: Path, _content: bytes) -> Topology:
    """Nodes that the site does not know dial several times a second, and parsing is slow."""
    return topology_file.load(path)

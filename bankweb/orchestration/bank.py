"""The topology of the bank that this site serves."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology


@cache
def topology() -> Topology:
    """The bank's topology, read once per process.

    Raises:
        ImproperlyConfigured: the file cannot be read; the message names the file and the invalid key.
    """
    file_in_data_folder = Path(settings.BANK_DATA) / "nodes.yaml"
    bundled_file = Path(settings.BASE_DIR) / "config" / "nodes.yaml"
    default_file = file_in_data_folder if file_in_data_folder.exists() else bundled_file
    try:
        return topology_file.load(settings.BANK_TOPOLOGY or default_file)
    except topology_file.TopologyError as error:
        raise ImproperlyConfigured(f"topology {error}") from error

"""Small journal segments for code that generates its own topology.

Each node zeroes a segment at every start and reset, which with the default size is a third of their cost.
``python -m tests.supervisor.small_journals SCRIPT ARGUMENTS`` runs a script with small ones; the fixture
``small_journals`` does the same for the test's own process.
"""

from __future__ import annotations

import runpy
import sys
from typing import Any

from msgspec.structs import replace

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_file import generate

SEGMENT_BYTES = 256 << 10
WITH_SMALL_JOURNALS = ("-m", "tests.supervisor.small_journals")
"""The interpreter's arguments before the name of the script."""


def generate_small(*sizes: Any, **named: Any) -> Topology:
    topology = generate(*sizes, **named)
    return replace(topology, limits=replace(topology.limits, segment_bytes=SEGMENT_BYTES))


if __name__ == "__main__":
    topology_file.generate = generate_small
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")

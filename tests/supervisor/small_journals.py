"""Small journal segments for code that generates its own topology.

At every start and reset, each node fills a journal segment with zeros. With the default segment size, that
accounts for a third of the cost of the start or reset.

``python -m tests.supervisor.small_journals SCRIPT ARGUMENTS`` runs a script with small segments. The fixture
``small_journals`` does the same for the test's own process.
"""

import runpy
import sys
from typing import Any

from msgspec.structs import replace

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_file import generate

SEGMENT_BYTES = 256 << 10
WITH_SMALL_JOURNALS = ("-m", "tests.supervisor.small_journals")
"""Put these arguments between the interpreter and a script to run the script with small segments."""


def generate_small(*args: Any, **kwargs: Any) -> Topology:
    topology = generate(*args, **kwargs)
    return replace(topology, limits=replace(topology.limits, segment_bytes=SEGMENT_BYTES))


if __name__ == "__main__":
    topology_file.generate = generate_small
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")

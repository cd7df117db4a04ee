"""A fixture for tests whose code chooses the topology of its bank by itself."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from consensus.protocol import topology_file
from consensus.protocol.topology import Topology

SEGMENT_BYTES = 256 << 10


@pytest.fixture
def small_journals(monkeypatch: pytest.MonkeyPatch) -> None:
    """Generated topologies have small journal segments: each node zeroes one at every start and reset."""
    generate = topology_file.generate

    def with_small_segments(*sizes: Any, **named: Any) -> Topology:
        topology = generate(*sizes, **named)
        return replace(topology, limits=replace(topology.limits, segment_bytes=SEGMENT_BYTES))

    monkeypatch.setattr(topology_file, "generate", with_small_segments)

"""A status is dated when it arrives, which may be after its node has changed again."""

from itertools import accumulate
from pathlib import Path

import pytest

from consensus.protocol.topology_file import generate
from consensus.scenarios.recording import BankRecording
from consensus.trace.clock import SYSTEM
from consensus.trace.fold import begin, fold
from consensus.trace.reader import Recording


@pytest.mark.parametrize(
    ("before", "kind", "after"), [("up", "node.fail", "failed"), ("failed", "node.recover", "up")]
)
async def test_a_late_status_does_not_undo_a_change(
    tmp_path: Path, before: str, kind: str, after: str
) -> None:
    path = tmp_path / "set.ndjson.gz"
    recording = BankRecording(generate(1, 3, 30), "secret", path, "late")
    changed_us = SYSTEM.wall_us() - 1_000
    for watermark in (1, 2):
        recording.add_report(2, {"state": before, "watermark": watermark}, [])
    recording.add_report(2, {"state": after}, [{"k": kind, "n": 2, "ts": changed_us}])
    recording._write(recording._events)
    written = Recording(path)
    states = accumulate(written.events(), fold, initial=begin(written.header))
    assert [state["nodes"]["2"]["up"] for state in states] == ["unknown", before, before, after, after]

"""After a crash during a write, the simulated disk recovers exactly the records that it said survived."""

import pytest

from consensus.core.step_io import Append
from consensus.protocol.messages.records import AcceptedValue
from consensus.protocol.types import Ballot
from consensus.simulation.disk import Disk

BALLOT = Ballot(1, 1)
RECORDS = [AcceptedValue(BALLOT, slot, bytes([slot]) * 300, 0) for slot in range(1, 9)]


@pytest.mark.parametrize("segment_bytes", [1 << 16, 2_048])
def test_recovery_finds_exactly_the_records_that_survived_a_crash(segment_bytes: int) -> None:
    """The invariant checker counts surviving records as synced, so ``crash`` must report all of them.

    In seed 1771, a part of a write survived but was not counted.
    """
    survivor_counts = set()
    for seed in range(200):
        disk = Disk(seed, 1, segment_bytes)
        disk.format(BALLOT)
        disk.recover(bootstrap=True)
        disk.append([Append(record, record.slot) for record in RECORDS])
        disk.start_write()
        records_in_flight = disk.writing.records if disk.writing is not None else []
        survivors = disk.crash()
        recovered, data_loss = disk.recover(bootstrap=False)
        recovered_records = [record for record in recovered.records if isinstance(record, AcceptedValue)]
        assert recovered_records == survivors == records_in_flight[: len(survivors)] and not data_loss
        survivor_counts.add(len(survivors))
    assert len(survivor_counts) > 3, "crashes should keep varying parts of the write"

"""How much of a history goes when it must make room."""

from msgspec.structs import replace

from consensus.history.blocks import Sealed
from consensus.history.times import Times
from consensus.node.notes import Notes
from consensus.protocol.topology import Limits
from consensus.protocol.topology_file import generate
from consensus.protocol.types import TxId
from consensus.storage.files import Files
from consensus.storage.history import HistoryFiles
from tests.core.bank.test_bulk import entry


class Disk(Files):
    capacity = 1 << 40

    def free_bytes(self, path):
        return max(0, self.capacity - sum(each.stat().st_size for each in path.rglob("*.*")))


def blocks(count):
    notes = Notes({}, lambda: None, lambda prepared, slot: True)
    for slot in range(1, count + 1):
        notes.on_slot(slot, slot * 1_000)
        for version in range(500 * slot, 500 * slot + 500):
            notes.on_single(bytes(16), version, (1, -1, 2, 1), (version, 0, version, 0))
        yield from map(Sealed.of, notes.take())


def history_in(folder, disk, bound):
    incarnation = folder / "node-1" / "incarnation-1"
    incarnation.mkdir(parents=True, exist_ok=True)
    return HistoryFiles(disk, incarnation, replace(generate(), limits=Limits(history_bytes=bound)), {})


def test_a_write_of_more_than_the_bound_keeps_its_newest_part(tmp_path):
    history = history_in(tmp_path, Disk(), 200_000)
    history.write(list(blocks(60)), {})
    (span,) = history.spans
    assert span.first > 1 and span.last == 60 and 120_000 < history.size <= 200_000


def test_what_exceeds_a_lowered_bound_goes_first_when_room_is_needed(tmp_path):
    disk = Disk()
    history_in(tmp_path, disk, 600_000).write(list(blocks(40)), {})
    history = history_in(tmp_path, disk, 150_000)
    disk.capacity = history.size + (1 << 20)
    history.make_room(1)
    assert 0 < history.size <= 150_000 and not list(tmp_path.rglob("history.floor-*"))


def test_the_marks_do_not_take_the_room_of_the_checkpoint(tmp_path):
    disk = Disk()
    history = history_in(tmp_path, disk, 600_000)
    history.write(list(blocks(40)), {})
    disk.capacity = 0
    while lack := history.room.lack(0):
        disk.capacity += lack
    history.write_before_checkpoint([], {}, Times(), [(TxId(bytes(16), 1), entry([(1, 11, 1)] * 100))])
    assert not history.room.lack(0)

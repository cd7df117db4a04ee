"""One node's history beside scripted peers. The bank only lends its clock and its threads."""

import asyncio
import errno
from itertools import pairwise
from types import SimpleNamespace
from unittest.mock import Mock

from consensus.client.history import Replicas
from consensus.history.holdings import Holdings, Span
from consensus.history.times import Times
from consensus.node.history import History
from consensus.node.history_filling import Filling
from consensus.protocol.topology_file import generate
from tests.core.bank.batches import apply, pay, run_transaction
from tests.core.bank.test_bulk import entry, new_bank, stages
from tests.storage.test_history_files import Disk, blocks
from tests.virtual.bank import Setup, on_virtual_bank


class Peer(Replicas):
    def __init__(self, holdings):
        super().__init__(None, [], None)
        self.holdings, self.asked, self.rounds = {2: holdings}, [], []
        self.blocks = list(blocks(4))

    async def survey(self):
        self.rounds.append(asyncio.get_running_loop().time())

    async def block(self, slot):
        self.asked.append(slot)
        return self.blocks[slot - 1]


ALONE = Setup(clusters=1, nodes=1)


def history_of(bank, machine=None):
    """Without a machine, that of a node which has skipped four slots."""
    replica = SimpleNamespace(topology=generate(), machine=machine or new_bank()[1], applied=4, leads=False)
    if machine is None:
        replica.machine.state.slot = 0
    (folder := bank.folder / "scripted").mkdir()
    return History(replica, disk := Disk(), folder, is_new=False), disk


@on_virtual_bank(ALONE)
async def test_a_failing_disk_is_tried_ever_more_rarely_and_then_filled_newest_first(bank):
    (history, disk), peer = history_of(bank), Peer(Holdings([Span(1, 4)], {}, 4, True))
    history.files.file_bytes = 1
    disk.write = Mock(side_effect=OSError(errno.EIO, "broken"))
    filling = Filling(history, [2], lambda: peer)
    await asyncio.sleep(15)
    assert [round(b - a) for a, b in pairwise(peer.rounds)] == [2, 4, 8] and peer.asked == [4] * 4
    assert filling.status(False)["missing_slots"] == 4
    del disk.write
    await asyncio.sleep(16)
    assert peer.asked[4:] == [4, 3, 2, 1] and history.files.spans == [(1, 4)]
    assert not filling.status(False)["filling"] and filling.status(awaits_state=True)["filling"]
    filling.stop()


@on_virtual_bank(ALONE)
async def test_a_peer_that_lacks_a_gap_is_asked_again_only_when_it_connects(bank):
    (history, _), peer = history_of(bank), Peer(Holdings([], {"upgrade": 2}, 4, True, Times([(2, 77)])))
    peer.holdings[3] = Holdings([], {}, 4, False)
    filling = Filling(history, [2, 3], lambda: peer)
    await asyncio.sleep(2)
    assert len(peer.rounds) == 1 and not filling.is_active
    assert (history.files.marks.excuses, history.files.marks.times.stamps) == ({"upgrade": 2}, [(2, 77)])
    peer.holdings[3] = Holdings([Span(3, 4)], {}, 4, False)
    filling.ask_again(3)
    await asyncio.sleep(0.5)
    assert history.gaps() == [(1, 2)] and not filling.is_active
    filling.stop()
    filling.ask_again(3)
    await asyncio.sleep(0.5)
    assert len(peer.rounds) == 2


@on_virtual_bank(ALONE)
async def test_slots_are_taken_back_only_when_all_peers_have_applied_them_and_none_has_dropped_them(bank):
    (history, _), peer = history_of(bank), Peer(Holdings([], {"retention": 1}, 3, True))
    history.files.write(peer.blocks, {})
    history.files.begin(0, Times())
    peer.silent = {3}
    filling = Filling(history, [2], lambda: peer)
    await asyncio.sleep(0.5)
    assert history.holdings().aside == [(2, 4)]
    peer.silent = set()
    await asyncio.sleep(1)
    assert history.files.spans == [(2, 3)]
    filling.stop()


@on_virtual_bank(ALONE)
async def test_a_bulk_that_was_prepared_before_an_upgrade_leaves_a_gap_with_that_cause(bank):
    machines = new_bank()
    steps = stages(machines, entry([(1, 11, 1)]))
    next(steps)
    history, _ = history_of(bank, machines[1])
    apply(machines[1])
    list(steps)
    run_transaction(machines[1], 1, pay(1, 2, 1))
    held = history.holdings()
    assert (held.spans, held.excuses) == ([(3, 3), (5, 5)], {"upgrade": 4}) and history.may_have_gaps.is_set()
    assert [slot for slot, _ in held.times.stamps] == [2, 3, 4, 5]


@on_virtual_bank(ALONE)
async def test_a_search_gives_each_version_once_and_no_more_than_was_asked_for(bank):
    history, _ = history_of(bank, machine := new_bank()[1])
    for number in range(6):
        run_transaction(machine, number, pay(1, 2, 1))
        history.prepare_write()()
    for low, high, lines, versions in [(1, 9, 2, [6, 5]), (2, 4, 9, [4, 3, 2]), (7, 9, 9, [])]:
        assert [each.version for each in (await history.search(1, low, high, lines)).changes] == versions
    history.on_checkpoint_done(7)
    history.may_have_gaps.clear()
    history.files.stored[-1].path.unlink()
    assert [bool(await history.chunk(slot, 0)) for slot in (1, 2, 6, 7)] == [False, True, True, False]
    assert history.may_have_gaps.is_set()

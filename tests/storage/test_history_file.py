"""The search within one file of the history."""

from random import Random

import pytest

from consensus.history.blocks import Sealed
from consensus.history.holdings import Span
from consensus.node.notes import Notes
from consensus.storage.history_file import File, encode


@pytest.mark.parametrize("share", [0.05, 0.5, 1])
def test_the_search_finds_each_version_however_they_are_spread(tmp_path, share):
    random, blocks, version = Random(share), [], 10
    notes = Notes({}, lambda: None, lambda prepared, slot: True)
    for slot in range(1, 61):
        notes.on_slot(slot, slot * 1_000)
        for _ in range(random.choice((1, 2, 30)) if random.random() < share else 0):
            version += random.choice((1, 1, 3))  # other clusters pay the account too
            notes.on_single(bytes(16), version, (1, -1, 2, 1), (version, 0, version, 0))
        blocks += map(Sealed.of, notes.take())
    path = tmp_path / "file"
    file = File(path, Span(1, 60), path.write_bytes(encode(blocks)))
    all_blocks = [block.open() for block in reversed(blocks)]
    for high in random.sample(range(version + 3), version + 3):
        found, wanted = (
            next((change for block in each for change in block.changes(1, high)), None)
            for each in (file.blocks_with(1, high), all_blocks)
        )
        assert found == wanted
    assert version > 10

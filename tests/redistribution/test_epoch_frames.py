"""The frames from which the map draws a replay in epochs."""

import numpy as np
import pytest

from consensus.redistribution import epoch_frames
from consensus.redistribution.epoch_frames import EpochFrames

NAMES = ["hub", *(f"fan {number}" for number in range(1, 201)), "ann", "bob"]
ROWS = np.array([[0, fan] for fan in range(1, 201)] + [[201, 202]] + [[7, 0]] * 199)
OWNERS = np.array([1] * 201 + [2, 2])


def frames() -> EpochFrames:
    return EpochFrames(NAMES, ROWS[:, 0], ROWS[:, 1], np.array([0, 100, 400]))


def test_newcomers_open_at_their_first_transfer_and_follow_their_hub() -> None:
    cast = frames().cast()
    assert (cast["hubs"][0], cast["hub_names"][0]) == (0, "hub")
    assert [cast["opened"][dot] for dot in (0, 51, 101, 201)] == [0, 0.5, 0, 0.33]
    assert [cast["first_partners"][dot] for dot in (0, 51, 202)] == [1, 0, 201]
    assert (cast["follows"][150], cast["follows"][202]) == (0, -1)


def test_partners_and_loads_are_exact_up_to_the_epoch() -> None:
    drawn = frames()
    assert [len(drawn.partners(0, epoch)) for epoch in (1, 2)] == [100, 200]
    assert drawn.partners(0, 2)[0] == (7, 200)
    assert [drawn.frame(epoch, OWNERS, 3)["hub_loads"][0] for epoch in (1, 2)] == [100, 399]
    assert [drawn.frame(epoch, OWNERS, 3)["loads"] for epoch in (1, 2)] == [[200, 0, 0], [598, 2, 0]]


def test_a_large_file_is_sampled_but_its_hubs_ties_and_sizes_stay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(epoch_frames, "DOTS_MAX", 60)
    monkeypatch.setattr(epoch_frames, "TIES_MAX", 10)
    drawn = frames()
    cast, frame = drawn.cast(), drawn.frame(2, OWNERS, 3)
    assert (len(cast["dots"]), cast["accounts"], frame["sizes"]) == (60, 203, [201, 2, 0])
    ties = (np.array(cast["dots"]) - 1)[frame["ties"]].tolist()
    assert min(cast["hubs"]) >= 0 and len(ties) == 10 and all(tie in ROWS[100:].tolist() for tie in ties)

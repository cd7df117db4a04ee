"""Replays stored runs that once exposed a defect.

Each run must pass now, and must fail again under the mutation that brings its defect back.
"""

from pathlib import Path

import pytest

from consensus.simulation.run import STEPS, run_seed
from consensus.simulation.schedule import load
from tests.mutations.cluster import FOUND_BY_SEEDS, SLOWLY_FOUND
from tests.simulation.find_regression import FOLDER, MUTATIONS

pytestmark = pytest.mark.long

QUICKLY_FOUND = {mutation.__name__ for mutation in FOUND_BY_SEEDS if mutation not in SLOWLY_FOUND}
"""Random runs detect these mutations within a few seeds, so only ``make deep`` replays their stored runs."""
FILES = sorted(FOLDER.glob("*.json"))
FILE_BY_RUN = {
    str((replay.seed, replay.steps, replay.schedule)): path for path in FILES if (replay := load(path))
}
"""One file per distinct run. Several files hold the same run if it exposes several defects."""


def test_regression_files_exist() -> None:
    assert len(FILES) >= 8


@pytest.mark.parametrize(
    "path",
    [
        pytest.param(path, id=path.stem, marks=[pytest.mark.deep] if path.stem in QUICKLY_FOUND else [])
        for path in FILE_BY_RUN.values()
    ],
)
def test_stored_run_passes(path: Path) -> None:
    replay = load(path)
    assert replay.seed is not None
    assert run_seed(replay.seed, replay.steps or STEPS, replay.schedule, small=False).failure is None


@pytest.mark.deep
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_stored_run_fails_under_its_mutation(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    replay = load(path)
    assert replay.seed is not None
    MUTATIONS[replay.finds](monkeypatch)
    failure = run_seed(replay.seed, replay.steps or STEPS, replay.schedule, small=False).failure
    assert failure is not None and failure.invariant == replay.invariant

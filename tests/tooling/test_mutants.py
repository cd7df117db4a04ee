"""``make mutants`` tells a test that notices a fault from one that merely runs the code."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.mutants.drawing import draw

ROOT = Path(__file__).parents[2]
CODE = "consensus/protocol/shape.py"
TESTS = """
import sys
from consensus.protocol.shape import difference, shape_of
from consensus.protocol.topology_file import generate

def test_notices():
    assert difference({"a": "1"}, {"a": "2"})

def test_merely_runs():
    shape_of(generate())

def test_always_fails():
    shape_of(generate())
    sys.exit()
"""


@pytest.mark.long
def test_only_a_test_that_fails_because_of_a_mutant_kills_it(tmp_path, monkeypatch):
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    (tmp_path / "test_shape.py").write_text(TESTS)
    source = (ROOT / CODE).read_bytes()
    diffs = [mutant.diff(ROOT) for mutant in draw([ROOT / CODE], 1_000, seed=1)]
    noticed, unnoticed = (
        next(number for number, diff in enumerate(diffs, 1) if text in diff)
        for text in ("given.get(name) == value", '-        shape[f"cluster')
    )
    options = f"--seed 1 --only {noticed} {unnoticed} --code {CODE} --tests".split()
    command = [sys.executable, "-m", "tests.mutants", *options, tmp_path]
    output = subprocess.check_output(command, cwd=ROOT, text=True)
    assert diffs[unnoticed - 1] in output and diffs[noticed - 1] not in output
    assert "survived 1 of the 1 tests" in output and "test_always_fails" in output
    assert output.endswith("1 of 2 mutants were killed: 50%\n")
    assert (ROOT / CODE).read_bytes() == source

"""A run of the tests keeps its results, goes on after an interruption, and repeats only its failures."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.programs import ROOT

pytestmark = pytest.mark.long

TESTS = """\
import os, pathlib, pytest

@pytest.mark.parametrize("name", ["first", "weak", "fatal", "absent", "last"])
def test_it(name):
    with open("ran", "a") as ran:
        print(name, file=ran)
    if name == "absent":
        pytest.skip("get a browser")
    if pathlib.Path("broken").exists():
        assert name != "weak"
        if name == "fatal":
            os._exit(9)
"""


@pytest.fixture
def project(tmp_path):
    for folder in ("scripts", "tests/site", ".venv/bin"):
        (tmp_path / folder).mkdir(parents=True)
    for file in ("scripts/test.sh", "tests/outcomes.py", "tests/summary.py"):
        shutil.copy(ROOT / file, tmp_path / file)
    (tmp_path / ".venv/bin/python").write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    (tmp_path / ".venv/bin/python").chmod(0o755)
    (tmp_path / "tests/site/test_it.py").write_text(TESTS)
    return tmp_path


def run(project, *arguments):
    """The exit status, the tests that ran, and the output."""
    (project / "ran").write_text("")
    environment = {"PATH": os.environ["PATH"], "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = ["scripts/test.sh", "fast", *arguments]
    done = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=False)
    return done.returncode, (project / "ran").read_text().split(), done.stdout + done.stderr


def test_a_run_goes_on_where_it_was_interrupted(project):
    (project / "broken").touch()
    status, ran, output = run(project, "site")
    assert (status, ran) == (1, ["first", "weak", "fatal"])
    assert "1 failed, 1 passed" in output
    assert run(project, "--failed")[:2] == (1, ["weak"])

    (project / "broken").unlink()
    status, ran, output = run(project, "--failed")
    assert (status, ran) == (0, ["weak"])
    assert "unfinished" in output

    status, ran, output = run(project, "--continue")
    assert (status, ran) == (0, ["fatal", "absent", "last"])
    assert "1 test: get a browser" in output
    assert "4 passed, 1 skipped" in output
    assert run(project, "--continue")[:2] == (0, [])


def test_a_phase_without_tests_fails(project):
    (project / "tests/site/test_it.py").unlink()
    assert run(project, "site")[0] == 1


@pytest.mark.parametrize("arguments", [["sight"], ["--continue"]])
def test_an_unknown_phase_or_a_missing_run_is_refused(project, arguments):
    assert run(project, *arguments)[:2] == (2, [])

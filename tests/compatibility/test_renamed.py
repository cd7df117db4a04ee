"""Modules are found by their old names: imported, run with ``python -m``, beside folders that were left."""

from __future__ import annotations

import importlib
import inspect
import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from consensus import renamed
from tests.compatibility import surface
from tests.compatibility.test_surface import released

ROOT = Path(__file__).parents[2]
PROGRAMS = [line for line in released("programs") if " " not in line]


def test_every_module_of_the_first_release_is_there():
    lines = [line for line in released("python") if renamed.new_name(line) != line and " " not in line]
    names = [line for line in lines if inspect.ismodule(surface.find(line))]
    assert len(names) > 150
    for name in names:
        module = importlib.import_module(name)
        assert module is importlib.import_module(renamed.new_name(name)), name
        assert module.__spec__.name == module.__name__ == renamed.new_name(name)


def test_every_new_name_exists():
    for name in renamed.MODULES.values():
        assert importlib.util.find_spec(name) is not None, name


def test_a_module_that_never_was_is_missed_by_its_name():
    with pytest.raises(ModuleNotFoundError, match=r"consensus\.benchmark\.never"):
        importlib.import_module("consensus.workload.never")


def test_a_renamed_argument_is_accepted_by_both_names():
    @renamed.arguments(told="report")
    def show(report: str, *, width: int = 80) -> tuple[str, int]:
        return report, width

    assert show("a") == show(told="a") == show(report="a") == ("a", 80)
    assert list(inspect.signature(show).parameters) == ["told", "width", "report"]


HELP = """
import gc, importlib, json, os, runpy, sys, tempfile, warnings

gc.disable()
warnings.simplefilter("ignore")  # a module that was imported before it runs
olds, news = json.loads(sys.argv[1])
for name in news:
    importlib.import_module(name)
told = {}
for name in olds + news:
    with tempfile.TemporaryFile("w+") as out:
        if not os.fork():
            os.dup2(out.fileno(), 1)
            sys.argv = [name, "--help"]
            status = 1  # of an exception
            try:
                runpy.run_module(name, run_name="__main__", alter_sys=True)
                status = 0
            except SystemExit as end:
                status = end.code or 0
            finally:
                sys.stdout.flush()
                os._exit(status if isinstance(status, int) else 1)  # an orderly end takes longer than the run
        status = os.waitstatus_to_exitcode(os.wait()[1])
        out.seek(0)
        told[name] = status, out.read()
print(json.dumps(told))
"""
"""Runs programs as ``python -m`` does, and imports what they share only once."""


def run(*arguments, folder=ROOT):
    return subprocess.run(
        [sys.executable, *arguments],
        check=False, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60,
    )  # fmt: skip


@pytest.mark.long
def test_programs_run_by_their_old_names():
    new = {name: renamed.new_name(name) for name in PROGRAMS if renamed.new_name(name) != name}
    done = run("-c", HELP, json.dumps([list(new), list(new.values())]))
    assert done.returncode == 0, done.stderr
    told = json.loads(done.stdout)
    assert {name: told[name] for name in new} == {name: told[new[name]] for name in new}
    # Three of them have --help: cost, floor and floor_node.
    assert sum(status == 0 and "usage: " in text for status, text in told.values()) == 6


def test_folders_that_an_update_leaves_hide_nothing(tmp_path):
    shutil.copytree(ROOT / "consensus", tmp_path / "consensus", ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("workload", "workload/engines", "cluster", "paxos"):
        (tmp_path / "consensus" / name / "__pycache__").mkdir(parents=True)
        (tmp_path / "consensus" / name / "__pycache__" / "people.cpython-311.pyc").write_bytes(b"old")
    done = run("-m", "consensus.workload.floor", "--help", folder=tmp_path)
    assert (done.returncode, "--clients" in done.stdout) == (0, True)


def test_a_function_that_moved_to_another_module_is_found_where_it_was():
    from consensus.net import dial, wire

    assert wire.dial is dial.dial

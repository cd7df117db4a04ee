"""Renamed modules and arguments still work under their old names, in imports and with ``python -m``."""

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
from tests.compatibility.test_surface import released_lines

ROOT = Path(__file__).parents[2]
# The module names of the released programs. Lines with a space describe options, and are left out.
PROGRAMS = [line for line in released_lines("programs") if " " not in line]


def test_old_module_name_imports_the_renamed_module():
    moved_paths = [
        line for line in released_lines("python") if renamed.new_name(line) != line and " " not in line
    ]
    old_module_names = [path for path in moved_paths if inspect.ismodule(surface.find(path))]
    assert len(old_module_names) > 150
    for name in old_module_names:
        module = importlib.import_module(name)
        assert module is importlib.import_module(renamed.new_name(name)), name
        assert module.__spec__.name == module.__name__ == renamed.new_name(name)


def test_every_new_name_exists():
    for name in renamed.MODULES.values():
        assert importlib.util.find_spec(name) is not None, name


@pytest.mark.long
def test_every_former_member_is_an_alias_of_its_new_name():
    assert renamed.MEMBERS
    for module_name, new_by_old in renamed.MEMBERS.items():
        module = importlib.import_module(module_name)
        for old, new in new_by_old.items():
            class_name, _, old_attribute = old.rpartition(".")
            if not class_name:
                new_module_name, _, new_name = new.rpartition(":")
                new_module = importlib.import_module(new_module_name or module_name)
                assert getattr(module, old) is getattr(new_module, new_name), old
                continue
            cls = getattr(module, class_name)
            if hasattr(cls, new):
                assert inspect.getattr_static(cls, old_attribute) is inspect.getattr_static(cls, new), old
            else:
                assert f"self.{new}" in inspect.getsource(module), old


def test_former_name_of_an_instance_attribute_reads_and_writes_the_new_one():
    class Counter:
        def __init__(self) -> None:
            self.count = 1

    renamed._add_class_alias(Counter, "counted", "count")
    counter = Counter()
    counter.counted += 1
    assert vars(counter) == {"count": 2}


def test_missing_module_is_reported_under_the_new_package_name():
    with pytest.raises(ModuleNotFoundError, match=r"consensus\.benchmark\.never"):
        importlib.import_module("consensus.workload.never")


def test_a_renamed_argument_is_accepted_by_both_names():
    @renamed.arguments(told="report")
    def show(report: str, *, width: int = 80) -> tuple[str, int]:
        return report, width

    assert show("a") == show(told="a") == show(report="a") == ("a", 80)
    assert list(inspect.signature(show).parameters) == ["told", "width", "report"]


HELP_SCRIPT = """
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
"""Runs each program with ``--help`` as ``python -m`` would, and prints {name: [exit status, output]}.

Each program runs in a fork of one process, so shared modules are imported only once.
"""


def run_python(*arguments, folder=ROOT):
    return subprocess.run(
        [sys.executable, *arguments],
        check=False, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60,
    )  # fmt: skip


@pytest.mark.long
def test_programs_run_by_their_old_names():
    new_name_by_old = {name: renamed.new_name(name) for name in PROGRAMS if renamed.new_name(name) != name}
    process = run_python(
        "-c", HELP_SCRIPT, json.dumps([list(new_name_by_old), list(new_name_by_old.values())])
    )
    assert process.returncode == 0, process.stderr
    results = json.loads(process.stdout)
    results_by_old_name = {old: results[old] for old in new_name_by_old}
    assert results_by_old_name == {old: results[new] for old, new in new_name_by_old.items()}
    # Three programs have --help (cost, floor and floor_node), and each ran under two names.
    assert sum(status == 0 and "usage: " in text for status, text in results.values()) == 6


def test_leftover_folders_do_not_shadow_renamed_packages(tmp_path):
    """After an update, the folder of a renamed package may remain, with only its ``__pycache__`` in it."""
    shutil.copytree(ROOT / "consensus", tmp_path / "consensus", ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("workload", "workload/engines", "cluster", "paxos"):
        (tmp_path / "consensus" / name / "__pycache__").mkdir(parents=True)
        (tmp_path / "consensus" / name / "__pycache__" / "people.cpython-311.pyc").write_bytes(b"old")
    process = run_python("-m", "consensus.workload.floor", "--help", folder=tmp_path)
    assert (process.returncode, "--clients" in process.stdout) == (0, True)


def test_moved_function_is_still_available_in_its_old_module():
    from consensus.net import dial, wire

    assert wire.dial is dial.dial

"""Tests that kill a process and then look for it must survive its exit at any moment."""

import subprocess

import psutil
import pytest

from tests.children import children_running


def test_child_that_exits_after_it_was_listed_is_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    list_children = psutil.Process.children
    with subprocess.Popen(["sleep", "61"]) as victim, subprocess.Popen(["sleep", "61"]) as survivor:

        def list_then_kill(parent: psutil.Process) -> list[psutil.Process]:
            children = list_children(parent)
            assert victim.pid in [child.pid for child in children]
            victim.kill()
            victim.wait()
            return children

        monkeypatch.setattr(psutil.Process, "children", list_then_kill)
        try:
            assert children_running("sleep 61") == [survivor.pid]
        finally:
            survivor.kill()

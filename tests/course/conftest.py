"""Fixtures for testing the university course's tools, such as the judge that grades students' banks."""

import os
import sys
from pathlib import Path

import pytest

from tests.supervisor.conftest import small_journals

__all__ = ["small_journals"]


@pytest.fixture(autouse=True)
def python3_is_this_python(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make ``python3`` in the shebang lines of judged programs resolve to this interpreter.

    Otherwise it may resolve to a version manager's shim, which takes ten times as long to start.
    """
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)

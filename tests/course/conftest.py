"""What the tests of the course's tools share."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from tests.supervisor.conftest import small_journals

__all__ = ["small_journals"]


@pytest.fixture(autouse=True)
def python3_is_this_python(monkeypatch: pytest.MonkeyPatch) -> None:
    """Judged programs ask for ``python3``. A version manager's shim of that name starts ten times slower."""
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)

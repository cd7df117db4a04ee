"""The site starts without what only plans, reports, benchmarks, tests or the schema need."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
HEAVY = [
    "consensus.simulation",
    "django.test",
    "drf_spectacular.openapi",
    "grpc",
    "llvmlite",
    "numba",
    "numpy",
    "plotly",
    "psutil",
    "pygments",
    "requests",
    "rich",
    "unittest",
    "urllib3",
]
ONLY_IN_OTHER_PROCESSES = ["asyncpg", "google.protobuf", "grpc", "numba"]
"""Clients and compilers of benchmarks and plans cost memory and seconds, so no view loads them either."""
LIST = "import sys, bankweb.asgi; print(*sys.modules); import bankweb.urls; print(*sys.modules)"


@pytest.mark.long
def test_heavy_modules_are_imported_where_they_are_used(tmp_path: Path) -> None:
    environment = {**os.environ, "PAXOS_BANK_DATA": str(tmp_path)}
    result = subprocess.run(
        [sys.executable, "-c", LIST], cwd=ROOT, env=environment, capture_output=True, text=True, check=True
    )
    loaded, with_views = (set(line.split()) for line in result.stdout.splitlines())
    assert "bankweb.asgi" in loaded
    assert loaded.isdisjoint(HEAVY)
    assert with_views.isdisjoint(ONLY_IN_OTHER_PROCESSES)

"""At startup, the site imports no module that only plans, reports, benchmarks, tests or the schema need."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
HEAVY_MODULES = [
    "consensus.sandbox",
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
"""Benchmarks and plans use these in subprocesses. They cost memory and time, so no view imports them."""
PRINT_MODULES_SCRIPT = (
    "import sys, bankweb.asgi; print(*sys.modules); import bankweb.urls; print(*sys.modules)"
)


@pytest.mark.long
def test_startup_imports_no_heavy_modules(tmp_path: Path) -> None:
    environment = {**os.environ, "PAXOS_BANK_DATA": str(tmp_path)}
    result = subprocess.run(
        [sys.executable, "-c", PRINT_MODULES_SCRIPT],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        check=True,
    )
    modules_at_startup, modules_with_views = (set(line.split()) for line in result.stdout.splitlines())
    assert "bankweb.asgi" in modules_at_startup
    assert modules_at_startup.isdisjoint(HEAVY_MODULES)
    assert modules_with_views.isdisjoint(ONLY_IN_OTHER_PROCESSES)

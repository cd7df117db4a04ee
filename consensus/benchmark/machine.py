"""Describes the machine and the code version that a benchmark runs on."""

import os
import platform
import subprocess
from functools import cache
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[2]


@cache
def commit() -> str:
    """The version of the code according to git; empty outside a checkout."""
    try:
        result = subprocess.run(
            ["git", "describe", "--always", "--dirty", "--abbrev=12"],
            cwd=ROOT,
            capture_output=True,
            text=True,
            check=True,
            timeout=5,
        )
    except OSError, subprocess.SubprocessError:
        return ""
    return result.stdout.strip()[:40]


@cache
def facts() -> dict[str, Any]:
    return {
        "processor": _processor_name(),
        "cores": os.process_cpu_count(),
        "memory_gb": round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30, 1),
        "system": f"{platform.system()} {platform.release()}",
        "python": platform.python_version(),
    }


def busy_s() -> float:
    """The CPU time that the machine has used since boot, in seconds, summed over all cores."""
    import psutil  # imported here, because only this function needs it

    cpu_times = psutil.cpu_times()
    # Idle and iowait are not work. Guest time (virtual machines) is already included in "user".
    excluded_fields = ("idle", "iowait", "guest", "guest_nice")
    return float(sum(value for name, value in cpu_times._asdict().items() if name not in excluded_fields))


def _processor_name() -> str:
    try:
        lines = Path("/proc/cpuinfo").read_text(encoding="utf-8").splitlines()
    except OSError:
        return platform.processor()
    model_names = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    return model_names[0] if model_names else platform.machine()

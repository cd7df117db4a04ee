"""Runs the programs that the build needs."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[1]


class BuildError(Exception):
    pass


def run(*command: str | Path, given: str = "") -> str:
    finished = subprocess.run(
        command, input=given, capture_output=True, encoding="utf-8", cwd=ROOT, check=False
    )
    if finished.returncode:
        raise BuildError(f"{' '.join(map(str, command))} has failed:\n{finished.stderr[-2_000:].strip()}")
    return finished.stdout


def node(script: str, given: object) -> Any:
    """The JSON that a script of ``node/`` answers to ``given``."""
    if not shutil.which("node"):
        raise BuildError("The build needs Node.js 26 or later; see https://nodejs.org")
    return json.loads(run("node", f"playground/node/{script}.mjs", given=json.dumps(given)) or "null")

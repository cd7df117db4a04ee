"""Measures a load on another commit of this repository."""

import asyncio
import json
import os
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from consensus import project
from consensus.cli.common.command import UsageError

_PROGRAM: Final = Path(__file__).with_name("in_other_version.py")


@asynccontextmanager
async def checked_out(commit: str) -> AsyncIterator[str]:
    """A temporary folder with the files of ``commit``."""
    with tempfile.TemporaryDirectory(prefix="paxos-bank-version-") as folder:
        git = await asyncio.create_subprocess_exec(
            "git", "archive", f"--output={folder}/tree.tar", "--end-of-options", commit, cwd=project.folder()
        )
        if await git.wait():
            raise UsageError(f"--against-commit: git cannot export {commit}")
        shutil.unpack_archive(f"{folder}/tree.tar", folder)
        yield folder


async def measure(folder: str, sizes: tuple[int, int, int, int], load: dict[str, Any], site: bool) -> Any:
    """Start a new bank with the code in ``folder``, measure ``load`` on it, and return the result.

    ``sizes`` are its clusters, nodes per cluster, accounts and initial balance.
    """
    # Without bytecode files, every process of that bank would begin by compiling.
    environment = {**os.environ, "PYTHONPATH": folder, "PYTHONDONTWRITEBYTECODE": ""}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", _PROGRAM, json.dumps([sizes, load, site])),
        cwd=folder, env=environment, stdout=asyncio.subprocess.PIPE,
    )  # fmt: skip
    try:
        output, _ = await process.communicate()
    finally:
        if process.returncode is None:
            process.terminate()
            await process.wait()
    if process.returncode:
        raise UsageError(f"--against-commit: its benchmark ended with status {process.returncode}")
    return json.loads(output)

"""Measures a load on another commit of this repository.

Run as a program, this file imports that commit's packages. It therefore uses only names that release 0.2 has.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import uvloop

from consensus import project
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.command import UsageError
from consensus.cli.served_bank import served_bank
from consensus.redistribution.partitioner import cache
from consensus.supervisor.temporary_bank import private_bank, topology_of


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
    """The result of ``run_bench`` on a new bank of the code in ``folder``."""
    # Without bytecode files, every process of that bank would begin by compiling.
    environment = {**os.environ, "PYTHONPATH": folder, "PYTHONDONTWRITEBYTECODE": ""}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", __file__, json.dumps([sizes, load, site])),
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


async def _main(sizes: list[int], load: dict[str, Any], site: bool) -> None:
    cache.mark_warm()  # this copy makes no plan, and its site must not compile beside the load
    topology = topology_of(*sizes)
    async with served_bank(topology) if site else private_bank(topology, lambda _: None) as bank:
        json.dump(await run_bench(topology, bank.secret, BenchOptions(**load)), sys.stdout)


if __name__ == "__main__":
    uvloop.run(_main(*json.loads(sys.argv[1])))

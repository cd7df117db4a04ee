"""Runs the partitioner on uploaded hypergraphs (hMETIS files), each in a separate process.

A *partition* here is one such job, not a network partition. It divides the vertices into *parts*.
"""

import asyncio
import contextlib
import re
import secrets
import time
from functools import cache
from pathlib import Path
from typing import Any, Final

from django.conf import settings

from bankweb import store
from bankweb.file_ages import own_files
from bankweb.redistribution.models import Partition
from bankweb.rest.problems import Problem
from bankweb.runs.processes import Processes
from bankweb.runs.records import DONE, Records
from consensus import project

KEPT_MAX: Final = 50
FOLDER: Final = "partitions"
TEXT_BYTES_MAX: Final = 32 << 20
"""Maximum file size after decompression."""
VERTICES_MAX: Final = 1_000_000
ORPHAN_AGE_S: Final = 3_600.0
"""A file without a database row is deleted only at this age, because a new file is written before its row."""
NICE: Final = "10"
"""The nice value of the partitioner's process, so that the bank gets the CPU first."""
SMALL_PINS: Final = 500
"""Up to this many pins, plain Python is faster than loading the code that Numba has compiled."""
records: Final = Records(Partition, "partition", kept_max=KEPT_MAX)


class Partitions(Processes[Partition]):
    noun = word = "partition"  # what a job is called in messages (noun) and in the action log (word)

    def __init__(self) -> None:
        super().__init__(records)

    async def begin(self, data: bytes, name: str, parameters: dict[str, int], actor: str) -> Partition:
        """Store the uploaded file ``data``, and queue a job that partitions it.

        Raises:
            Problem: it is not a hypergraph, or too large (400), or the queue is full (503).
        """
        # Keep only harmless characters, and at most the last 80.
        name = re.sub(r"[^\w.+-]+", "-", Path(name).name)[-80:] or "graph.hgr"
        graph_sizes = await asyncio.to_thread(_validate_file, data, name)
        # The suffix decides how a file with as many edges as vertices is read.
        is_graph = name.lower().removesuffix(".gz").endswith((".graph", ".metis"))
        stored_name = secrets.token_hex(8) + (".graph" if is_graph else ".hgr")
        await asyncio.to_thread(_store_file, stored_name, data)
        return await self._check_and_queue(name, {**parameters, **graph_sizes, "file": stored_name}, actor)

    async def again(self, row: Partition, parameters: dict[str, int], actor: str) -> Partition:
        """Queue a job that partitions the same file as ``row``, with new ``parameters``.

        Raises:
            Problem: the file is gone (404), or the queue is full (503).
        """
        if not path(row.parameters["file"]).is_file():
            raise Problem("not_found", f"the file of partition {row.pk} is gone; upload it again")
        return await self._check_and_queue(row.name, {**row.parameters, **parameters}, actor)

    async def _check_and_queue(self, name: str, parameters: dict[str, Any], actor: str) -> Partition:
        await _remove_orphan_files()
        if parameters["parts"] > parameters["vertices"]:
            detail = f"parts: {parameters['vertices']} vertices cannot fill {parameters['parts']} parts"
            raise Problem("invalid", detail, "parts")
        return await self.queue(Partition(actor=actor, name=name, parameters=parameters))

    def options(self, row: Partition) -> list[str]:
        parameters = row.parameters
        return [
            *("partition", str(path(parameters["file"])), "--k", str(parameters["parts"])),
            *("--epsilon", f"{parameters['imbalance_pct'] / 100:g}", "--seed", str(parameters["seed"])),
            *("--output", str(parts_path(row)), "--json", "--progress"),
        ]

    def command(self, row: Partition) -> list[str]:
        without_jit = ["env", "NUMBA_DISABLE_JIT=1"] if row.parameters["pins"] <= SMALL_PINS else []
        return [*without_jit, "nice", "-n", NICE, *super().command(row)]

    def on_progress(self, row: Partition, line: dict[str, Any]) -> None:
        row.progress = line["progress"]


def shell_line(row: Partition) -> str:
    """The shell command with which a user can repeat the job ``row``."""
    parameters = row.parameters
    epsilon = parameters["imbalance_pct"] / 100
    options = f"--k {parameters['parts']} --epsilon {epsilon:g} --seed {parameters['seed']}"
    graph, output = map(project.shell_path, (row.name, parts_name(row)))
    return f"{project.command('partition')} {graph} {options} --output {output}"


def parts_name(row: Partition) -> str:
    """The name under which the result is downloaded. It follows the convention of hMETIS."""
    return f"{row.name.removesuffix('.gz')}.part.{row.parameters['parts']}"


def path(file: str) -> Path:
    return Path(settings.BANK_DATA) / FOLDER / file


def parts_path(row: Partition) -> Path:
    """Path of the result file. It has one line per vertex, with the number of the vertex's part, from 0."""
    return path(f"{row.pk}.part")


async def parts(row: Partition) -> bytes:
    """The content of the result file (see :func:`parts_path`).

    Raises:
        Problem: the partition has no parts yet, or failed (409).
    """
    if row.status == DONE:
        with contextlib.suppress(FileNotFoundError):
            return await asyncio.to_thread(parts_path(row).read_bytes)
    raise Problem("conflict", f"partition {row.pk} is {row.status} and has no parts")


def _validate_file(data: bytes, name: str) -> dict[str, int]:
    """Check that ``data`` is a valid hypergraph, and count its ``vertices``, ``nets`` and ``pins``.

    Raises:
        Problem: it is not a hypergraph, or too large (400).
    """
    from consensus.redistribution.partitioner.hgr import HmetisError, parse  # imported here: it needs NumPy

    try:
        graph = parse(data, name, bytes_max=TEXT_BYTES_MAX)
    except HmetisError as error:
        line_prefix = f"line {error.line}: " if error.line else ""
        raise Problem(
            "invalid",
            f"{line_prefix}{error.cause}",
            "file",
            extra={"line": error.line} if error.line else None,
        ) from error
    if not 2 <= graph.vertices <= VERTICES_MAX:
        detail = f"{graph.vertices:,} vertices; a file has 2 to {VERTICES_MAX:,}"
        raise Problem("invalid", detail, "file")
    return {"vertices": graph.vertices, "nets": len(graph.net_start) - 1, "pins": len(graph.pins)}


def _store_file(file: str, data: bytes) -> None:
    path(file).parent.mkdir(parents=True, exist_ok=True)
    path(file).write_bytes(data)


async def _remove_orphan_files() -> None:
    """Remove the files of deleted rows."""
    rows = Partition.objects.values_list("pk", "parameters__file")
    names_in_use = await store.read(lambda: {name for pk, file in rows for name in (file, f"{pk}.part")})
    await asyncio.to_thread(_remove_old_files_except, names_in_use)


def _remove_old_files_except(names_in_use: set[str]) -> None:
    for file in own_files(path(""), r"[0-9a-f]{16}\.(graph|hgr)|\d+\.part"):
        with contextlib.suppress(FileNotFoundError):  # another upload may remove it at the same time
            if file.name not in names_in_use and time.time() - file.stat().st_mtime > ORPHAN_AGE_S:
                file.unlink()


@cache
def partitions() -> Partitions:
    return Partitions()

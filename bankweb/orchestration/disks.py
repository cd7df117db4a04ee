"""Detects full disks of the site and of local nodes, and describes what to do.

REST, the readiness check and a banner on all pages show the result. This module checks the bank's data
folder, where the site writes. It also checks the folders of the nodes on this machine, which may be on other
disks.

A node exits when a disk write fails, and the supervisor keeps restarting it until there is room. The node's
exit status is checked too, because free space alone does not reveal an exceeded quota or limit.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from django.conf import settings
from django.db import connection

from bankweb.orchestration import processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from consensus.protocol.types import NodeId

CHECK: Final = "disks have room"
"""The name of the check on live pages; its detail has one sentence per line."""
FREE_BYTES_MIN: Final = 1 << 20
"""The minimum free space; with less, the site's database soon cannot write."""
_SITE: Final = 0
"""The pseudo node id of the site."""


class Trouble(NamedTuple):
    """A disk problem that keeps some processes from writing."""

    who: str
    """The affected processes, such as ``the site and nodes 1, 2, 3``. It is safe to show to any visitor."""
    text: str
    """A text with the folder and what to do, for signed-in users."""
    stops_site: bool = False
    """Whether the site's database cannot write. Then signing in fails, and REST refuses transactions."""


def troubles() -> list[Trouble]:
    """The current disk problems; empty if every process can write."""
    try:
        return list(_find_troubles())
    except OSError as error:
        text = f"{error.filename} cannot be checked: {error.strerror}. Is its disk still there?"
        return [Trouble("the site", text, stops_site=True)]


class Watch:
    """Reports changes to live pages."""

    def __init__(self) -> None:
        self._reported = ""

    async def look(self) -> dict[str, Any] | None:
        """A ``check`` event after a change, else None."""
        await processes.refresh()
        text = "\n".join(trouble.text for trouble in troubles())
        if text == self._reported:
            return None
        self._reported = text
        return {"k": "check", "name": CHECK, "ok": not text, "detail": text}


def _find_troubles() -> Iterator[Trouble]:
    data = Path(settings.BANK_DATA)
    folders = {_SITE: data} | {node: data / f"node-{node}" for node in topology().nodes}
    by_disk: dict[int, list[NodeId]] = {}
    for process, folder in folders.items():
        if process == _SITE or folder.is_dir():
            by_disk.setdefault(folder.stat().st_dev, []).append(process)
    for processes_on_disk in by_disk.values():
        folder = folders[processes_on_disk[0]]
        free = _free_bytes(folder)
        exited = [process for process in processes_on_disk if processes.disk_failure(process)]
        # A running node has preallocated its journal segment. One that has exited needs room for a new one.
        needed = FREE_BYTES_MIN + topology().limits.segment_bytes
        is_full = free < FREE_BYTES_MIN
        if is_full or (exited and free < needed):
            who = _process_names(processes_on_disk if is_full else exited)
            text = (
                f"The disk of {folder} is full: there is no room for {who}. "
                f"Free {needed / 2**20:.0f} MiB or more there; the bank then continues by itself."
            )
            stops_site = _SITE in processes_on_disk and is_full and connection.vendor == "sqlite"
            yield Trouble(who, text, stops_site)
            continue
        for node in exited:
            if connections().is_up(node):
                continue  # there is room again
            text = f"Node {node} cannot write to {folders[node]}: {processes.disk_failure(node)}."
            yield Trouble(f"node {node}", text)


def _free_bytes(folder: Path) -> int:
    """The bytes that this user can still write."""
    stats = os.statvfs(folder)
    is_root = os.geteuid() == 0  # root may also use the reserved blocks
    free_blocks = stats.f_bfree if is_root else stats.f_bavail
    return free_blocks * stats.f_frsize


def _process_names(process_ids: list[NodeId]) -> str:
    nodes = [str(node) for node in process_ids if node != _SITE]
    parts = ["the site"] if _SITE in process_ids else []
    if nodes:
        noun = "nodes" if len(nodes) > 1 else "node"
        parts.append(f"{noun} {', '.join(nodes)}")
    return " and ".join(parts)

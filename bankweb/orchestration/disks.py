"""Detects full disks of the site and of local nodes, and describes what to do.

This module checks the bank's data folder, where the site writes. It also checks the folders of the nodes on
this machine, which may be on other disks. The REST API, the readiness check and a banner on all pages show
the result.

A node exits when a disk write fails, and the supervisor (its parent process) keeps restarting it until there
is room. Free space alone does not reveal an exceeded quota or limit, so this module also checks whether a
node has exited because a write failed.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from django.conf import settings
from django.db import connection

from bankweb.orchestration import processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import encodable
from consensus.protocol.types import NodeId

CHECK: Final = "disks have room"
"""The name under which live pages list this check."""
FREE_BYTES_MIN: Final = 1 << 20
_SITE_ID: Final = 0


class Trouble(NamedTuple):
    """A disk problem that keeps some processes from writing."""

    who: str
    """The affected processes, such as ``the site and nodes 1, 2, 3``. It is safe to show to any visitor."""
    text: str
    """A message that names the folder and says what to do. Only signed-in users may see it."""
    stops_site: bool = False
    """Whether the site's database cannot write. Then signing in fails, and REST refuses transactions."""


def troubles() -> list[Trouble]:
    """The current disk problems; empty if every process can write."""
    try:
        return list(_find_troubles())
    except OSError as error:
        text = f"{error.filename} cannot be checked: {error.strerror}. Is its disk still there?"
        return [Trouble("the site", text, stops_site=True)]


def history_warnings() -> list[str]:
    """Warnings about nodes that cannot store their whole history of transfers.

    Payments go on regardless, so the readiness check and :data:`CHECK` leave these warnings out.
    """
    views = connections().nodes.items()
    histories = {node: view.status.get("history", {}) for node, view in views if connections().is_up(node)}
    warnings = [
        f"The history of node {node} may have a gap, but payments go on: {encodable(history['trouble'])}."
        for node, history in histories.items()
        if history.get("trouble")
    ]
    if giving_way := [node for node, history in histories.items() if history.get("gives_way")]:
        warnings.append(
            f"The disk of {_process_names(giving_way)} is nearly full. So that payments go on, the history "
            "has stopped growing, and drops its oldest transfers. Export it, and free some space."
        )
    return warnings


class Watch:
    def __init__(self) -> None:
        self._last_reported_text = ""

    async def event_if_changed(self) -> dict[str, Any] | None:
        await processes.refresh()
        text = "\n".join(trouble.text for trouble in troubles())
        if text == self._last_reported_text:
            return None
        self._last_reported_text = text
        return {"k": "check", "name": CHECK, "ok": not text, "detail": text}


def _find_troubles() -> Iterator[Trouble]:
    data_folder = Path(settings.BANK_DATA)
    folder_by_process = {_SITE_ID: data_folder} | {
        node: data_folder / f"node-{node}" for node in topology().nodes
    }
    process_ids_by_disk: dict[int, list[NodeId]] = {}
    for process_id, folder in folder_by_process.items():
        if process_id == _SITE_ID or folder.is_dir():
            process_ids_by_disk.setdefault(folder.stat().st_dev, []).append(process_id)
    for ids_on_disk in process_ids_by_disk.values():
        folder = folder_by_process[ids_on_disk[0]]
        free_bytes = _free_bytes(folder)
        exited_nodes = [process_id for process_id in ids_on_disk if processes.disk_failure(process_id)]
        # A running node has preallocated its journal segment. One that has exited needs room for a new one.
        needed_bytes = FREE_BYTES_MIN + topology().limits.segment_bytes
        is_full = free_bytes < FREE_BYTES_MIN
        if is_full or (exited_nodes and free_bytes < needed_bytes):
            affected_names = _process_names(ids_on_disk if is_full else exited_nodes)
            text = (
                f"The disk of {folder} is full: there is no room for {affected_names}. "
                f"Free {needed_bytes / 2**20:.0f} MiB or more there; the bank then continues by itself."
            )
            stops_site = _SITE_ID in ids_on_disk and is_full and connection.vendor == "sqlite"
            yield Trouble(affected_names, encodable(text), stops_site)
            continue
        for node in exited_nodes:
            if connections().is_up(node):
                continue  # there is room again
            failure = processes.disk_failure(node)
            text = f"Node {node} cannot write to {folder_by_process[node]}: {failure}."
            yield Trouble(f"node {node}", encodable(text))


def _free_bytes(folder: Path) -> int:
    """The bytes that this user can still write."""
    stats = os.statvfs(folder)
    is_root = os.geteuid() == 0  # root may also use the reserved blocks
    free_blocks = stats.f_bfree if is_root else stats.f_bavail
    return free_blocks * stats.f_frsize


def _process_names(process_ids: list[NodeId]) -> str:
    nodes = [str(node) for node in process_ids if node != _SITE_ID]
    parts = ["the site"] if _SITE_ID in process_ids else []
    if nodes:
        noun = "nodes" if len(nodes) > 1 else "node"
        parts.append(f"{noun} {', '.join(nodes)}")
    return " and ".join(parts)

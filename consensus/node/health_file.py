"""Keeps a file that tells a probe whether the node runs and votes, so that the probe needs no client.

The file has one line: the Unix time at which it was written, then ``ready`` or why the node is not.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from consensus.atomic import replacing
from consensus.protocol.messages.node_status import votes

INTERVAL_S: Final = 1.0
_log = logging.getLogger(__name__)


def readiness(status: dict[str, Any]) -> str:
    """``ready`` if the node counts towards a majority, with or without a leader; otherwise the reason."""
    if not status["formed"] or not votes(status["state"], status["role"]):
        return f"the node does not vote: {status['note'] or status['state']}"
    if status.get("shut_out"):
        return f"its cluster does not admit it: {status['note']}"
    if status["one_way"]:  # for a while after a node has moved, DNS still gives its peers the old address
        return f"these nodes do not reach it: {', '.join(map(str, status['one_way']))}"
    return "ready"


async def keep(path: Path, status: Callable[[], dict[str, Any]]) -> None:
    """Rewrite the file periodically. This runs on the event loop, so the file grows old if the loop hangs."""
    while True:
        await asyncio.sleep(INTERVAL_S)  # first, so that a new process has dialled its peers
        try:
            with replacing(path, path.with_name(f"{path.name}.new")) as draft:
                draft.write_text(f"{int(time.time())} {readiness(status())}\n", encoding="utf-8")
        except OSError as error:
            _log.error("--health-file: %s", error)

"""Finds out whether a bank is idle, and how many accounts a batch of moves may then have."""

import asyncio
import math
import time
from collections.abc import Collection
from typing import Final, Literal

from consensus.client.admin_client import Ask
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId

QUIET_S: Final = 1.0
"""A bank is idle if no node has been busy for this long."""
ANSWER_S: Final = 0.25
"""The time within which the leaders must say whether they are idle. Otherwise the bank counts as busy."""
REGROWTH: Final = 1.25

type Load = Literal["unknown", "ended", "expected"]
"""What a caller knows that the nodes cannot: its own load has just ended, or may begin at any moment."""


class IdlePace:
    def __init__(self, topology: Topology, ask: Ask, load: Load, drained: Collection[ClusterId] = ()) -> None:
        """Watch the clusters of ``topology``, except the ``drained`` ones, which may be down."""
        self._ask = ask
        self._clusters = [cluster for cluster in topology.clusters if cluster.id not in drained]
        self._load_ended_s = time.monotonic() if load == "ended" else -math.inf
        self._next_look_s = math.inf if load == "expected" else -math.inf
        self._size_max = math.inf

    async def size(self) -> int:
        """The number of accounts that each of the next batches may move on an idle bank.

        It is 0 unless the leader of every cluster says that it is idle.
        """
        if time.monotonic() < self._next_look_s:
            return 0
        room = await self._room()
        if not room:
            self._next_look_s = time.monotonic() + QUIET_S
            return 0
        return int(min(room, self._size_max))

    def adjust(self, rolled_back_sizes: list[int]) -> None:
        """Adjust the maximum batch size after a round of batches: halve it if one rolled back, else raise it.

        The stored outcomes of an account's transactions are copied along with the account. A batch rolls back
        if that copy takes too long, and it would fail again at the same size.
        """
        if rolled_back_sizes:
            self._size_max = max(1, max(rolled_back_sizes) // 2)
        else:
            self._size_max *= REGROWTH

    async def _room(self) -> int:
        quiet_ms = 1_000 * min(QUIET_S, time.monotonic() - self._load_ended_s)
        rooms: dict[ClusterId, int] = {}
        nodes = [node for cluster in self._clusters for node in cluster.members]
        questions = [asyncio.ensure_future(self._ask(node, "move_room")) for node in nodes]
        try:
            for next_answer in asyncio.as_completed(questions, timeout=ANSWER_S):
                answer = await next_answer
                if answer is None:  # the node is down
                    continue
                if answer["quiet_ms"] is not None and answer["quiet_ms"] < quiet_ms:
                    return 0
                if answer["leads"]:
                    rooms[answer["cluster"]] = answer["accounts"]
                if len(rooms) == len(self._clusters):
                    return min(rooms.values())
        except TimeoutError:
            return 0
        finally:
            for question in questions:
                question.cancel()
            await asyncio.gather(*questions, return_exceptions=True)
        return 0

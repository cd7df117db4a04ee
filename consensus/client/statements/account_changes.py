"""Finds the changes of one account in the history, by their versions. Internal.

A transfer is recorded by the cluster that decided it, which can be any cluster, so all are asked.
"""

import asyncio
import itertools
import time
from collections.abc import Sequence
from typing import Final

from consensus.client.errors import HistoryError
from consensus.client.history import Replicas, Window
from consensus.history.blocks import Change
from consensus.history.holdings import CAUSES, LINES_MAX, Cause, Span, without
from consensus.protocol.types import AccountId, NodeId

HEDGE_S: Final = 0.5
"""After this time without the answer, the next replicas are asked too."""
ELECTION_S: Final = 1.0
"""How long one statement waits in all for a cluster to have a leader."""
PAUSE_S: Final = 0.05
TIMES_HEDGE_S: Final = 0.2
"""How long to wait for a node to say when its history began, before the next node is asked too.

This is shorter than ``HEDGE_S``, since a statement is valid without that time.
"""


class AccountChanges:
    """Looks up the changes of one account in the histories of ``clusters``.

    Every commit raises an account's version by one, so a version that is not found is a missing change.
    """

    def __init__(self, account: AccountId, clusters: Sequence[Replicas]) -> None:
        self._account, self._clusters = account, clusters
        self._found: dict[int, Change] = {}
        self._low, self._high = 1, 0
        """The range of versions that has been looked up.

        If one of them is missing from ``_found``, no reachable node has it.
        """
        self._election_wait_left_s = ELECTION_S

    async def newest(self, high: int, above: int, lines_ahead: int = 1) -> Change | None:
        """The newest known change with a version up to ``high`` and higher than ``above``.

        About ``lines_ahead`` lines are fetched at once, for the calls that follow.
        """
        if not self._low <= high <= self._high:
            lines = min(lines_ahead, LINES_MAX)
            await self._fetch(max(above + 1, high - lines + 1), high, lines)
        if high in self._found:
            return self._found[high]
        if all(version > high for version in self._found) and self._low > above + 1:
            await self._fetch(above + 1, self._low - 1, lines=1)
        version = max((version for version in self._found if above < version <= high), default=0)
        return self._found.get(version)

    def explain(self) -> tuple[Cause, str]:
        """The cause, and a sentence, for why a version was not found in any cluster's history.

        Nobody knows which cluster decided that version, so the causes of all clusters are considered.
        """
        causes = {each.source.cluster: why for each in self._clusters if (why := each.cause())}
        # If all claim to have everything, one has lost its leader a moment ago.
        cause: Cause = max(causes.values(), key=list(CAUSES).index, default="unreachable")
        names = ", ".join(str(cluster) for cluster in causes if causes[cluster] == cause)
        where = f" (cluster{'s' * (',' in names)} {names})" if names and cause != "restore" else ""
        return cause, f"{CAUSES[cause].capitalize()}{where}."

    def windows(self, earlier: Change | None, later: Change | None) -> list[Window]:
        """The periods in which the versions missing between two changes may have been decided.

        There is always at least one period.
        """
        ends_ms = (None if change is None else change.time_ms for change in (earlier, later))
        first_ms, last_ms = sorted(Window.of(*ends_ms))  # clocks differ
        of_gaps = (window for cluster in self._clusters for window in cluster.windows())
        inside = (Window(max(first_ms, each.first_ms), min(last_ms, each.last_ms)) for each in of_gaps)
        return [each for each in inside if each.first_ms <= each.last_ms] or [Window(first_ms, last_ms)]

    async def beginnings_ms(self) -> tuple[int | None, int | None]:
        """When the bank's history began, and from when on all answering clusters still have theirs."""
        await self._ask_for_times()
        began = [time_ms for each in self._clusters if (time_ms := each.began_ms()) is not None]
        gap_ends = [each.times_of(gap)[1] for each in self._clusters if (gap := each.oldest_gap())]
        began_ms = min(began, default=None)  # a cluster that was added has begun later
        if None in gap_ends:
            return began_ms, None
        return began_ms, max(filter(None, gap_ends), default=began_ms)

    @property
    def began_with_bank(self) -> bool:
        return any(each.began_with_bank for each in self._clusters)

    async def _ask_for_times(self) -> None:
        """Ask the clusters since when they have kept their history, unless they have said so already.

        The search for changes stops once it has all versions, and so may not have heard from every cluster.
        """
        unasked = {
            each: [node for node in each.candidates if node not in each.holdings] for each in self._clusters
        }
        asking: set[asyncio.Task[None]] = set()
        try:
            while True:
                lacking = [each for each in self._clusters if each.began_ms() is None]
                questions = [each.ask_holdings(unasked[each].pop(0)) for each in lacking if unasked[each]]
                asking.update(map(asyncio.create_task, questions))
                has_heard = any(each.holdings for each in self._clusters)
                if not asking or (has_heard and not questions):
                    return
                done, asking = await asyncio.wait(asking, timeout=TIMES_HEDGE_S)
                for task in done:
                    task.result()
        finally:
            for task in asking:
                task.cancel()

    async def _fetch(self, low: int, high: int, lines: int) -> None:
        self._found, self._low, self._high = {}, low, high
        await self._ask_in_turn(lines)
        while self._missing() and self._election_wait_left_s > 0 and any(map(_may_elect, self._clusters)):
            began_s = time.monotonic()
            await asyncio.sleep(PAUSE_S)
            await self._ask_in_turn(lines)
            self._election_wait_left_s -= time.monotonic() - began_s
        if self._missing() and any(each.busy for each in self._clusters):
            raise HistoryError("the nodes are busy with other queries of the history; try again", "busy")

    def _missing(self) -> tuple[int, int] | None:
        """The lowest and the highest of the versions that are still wanted."""
        low, high = self._low, self._high
        while high in self._found:
            high -= 1
        while low in self._found:
            low += 1
        return (low, high) if low <= high else None

    async def _ask_in_turn(self, lines: int) -> None:
        """Fetch the missing changes from one replica of each cluster, and from further ones if needed."""
        candidates = [(cluster, cluster.candidates) for cluster in self._clusters]
        asking: dict[asyncio.Task[list[Change]], tuple[Replicas, NodeId]] = {}
        try:
            for turn in itertools.count():
                if not (missing := self._missing()):
                    break
                for cluster, node in ((each, nodes[turn]) for each, nodes in candidates if turn < len(nodes)):
                    question = cluster.changes(node, self._account, *missing, lines)
                    asking[asyncio.create_task(question)] = cluster, node
                if not asking:
                    break
                next_turn_s = time.monotonic() + HEDGE_S
                while asking and self._missing() and (wait_s := next_turn_s - time.monotonic()) > 0:
                    done, _ = await asyncio.wait(asking, timeout=wait_s, return_when="FIRST_COMPLETED")
                    for task in done:
                        del asking[task]
                        self._take(task.result(), lines)
                for task, (cluster, node) in list(asking.items()):
                    if self._missing() and _can_spare(cluster, node):
                        del asking[task]
                        task.cancel()
                        cluster.silent.add(node)
        finally:
            for task in asking:
                task.cancel()

    def _take(self, changes: list[Change], lines: int) -> None:
        if sum(len(change.lines) for change in changes) >= lines:  # it may have older ones, too
            self._low = max(self._low, changes[-1].version)
        self._found = {c.version: c for c in (*self._found.values(), *changes) if c.version >= self._low}


def _may_elect(cluster: Replicas) -> bool:
    return bool(cluster.holdings) and not cluster.has_leader


def _can_spare(cluster: Replicas, slow_node: NodeId) -> bool:
    """Whether the search can go on without ``slow_node``.

    It can if the leader has answered, and has all the history that the cluster is still expected to have.
    """
    return any(
        each.leads and not without(Span(max([0, *each.excuses.values()]) + 1, each.applied), each.spans)
        for node, each in cluster.holdings.items()
        if node != slow_node
    )

"""Changes a cluster's number of nodes: adds one of the new size, drains the old one into it, and retires it.

The supervisor records which cluster takes the place of which, and the bank's state says which step is next.
So a site that starts finds a resizing that was interrupted, and goes on with it.
"""

import asyncio
from functools import cache
from typing import Final

from bankweb.orchestration import growth, processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.redistribution import schemas
from bankweb.redistribution.clusters import retiring, states, steering
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving.service import redistributions
from bankweb.rest.problems import Problem
from bankweb.tasks import start
from consensus.protocol.types import ClusterId
from consensus.redistribution.mover import ABORTED

POLL_S: Final = 0.2
RETRY_S: Final = 1.0
LAST_STEPS_S: Final = 30.0
RESUMED_BY: Final = "resizing"
"""The name that the action log shows in place of a user's when a restarted site resumes a resizing."""


class Resizing:
    def __init__(self) -> None:
        self.obstacle = ""
        """Why the last step of the resizing has failed, or "". A failed step is tried again."""
        self._actor = RESUMED_BY
        self._drain: Redistribution | None = None
        self._task: asyncio.Task[None] | None = None

    async def begin(self, cluster: ClusterId, size: int, actor: str) -> ClusterId:
        """Start to replace ``cluster`` by a new cluster of ``size`` nodes, and return its id once it serves.

        The old cluster is then drained and retired in the background.

        Raises:
            Problem: there is no such cluster (404), or the supervisor refuses (409).
        """
        if cluster not in topology().listed_by_id:
            raise Problem("not_found", f"there is no cluster {cluster}")
        await self._wait_for_last_steps()
        self._actor, self._drain = actor, None
        try:
            return await growth.add_in_place_of(cluster, size, actor)
        finally:  # also if the caller has left
            await self.resume()

    async def _wait_for_last_steps(self) -> None:
        """A resizing looks finished once its old cluster is retired, but that cluster's nodes still run."""
        if self._task is not None and not self._task.done():
            resizing = (await processes.fresh_growth()).resizing
            if resizing is None or resizing[0] not in topology().cluster_by_id:
                await asyncio.wait([self._task], timeout=LAST_STEPS_S)

    async def drain(self) -> Redistribution | None:
        """Wait until the resizing has started to drain the old cluster, and return that redistribution.

        Returns None if the drain cannot start now.
        """
        while True:
            if self._drain or self.obstacle or self._task is None or self._task.done():
                return self._drain
            await asyncio.sleep(POLL_S)

    def change(self) -> schemas.ClusterChange | None:
        """What to tell of a resizing or a retirement, as of the last ``processes.refresh``."""
        retirement = retiring.news().change
        if (pair := growth.resizing()) is None or (retirement and not retirement.is_over):
            return retirement
        cluster, heir = pair
        if self.obstacle:
            step = f"That waits, because {self.obstacle}"
        elif progress := growth.progress():
            step = f"The new cluster {heir} is starting: {progress}"
        else:
            step = f"Cluster {heir} takes over its accounts, and then its history"
        return schemas.ClusterChange(cluster, f"Cluster {cluster} is being resized. {step}.", is_over=False)

    async def resume(self) -> None:
        if processes.has_supervisor() and (self._task is None or self._task.done()):
            self._task = start(self._carry_on())

    async def end(self, cluster: ClusterId) -> None:
        """Stop resizing ``cluster``, if it is being resized. The old and the new cluster stay as they are."""
        await processes.refresh()
        if growth.heir_of(cluster):
            await processes.ask_supervisor("end-resize", cluster=cluster)

    async def _carry_on(self) -> None:
        while True:
            try:
                status = await processes.fresh_growth()
                if status.resizing is None:
                    self.obstacle = ""
                    return
                if not status.cluster:
                    await self._take_next_step(*status.resizing)
                self.obstacle = status.failure
            except Problem as problem:
                self.obstacle = problem.detail
            await asyncio.sleep(RETRY_S if self.obstacle else POLL_S)

    async def _take_next_step(self, cluster: ClusterId, heir: ClusterId) -> None:
        if heir not in topology().listed_by_id:
            await connections().follow_topology()
        elif execution := redistributions().execution:
            if execution.row.drained_cluster == cluster and execution.mover.state == ABORTED:
                await self.end(cluster)
        elif redistributions().active is None and (standing := (await states.standings()).get(cluster)):
            if standing.is_known and standing.state == "drained":
                await retiring.retire(cluster, heir, self._actor)
            elif standing.state == "active" or standing.accounts:
                self._drain = await steering.drain(cluster, self._actor, into=heir)


@cache
def resizing() -> Resizing:
    return Resizing()

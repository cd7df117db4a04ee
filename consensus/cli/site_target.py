"""Lets a scenario act on the live bank.

Faults are injected through the site's REST API, so they appear on its pages and in its action log.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import quote

from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import SiteBackend
from consensus.client.admin_client import AdminClient
from consensus.client.rest import SCENARIO_HEADER
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.redistribution.reshard import Reshard, reshard
from consensus.supervisor.folder import DataFolder

POLL_S = 0.2
READY_TIMEOUT_S = 30.0


class SiteTarget:
    """The live bank as the target of a scenario. Create it with :func:`site_target`.

    ``fleet`` is the client that sends admin requests directly to the nodes. ``title`` is the scenario's
    title, which the site shows as the origin of each fault.
    """

    def __init__(
        self, topology: Topology, secret: str, site: SiteBackend, fleet: AdminClient, title: str = ""
    ) -> None:
        self.topology = topology
        self.secret = secret
        self._site = site
        self._headers = {SCENARIO_HEADER: quote(title)} if title else {}
        self._admin = fleet
        self._faulty_links: dict[tuple[NodeId, NodeId], None] = {}  # used as an ordered set
        self._killed_nodes: set[NodeId] = set()

    async def begin(self) -> None:
        """Clear all faults and reset all accounts."""
        await self._site.post("faults/heal/", headers=self._headers)
        await self.wait_ready(READY_TIMEOUT_S)
        await self._site.post("reset/", headers=self._headers)
        await self.wait_ready(READY_TIMEOUT_S)

    async def act(self, node: NodeId, what: str) -> None:
        await self._site.post(f"nodes/{node}/{what}/", headers=self._headers)
        if what == "kill":
            self._killed_nodes.add(node)
        elif what == "restart":
            self._killed_nodes.discard(node)

    async def link(self, source: NodeId, target: NodeId, **fault: Any) -> None:
        await self._site.post("links/", {"from": source, "to": target, **fault}, self._headers)
        self._faulty_links[source, target] = None

    async def heal(self) -> None:
        """Clear the link faults. Nodes that are down stay down until a scenario step brings them back."""
        for source, target in self._faulty_links:
            # Skip a source node that is killed or does not answer, because a request to it would time out.
            # A killed node loses its link faults anyway when it restarts.
            if source not in self._killed_nodes and await self._admin.ask_one(source, "status") is not None:
                healthy_link = {"from": source, "to": target}  # naming no fault clears the link
                await self._site.post("links/", healthy_link, self._headers)
        self._faulty_links.clear()

    async def wait_ready(self, timeout_s: float) -> None:
        async with asyncio.timeout(timeout_s):
            while True:
                try:
                    await self._site.get_json("health/ready/")
                except BackendError:  # 503: a cluster has no leader yet
                    await asyncio.sleep(POLL_S)
                else:
                    return

    async def reshard(self, on_progress: Callable[[str], None] = lambda text: None) -> Reshard:
        return await reshard(self._admin, on_progress=on_progress)


@asynccontextmanager
async def site_target(
    folder: DataFolder, topology: Topology, secret: str, title: str = ""
) -> AsyncIterator[SiteTarget]:
    """Connect to the bank in ``folder`` and its running site, for the scenario ``title``.

    Raises:
        FileNotFoundError: no site is running for that folder.
        BackendError: the site refused a request.
    """
    url = folder.url_path.read_text(encoding="ascii").strip()  # the URL includes the token
    async with AdminClient(topology, secret) as admin:
        yield SiteTarget(topology, secret, SiteBackend(url, token=""), admin, title)

"""Writes into the action log what the site sees happen to the bank, whoever has done it."""

import asyncio
import logging
from typing import Any, Final

from django.db import Error as DatabaseError

from bankweb import store
from bankweb.identity import action_log
from bankweb.identity.action_words import deed_of
from bankweb.identity.models import Action
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.tasks import start
from consensus.protocol.types import NodeId

_log = logging.getLogger(__name__)

ACTOR: Final = "the site"
LOST_AFTER_S = 3.0
"""How long a node must stay away to count as lost. A site that stops is gone by then, and logs nothing."""
RETRY_S: Final = 0.5

type Fact = tuple[str, dict[str, Any]]


class Happenings(Listener):
    """Logs each lasting change once, also if it was made while the site was down."""

    def __init__(self) -> None:
        self._lost: set[NodeId] = set()
        self._present = (0, "")
        """The highest incarnation that a node has reported, and the identity of its bank."""
        self._lock = asyncio.Lock()

    def on_disconnect(self, node: NodeId) -> None:
        start(self._log_if_lost(node))

    async def _log_if_lost(self, node: NodeId) -> None:
        await asyncio.sleep(LOST_AFTER_S)
        if node in topology().nodes and node not in self._lost and not connections().is_up(node):
            self._lost.add(node)
            await _record("saw-node-lost", {"node": node, "host": topology().nodes[node].host})

    def on_connect(self, node: NodeId) -> None:
        if node in self._lost:
            self._lost.remove(node)
            start(_record("saw-node-back", {"node": node}))
        if connections().nodes[node].life:
            self.on_topology()

    def on_report(self, node: NodeId, status: dict[str, Any], *_: object) -> None:
        incarnation, bank = status.get("incarnation", 0), status.get("bank", "")
        if bank and (incarnation > self._present[0] or bank != self._present[1]):
            self._present = incarnation, bank
            start(self._log_beginning(incarnation, bank))
            self.on_topology()

    def on_topology(self) -> None:
        if bank := self._present[1]:
            start(self._log_clusters(bank))

    async def _log_clusters(self, bank: str) -> None:
        await connections().follow_topology()  # the site's file may have changes that are only planned
        facts: list[Fact] = []
        for cluster in (each for each in topology().listed if each.nodes):
            if cluster.begins_empty:
                facts.append(("saw-cluster-added", {"cluster": cluster.id}))
            if cluster.retired_into:
                facts.append(("saw-cluster-retired", {"cluster": cluster.id, "into": cluster.retired_into}))
        replaced = (view for view in connections().nodes.values() if view.life)
        facts += (("saw-node-replaced", {"node": view.node, "life": view.life}) for view in replaced)
        await self._log_once(bank, facts)

    async def _log_beginning(self, incarnation: int, bank: str) -> None:
        while incarnation > 1 and self._present == (incarnation, bank):
            for node in connections().connected():
                reply = await connections().ask(node, "origin")
                if reply and reply["incarnation"] == incarnation and reply["origin"]:
                    command = "saw-restore" if reply["origin"]["ancestors"] else "saw-reset"
                    return await self._log_once(bank, [(command, {"incarnation": incarnation})])
            await asyncio.sleep(RETRY_S)
        return None

    async def _log_once(self, bank: str, facts: list[Fact]) -> None:
        async with self._lock:
            for command, arguments in facts:
                logged = Action.objects.filter(command=command, arguments=arguments | {"bank": bank})
                try:
                    if not await store.read(logged.exists):
                        await _record(command, arguments | {"bank": bank})
                except DatabaseError as error:
                    _log.error("not in the action log: %s %s (%s)", command, arguments, error)


async def _record(command: str, arguments: dict[str, Any]) -> None:
    _log.info("%s %s", ACTOR, deed_of(Action(command=command, arguments=arguments)))
    await action_log.record(ACTOR, command, arguments, "ok")

"""Keeps backups, restores, resets and rollouts of one bank apart, from whichever hosts they are run.

A command *claims* every node that it can reach. Two commands that reach a common node cannot both succeed.
A node drops a claim with the connection that made it, so a killed command leaves none behind.
"""

import asyncio
import secrets
from collections.abc import AsyncIterator, Callable, Collection, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from consensus.client.errors import OperatorError
from consensus.protocol.types import NodeId


class BankBusyError(OperatorError):
    """Another command has claimed the bank. Nothing was done."""


class Claim:
    """A lock on a bank's nodes, which keeps out other backups, restores, resets and rollouts.

    ``ask(node, command, **arguments)`` sends an operator's command, and returns None if no reply comes.
    """

    def __init__(self, ask: Callable[..., Coroutine[Any, Any, Any]]) -> None:
        self._ask = ask
        self._owner = secrets.token_hex(8)
        self._titles: list[str] = []

    @asynccontextmanager
    async def held(self, nodes: Collection[NodeId], title: str) -> AsyncIterator[int]:
        """Claim ``nodes`` for the duration of the block, so that other commands are refused.

        A nested block claims them again, which is needed after a node has restarted. Nodes that are added to
        ``nodes`` while the first ones answer are claimed too.

        The block gets the highest incarnation among the nodes that replied, or 0.

        Raises:
            BankBusyError: a node is claimed by somebody else.
            OperatorError: the nodes are not all of one bank.
        """
        node_ids: list[NodeId] = []
        self._titles.append(title)
        try:
            incarnation = 0
            banks: set[str] = set()
            # The first node decides a tie. Otherwise two commands could each get some nodes and give up.
            while group := [node for node in nodes if node not in node_ids][: None if node_ids else 1]:
                node_ids += group
                for reply in filter(None, await self._ask_all(group, "claim", title=self._titles[0])):
                    if not reply["granted"]:
                        raise BankBusyError(f"{reply['title']} is using the bank; nothing was done")
                    incarnation = max(incarnation, reply["incarnation"])
                    banks.add(reply["bank"])
            if len(named := sorted(banks - {""})) > 1:
                raise OperatorError(
                    f"nodes of the banks {' and '.join(named)} answer at these addresses; nothing was done"
                )
            yield incarnation
        finally:
            self._titles.pop()
            if not self._titles:
                await self._ask_all(node_ids, "unclaim")

    async def _ask_all(self, nodes: list[NodeId], command: str, **arguments: str) -> list[Any]:
        return await asyncio.gather(
            *(self._ask(node, command, owner=self._owner, **arguments) for node in nodes)
        )

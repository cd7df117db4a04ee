"""Asks a cluster which accounts it holds, to find those that have moved without the asker's knowledge.

The former owner of an account names the new one, but only while it runs. The new owner always knows, since
the account and its epoch are in its replicated state. Internal; docs/protocol/migration.md has the rules.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from typing import Final, Self

import msgspec

from consensus.client.errors import OperatorError
from consensus.client.operator import Operator
from consensus.protocol.births import Births
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, NodeId

ACCOUNTS_PER_QUESTION: Final = 1_000
ASK_TIMEOUT_S: Final = 0.5


class _Held(msgspec.Struct):
    accounts: list[tuple[AccountId, int, int, int]]
    """The id, balance, version and epoch of each account that was asked about and is in the cluster."""


class Moves(msgspec.Struct):
    epoch: int
    """How many batches of accounts have left or joined the cluster."""
    births: Births = ()


class Informant:
    """Asks the nodes of ``cluster``, one after another until one answers, which accounts it owns.

    ``is_current`` says whether a node is in the asker's bank and incarnation. Other answers are ignored:
    their epochs could be so high that no correct hint would ever replace them in the shard map.
    """

    def __init__(
        self, cluster: Cluster, dial: Callable[[NodeId], Operator], is_current: Callable[[Operator], bool]
    ) -> None:
        self.cluster = cluster
        self._dial = dial
        self._is_current = is_current
        self._operators: dict[NodeId, Operator] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.gather(*(operator.close() for operator in self._operators.values()))

    async def claims(self, accounts: Sequence[AccountId], nodes: Iterable[NodeId]) -> tuple[int, ...] | None:
        """Ask which of ``accounts`` have moved to this cluster; None if no node answers.

        Returns a flat tuple of (account, cluster, epoch) triples.
        """
        held = await self._ask(nodes, "accounts", _Held, ids=accounts)
        if held is None:
            return None
        moved = ((id, self.cluster.id, epoch) for id, _, _, epoch in held.accounts if epoch)
        return tuple(chain.from_iterable(moved))

    async def moves(self, nodes: Iterable[NodeId]) -> Moves | None:
        """Ask for the cluster's count of migrations, and for its births; None if no node answers."""
        return await self._ask(nodes, "batches", Moves)

    async def _ask[T](
        self, nodes: Iterable[NodeId], name: str, reply_type: type[T], **args: Sequence[int]
    ) -> T | None:
        for node in nodes:
            if node not in self._operators:
                self._operators[node] = self._dial(node)
            operator = self._operators[node]
            try:
                if await operator.answers(ASK_TIMEOUT_S):
                    reply = await operator.call(name, timeout_s=ASK_TIMEOUT_S, **args)
                    if self._is_current(operator):
                        return msgspec.convert(reply, reply_type)
            except TimeoutError, ConnectionError, OperatorError:
                continue
        return None

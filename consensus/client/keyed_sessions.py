"""Asks a cluster for the highest transaction numbers that a site has used for idempotency keys. Internal."""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import AsyncExitStack
from typing import Final, NamedTuple

import msgspec

from consensus.client.errors import OperatorError
from consensus.client.operator import Operator
from consensus.protocol.types import NodeId

CONNECT_TIMEOUT_S: Final = 1.0


class KeyedSessions(NamedTuple):
    """A leader's report on the sessions in which a site pays under idempotency keys.

    Attributes:
        numbers: by each session's id in hex, the highest number that the cluster knows was sent, or 0.
        has_moved: whether accounts have ever left or joined the cluster.
    """

    bank: str
    incarnation: int
    numbers: dict[str, int]
    has_moved: bool


class _Page(msgspec.Struct):
    leads: bool
    numbers: dict[str, int]
    next: str | None
    epoch: int


async def ask_leader(nodes: Iterable[NodeId], dial: Callable[[NodeId], Operator]) -> KeyedSessions | None:
    """Ask ``nodes`` in turn for the keyed sessions. Returns None if none answers as the leader."""
    async with AsyncExitStack() as stack:
        has_reached_any, slow = False, []
        for node in nodes:
            operator = await stack.enter_async_context(dial(node))
            if await operator.answers(CONNECT_TIMEOUT_S):
                has_reached_any = True
                if answer := await _ask(operator):
                    return answer
            elif not operator.failure:
                slow.append(operator)
        if has_reached_any:
            return None
        # The machine may only be busy. The new connections of the next call would then be just as slow.
        return next(filter(None, await asyncio.gather(*map(_ask, slow))), None)


async def _ask(operator: Operator) -> KeyedSessions | None:
    try:
        return await _all_pages(operator)
    except TimeoutError, ConnectionError, OperatorError:
        return None


async def _all_pages(operator: Operator) -> KeyedSessions | None:
    numbers: dict[str, int] = {}
    incarnations, after = set(), ""
    while True:
        page = msgspec.convert(await operator.call("keyed_sessions", after=after), _Page)
        incarnations.add(operator.answered_in)
        if not page.leads or len(incarnations) > 1:
            return None
        numbers |= page.numbers
        if page.next is None:
            return KeyedSessions(operator.bank, operator.answered_in, numbers, page.epoch > 0)
        after = page.next

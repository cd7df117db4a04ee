"""What a ``transfer_many`` asks the bank about an earlier call. None of it pays anything. Internal."""

import asyncio
from collections.abc import Callable
from functools import partial

from consensus.client.bulks.shared import Bulks, Flight, Host
from consensus.client.delivery.resolves import PendingResolve
from consensus.client.delivery.session import OnDone, complete_future
from consensus.client.errors import ClientError
from consensus.client.results import UNKNOWN, TxResult
from consensus.protocol.messages.client import Open
from consensus.protocol.types import ClusterId, TxId

type Failure = tuple[str, str]
"""Why a call cannot go on: a reason and a detail."""


class Inquiries:
    """Opens sessions and resolves transactions for one call.

    ``timeout_s`` returns how long the next request may take.
    """

    def __init__(self, bulks: Bulks, timeout_s: Callable[[], float]) -> None:
        self._bulks = bulks
        self._timeout_s = timeout_s

    def _cannot_ask(self, tx: TxId, cluster: ClusterId) -> TxResult | None:
        if is_closed(self._bulks.host):
            return TxResult(tx, UNKNOWN, "closed", (cluster,), (), None, 0, 0.0, "the client was closed")
        return None

    async def open(self, cluster: ClusterId, opener: Open, unsettled: int | None = None) -> TxResult | None:
        if failure := self._cannot_ask(TxId(opener.session, 0), cluster):
            return failure
        answers: asyncio.Queue[TxResult | None] = asyncio.Queue()
        self._bulks.resolves.open(opener, cluster, self._timeout_s(), answers.put_nowait, unsettled)
        return await answers.get()

    async def resolve(self, flight: Flight) -> TxResult:
        tx, clusters, now = flight.id, (flight.cluster,), self._bulks.host.now()
        if failure := self._cannot_ask(tx, flight.cluster):
            return failure
        future, on_done = result_future()
        resolve = PendingResolve(tx, clusters, (), [on_done], now, now + self._timeout_s())
        resolve.payer, resolve.opener = flight.payer, Open(tx.session, in_doubt=True)
        resolve.is_bulk = not flight.payer
        self._bulks.resolves.submit(resolve)
        return await future


def is_closed(host: Host) -> bool:
    try:
        host.require_running()
    except ClientError:
        return True
    return False


def result_future() -> tuple[asyncio.Future[TxResult], OnDone]:
    future: asyncio.Future[TxResult] = asyncio.get_running_loop().create_future()
    return future, partial(complete_future, future)


def why(result: TxResult) -> Failure:
    return result.reason or "locked", result.detail

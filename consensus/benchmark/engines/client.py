"""The base class for clients of the systems that the bank is compared with, such as etcd and PostgreSQL.

The load generator expects the callback interface of ``BankClient``. The base class implements that interface
by running each call in an asyncio task, so a subclass only needs to provide coroutines.
"""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import Any, ClassVar

from consensus.client.delivery.routing import Directory
from consensus.client.results import ABORTED, COMMITTED, REFUSED, UNKNOWN, ReadValues, TxResult
from consensus.protocol.messages.client import Level
from consensus.protocol.messages.entries import Condition
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId, TxId


class RefusedError(Exception):
    """A call was refused and has had no effect; the message is the reason."""


class EngineClient:
    """Takes the place of :class:`consensus.client.bank.BankClient` in a load.

    A subclass sets ``failures`` to the exception types that its calls raise when they fail. A transfer that
    raises one of these has an unknown outcome, and a read that raises one counts as refused.

    The shards in ``topology`` determine whether a transfer is counted as intra-cluster or cross-cluster.
    """

    failures: ClassVar[tuple[type[Exception], ...]]
    _tx_numbers = itertools.count()

    def __init__(self, topology: Topology) -> None:
        self.directory = Directory(topology)
        self._tasks: set[asyncio.Task[None]] = set()

    # --- for subclasses ----------------------------------------------------------------------

    async def start(self, clusters: Iterable[ClusterId] | None = None) -> None:
        raise NotImplementedError

    async def disconnect(self) -> None:
        raise NotImplementedError

    async def transfer(self, legs: tuple[int, ...], versions: dict[int, int]) -> str | None:
        """Run a transfer; returns None if it committed, otherwise the abort reason.

        ``legs`` is a flat tuple (account, delta, account, delta, …). ``versions`` maps accounts to the
        versions that they must have. If an account has another version, the abort reason is
        :data:`~consensus.benchmark.stream.CONDITION_FAILED`.
        """
        raise NotImplementedError

    async def look(self, accounts: tuple[int, ...]) -> dict[int, tuple[int, int]]:
        """Read the version and balance of each account that exists, from one linearizable snapshot."""
        raise NotImplementedError

    def named(self, failure: Exception) -> str:
        """Return the label that the results use for this kind of failure."""
        return type(failure).__name__

    # --- the BankClient interface ------------------------------------------------------------

    async def ready(self, timeout_s: float = 10.0) -> bool:
        return True

    async def close(self) -> None:
        await asyncio.gather(*self._tasks)
        await self.disconnect()

    def submit_nowait(
        self, legs: Sequence[int], on_done: Callable[[TxResult], None], conditions: Sequence[int] = ()
    ) -> None:
        """Run a transfer and call ``on_done`` once, on the event loop."""
        self._spawn(self._submit(tuple(legs), _required_versions(conditions), on_done))

    def read_nowait(
        self,
        accounts: tuple[int, ...],
        on_done: Callable[[ReadValues], None],
        level: Level = Level.LINEARIZABLE,
        bound_ms: int = 0,
        versions: tuple[int, ...] = (),
    ) -> None:
        self._spawn(self._read(accounts, on_done))

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _submit(
        self, legs: tuple[int, ...], versions: dict[int, int], on_done: Callable[[TxResult], None]
    ) -> None:
        began_s = time.monotonic()
        outcome = UNKNOWN
        try:
            reason = await self.transfer(legs, versions)
            outcome = ABORTED if reason else COMMITTED
        except RefusedError as refusal:
            outcome, reason = REFUSED, str(refusal)
        except self.failures as failure:
            reason = self.named(failure)
        latency_ms = 1e3 * (time.monotonic() - began_s)
        # A TxId needs a session id of 16 bytes. Other systems have no sessions, so use the padded class name.
        session_id = type(self).__name__.encode().ljust(16, b"\0")
        tx_id = TxId(session_id, next(self._tx_numbers))
        clusters = self.directory.clusters_of(legs)
        on_done(TxResult(tx_id, outcome, reason, clusters, legs, stored=None, epoch=0, latency_ms=latency_ms))

    async def _read(self, accounts: tuple[int, ...], on_done: Callable[[ReadValues], None]) -> None:
        began_s = time.monotonic()
        values: dict[int, tuple[int, int]] = {}
        outcome, reason = "ok", None
        try:
            values = await self.look(accounts)
            if len(values) < len(set(accounts)):
                outcome, reason, values = REFUSED, "unknown_account", {}
        except RefusedError as refusal:
            outcome, reason = REFUSED, str(refusal)
        except self.failures as failure:
            outcome, reason = REFUSED, self.named(failure)
        latency_ms = 1e3 * (time.monotonic() - began_s)
        (cluster,) = self.directory.clusters_of_accounts(accounts[:1])
        on_done(ReadValues(outcome, reason, cluster, slot=0, values=values, epoch=0, latency_ms=latency_ms))


def _required_versions(conditions: Sequence[int]) -> dict[int, int]:
    accounts, kinds, versions = conditions[::3], set(conditions[1::3]), conditions[2::3]
    assert kinds <= {Condition.VERSION_EQUALS}, f"the engine does not support conditions of kinds {kinds}"
    return dict(zip(accounts, versions, strict=True))


async def settled_states(
    fetch: Callable[[Any], Awaitable[Any]], replicas: Sequence[Any], timeout_s: float, poll_s: float
) -> list[Any]:
    """The state of each replica, once all are equal or the time is up."""
    states = [await fetch(replica) for replica in replicas]
    for _ in range(round(timeout_s / poll_s)):
        if len(set(states)) == 1:
            break
        await asyncio.sleep(poll_s)
        states = [await fetch(replica) for replica in replicas]
    return states

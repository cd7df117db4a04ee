"""A blocking client for programs without an event loop. It runs its own loop in a background thread."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import Any, Self, TypeVar

from consensus.client.bank import BankClient
from consensus.client.errors import ClientError
from consensus.client.results import ReadValues, TxResult
from consensus.protocol.messages.client import Level
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, TxId

T = TypeVar("T")


class SyncBankClient:
    """:class:`~consensus.client.bank.BankClient` with blocking calls. It is thread-safe.

    :func:`consensus.client.connect` gives a client that raises an exception if a transaction does not commit.
    A directly constructed client returns every outcome as a result::

        with SyncBankClient(topology, secret) as bank:
            print(bank.transfer(1001, 1002, 5).outcome)
    """

    def __init__(self, topology: Topology, secret: str, *, name: str = "sync-client") -> None:
        async def start() -> BankClient:
            client = BankClient(topology, secret, name=name)
            await client.start()
            return client

        self._start_thread(start, name)

    @classmethod
    def opened_by(cls, open_client: Callable[[], Coroutine[Any, Any, BankClient]]) -> Self:
        """Wrap the async client that ``open_client`` returns when it runs on the background event loop."""
        client = cls.__new__(cls)
        client._start_thread(open_client, "sync-client")
        return client

    def _start_thread(self, open_client: Callable[[], Coroutine[Any, Any, BankClient]], name: str) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name=name, daemon=True)
        self._thread.start()
        try:
            self._client = self._run(open_client())
        except BaseException:
            self._stop_thread()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        if self._loop.is_closed():
            work.close()
            raise ClientError("the client is closed; connect again")
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def ready(self, timeout_s: float = 10.0) -> bool:
        """Wait until the client has a session in every cluster; see :meth:`BankClient.ready`."""
        return self._run(self._client.ready(timeout_s))

    def transfer(
        self, sender: AccountId, receiver: AccountId, amount: int, *, deadline_s: float | None = None
    ) -> TxResult:
        """Move ``amount`` from ``sender`` to ``receiver``; see :meth:`BankClient.transfer`."""
        return self._run(self._client.transfer(sender, receiver, amount, deadline_s=deadline_s))

    def submit(
        self,
        legs: Sequence[int] | Sequence[Sequence[int]],
        conditions: Sequence[int] | Sequence[Sequence[int]] = (),
        *,
        deadline_s: float | None = None,
    ) -> TxResult:
        """Run a transaction and return its outcome; see :meth:`BankClient.submit`."""
        return self._run(self._client.submit(legs, conditions, deadline_s=deadline_s))

    def resolve(
        self,
        tx_id: TxId,
        *,
        cluster: ClusterId | None = None,
        payer: AccountId | None = None,
        deadline_s: float | None = None,
    ) -> TxResult:
        """Make the outcome of a transaction final and return it; see :meth:`BankClient.resolve`."""
        return self._run(self._client.resolve(tx_id, cluster=cluster, payer=payer, deadline_s=deadline_s))

    def read(
        self,
        accounts: Sequence[AccountId],
        level: Level = Level.LINEARIZABLE,
        *,
        bound_ms: int = 0,
        versions: Sequence[int] = (),
        deadline_s: float | None = None,
    ) -> ReadValues:
        """Read accounts of one cluster; see :meth:`BankClient.read`."""
        return self._run(
            self._client.read(accounts, level, bound_ms=bound_ms, versions=versions, deadline_s=deadline_s)
        )

    def balance(
        self, account: AccountId, level: Level = Level.LINEARIZABLE, *, deadline_s: float | None = None
    ) -> int:
        """The balance of an account; see :meth:`BankClient.balance`."""
        return self._run(self._client.balance(account, level, deadline_s=deadline_s))

    def balances(
        self,
        accounts: Iterable[AccountId],
        level: Level = Level.LINEARIZABLE,
        *,
        deadline_s: float | None = None,
    ) -> dict[AccountId, int]:
        """The balances of accounts in any clusters; see :meth:`BankClient.balances`."""
        return self._run(self._client.balances(accounts, level, deadline_s=deadline_s))

    def close(self) -> None:
        """Close the client and stop its thread. A second call does nothing."""
        if self._loop.is_closed():
            return
        self._run(self._client.close())
        self._stop_thread()

    def _stop_thread(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

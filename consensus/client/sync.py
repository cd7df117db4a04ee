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

    A client from :func:`consensus.client.connect` raises an exception if a transaction does not commit.
    A client that is constructed directly returns the result instead, whatever the outcome::

        with SyncBankClient(topology, secret) as bank:
            print(bank.transfer(1001, 1002, 5).outcome)
    """

    def __init__(self, topology: Topology, secret: str, *, name: str = "sync-client") -> None:
        async def open_client() -> BankClient:
            client = BankClient(topology, secret, name=name)
            await client.start()
            return client

        self._start_thread(open_client, name)

    @classmethod
    def opened_by(cls, open_client: Callable[[], Coroutine[Any, Any, BankClient]]) -> Self:
        """Run ``open_client`` on the background event loop, and wrap the async client that it returns."""
        client = cls.__new__(cls)  # skips __init__, which would open a second async client
        client._start_thread(open_client, "sync-client")
        return client

    def _start_thread(self, open_client: Callable[[], Coroutine[Any, Any, BankClient]], name: str) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name=name, daemon=True)
        self._thread.start()
        try:
            self._async_client = self._run_blocking(open_client())
        except BaseException:
            self._stop_thread()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run_blocking(self, coroutine: Coroutine[Any, Any, T]) -> T:
        if self._loop.is_closed():
            coroutine.close()
            raise ClientError("the client is closed; connect again")
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    def ready(self, timeout_s: float = 10.0) -> bool:
        """Wait until the client has a session in every cluster; see :meth:`BankClient.ready`."""
        return self._run_blocking(self._async_client.ready(timeout_s))

    def transfer(
        self, sender: AccountId, receiver: AccountId, amount: int, *, deadline_s: float | None = None
    ) -> TxResult:
        """Move ``amount`` from ``sender`` to ``receiver``; see :meth:`BankClient.transfer`."""
        return self._run_blocking(
            self._async_client.transfer(sender, receiver, amount, deadline_s=deadline_s)
        )

    def submit(
        self,
        legs: Sequence[int] | Sequence[Sequence[int]],
        conditions: Sequence[int] | Sequence[Sequence[int]] = (),
        *,
        deadline_s: float | None = None,
    ) -> TxResult:
        """Run a transaction and return its outcome; see :meth:`BankClient.submit`."""
        return self._run_blocking(self._async_client.submit(legs, conditions, deadline_s=deadline_s))

    def resolve(
        self,
        tx_id: TxId,
        *,
        cluster: ClusterId | None = None,
        payer: AccountId | None = None,
        deadline_s: float | None = None,
    ) -> TxResult:
        """Get the final outcome of a transaction whose result was unknown; see :meth:`BankClient.resolve`."""
        return self._run_blocking(
            self._async_client.resolve(tx_id, cluster=cluster, payer=payer, deadline_s=deadline_s)
        )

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
        return self._run_blocking(
            self._async_client.read(
                accounts, level, bound_ms=bound_ms, versions=versions, deadline_s=deadline_s
            )
        )

    def balance(
        self, account: AccountId, level: Level = Level.LINEARIZABLE, *, deadline_s: float | None = None
    ) -> int:
        """The balance of an account; see :meth:`BankClient.balance`."""
        return self._run_blocking(self._async_client.balance(account, level, deadline_s=deadline_s))

    def balances(
        self,
        accounts: Iterable[AccountId],
        level: Level = Level.LINEARIZABLE,
        *,
        deadline_s: float | None = None,
    ) -> dict[AccountId, int]:
        """The balances of accounts in any clusters; see :meth:`BankClient.balances`."""
        return self._run_blocking(self._async_client.balances(accounts, level, deadline_s=deadline_s))

    def close(self) -> None:
        """Close the client and stop its thread. A second call does nothing."""
        if self._loop.is_closed():
            return
        self._run_blocking(self._async_client.close())
        self._stop_thread()

    def _stop_thread(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

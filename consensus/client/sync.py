"""A blocking client for programs without an event loop. It runs its own loop in a background thread."""

import asyncio
import inspect
import os
import threading
from collections.abc import Callable, Coroutine, Iterable
from concurrent.futures import Future
from functools import wraps
from typing import Any, Concatenate, Final, Self, cast

from consensus.client.bank import BankClient
from consensus.client.bulks.shared import Save
from consensus.client.checks import attach_result
from consensus.client.errors import ClientError
from consensus.client.results import BulkResult
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, TxId

_NEVER_AWAITED: Final = "save: must be a plain function, because this client would never await it"


def _blocking[**P, T](
    method: Callable[Concatenate[BankClient, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SyncBankClient, P], T]:
    @wraps(method)
    def call(self: SyncBankClient, /, *arguments: P.args, **options: P.kwargs) -> T:
        # By name, since the client of a site overrides some methods.
        return cast(T, self._call(lambda client: getattr(client, method.__name__)(*arguments, **options)))

    return call


class SyncBankClient:
    """:class:`~consensus.client.bank.BankClient` with blocking calls. It is thread-safe.

    A client from :func:`consensus.client.connect` raises an exception if a transaction does not commit.
    A client that is constructed directly returns the result instead, whatever the outcome::

        with SyncBankClient(topology, secret) as bank:
            print(bank.transfer(1001, 1002, 5).outcome)

    After a fork, the child's first call opens connections and a session of its own.
    """

    interrupted: BulkResult | None = None
    """The result so far of the latest :meth:`transfer_many` that Ctrl-C has ended."""

    def __init__(self, topology: Topology, secret: str, *, name: str = "sync-client") -> None:
        async def open_client() -> BankClient:
            client = BankClient(topology, secret, name=name)
            await client.start()
            return client

        self._open(open_client, name)

    @classmethod
    def opened_by(cls, open_client: Callable[[], Coroutine[Any, Any, BankClient]]) -> Self:
        """Run ``open_client`` on the background event loop, and wrap the async client that it returns."""
        client = cls.__new__(cls)  # skips __init__, which would open a second async client
        client._open(open_client, "sync-client")
        return client

    def _open(self, open_client: Callable[[], Coroutine[Any, Any, BankClient]], name: str) -> None:
        self._open_client = open_client
        self._name = name
        self._is_closed = False
        self._lock = threading.Lock()
        self._awaited_session = b""
        self._background_by_pid = {os.getpid(): _Background(open_client, name)}
        """The async client and its thread, by the id of the process that has started them.

        After a fork, the child keeps its parent's entry but never touches it, since the two share its
        sockets.
        """

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _call[T](self, call: Callable[[BankClient], Coroutine[Any, Any, T]]) -> T:
        background = self._background()
        return background.run(call(background.client))

    def _background(self) -> _Background:
        if self._is_closed:
            raise ClientError("the client is closed; connect again")
        pid = os.getpid()
        if pid not in self._background_by_pid:
            with self._lock:
                if pid not in self._background_by_pid:
                    self._background_by_pid[pid] = _Background(self._open_client, self._name)
        return self._background_by_pid[pid]

    ready = _blocking(BankClient.ready)
    wait_open = _blocking(BankClient.wait_open)
    count_accounts = _blocking(BankClient.count_accounts)
    open_accounts = _blocking(BankClient.open_accounts)
    transfer = _blocking(BankClient.transfer)
    submit = _blocking(BankClient.submit)
    resolve = _blocking(BankClient.resolve)
    read = _blocking(BankClient.read)
    balance = _blocking(BankClient.balance)
    balances = _blocking(BankClient.balances)
    statement = _blocking(BankClient.statement)

    def new_tx_id(self, *, keep: bool = False) -> TxId:
        """Reserve an id that can be saved before it is used; see :meth:`BankClient.new_tx_id`.

        The first id of a session waits for the clusters to open it, at most until the default deadline.
        """

        async def reserve(client: BankClient) -> TxId:
            tx_id = client.new_tx_id(keep=keep)
            if tx_id.session != self._awaited_session:
                await client.wait_open(tx_id, [cluster.first_account for cluster in client.topology.clusters])
                self._awaited_session = tx_id.session
            return tx_id

        return self._call(reserve)

    def drop_tx_id(self, tx_id: TxId | str) -> None:
        """Release a reserved id that was not used."""

        async def drop(client: BankClient) -> None:
            client.drop_tx_id(tx_id)

        self._call(drop)

    def transfer_many(
        self,
        senders: Iterable[AccountId],
        receivers: Iterable[AccountId],
        amounts: Iterable[int],
        *,
        deadline_s: float | None = None,
        save: Callable[[bytes], object] | None = None,
        resume: bytes | None = None,
        keep: bool = False,
    ) -> BulkResult:
        """See :meth:`BankClient.transfer_many`. ``save`` may block; it is called in another thread."""
        background = self._background()
        call = _InterruptibleCall(
            background.client.transfer_many(
                senders,
                receivers,
                amounts,
                deadline_s=deadline_s,
                save=_in_thread(save),
                resume=resume,
                keep=keep,
            )
        )
        try:
            return background.start(call.run()).result()
        except BaseException as error:  # a signal's handler may raise anything
            if error is not call.error and (result := background.start(call.stop()).result()) is not None:
                self.interrupted = attach_result(error, result)
            raise

    def resolve_many(
        self,
        progress: bytes,
        *,
        deadline_s: float | None = None,
        save: Callable[[bytes], object] | None = None,
    ) -> BulkResult:
        """See :meth:`BankClient.resolve_many`. ``save`` may block; it is called in another thread."""
        return self._call(
            lambda client: client.resolve_many(progress, deadline_s=deadline_s, save=_in_thread(save))
        )

    def close(self) -> None:
        """Close the client and stop its thread. A second call does nothing."""
        self._is_closed = True
        background = self._background_by_pid.get(os.getpid())
        if background is not None:
            background.close()


def _in_thread(save: Save | None) -> Save | None:
    if inspect.iscoroutinefunction(save):
        raise ValueError(_NEVER_AWAITED)
    if not callable(save):
        return save  # the async client checks it

    async def save_in_thread(progress: bytes) -> None:
        if inspect.iscoroutine(saving := await asyncio.to_thread(save, progress)):
            saving.close()
            raise ValueError(_NEVER_AWAITED)

    return save_in_thread


class _InterruptibleCall:
    """A ``transfer_many`` on the background loop, whose result so far can be fetched after Ctrl-C."""

    def __init__(self, call: Coroutine[Any, Any, BulkResult]) -> None:
        self._call = call
        self._task: asyncio.Task[BulkResult] | None = None
        self.error: BaseException | None = None

    async def run(self) -> BulkResult:
        self._task = asyncio.current_task()
        try:
            return await self._call
        except BaseException as error:
            self.error = error
            raise

    async def stop(self) -> BulkResult | None:
        """Cancel the ``transfer_many`` unless it has ended. Returns its result so far, or None."""
        if self._task is None:
            return None
        self._task.cancel()
        await asyncio.wait([self._task])
        return self._task.result() if self.error is None else getattr(self.error, "result", None)


class _Background:
    """An async client, and the thread that runs its event loop."""

    def __init__(self, open_client: Callable[[], Coroutine[Any, Any, BankClient]], name: str) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name=name, daemon=True)
        self._thread.start()
        try:
            self.client = self.run(open_client())
        except BaseException:
            self._stop_thread()
            raise

    def start[T](self, coroutine: Coroutine[Any, Any, T]) -> Future[T]:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop)

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        future = self.start(coroutine)
        try:
            return future.result()
        finally:
            future.cancel()  # after Ctrl-C, this keeps the outcome of a transaction for resolve()

    def close(self) -> None:
        if not self._loop.is_closed():
            self.run(self.client.close())
            self._stop_thread()

    def _stop_thread(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

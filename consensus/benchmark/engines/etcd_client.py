"""The etcd client that the load generator uses.

A transfer is an optimistic transaction. It reads its accounts, then writes the new balances on the condition
that no account has changed since. If an account has changed, etcd returns the current values and the client
retries with them.
"""

import asyncio
import itertools
import time
from collections.abc import Iterable
from typing import Any, Final

import grpc

from consensus.benchmark.engines.client import EngineClient
from consensus.benchmark.engines.etcd import EtcdBank, key_of
from consensus.benchmark.engines.etcd_api import (
    TARGET_MOD_REVISION,
    Compare,
    EtcdApi,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from consensus.benchmark.stream import CONDITION_FAILED
from consensus.protocol.types import ClusterId

DEADLINE_S: Final = 3.0
"""How long a transfer is retried after conflicts before it aborts with ``lock_conflict``."""
CONNECTIONS: Final = 4


class EtcdClient(EngineClient):
    """Sends every request to the leader, which saves a hop inside etcd."""

    failures = (grpc.aio.AioRpcError,)

    def __init__(self, bank: EtcdBank) -> None:
        super().__init__(bank.topology)
        self._bank = bank
        self._connections: list[EtcdApi] = []
        self._round_robin: itertools.cycle[EtcdApi] = itertools.cycle(())

    async def start(self, clusters: Iterable[ClusterId] | None = None) -> None:
        leader_port = self._bank.ports[0]
        self._connections = [EtcdApi(leader_port) for _ in range(CONNECTIONS)]
        self._round_robin = itertools.cycle(self._connections)

    async def disconnect(self) -> None:
        await asyncio.gather(*(connection.aclose() for connection in self._connections))

    async def transfer(self, legs: tuple[int, ...], versions: dict[int, int]) -> str | None:
        deadline_s = time.monotonic() + DEADLINE_S
        # ``legs`` is (account, delta, account, delta, …). An account that is only in ``versions`` must be
        # read too, so it gets a delta of 0.
        delta_by_account = {**dict.fromkeys(versions, 0), **dict(zip(legs[::2], legs[1::2], strict=True))}
        connection = next(self._round_robin)
        read_requests = _read_requests(delta_by_account)
        txn_response = await connection.txn(TxnRequest(success=read_requests))
        while True:
            # Each read returns a list with the account's key-value pair, or an empty list if there is none.
            kv_lists = [response.response_range.kvs for response in txn_response.responses]
            if not all(kv_lists):
                return "unknown_account"
            kv_by_account = {account: kvs[0] for account, kvs in zip(delta_by_account, kv_lists, strict=True)}
            if any(
                _account_version(kv_by_account[account]) != version for account, version in versions.items()
            ):
                return CONDITION_FAILED
            new_balances = {
                account: int(kv_by_account[account].value) + delta
                for account, delta in delta_by_account.items()
            }
            if min(new_balances.values()) < 0:
                return "insufficient_funds"
            # Write the new balances if no key has been modified. Otherwise read the accounts again.
            txn_response = await connection.txn(
                TxnRequest(
                    compare=[
                        Compare(target=TARGET_MOD_REVISION, key=kv.key, mod_revision=kv.mod_revision)
                        for kv in kv_by_account.values()
                    ],
                    success=[
                        RequestOp(
                            request_put=PutRequest(key=kv_by_account[account].key, value=b"%d" % balance)
                        )
                        for account, balance in new_balances.items()
                        if delta_by_account[account]
                    ],
                    failure=read_requests,
                )
            )
            if txn_response.succeeded:
                return None
            if time.monotonic() > deadline_s:
                return "lock_conflict"

    async def look(self, accounts: tuple[int, ...]) -> dict[int, tuple[int, int]]:
        txn_response = await next(self._round_robin).txn(TxnRequest(success=_read_requests(accounts)))
        return {
            account: (_account_version(kv), int(kv.value))
            for account, response in zip(accounts, txn_response.responses, strict=True)
            for kv in response.response_range.kvs  # empty if there is no such account
        }

    def named(self, failure: Exception) -> str:
        assert isinstance(failure, grpc.aio.AioRpcError)
        return str(failure.code().name).lower()


def _account_version(kv: Any) -> int:
    """The number of changes to an account, not counting the put that created its key."""
    return int(kv.version) - 1


def _read_requests(accounts: Iterable[int]) -> list[RequestOp]:
    return [RequestOp(request_range=RangeRequest(key=key_of(account))) for account in accounts]

"""The etcd client that the load generator uses.

A transfer is an optimistic transaction. It reads its accounts, then writes the new balances on the condition
that no account has changed since. If one has changed, etcd returns the current values and the client retries
with them.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Iterable
from typing import Any, Final

import grpc

from consensus.benchmark.engines.client import EngineClient
from consensus.benchmark.engines.etcd import EtcdBank, key_of
from consensus.benchmark.engines.etcd_api import (
    MOD,
    Compare,
    EtcdApi,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from consensus.benchmark.steps import CHANGED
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
        self._connections = [EtcdApi(self._bank.ports[0]) for _ in range(CONNECTIONS)]
        self._round_robin = itertools.cycle(self._connections)

    async def disconnect(self) -> None:
        await asyncio.gather(*(connection.close() for connection in self._connections))

    async def transfer(self, legs: tuple[int, ...], versions: dict[int, int]) -> str | None:
        deadline = time.monotonic() + DEADLINE_S
        # legs alternates account and delta. An account that only has a condition gets a delta of 0.
        deltas = {**dict.fromkeys(versions, 0), **dict(zip(legs[::2], legs[1::2], strict=True))}
        connection = next(self._round_robin)
        reads = _read_requests(deltas)
        answer = await connection.txn(TxnRequest(success=reads))
        while True:
            kv_lists = [response.response_range.kvs for response in answer.responses]
            if not all(kv_lists):
                return "unknown_account"
            current = {account: kvs[0] for account, kvs in zip(deltas, kv_lists, strict=True)}
            if any(_version(current[account]) != version for account, version in versions.items()):
                return CHANGED
            new_balances = {account: int(current[account].value) + delta for account, delta in deltas.items()}
            if min(new_balances.values()) < 0:
                return "insufficient_funds"
            answer = await connection.txn(
                TxnRequest(
                    compare=[
                        Compare(target=MOD, key=kv.key, mod_revision=kv.mod_revision)
                        for kv in current.values()
                    ],
                    success=[
                        RequestOp(request_put=PutRequest(key=current[account].key, value=b"%d" % balance))
                        for account, balance in new_balances.items()
                        if deltas[account]
                    ],
                    failure=reads,
                )
            )
            if answer.succeeded:
                return None
            if time.monotonic() > deadline:
                return "lock_conflict"

    async def look(self, accounts: tuple[int, ...]) -> dict[int, tuple[int, int]]:
        answer = await next(self._round_robin).txn(TxnRequest(success=_read_requests(accounts)))
        kvs = [response.response_range.kvs[0] for response in answer.responses]
        return {account: (_version(kv), int(kv.value)) for account, kv in zip(accounts, kvs, strict=True)}

    def named(self, failure: Exception) -> str:
        assert isinstance(failure, grpc.aio.AioRpcError)
        return str(failure.code().name).lower()


def _version(kv: Any) -> int:
    """The number of changes to an account, not counting the put that created its key."""
    return int(kv.version) - 1


def _read_requests(accounts: Iterable[int]) -> list[RequestOp]:
    return [RequestOp(request_range=RangeRequest(key=key_of(account))) for account in accounts]

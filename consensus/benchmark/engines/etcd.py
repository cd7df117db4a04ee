"""Runs etcd as a bank: a cluster of three members that stores each account under one key.

etcd has no shards, so it has no cross-shard transfers. The value of a key is the balance in decimal, and
etcd's version counter for the key serves as the account's version. All settings are etcd's defaults, so every
member fsyncs its log.
"""

import asyncio
import hashlib
import os
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from itertools import batched
from pathlib import Path
from typing import Any, Final, NamedTuple

from consensus.benchmark.engines.client import settled_states
from consensus.supervisor.temporary_bank import temporary_folder

# Without this setting, gRPC prints a warning for each subprocess that is started. gRPC reads it on import.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "false"

import grpc

from consensus.benchmark.engines.etcd_api import (
    EtcdApi,
    PutRequest,
    RangeRequest,
    RequestOp,
    StatusRequest,
    TxnRequest,
)
from consensus.benchmark.engines.missing import etcd_path
from consensus.protocol.topology import Topology
from consensus.supervisor.ports import free_ports

MEMBERS: Final = 3
START_TIMEOUT_S: Final = 60.0
STOP_TIMEOUT_S: Final = 10.0
SETTLE_S: Final = 20.0
POLL_S: Final = 0.1
OPERATIONS_MAX: Final = 128
"""etcd's default limit on the number of operations in one transaction."""
KEYS_PER_PAGE: Final = 10_000
PREFIX: Final = b"a"
KEY_RANGE_END: Final = b"b"


class EtcdBank(NamedTuple):
    """A running etcd cluster. ``ports`` lists the members' client ports, starting with the leader's."""

    topology: Topology
    ports: list[int]
    version: str


def key_of(account: int) -> bytes:
    return PREFIX + b"%d" % account


@asynccontextmanager
async def etcd_bank(topology: Topology) -> AsyncIterator[EtcdBank]:
    program = etcd_path()
    ports = free_ports(2 * MEMBERS)
    client_ports, peer_ports = ports[:MEMBERS], ports[MEMBERS:]
    processes: list[asyncio.subprocess.Process] = []
    with temporary_folder("paxos-bank-etcd-") as folder:
        try:
            for member, port in enumerate(client_ports):
                processes += [await _start_member(program, folder, member, port, peer_ports)]
            version, leader_port = await _wait_for_leader(client_ports, processes, folder)
            leader_first = sorted(client_ports, key=lambda port: port != leader_port)
            bank = EtcdBank(topology, leader_first, version)
            await _create_accounts(bank)
            yield bank
        finally:
            for process in processes:
                if process.returncode is None:
                    process.terminate()
            for process in processes:
                try:
                    await asyncio.wait_for(process.wait(), STOP_TIMEOUT_S)
                except TimeoutError:
                    process.kill()


def _member_name(member: int) -> str:
    return f"m{member + 1}"


async def _start_member(
    program: str, folder: Path, member: int, client_port: int, peer_ports: list[int]
) -> asyncio.subprocess.Process:
    client_url, peer_url = f"http://127.0.0.1:{client_port}", f"http://127.0.0.1:{peer_ports[member]}"
    initial_cluster = ",".join(
        f"{_member_name(peer)}=http://127.0.0.1:{peer_port}" for peer, peer_port in enumerate(peer_ports)
    )
    options = {
        "name": _member_name(member),
        "data-dir": str(folder / _member_name(member)),
        "listen-client-urls": client_url,
        "advertise-client-urls": client_url,
        "listen-peer-urls": peer_url,
        "initial-advertise-peer-urls": peer_url,
        "initial-cluster": initial_cluster,
        "log-level": "error",
    }
    with (folder / f"{_member_name(member)}.log").open("wb") as log:
        return await asyncio.create_subprocess_exec(
            program,
            *(f"--{name}={value}" for name, value in options.items()),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=folder,
        )


async def _wait_for_leader(
    ports: list[int], processes: list[asyncio.subprocess.Process], folder: Path
) -> tuple[str, int]:
    """Wait until all members agree on a leader; returns etcd's version and the leader's client port."""
    api_by_port = {port: EtcdApi(port) for port in ports}
    try:
        async with asyncio.timeout(START_TIMEOUT_S):
            while True:
                for member, process in enumerate(processes):
                    if process.returncode is not None:
                        log_path = folder / f"{_member_name(member)}.log"
                        log_tail = log_path.read_text("utf-8", "replace")[-500:]
                        raise RuntimeError(f"etcd ended with status {process.returncode}: {log_tail}")
                try:
                    statuses = {port: await api.status(StatusRequest()) for port, api in api_by_port.items()}
                except grpc.aio.AioRpcError as error:
                    if error.code() is not grpc.StatusCode.UNAVAILABLE:
                        raise
                else:
                    leader_ids = {status.leader for status in statuses.values()}
                    if len(leader_ids) == 1 and 0 not in leader_ids:  # 0: a member knows no leader
                        (leader_port,) = (
                            port for port, status in statuses.items() if status.header.member_id in leader_ids
                        )
                        return statuses[leader_port].version, leader_port
                await asyncio.sleep(POLL_S)
    finally:
        await asyncio.gather(*(api.aclose() for api in api_by_port.values()))


async def _create_accounts(bank: EtcdBank) -> None:
    balance = b"%d" % bank.topology.initial_balance
    async with aclosing(EtcdApi(bank.ports[0])) as api:
        for accounts in batched(range(1, bank.topology.accounts + 1), OPERATIONS_MAX):
            puts = [RequestOp(request_put=PutRequest(key=key_of(each), value=balance)) for each in accounts]
            await api.txn(TxnRequest(success=puts))


async def audit(bank: EtcdBank) -> dict[str, Any]:
    """Check that money is conserved and that etcd's members agree.

    The result has the form of :func:`consensus.supervisor.audit.audit`.
    """
    states = await settled_states(_total_and_digest, bank.ports, SETTLE_S, POLL_S)
    total, _digest = states[0]
    expected_total = bank.topology.accounts * bank.topology.initial_balance
    members_agree = len(set(states)) == 1
    return {
        "conserved": total == expected_total,
        "replicas_agree": members_agree,
        "audit": {
            "total": total,
            "expected_total": expected_total,
            "clusters": [{"cluster": 1, "agree": members_agree, "total": total}],
        },
    }


async def _total_and_digest(port: int) -> tuple[int, str]:
    total, digest, start_key = 0, hashlib.blake2b(), PREFIX
    async with aclosing(EtcdApi(port)) as api:
        while True:
            page = await api.range(
                RangeRequest(key=start_key, range_end=KEY_RANGE_END, limit=KEYS_PER_PAGE, serializable=True)
            )
            for kv in page.kvs:
                total += int(kv.value)
                digest.update(b"%s:%s:%d," % (kv.key, kv.value, kv.version))
            if not page.more:
                return total, digest.hexdigest()
            start_key = page.kvs[-1].key + b"\0"  # the smallest key after the last one read

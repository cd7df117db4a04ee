"""The group of ``make bench-peers`` that compares keyed REST transfers with etcd's JSON gateway.

etcd gets one transaction in each call: if a key is new, it writes that key and two accounts. It reads no
balance, which favours it.
"""

import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

import msgspec

from consensus.benchmark.http import Connection, HttpError, Site
from consensus.cli.bench.harness import Figure, Group, standard_topology
from consensus.cli.bench.rest_load import SINGLE_PATH, TransferGenerator, run_on_connections
from consensus.redistribution.plans import compile_first
from consensus.supervisor.served_bank import served_bank
from consensus.supervisor.temporary_bank import to_stderr

WARMUP_S: Final = 1.0
TARGETS: Final = {1: 0.27, 50: 0.53}
"""The bank's least rate over etcd's, by the number of connections."""

type Encode = Callable[[dict[str, int], str], bytes]
"""Makes the body for a transfer and its key."""


def group(clients: int, duration_s: float) -> Group:
    async def rates(site: Site, path: str, encode: Encode, success: bytes) -> dict[int, float]:
        await _rate(site, path, encode, success, clients, WARMUP_S)
        return {count: await _rate(site, path, encode, success, count, duration_s) for count in (1, clients)}

    async def of_bank(round_number: int) -> dict[int, float]:
        await compile_first(to_stderr)  # or the site would do it during the load
        async with served_bank(standard_topology()) as bank:
            return await rates(Site.from_url(bank.url), SINGLE_PATH, _bank_body, b'"committed"')

    async def of_etcd(round_number: int) -> dict[int, float]:
        from consensus.benchmark.engines.etcd import etcd_bank  # its client may not be installed

        async with etcd_bank(standard_topology()) as etcd:
            leader = Site("127.0.0.1", etcd.ports[0], token="")
            return await rates(leader, "/v3/kv/txn", _etcd_body, b'"succeeded":true')

    return Group("keyed transfers over HTTP, 20 % across", {"bank": of_bank, "etcd": of_etcd}, _figures)


def _bank_body(transfer: dict[str, int], key: str) -> bytes:
    return msgspec.json.encode(transfer)


def _etcd_body(transfer: dict[str, int], key: str) -> bytes:
    keys = [key.encode(), b"%d" % transfer["sender"], b"%d" % transfer["receiver"]]
    is_new = {"key": keys[0], "target": "CREATE", "createRevision": 0}
    puts = [{"requestPut": {"key": each, "value": b"1"}} for each in keys]
    return msgspec.json.encode({"compare": [is_new], "success": puts})  # bytes become Base64


async def _rate(site: Site, path: str, encode: Encode, success: bytes, count: int, seconds: float) -> float:
    transfers, succeeded, start_s = TransferGenerator(standard_topology(), seed=1), 0, 0.0

    async def send(connection: Connection) -> None:
        nonlocal succeeded, start_s
        start_s = start_s or time.monotonic()
        while time.monotonic() < start_s + seconds:
            key = secrets.token_hex(16)
            _, answer = await connection.post(path, encode(transfers.next(), key), key)
            succeeded += success in answer

    await run_on_connections(site, count, send)
    if not succeeded:
        raise HttpError(f"no call of {path} has succeeded")
    return succeeded / (time.monotonic() - start_s)


def _figures(results: Mapping[str, Any]) -> Iterator[Figure]:
    for count, rate in results["bank"].items():
        details = {"bank per second": rate, "etcd per second": results["etcd"][count]}
        name = f"{count} at once, over etcd"
        yield Figure(
            name, rate / results["etcd"][count], TARGETS.get(count), is_minimum=True, details=details
        )

"""Finds out how many accounts the bank has. Internal; docs/protocol/openings.md has the rules.

The client asks every cluster for a linearizable read of an impossibly high id. Each cluster refuses, and
includes its births, which prove that the ids in them exist. But only the refusal ``unknown_account`` proves
that no further account has been opened.
"""

from collections.abc import Callable
from typing import Final, Protocol

from consensus.client import checks
from consensus.client.delivery.reads import PendingRead, Reads
from consensus.client.delivery.routing import Directory
from consensus.client.results import UNKNOWN_ACCOUNT, ReadValues
from consensus.protocol.messages.client import ReadItem
from consensus.protocol.topology import Topology
from consensus.protocol.types import ACCOUNTS_MAX, AccountId

_NO_ANSWER: Final = ReadValues(
    "refused", "unavailable", 0, 0, {}, 0, 0.0, "no cluster has said which accounts exist"
)


class Host(Protocol):
    topology: Topology
    directory: Directory
    reads: Reads

    def now(self) -> float: ...

    def wake_waiters(self) -> None: ...

    async def wait_until(self, is_done: Callable[[], bool], timeout_s: float) -> bool: ...


async def count_accounts(host: Host, at_least: AccountId, timeout_s: float) -> AccountId:
    """Ask the clusters how many accounts the bank has.

    Returns early, with a count that may be too low, once ``at_least`` accounts are known to exist. Raises
    ReadError or SecretError.
    """
    now, failures = host.now(), list[ReadValues]()

    def on_done(values: ReadValues) -> None:
        failures.append(values)
        host.wake_waiters()

    def is_proved() -> bool:
        is_whole = any(each.reason == UNKNOWN_ACCOUNT for each in failures)
        return is_whole or host.directory.last_account >= at_least

    items = {
        each.id: ReadItem(host.reads.new_request_id(), (ACCOUNTS_MAX + 1,)) for each in host.topology.clusters
    }
    try:
        for cluster, item in items.items():
            host.reads.submit(PendingRead(item, cluster, on_done, now, now + timeout_s))
        await host.wait_until(lambda: is_proved() or len(failures) == len(items), max(0.0, timeout_s))
    finally:
        for item in items.values():
            host.reads.cancel(item.request)
    if not is_proved():
        raise checks.read_error(failures[-1] if failures else _NO_ANSWER)
    return host.directory.last_account

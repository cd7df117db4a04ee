"""A node's clock must count the time for which its machine was suspended. The monotonic clock does not."""

import time

import pytest

from consensus.client.bank import BankClient
from consensus.core.step_io import ReplyTo, Wake
from consensus.node import clock
from consensus.protocol.messages.client import ReadReplies
from tests.node.cluster import SECRET, Bank

HOUR_US = 3_600_000_000


@pytest.fixture
def suspend(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate a suspension of one hour: ``CLOCK_BOOTTIME`` advances, and the other clocks do not."""
    original_gettime = time.clock_gettime_ns

    def gettime_after_suspend(clock_id: int) -> int:
        return original_gettime(clock_id) + (HOUR_US * 1_000 if clock_id == time.CLOCK_BOOTTIME else 0)

    monkeypatch.setattr(time, "clock_gettime_ns", gettime_after_suspend)


async def test_lease_expires_while_the_machine_is_suspended(
    bank: Bank, request: pytest.FixtureRequest
) -> None:
    """Two clock readings must include the suspension, because leases and staleness bounds depend on them.

    The node takes one reading just before it sends a reply, and passes the other to the replica at each step.
    """
    leader = await bank.leader()
    node = bank.nodes[leader].node
    async with BankClient(bank.topology, SECRET) as client:
        assert await client.ready()
        (connection,) = node._clients
        before_us = node.replica.ctx.now_us
        lease_until_us = clock.read_us() + 60_000_000
        sent_before = node._clients[connection].sent
        request.getfixturevalue("suspend")
        node.reply([ReplyTo(connection, ReadReplies([], 0), lease_until_us)], clock.read_us())
        node._clients[connection].flush()
        assert node._clients[connection].sent == sent_before, "no reply is sent after the lease has expired"
        node.engine.step(Wake())
        assert node.replica.ctx.now_us >= before_us + HOUR_US


def test_monotonic_clock_is_used_if_boottime_is_unavailable(monkeypatch: pytest.MonkeyPatch) -> None:
    def reject_clock(clock_id: int) -> int:
        raise OSError(22, "Invalid argument")

    assert clock._choose_clock() == getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    monkeypatch.setattr(time, "clock_gettime_ns", reject_clock)
    assert clock._choose_clock() == time.CLOCK_MONOTONIC

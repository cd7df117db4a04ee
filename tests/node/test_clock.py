"""A machine that was suspended: its monotonic clock stood still, and its node must not believe that."""

from __future__ import annotations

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
    """An hour passed for the clock that counts it, and none for the others."""
    read = time.clock_gettime_ns

    def later(which: int) -> int:
        return read(which) + (HOUR_US * 1_000 if which == time.CLOCK_BOOTTIME else 0)

    monkeypatch.setattr(time, "clock_gettime_ns", later)


async def test_a_node_that_wakes_takes_no_promise_for_valid(
    bank: Bank, request: pytest.FixtureRequest
) -> None:
    """Leases and ages of answers count by what the replica is given, and by what is read before a reply."""
    leader = await bank.leader()
    node = bank.nodes[leader].node
    async with BankClient(bank.topology, SECRET) as client:
        assert await client.ready()
        (connection,) = node._clients
        before_us = node.replica.ctx.now_us
        lease_until_us = clock.read_us() + 60_000_000
        sent = node._clients[connection].sent
        request.getfixturevalue("suspend")
        node.reply([ReplyTo(connection, ReadReplies([], 0), lease_until_us)], clock.read_us())
        node._clients[connection].flush()
        assert node._clients[connection].sent == sent, "an answer that a lease no longer covers is not sent"
        node._engine.step(Wake())
        assert node.replica.ctx.now_us >= before_us + HOUR_US


def test_a_sandbox_without_that_clock_has_the_other(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(which: int) -> int:
        raise OSError(22, "Invalid argument")

    assert clock._choose_clock() == getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    monkeypatch.setattr(time, "clock_gettime_ns", refuse)
    assert clock._choose_clock() == time.CLOCK_MONOTONIC

"""Measures how long a cluster is unavailable, from the intervals between the commits of a probe.

A *probe* is a client that sends money back and forth between two accounts that no other client uses.
"""

from __future__ import annotations

import asyncio
import time
from typing import NamedTuple

from consensus.client.results import COMMITTED
from consensus.protocol.types import AccountId, ClusterId
from consensus.verification.nemesis.recorder import Recorder

PAUSE_S = 0.01
"""The pause between two transfers of a probe."""


class Gap(NamedTuple):
    """The interval between two successive commits of a probe, on the monotonic clock."""

    begin_s: float
    end_s: float

    @property
    def ms(self) -> float:
        return 1_000 * (self.end_s - self.begin_s)


class Probe:
    """Sends transfers to one cluster continuously.

    ``gaps`` collects the intervals between the probe's commits. ``last_commit_s`` is the monotonic time of
    the latest commit.
    """

    def __init__(self, cluster: ClusterId, recorder: Recorder, accounts: tuple[AccountId, AccountId]) -> None:
        self.cluster = cluster
        self.gaps: list[Gap] = []
        self.last_commit_s = 0.0
        self._recorder = recorder
        self._accounts = accounts

    async def run(self, stop: asyncio.Event) -> None:
        """Send transfers until ``stop`` is set. The time after the last commit counts as a gap too."""
        self.last_commit_s = time.monotonic()
        sender, receiver = self._accounts
        while not stop.is_set():
            result = await self._recorder.transfer(sender, receiver, amount=1)
            sender, receiver = receiver, sender
            if result.outcome == COMMITTED:
                self._record_gap()
            await asyncio.sleep(PAUSE_S)
        self._record_gap()

    def _record_gap(self) -> None:
        now_s = time.monotonic()
        self.gaps.append(Gap(self.last_commit_s, now_s))
        self.last_commit_s = now_s

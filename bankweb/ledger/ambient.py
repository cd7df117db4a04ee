"""Ambient traffic: background transfers that the site sends, so that its pages always show activity.

The transfers use a few accounts near the end of each cluster's range. The richer of two accounts pays, so no
account runs empty. Their ids start with ``types.AMBIENT_PREFIX``. The traffic pauses during experiments (such
as benchmarks) and while there is a lot of other traffic. It skips clusters that do not answer.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections import deque
from functools import cache
from typing import Any, Final, NamedTuple

from django.conf import settings
from django.db import Error as DatabaseError

from bankweb.ledger import switches
from bankweb.ledger.gateway import gateway
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import experiments
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from bankweb.store import StoreError
from bankweb.tasks import finish, start
from consensus.client.results import COMMITTED, REFUSED, UNKNOWN, TxResult
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, ClusterId, NodeId

_log = logging.getLogger(__name__)

RATE_TPS: Final = 10.0
ACCOUNTS_PER_CLUSTER: Final = 20
"""The number of accounts that take part in each cluster; fewer in a small cluster."""
UNUSED_AT_END: Final = 30
"""The number of accounts at the end of a cluster's range that are never used.

Users tend to try the first and the last accounts of a range, so ambient traffic stays away from both ends.
"""
CROSS_SHARE: Final = 0.25
"""The fraction of transfers that cross clusters."""
AMOUNT_MAX: Final = 3
IN_FLIGHT_MAX: Final = 20
BACKOFF_S: Final = 5.0
"""How long a cluster that did not answer is skipped."""
OTHER_TRAFFIC_MAX_TPS: Final = 100.0
"""Ambient traffic pauses while other traffic exceeds this rate."""
RATE_WINDOW_S: Final = 3.0
"""The time over which other traffic is counted."""
SWITCH_NAME: Final = "ambient"
SWITCH_POLL_S: Final = 1.0
"""Polling interval after the database has failed to confirm a change of the switch."""

OFF, ON, SILENT, YIELDING, WAITING = "off", "on", "silent", "yielding", "waiting"
MODES: Final = (OFF, ON, SILENT, YIELDING, WAITING)
"""Three modes mean "switched on, but paused".

``silent``: an experiment is running. ``yielding``: there is a lot of other traffic. ``waiting``: no cluster
answers.
"""


class Range(NamedTuple):
    """The accounts of one cluster that take part."""

    cluster: ClusterId
    first: AccountId
    last: AccountId


def ranges() -> list[Range]:
    """The accounts that take part."""
    return [_range(cluster) for cluster in topology().clusters]


def _range(cluster: Cluster) -> Range:
    third = (cluster.last_account - cluster.first_account + 1) // 3
    count = min(ACCOUNTS_PER_CLUSTER, max(2, third))
    last = cluster.last_account - min(UNUSED_AT_END, third)
    first = max(cluster.first_account, last - count + 1)
    return Range(cluster.id, first, last)


class Rate:
    """Counts the events of the last few seconds."""

    def __init__(self) -> None:
        self._counts: deque[tuple[float, int]] = deque(maxlen=4_096)
        """Pairs of a time and the number of events added at that time, oldest first."""

    def add(self, count: int) -> None:
        if count:
            self._counts.append((time.monotonic(), count))

    def total(self) -> int:
        since = time.monotonic() - RATE_WINDOW_S
        while self._counts and self._counts[0][0] < since:
            self._counts.popleft()
        return sum(count for _, count in self._counts)


class Ambient:
    """Sends the ambient traffic of this process.

    It is also a :class:`bankweb.orchestration.node_connections.Listener`, so that it can count other traffic
    in the nodes' reports.
    """

    def __init__(self, seed: int = 0) -> None:
        self.switched_on = False
        self.mode, self.why = OFF, ""
        self.sent = self.committed = 0
        self._rng = random.Random(seed)
        self._balances: dict[AccountId, int] = {}
        """The last balance that the bank returned for each account."""
        self._skipped_until: dict[ClusterId, float] = {}
        self._all_traffic, self._own_traffic = Rate(), Rate()
        self._in_flight: set[asyncio.Task[None]] = set()
        self._task: asyncio.Task[None] | None = None

    # --- the switch --------------------------------------------------------------------

    async def begin(self) -> None:
        """Set the switch at startup.

        If the setting ``BANK_AMBIENT`` is ``on`` or ``off``, it decides. Otherwise the value in the database
        applies. If there is none, the traffic is on only if the setting is ``fresh``.
        """
        setting = settings.BANK_AMBIENT
        stored = None if setting in ("on", "off") else await switches.read(SWITCH_NAME)
        self._set_switch(setting in ("on", "fresh") if stored is None else stored)

    async def switch(self, *, on: bool, actor: str) -> None:
        """Turn it on or off; the setting survives a restart of the site.

        Raises:
            StoreError: the change could not be stored and has no effect.
        """
        await finish(self._switch(on, actor))

    async def _switch(self, on: bool, actor: str) -> None:
        try:
            await switches.write(SWITCH_NAME, on=on, actor=actor)
        except StoreError:
            # The connection may have broken after the commit; the stored value is authoritative.
            polling = start(self._apply_if_stored(on))
            self._in_flight.add(polling)
            polling.add_done_callback(self._in_flight.discard)
            await asyncio.wait((polling,), timeout=SWITCH_POLL_S)
            if self.switched_on is not on:
                raise
        else:
            self._set_switch(on)

    async def _apply_if_stored(self, on: bool) -> None:
        """Wait until the database can be read, then apply ``on`` if that is the stored value."""
        while True:
            try:
                stored = await switches.read(SWITCH_NAME)
            except DatabaseError:
                await asyncio.sleep(SWITCH_POLL_S)
            else:
                if stored is on:
                    self._set_switch(on)
                return

    def _set_switch(self, on: bool) -> None:
        self.switched_on = on
        if not on:
            self._stop()
            self._announce_mode(OFF)
        elif self._task is None or self._task.done():
            self._task = asyncio.ensure_future(self._run())

    def _stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def close(self) -> None:
        """Stop, without waiting for transfers in flight."""
        self._stop()
        tasks = [*self._in_flight, *([self._task] if self._task is not None else [])]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def row(self) -> dict[str, Any]:
        """The current status, for REST and pages."""
        return {
            "on": self.switched_on,
            "mode": self.mode,
            "why": self.why,
            "rate_tps": RATE_TPS,
            "accounts": [[accounts.first, accounts.last] for accounts in ranges()],
            "sent": self.sent,
            "committed": self.committed,
        }

    # --- sending -----------------------------------------------------------------------

    async def _run(self) -> None:
        due = time.monotonic()
        while True:
            # Missed transfers are not made up for.
            due = max(due + self._rng.uniform(0.5, 1.5) / RATE_TPS, time.monotonic())
            await asyncio.sleep(due - time.monotonic())
            self._announce_mode(*self._current_mode())
            if self.mode == ON and len(self._in_flight) < IN_FLIGHT_MAX:
                task = asyncio.ensure_future(self._transfer(*self._pick_accounts()))
                self._in_flight.add(task)
                task.add_done_callback(self._in_flight.discard)

    def _current_mode(self) -> tuple[str, str]:
        """Whether to send now, and the reason if not."""
        holders = experiments().holders
        if holders:
            return SILENT, ", ".join(holder.title for holder in holders)
        if self.others_tps() > OTHER_TRAFFIC_MAX_TPS:
            return YIELDING, "there is much other traffic"
        if not self._available_ranges():
            return WAITING, "no cluster answers"
        return ON, ""

    def others_tps(self) -> float:
        """Transactions and reads per second of other traffic."""
        return (self._all_traffic.total() - self._own_traffic.total()) / RATE_WINDOW_S

    def _available_ranges(self) -> list[Range]:
        now = time.monotonic()
        return [accounts for accounts in ranges() if self._skipped_until.get(accounts.cluster, 0.0) <= now]

    def _pick_accounts(self) -> tuple[AccountId, AccountId]:
        """Payer and payee: of two accounts, the one with more money pays."""
        available, rng = self._available_ranges(), self._rng
        if len(available) > 1 and rng.random() < CROSS_SHARE:
            one, other = (rng.randint(accounts.first, accounts.last) for accounts in rng.sample(available, 2))
        else:
            home = rng.choice(available)
            one, other = rng.sample(range(home.first, home.last + 1), 2)
        balances = self._balances
        return (other, one) if balances.get(other, 0) > balances.get(one, 0) else (one, other)

    async def _transfer(self, sender: AccountId, receiver: AccountId) -> None:
        balances = self._balances
        amount = self._rng.randint(1, AMOUNT_MAX)
        amount = max(1, min(amount, balances.get(sender, amount)))
        legs = (sender, -amount, receiver, amount)
        self.sent += 1
        try:
            result = await gateway().submit_ambient(legs)
            self._own_traffic.add(1)
            if result.outcome == UNKNOWN:
                # While a transaction is unresolved, the bank must keep all later outcomes of its session. So
                # try once to resolve it.
                self._back_off(result)
                result = await gateway().resolve(result.id, legs)
        except Problem as problem:
            _log.info("ambient: %s", problem)
            self._skipped_until = {accounts.cluster: time.monotonic() + BACKOFF_S for accounts in ranges()}
            return
        if result.outcome == REFUSED:
            self._back_off(result)
        self.committed += result.outcome == COMMITTED
        for account, after in result.accounts.items():
            balances[account] = after["balance"]

    def _back_off(self, result: TxResult) -> None:
        for cluster in result.clusters:
            self._skipped_until[cluster] = time.monotonic() + BACKOFF_S

    def _announce_mode(self, mode: str, why: str = "") -> None:
        if (mode, why) != (self.mode, self.why):
            self.mode, self.why = mode, why
            event = {"k": "ambient", "n": 0, "mode": mode, "rate": RATE_TPS, "why": why}
            connections().on_event({name: value for name, value in event.items() if value != ""})

    # --- Listener ----------------------------------------------------------------------

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None:
        for event in events:
            # An "agg" event has a node's aggregated counts for one interval.
            if event.get("k") == "agg" and event.get("tx"):
                self._all_traffic.add(
                    sum(int(event["tx"].get(name, 0)) for name in ("committed", "aborted", "reads"))
                )

    def on_connect(self, node: NodeId) -> None: ...

    def on_disconnect(self, node: NodeId) -> None: ...

    def on_event(self, event: dict[str, Any]) -> None: ...


@cache
def ambient() -> Ambient:
    """The ambient traffic of this process. The first call registers it for the nodes' reports."""
    traffic = Ambient()
    connections().listeners.append(traffic)
    return traffic

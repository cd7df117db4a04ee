"""Ambient traffic: background transfers that the site sends, so that its pages always show activity.

They are zero transfers, which change and lock no account. They name a few accounts near the end of each
cluster's first range, and pair them by their present owners.

The traffic pauses during experiments (such as benchmarks) and while there is a lot of other traffic. It skips
clusters that do not answer. Unless somebody has asked for it, it also pauses while nobody visits the site.
"""

import asyncio
import logging
import random
import time
from collections import defaultdict, deque
from functools import cache
from typing import Any, Final, NamedTuple

from django.conf import settings
from django.db import Error as DatabaseError

from bankweb import store
from bankweb.identity import action_log
from bankweb.ledger import schemas
from bankweb.ledger.gateway import gateway
from bankweb.ledger.models import Switch
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import experiments
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.rest.problems import Problem
from bankweb.runs.jobs import Jobs
from bankweb.store import StoreError
from bankweb.tasks import finish
from consensus.client.results import COMMITTED, REFUSED, UNKNOWN, TxResult
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, ClusterId, NodeId

_log = logging.getLogger(__name__)

RATE_TPS: Final = 10.0
ACCOUNTS_PER_CLUSTER: Final = 20
UNUSED_AT_END: Final = 30
"""Ambient traffic avoids this many accounts at the end of each cluster's range.

Users tend to try the first and last accounts of a range. Plans recognise ambient transfers by their accounts,
and would mistake the users' transfers for them.
"""
CROSS_SHARE: Final = 0.25
"""The fraction of transfers that cross clusters."""
IN_FLIGHT_MAX: Final = 20
BACKOFF_S: Final = 5.0
OTHER_TRAFFIC_MAX_TPS: Final = 100.0
"""Ambient traffic pauses while other traffic exceeds this rate."""
RATE_WINDOW_S: Final = 3.0
AFTER_VISIT_S: Final = 60.0
"""The ambient traffic pauses this long after the site's start or the last visit, whichever is later.

It does not pause in this way if somebody has explicitly turned it on.
"""
NOBODY_LOOKS: Final = "nobody is looking"
_PACER: Final = "pacer"
SWITCH_NAME: Final = "ambient"
SWITCH_POLL_S: Final = 1.0
"""Polling interval after the database has failed to confirm a change of the switch."""

OFF: Final = "off"
ON: Final = "on"
SILENT: Final = "silent"
YIELDING: Final = "yielding"
WAITING: Final = "waiting"
"""The states of the traffic. The last three mean that it is switched on, but paused:

* ``silent``: an experiment is running.
* ``yielding``: there is a lot of other traffic.
* ``waiting``: no cluster answers, or nobody is looking.
"""


class Range(NamedTuple):
    cluster: ClusterId
    first: AccountId
    last: AccountId


def ranges() -> list[Range]:
    return [_ambient_range(cluster) for cluster in topology().first_clusters]


def _ambient_range(cluster: Cluster) -> Range:
    third_of_cluster = (cluster.last_account - cluster.first_account + 1) // 3
    # In a small cluster, the used accounts and the unused end each shrink to a third of the cluster.
    count = min(ACCOUNTS_PER_CLUSTER, max(2, third_of_cluster))
    last = cluster.last_account - min(UNUSED_AT_END, third_of_cluster)
    first = max(cluster.first_account, last - count + 1)
    return Range(cluster.id, first, last)


class Rate:
    """Counts the events of the last few seconds."""

    def __init__(self) -> None:
        self._counts: deque[tuple[float, int]] = deque(maxlen=4_096)

    def add(self, count: int) -> None:
        if count:
            self._counts.append((time.monotonic(), count))

    def total(self) -> int:
        since = time.monotonic() - RATE_WINDOW_S
        while self._counts and self._counts[0][0] < since:
            self._counts.popleft()
        return sum(count for _, count in self._counts)


class Ambient(Listener):
    """Sends the ambient traffic of this process."""

    def __init__(self) -> None:
        self.switched_on = False
        self.mode: schemas.AmbientMode = OFF
        self.why = ""
        self.sent = self.committed = 0
        self._rng = random.Random(0)
        self._skipped_until: dict[ClusterId, float] = {}
        self._all_traffic, self._own_traffic = Rate(), Rate()
        self._jobs = Jobs("ambient traffic")
        self._is_asked_for = False
        self._open_visits, self._last_visit_at = 0, time.monotonic()

    # --- the switch --------------------------------------------------------------------

    async def begin(self) -> None:
        """Turn the ambient traffic on or off when the site starts.

        If the setting ``BANK_AMBIENT`` is ``on`` or ``off``, that value applies. Otherwise the value in the
        database applies. If the database has no value, the traffic is on only if the setting is ``fresh``.
        """
        setting = settings.BANK_AMBIENT
        stored_value = None if setting in ("on", "off") else await _read_switch()
        self._set_switch(setting in ("on", "fresh") if stored_value is None else stored_value)
        self._is_asked_for = setting == "on" or stored_value is True
        self._last_visit_at = time.monotonic()

    async def switch(self, *, on: bool, actor: str) -> None:
        """Turn the traffic on or off. The choice survives a restart of the site.

        Raises:
            StoreError: the change could not be stored and has no effect.
        """
        await finish(self._store_and_set_switch(on, actor))  # completes even if the caller is cancelled

    async def _store_and_set_switch(self, on: bool, actor: str) -> None:
        try:
            await store.write(_save_switch, on, actor)
        except StoreError:
            # The write may have committed before the connection broke. So read the value back in the
            # background, and report the error only if the new value is not confirmed in time.
            polling_task = self._jobs.start(self._apply_if_stored(on))
            await asyncio.wait((polling_task,), timeout=SWITCH_POLL_S)
            if self.switched_on is not on:
                raise
        else:
            self._set_switch(on)

    async def _apply_if_stored(self, on: bool) -> None:
        """Wait until the database answers, and set the traffic's switch to ``on`` if that value is stored.

        This is for an attempt to store ``on`` that the database did not confirm, but may have carried out.
        """
        while True:
            try:
                stored_value = await _read_switch()
            except DatabaseError:
                await asyncio.sleep(SWITCH_POLL_S)
            else:
                if stored_value is on:
                    self._set_switch(on)
                return

    def _set_switch(self, on: bool) -> None:
        self.switched_on = self._is_asked_for = on
        if not on:
            self._jobs.cancel(_PACER)
            self._announce_mode(OFF)
        else:
            self._start_pacer()

    def _start_pacer(self) -> None:
        if self.why == NOBODY_LOOKS:  # at once, so that the visitor who ends this pause is not told of it
            self._announce_mode(*self._current_mode())
        if _PACER not in self._jobs:
            self._jobs.start(self._run(), key=_PACER)

    def begin_visit(self) -> None:
        self._open_visits += 1
        if self.why == NOBODY_LOOKS:
            self._start_pacer()

    def end_visit(self) -> None:
        self._open_visits -= 1
        self._last_visit_at = time.monotonic()

    async def close(self) -> None:
        await self._jobs.close()

    def row(self) -> schemas.Ambient:
        return schemas.Ambient(
            on=self.switched_on,
            mode=self.mode,
            why=self.why,
            rate_tps=RATE_TPS,
            accounts=[[accounts.first, accounts.last] for accounts in ranges()],
            sent=self.sent,
            committed=self.committed,
        )

    # --- sending -----------------------------------------------------------------------

    async def _run(self) -> None:
        next_send_at = time.monotonic()
        while self.why != NOBODY_LOOKS:  # the next visit starts it again
            # If the loop falls behind, it does not send extra transfers to catch up.
            next_send_at = max(next_send_at + self._rng.uniform(0.5, 1.5) / RATE_TPS, time.monotonic())
            await asyncio.sleep(next_send_at - time.monotonic())
            self._announce_mode(*self._current_mode())
            if self.mode == ON and len(self._jobs) <= IN_FLIGHT_MAX:
                self._jobs.start(self._transfer(*self._pick_accounts()))

    def _current_mode(self) -> tuple[schemas.AmbientMode, str]:
        running_experiments = experiments().holders
        if running_experiments:
            return SILENT, ", ".join(experiment.title for experiment in running_experiments)
        is_deserted = not self._open_visits and time.monotonic() - self._last_visit_at > AFTER_VISIT_S
        if is_deserted and not self._is_asked_for:
            return WAITING, NOBODY_LOOKS
        if self.others_tps() > OTHER_TRAFFIC_MAX_TPS:
            return YIELDING, "there is much other traffic"
        if not self._available_accounts():
            return WAITING, "no cluster answers"
        return ON, ""

    def others_tps(self) -> float:
        return (self._all_traffic.total() - self._own_traffic.total()) / RATE_WINDOW_S

    def _available_accounts(self) -> list[list[AccountId]]:
        """The accounts that ambient traffic can use now, grouped by the cluster that owns them.

        Clusters that have recently failed to answer are left out. The list is empty if fewer than two
        accounts remain, since a transfer needs two.
        """
        now, owned = time.monotonic(), defaultdict(list)
        for accounts in ranges():
            for account in range(accounts.first, accounts.last + 1):
                owned[gateway().owner_of(account) or accounts.cluster].append(account)
        available = [some for cluster, some in owned.items() if self._skipped_until.get(cluster, 0.0) <= now]
        return available if sum(map(len, available)) > 1 else []

    def _pick_accounts(self) -> list[AccountId]:
        available, rng = self._available_accounts(), self._rng
        with_partners = [accounts for accounts in available if len(accounts) > 1]
        if len(available) > 1 and (rng.random() < CROSS_SHARE or not with_partners):
            return [rng.choice(accounts) for accounts in rng.sample(available, 2)]
        return rng.sample(rng.choice(with_partners), 2)

    async def _transfer(self, sender: AccountId, receiver: AccountId) -> None:
        legs = (sender, 0, receiver, 0)
        self.sent += 1
        try:
            result = await gateway().submit_ambient(legs)
            self._own_traffic.add(1)
            if result.outcome == UNKNOWN:
                # Until the client learns this outcome, the bank must keep it. So try once to learn it.
                self._back_off(result)
                result = await gateway().resolve(result.id, legs)
                if result.final:
                    gateway().release_resolved([result.id])
        except Problem as problem:
            _log.info("ambient: %s", problem)
            self._skipped_until = dict.fromkeys(topology().cluster_by_id, time.monotonic() + BACKOFF_S)
            return
        if result.outcome == REFUSED:
            self._back_off(result)
        self.committed += result.outcome == COMMITTED

    def _back_off(self, result: TxResult) -> None:
        for cluster in result.clusters:
            self._skipped_until[cluster] = time.monotonic() + BACKOFF_S

    def _announce_mode(self, mode: schemas.AmbientMode, why: str = "") -> None:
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


@cache
def ambient() -> Ambient:
    """The ambient traffic of this process. The first call registers it for the nodes' reports."""
    traffic = Ambient()
    connections().listeners.append(traffic)
    return traffic


# --- the stored switch ----------------------------------------------------------------------------


async def _read_switch() -> bool | None:
    return await store.read(Switch.objects.filter(pk=SWITCH_NAME).values_list("on", flat=True).first)


def _save_switch(on: bool, actor: str) -> None:
    Switch(name=SWITCH_NAME, on=on).save()
    action_log.insert(actor, SWITCH_NAME, {"on": on})

"""Limits the time that a node spends on tracing.

:mod:`consensus.core.tracing` decides what is traced. This module adapts the size of its sample to the traffic
(:class:`Sampler`). It also limits the rate of the events that are traced outside the sample: those of kept
transactions (:class:`KeptLimit`), and of aborts, slow replies and the like (:class:`ClassLimits`).
"""

import math
import time
import zlib
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus.core.tracing import in_sample
from consensus.protocol.types import KEPT_PREFIX, TxId, parse_tx_id
from consensus.trace.events import SAMPLED_PER_S

SAMPLE_LEVEL: Final = 1
"""The lowest trace level at which a subscriber gets the events of the sampled transactions.

The events of kept transactions go to subscribers of every level.
"""
KEPT_EVENTS_PER_S: Final = 1_000
"""Maximum number of recorded events of kept transactions per second; further events count as dropped."""
CLASS_PER_S: Final = 20
"""How many transactions of each class are recorded per second at most, in addition to the sample."""
TIMEOUT_REASONS: Final = frozenset(("lock_timeout", "coordinator_timeout", "participant_unavailable"))
_LIGHT_PER_S: Final = 2 * SAMPLED_PER_S
"""The rate of transactions per second up to which all are traced. Above it, only a sample is."""
_KEPT_PREFIX_HEX: Final = KEPT_PREFIX.hex()
_CRC32_VALUE_COUNT: Final = 1 << 32


def is_kept(tx: str) -> bool:
    return tx.startswith(_KEPT_PREFIX_HEX)


def level_of(tx: str) -> int:
    """The trace level that a subscriber needs to get the events of ``tx``: 0 for a kept transaction."""
    return 0 if is_kept(tx) else SAMPLE_LEVEL


def kept_ids_in(message: Any) -> list[str]:
    """The ids of the kept transactions in a message between clusters."""
    return [str(TxId(row.session, row.number)) for row in message.rows if row.session.startswith(KEPT_PREFIX)]


class KeptLimit:
    """Limits the events of kept transactions to about :data:`KEPT_EVENTS_PER_S`.

    Above the limit, only a fraction of the transactions is recorded, but each with all of its events. The
    fraction depends on the traffic of the last second. Transactions are selected by a hash of their ids, so
    that all nodes record the same ones.
    """

    def __init__(self) -> None:
        self._hash_threshold = _CRC32_VALUE_COUNT
        self._events_this_second = 0
        self._current_second = 0

    def admits(self, tx: str) -> bool:
        second = time.monotonic_ns() // 1_000_000_000
        if second != self._current_second:
            events_per_s = self._events_this_second / max(1, second - self._current_second)
            fraction = min(1.0, KEPT_EVENTS_PER_S / events_per_s) if events_per_s else 1.0
            self._hash_threshold = int(_CRC32_VALUE_COUNT * fraction)
            self._events_this_second = 0
            self._current_second = second
        self._events_this_second += 1
        return zlib.crc32(tx.encode()) < self._hash_threshold


class ClassLimits:
    """Limits the transactions recorded in addition to the sample, by class.

    The classes are aborts, timeouts, slow replies, and transactions affected by a migration.
    """

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._current_second = 0

    def admits(self, name: str) -> bool:
        second = time.monotonic_ns() // 1_000_000_000
        if second != self._current_second:
            self._counts.clear()
            self._current_second = second
        self._counts[name] += 1
        return self._counts[name] <= CLASS_PER_S


def class_of(fields: Mapping[str, Any]) -> str:
    """The class (see :class:`ClassLimits`) of a transaction's trace event, or "" if it has none."""
    if fields.get("outcome") != "aborted":
        return ""
    return "timeout" if fields.get("why") in TIMEOUT_REASONS else "abort"


class Sampler:
    """Under load, samples about ``per_s`` transactions per second, within a factor of 1.5.

    It records one transaction in N, selected by a hash of the id. N is the attribute ``every``, and depends
    on the number of transactions applied in the last second. It is 0 if none is sampled.

    All nodes of a cluster apply the same transactions, so they compute the same N and select the same
    transactions. N is rounded to a power of two, so that the nodes agree even though they measure slightly
    different intervals.

    When traffic rises suddenly, N is raised before the second is over: it doubles whenever the number of
    transactions in the current second doubles.

    Args:
        applied: returns the number of transaction outcomes applied so far.
        on_change: called with the new value of ``every`` when it changes
            (see :func:`~consensus.core.tracing.in_sample`).
    """

    def __init__(self, applied: Callable[[], int], on_change: Callable[[int], None]) -> None:
        self._read_applied_count = applied
        self._on_change = on_change
        self.every = 1
        self.per_s = SAMPLED_PER_S
        self._outcomes_per_s = 0.0
        self._applied_at_second_start = 0
        self._current_second = 0

    def adapt_to_traffic(self) -> None:
        """Adapt ``every`` to the traffic. Called before events are recorded."""
        applied_count = self._read_applied_count()
        second = time.monotonic_ns() // 1_000_000_000
        if second != self._current_second:
            elapsed_s = max(1, second - self._current_second)
            self._outcomes_per_s = (applied_count - self._applied_at_second_start) / elapsed_s
            self._applied_at_second_start, self._current_second = applied_count, second
        every = self._every_after(applied_count - self._applied_at_second_start)
        if every != self.every:
            self.every = every
            self._on_change(every)

    def _every_after(self, outcomes_this_second: int) -> int:
        if max(self._outcomes_per_s, outcomes_this_second) <= _LIGHT_PER_S:
            return 1
        if not self.per_s:
            return 0
        every = 1
        if self._outcomes_per_s > _LIGHT_PER_S:
            every = 2 ** round(math.log2(self._outcomes_per_s / self.per_s))
        while outcomes_this_second > 2 * self.per_s * every:
            every *= 2
        return every

    @property
    def is_thin(self) -> bool:
        """Whether the node is under load, and was asked to trace fewer transactions than by default."""
        return self.every != 1 and self.per_s < SAMPLED_PER_S

    def includes(self, tx: str) -> bool:
        return self.every > 0 and in_sample(*parse_tx_id(tx), self.every)

    def includes_all(self) -> bool:
        return self.every == 1

"""Selects the transactions that a node traces.

A transaction is *kept* if its session id starts with ``KEPT_PREFIX``; kept transactions are always traced. Of
the other transactions, the node traces a sample. It also traces a limited number in each *class* of special
interest, such as aborts and slow replies.
"""

from __future__ import annotations

import math
import time
import zlib
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus.core.paxos.context import in_sample
from consensus.protocol.types import KEPT_PREFIX, TxId, parse_tx_id

SAMPLED_PER_S: Final = 20
"""Target number of sampled transactions per second; with fewer transactions, all are recorded."""
KEPT_EVENTS_PER_S: Final = 1_000
"""Maximum number of recorded events of kept transactions per second; the others count as dropped."""
CLASS_PER_S: Final = 20
"""Maximum number of transactions per second and class that are recorded in addition to the sample."""
TIMEOUT_REASONS: Final = frozenset(("lock_timeout", "coordinator_timeout", "participant_unavailable"))
_SAMPLED_PER_S_MAX: Final = 2 * SAMPLED_PER_S
_KEPT_HEX: Final = KEPT_PREFIX.hex()
_HASH_VALUES: Final = 1 << 32
"""Number of values of a CRC-32."""


def is_kept(tx: str) -> bool:
    """Whether a transaction is kept, that is, always recorded. ``tx`` is its id as text."""
    return tx.startswith(_KEPT_HEX)


def kept_in(message: Any) -> list[str]:
    """The ids of the kept transactions in a message between clusters."""
    return [str(TxId(row.session, row.number)) for row in message.rows if row.session.startswith(KEPT_PREFIX)]


class KeptLimit:
    """Limits the events of kept transactions to about :data:`KEPT_EVENTS_PER_S`.

    Above the limit, only some of the transactions are recorded, but each with all of its events. Their share
    depends on the traffic of the last second. They are selected by a hash of their ids, so that all nodes
    record the same ones.
    """

    def __init__(self) -> None:
        self._hash_threshold = _HASH_VALUES
        self._events_this_second = 0
        self._second = 0

    def admits(self, tx: str) -> bool:
        """Whether to record an event of ``tx``."""
        second = time.monotonic_ns() // 1_000_000_000
        if second != self._second:
            per_s = self._events_this_second / max(1, second - self._second)
            share = min(1.0, KEPT_EVENTS_PER_S / per_s) if per_s else 1.0
            self._hash_threshold = int(_HASH_VALUES * share)
            self._events_this_second = 0
            self._second = second
        self._events_this_second += 1
        return zlib.crc32(tx.encode()) < self._hash_threshold


class ClassLimits:
    """Limits the transactions recorded in addition to the sample, by class.

    The classes are aborts, timeouts, slow replies, and transactions hit by a migration.
    """

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._second = 0

    def admits(self, name: str) -> bool:
        """Whether to record another transaction of class ``name`` in this second."""
        second = time.monotonic_ns() // 1_000_000_000
        if second != self._second:
            self._counts.clear()
            self._second = second
        self._counts[name] += 1
        return self._counts[name] <= CLASS_PER_S


def class_of(fields: Mapping[str, Any]) -> str:
    """The class (see :class:`ClassLimits`) of a transaction's trace event, or "" if it has none."""
    if fields.get("outcome") != "aborted":
        return ""
    return "timeout" if fields.get("why") in TIMEOUT_REASONS else "abort"


class Sampler:
    """Samples about :data:`SAMPLED_PER_S` transactions per second, within a factor of 1.5.

    It records one in ``every`` transactions, selected by a hash of the id. ``every`` depends on the number of
    transactions applied in the last second. All nodes of a cluster apply the same transactions, so they
    select the same ones. ``every`` is rounded to a power of two, so that the nodes agree even though they
    measure slightly different intervals. When traffic rises suddenly, ``every`` does not wait for the next
    second: it doubles whenever the count for the current second doubles.

    Args:
        applied: returns the number of outcomes applied so far.
        on_change: called with the new ``every``
            (see :func:`~consensus.core.paxos.context.in_sample`).
    """

    def __init__(self, applied: Callable[[], int], on_change: Callable[[int], None]) -> None:
        self._applied = applied
        self._on_change = on_change
        self.every = 1
        self._applied_before = 0
        """The number of outcomes applied when this second started."""
        self._second = 0

    def roll(self) -> None:
        """Adapt ``every`` to the traffic. Called before events are recorded."""
        applied = self._applied()
        second = time.monotonic_ns() // 1_000_000_000
        every = self.every
        if second != self._second:
            per_s = (applied - self._applied_before) / max(1, second - self._second)
            exponent = round(math.log2(per_s / SAMPLED_PER_S)) if per_s > _SAMPLED_PER_S_MAX else 0
            every = 2**exponent
            self._applied_before, self._second = applied, second
        while applied - self._applied_before > every * _SAMPLED_PER_S_MAX:
            every *= 2
        if every != self.every:
            self.every = every
            self._on_change(every)

    def includes(self, tx: str) -> bool:
        """Whether a transaction is in the sample."""
        return in_sample(*parse_tx_id(tx), self.every)

    def includes_all(self) -> bool:
        """Whether every transaction is recorded."""
        return self.every == 1

"""Collects a bank's recent transactions and reads from its nodes, as input for redistribution plans.

Each node logs its accesses (:mod:`consensus.node.access_stats`) in three lists: ``pairs`` (transactions with
two accounts), ``sets`` (transactions with more) and ``reads``. A node returns only the entries after a given
position, so frequent polling is cheap. Entries that a node dropped before they were read are counted.

A plan is made from a *window*, a random sample of the entries. An entry of age ``a`` is included with
probability ``2 ** (-a / half_life)``. Sampling gives old traffic less weight without fractional weights, so
the planner can still split the window into two sets of whole transactions.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from consensus.protocol.types import NodeId

KEPT: Final = 2_000_000
"""Maximum number of transactions stored for all nodes together. Reads have the same limit."""
CHUNK: Final = 16_384
"""Small answers from nodes are merged into chunks of up to this many entries."""
SEEN_BITS: Final = 32
"""A node packs the two accounts of a pair into one 64-bit integer, with this many bits for each."""

Times = npt.NDArray[np.float64]
Ints = npt.NDArray[np.int64]
Ids = npt.NDArray[np.int32]


@dataclass(frozen=True, slots=True)
class Sample:
    """Traffic as plain arrays, which can be used without loading the compiled partitioner.

    Accounts are *vertices*, numbered from 0. Transaction i touches ``accounts[start[i]:start[i + 1]]``, and
    ``reads`` counts the reads of each account. In the methods, ``part`` holds the *block* (cluster index) of
    each vertex.
    """

    vertices: int
    start: Ints
    accounts: Ids
    reads: Ints
    half_life_s: float = 0.0
    """The age at which an entry had a 50 % chance of being sampled, or 0 if all entries were included."""

    @property
    def count(self) -> int:
        return len(self.start) - 1

    def cross_shard_pct(self, part: Ids) -> float:
        """Percent of the transactions that touch more than one block of ``part``, shape (vertices,)."""
        if not self.count:
            return 0.0
        blocks = part[self.accounts]
        first = self.start[:-1]
        across = np.minimum.reduceat(blocks, first) != np.maximum.reduceat(blocks, first)
        return float(100.0 * across.mean())

    def partners(self, account: int, most: int) -> list[tuple[int, int]]:
        """Up to ``most`` vertices that share the most transactions with ``account``, and how many each."""
        transaction_of = np.repeat(np.arange(self.count), np.diff(self.start))
        own_transactions = transaction_of[self.accounts == account]
        in_own_transaction = np.isin(transaction_of, own_transactions)
        others = self.accounts[in_own_transaction & (self.accounts != account)]
        counts = np.bincount(others, minlength=self.vertices)
        top = np.argsort(-counts, kind="stable")[:most]
        return [(int(other), int(counts[other])) for other in top if counts[other]]

    def load(self, part: Ids, k: int) -> Ints:
        """Shape (k,): accesses of each block."""
        transactions = np.bincount(part[self.accounts], minlength=k)
        return transactions + np.bincount(part, weights=self.reads, minlength=k).astype(np.int64)


@dataclass(slots=True)
class _Cursors:
    """The positions up to which a node has been read, and when its process started."""

    started_ms: int
    pairs: int = 0
    sets: int = 0
    reads: int = 0


@dataclass(slots=True)
class _Chunk:
    """Entries from one or more answers, laid out as in :class:`Sample`. ``at_ms`` has their times."""

    at_ms: Times
    start: Ints
    accounts: Ids

    def __len__(self) -> int:
        return len(self.at_ms)

    def followed_by(self, later: _Chunk) -> _Chunk:
        start = np.concatenate((self.start, self.start[-1] + later.start[1:]))
        return _Chunk(
            np.concatenate((self.at_ms, later.at_ms)), start, np.concatenate((self.accounts, later.accounts))
        )


class _RecentEntries:
    """The newest entries, about :data:`KEPT` of them. A stored chunk is never modified."""

    def __init__(self) -> None:
        self._chunks: deque[_Chunk] = deque()
        self._entry_count = 0

    def add(self, chunk: _Chunk) -> None:
        self._entry_count += len(chunk)
        if self._chunks and len(self._chunks[-1]) + len(chunk) <= CHUNK:
            chunk = self._chunks.pop().followed_by(chunk)
        self._chunks.append(chunk)
        while self._entry_count > KEPT:
            self._entry_count -= len(self._chunks.popleft())

    def chunks(self) -> list[_Chunk]:
        """All chunks, oldest first, in a new list: another thread may read it while this one adds."""
        return list(self._chunks)


@dataclass(slots=True)
class Traffic:
    """The traffic of a bank with accounts 1 … ``accounts``. One thread adds; others may read concurrently.

    Attributes:
        missed: entries that nodes had dropped before they were read.
    """

    accounts: int
    missed: int = 0
    _sources: dict[NodeId, _Cursors] = field(default_factory=dict)
    _sets: _RecentEntries = field(default_factory=_RecentEntries)
    """All transactions, from both ``pairs`` and ``sets``."""
    _reads: _RecentEntries = field(default_factory=_RecentEntries)

    def cursors(self, node: NodeId) -> dict[str, int]:
        """The arguments of the next ``access`` command to ``node``."""
        cursors = self._sources.get(node)
        if cursors is None:
            return {}
        return {"pairs": cursors.pairs, "sets": cursors.sets, "reads": cursors.reads}

    def add(self, node: NodeId, answer: dict[str, Any]) -> bool:
        """Add the entries of an answer. Returns whether another request is needed.

        If the node has restarted, the requested positions are stale and the answer is dropped.
        """
        cursors = self._sources.get(node)
        if cursors is None or cursors.started_ms != answer["started_ms"]:
            has_restarted = cursors is not None
            cursors = self._sources[node] = _Cursors(answer["started_ms"])
            if has_restarted:
                return True
        pairs, sets, reads = answer["pairs"], answer["sets"], answer["reads"]
        # A list that starts after the requested position has lost the entries in between.
        self.missed += (
            pairs["first"] - cursors.pairs + sets["first"] - cursors.sets + reads["first"] - cursors.reads
        )
        marks = answer["marks"]
        packed = np.frombuffer(pairs["data"], dtype="<u8")
        pair_accounts = np.column_stack((packed >> SEEN_BITS, packed & ((1 << SEEN_BITS) - 1))).reshape(-1)
        # A mark is (time, position in pairs, position in sets, position in reads).
        at_ms = _entry_times(marks, 1, pairs["first"], len(packed), answer["now_ms"])
        self._add_entries(self._sets, at_ms, np.arange(len(packed) + 1) * 2, pair_accounts)
        rows = sets["rows"]
        lengths = np.array([0, *map(len, rows)], dtype=np.int64)
        flat = np.array([account for row in rows for account in row], dtype=np.int64)
        at_ms = _entry_times(marks, 2, sets["first"], len(rows), answer["now_ms"])
        self._add_entries(self._sets, at_ms, np.cumsum(lengths), flat)
        ids = np.frombuffer(reads["data"], dtype="<u4")
        at_ms = _entry_times(marks, 3, reads["first"], len(ids), answer["now_ms"])
        self._add_entries(self._reads, at_ms, np.arange(len(ids) + 1), ids)
        cursors.pairs, cursors.sets, cursors.reads = pairs["next"], sets["next"], reads["next"]
        return any(kind["next"] < kind["total"] for kind in (pairs, sets, reads))

    def window(self, now_ms: float, half_life_s: float, seed: int = 0, *, since_ms: float = 0.0) -> Sample:
        """The traffic since ``since_ms``, thinned out by age; account ``a`` is vertex ``a - 1``."""
        rng = np.random.default_rng(seed)
        starts: list[Ints] = [np.zeros(1, dtype=np.int64)]
        accounts: list[Ids] = []
        total = 0
        for chunk in self._sets.chunks():
            selected = _sampled_by_age(rng, chunk.at_ms, now_ms, half_life_s) & (chunk.at_ms >= since_ms)
            lengths = np.diff(chunk.start)
            starts.append(total + np.cumsum(lengths[selected]))
            accounts.append(chunk.accounts[np.repeat(selected, lengths)])
            total += int(lengths[selected].sum())
        reads = np.zeros(self.accounts, dtype=np.int64)
        for chunk in self._reads.chunks():
            selected = _sampled_by_age(rng, chunk.at_ms, now_ms, half_life_s) & (chunk.at_ms >= since_ms)
            reads += np.bincount(chunk.accounts[selected], minlength=self.accounts)
        flat = np.concatenate(accounts) if accounts else np.zeros(0, dtype=np.int32)
        return Sample(self.accounts, np.concatenate(starts), flat, reads, half_life_s)

    def recent(self, now_ms: float, span_s: float, until_s: float = 0.0) -> Ints:
        """Accesses of each account between ``span_s`` and ``until_s`` ago, shape (accounts,)."""
        accesses = np.zeros(self.accounts, dtype=np.int64)
        since, until = now_ms - 1_000 * span_s, now_ms - 1_000 * until_s
        for chunk in (*self._sets.chunks(), *self._reads.chunks()):
            selected = (chunk.at_ms >= since) & (chunk.at_ms < until)
            if selected.any():
                chosen = chunk.accounts[np.repeat(selected, np.diff(chunk.start))]
                accesses += np.bincount(chosen, minlength=self.accounts)
        return accesses

    def history(self, now_ms: float, bucket_s: float, buckets: int, bins: int) -> Ints:
        """Accesses by age, newest first, and by range of accounts, shape (buckets, bins)."""
        accesses = np.zeros(buckets * bins, dtype=np.int64)
        for chunk in (*self._sets.chunks(), *self._reads.chunks()):
            ages = np.floor_divide(now_ms - chunk.at_ms, 1_000 * bucket_s).astype(np.int64)
            selected = (ages >= 0) & (ages < buckets)
            if selected.any():
                lengths = np.diff(chunk.start)
                age_bucket = np.repeat(ages[selected], lengths[selected])
                chosen = chunk.accounts[np.repeat(selected, lengths)].astype(np.int64)
                account_bin = chosen * bins // self.accounts
                accesses += np.bincount(age_bucket * bins + account_bin, minlength=buckets * bins)
        return accesses.reshape(buckets, bins)

    def since(self, now_ms: float, span_s: float, until_s: float = 0.0) -> Sample:
        """All transactions of the ``span_s`` seconds that ended ``until_s`` ago, without reads."""
        last_ms = now_ms - 1_000 * until_s
        starts: list[Ints] = [np.zeros(1, dtype=np.int64)]
        accounts: list[Ids] = []
        total = 0
        for chunk in self._sets.chunks():
            selected = chunk.at_ms >= last_ms - 1_000 * span_s
            if until_s:
                selected &= chunk.at_ms < last_ms
            if selected.any():
                lengths = np.diff(chunk.start)
                starts.append(total + np.cumsum(lengths[selected]))
                accounts.append(chunk.accounts[np.repeat(selected, lengths)])
                total += int(lengths[selected].sum())
        flat = np.concatenate(accounts) if accounts else np.zeros(0, dtype=np.int32)
        return Sample(self.accounts, np.concatenate(starts), flat, np.zeros(self.accounts, dtype=np.int64))

    def _add_entries(self, store: _RecentEntries, at_ms: Times, start: Ints, ids: npt.NDArray[Any]) -> None:
        """Store the entries whose accounts exist."""
        accounts = ids.astype(np.int64)
        if not len(at_ms):
            return
        unknown_account = (accounts < 1) | (accounts > self.accounts)
        if unknown_account.any():
            lengths = np.diff(start)
            invalid_entry = np.add.reduceat(unknown_account, start[:-1]) > 0
            accounts = accounts[np.repeat(~invalid_entry, lengths)]
            start = np.concatenate(([0], np.cumsum(lengths[~invalid_entry])))
            at_ms = at_ms[~invalid_entry]
        store.add(_Chunk(at_ms, start.astype(np.int64), (accounts - 1).astype(np.int32)))


def _entry_times(marks: list[list[int]], column: int, first: int, count: int, now_ms: int) -> Times:
    """The times of ``count`` entries from position ``first``; ``marks`` maps times to positions."""
    if not count:
        return np.zeros(0)
    if not marks:
        return np.full(count, float(now_ms))
    positions = np.array([mark[column] for mark in marks])
    mark_indexes = np.searchsorted(positions, np.arange(first, first + count), side="right") - 1
    times = np.array([float(mark[0]) for mark in marks])
    return times[np.maximum(mark_indexes, 0)]


def _sampled_by_age(
    rng: np.random.Generator, at_ms: Times, now_ms: float, half_life_s: float
) -> npt.NDArray[np.bool_]:
    ages_s = np.maximum(now_ms - at_ms, 0.0) / 1_000
    return rng.random(len(at_ms)) < np.exp2(-ages_s / half_life_s)

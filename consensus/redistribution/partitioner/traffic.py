"""Collects a bank's recent transactions and reads from its nodes, as input for redistribution plans.

Each node logs its accesses (:mod:`consensus.node.access_stats`) in three lists: ``pairs`` (transactions with
two accounts), ``sets`` (transactions with more) and ``reads``. When polled, a node returns only the entries
after a given position, so frequent polling is cheap. A node may drop old entries before they are fetched.
``Traffic.missed`` counts these entries.

A plan is made from a *window*, a random sample of the entries. An entry of age ``a`` is included with
probability ``2 ** (-a / half_life)``. Old traffic therefore counts less, yet every entry in the window is a
whole transaction. Fractional weights would not do, because the planner splits the transactions of the window
into two sets.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from consensus.protocol.types import NodeId

ENTRIES_MAX: Final = 2_000_000
"""Maximum number of transactions stored for all nodes together. Reads have the same limit."""
CHUNK: Final = 16_384
"""Small replies from nodes are merged into chunks of up to this many entries."""
HELD_BACK_SHARE: Final = 0.2
ACCOUNT_BITS: Final = 32
"""A node packs the two accounts of a pair into one 64-bit integer, with this many bits for each."""

# Entries have no timestamps. Instead, a node periodically records a *mark*: a row with the time and the
# position that each of its three lists has reached. These are the columns of a mark.
_MARK_TIME_MS: Final = 0
_MARK_PAIRS: Final = 1
_MARK_SETS: Final = 2
_MARK_READS: Final = 3
MARK_INTERVAL_MS: Final = 250.0
_NO_VERTEX: Final = 2**31 - 1

type Times = npt.NDArray[np.float64]
type Ints = npt.NDArray[np.int64]
type Ids = npt.NDArray[np.int32]


@dataclass(frozen=True, slots=True)
class Sample:
    """Traffic as plain arrays, which can be used without loading the compiled partitioner.

    Accounts are called *vertices* and numbered from 0. The field ``vertices`` counts them. Transaction i
    touches ``accounts[start[i]:start[i + 1]]``, and ``reads`` counts the reads of each account. In the
    methods, ``part`` is an array with the *block* (cluster index) of each vertex.
    """

    vertices: int
    start: Ints
    accounts: Ids
    reads: Ints
    half_life_s: float = 0.0
    """The age at which an entry had a 50 % chance of being sampled, or 0 if all entries were included."""

    @classmethod
    def of(cls, vertices: int, transactions: Iterable[Sequence[int]]) -> Sample:
        """Build a sample without reads from ``transactions``, each given as its account ids (from 1)."""
        rows = list(transactions)
        start = np.cumsum([0, *map(len, rows)], dtype=np.intp)
        accounts = np.array([account - 1 for row in rows for account in row], dtype=np.int32)
        return cls(vertices, start, accounts, np.zeros(vertices, dtype=np.int64))

    @classmethod
    def joined(cls, samples: Sequence[Sample]) -> Sample:
        """The traffic of one or more ``samples``, one after the other."""
        start = np.concatenate([[0], *(np.diff(sample.start) for sample in samples)]).cumsum()
        accounts = np.concatenate([sample.accounts for sample in samples])
        return cls(samples[0].vertices, start, accounts, np.sum([sample.reads for sample in samples], axis=0))

    @property
    def count(self) -> int:
        """The number of transactions."""
        return len(self.start) - 1

    def uses(self) -> Ints:
        """The number of transactions of each vertex."""
        return np.bincount(self.accounts, minlength=self.vertices)

    def select(self, is_selected: npt.NDArray[np.bool_]) -> Sample:
        """A sample with only the transactions that ``is_selected`` flags.

        The reads are thinned out at random, in the same proportion as the transactions.
        """
        lengths = np.diff(self.start)
        start = np.concatenate(([0], np.cumsum(lengths[is_selected])))
        reads = self.reads
        if reads.any() and self.count:
            reads = np.random.default_rng(0).binomial(reads, is_selected.mean())
        return replace(
            self, start=start, accounts=self.accounts[np.repeat(is_selected, lengths)], reads=reads
        )

    def among(self, vertices: int) -> Sample:
        """Adapt this sample to a bank that now has ``vertices`` accounts.

        The bank may have opened accounts, or lost some in a reset. Transactions of lost accounts are dropped.
        """
        if vertices == self.vertices:
            return self
        has_lost = vertices < self.vertices and self.count
        kept = self.select(_highest_of_each(self.start, self.accounts) < vertices) if has_lost else self
        return replace(kept, vertices=vertices, reads=resized(kept.reads, vertices, 0))

    def shown_and_held_back(self) -> tuple[Sample, Sample]:
        """Split the sample into the older transactions and the newest ones.

        An external partitioner is given the older ones, and its result is evaluated on the newest. As traffic
        is added, the split only moves to a later time, so no result is evaluated on what was given out.
        """
        is_shown = np.arange(self.count) < int((1 - HELD_BACK_SHARE) * self.count)
        return self.select(is_shown), self.select(~is_shown)

    def reordered(self, order: Ints) -> Sample:
        lengths = np.diff(self.start)[order]
        start = np.concatenate(([0], np.cumsum(lengths)))
        pins = np.arange(start[-1]) + np.repeat(self.start[order] - start[:-1], lengths)
        return replace(self, start=start, accounts=self.accounts[pins])

    def transactions(self) -> list[list[int]]:
        """The ids of the accounts of each transaction, counted from 1."""
        accounts = (self.accounts + 1).tolist()
        return [accounts[start:end] for start, end in pairwise(self.start.tolist())]

    def crosses(self, part: npt.NDArray[Any]) -> npt.NDArray[np.bool_]:
        """Whether each transaction touches more than one block."""
        if not self.count:
            return np.zeros(0, dtype=np.bool_)
        blocks, starts = part[self.accounts], self.start[:-1]
        return np.not_equal(np.minimum.reduceat(blocks, starts), np.maximum.reduceat(blocks, starts))

    def touches(self, is_wanted: npt.NDArray[np.bool_]) -> npt.NDArray[np.bool_]:
        """Whether each transaction has a vertex that ``is_wanted`` flags."""
        return np.logical_or.reduceat(is_wanted[self.accounts], self.start[:-1])

    def around(self, vertices: npt.ArrayLike) -> Sample:
        """The transactions that have one of ``vertices``."""
        return self.select(self.touches(np.isin(np.arange(self.vertices), vertices)))

    def cross_shard_pct(self, part: Ids) -> float:
        return float(100.0 * self.crosses(part).mean()) if self.count else 0.0

    def km1(self, part: Ids | Ints) -> Ints:
        """The number of blocks that each transaction touches beyond its first."""
        return extra_blocks(self.start, part[self.accounts])

    def figures(self, part: Ids, k: int) -> dict[str, Any]:
        """Measure the placement ``part`` on this traffic: its share across, and its imbalances.

        The result has the fields of :class:`.planner.Figures`.
        """
        return {
            "cross_shard_pct": round(self.cross_shard_pct(part), 3),
            "load_imbalance_pct": _imbalance_pct(self.load(part, k)),
            "account_imbalance_pct": _imbalance_pct(np.bincount(part, minlength=k)),
            "window": self.count,
        }

    def partners(self, account: int, most: int) -> list[tuple[int, int]]:
        """The vertices that trade with ``account`` most often, as (vertex, number of shared transactions).

        The list has at most ``most`` items.
        """
        counts = self.around(account).uses()
        counts[account] = 0
        top_partners = np.argsort(-counts, kind="stable")[:most]
        return [(int(partner), int(counts[partner])) for partner in top_partners if counts[partner]]

    def load(self, part: Ids, k: int) -> Ints:
        """The number of accesses to each of the ``k`` blocks."""
        transactions = np.bincount(part[self.accounts], minlength=k)
        return transactions + np.bincount(part, resized(self.reads, len(part), 0), k).astype(np.int64)


def extra_blocks(start: Ints, blocks: Ids | Ints) -> Ints:
    """For each run ``blocks[start[i]:start[i + 1]]``, the number of its distinct blocks, less one."""
    firsts = start[:-1].astype(np.intp, copy=False)  # the playground's indexes have 32 bits
    touched = np.bitwise_or.reduceat(np.uint64(1) << blocks.astype(np.uint8), firsts)
    return np.bitwise_count(touched).astype(np.int64) - 1


def resized[T: np.integer](values: npt.NDArray[T], vertices: int, filler: int) -> npt.NDArray[T]:
    """Cut ``values`` to the length ``vertices``, or pad it to that length with ``filler``."""
    lacking = vertices - len(values)
    return np.pad(values, (0, lacking), constant_values=filler) if lacking > 0 else values[:vertices]


def _highest_of_each(start: Ints, accounts: Ids) -> Ids:
    return np.maximum.reduceat(accounts, start[:-1])


def _imbalance_pct(weights: Ints) -> float:
    mean = float(weights.mean())
    return round(100 * (float(weights.max()) / mean - 1), 3) if mean else 0.0


@dataclass(slots=True)
class _Cursors:
    """The positions up to which a node's three lists have been fetched, and when its process started."""

    started_ms: int
    pairs: int = 0
    sets: int = 0
    reads: int = 0


@dataclass(slots=True)
class _Chunk:
    """Entries from one or more replies, laid out as in :class:`Sample`. ``at_ms`` has their times."""

    at_ms: Times
    start: Ints
    accounts: Ids
    newest_ms: float = field(init=False)
    highest: int = field(init=False)

    def __post_init__(self) -> None:
        self.newest_ms = float(self.at_ms.max(initial=-np.inf))
        self.highest = int(self.accounts.max(initial=0))

    def __len__(self) -> int:
        return len(self.at_ms)

    def among(self, vertices: int) -> _Chunk:
        """The entries whose accounts all exist."""
        return (
            self
            if self.highest < vertices
            else self.select(_highest_of_each(self.start, self.accounts) < vertices)
        )

    def select(self, is_selected: npt.NDArray[np.bool_]) -> _Chunk:
        lengths = np.diff(self.start)
        start = np.concatenate(([0], np.cumsum(lengths[is_selected])))
        return _Chunk(self.at_ms[is_selected], start, self.accounts[np.repeat(is_selected, lengths)])

    @classmethod
    def joined(cls, chunks: Sequence[_Chunk]) -> _Chunk:
        return cls(
            np.concatenate([np.zeros(0), *(chunk.at_ms for chunk in chunks)]),
            np.concatenate([[0], *(np.diff(chunk.start) for chunk in chunks)]).cumsum(),
            np.concatenate([np.zeros(0, dtype=np.int32), *(chunk.accounts for chunk in chunks)]),
        )


class _RecentEntries:
    """The newest entries, about :data:`ENTRIES_MAX` of them. A stored chunk is never modified."""

    def __init__(self) -> None:
        self._chunks: deque[_Chunk] = deque()
        self._entry_count = 0

    def add(self, chunk: _Chunk) -> None:
        self._entry_count += len(chunk)
        if self._chunks and len(self._chunks[-1]) + len(chunk) <= CHUNK:
            chunk = _Chunk.joined((self._chunks.pop(), chunk))
        self._chunks.append(chunk)
        while self._entry_count > ENTRIES_MAX:
            self._entry_count -= len(self._chunks.popleft())

    def chunks(self, vertices: int, since_ms: float = -np.inf) -> list[_Chunk]:
        """The chunks that have an entry from ``since_ms`` or later, oldest first.

        Another thread may add chunks meanwhile.
        """
        return [chunk.among(vertices) for chunk in list(self._chunks) if chunk.newest_ms >= since_ms]


@dataclass(slots=True)
class Traffic:
    """The recent transactions and reads (*entries*) of a bank with the accounts 1 … ``accounts``.

    One thread adds entries and may change ``accounts``, while other threads may read. An entry that names an
    account above ``accounts`` is stored, but is left out of results until the bank has that account.

    Attributes:
        missed: the number of entries that nodes dropped before they could be fetched.
    """

    accounts: int
    missed: int = 0
    _sources: dict[NodeId, _Cursors] = field(default_factory=dict)
    _sets: _RecentEntries = field(default_factory=_RecentEntries)
    """The recent transactions of all nodes, whether they have two accounts or more."""
    _reads: _RecentEntries = field(default_factory=_RecentEntries)

    def cursors(self, node: NodeId) -> dict[str, int]:
        """The positions from which to fetch the entries of ``node`` that have not been fetched yet.

        They are the arguments of the node's ``access`` command, which returns its recent transactions and
        reads.
        """
        cursors = self._sources.get(node)
        if cursors is None:
            return {}
        return {"pairs": cursors.pairs, "sets": cursors.sets, "reads": cursors.reads}

    def add(self, node: NodeId, answer: dict[str, Any]) -> bool:
        """Add the entries of ``answer``, the reply of ``node``. Returns whether another request is needed.

        If the node has restarted, the requested positions are stale and the reply is dropped.
        """
        cursors = self._sources.get(node)
        if cursors is None or cursors.started_ms != answer["started_ms"]:
            has_restarted = cursors is not None
            cursors = self._sources[node] = _Cursors(answer["started_ms"])
            if has_restarted:
                return True
        pairs, sets, reads = answer["pairs"], answer["sets"], answer["reads"]
        # "first" is the position of the first entry in the reply. If it lies after the requested position,
        # the node has dropped the entries in between.
        self.missed += (
            pairs["first"] - cursors.pairs + sets["first"] - cursors.sets + reads["first"] - cursors.reads
        )
        marks = answer["marks"]
        packed_pairs = np.frombuffer(pairs["data"], dtype="<u8")
        payers, payees = packed_pairs >> ACCOUNT_BITS, packed_pairs & ((1 << ACCOUNT_BITS) - 1)
        pair_accounts = np.column_stack((payers, payees)).reshape(-1)
        at_ms = _entry_times(marks, _MARK_PAIRS, pairs["first"], len(packed_pairs), answer["now_ms"])
        self._add_entries(self._sets, at_ms, np.arange(len(packed_pairs) + 1) * 2, pair_accounts)
        set_rows = sets["rows"]
        lengths = np.array([0, *map(len, set_rows)], dtype=np.int64)
        set_accounts = np.array([account for row in set_rows for account in row], dtype=np.int64)
        at_ms = _entry_times(marks, _MARK_SETS, sets["first"], len(set_rows), answer["now_ms"])
        self._add_entries(self._sets, at_ms, np.cumsum(lengths), set_accounts)
        read_accounts = np.frombuffer(reads["data"], dtype="<u4")
        at_ms = _entry_times(marks, _MARK_READS, reads["first"], len(read_accounts), answer["now_ms"])
        self._add_entries(self._reads, at_ms, np.arange(len(read_accounts) + 1), read_accounts)
        cursors.pairs, cursors.sets, cursors.reads = pairs["next"], sets["next"], reads["next"]
        # "next" is the position to request next, and "total" is the position that the node has reached.
        return any(entry_list["next"] < entry_list["total"] for entry_list in (pairs, sets, reads))

    def window(
        self,
        now_ms: float,
        half_life_s: float,
        seed: int = 0,
        *,
        since_ms: float = 0.0,
        in_order: bool = True,
    ) -> Sample:
        """Take a random sample of the traffic since ``since_ms``, in which older entries are rarer.

        The chance of an entry halves with every ``half_life_s`` of its age; with 0, all entries are taken.
        ``in_order`` sorts the transactions by time, which more than doubles the work.
        """
        rng, vertices = np.random.default_rng(seed), self.accounts
        chunks = []
        for chunk in self._sets.chunks(vertices):
            is_selected = _sampled_by_age(rng, chunk.at_ms, now_ms, half_life_s) & (chunk.at_ms >= since_ms)
            chunks.append(
                (replace(chunk, at_ms=_spread(chunk.at_ms)) if in_order else chunk).select(is_selected)
            )
        reads = np.zeros(vertices, dtype=np.int64)
        for chunk in self._reads.chunks(vertices):
            is_selected = _sampled_by_age(rng, chunk.at_ms, now_ms, half_life_s) & (chunk.at_ms >= since_ms)
            reads += np.bincount(chunk.accounts[is_selected], minlength=vertices)
        taken = _Chunk.joined(chunks)
        sample = Sample(vertices, taken.start, taken.accounts, reads, half_life_s)
        return sample.reordered(np.argsort(taken.at_ms, kind="stable")) if in_order else sample

    def recent(self, now_ms: float, span_s: float) -> Ints:
        """Count the accesses to each account in the last ``span_s`` seconds."""
        vertices = self.accounts
        accesses = np.zeros(vertices, dtype=np.int64)
        start_ms = now_ms - 1_000 * span_s
        for chunk in (*self._sets.chunks(vertices, start_ms), *self._reads.chunks(vertices, start_ms)):
            is_selected = (chunk.at_ms >= start_ms) & (chunk.at_ms < now_ms)
            accesses += np.bincount(chunk.select(is_selected).accounts, minlength=vertices)
        return accesses

    def history(self, now_ms: float, bucket_s: float, buckets: int, bins: int) -> Ints:
        """Count the accesses by age and by account, in an array of shape (buckets, bins).

        Each row covers ``bucket_s`` seconds, the newest first. Each column covers an equal range of accounts.
        """
        accesses, vertices = np.zeros(buckets * bins, dtype=np.int64), self.accounts
        for chunk in (*self._sets.chunks(vertices), *self._reads.chunks(vertices)):
            ages_in_buckets = np.floor_divide(now_ms - chunk.at_ms, 1_000 * bucket_s).astype(np.int64)
            is_selected = (ages_in_buckets >= 0) & (ages_in_buckets < buckets)
            if is_selected.any():
                lengths = np.diff(chunk.start)
                age_bucket = np.repeat(ages_in_buckets[is_selected], lengths[is_selected])
                accessed_accounts = chunk.accounts[np.repeat(is_selected, lengths)].astype(np.int64)
                account_bin = accessed_accounts * bins // vertices
                accesses += np.bincount(age_bucket * bins + account_bin, minlength=buckets * bins)
        return accesses.reshape(buckets, bins)

    def since(self, now_ms: float, span_s: float, until_s: float = 0.0) -> Sample:
        """All transactions, but no reads, of a period of ``span_s`` seconds that ended ``until_s`` ago."""
        end_ms = now_ms - 1_000 * until_s
        start_ms = end_ms - 1_000 * span_s
        vertices, before_ms = self.accounts, end_ms if until_s else np.inf
        chunks = self._sets.chunks(vertices, start_ms)
        taken = _Chunk.joined(
            [each.select((each.at_ms >= start_ms) & (each.at_ms < before_ms)) for each in chunks]
        )
        return Sample(vertices, taken.start, taken.accounts, np.zeros(vertices, dtype=np.int64))

    def newest_times(self, since_ms: float, is_wanted: npt.NDArray[np.bool_], enough: int) -> Times:
        """The times of the transactions since ``since_ms`` that touch an account which ``is_wanted`` flags.

        The times are not sorted. The search begins with the newest transactions, and stops once it has found
        at least ``enough``.
        """
        times = np.zeros(0)
        for chunk in reversed(self._sets.chunks(len(is_wanted), since_ms)):
            touches_wanted = np.logical_or.reduceat(is_wanted[chunk.accounts], chunk.start[:-1])
            times = np.r_[times, chunk.at_ms[touches_wanted & (chunk.at_ms >= since_ms)]]
            if len(times) >= enough:
                break
        return times

    def _add_entries(self, store: _RecentEntries, at_ms: Times, start: Ints, ids: npt.NDArray[Any]) -> None:
        """Add entries to ``store``, converting their account ``ids`` to vertices.

        An id that no bank can have becomes ``_NO_VERTEX``, so that its entry is always left out.
        """
        if len(at_ms):
            vertices = ids.astype(np.int64) - 1
            vertices[(vertices < 0) | (vertices > _NO_VERTEX)] = _NO_VERTEX
            store.add(_Chunk(at_ms, start.astype(np.int64), vertices.astype(np.int32)))


def _entry_times(marks: list[list[int]], column: int, first_position: int, count: int, now_ms: int) -> Times:
    """The times of ``count`` consecutive entries. Each gets the time of the last mark before it.

    A *mark* is a node's periodic record of the time and of the positions in its lists.
    ``column`` says which list the entries come from, for example ``_MARK_PAIRS``.
    """
    if not count:
        return np.zeros(0)
    if not marks:
        return np.full(count, float(now_ms))
    mark_positions = np.array([mark[column] for mark in marks])
    entry_positions = np.arange(first_position, first_position + count)
    mark_indexes = np.searchsorted(mark_positions, entry_positions, side="right") - 1
    times = np.array([float(mark[_MARK_TIME_MS]) for mark in marks])
    return times[np.maximum(mark_indexes, 0)]


def _spread(at_ms: Times) -> Times:
    """Spread entries with the same time evenly over the next ``MARK_INTERVAL_MS``.

    A node dates its entries only to that precision. Once spread, the entries of different nodes interleave.
    """
    firsts = np.flatnonzero(np.diff(at_ms, prepend=-1.0))
    counts = np.diff(firsts, append=len(at_ms))
    place = np.arange(len(at_ms)) - np.repeat(firsts, counts)
    spread: Times = at_ms + MARK_INTERVAL_MS * place / np.repeat(counts, counts)
    return spread


def _sampled_by_age(
    rng: np.random.Generator, at_ms: Times, now_ms: float, half_life_s: float
) -> npt.NDArray[np.bool_]:
    """Choose at random which of the entries with the times ``at_ms`` go into a sample of the traffic.

    An entry's chance halves with every ``half_life_s`` of its age. With a half-life of 0, all are chosen.
    """
    if not half_life_s:
        return np.ones(len(at_ms), dtype=np.bool_)
    ages_s = np.maximum(now_ms - at_ms, 0.0) / 1_000
    return rng.random(len(at_ms)) < np.exp2(-ages_s / half_life_s)

"""Finds the groups of accounts that trade among themselves, by label propagation. It needs only NumPy.

Two accounts are *tied* by the transactions that they share. As in hypergraph coarsening, a net of n pins
ties each to each other with 1 / (n - 1) of its weight. Ties only suggest groups: what a placement costs is
measured on the nets.

Each vertex (account) has a label. It repeatedly takes the label of the neighbours to which it has the
strongest ties. The weight that chance would give is subtracted first, so that no label spreads over the
whole graph.

With sparse traffic, one group ends up with several labels. So the vertices with the same label are merged,
and the method is repeated on that smaller graph.
"""

from dataclasses import replace
from typing import Final, NamedTuple

import numpy as np

from consensus.redistribution.partitioner.nets import Nets
from consensus.redistribution.partitioner.packing import Floats
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

SWEEPS: Final = 24
"""The number of rounds (*sweeps*) of label propagation on one graph.

Each sweep updates only a random part of the vertices. If all changed at once, two neighbours could swap their
labels for ever.
"""
UPDATED_SHARE: Final = 0.7
COHESION: Final = 0.4
"""How strongly a set of merged accounts resists joining another set in label propagation.

It joins only if the weight of the edges between the two exceeds this share of the weight inside it.
"""
JOINING_ERRORS: Final = 3.0
JOINING_SHARE: Final = 0.25
"""A group joins another only if this share of its outward ties goes there."""
SHRINK_MIN: Final = 0.02
HELD_OUT_SHARE: Final = 0.1
INSIDE_MIN: Final = 0.25
"""The threshold above which the groups that were found count as real, and not as noise.

It is tested on transactions that were not used to find the groups. On average, one of them must touch fewer
groups than a transaction among random accounts, by more than this.
"""
COMMON_SHARE: Final = 2 / 3
COMMON_FACTOR: Final = 10
"""A *common* account has this many times the mean number of partners, and ``COMMON_SHARE`` of all."""
TIES_PER_PIN: Final = 4
"""A larger net ties a pin to only about this many random others, since all its pairs would be too many."""


class Ties(NamedTuple):
    """A weighted graph. Each edge is listed in both directions, sorted by tail."""

    tails: Ints
    heads: Ints
    weights: Floats
    inner: Floats
    """For each vertex that was merged from several, the total weight of the edges between those; else 0."""

    @property
    def vertices(self) -> int:
        return len(self.inner)

    def contracted(self, onto: Ints) -> Ties:
        """The smaller graph that results if each vertex v is merged into the vertex ``onto[v]``."""
        once = self.tails < self.heads
        inner = np.bincount(onto, self.inner).astype(np.float64)
        return _ties(onto[self.tails[once]], onto[self.heads[once]], self.weights[once], inner)


def ties_of(nets: Nets) -> Ties:
    """Rate the ties. A common account, such as one for fees, gets none: it would draw all groups into one."""
    rng, rounds = np.random.default_rng(0), [(nets.pins[:0], nets.pins[:0], np.zeros(0))]
    for places, others in nets.pairings():
        partners = nets.sizes[nets.net_of[places]] - 1
        is_tied = (places < others) & (partners * rng.random(len(places)) < TIES_PER_PIN)
        rating = nets.weights[nets.net_of[places]] / np.minimum(partners, TIES_PER_PIN)
        rounds.append((nets.pins[places[is_tied]], nets.pins[others[is_tied]], rating[is_tied]))
    firsts, seconds, ratings = map(np.concatenate, zip(*rounds, strict=True))
    ties = _ties(firsts, seconds, ratings, np.zeros(nets.vertices))
    counts = np.bincount(ties.tails, minlength=nets.vertices)
    is_common = counts > max(
        COMMON_SHARE * nets.vertices, COMMON_FACTOR * counts.sum() / max(nets.vertices, 1)
    )
    is_kept = ~is_common[ties.tails] & ~is_common[ties.heads]
    return Ties(ties.tails[is_kept], ties.heads[is_kept], ties.weights[is_kept], ties.inner)


def _ties(firsts: Ints, others: Ints, weights: Floats, inner: Floats) -> Ties:
    size, is_loop = len(inner), firsts == others
    inner = inner + np.bincount(firsts[is_loop], weights[is_loop], size)
    firsts, others, weights = firsts[~is_loop], others[~is_loop], weights[~is_loop]
    keys, sums = _sums_by_key(np.r_[firsts * size + others, others * size + firsts], np.r_[weights, weights])
    return Ties(keys // max(size, 1), keys % max(size, 1), sums, inner)


def _sums_by_key(keys: Ints, weights: np.ndarray) -> tuple[Ints, np.ndarray]:
    """The distinct keys in order, and the total weight of each."""
    bits = len(keys).bit_length()
    if int(keys.max(initial=0)).bit_length() + bits < 64:
        # Sorting keys that end in their positions is several times as fast as argsort.
        order = np.sort(keys.astype(np.int64) << bits | np.arange(len(keys))) & ((1 << bits) - 1)
    else:
        order = np.argsort(keys, kind="stable")
    keys = keys[order]
    is_first = np.ones(len(keys), dtype=np.bool_)
    is_first[1:] = keys[1:] != keys[:-1]
    return keys.compress(is_first), np.bincount(is_first.cumsum(), weights[order])[1:]


def _propagate(graph: Ties, labels: Ints, rng: np.random.Generator, sweeps: int = SWEEPS) -> Ints:
    """Run label propagation: each vertex repeatedly takes the label to which it is most strongly connected.

    It starts from ``labels``. The labels in the result are numbered from 0 without gaps.
    """
    size, everyone = graph.vertices, np.arange(graph.vertices)
    volume = np.bincount(graph.tails, graph.weights, size) + 2 * graph.inner
    tails, heads = np.r_[graph.tails, everyone], np.r_[graph.heads, everyone]
    weights = np.r_[graph.weights, COHESION * graph.inner]
    labels = labels.copy()
    for sweep in range(sweeps):
        updated = np.flatnonzero((rng.random(size) < UPDATED_SHARE)[tails])
        keys, offered = _sums_by_key(tails[updated] * size + labels[heads[updated]], weights[updated])
        if not len(keys):
            continue
        vertex = keys // size
        label = keys - vertex * size
        is_own = label == labels[vertex]
        others_volume = np.bincount(labels, volume, size)[label] - is_own * volume[vertex]
        chance = volume[vertex] * others_volume / max(volume.sum(), 1)
        score = offered - chance
        # Random ties let a label wander until it meets more of its kind. The last sweeps settle.
        score += 0.5 * (rng.random(len(keys)) if sweep < sweeps - 3 else is_own)
        best_score = np.full(size, -np.inf)
        np.maximum.at(best_score, vertex, score)
        best = np.flatnonzero(score == best_score[vertex])
        labels[vertex[best]] = label[best]
    return np.unique(labels, return_inverse=True)[1]


def coarsen(graph: Ties, rng: np.random.Generator, sweeps: int = SWEEPS) -> list[Ints]:
    """Merge the vertices of ``graph`` repeatedly. Each item has the new vertex of each vertex before it."""
    levels: list[Ints] = []
    while len(graph.tails):
        onto = _propagate(graph, np.arange(graph.vertices), rng, sweeps)
        if onto.max() + 1 > (1 - SHRINK_MIN) * graph.vertices:
            break
        graph = graph.contracted(onto)
        levels.append(onto)
    return levels


def labels_of(vertices: int, levels: list[Ints]) -> Ints:
    """For each vertex of the finest graph, its vertex in the coarsest."""
    labels = np.arange(vertices)
    for onto in levels:
        labels = onto[labels]
    return labels


def find_groups(sample: Sample) -> Ints:
    """Find the groups of accounts that trade among themselves, and return each account's group, or -1.

    The groups are numbered from 0, largest first. Label propagation finds groups even in random traffic, so
    they are tested on transactions that it has not seen. If they fail that test, every account gets -1.
    """
    rng = np.random.default_rng(0)
    active, vertex_of = np.flatnonzero(sample.uses()), np.cumsum(sample.uses() > 0, dtype=np.int32) - 1
    traffic = Sample(len(active), sample.start, vertex_of[sample.accounts], sample.reads[active])
    is_held_out = rng.random(sample.count) < HELD_OUT_SHARE
    found = labels_of(len(active), coarsen(ties_of(Nets.of(traffic.select(~is_held_out))), rng))
    held_out = Nets.of(traffic.select(is_held_out))
    by_chance = replace(held_out, pins=rng.permutation(held_out.pins))
    saved = by_chance.contracted(found).km1_max() - held_out.contracted(found).km1_max()
    labels = np.full(sample.vertices, -1, dtype=np.int64)
    if saved > INSIDE_MIN * is_held_out.sum():
        ties = ties_of(Nets.of(traffic))
        labels[active] = _joined_pieces(ties, _propagate(ties, found, rng, sweeps=6))
    return _by_size(labels)


def connected_groups(sample: Sample) -> Ints:
    """Group the accounts of a few transactions by connected component, numbered as by :func:`find_groups`."""
    labels = np.where(sample.uses() > 0, np.arange(sample.vertices), -1)
    nets = Nets.of(sample)
    return _by_size(_chained(labels, nets.pins[nets.start[nets.net_of]], nets.pins))


def _chained(labels: Ints, firsts: Ints, others: Ints) -> Ints:
    """Give each vertex the lowest label in its connected component. Edge i is ``firsts[i]``–``others[i]``."""
    while (labels[firsts] != labels[others]).any():
        np.minimum.at(labels, firsts, labels[others])
        np.minimum.at(labels, others, labels[firsts])
    return labels


def _joined_pieces(graph: Ties, labels: Ints) -> Ints:
    """Join each group to the group that it trades with most, if they trade more than chance explains.

    Thin traffic leaves some groups in pieces, and this puts them together again.

    ``labels``, and the result, number the groups of all vertices from 0 without gaps.
    """
    tails, heads, weights, inner = graph.contracted(labels)
    outward = np.bincount(tails, weights, len(inner))
    ends = outward[tails], outward[heads]
    chance = ends[0] * ends[1] / (outward.sum() - (ends[0] + ends[1]) / 2)
    surplus = weights - 2 * chance - JOINING_ERRORS * np.sqrt(chance) - 1
    greatest = np.zeros(len(inner))
    np.maximum.at(greatest, tails, surplus)
    joins = (surplus > 0) & (surplus == greatest[tails]) & (weights >= JOINING_SHARE * ends[0])
    return np.unique(_chained(np.arange(len(inner)), tails[joins], heads[joins]), return_inverse=True)[1][
        labels
    ]


def newer_groups(groups: Ints | Ids, earlier: Ints | Ids | None) -> Ids:
    """The group of each account: from ``groups`` if it has one there, and else from ``earlier``.

    The numbers from ``groups`` are shifted, so that they do not collide with those of ``earlier``.
    """
    if earlier is None:
        return groups.astype(np.int32)
    return np.where(groups >= 0, groups + earlier.max() + 1, earlier).astype(np.int32)


def _by_size(labels: Ints) -> Ints:
    """Renumber the groups in ``labels`` from 0, largest first. An account alone in its group gets -1."""
    sizes = np.bincount(labels[labels >= 0], minlength=1)
    rank = np.argsort(np.argsort(-sizes, kind="stable"))
    return np.where((labels >= 0) & (sizes[labels] > 1), rank[labels], -1)

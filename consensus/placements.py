"""The placements that compute an account's cluster by a rule.

``bench --epochs`` and the chapter of Learn on sharding both use them. Clusters are numbered from 0.
"""

import hashlib
from bisect import bisect_left
from collections.abc import Sequence
from typing import Final, NamedTuple

HASHES: Final = 2**32
POINTS_PER_CLUSTER: Final = 256
"""How many points each cluster has on the ring for consistent hashing.

With few points, some clusters would get much longer arcs, and so more accounts, than others.
"""


class RingPoint(NamedTuple):
    position: int
    cluster: int


def hash_of(name: str, seed: int) -> int:
    """A seeded hash of ``name``, below ``HASHES``."""
    digest = hashlib.blake2b(name.encode(), digest_size=4, salt=seed.to_bytes(4)).digest()
    return int.from_bytes(digest, "little")


def by_ranges(names: Sequence[str], clusters: int) -> list[int]:
    """The cluster of each name, when the sorted names are cut into ranges of equal size."""
    are_numbers = all(map(str.isdecimal, names))
    order = sorted(names, key=lambda name: (are_numbers and len(name), name))
    ranks = {name: rank for rank, name in enumerate(order)}
    return [ranks[name] * clusters // len(names) for name in names]


def by_hash(names: Sequence[str], clusters: int, seed: int) -> list[int]:
    return [hash_of(name, seed) % clusters for name in names]


def ring_of(clusters: int, seed: int, points: int = POINTS_PER_CLUSTER) -> list[RingPoint]:
    """The ring for consistent hashing: ``points`` points for each cluster, sorted by their hashes.

    A cluster's points do not depend on the other clusters, so a new cluster takes accounts only for itself.
    """
    return sorted(
        RingPoint(hash_of(f"cluster {cluster} point {point}", seed), cluster)
        for cluster in range(clusters)
        for point in range(points)
    )


def by_ring(names: Sequence[str], ring: Sequence[RingPoint], seed: int) -> list[int]:
    """Consistent hashing: a name belongs to the first point at or after its hash, going round."""
    positions = [point.position for point in ring]
    return [ring[bisect_left(positions, hash_of(name, seed)) % len(ring)].cluster for name in names]

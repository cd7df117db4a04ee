"""Incremental hash of a state: the cost of an update depends only on the changed parts.

Every part of the state (64 neighbouring accounts, one session, one NEW-VIEW entry, the meta row) has a
digest. The hash is the digest of their sum modulo 2**128 (AdHash: Bellare and Micciancio, A New Paradigm for
Collision-Free Hashing, 1997). It detects replicas that differ and damaged checkpoints, but does not resist a
deliberate collision.
"""

from __future__ import annotations

from collections.abc import Hashable
from hashlib import blake2b
from typing import Final

LEAF_BITS: Final = 6
"""2**6 neighbouring accounts share a digest."""
_MASK: Final = (1 << 128) - 1


class StateHash:
    """Sum of the digests of named parts."""

    def __init__(self) -> None:
        self._parts: dict[Hashable, int] = {}
        self._sum = 0

    def put(self, part: Hashable, content: bytes | None) -> None:
        """Set the canonical bytes of ``part``; None removes the part."""
        parts = self._parts
        if content is None:
            self._sum = (self._sum - parts.pop(part, 0)) & _MASK
            return
        digest = int.from_bytes(blake2b(content, digest_size=16).digest(), "big")
        self._sum = (self._sum + digest - parts.get(part, 0)) & _MASK
        parts[part] = digest

    def digest(self) -> bytes:
        """The 16-byte hash of all parts."""
        return blake2b(self._sum.to_bytes(16, "big"), digest_size=16).digest()

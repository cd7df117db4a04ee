"""Incremental hash of a replica's state: the cost of an update depends only on what has changed.

The state is divided into *parts*, and each part has a digest. Examples of parts are a group of 64 accounts
with consecutive ids, a client session, and the NEW-VIEW entry with which a leader began its term.

The hash is the digest of the sum of all these digests, modulo 2**128. This is AdHash (Bellare and Micciancio,
A New Paradigm for Collision-Free Hashing, 1997). It detects diverged replicas and damaged checkpoints, but
does not resist a deliberate collision.
"""

from __future__ import annotations

from collections.abc import Hashable
from hashlib import blake2b
from typing import Final

LEAF_BITS: Final = 6
"""Accounts whose ids differ only in this many low bits form one part, so a part has 64 accounts."""
_SUM_MASK: Final = (1 << 128) - 1


class StateHash:
    def __init__(self) -> None:
        self._digest_by_part: dict[Hashable, int] = {}
        self._sum = 0

    def put(self, part: Hashable, content: bytes | None) -> None:
        """Set the content of the part named ``part``, in its canonical encoding. None removes the part."""
        digest_by_part = self._digest_by_part
        if content is None:
            self._sum = (self._sum - digest_by_part.pop(part, 0)) & _SUM_MASK
            return
        digest = int.from_bytes(blake2b(content, digest_size=16).digest(), "big")
        self._sum = (self._sum + digest - digest_by_part.get(part, 0)) & _SUM_MASK
        digest_by_part[part] = digest

    def digest(self) -> bytes:
        return blake2b(self._sum.to_bytes(16, "big"), digest_size=16).digest()

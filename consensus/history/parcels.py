"""A cluster's history on its way into a backup, and from there to the nodes."""

import msgspec

from consensus.history.blocks import Sealed
from consensus.history.holdings import Excuses, Span
from consensus.history.times import Times
from consensus.protocol.types import ClusterId


class Inventory(msgspec.Struct, frozen=True):
    """What a backup has of one cluster's history, and why and when the other slots are missing.

    Each of the ``parts`` is the span of one member of the backup, which has the blocks of about one file.
    """

    parts: list[Span]
    excuses: Excuses
    times: Times


class Parcel(msgspec.Struct, frozen=True):
    """What a node stores in one step of a restore. ``retired`` is 0 for the history of its own cluster."""

    inventory: Inventory
    blocks: list[Sealed]
    retired: ClusterId = 0

"""The formats in which a cluster's history is stored in a backup, and uploaded to nodes in a restore."""

import msgspec

from consensus.history.blocks import Sealed
from consensus.history.holdings import Excuses, Span
from consensus.history.times import Times
from consensus.protocol.types import ClusterId


class Inventory(msgspec.Struct, frozen=True):
    """Which slots of a cluster's history a backup has, and the causes and times of the gaps.

    ``parts`` has the range of slots of each history file in the backup's archive. Such a file holds about as
    many blocks as one history file of a node.
    """

    parts: list[Span]
    excuses: Excuses
    times: Times


class Parcel(msgspec.Struct, frozen=True):
    """A piece of a backup's history, which a restore uploads to a node in one step.

    ``retired`` is the retired cluster whose history it is, or 0 for that of the node's own cluster.
    """

    inventory: Inventory
    blocks: list[Sealed]
    retired: ClusterId = 0

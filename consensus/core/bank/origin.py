"""What a cluster's state has inherited from earlier incarnations of the bank.

A reset inherits nothing. A restore inherits the log of the backup's incarnation up to the backup's slot, and
whatever that incarnation had inherited. From this, the site can tell whether a payment that it once answered
is still in the bank.
"""

import zlib
from typing import Final

import msgspec

from consensus.protocol.types import Slot

ANCESTORS_MAX: Final = 16


class Ancestor(msgspec.Struct, frozen=True):
    """An earlier incarnation from whose backup this state descends. The backup has its log up to ``slot``.

    ``bank`` is the identity of the bank that was backed up, or empty if that is not known. ``undecided`` is
    empty unless a release up to 0.10 made the restore. It then has the transactions that this cluster was
    coordinating during the backup. The restored bank decided them again, perhaps differently.
    """

    incarnation: int
    slot: Slot
    undecided: tuple[str, ...] = ()
    bank: str = ""


class Origin(msgspec.Struct, frozen=True):
    """The inherited incarnations, newest first. ``complete`` is false if there may be others."""

    complete: bool = False
    ancestors: tuple[Ancestor, ...] = ()

    def encode(self) -> bytes:
        """Encode the origin with a checksum of its own, because the state's hash omits it."""
        data = msgspec.msgpack.encode(self)
        return zlib.crc32(data).to_bytes(4) + data

    @classmethod
    def decode(cls, value: object) -> Origin:
        """Inverse of :meth:`encode`. Raises ValueError if ``value`` is damaged."""
        if not isinstance(value, bytes) or zlib.crc32(value[4:]).to_bytes(4) != value[:4]:
            raise ValueError("wrong checksum")
        return msgspec.msgpack.decode(value[4:], type=cls)

    @classmethod
    def unnamed(cls, slot: Slot) -> Origin:
        """The origin of a state that was restored up to ``slot`` from an unknown incarnation.

        That incarnation gets the number 0, which no real one has.
        """
        return cls(complete=False, ancestors=(Ancestor(0, slot),))

    def restored_from(self, ancestor: Ancestor) -> Origin:
        ancestors = (ancestor, *self.ancestors)
        return Origin(self.complete and len(ancestors) <= ANCESTORS_MAX, ancestors[:ANCESTORS_MAX])

    def last_inherited_slot(self) -> Slot | None:
        """The slot at which this incarnation began; None if that is not known."""
        if self.ancestors:
            return self.ancestors[0].slot
        return 0 if self.complete else None

    def descends_from(self, bank: str) -> bool:
        return bool(bank) and any(ancestor.bank == bank for ancestor in self.ancestors)

    def of_bank(self, bank: str) -> Origin:
        """This origin without the ancestors that are known to belong to other banks than ``bank``.

        Other banks use the same numbers for their incarnations.
        """
        own = tuple(ancestor for ancestor in self.ancestors if not bank or ancestor.bank in ("", bank))
        return Origin(self.complete, own)

    def may_inherit(self, incarnation: int) -> bool:
        """Whether this state may contain any transactions of the earlier ``incarnation``."""
        return not self.complete or any(ancestor.incarnation == incarnation for ancestor in self.ancestors)

    def holds(self, tx: str, incarnation: int, slot: Slot) -> bool | None:
        """Whether this state contains the outcome of ``tx``, which ``incarnation`` logged in ``slot``.

        Returns None if that is not known. ``slot`` must be a slot of this cluster's log.
        """
        for ancestor in self.ancestors:
            if ancestor.incarnation == incarnation:
                return None if tx in ancestor.undecided else slot <= ancestor.slot
        return False if self.complete else None

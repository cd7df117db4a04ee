"""What a ``transfer_many`` was given, and what the bank has answered. Internal.

The result's ``progress`` and ``runs`` are computed from this record, on demand, since few callers read them.
"""

import zlib
from array import array
from collections.abc import Sequence
from functools import cached_property

import msgspec
import numpy as np
from msgspec.structs import replace

from consensus.client.bulks import restored
from consensus.client.bulks.shared import Decision, Flight, Progress, Resumes, encode_progress
from consensus.client.results import Run, TxResult
from consensus.protocol.messages.bulk import PackedBulk
from consensus.protocol.messages.packed_arrays import Integers, as_tuple
from consensus.protocol.types import AccountId, ClusterId


class Transfers(msgspec.Struct, dict=True, eq=False):
    pairs: Integers
    """A row (sender, receiver) for each transfer."""
    amounts: Integers

    def sender(self, row: int) -> AccountId:
        return self.pairs.item(row, 0)

    @cached_property
    def checksum(self) -> int:
        checksum = 0
        for column in (self.pairs, self.amounts):
            checksum = zlib.crc32(np.ascontiguousarray(column, "<i8").ravel().data, checksum)
        return checksum


class Answer(msgspec.Struct, dict=True):
    """The logged outcome of one bulk or single transfer of a ``transfer_many``.

    For a bulk, ``sent`` is the bulk itself. For a single transfer, ``sent`` holds only the receiver's
    cluster. It is empty if the transaction was sent before the call was resumed.
    """

    flight: Flight
    result: TxResult
    sent: PackedBulk | Sequence[ClusterId]

    @cached_property
    def decision(self) -> Decision:
        assert self.result.stored is not None
        flight = self.flight._replace(cluster=self.result.clusters[0])
        return restored.decision_of(flight, self.result.stored.slot)

    def run(self, senders: Sequence[AccountId], receivers: Sequence[AccountId]) -> Run:
        stored = self.result.stored
        assert stored is not None
        result = replace(self.result, stored=replace(stored, states=as_tuple(stored.states)))
        destinations = _destinations(self.sent) if isinstance(self.sent, PackedBulk) else self.sent
        return Run(self.flight.rows, result, not self.flight.payer, senders, receivers, destinations)


class CallRecord(msgspec.Struct, frozen=True):
    """A snapshot of a ``transfer_many``. ``earlier`` is the progress that it was resumed from, if any."""

    transfers: Transfers
    earlier: Progress | None
    codes: bytes
    flights: Sequence[Flight]
    answers: Sequence[Answer]
    incarnation: int
    bank: str
    resumes: Resumes

    def progress(self) -> bytes:
        earlier = self.earlier or Progress(self.transfers.checksum, b"", [])
        flights = [flight._replace(rows=list(flight.rows)) for flight in self.flights]
        decisions = [*earlier.decisions, *[answer.decision for answer in self.answers]]
        progress = Progress(earlier.checksum, self.codes, flights, self.incarnation, decisions, self.resumes)
        return encode_progress(progress, self.bank)

    def runs(self) -> list[Run]:
        senders, receivers = (array("q", column.copy().tobytes()) for column in self.transfers.pairs.T)
        return [answer.run(senders, receivers) for answer in self.answers]


def _destinations(bulk: PackedBulk) -> Sequence[ClusterId]:
    """The cluster of each transfer's receiver."""
    if len(bulk.clusters) == 1:
        return array("H", bulk.clusters) * bulk.size
    homes = np.frombuffer(bulk.homes, np.uint8).take(np.frombuffer(bulk.pairs, "<u2")[1::2])
    return array("H", np.array(bulk.clusters, np.uint16).take(homes).tobytes())

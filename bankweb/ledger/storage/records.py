"""What the ledger stores of transactions, batches and Idempotency-Keys, and how it is encoded."""

import datetime
from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final, NamedTuple, cast

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from bankweb.ledger.gateway import Legs, gateway, identity, incarnation
from bankweb.ledger.models import RecordRow
from bankweb.ledger.schemas import AccountVersion, Kind, Opened, Outcome, Position, Source, StoredResult
from bankweb.ledger.search_keys import place_key
from bankweb.ledger.storage.references import Announcement
from bankweb.orchestration.bank import topology
from consensus.client.results import ABORTED, COMMITTED, UNKNOWN, TxResult
from consensus.protocol.births import opening
from consensus.protocol.types import TxId

UNKNOWN_OUTCOME_JSON: Final = b'"outcome":"unknown"'
BATCH_JSON: Final = b'{"results":['
REFERENCE_JSON: Final = b'"reference":'

type Spans = list[list[Any]]
"""Transaction ids in the order of the request, written as ranges ("spans") of consecutive numbers.

Each span is ``[client session in hex, first number, last number]``.
"""


class Claiming(msgspec.Struct, frozen=True, tag=True):
    """A request's attempt to claim an Idempotency-Key for the transaction ids ``tx_ids``.

    ``actor`` is the owner of the key, and ``body_hash`` is a hash of the request's content.
    ``announced`` are its transactions with a reference, which are stored and deleted with the claim.
    """

    actor: str
    key: str
    body_hash: str
    tx_ids: Spans
    incarnation: int = 0
    bank: str = ""
    announced: list[Announcement] = []


class StoredClaim(msgspec.Struct, frozen=True):
    """The stored claim of an Idempotency-Key.

    ``is_new`` is true if the current request made the claim, and false if an earlier one did. ``answer`` is
    the body of the final response, or None until that is stored.
    """

    id: int
    is_new: bool
    actor: str
    key: str
    body_hash: str
    tx_ids: Spans
    answer: bytes | None
    created: datetime.datetime
    incarnation: int = 0
    bank: str = ""


class Record(msgspec.Struct, frozen=True, dict=True, tag="Ended"):
    """One transaction that this site sends: its request, and later its result.

    The file of :mod:`.unstored` may hold records that earlier releases wrote. So the msgspec ``tag`` must not
    change, and a new field needs a default.

    Attributes:
        claim: the claim of its Idempotency-Key. A final ``body`` becomes the answer to every repeat.
        incarnation, bank: where it was sent; 0 and "" if that is not known.
        body: :attr:`result` as JSON, which is stored as it is. Empty until :meth:`resolved`.
        reference: the caller's own text, or "". ``body`` has it too, and so every place that stores a result.
        is_keyed: whether its request is known to have had an Idempotency-Key.
        conditions: flat triples, as the bank takes them. Only sending needs them, so no row has them.
    """

    legs: Legs
    source: Source
    actor: str
    claim: StoredClaim | None = None
    incarnation: int = 0
    bank: str = ""
    body: bytes = b""
    reference: str = ""
    is_keyed: bool = False
    conditions: tuple[int, ...] = ()

    @classmethod
    def opening(cls, count: int, source: Source, actor: str, *, is_keyed: bool) -> Record:
        legs, conditions = opening(topology().accounts, count)
        return cls(legs, source, actor, is_keyed=is_keyed, conditions=conditions)

    @property
    def is_opening(self) -> bool:
        """Whether the transaction opens accounts.

        An opening has one leg, which changes nothing and names the account whose cluster opens accounts.
        """
        return len(self.legs) == 2

    @property
    def content(self) -> object:
        """The fields that a retry must repeat. Their hash is stored, so their encoding must not change."""
        if self.conditions:
            return self.legs, self.reference, self.conditions
        return (self.legs, self.reference) if self.reference else self.legs

    @property
    def is_item(self) -> bool:
        return self.source == "batch"

    def sent_in(self, incarnation: int, bank: str, claim: StoredClaim | None = None) -> Record:
        """A copy that records the incarnation and the bank in which the transaction was sent, and its claim.

        ``claim`` is the stored Idempotency-Key of its request. An item of a batch gets none, because the
        claim is stored with the whole batch.
        """
        return replace(self, incarnation=incarnation, bank=bank, claim=None if self.is_item else claim)

    def resolved(self, result: TxResult) -> Record:
        """A copy with the bank's answer ``result``, even if its outcome is still ``unknown``."""
        sent_in = self.incarnation or gateway().incarnation or incarnation()
        transaction = transaction_of(result, self.reference)
        if self.body:  # this answers a later question, whose time is not the transaction's
            transaction.latency_ms = 0.0
        if result.final and result.resolved_in > sent_in:  # its slot may exist only in that incarnation
            transaction.resolved_in = result.resolved_in
        record = replace(self, body=encode(transaction), incarnation=sent_in, bank=self.bank or identity())
        vars(record)["result"] = transaction  # spares decoding it
        return record

    def unanswered(self, tx_id: TxId) -> Record:
        clusters = gateway().clusters_of(self.legs)
        result = TxResult(tx_id, UNKNOWN, "no_answer", clusters, self.legs, None, 0, 0.0)
        return replace(self, body=encode(transaction_of(result, self.reference)))

    def announced_as(self, tx_id: TxId) -> Announcement:
        body, legs = self.unanswered(tx_id).body, encode(self.leg_pairs).decode()
        return Announcement(str(tx_id), self.reference, body, legs, self.source, self.actor, self.is_keyed)

    @cached_property
    def result(self) -> StoredResult:
        return decode_result(self.body)

    @property
    def tx(self) -> str:
        assert self.result.id is not None, "only an item of a batch can be refused without an id"
        return self.result.id

    @property
    def is_final(self) -> bool:
        return self.result.outcome in (COMMITTED, ABORTED)

    @property
    def is_open(self) -> bool:
        return self.result.outcome == UNKNOWN

    @property
    def leg_pairs(self) -> list[list[int]]:
        """``[account, delta]`` for each leg. Releases up to 0.9 stored none for the items of a batch."""
        return [list(leg) for leg in zip(self.legs[::2], self.legs[1::2], strict=True)]

    def places(self) -> dict[int, bytes | None]:
        """For each account, the key that sorts this transaction among the account's transactions.

        The key is None if the account's version is not known.
        """
        if self.is_opening:
            return {}
        versions, is_committed = self.result.accounts, self.result.outcome == COMMITTED
        return {
            account: place_key(self.incarnation, after.version, is_committed and delta != 0)
            if self.incarnation and (after := versions.get(str(account)))
            else None
            for account, delta in zip(self.legs[::2], self.legs[1::2], strict=True)
        }


type TimedRecord = tuple[Record, datetime.datetime]
"""A record with the time of its first answer."""


class Steps(NamedTuple):
    """The trace events of one transaction. ``body`` is a JSON list, compressed with zlib."""

    tx: str
    body: bytes


class BatchEnded(msgspec.Struct, frozen=True, tag=True):
    """The answer to a batch request, ready to be stored. ``body`` is JSON with the list ``results``.

    Each item of ``spans`` is (session, first number, last number, index in the results at which the span
    starts).

    ``singles`` are the transactions whose outcome was unknown at first. Each of them also gets its own row,
    like a transaction that was sent alone, so that its outcome can be requested later.

    ``legs`` has the legs of each item. Releases up to 0.9 stored only ``payers``.
    """

    body: bytes
    spans: list[tuple[str, int, int, int]]
    claim: StoredClaim | None = None
    singles: list[Record] = []
    incarnation: int = 0
    payers: list[int] = []
    bank: str = ""
    legs: list[Legs] = []


def spans_of(tx_ids: Sequence[TxId]) -> Spans:
    spans: Spans = []
    previous_id: TxId | None = None
    for tx_id in tx_ids:
        if (
            previous_id is not None
            and tx_id.session == previous_id.session
            and tx_id.number == previous_id.number + 1
        ):
            spans[-1][2] = tx_id.number  # the new last number of the current span
        else:
            spans.append([tx_id.session.hex(), tx_id.number, tx_id.number])
        previous_id = tx_id
    return spans


def tx_ids_of(spans: Spans) -> list[TxId]:
    return [
        TxId(bytes.fromhex(session), number)
        for session, first, last in spans
        for number in range(first, last + 1)
    ]


def indexed_spans_of(tx_ids: Sequence[TxId]) -> list[tuple[str, int, int, int]]:
    """Like :func:`spans_of`, but each span also has the index of its first id in ``tx_ids``.

    A span is (session in hex, first number, last number, index). Empty ids, which belong to transactions that
    were never submitted, are left out.
    """
    indexed_spans: list[tuple[str, int, int, int]] = []
    index = 0
    for session, first, last in spans_of(tx_ids):
        if session:
            indexed_spans.append((session, first, last, index))
        index += last - first + 1
    return indexed_spans


encode = msgspec.json.Encoder().encode
decode_result = msgspec.json.Decoder(StoredResult).decode


def transaction_of(result: TxResult, reference: str = "") -> StoredResult:
    return StoredResult(
        id=str(result.id) if result.id.session else None,
        outcome=cast("Outcome", result.outcome),
        reason=result.reason,
        kind=cast("Kind", result.kind),
        clusters=list(result.clusters),
        positions=[Position(**position) for position in result.positions],
        accounts={str(account): AccountVersion(**after) for account, after in result.accounts.items()},
        epoch=result.epoch,
        latency_ms=round(result.latency_ms, 3),
        reference=reference or UNSET,
        opened=Opened(result.opened[0], result.opened[-1]) if result.opened else UNSET,
    )


def text_of_spans(spans: Spans) -> str:
    return encode(spans).decode()


def reference_in(body: bytes) -> str:
    return (REFERENCE_JSON in body and decode_result(body).reference) or ""


def record_from_row(row: RecordRow) -> Record:
    """Rebuild a record from its database row. Its ``claim`` is not in the row, and stays None."""
    return Record(
        legs=tuple(value for leg in msgspec.json.decode(row.legs) for value in leg),
        source=row.source,
        actor=row.actor,
        incarnation=row.incarnation or 0,
        bank=row.bank or "",
        body=bytes(row.body),
        reference=reference_in(bytes(row.body)),
        is_keyed=bool(row.is_keyed),
    )


class _BatchAnswer(msgspec.Struct):
    results: list[msgspec.Raw]


_batch_answer_decoder = msgspec.json.Decoder(_BatchAnswer)


def split_batch_results(body: bytes) -> list[bytes]:
    """Split a batch's response into its results. Each stays JSON, so only the needed ones are decoded."""
    return [bytes(result) for result in _batch_answer_decoder.decode(body).results]


def join_batch_results(results: Sequence[bytes]) -> bytes:
    return BATCH_JSON + b",".join(results) + b"]}"

"""What the ledger stores (transactions, batches and Idempotency-Keys), and its queries.

The queries run on the reader and writer threads of :mod:`bankweb.store`.
"""

import datetime
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import Any, Final, NamedTuple, cast

import msgspec
from django.conf import settings
from django.db import connection
from django.db.models import QuerySet
from django.utils import timezone
from msgspec import UNSET
from msgspec.structs import replace

from bankweb.ledger import lost_keys, references, spent_keys, stored_sessions
from bankweb.ledger.gateway import Legs, gateway, identity, incarnation
from bankweb.ledger.models import Batch, Claim, Kept, KeptLeg, RecordRow, Span
from bankweb.ledger.references import IDS_PER_QUERY_MAX, Announcement
from bankweb.ledger.schemas import AccountVersion, Kind, Opened, Outcome, Position, Source, StoredResult
from bankweb.ledger.search_keys import place_key
from bankweb.orchestration.bank import topology
from consensus.client.results import ABORTED, COMMITTED, UNKNOWN, TxResult
from consensus.protocol.births import opening
from consensus.protocol.types import TxId, parse_tx_id

PRUNE_EVERY: Final = 250
BATCHES_PER_PRUNE: Final = 10
UNKNOWN_OUTCOME_JSON: Final = b'"outcome":"unknown"'
BATCH_JSON: Final = b'{"results":['
_VACANT: Final = "[]"
_REFERENCE_JSON: Final = b'"reference":'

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
    """One transaction of this site, from the view that receives it to its row, and back.

    The file of :mod:`.unstored` holds records of earlier releases. So the tag stays, and a new field needs a
    default.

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
        """Its only leg changes nothing, and names the account whose cluster opens accounts."""
        return len(self.legs) == 2

    @property
    def content(self) -> object:
        """What must be the same in a repeat. Its hash is stored, so a request must keep its encoding."""
        if self.conditions:
            return self.legs, self.reference, self.conditions
        return (self.legs, self.reference) if self.reference else self.legs

    @property
    def is_item(self) -> bool:
        return self.source == "batch"

    def sent_in(self, incarnation: int, bank: str, claim: StoredClaim | None = None) -> Record:
        """The claim of a batch is stored with the whole, and not with an item."""
        return replace(self, incarnation=incarnation, bank=bank, claim=None if self.is_item else claim)

    def resolved(self, result: TxResult) -> Record:
        """With the bank's answer, even if its outcome is still ``unknown``."""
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
        """Its place among the transactions of each account; None if the version is not known."""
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
    """The record of a batch whose request has ended. ``body`` has the stored results, under ``results``.

    Each item of ``spans`` is (session, first number, last number, index in the results at which the span
    starts).

    ``singles`` are the transactions whose outcome was unknown at first. Each of them also gets its own row,
    like a transaction that was sent alone, so that its outcome can be requested later.

    ``legs`` has those of each item. Releases up to 0.9 had only ``payers``.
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


# Raw SQL: these statements run for every transaction, and the ORM would take longer than the query itself.
_INSERT_CLAIM: Final = """
    INSERT INTO ledger_claim (actor, key, body_hash, tx_ids, created, incarnation, bank)
    VALUES (%s, %s, %s, %s, %s, %s, %s)
    ON CONFLICT (actor, key) DO UPDATE SET
        tx_ids = excluded.tx_ids, created = excluded.created, incarnation = excluded.incarnation,
        bank = excluded.bank
    WHERE ledger_claim.tx_ids = '[]' AND ledger_claim.body_hash = excluded.body_hash
"""
_INSERT_KEPT: Final = """
    INSERT INTO ledger_kept (tx, outcome, body, legs, source, actor, created, incarnation, bank, is_keyed)
    VALUES (%s, %s, %s, %s, %s, %s, %s, %s, %s, %s)
    ON CONFLICT (tx) DO UPDATE SET outcome = excluded.outcome, body = excluded.body
    WHERE ledger_kept.outcome = 'unknown'
"""
_HIGHEST_PLACE: Final = (
    "(SELECT place FROM ledger_keptleg WHERE account = %s AND bank = {} ORDER BY place DESC LIMIT 1)"
)
_INSERT_LEG: Final = f"""
    INSERT INTO ledger_keptleg (account, kept_id, outcome, bank, place)
    SELECT %s, id, %s, coalesce(bank, ''),
        coalesce(%s, {_HIGHEST_PLACE.format("kept.bank")}, {_HIGHEST_PLACE.format("''")}, %s)
    FROM ledger_kept kept WHERE tx = %s
    ON CONFLICT (kept_id, account) DO UPDATE
    SET outcome = excluded.outcome, place = coalesce(%s, ledger_keptleg.place)
    WHERE ledger_keptleg.outcome = 'unknown'
"""
_ANSWER_CLAIM: Final = "UPDATE ledger_claim SET answer = %s WHERE id = %s AND tx_ids = %s AND answer IS NULL"


# --- keys ----------------------------------------------------------------------------------------


def claim(attempts: list[Claiming]) -> list[StoredClaim | None]:
    """Claim each key that is new or vacant. Returns the claim that now holds it, or None if it is spent."""
    now = timezone.now()
    created = connection.ops.adapt_datetimefield_value(now)
    rows = [
        (
            each.actor,
            each.key,
            each.body_hash,
            _text_of(each.tx_ids),
            created,
            each.incarnation or None,
            each.bank,
        )
        for each in attempts
    ]
    actors, keys = {attempt.actor for attempt in attempts}, {attempt.key for attempt in attempts}
    # The index begins with the actor. Without that condition, the database would read every key.
    which = f"actor IN ({', '.join(['%s'] * len(actors))}) AND key IN ({', '.join(['%s'] * len(keys))})"
    with connection.cursor() as cursor:
        cursor.executemany(_INSERT_CLAIM, rows)
        cursor.execute(
            f"SELECT id, actor, key, body_hash, tx_ids FROM ledger_claim WHERE {which}", [*actors, *keys]
        )
        id_by_content = {held[1:]: held[0] for held in cursor.fetchall()}
        spent = spent_keys.among_with(cursor, (row[:2] for row in rows))
        new = [
            attempt
            for attempt, row in zip(attempts, rows, strict=True)
            if row[:2] not in spent and row[:4] in id_by_content
        ]
        lost_keys.store_ids(cursor, _last_ids(new))
    claims: list[StoredClaim | None] = []
    for attempt, row in zip(attempts, rows, strict=True):
        if row[:2] in spent:
            Claim.objects.filter(actor=attempt.actor, key=attempt.key).delete()
            claims.append(None)
        elif (row_id := id_by_content.get(row[:4])) is not None:
            claims.append(
                StoredClaim(
                    row_id, True, *row[:3], attempt.tx_ids, None, now, attempt.incarnation, attempt.bank
                )
            )
        else:
            claims.append(_earlier_claim(Claim.objects.get(actor=attempt.actor, key=attempt.key)))
    _insert_references(new)
    return claims


def _last_ids(attempts: list[Claiming]) -> list[tuple[str, int]]:
    return [(session, last) for attempt in attempts for session, _, last in attempt.tx_ids]


def _text_of(spans: Spans) -> str:
    return encode(spans).decode()


def announce(attempts: list[Claiming]) -> list[None]:
    """Store the references. A request without a key needs only this part of a claim."""
    stored_sessions.advance(stored_sessions.highest(_last_ids(attempts)))
    _insert_references(attempts)
    return [None] * len(attempts)


def _insert_references(attempts: list[Claiming]) -> None:
    references.insert(
        [(each, attempt.incarnation, attempt.bank) for attempt in attempts for each in attempt.announced]
    )


def find_claim(actor: str, key: str) -> StoredClaim | None:
    row = Claim.objects.select_related("batch").filter(actor=actor, key=key).exclude(tx_ids=_VACANT).first()
    return None if row is None else _earlier_claim(row)


def _earlier_claim(row: Claim) -> StoredClaim:
    answer = bytes(row.answer) if row.answer is not None else None
    if row.batch is not None:
        answer = zlib.decompress(row.batch.body)
    return StoredClaim(
        id=row.pk,
        is_new=False,
        actor=row.actor,
        key=row.key,
        body_hash=row.body_hash,
        tx_ids=msgspec.json.decode(row.tx_ids),
        answer=answer,
        created=row.created,
        incarnation=row.incarnation or 0,
        bank=row.bank or "",
    )


def release(attempts: list[Claiming]) -> list[None]:
    """Vacate the keys of requests that had no effect, unless an answer has been stored for them since."""
    for attempt in attempts:
        own = Claim.objects.filter(actor=attempt.actor, key=attempt.key, tx_ids=_text_of(attempt.tx_ids))
        own.filter(answer__isnull=True, batch__isnull=True).update(tx_ids=_VACANT)
        references.withdraw([str(tx_id) for tx_id in tx_ids_of(attempt.tx_ids)])
    return [None] * len(attempts)


# --- outcomes ------------------------------------------------------------------------------------


def store_transactions(ended: list[Record]) -> list[None]:
    """Store transactions with their answers. A final outcome is never replaced, even by a late write."""
    now = connection.ops.adapt_datetimefield_value(timezone.now())
    rows = [
        (
            record.tx,
            record.result.outcome,
            record.body,
            encode(record.leg_pairs).decode(),
            record.source,
            record.actor,
            now,
            record.incarnation or None,
            record.bank,
            record.is_keyed,
        )
        for record in ended
    ]
    leg_rows = [
        (account, record.result.outcome, place, account, account, b"", record.tx, place)
        for record in ended
        for account, place in record.places().items()
    ]
    # The row may be another request's by now: its key was vacated, or the database restored from a backup.
    claim_answers = [
        (record.body, record.claim.id, _text_of(record.claim.tx_ids))
        for record in ended
        if record.claim and record.is_final
    ]
    with connection.cursor() as cursor:
        cursor.executemany(_INSERT_KEPT, rows)
        if leg_rows:
            cursor.executemany(_INSERT_LEG, leg_rows)
        if claim_answers:
            cursor.executemany(_ANSWER_CLAIM, claim_answers)
    references.conclude(
        [
            (record.result.outcome, record.body, record.incarnation or None, record.bank, record.tx)
            for record in ended
            if record.reference
        ]
    )
    _complete_items({record.tx: record.body for record in ended if record.is_item and record.is_final})
    _prune_if_due(len(ended))
    return [None] * len(ended)


def _complete_items(body_by_tx: dict[str, bytes]) -> None:
    """Put outcomes that were unknown into their batches, which outlive the items' own rows."""
    body_by_id = {parse_tx_id(tx): body for tx, body in body_by_tx.items()}
    for session in sorted({tx_id.session for tx_id in body_by_id}):
        bodies = {tx_id.number: body for tx_id, body in body_by_id.items() if tx_id.session == session}
        spans = Span.objects.filter(session=session.hex(), first__lte=max(bodies), last__gte=min(bodies))
        for span in spans.order_by("first"):
            if numbers := [number for number in bodies if span.first <= number <= span.last]:
                with _changing_results(span.batch_id) as stored:
                    for number in numbers:
                        if UNKNOWN_OUTCOME_JSON in stored[index := span.offset + number - span.first]:
                            stored[index] = bodies[number]


@contextmanager
def _changing_results(batch_id: int) -> Iterator[list[bytes]]:
    row = Batch.objects.filter(pk=batch_id)
    body = row.select_for_update().values_list("body", flat=True).get()
    results = split_batch_results(zlib.decompress(body))
    yield results
    row.update(body=zlib.compress(join_batch_results(results), level=1))


def store_steps(found: list[Steps]) -> list[bool]:
    """Store the trace events of transactions. A result is False if its transaction has no row (yet)."""
    with connection.cursor() as cursor:
        return [_update_steps_column(cursor, item) for item in found]


def _update_steps_column(cursor: Any, item: Steps) -> bool:
    # Raw SQL, because this can run 300 times a second and the ORM takes several times as long.
    cursor.execute("UPDATE ledger_kept SET steps = %s WHERE tx = %s", (item.body, item.tx))
    return bool(cursor.rowcount)


def store_batches(ended: list[BatchEnded]) -> list[None]:
    """Store the responses to batches. If a batch is already stored, only its unknown outcomes change."""
    for batch in ended:
        if batch.claim is not None:  # sites that answer the same key take turns
            Claim.objects.select_for_update().filter(pk=batch.claim.id).values_list("pk").first()
        if batch.singles:
            store_transactions(batch.singles)
        batch_id = _stored_batch_id(batch)
        if batch_id is not None:
            _complete_batch(batch_id, batch.body)
        else:
            batch_id = Batch.objects.create(
                body=zlib.compress(batch.body, level=1),
                payers=msgspec.msgpack.encode(batch.payers) if batch.payers else None,
                legs=msgspec.msgpack.encode(batch.legs) if batch.legs else None,
                is_keyed=batch.claim is not None,
                created=timezone.now(),
                incarnation=batch.incarnation or None,
                bank=batch.bank,
            ).pk
            Span.objects.bulk_create(
                Span(batch_id=batch_id, session=session, first=first, last=last, offset=offset)
                for session, first, last, offset in batch.spans
            )
            # An item may have been resolved and stored while this write was held up.
            _complete_items(final_bodies([item.tx for item in batch.singles if item.is_open]))
        if batch.claim is not None:
            Claim.objects.filter(pk=batch.claim.id, tx_ids=_text_of(batch.claim.tx_ids)).update(
                batch=batch_id
            )
        _conclude_references(batch)
    _prune_if_due(PRUNE_EVERY, len(ended))
    return [None] * len(ended)


def _complete_batch(batch_id: int, body: bytes) -> None:
    """The bank deletes an outcome once one site has stored it, and then tells any other ``unknown``."""
    learned = {}
    with _changing_results(batch_id) as stored:
        for index, new in enumerate(split_batch_results(body)):
            was_unknown = UNKNOWN_OUTCOME_JSON in stored[index]
            if was_unknown:
                stored[index] = new
            if was_unknown != (UNKNOWN_OUTCOME_JSON in new):
                learned[decode_result(stored[index]).id] = stored[index]
    singles = Kept.objects.filter(outcome=UNKNOWN).defer("steps").in_bulk(list(learned), field_name="tx")
    if singles:
        store_transactions([replace(record_from_row(singles[tx]), body=learned[tx]) for tx in singles])


def _conclude_references(batch: BatchEnded) -> None:
    if _REFERENCE_JSON in batch.body:
        items = [(decode_result(body), body) for body in split_batch_results(batch.body)]
        references.conclude(
            [
                (result.outcome, body, batch.incarnation or None, batch.bank, result.id)
                for result, body in items
                if result.reference and result.id
            ]
        )


def _stored_batch_id(batch: BatchEnded) -> int | None:
    if not batch.spans:
        return None
    session, first, _, _ = batch.spans[0]
    return Span.objects.filter(session=session, first=first).values_list("batch", flat=True).first()


def delete_first(count: int, rows: QuerySet[Any]) -> None:
    # Two queries, because PostgreSQL may read the whole table to join it with a subquery.
    if pks := list(rows.values_list("pk", flat=True)[:count]):
        rows.model.objects.filter(pk__in=pks).only("pk").delete()


_rows_since_prune = 0


def _prune_if_due(written_row_count: int, written_batch_count: int = 0) -> None:
    """Count the written rows. After every ``PRUNE_EVERY`` of them, delete expired and surplus rows.

    Payments wait while this runs, and the keys of a whole day may expire during a pause. So it deletes only a
    portion, which is larger than what was written, so that a backlog shrinks.
    """
    global _rows_since_prune  # noqa: PLW0603  (only the writer thread runs this)
    _rows_since_prune += written_row_count
    if _rows_since_prune < PRUNE_EVERY:
        return
    row_portion, batch_portion = 2 * _rows_since_prune, BATCHES_PER_PRUNE + written_batch_count
    _rows_since_prune = 0
    # The answers under keys expire by age. Other batches and transactions are limited in number.
    cutoff = timezone.now() - datetime.timedelta(hours=settings.KEY_HOURS)
    expired_batches = Batch.objects.filter(is_keyed=True, created__lt=cutoff).order_by("created")
    batch_pks = list(expired_batches.values_list("pk", flat=True)[:batch_portion])
    _spend(Claim.objects.filter(created__lt=cutoff).order_by("created")[:row_portion])
    if batch_pks:
        _spend(Claim.objects.filter(batch__in=batch_pks))
        delete_first(batch_portion, Batch.objects.filter(pk__in=batch_pks))
    delete_first(
        batch_portion, Batch.objects.filter(is_keyed=False).order_by("-pk")[settings.KEPT_BATCHES_MAX :]
    )
    _delete_surplus_transactions(row_portion)


def _spend(claims: QuerySet[Claim]) -> None:
    if rows := list(claims.values_list("pk", "actor", "key")):
        spent_keys.add(row[1:] for row in rows)
        Claim.objects.filter(pk__in=[row[0] for row in rows]).delete()


def _delete_surplus_transactions(portion: int) -> None:
    """Transfers that were sent by hand have their own bound, so that programs do not displace them."""
    pks, kept_max = Kept.objects.values_list("pk", flat=True), settings.KEPT_TRANSACTIONS_MAX
    newest_pk = pks.order_by("-pk").first() or 0
    of_programs = pks.filter(source__in=("rest", "batch"), pk__lte=newest_pk - kept_max)
    by_hand = pks.filter(source="form").order_by("-pk")[kept_max:]
    if surplus := [*of_programs[:portion], *by_hand[:portion]]:
        KeptLeg.objects.filter(kept__in=surplus).delete()
        Kept.objects.filter(pk__in=surplus).delete()


# --- reading -------------------------------------------------------------------------------------


def find(tx: str) -> Kept | None:
    return Kept.objects.filter(tx=tx).defer("steps").first()


def reference_in(body: bytes) -> str:
    return (_REFERENCE_JSON in body and decode_result(body).reference) or ""


def record_from_row(row: RecordRow) -> Record:
    """The record that was written, without its ``claim``."""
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


def steps(tx: str) -> bytes | None:
    body = Kept.objects.filter(tx=tx).values_list("steps", flat=True).first()
    return None if body is None else bytes(body)


def page(before: int, limit: int, outcome: str = "") -> Sequence[Kept]:
    rows = Kept.objects.filter(pk__lt=before).defer("steps")
    if outcome:
        rows = rows.filter(outcome=outcome)
    return list(rows.order_by("-pk")[:limit])


def final_bodies(txs: Sequence[str]) -> dict[str, bytes]:
    bodies: dict[str, bytes] = {}
    for start in range(0, len(txs), IDS_PER_QUERY_MAX):
        rows = Kept.objects.filter(tx__in=txs[start : start + IDS_PER_QUERY_MAX]).exclude(outcome=UNKNOWN)
        bodies |= {tx: bytes(body) for tx, body in rows.values_list("tx", "body")}
    return bodies


def unresolved_rows(limit: int) -> Sequence[Kept]:
    rows = Kept.objects.filter(outcome=UNKNOWN).exclude(legs="[]").defer("steps")
    return list(rows.order_by("-pk")[:limit])


def _span_of(tx_id: TxId) -> Span | None:
    earlier_spans = Span.objects.filter(session=tx_id.session.hex(), first__lte=tx_id.number)
    span = earlier_spans.select_related("batch").order_by("-first").first()
    return span if span is not None and tx_id.number <= span.last else None


def payer_in_batch(tx_id: TxId) -> int:
    """0 if that is not stored."""
    span = _span_of(tx_id)
    if span is None or span.batch.payers is None:
        return 0
    return msgspec.msgpack.decode(span.batch.payers, type=list[int])[span.offset + tx_id.number - span.first]


class StoredBatch(NamedTuple):
    """A batch from its row, or from :mod:`.unstored`. ``index_found`` is that of the item looked for."""

    body: bytes
    legs: Sequence[Legs]
    incarnation: int
    bank: str
    is_keyed: bool
    created: datetime.datetime
    index_found: int

    def items(self, which: slice) -> list[Record]:
        bodies = split_batch_results(self.body)
        legs = self.legs or [()] * len(bodies)
        return [
            Record(
                each, "batch", "", None, self.incarnation, self.bank, body, reference_in(body), self.is_keyed
            )
            for each, body in zip(legs[which], bodies[which], strict=True)
        ]

    def item_found(self) -> TimedRecord:
        return self.items(slice(self.index_found, self.index_found + 1))[0], self.created


def find_batch(tx_id: TxId) -> StoredBatch | None:
    span = _span_of(tx_id)
    if span is None:
        return None
    row, index = span.batch, span.offset + tx_id.number - span.first
    legs = [] if row.legs is None else msgspec.msgpack.decode(row.legs, type=list[Legs])
    body = zlib.decompress(row.body)
    return StoredBatch(body, legs, row.incarnation or 0, row.bank or "", row.is_keyed, row.created, index)


class _BatchAnswer(msgspec.Struct):
    results: list[msgspec.Raw]


_batch_answer_decoder = msgspec.json.Decoder(_BatchAnswer)


def split_batch_results(body: bytes) -> list[bytes]:
    """Split a batch's response into its results. Each stays JSON, so only the needed ones are decoded."""
    return [bytes(result) for result in _batch_answer_decoder.decode(body).results]


def join_batch_results(results: Sequence[bytes]) -> bytes:
    return BATCH_JSON + b",".join(results) + b"]}"

"""Merges the Idempotency-Keys, references and bulk requests of a backup into the site's tables.

Nothing is deleted, and no outcome is forgotten.

A key is *disputed* if the site and the backup have it for different payments. That happens when a program
repeats a key in a new bank, into which a backup is then restored. The restore undoes the site's payment and
brings back the backup's. If the site kept its own record, it would advise paying again under a new key. So
the backup's payment takes over the key, but only once the bank is restored.
"""

import zlib
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, assert_never

import msgspec
from django.conf import settings
from django.db import connection
from django.db.models import Max, QuerySet
from msgspec.structs import asdict

from bankweb.identity import action_log
from bankweb.ledger import undone
from bankweb.ledger.books import owners
from bankweb.ledger.books.owners import Owners
from bankweb.ledger.files import bulk_loads, bulks
from bankweb.ledger.files.bulk_statuses import INTERRUPTED, LOADS, saved_codes
from bankweb.ledger.gateway import Legs
from bankweb.ledger.models import (
    Batch,
    Bulk,
    BulkChanges,
    BulkPart,
    BulkTransfers,
    Claim,
    FormerOwner,
    Kept,
    Referenced,
    SpentKey,
    StoredSession,
)
from bankweb.ledger.storage import key_rows, outcome_rows, records, references, spent_keys, stored_sessions
from bankweb.ledger.storage.references import Announcement
from consensus.backups import chunks
from consensus.backups.site_books import Merged
from consensus.client.results import UNKNOWN
from consensus.protocol.messages.bulk import NOT_RUN

_NO_IDS: Final = "[]"


class Merge(NamedTuple):
    """One chunk of a backup to merge. ``head`` names the backup's database and its users.

    ``origins`` says from which incarnations the bank's state was restored. It is empty before the restore.
    """

    head: chunks.Head
    chunk: chunks.Chunk
    origins: undone.Origins

    def awards(self, backed_up: chunks.Key | chunks.BulkRow, present: Claim | Bulk) -> bool:
        """Whether the backup's payment gets an Idempotency-Key that the site has used for another payment.

        It does if the bank was restored from the incarnation in which ``backed_up`` was sent, and the site's
        payment (``present``) is not from the present incarnation.
        """
        return self.inherits(backed_up) and undone.is_past(present.incarnation, present.bank)

    def inherits(self, row: chunks.Key | chunks.BulkRow | Claim) -> bool:
        """Whether ``row`` was sent in an incarnation from which the bank's present state was restored."""
        return any(
            ancestor.incarnation == row.incarnation
            for origin in self.origins.values()
            for ancestor in origin.of_bank(row.bank or "").ancestors
        )


def merge(merge: Merge) -> Merged:
    here, disputes = owners.of(merge.head), []
    for name in here.added:
        action_log.insert("restore", "person-restored", {"name": name})
    match merge.chunk:
        case chunks.Keys(rows):
            disputes = _keys(merge, here, rows)
        case chunks.Bulks(rows):
            disputes = [bulk.row.key for bulk in rows if not _bulk(merge, here, bulk)]
        case chunks.References(rows):
            _references(_worth_storing(Referenced.objects.all(), settings.KEPT_REFERENCES_MAX, here, rows))
        case chunks.Listed(rows):
            _listed(_worth_storing(Kept.objects.all(), settings.KEPT_TRANSACTIONS_MAX, here, rows))
        case chunks.SpentKeys():
            _spent_keys(here, merge.chunk)
        case chunks.End(sessions):
            stored_sessions.merge(
                StoredSession(id=id, last=last, lost_from=lost_from, lost_to=lost_to)
                for id, last, lost_from, lost_to in sessions
            )
        case _:
            assert_never(merge.chunk)
    return Merged(bool(disputes), here.added)


# --- keys ----------------------------------------------------------------------------------------


def _keys(merge: Merge, here: Owners, rows: list[chunks.Key]) -> list[str]:
    """Add the backup's Idempotency-Keys (``rows``) with their answers.

    Returns the keys that the site has used for other payments, and that the backup could not take over.
    """
    by_key = {(here.here(row.owner), row.key): row for row in rows}
    for key in spent_keys.among(by_key):
        del by_key[key]
    claims = Claim.objects.filter(
        actor__in={owner for owner, _ in by_key}, key__in={key for _, key in by_key}
    )
    present = {(claim.actor, claim.key): claim for claim in claims.select_for_update()}
    new, disputed = [], []
    for (owner, text), row in by_key.items():
        values = asdict(row) | {"actor": owner, "batch": None}
        del values["owner"]
        if (claim := present.get((owner, text))) is None:
            new.append(Claim(**values))
        elif claim.tx_ids == row.tx_ids:
            if row.answer is not None and claim.answer is None:
                claims.filter(pk=claim.pk).update(answer=row.answer)
        elif row.tx_ids == _NO_IDS:
            pass
        elif claim.tx_ids == _NO_IDS or _takes_the_key(merge, row, claim):
            claims.filter(pk=claim.pk).update(**values)
        else:
            disputed.append(text)
    Claim.objects.bulk_create(new, ignore_conflicts=True)  # another site may just have got the key
    for (owner, text), row in by_key.items():
        if row.batch is not None:
            _batch(owner, text, row.tx_ids, row.batch)
    return disputed


def _takes_the_key(merge: Merge, row: chunks.Key, claim: Claim) -> bool:
    """Whether the backup's ``row`` replaces the site's record (``claim``) of the same Idempotency-Key.

    If ``row`` has no answer, its request may have done nothing, and ``claim`` may be the retry that paid.
    Then ``claim`` stays if it was sent in an incarnation from which the bank was restored.
    """
    is_answered = row.answer is not None or row.batch is not None
    return merge.awards(row, claim) and (is_answered or not merge.inherits(claim))


def _batch(owner: str, key: str, tx_ids: str, batch: chunks.Batch) -> None:
    claim = key_rows.find_claim(owner, key)
    if claim is None or claim.tx_ids != msgspec.json.decode(tx_ids):
        return
    payers = msgspec.msgpack.decode(batch.payers, type=list[int]) if batch.payers else []
    legs = msgspec.msgpack.decode(batch.legs, type=list[Legs]) if batch.legs else []
    body, ran_in, bank = zlib.decompress(batch.body), batch.incarnation or 0, batch.bank or ""
    if claim.answer is None or records.UNKNOWN_OUTCOME_JSON in claim.answer:
        outcome_rows.store_batches(
            [records.BatchEnded(body, batch.spans, claim, [], ran_in, payers, bank, legs)]
        )
        Batch.objects.filter(claim=claim.id).update(created=batch.created)


def _spent_keys(here: Owners, chunk: chunks.SpentKeys) -> None:
    surplus = _last_surplus(SpentKey.objects.all(), settings.KEPT_KEYS_MAX, here, chunk.last_number)
    first_number = chunk.last_number - len(chunk.rows) + 1
    spent_keys.add_hashes(list(map(here.hash_here, chunk.rows[max(0, surplus - first_number + 1) :])))


def _last_surplus(table: QuerySet[Any], rows_max: int, here: Owners, last_number: int) -> int:
    """The row number up to which the backup's rows are skipped, because ``table`` has had them before.

    The table keeps at most ``rows_max`` rows, and deletes its oldest to make room. Adding those again would
    displace newer rows. This function also records that the rows up to ``last_number`` are merged.
    """
    surplus = max(0, (table.aggregate(last=Max("pk"))["last"] or 0) - rows_max)
    if here.is_own:
        return surplus
    source = FormerOwner.objects.select_for_update().get(database=here.database, former="")
    merged_before: int = source.merged.get(name := table.model.__name__, 0)
    source.merged[name] = max(merged_before, last_number)
    source.save()
    return merged_before if surplus else 0


# --- transactions --------------------------------------------------------------------------------


class _Transactions(NamedTuple):
    missing: list[chunks.Transaction]
    decided: list[chunks.Transaction]
    """The transactions whose outcome the backup has, and that the site has stored as unknown."""


def _worth_storing(
    table: QuerySet[Any], rows_max: int, here: Owners, rows: list[chunks.Transaction]
) -> _Transactions:
    outcomes = dict(table.filter(tx__in=[row.tx for row in rows]).values_list("tx", "outcome"))
    surplus = _last_surplus(table, rows_max, here, rows[-1].number if rows else 0)
    return _Transactions(
        [row for row in rows if row.tx not in outcomes and row.number > surplus],
        [row for row in rows if outcomes.get(row.tx) == UNKNOWN != row.outcome],
    )


def _references(rows: _Transactions) -> None:
    references.insert(
        [
            (
                Announcement(
                    row.tx, row.reference, row.body, row.legs, row.source, row.actor, bool(row.is_keyed)
                ),
                row.incarnation or 0,
                row.bank or "",
            )
            for row in rows.missing
        ]
    )
    both = rows.missing + rows.decided
    references.conclude([(row.outcome, row.body, row.incarnation, row.bank or "", row.tx) for row in both])
    _set_times("ledger_referenced", rows.missing)


def _listed(rows: _Transactions) -> None:
    if both := rows.missing + rows.decided:
        outcome_rows.store_transactions([_record_of(row) for row in both])
    _set_times("ledger_kept", rows.missing)


def _record_of(row: chunks.Transaction) -> records.Record:
    values = asdict(row)
    del values["number"], values["reference"]
    return records.record_from_row(Kept(**values))


def _set_times(table: str, rows: Sequence[chunks.Transaction]) -> None:
    times = [(connection.ops.adapt_datetimefield_value(row.created), row.tx) for row in rows]
    with connection.cursor() as cursor:
        cursor.executemany(f"UPDATE {table} SET created = %s WHERE tx = %s", times)


# --- bulk requests -------------------------------------------------------------------------------


def _bulk(merge: Merge, here: Owners, bulk: chunks.Bulk) -> bool:
    """Add or update a bulk request of the backup.

    Returns False if the site has used the request's Idempotency-Key for another request, which keeps the key.
    The backup's request is then stored without a key.
    """
    row, stored = bulk.row, Bulk.objects.filter(pk=bulk.row.id)
    values = asdict(row) | {"is_draft": False, "runner": ""}
    del values["owner"], values["key"]
    if bulk.file and not row.file_hash:  # a backup of release 0.12
        values["file_hash"] = bulk_loads.digest_in(bulk.file) if row.owner == LOADS else row.body_hash
    if row.ended is None:
        values |= {"ended": row.updated, "reason": "interrupted", "detail": INTERRUPTED}
    owner, present = here.here(row.owner), stored.select_for_update().first()
    if present is None:
        present = Bulk.objects.create(**values, owner=owner, key=bulks.forgotten_key(row.id))
        BulkTransfers.objects.create(bulk_id=row.id, columns=bulk.columns, file=bulk.file)
        _store_details(bulk)
    elif _is_behind(present, bulk):
        stored.update(**values | {"is_dropped": row.is_dropped or present.is_dropped})
        _store_details(bulk)
    if bulks.forgotten_key(row.id) == row.key:
        return True
    if rival := Bulk.objects.filter(owner=owner, key=row.key).exclude(pk=row.id).select_for_update().first():
        has_sent_nothing = rival.ended is not None and set(saved_codes(rival)) <= {NOT_RUN}
        if not has_sent_nothing and not merge.awards(row, rival):
            if not undone.is_past(row.incarnation, row.bank):  # its rest may be what the backup's has paid
                bulks.end_for_good(Bulk.objects.filter(pk=rival.pk))
            return False
        Bulk.objects.filter(pk=rival.pk).update(
            key=bulks.forgotten_key(rival.pk), is_dropped=not rival.is_draft
        )
    if present.key != row.key or (row.owner in here.by_former and present.owner != owner):
        stored.update(owner=owner, key=row.key)
    return True


def _is_behind(present: Bulk, bulk: chunks.Bulk) -> bool:
    """Whether the site's row of a bulk request (``present``) shows less progress than the backup's.

    The transactions that each has sent decide, and the time of the last update only breaks a tie. A site that
    starts with an old copy of its database updates the row, so an outdated row can have the later time.
    """
    sent = set(BulkPart.objects.filter(bulk=present.pk).values_list("tx", flat=True))
    if sent != set(bulk.parts):
        return sent < set(bulk.parts)
    return bool(present.updated < bulk.row.updated)


def _store_details(bulk: chunks.Bulk) -> None:
    bulk_id = bulk.row.id
    BulkPart.objects.bulk_create(
        [BulkPart(tx=tx, bulk_id=bulk_id) for tx in bulk.parts], ignore_conflicts=True
    )
    stored = BulkChanges.objects.filter(bulk=bulk_id).values_list("block", "changes")
    known = {(block, bytes(changes)) for block, changes in stored}
    BulkChanges.objects.bulk_create(
        BulkChanges(bulk_id=bulk_id, block=block, changes=changes)
        for block, changes in bulk.changes
        if (block, changes) not in known
    )

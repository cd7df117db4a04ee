"""Tables of transactions that this site has sent. The bank remains the source of truth for money."""

from typing import Final

from django.db import models
from django.db.models import Q

from bankweb.ledger.search_keys import Tail

UNFINISHED: Final = Q(is_draft=False, is_dropped=False) & (Q(ended__isnull=True) | ~Q(reason=""))
"""Selects the bulk requests that are running or have work left."""
UNCOMMITTED: Final = ~Q(outcome="committed")
ID_TAIL: Final = 8
SESSION_TAIL: Final = 2
"""The number of characters at the end of a batch's session id that are indexed.

Pages shorten a transaction id to its end, and users search for that. For a transaction that has its own row,
the last ``ID_TAIL`` characters of its id are indexed.
"""


def _bank_field() -> models.TextField:
    """The identity of the bank in which a row's ids are valid. Null or empty if it is not known."""
    return models.TextField(null=True)


class RecordRow(models.Model):
    """The columns of a :class:`bankweb.ledger.storage.records.Record`."""

    tx = models.CharField(max_length=64, unique=True)
    outcome = models.CharField(max_length=16)
    body = models.BinaryField()
    """A :class:`bankweb.ledger.schemas.StoredResult` as JSON."""
    legs = models.TextField()
    """The change to each account, as JSON: ``[[account, delta], …]``."""
    source = models.CharField(max_length=8)
    """How it was sent: ``form``, ``rest`` or ``batch``."""
    actor = models.CharField(max_length=150)
    created = models.DateTimeField()
    incarnation = models.BigIntegerField(null=True)
    bank = _bank_field()
    is_keyed = models.BooleanField(null=True)
    """Whether its request had an Idempotency-Key; null if that is not known."""

    class Meta:
        abstract = True

    def __str__(self) -> str:
        return f"{self.tx} {self.outcome}"


class Kept(RecordRow):
    """A transaction in the site's history, with the bank's answer.

    It was sent by a form or a single REST call, or it is a batch item whose outcome was unknown at first.
    """

    steps = models.BinaryField(null=True)
    """Its trace events as a zlib-compressed JSON list; null until they are stored."""

    class Meta:
        indexes = (
            models.Index(fields=("outcome", "id"), name="kept_outcome"),
            models.Index(fields=("source", "id"), name="kept_source"),
            models.Index(Tail("tx", ID_TAIL), name="kept_tail"),
        )


class Referenced(RecordRow):
    """A transaction with a reference, sent singly or in a batch (:mod:`.storage.references`)."""

    reference = models.CharField(max_length=140)
    spelling = models.BinaryField(null=True)
    """The :func:`bankweb.ledger.search_keys.spelling_key` of the reference."""

    class Meta:
        indexes = (
            models.Index(fields=("reference", "id"), name="referenced_reference"),
            models.Index(fields=("id",), condition=Q(outcome="unknown"), name="referenced_unknown"),
            models.Index(fields=("reference", "id"), condition=UNCOMMITTED, name="referenced_uncommitted"),
            models.Index(fields=("spelling",), name="referenced_spelling"),
            models.Index(Tail("tx", ID_TAIL), name="referenced_tail"),
        )


class ReferencedLeg(models.Model):
    """Links an account to a transaction with a reference, so that a search can filter by both."""

    reference = models.CharField(max_length=140)
    account = models.BigIntegerField()
    referenced = models.ForeignKey(Referenced, models.DO_NOTHING, db_constraint=False)

    class Meta:
        constraints = (
            models.UniqueConstraint(fields=("reference", "account", "referenced"), name="leg_reference"),
        )

    def __str__(self) -> str:
        return f"{self.account} in {self.referenced_id}"


class KeptLeg(models.Model):
    """Links an account to a stored transaction that names it.

    These rows list an account's transactions in order (:mod:`.lookup.account_order`).
    """

    account = models.BigIntegerField()
    kept = models.ForeignKey(Kept, models.DO_NOTHING, db_constraint=False, db_index=False)
    outcome = models.CharField(max_length=16, default="")
    bank = models.TextField(default="")
    place = models.BinaryField(default=b"")
    """The transaction's sort key within the account (:func:`bankweb.ledger.search_keys.place_key`).

    A transaction without a version gets the highest key that the account had when it was stored.
    """

    class Meta:
        constraints = (models.UniqueConstraint(fields=("kept", "account"), name="leg_kept_account"),)
        indexes = (
            models.Index(fields=("account", "bank", "place", "kept"), name="leg_place"),
            models.Index(
                fields=("account", "outcome", "bank", "place", "kept"),
                condition=UNCOMMITTED,
                name="leg_uncommitted",
            ),
        )

    def __str__(self) -> str:
        return f"{self.account} in {self.kept_id}"


class Batch(models.Model):
    body = models.BinaryField()
    """The JSON body of the site's answer to the batch, compressed with zlib."""
    payers = models.BinaryField(null=True)
    """Up to release 0.9, in place of ``legs``: the payer of each item, as a MessagePack list."""
    legs = models.BinaryField(null=True)
    """The legs of each item, as a MessagePack list of flat lists."""
    is_keyed = models.BooleanField()
    created = models.DateTimeField(db_index=True)
    incarnation = models.BigIntegerField(null=True)
    bank = _bank_field()

    class Meta:
        indexes = (models.Index(fields=("id",), condition=Q(is_keyed=False), name="batch_unkeyed"),)

    def __str__(self) -> str:
        return f"batch {self.pk}"


class Span(models.Model):
    """A range of consecutive transaction ids that a batch used. It serves to find a result by its id."""

    batch = models.ForeignKey(Batch, models.CASCADE)
    session = models.CharField(max_length=32)
    first = models.BigIntegerField()
    last = models.BigIntegerField()
    offset = models.IntegerField()
    """The index of the range's first transaction in the batch's results."""

    class Meta:
        indexes = (
            models.Index(fields=("session", "first"), name="span_session_first"),
            models.Index(Tail("session", SESSION_TAIL), "first", name="span_tail"),
        )

    def __str__(self) -> str:
        return f"{self.session}-{self.first}..{self.last}"


class Claim(models.Model):
    """An Idempotency-Key that a user has used, with a hash of the request and the response to it."""

    actor = models.CharField(max_length=150)
    key = models.CharField(max_length=200)
    body_hash = models.CharField(max_length=64)
    tx_ids = models.TextField()
    """The transaction ids in the order of the request, as JSON ranges: ``[[session, first, last], …]``.

    There are none while the key is *vacant*: its request did nothing, and the same request may run again.
    """
    answer = models.BinaryField(null=True)
    """The body of the final response (status 200). Null until there is one, or if ``batch`` holds it."""
    batch = models.ForeignKey(Batch, models.CASCADE, null=True)
    created = models.DateTimeField(db_index=True)
    incarnation = models.BigIntegerField(null=True)
    bank = _bank_field()

    class Meta:
        constraints = (models.UniqueConstraint(fields=("actor", "key"), name="claim_actor_key"),)

    def __str__(self) -> str:
        return f"{self.actor} {self.key}"


class SpentKey(models.Model):
    """The hash of an Idempotency-Key whose answer has been deleted (:mod:`.storage.spent_keys`)."""

    hash = models.BinaryField(unique=True)


class StoredSession(models.Model):
    """The highest transaction number that this database has stored for one client session of a site.

    A cluster that knows a higher number proves that keys were lost (:mod:`.storage.stored_sessions`).
    """

    id = models.CharField(max_length=32, primary_key=True)
    """The session's id in hex."""
    last = models.BigIntegerField()
    """The session's highest transaction number that this database has stored.

    If an admin has accepted that the database lost higher ones, it is the highest of those.
    """
    lost_from = models.BigIntegerField(default=0)
    lost_to = models.BigIntegerField(default=0)
    """With ``lost_from``, the range of the session's transaction numbers that the database has lost.

    The range is recorded when an admin accepts the loss. Both ends are 0 until then.
    """

    def __str__(self) -> str:
        return f"{self.id} up to {self.last}"


class Database(models.Model):
    """The one row that identifies this database (:mod:`.paying.scope`)."""

    random_id = models.CharField(max_length=32)
    first_site = models.TextField(default="")
    """The URL of the first site in the bank's topology, if that site uses this database."""


class FormerOwner(models.Model):
    """The id that a user had in another database, whose keys a backup has brought (:mod:`.books.owners`).

    Each such database also has one row in which ``former`` and ``owner`` are empty. That row stands for the
    owners of keys that are not users, whose names are the same in every database.
    """

    database = models.CharField(max_length=64)
    """The other database's ``random_id``.

    If that database is a copy of this one with different users, a slash and a hash of the differences follow.
    """
    former = models.CharField(max_length=150)
    owner = models.CharField(max_length=150, db_index=True)
    merged = models.JSONField(default=dict)
    """For each table of limited size, by name, the highest id that was merged from the other database.

    It is set only in that database's row whose ``former`` and ``owner`` are empty.
    """

    class Meta:
        constraints = (models.UniqueConstraint(fields=("database", "former"), name="former_owner"),)

    def __str__(self) -> str:
        return f"{self.owner} was {self.former} in {self.database}"


class Switch(models.Model):
    """A stored on/off setting, such as whether the site sends background (ambient) traffic."""

    name = models.CharField(max_length=32, primary_key=True)
    on = models.BooleanField()

    def __str__(self) -> str:
        return f"{self.name} {'on' if self.on else 'off'}"


class Bulk(models.Model):
    """A request with many transfers, and how far it has got (:mod:`.files.bulks`)."""

    id = models.CharField(max_length=16, primary_key=True)
    owner = models.CharField(max_length=150)
    """The user who sent the Idempotency-Key ``key``. Different users may use the same key."""
    key = models.CharField(max_length=200)
    body_hash = models.CharField(max_length=64)
    actor = models.CharField(max_length=150)
    name = models.CharField(max_length=100)
    size = models.IntegerField()
    created = models.DateTimeField(db_index=True)
    updated = models.DateTimeField(db_index=True)
    ended = models.DateTimeField(null=True)
    reason = models.CharField(max_length=64, default="")
    """Why the request stopped before all its transfers had an outcome; "" if it did not stop early."""
    detail = models.TextField(default="")
    runner = models.CharField(max_length=16)
    """The token of the task that is sending this request. Only that task may save its progress."""
    incarnation = models.BigIntegerField(null=True)
    bank = _bank_field()
    progress = models.BinaryField(null=True)
    """The bank client's progress, compressed with zlib. Null means that nothing was sent."""
    decisions = models.BinaryField(null=True)
    """Where in the logs the request's transactions were decided, if release 0.3 stored this row.

    Later releases store that in ``progress``.
    """
    is_draft = models.BooleanField(default=False)
    """Whether it is an upload that nobody has confirmed yet."""
    is_dropped = models.BooleanField(default=False)
    """Whether a user has decided that the rest is never sent."""
    file_hash = models.CharField(max_length=64, default="")
    """The digest of all transfers of the file from which it pays rows; "" for a program's bulk in JSON."""
    left_out = models.JSONField(default=dict)
    """The indexes of the transfers that the preview has left out of its total, by their status."""

    class Meta:
        constraints = (models.UniqueConstraint(fields=("owner", "key"), name="bulk_owner_key"),)
        indexes = (
            models.Index(fields=("created",), condition=UNFINISHED, name="bulk_unfinished"),
            models.Index(fields=("file_hash", "updated"), name="bulk_of_file"),
            models.Index(fields=("updated",), condition=models.Q(is_draft=True), name="bulk_drafts"),
            models.Index(fields=("created",), condition=models.Q(name__gt=""), name="bulk_named"),
        )

    def __str__(self) -> str:
        return f"bulk {self.id}"


class BulkTransfers(models.Model):
    """The transfers of a :class:`Bulk`, in a table apart so that saving a progress does not rewrite them."""

    bulk = models.OneToOneField(Bulk, models.CASCADE, primary_key=True)
    columns = models.BinaryField()
    """``[senders, receivers, amounts]`` as MessagePack, compressed with zlib."""
    file = models.BinaryField(null=True)
    """The :class:`consensus.files.paid_sheet.Sheet` that they came from, stored in the same way."""

    def __str__(self) -> str:
        return f"transfers of {self.bulk_id}"


class BulkPart(models.Model):
    """A transaction that a :class:`Bulk` has sent, or was about to send."""

    tx = models.CharField(max_length=64, primary_key=True)
    bulk = models.ForeignKey(Bulk, models.CASCADE)

    def __str__(self) -> str:
        return f"{self.tx} of {self.bulk_id}"


class BulkStart(models.Model):
    """Numbers each start and each continuation of a :class:`Bulk` (:mod:`.files.bulk_starts`)."""

    bulk = models.ForeignKey(Bulk, models.CASCADE)

    def __str__(self) -> str:
        return f"start {self.pk} of {self.bulk_id}"


class BulkChanges(models.Model):
    """The changes that a :class:`Bulk` has made to a range of accounts (:mod:`.files.change_sources`)."""

    bulk = models.ForeignKey(Bulk, models.CASCADE)
    block = models.BigIntegerField(db_index=True)
    changes = models.BinaryField()
    """For each change: the account, its new version and its new balance, as 64-bit integers."""

    def __str__(self) -> str:
        return f"changes by {self.bulk_id}"

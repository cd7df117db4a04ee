"""Tables of transactions that this site has sent. The bank remains the source of truth for money."""

from __future__ import annotations

from django.db import models


class Kept(models.Model):
    """A stored transaction from a form or a single REST call, with its answer."""

    tx = models.CharField(max_length=64, unique=True)
    outcome = models.CharField(max_length=16)
    body = models.BinaryField()
    """The REST body, JSON."""
    legs = models.TextField()
    """JSON, ``[[account, delta], …]``."""
    source = models.CharField(max_length=8)
    actor = models.CharField(max_length=150)
    created = models.DateTimeField()
    steps = models.BinaryField(null=True)
    """Its trace events as a zlib-compressed JSON list; null until they are stored."""
    incarnation = models.IntegerField(null=True)
    """The period between two resets of the bank in which it ran; null if unknown."""

    def __str__(self) -> str:
        return f"{self.tx} {self.outcome}"


class KeptLeg(models.Model):
    """Links an account to a stored transaction, so that the transactions of an account can be listed."""

    account = models.BigIntegerField()
    kept = models.ForeignKey(Kept, models.DO_NOTHING, db_constraint=False, db_index=False)

    class Meta:
        constraints = (models.UniqueConstraint(fields=("account", "kept"), name="leg_account_kept"),)

    def __str__(self) -> str:
        return f"{self.account} in {self.kept_id}"


class Batch(models.Model):
    """The answer to a batch, compressed."""

    body = models.BinaryField()
    """The JSON body, compressed with zlib."""
    is_keyed = models.BooleanField()
    """Whether the request had an Idempotency-Key."""
    created = models.DateTimeField(db_index=True)

    def __str__(self) -> str:
        return f"batch {self.pk}"


class Span(models.Model):
    """A range of consecutive transaction numbers that a batch used, for finding a result by its id."""

    batch = models.ForeignKey(Batch, models.CASCADE)
    session = models.CharField(max_length=32)
    first = models.BigIntegerField()
    last = models.BigIntegerField()
    offset = models.IntegerField()
    """The index of ``first`` in the batch's results."""

    class Meta:
        indexes = (models.Index(fields=("session", "first"), name="span_session_first"),)

    def __str__(self) -> str:
        return f"{self.session}-{self.first}..{self.last}"


class Claim(models.Model):
    """A used Idempotency-Key, with its user, a hash of its request, and the answer."""

    actor = models.CharField(max_length=150)
    key = models.CharField(max_length=200)
    body_hash = models.CharField(max_length=64)
    tx_ids = models.TextField()
    """JSON, ``[[session, first, last], …]``, in the order of the request."""
    answer = models.BinaryField(null=True)
    """Body of the final answer (status 200); null while there is none, or when it is in ``batch``."""
    position = models.CharField(max_length=2_000, default="")
    """The Session-Position header of the answer."""
    batch = models.ForeignKey(Batch, models.CASCADE, null=True)
    created = models.DateTimeField(db_index=True)

    class Meta:
        constraints = (models.UniqueConstraint(fields=("actor", "key"), name="claim_actor_key"),)

    def __str__(self) -> str:
        return f"{self.actor} {self.key}"


class Switch(models.Model):
    """A stored on/off setting, such as whether the site sends background (ambient) traffic."""

    name = models.CharField(max_length=32, primary_key=True)
    on = models.BooleanField()

    def __str__(self) -> str:
        return f"{self.name} {'on' if self.on else 'off'}"

"""Tables of plans and their results. The owner of an account is stored only in the bank."""

from __future__ import annotations

from django.db import models

from bankweb.runs.records import Run


class Redistribution(models.Model):
    """A redistribution, from the request for a plan to its end.

    ``key`` is its public id and names its parts in the nodes' logs, so it is never used for other moves.
    """

    key = models.CharField(max_length=32, unique=True)
    digest = models.CharField(max_length=16, default="")
    """A digest of the moves: equal plans have equal digests."""
    status = models.CharField(max_length=10)
    reason = models.TextField(default="")
    """Why it was refused or failed."""
    origin = models.CharField(max_length=10)
    """``hand``, ``automatic``, or ``rollback``."""
    undoes = models.CharField(max_length=32, default="")
    """For a rollback: the key of the redistribution that it undoes."""
    actor = models.CharField(max_length=150)
    created = models.DateTimeField()
    started = models.DateTimeField(null=True)
    ended = models.DateTimeField(null=True)
    options = models.JSONField(default=dict)
    before = models.JSONField(null=True)
    predicted = models.JSONField(null=True)
    observed = models.JSONField(null=True)
    total = models.IntegerField(default=0)
    moved = models.IntegerField(default=0)
    plan = models.BinaryField(null=True)
    """JSON of :func:`consensus.redistribution.partitioner.planning.answer`, compressed with zlib.

    Accounts are numbered from 1.
    """
    events = models.BinaryField(null=True)
    """The partitioner's trace events ``hg.*``, a JSON list compressed with zlib."""
    series = models.JSONField(default=list)
    """Measurements: seconds since the start, percent across clusters in the last second, accounts moved."""

    def __str__(self) -> str:
        return f"{self.key} {self.status}"


class Part(models.Model):
    """A numbered batch of a plan, with its accounts. It is stored before any node gets its number."""

    redistribution = models.ForeignKey(Redistribution, models.CASCADE)
    number = models.IntegerField()
    source = models.IntegerField()
    target = models.IntegerField()
    accounts = models.JSONField()
    phase = models.CharField(max_length=16, default="")
    taken = models.JSONField(default=list)
    began_s = models.FloatField(default=0.0)
    took_ms = models.FloatField(default=0.0)

    class Meta:
        constraints = (models.UniqueConstraint(fields=("redistribution", "number"), name="part_number"),)

    def __str__(self) -> str:
        return f"{self.redistribution_id}/{self.number} {self.phase or 'asked'}"


class Trigger(models.Model):
    """The one row of the automatic trigger's settings; off by default."""

    on = models.BooleanField(default=False)
    high_pct = models.FloatField(default=30.0)
    """The share across clusters above which the trigger fires, if two successive windows exceed it."""
    low_pct = models.FloatField(default=20.0)
    """The trigger fires again only after the share has dropped below this."""
    load_high_pct = models.FloatField(default=60.0)
    """Load imbalance above which the trigger also fires."""
    window_s = models.FloatField(default=30.0)
    cooldown_s = models.FloatField(default=600.0)
    """After a move, an account stays in its cluster for this long."""

    def __str__(self) -> str:
        return "on" if self.on else "off"


class Reset(models.Model):
    """The last reset of the bank that a site noticed; one row."""

    incarnation = models.IntegerField(primary_key=True)
    """The incarnation that the reset started."""
    at = models.DateTimeField()

    def __str__(self) -> str:
        return f"incarnation {self.incarnation} since {self.at:%F %T}"


class Partition(Run):
    """A run of ``manage.py partition`` on an uploaded hypergraph; ``name`` is the file's name.

    ``parameters``: ``parts``, ``imbalance_pct``, ``seed``; ``vertices``, ``nets`` and ``pins`` of the file;
    ``file``, its name in the data folder.
    """

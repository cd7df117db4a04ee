"""Tables of plans and their results. The owner of an account is stored only in the bank."""

from __future__ import annotations

from django.db import models

from bankweb.runs.records import Run


class Redistribution(models.Model):
    """A redistribution, from the request for a plan until its last move.

    ``key`` is its public id. The key also identifies its batches of moves in the nodes' logs, so it must
    never be reused for other moves.
    """

    key = models.CharField(max_length=32, unique=True)
    digest = models.CharField(max_length=16, default="")
    """A digest of the moves: equal plans have equal digests."""
    status = models.CharField(max_length=10)
    reason = models.TextField(default="")
    """Why it was refused or failed."""
    origin = models.CharField(max_length=10)
    """What started it: ``hand`` (a user), ``automatic`` (the trigger), or ``rollback``."""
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
    """``before``, ``predicted`` and ``observed`` each hold metrics (see :class:`.schemas.Figures`)."""
    total = models.IntegerField(default=0)
    """The number of moves in the plan."""
    moved = models.IntegerField(default=0)
    plan = models.BinaryField(null=True)
    """JSON of :func:`consensus.redistribution.partitioner.planning.answer`, compressed with zlib.

    Accounts are numbered from 1.
    """
    events = models.BinaryField(null=True)
    """The partitioner's trace events ``hg.*``, a JSON list compressed with zlib."""
    series = models.JSONField(default=list)
    """Measurements over time, a row per second (see :class:`.schemas.RedistributionDetail`)."""

    def __str__(self) -> str:
        return f"{self.key} {self.status}"


class Part(models.Model):
    """A numbered batch of a plan's moves. It is stored before its number is sent to any node."""

    redistribution = models.ForeignKey(Redistribution, models.CASCADE)
    number = models.IntegerField()
    source = models.IntegerField()
    target = models.IntegerField()
    accounts = models.JSONField()
    phase = models.CharField(max_length=16, default="")
    """How the batch ended, such as ``flipped`` (moved) or ``rolled_back``; "" while it is in progress."""
    taken = models.JSONField(default=list)
    """The accounts that the source cluster accepted for the migration."""
    began_s = models.FloatField(default=0.0)
    """When the batch began, as a Unix time."""
    took_ms = models.FloatField(default=0.0)

    class Meta:
        constraints = (models.UniqueConstraint(fields=("redistribution", "number"), name="part_number"),)

    def __str__(self) -> str:
        return f"{self.redistribution_id}/{self.number} {self.phase or 'asked'}"


class Trigger(models.Model):
    """The settings of the trigger that starts redistributions automatically. There is one row."""

    on = models.BooleanField(default=False)
    high_pct = models.FloatField(default=30.0)
    """The trigger fires if the cross-cluster percentage exceeds this in two successive windows."""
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

    ``parameters`` has the options (``parts``, ``imbalance_pct``, ``seed``), the size of the hypergraph
    (``vertices``, ``nets``, ``pins``) and the name of its ``file`` in the data folder.
    """

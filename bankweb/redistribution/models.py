"""Tables of redistributions and partitioning jobs. Only the nodes store who owns an account now."""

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
    """One of the constants in :mod:`.records`, such as ``planned`` or ``running``."""
    reason = models.TextField(default="")
    """Why the plan was refused, or why the redistribution failed."""
    origin = models.CharField(max_length=10)
    """What started it: ``hand`` (a user), ``automatic`` (the trigger), or ``rollback``."""
    undoes = models.CharField(max_length=32, default="")
    """For a rollback: the key of the redistribution that it undoes."""
    purpose = models.CharField(max_length=8, default="plan", db_default="plan")
    """``plan`` (the planner's, or an upload), ``move``, ``drain`` or ``fill``."""
    cluster = models.IntegerField(null=True)
    """The cluster that is drained or filled, or that a move goes to.

    A rollback copies this field and ``purpose`` from the redistribution that it undoes.
    """
    actor = models.CharField(max_length=150)
    created = models.DateTimeField()
    started = models.DateTimeField(null=True)
    ended = models.DateTimeField(null=True)
    incarnation = models.BigIntegerField(null=True)
    """The incarnation of the bank in which it was planned, and so started; null if that is not known."""
    options = models.JSONField(default=dict)
    before = models.JSONField(null=True)
    predicted = models.JSONField(null=True)
    observed = models.JSONField(null=True)
    """``before``, ``predicted`` and ``observed`` each hold metrics (see :class:`.schemas.Figures`).

    They are measured before the moves, predicted by the plan, and measured after the moves.
    """
    total = models.IntegerField(default=0)
    """The number of moves in the plan."""
    moved = models.IntegerField(default=0)
    plan = models.BinaryField(null=True)
    """The plan as JSON, compressed with zlib.

    It is the result of :func:`consensus.redistribution.partitioner.planning.answer`, except that accounts
    are numbered from 1.
    """
    events = models.BinaryField(null=True)
    """The partitioner's trace events (``hg.*``, for hypergraph), as a JSON list compressed with zlib."""
    picture = models.BinaryField(null=True)
    """A :class:`.schemas.StoredPicture`, packed like ``plan``."""
    method = models.CharField(max_length=32, default="")
    cause = models.CharField(max_length=16, default="")
    own_traffic = models.BooleanField(default=False)
    ours = models.JSONField(null=True)
    """The metrics that the bank's own partitioner predicts, for comparison with an uploaded partition.

    :class:`.schemas.Redistribution` has the details.
    """
    last_traffic = models.JSONField(null=True)
    """How the moves change the share across of the last traffic (:class:`.schemas.EffectOnLastTraffic`)."""
    series = models.JSONField(default=list)
    """Measurements over time, a row per second (see :class:`.schemas.RedistributionDetail`)."""
    costs = models.JSONField(null=True)
    """How much the moves have blocked accounts and delayed transfers (:class:`.schemas.Costs`)."""
    timeline = models.BinaryField(null=True)
    """The latencies and delayed transfers that :mod:`costs` has counted, as JSON compressed with zlib."""

    def __str__(self) -> str:
        return f"{self.key} {self.status}"

    @property
    def is_cut_short(self) -> bool:
        """Whether it ended before all its moves were made, so that its prediction does not apply."""
        return self.started is not None and self.ended is not None and self.moved < self.total

    @property
    def drained_cluster(self) -> int | None:
        return self.cluster if self.purpose == "drain" and not self.undoes else None


class Part(models.Model):
    """A numbered batch of a plan's moves: ``accounts`` move from cluster ``source`` to cluster ``target``.

    The row is stored before any node learns of the batch's number.
    """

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
    frozen_s = models.FloatField(null=True)
    phases_ms = models.JSONField(null=True)

    class Meta:
        constraints = (models.UniqueConstraint(fields=("redistribution", "number"), name="part_number"),)

    def __str__(self) -> str:
        return f"{self.redistribution_id}/{self.number} {self.phase or 'asked'}"


class Clip(models.Model):
    """The trace events of the batch ``number``, from which the stage replays it (:mod:`batch_clips`).

    ``role`` says why the batch was chosen, such as being the slowest. A plan has one clip for each role.
    """

    redistribution = models.ForeignKey(Redistribution, models.CASCADE)
    number = models.IntegerField()
    role = models.CharField(max_length=16)
    data = models.BinaryField()

    def __str__(self) -> str:
        return f"{self.redistribution_id}/{self.number} {self.role}"


class Trigger(models.Model):
    """The settings of the trigger that starts redistributions automatically. There is one row."""

    on = models.BooleanField(default=False)
    high_pct = models.FloatField(default=30.0)
    """The trigger fires if the cross-cluster percentage of a window exceeds this."""
    low_pct = models.FloatField(default=20.0)
    """A share across below this percentage, with an even load, ends the trigger's rest.

    The trigger *rests* (starts no plan) for some periods after a plan was refused as not worth its moves.
    """
    load_high_pct = models.FloatField(default=60.0)
    """The trigger also fires if the busiest cluster's load exceeds the mean by more than this percentage."""
    window_s = models.FloatField(default=30.0)
    """The length of a window: the period of traffic that the trigger evaluates in each check."""
    cooldown_s = models.FloatField(default=0.0)
    """After a move, an account stays in its cluster for this long."""

    def __str__(self) -> str:
        return "on" if self.on else "off"


class Drain(models.Model):
    """A cluster that gets no accounts, for as long as the bank ``bank`` is in this incarnation."""

    cluster = models.IntegerField(primary_key=True)
    incarnation = models.BigIntegerField()
    bank = models.TextField()

    def __str__(self) -> str:
        return f"cluster {self.cluster} in incarnation {self.incarnation}"


class Reset(models.Model):
    """The last reset of the bank that the site has noticed. There is one row."""

    incarnation = models.BigIntegerField(primary_key=True)
    """The number of the incarnation that the reset started."""
    at = models.DateTimeField()

    def __str__(self) -> str:
        return f"incarnation {self.incarnation} since {self.at:%F %T}"


class LastTraffic(models.Model):
    """The sample of the last traffic, which the map shows while the bank is idle. There is one row."""

    incarnation = models.BigIntegerField(primary_key=True)
    bank = models.TextField()
    origin = models.CharField(max_length=8)
    ended = models.DateTimeField()
    transactions = models.BigIntegerField()
    arrays = models.BinaryField()
    """The sample, and each account's uses and group, in NumPy's format ``npz``."""

    def __str__(self) -> str:
        return f"{self.origin} until {self.ended:%F %T}"


class Partition(Run):
    """A run of ``manage.py partition`` on an uploaded hypergraph; ``name`` is the file's name.

    ``parameters`` has these keys:

    * ``parts``, ``imbalance_pct`` and ``seed``: the options of the run.
    * ``vertices``, ``nets`` and ``pins``: the size of the hypergraph.
    * ``file``: the name of the stored upload in the site's data folder.
    """

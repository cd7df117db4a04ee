"""Stores each benchmark run, with everything that is needed to assess and repeat it."""

from typing import Final

from django.db import models

from bankweb.runs.records import Records, Run


class Benchmark(Run):
    """One run: its parameters, machine, version and result."""

    bank = models.CharField(max_length=8)
    """``private`` for a bank that was started for this run, or ``shown`` for the site's live bank."""
    commit = models.CharField(max_length=40, default="")
    """The version of the code that was measured."""
    machine = models.JSONField(default=dict)
    course = models.JSONField(default=list)
    """The measurements over time. Each is [elapsed seconds, successes per second, p50 ms, p99 ms]."""
    aborts = models.JSONField(null=True)
    """The aborts per second of each measurement. Null up to release 0.8, whose rates include aborts."""
    marks = models.JSONField(null=True)
    """What happened to the live bank meanwhile (:class:`.schemas.BenchmarkMark`). Null up to release 0.8."""
    refusals = models.JSONField(null=True)
    """The refused or unknown operations per second of each measurement. Null up to release 0.9."""
    across = models.JSONField(null=True)
    """The percentage of each measurement's transfers that crossed clusters. Null up to release 0.9."""


records: Final = Records(
    Benchmark,
    "benchmark",
    kept_max=500,
    deferred=("course", "aborts", "marks", "refusals", "across", "result"),
    figures={
        "throughput_tps": "result__throughput_tps",
        "p99_ms": "result__latency_ms__p99",
        "cross_shard_pct": "result__cross_shard_pct",
        "redistribute": "result__redistribute",
    },
)

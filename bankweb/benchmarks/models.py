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
    """The aborts per second at each point of the run's time series, ``course``.

    It is null for runs stored by release 0.8 or earlier, which counted aborts as part of the throughput.
    """
    marks = models.JSONField(null=True)
    """The faults, elections and redistributions during the run (:class:`.schemas.BenchmarkMark`).

    It is null for runs stored by release 0.8 or earlier.
    """
    refusals = models.JSONField(null=True)
    """The refused or unknown operations per second at each point of the run's time series, ``course``.

    It is null for runs stored by release 0.9 or earlier.
    """
    across = models.JSONField(null=True)
    """The percentage of transfers that crossed clusters at each point of the run's time series, ``course``.

    It is null for runs stored by release 0.9 or earlier.
    """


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

"""The benchmarks of this site, with everything needed to assess and repeat them."""

from __future__ import annotations

from django.db import models

from bankweb.runs.records import Run


class Benchmark(Run):
    """One run: its parameters, machine, version and result."""

    bank = models.CharField(max_length=8)
    """``private`` for a bank that was started for this run, or ``shown`` for the site's own bank."""
    commit = models.CharField(max_length=40, default="")
    machine = models.JSONField(default=dict)
    course = models.JSONField(default=list)
    """Measurements, one row per interval: [elapsed seconds, operations per second, p50 ms, p99 ms]."""

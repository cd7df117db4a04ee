"""The Django model for the lab's runs."""

from typing import Final

from django.db import models

from bankweb.runs.records import Records, Run

SIMULATION: Final = "simulation"
VERIFY: Final = "verify"
SCENARIO: Final = "scenario"
REPORT: Final = "report"


class Verdict(Run):
    kind = models.CharField(max_length=10)
    """The name of the command, except that ``simulate`` is stored as ``simulation``."""
    recording = models.CharField(max_length=80, default="")
    """The id of the recording with which the site can play the run back, or empty if it has none."""
    verdict = models.CharField(max_length=10, default="")
    """The outcome of the run: ``ok`` or ``violation``, or empty until there is a result.

    It is a separate column so that lists can show it without loading the whole result.
    """


KEPT_MAX: Final = 200
records: Final = Records(Verdict, "verdict", kept_max=KEPT_MAX, deferred=("result",))

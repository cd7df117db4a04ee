"""Explains why the planner refused to redistribute accounts, and what the user can do next.

The planner's reason starts with ``TOO_THIN`` if it has seen too little traffic. It starts with
``NO_STRUCTURE`` if moving accounts would save too few cross-cluster transactions. A *load* is a benchmark
that generates traffic.
"""

from __future__ import annotations

from typing import Final

from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.observing import current_load
from bankweb.redistribution.records import REFUSED

EXAMPLE_SCENARIO: Final = "learn-and-move"
"""The name of a demo scenario that makes a plan and carries it out."""


def reason_in_words(row: Redistribution) -> str:
    """Why ``row`` was refused or failed, using the same figures as the page's table.

    The planner's own message could confuse the user. Its percentages come from a test on traffic that was
    left out of the planning, so they differ from those in the table.
    """
    from consensus.redistribution.partitioner.request import NO_STRUCTURE  # imported here: it needs NumPy

    if not row.reason.startswith(NO_STRUCTURE) or not row.before or not row.predicted or row.picture:
        return row.reason
    before_pct, after_pct = row.before["cross_shard_pct"], row.predicted["cross_shard_pct"]
    plan = records.unpacked(row.plan) or {}
    cause = plan.get("cause") or row.reason.rpartition(": ")[2]  # the planner's message ends with a cause
    return (
        f"Moving accounts would not pay: {before_pct:.1f} % of the transactions cross clusters now, and with"
        f" the best plan found {after_pct:.1f} % would. The likely cause: {cause}"
    )


def advice(row: Redistribution) -> dict[str, str] | None:
    """What to do after a plan was refused as ``TOO_THIN`` or ``NO_STRUCTURE``; otherwise None.

    The result has the ``text``, the label of a ``button``, the action that the button posts (``do``), and the
    name of an ``example`` scenario or "".
    """
    # Imported here, since it needs NumPy.
    from consensus.redistribution.partitioner.request import NO_STRUCTURE, TOO_THIN

    if row.status != REFUSED or not row.reason.startswith((TOO_THIN, NO_STRUCTURE)):
        return None
    has_too_little_traffic = row.reason.startswith(TOO_THIN)
    is_load_running = current_load() is not None
    if has_too_little_traffic and is_load_running:
        text = "A load is running and adds the missing transactions; a new plan waits for them."
    elif has_too_little_traffic:
        text = "Start the load: it adds the missing transactions within minutes, and the plan waits for them."
    elif is_load_running:
        text = "A load is running; a new plan also uses the transactions that it has sent since."
    else:
        text = "Start the “communities” load: its accounts trade in groups, which a plan can bring together."
    return {
        "text": text,
        "button": "Plan again" if is_load_running else "Start the load and plan again",
        "do": "plan" if is_load_running else "load-plan",
        "example": "" if has_too_little_traffic else EXAMPLE_SCENARIO,
    }

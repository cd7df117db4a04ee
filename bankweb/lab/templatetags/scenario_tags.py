"""Template tags that let the Cluster page show the scenario that runs on the live bank.

A scenario is a scripted demonstration. The live bank is the one that the site shows.
"""

from __future__ import annotations

import re
from typing import Any

from django import template

from bankweb.lab.predictions import visitor
from bankweb.lab.scenario_panel import scenario_panel
from bankweb.lab.service import lab, runs_on_live_bank

register = template.Library()


@register.simple_tag(takes_context=True)
def shown_scenario(context: dict[str, Any]) -> dict[str, Any] | None:
    """The panel of a running or queued scenario on the live bank, or None if there is none.

    If there are several, choose the run whose id is in ``?scenario=``, or else the first in the queue.
    """
    lab_queue = lab()
    running = [lab_queue.running] if lab_queue.running is not None else []
    live_bank_runs = [row for row in [*running, *lab_queue.waiting] if runs_on_live_bank(row)]
    first_run = live_bank_runs[0] if live_bank_runs else None
    row = next((row for row in live_bank_runs if row.pk == asked_scenario(context)), first_run)
    return None if row is None else scenario_panel(row, visitor(context["request"]))


@register.simple_tag(takes_context=True)
def asked_scenario(context: dict[str, Any]) -> int:
    """The run id in the query parameter ``scenario``, or 0 if it is missing or invalid."""
    id_text = context["request"].GET.get("scenario", "")
    return int(id_text) if re.fullmatch(r"[0-9]{1,18}", id_text) else 0

"""Template tags that let the Cluster page show the scenario that runs on the live bank."""

from __future__ import annotations

import re
from typing import Any

from django import template

from bankweb.lab.predictions import visitor
from bankweb.lab.scenario_panel import scenario_panel
from bankweb.lab.service import lab, on_show

register = template.Library()


@register.simple_tag(takes_context=True)
def shown_scenario(context: dict[str, Any]) -> dict[str, Any] | None:
    """The panel of a running or queued scenario on the live bank, or None if there is none.

    The scenario in ``?scenario=`` is preferred. Otherwise it is the first in the queue.
    """
    service = lab()
    running = [service.running] if service.running is not None else []
    unfinished = [row for row in [*running, *service.waiting] if on_show(row)]
    first = unfinished[0] if unfinished else None
    row = next((row for row in unfinished if row.pk == asked_scenario(context)), first)
    return None if row is None else scenario_panel(row, visitor(context["request"]))


@register.simple_tag(takes_context=True)
def asked_scenario(context: dict[str, Any]) -> int:
    """The id in ``?scenario=``; 0 without one."""
    text = context["request"].GET.get("scenario", "")
    return int(text) if re.fullmatch(r"[0-9]{1,18}", text) else 0

"""Template filters for reason codes, rates, names of recordings and the state of a cluster.

A reason code says why a transaction did not commit (see :mod:`consensus.trace.words`).
"""

import re
from typing import Any

from django import template
from django.utils.html import escape
from django.utils.safestring import SafeString

from consensus.benchmark.explain import number
from consensus.protocol.faults import OUT_STATES
from consensus.trace import words

register = template.Library()


@register.filter
def in_words(code: Any) -> str:
    return "" if code is None else words.in_words(str(code))


@register.filter
def explained(code: Any) -> str:
    return "" if code is None else words.explained(str(code))


@register.filter
def with_code(prose: str) -> SafeString:
    """Set what stands between backticks as code."""
    return SafeString(re.sub(r"`+([^`]+)`+", r"<code>\1</code>", escape(prose)))


@register.filter
def rate(per_second: object) -> str:
    """Format a benchmark's rate, rounded as in its reports. A missing rate becomes a dash."""
    return number(per_second) if isinstance(per_second, int | float) else "\N{EN DASH}"


@register.filter
def milliseconds(latency: object) -> str:
    """A latency with two decimals, rounded as in the command's output and in reports.

    Django's ``floatformat`` would round 27.185 the other way.
    """
    return f"{latency:,.2f}" if isinstance(latency, int | float) else "\N{EN DASH}"


@register.filter
def without_ids(name: str) -> str:
    """A recording's name without the ids of its redistributions, which only programs need."""
    return re.sub(r"Redistribution [0-9a-f]{8}(, Redistribution [0-9a-f]{8})?", "Redistribution", name)


@register.filter
def have_majority(nodes: list[Any]) -> bool:
    """Whether more than half of a cluster's nodes are up, or in an unknown state.

    ``nodes`` are those of the live bank (:class:`bankweb.orchestration.schemas.Node`), or of a recording.
    """
    unavailable = [node for node in nodes if node.state in OUT_STATES]
    return 2 * len(unavailable) < len(nodes)


@register.filter
def lag_of(nodes: list[Any], node: Any) -> int:
    """The number of chosen slots that ``node`` has not applied. It matches ``lagOf`` in ``select.js``.

    The node's reported lag is not enough, because it omits slots that the node has not learned of yet.
    """
    highest_chosen_slot = max(row.watermark for row in nodes)
    return max(node.lag, highest_chosen_slot - node.applied)

"""``{{ reason|in_words }}``: the meaning of a code (:mod:`consensus.trace.words`).

``{{ reason|explained }}``: a sentence explaining the code, without its full stop, or "".
``{{ cluster.nodes|have_majority }}``: whether a majority of them is available.
``{{ cluster.nodes|lag_of:node }}``: the chosen slots that a node has not applied.
"""

from __future__ import annotations

from typing import Any

from django import template

from consensus.trace import words

register = template.Library()


@register.filter
def in_words(code: Any) -> str:
    """The meaning of ``code``; empty for None, the reason of a transaction that committed."""
    return "" if code is None else words.in_words(str(code))


@register.filter
def explained(code: Any) -> str:
    """Why a transaction ends with ``code``; empty for None."""
    return "" if code is None else words.explained(str(code))


@register.filter
def have_majority(nodes: list[dict[str, Any]]) -> bool:
    """Whether more than half of a cluster's nodes are up, or in an unknown state.

    ``nodes`` are rows as :func:`bankweb.orchestration.nodes.node_row` gives them.
    """
    away = [node for node in nodes if node["state"] in ("failed", "paused", "killed", "down")]
    return 2 * len(away) < len(nodes)


@register.filter
def lag_of(nodes: list[dict[str, Any]], node: dict[str, Any]) -> int:
    """The slots that a cluster has chosen and ``node`` has not applied, as ``lagOf`` in ``select.js``.

    The lag that a node reports omits slots that it does not know of yet.
    """
    return max(node["lag"], max(row["watermark"] for row in nodes) - node["applied"])

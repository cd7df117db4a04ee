"""Template filters for reason codes and for the state of a cluster.

* ``{{ reason|in_words }}``: a short phrase for the code that says why a transaction did not commit (see
  :mod:`consensus.trace.words`).
* ``{{ reason|explained }}``: a sentence that explains the code, without its full stop, or "".
* ``{{ cluster.nodes|have_majority }}``: whether a majority of the nodes is available.
* ``{{ cluster.nodes|lag_of:node }}``: the number of chosen slots that a node has not applied.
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
    unavailable = [node for node in nodes if node["state"] in ("failed", "paused", "killed", "down")]
    return 2 * len(unavailable) < len(nodes)


@register.filter
def lag_of(nodes: list[dict[str, Any]], node: dict[str, Any]) -> int:
    """The number of chosen slots that ``node`` has not applied. It matches ``lagOf`` in ``select.js``.

    The node's reported lag is not enough, because it omits slots that the node has not learned of yet.
    """
    return max(node["lag"], max(row["watermark"] for row in nodes) - node["applied"])

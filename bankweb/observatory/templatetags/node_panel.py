"""What the panel of a node lists."""

from typing import Any

from django import template

from bankweb.observatory.templatetags.words import lag_of
from bankweb.orchestration import processes
from consensus.protocol.faults import ENDING, NODE_ACTIONS, NodeAction
from consensus.protocol.messages.node_status import LISTED, Figure

register = template.Library()


@register.simple_tag
def node_actions(state: str) -> list[NodeAction]:
    """The actions to offer for a node in ``state``. The action that brings the node back comes first."""
    remedy = ENDING.get("killed" if state == "down" else state)
    offered = [action for name, action in NODE_ACTIONS.items() if processes.is_offered(name)]
    return sorted(offered, key=lambda action: (action != remedy, not action.begins))


@register.simple_tag
def leader_fault() -> str:
    """The fault that the stage's button injects into a leader: ``kill`` if possible, else ``fail``."""
    return "kill" if processes.is_offered("kill") else "fail"


@register.simple_tag
def node_figures(node: Any, members: list[Any]) -> list[tuple[Figure, int]]:
    lag = lag_of(members, node)
    return [(figure, lag if figure.name == "lag" else getattr(node, figure.name)) for figure in LISTED]

"""Tracks the link faults that users have injected, and lists all active faults of nodes and links."""

from typing import Any, NamedTuple

from bankweb.orchestration import nodes
from bankweb.orchestration.bank import topology
from consensus.protocol.faults import ENDING, LinkFault
from consensus.protocol.types import ClusterId, NodeId


class FaultyLink(NamedTuple):
    source: NodeId
    target: NodeId
    fault: LinkFault

    @property
    def is_healthy(self) -> bool:
        return self.fault == LinkFault()

    def sentence(self) -> str:
        return f"link {self.source} → {self.target} {self.fault}"


_faulty_links: dict[tuple[NodeId, NodeId], FaultyLink] = {}
"""The link faults injected through this process. A node loses its link faults when it restarts."""


def note_link(link: FaultyLink) -> None:
    if link.is_healthy:
        _faulty_links.pop((link.source, link.target), None)
    else:
        _faulty_links[link.source, link.target] = link


def forget_links(node: NodeId | None = None) -> None:
    for source, target in list(_faulty_links):
        if node is None or source == node:
            del _faulty_links[source, target]


def links() -> list[FaultyLink]:
    return [_faulty_links[key] for key in sorted(_faulty_links)]


def links_of(cluster: ClusterId) -> list[FaultyLink]:
    """The faulty links from or to a node of ``cluster``."""
    members = topology().cluster_by_id[cluster].members
    return [link for link in links() if link.source in members or link.target in members]


def active() -> list[dict[str, Any]]:
    node_faults: list[dict[str, Any]] = []
    for node in topology().nodes:
        state = nodes.state_of(node)
        if state in ENDING:
            node_faults.append({"kind": state, "node": node, "to": None, "text": f"node {node} {state}"})
    return node_faults + [
        {"kind": "link", "node": link.source, "to": link.target, "text": link.sentence()} for link in links()
    ]

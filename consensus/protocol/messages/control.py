"""Messages for the handshake, operator commands and telemetry (tags 120–159).

Commands and telemetry are rare compared with other messages, so their bodies are plain JSON-like documents.
"""

from enum import StrEnum
from typing import Any

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, NodeId

PROTOCOL_VERSION = 6
"""Processes of different versions refuse each other. ``net/releases.py`` names the earlier ones."""
FEATURE_LEVEL = 11
"""Which stored data this release can read. A higher level needs a higher ``PROTOCOL_VERSION`` too.

Level 3 has bulks, level 4 packed bulks, level 5 the bank's identity, level 6 convoys, level 7 zero
transfers and convoys of any shape, level 8 convoys with mixed participants, level 9 opened accounts,
level 10 the list of clusters, and level 11 votes on seals.
"""
RESTORES_FROM = 10**9
"""The lowest incarnation number that may come from a restore by an early release.

Such a restore took the Unix time as its incarnation, and recorded no origin.
"""


class Role(StrEnum):
    """Role of the process that opened a connection."""

    PEER = "peer"
    CLIENT = "client"
    OPERATOR = "operator"


class Place(Message):
    """The life and address of a member that was replaced."""

    node: NodeId
    life: int
    host: str
    port: int


class Affiliation(Message):
    """Which bank a node belongs to, according to the label of its folder (``storage/label.py``).

    ``process`` is a random name that changes at each start of the node. With it, a peer can tell whether its
    incoming and its outgoing connection lead to the same process.
    """

    bank: str = ""
    proposal: str = ""
    process: str = ""
    shape: dict[str, str] = msgspec.field(default_factory=dict)


class Hello(Message, tag=120):
    """The first message on a connection, sent by the process that opened it.

    It contains no credentials, because the HTTP handshake has already carried the shared secret.
    The first three fields stay in every version, so that a refusal can name the sender.

    * ``lease``: whether the sending node has leases enabled; None from a client.
    * ``place``: the sender's life and address, if the sender has replaced an earlier node.
    """

    version: int
    role: Role
    node: NodeId
    incarnation: int
    name: str = ""
    lease: bool | None = None
    place: Place | None = None
    affiliation: Affiliation = msgspec.field(default_factory=Affiliation)


class Welcome(Message, tag=121):
    """The answer of a node that accepts a :class:`Hello`.

    * ``places``: the current addresses of replaced members. A later Welcome may list more.
    * ``clusters``: the node's list of the bank's clusters; empty while the node has no data.
    * ``affiliation``: which bank the node belongs to.
    * ``begun_by``: the id of the command that began the incarnation (``protocol/seals.py``).
    * ``lives``: the lives of the replaced members; None from a learner, which may have forgotten some.
    * ``withdrawn``: the ids of withdrawn seals, each with its incarnation number.

    The node sends another Welcome when ``clusters``, ``affiliation`` or ``withdrawn`` changes. A peer of
    another bank also gets a Welcome before it is refused.
    """

    version: int
    node: NodeId
    cluster: ClusterId
    incarnation: int
    places: tuple[Place, ...] = ()
    clusters: tuple[Cluster, ...] = ()
    affiliation: Affiliation = msgspec.field(default_factory=Affiliation)
    begun_by: str = ""
    lives: dict[NodeId, int] | None = None
    withdrawn: dict[str, int] = msgspec.field(default_factory=dict)


class Command(Message, tag=122):
    """An operator's command or query. The reply has the same ``id``.

    The valid values of ``name`` are listed in ``consensus/node/operator.py``.
    """

    id: int
    name: str
    args: dict[str, Any] = msgspec.field(default_factory=dict)


class CommandReply(Message, tag=123):
    id: int
    ok: bool
    body: Any
    """The result if ``ok`` is true, otherwise ``{"error": <message>}``."""


class Telemetry(Message, tag=124):
    """A node's report to the Django site: its status, trace events, and the number of dropped events."""

    seq: int
    status: dict[str, Any]
    events: list[dict[str, Any]]
    dropped: int = 0


ControlMessage = Hello | Welcome | Command | CommandReply | Telemetry

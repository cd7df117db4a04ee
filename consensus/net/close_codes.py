"""Websocket close codes of the connections between nodes, clients and the Django site."""

from __future__ import annotations

from typing import Final

# RFC 6455 defines the codes below 4000; the others are specific to this project.
NORMAL: Final = 1000
GOING_AWAY: Final = 1001
TOO_LARGE: Final = 1009
MALFORMED: Final = 4400
UNKNOWN_VERSION: Final = 4401
"""The first message has an unsupported protocol version or role, or names a node that is not a peer."""
SETTINGS_DIFFER: Final = 4402
"""The two nodes disagree on a setting that must be the same throughout their cluster."""
REPLACED: Final = 4403
"""The connecting node was replaced: a process with a higher generation number now has its node id."""
OVERLOADED: Final = 4408
"""The queue of unsent messages is full, because the other end reads too slowly."""

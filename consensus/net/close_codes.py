"""Close codes of the connections between nodes, clients and the site."""

from __future__ import annotations

from typing import Final

# RFC 6455 defines the codes below 4000; the others are specific to this project.
NORMAL: Final = 1000
GOING_AWAY: Final = 1001
TOO_LARGE: Final = 1009
MALFORMED: Final = 4400
UNKNOWN_VERSION: Final = 4401
DISAGREES: Final = 4402
"""A setting that all members of a cluster must share differs between the two nodes."""
REPLACED: Final = 4403
"""The node was replaced: another process with a higher life (generation number) has its id now."""
OVERLOADED: Final = 4408
"""The queue of unsent messages is full, because the other end reads too slowly."""

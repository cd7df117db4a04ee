"""Messages in which the leaders of two clusters exchange births (tags 68 and 69).

``cluster`` is the sender's, and ``audit`` is as in the messages of two-phase commit (``txn.py``).
"""

from consensus.protocol.births import Births
from consensus.protocol.messages.base import Message
from consensus.protocol.types import ClusterId


class BirthsQuery(Message, tag=68):
    """Asks for the receiver's births. A receiver without any logs ``BeginOpenings`` instead of replying."""

    cluster: ClusterId
    audit: int = 0


class BirthsReply(Message, tag=69):
    """Confirms that openings have begun in the sender's log. ``clusters`` are all that the sender knows."""

    cluster: ClusterId
    births: Births
    clusters: tuple[ClusterId, ...]
    audit: int = 0


BirthsMessage = BirthsQuery | BirthsReply

"""Messages in which the leaders of two clusters exchange births (tags 68 and 69).

In each, ``cluster`` is the sender's cluster, and ``audit`` the number of its last audit cut (see ``txn.py``).
"""

from consensus.protocol.births import Births
from consensus.protocol.messages.base import Message
from consensus.protocol.types import ClusterId


class BirthsQuery(Message, tag=68):
    """Asks for the receiver's births.

    A receiver that has none yet does not reply. It logs ``BeginOpenings``, and answers a later query.
    """

    cluster: ClusterId
    audit: int = 0


class BirthsReply(Message, tag=69):
    """The sender's births, which confirm that it has logged that openings have begun.

    ``clusters`` lists all clusters that the sender knows of.
    """

    cluster: ClusterId
    births: Births
    clusters: tuple[ClusterId, ...]
    audit: int = 0


BirthsMessage = BirthsQuery | BirthsReply

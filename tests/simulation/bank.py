"""A client that tests drive by hand: it opens a session, submits transfers and looks up their outcomes."""

from consensus.protocol.messages.client import Open, Opened, Outcome, Replies, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import NodeId
from tests.simulation.scripted_cluster import ScriptedCluster

SESSION = b"one session 0001"


class ManualClient:
    """A client with one connection and one session. It numbers its transfers from 1."""

    def __init__(self, cluster: ScriptedCluster, session: bytes = SESSION, connection: int = 1) -> None:
        self.cluster = cluster
        self.session = session
        self.connection = connection
        self.number = 0
        self.items: dict[int, Item] = {}

    def open(self, node: NodeId) -> ManualClient:
        self.cluster.request(node, Open(self.session), connection=self.connection)
        self.cluster.run_due_events()
        assert any(reply.session == self.session for reply in self.cluster.replies(self.connection, Opened))
        return self

    def send(self, node: NodeId, sender: int = 1, receiver: int = 2, amount: int = 1) -> int:
        """Submit a transfer to ``node`` without waiting for the outcome. Returns the transfer's number."""
        self.number += 1
        self.items[self.number] = Item(self.number, (sender, -amount, receiver, amount))
        self.resubmit(node, self.number)
        return self.number

    def resubmit(self, node: NodeId, number: int) -> None:
        """Submit or resubmit the transfer ``number`` to ``node``. Its transaction id stays the same."""
        first_unanswered = min((n for n in self.items if n not in self.status_by_number), default=self.number)
        message = Submit(self.session, min(first_unanswered, number), [self.items[number]])
        self.cluster.request(node, message, connection=self.connection)

    def commit_transfers(self, node: NodeId, count: int) -> None:
        """Commit ``count`` transfers one after the other, so that each takes a separate log slot."""
        for _ in range(count):
            number = self.send(node)
            self.cluster.run_due_events()
            assert self.status_by_number.get(number) == 0  # committed

    @property
    def status_by_number(self) -> dict[int, int]:
        """The status of each transfer that has been answered so far, by transfer number."""
        return self.cluster.outcomes(self.connection, self.session)

    def outcome(self, number: int) -> Outcome:
        """Return the outcome of the transfer ``number``, and check that all replies agree on it."""
        outcomes = {
            outcome
            for reply in self.cluster.replies(self.connection, Replies)
            for reply_number, outcome in zip(reply.numbers, reply.outcomes, strict=True)
            if reply_number == number and reply.session == self.session
        }
        assert len(outcomes) == 1
        return outcomes.pop()

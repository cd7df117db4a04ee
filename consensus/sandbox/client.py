"""The simulated client, which sends the visitor's requests.

Like the real client, it resends a request under the same id until it has an answer.
"""

from dataclasses import dataclass, field
from typing import Final

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import (
    Level,
    Outcome,
    Read,
    ReadItem,
    ReadRefused,
    ReadReplies,
    ReadResult,
    Refusal,
    Refused,
    Replies,
    Submit,
)
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.sandbox.migrations import Obstacle
from consensus.sandbox.scene import SESSION, letter_of
from consensus.simulation.node import FAR_US

SILENCE_US: Final = 300_000
"""How long the client waits for an answer before it tries the next node. An election takes less time."""
REDIRECT_US: Final = 1_000
BACKOFF_US: Final = 30_000


@dataclass(eq=False)
class Request:
    """A transfer or a read that the visitor has asked for. Only a transfer has an ``item``.

    The client has last sent it to ``node``. Without an answer, it resends it to ``next_node`` at ``due_us``.
    """

    number: int
    accounts: tuple[AccountId, ...]
    item: Item | None = None
    amount: int = 0
    """The amount of a transfer. With several accounts, each payer pays this amount to each payee."""
    level: Level = Level.LINEARIZABLE
    least_versions: tuple[int, ...] = ()
    node: NodeId = 0
    next_node: NodeId = 0
    due_us: int = FAR_US
    tries: int = 0
    outcome: Outcome | None = None
    result: ReadResult | None = None
    refusal: Refusal | None = None
    """Why ``node`` has refused the latest sending of this request; None if it has not."""
    obstacle: Obstacle = field(default=Obstacle("interrupted"))
    """How a migration was in the way when the request was last refused with the reason ``MIGRATING``."""
    is_stale: bool = False
    """Whether this read has returned an older version than clients had already seen when it began."""
    newest_versions: tuple[int, ...] = field(default=(), repr=False)

    @property
    def letter(self) -> str:
        return letter_of(SESSION, self.number)

    @property
    def is_open(self) -> bool:
        return self.outcome is None and self.result is None

    @property
    def breaks_linearizability(self) -> bool:
        return self.is_stale and self.level == Level.LINEARIZABLE

    @property
    def read(self) -> ReadItem:
        return ReadItem(self.number, self.accounts, self.level)

    @property
    def changes(self) -> dict[AccountId, int]:
        legs = self.item.legs if self.item else ()
        return dict(zip(legs[::2], legs[1::2], strict=True))

    @property
    def payers(self) -> list[AccountId]:
        return [account for account, change in self.changes.items() if change < 0]

    @property
    def payees(self) -> list[AccountId]:
        return [account for account, change in self.changes.items() if change > 0]


class Client:
    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self.requests: list[Request] = []
        self.map: dict[AccountId, ClusterId] = {}
        """The cluster in which the client believes each account to be.

        It learns that from the visitor's moves of accounts, and from refusals.
        """

    def due_us(self) -> int:
        return min([request.due_us for request in self.requests], default=FAR_US)

    def send(self, now_us: int, request: Request, node: NodeId) -> Message:
        request.node, request.refusal = node, None
        request.tries += 1
        if request.is_open:
            request.next_node, request.due_us = self._after(node), now_us + SILENCE_US
        return Submit(SESSION, 0, [request.item]) if request.item else Read([request.read])

    def _after(self, node: NodeId) -> NodeId:
        members = self._topology.cluster_by_node[node].members
        return members[(members.index(node) + 1) % len(members)]

    def concerned(self, message: Message) -> list[Request]:
        """The requests that a node's reply is about."""
        match message:
            case Replies(session=session) | Refused(session=session) if session != SESSION:
                return []
            case Refused(numbers=[]):
                return [request for request in self.requests if request.item and request.is_open]
            case Replies() | Refused():
                numbers = message.numbers
            case ReadReplies():
                numbers = [result.request for result in message.results]
            case ReadRefused():
                numbers = message.requests
            case _:
                return []
        return [self.requests[number - 1] for number in numbers]

    def receive(self, now_us: int, node: NodeId, message: Message) -> None:
        for index, request in enumerate(self.concerned(message)):
            if not request.is_open:
                continue
            if isinstance(message, Replies):
                request.outcome, request.due_us = message.outcomes[index], FAR_US
            elif isinstance(message, ReadReplies):
                request.result, request.due_us = message.results[index], FAR_US
                request.is_stale = request.result.values[0] < request.newest_versions[0]
            elif isinstance(message, Refused | ReadRefused) and request.node == node:
                request.next_node, wait_us = self._redirect(request, message)
                request.due_us, request.refusal = now_us + wait_us, Refusal(message.reason)

    def _redirect(self, request: Request, refusal: Refused | ReadRefused) -> tuple[NodeId, int]:
        if refusal.reason == Refusal.NOT_LEADER:
            if refusal.leader in (0, request.node):
                return self._after(request.node), BACKOFF_US
            return refusal.leader, REDIRECT_US
        if refusal.reason == Refusal.WRONG_OWNER:
            owners = dict(zip(refusal.owners[::3], refusal.owners[1::3], strict=True))
            initial = self._topology.initial_owner(request.accounts[0])
            assert initial is not None
            owner = self._topology.cluster_by_id[owners.get(request.accounts[0], initial.id)]
            self.map[request.accounts[0]] = owner.id
            return owner.first_leader, BACKOFF_US
        return request.node, BACKOFF_US

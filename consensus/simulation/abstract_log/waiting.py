"""Searches every order of a few conflicting transactions for a deadlock, or for starvation.

The other searches check safety; this one checks that every transaction ends. Each message arrives once and in
order, and no leader fails. No timer fires, so a timeout cannot hide a deadlock. Acknowledgements are left
out, since nobody waits for one.
"""

from collections import deque
from functools import cache
from typing import Final, NamedTuple

from msgspec.msgpack import encode

from consensus.core.scheduler.requests import Request, age_of
from consensus.core.step_io import Receive, Requests
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Submit
from consensus.protocol.messages.txn import TxAck
from consensus.protocol.topology import Limits
from consensus.protocol.types import AccountId, ClusterId
from consensus.simulation.abstract_log.checks import check_bank
from consensus.simulation.abstract_log.leader import CONNECTION, AbstractLeader, Applied, LeaderState
from consensus.simulation.abstract_log.scopes import ACCOUNTS, BALANCE, SESSION, Transfer, home_of, pay
from consensus.simulation.breadth_first import Found
from consensus.simulation.config import topology_of
from consensus.simulation.small_world import ViolationError

ATTEMPTS_MAX: Final = 12
"""The most attempts that a cluster may make to prepare transactions.

Beyond that, the search reports that a transaction is retried without end.
"""
SCOPES: Final[dict[str, tuple[tuple[AccountId, ...], ...]]] = {
    "waiting-pair": ((1, 11), (11, 1)),
    "waiting-wide": ((1, 2, 11), (1, 12), (2, 13)),
    "waiting-convoy": ((1, 11), (11, 1), (11, 1)),
    "waiting-local": ((11, 1), (1, 12), (11, 12)),
    "waiting-mixed": ((21, 1), (1, 11), (1, 21)),
    "waiting-ring": ((1, 11), (11, 21), (21, 1)),
    "waiting-third-party": ((1, 11, 21), (21, 11)),
}
"""The transactions of each search, by the search's name, oldest first.

Each transaction is a tuple of accounts: the payer, and then the receivers.
"""


class Letter(NamedTuple):
    """A message in transit. ``source`` is 0 for the client. ``message`` is an id for its content."""

    source: ClusterId
    target: ClusterId
    message: int


class State(NamedTuple):
    """The leaders and the messages under way. ``letters`` is sorted by link, and then by time of sending."""

    leaders: tuple[LeaderState, ...]
    letters: tuple[Letter, ...]


type Step = Letter | ClusterId
"""A step of the search: a message arrives, or the cluster with this id chooses its oldest proposal."""


class WaitingSearch:
    def __init__(self, name: str) -> None:
        self._items = [pay(number, *accounts) for number, accounts in enumerate(SCOPES[name])]
        clusters = home_of(max(map(max, SCOPES[name])))
        self._topology = topology_of(1, ACCOUNTS, BALANCE, Limits(), clusters, batch_delay_ms=0)
        self._replicas = {
            each.id: AbstractLeader(self._topology, each.id) for each in self._topology.clusters
        }
        self._messages: list[Message] = []
        self._numbers: dict[bytes, int] = {}
        self._effect, self._committed = cache(self._run), cache(self._count_committed)
        self.found = Found(name)

    def run(self) -> Found:
        requests = [
            self._letter(0, home_of(item.legs[0]), Submit(SESSION, 0, [item])) for item in self._items
        ]
        first = State(tuple(each.first_state for each in self._replicas.values()), tuple(requests))
        came_from: dict[State, tuple[State, Step] | None] = {first: None}
        queue, found = deque([first]), self.found
        while queue and not found.violation:
            state, path = queue.popleft(), []
            found.states += 1
            try:
                committed = self._committed(tuple(leader.applied for leader in state.leaders))
                if not (steps := _steps(state)) and committed < len(self._items):
                    raise ViolationError(f"deadlock: {committed} of {len(self._items)} transactions commit")
                for step in steps:
                    found.transitions += 1
                    path = [step]
                    if (then := self._after(state, step)) not in came_from:
                        came_from[then] = (state, step)
                        queue.append(then)
            except ViolationError as error:
                while origin := came_from[state]:
                    state = origin[0]
                    path.insert(0, origin[1])
                found.violation, found.way = str(error), list(map(self._tell, path))
        found.node_states = sum(replica.state_count for replica in self._replicas.values())
        found.messages = len(self._messages)
        return found

    def _after(self, state: State, step: Step) -> State:
        letters, index = list(state.letters), (step.target if isinstance(step, Letter) else step) - 1
        if isinstance(step, Letter):
            letters.remove(step)
        leader, sent = self._effect(state.leaders[index], step)
        leaders = (*state.leaders[:index], leader, *state.leaders[index + 1 :])
        return State(leaders, tuple(sorted([*letters, *sent], key=lambda letter: letter[:2])))

    def _run(self, leader: LeaderState, step: Step) -> tuple[LeaderState, list[Letter]]:
        replica = self._replicas[leader.cluster]
        replica.enter(leader)
        waiting = [waiter.request for waiter in replica.scheduler.waiters.values()]
        claims = dict(replica.scheduler.claims)
        if not isinstance(step, Letter):
            replica.choose()
        elif step.source:
            sender = self._topology.cluster_by_id[step.source].first_leader
            replica.handle(Receive(sender, [self._messages[step.message]]))
        else:
            replica.handle(Requests(CONNECTION, [self._messages[step.message]]))
        if waiting:
            _check_not_passed(min(waiting, key=age_of), claims, replica)
        if replica.applied > ATTEMPTS_MAX:
            raise ViolationError(f"cluster {leader.cluster} makes more than {ATTEMPTS_MAX} attempts")
        sent = [
            self._letter(leader.cluster, self._topology.cluster_by_node[send.to[0]].id, send.message)
            for send in replica.ctx.out.sends
            if type(send.message) is not TxAck
        ]
        return replica.state(), sent

    def _count_committed(self, applied: tuple[Applied, ...]) -> int:
        return len(check_bank([Transfer(item.number, item.legs) for item in self._items], applied))

    def _letter(self, source: ClusterId, target: ClusterId, message: Message) -> Letter:
        number = self._numbers.setdefault(encode(message), len(self._messages))
        if number == len(self._messages):
            self._messages.append(message)
        return Letter(source, target, number)

    def _tell(self, step: Step) -> str:
        if not isinstance(step, Letter):
            return f"cluster {step} applies its oldest proposal"
        if isinstance(message := self._messages[step.message], Submit):
            return f"cluster {step.target} gets transaction {message.items[0].number} from the client"
        return f"cluster {step.target} gets {type(message).__name__} from cluster {step.source}"


def _steps(state: State) -> list[Step]:
    """The possible steps: a link delivers its oldest message, or a cluster chooses its oldest proposal.

    The client's requests are an exception, and arrive in any order.
    """
    letters = state.letters
    heads = [
        each for i, each in enumerate(letters) if not i or not each.source or letters[i - 1][:2] != each[:2]
    ]
    return [*heads, *[leader.cluster for leader in state.leaders if leader.in_flight]]


def _check_not_passed(
    oldest: Request, claims_before: dict[AccountId, Request], replica: AbstractLeader
) -> None:
    """Raise :class:`ViolationError` if a younger transaction took an account that the oldest one waits for.

    That counts as starvation: if the oldest transaction can be overtaken once, it can be overtaken for ever.
    """
    waiters = replica.scheduler.waiters
    if oldest.tx in waiters and waiters[oldest.tx].age == min(each.age for each in waiters.values()):
        for account in oldest.accounts:
            claim = replica.scheduler.claims.get(account)
            if claim and account not in claims_before and age_of(claim) > age_of(oldest):
                raise ViolationError(
                    f"starvation: a younger transaction takes account {account} from the oldest"
                )

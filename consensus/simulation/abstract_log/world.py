"""The states of the whole bank in the search, and the steps between them.

The network is a set of messages that only grows. So an action that merely adds messages can be taken at once,
and needs no step. Such actions are the client's requests, the answers of deposed leaders, and the answers
that leave a leader unchanged. A *step* changes the leader of one cluster.

Messages and deposed leaders are numbered as they are discovered, and sets of them are bit masks. A numbered
message is called a *letter*.
"""

from collections.abc import Callable, Iterator
from functools import cache, reduce
from itertools import product
from operator import or_
from traceback import extract_tb
from typing import Any, Final, Literal, NamedTuple, assert_never

import msgspec

from consensus.core.migration.source import LAST_PLAN
from consensus.core.step_io import Input, Move, Receive, Requests, Retire, Wake
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Replies, ResolveRequest
from consensus.protocol.messages.entries import Convoy, Entry, EvictSessions, LastPrepare, MovePrepare
from consensus.protocol.messages.migration import MapNews
from consensus.protocol.topology import Limits
from consensus.protocol.types import ClusterId
from consensus.simulation.abstract_log.leader import (
    CONNECTION,
    AbstractLeader,
    LeaderState,
    Proposal,
    takes_a_number,
)
from consensus.simulation.abstract_log.scopes import (
    ACCOUNTS,
    BALANCE,
    BID,
    SESSION,
    Request,
    Retirement,
    Scope,
)
from consensus.simulation.breadth_first import bits
from consensus.simulation.config import topology_of

OUTSIDE: Final = 0
"""Stands for the client and the operator, where a cluster's id is expected."""


class Told(msgspec.Struct, frozen=True):
    """The outcome that the client is told for transaction ``number``. A bulk has ``statuses`` by transfer."""

    number: int
    status: int
    statuses: bytes
    bid: int = 0
    """If this answers a bid of a resumed ``transfer_many``, the bid that has won; otherwise 0."""


class Raised(msgspec.Struct, frozen=True):
    """An exception that the replica code has raised, wrapped as a message.

    The search also computes steps that it never takes. So it reports the exception only when it reaches a
    state whose network holds this message.
    """

    error: str


class Revived(msgspec.Struct, frozen=True):
    """A deposed leader's proposal, which a later leader may find at an acceptor."""

    entries: list[Entry]


class Letter(NamedTuple):
    source: ClusterId
    target: ClusterId
    content: Message | Move | Retire | Retirement | Wake | Told | Raised | Revived


class Step(NamedTuple):
    """A step of one cluster's leader: it receives a message, times out, gets a slot chosen, or is replaced.

    ``letter`` is the number of the message, or of an old proposal that a new leader revives. ``kept`` says
    which of the proposals in flight survive an election.
    """

    cluster: ClusterId
    kind: Literal["receive", "time out", "choose", "elect"]
    letter: int = -1
    kept: tuple[bool, ...] = ()


class Effect(NamedTuple):
    leader: LeaderState
    sent: int


class State(NamedTuple):
    """A state of the bank. ``leaders`` has each cluster's leader, and ``pasts`` its deposed leaders.

    ``network`` is the bit mask of the messages sent so far. ``elections`` and ``timeouts`` count how many of
    each may still happen.
    """

    leaders: tuple[LeaderState, ...]
    pasts: tuple[int, ...]
    network: int
    elections: int
    timeouts: int


def union(masks: Iterator[int]) -> int:
    return reduce(or_, masks, 0)


def remember(owner: object, *methods: Callable[..., object]) -> None:
    """Cache these methods' results for as long as ``owner`` lives."""
    for method in methods:
        setattr(owner, method.__name__, cache(method))


class World:
    """Computes the states of the bank in one scope, and the steps between them.

    The replica code is deterministic, so its result for each leader state and input is computed once and
    cached.
    """

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.topology = topology_of(1, ACCOUNTS, BALANCE, Limits(), scope.clusters, batch_delay_ms=0)
        self._forgetful = [each.cluster for each in scope.retirements if scope.forgets]
        self.replicas = {
            id: AbstractLeader(self.topology, id, id in self._forgetful) for id in self.topology.cluster_by_id
        }
        for replica in self.replicas.values():
            replica.ctx.held_back_max = scope.held_back_max
        self.letters: list[Letter] = []
        self.addressed_to = dict.fromkeys((OUTSIDE, *self.replicas), 0)
        self.deposed: list[LeaderState] = []
        self._asked_clusters = {each for request in scope.requests for each in scope.targets_of(request)}
        self._letter_numbers: dict[tuple[ClusterId, ClusterId, type, bytes], int] = {}
        self._deposed_numbers: dict[LeaderState, int] = {}
        remember(self, self.effect, self._options, self.depose, self.answer, self._answers_of_one)
        remember(self, self._answers, self._requests, self._orders)

    # --- states and steps ------------------------------------------------------------------

    def first_state(self) -> State:
        leaders = tuple(replica.first_state for replica in self.replicas.values())
        timers = union(self._post(OUTSIDE, cluster, Wake()) for cluster in self.replicas)
        timers |= union(self._post(OUTSIDE, each, EvictSessions([SESSION])) for each in self._forgetful)
        timers |= union(
            self._post(OUTSIDE, cluster, Retire(heir)) for cluster, heir in self.scope.retirements
        )
        pasts = tuple(1 << self.depose(leader)[0] for leader in leaders)
        network = self._settled(leaders, pasts, timers)
        return State(leaders, pasts, network, self.scope.elections, self.scope.timeouts)

    def steps(self, state: State) -> list[Step]:
        """The steps that are possible in ``state``.

        A leader takes no message while it has as many unchosen proposals as the scope allows. If there is
        such a leader, only its steps are returned. The other clusters cannot affect it, so their steps can
        wait.
        """
        return [
            step
            for leader in list(filter(self.is_full, state.leaders))[:1] or state.leaders
            for step in self._options(leader, state.network & self.addressed_to[leader.cluster])[1]
            if (state.elections or step.kind != "elect") and (state.timeouts or step.kind != "time out")
        ]

    def after(self, state: State, step: Step) -> State:
        index = step.cluster - 1
        leader, sent = self.effect(state.leaders[index], step)
        deposed, resumed = self.depose(leader)
        leaders = (*state.leaders[:index], leader, *state.leaders[index + 1 :])
        pasts = (*state.pasts[:index], state.pasts[index] | 1 << deposed, *state.pasts[index + 1 :])
        network = self._settled(leaders, pasts, state.network | sent | resumed)
        elections, timeouts = step.kind == "elect", step.kind == "time out"
        return State(leaders, pasts, network, state.elections - elections, state.timeouts - timeouts)

    def is_full(self, leader: LeaderState) -> bool:
        return len(leader.in_flight) >= self.scope.window

    def _settled(self, leaders: tuple[LeaderState, ...], pasts: tuple[int, ...], network: int) -> int:
        """The bit mask ``network``, plus every message that can be sent without changing a leader's state."""
        while True:
            before = network
            network |= self._requests(network & self.addressed_to[OUTSIDE])
            for leader, past in zip(leaders, pasts, strict=True):
                inbox = network & self.addressed_to[leader.cluster]
                network |= self._orders(leader) | self._options(leader, inbox)[0] | self._answers(past, inbox)
            if network == before:
                return network

    # --- the leader --------------------------------------------------------------------------

    def _options(self, leader: LeaderState, inbox: int) -> tuple[int, list[Step]]:
        """What ``leader`` can do, given the messages in ``inbox``.

        Returns the messages that it can send without changing its state, and the steps that do change its
        state.
        """
        cluster, sent = leader.cluster, 0
        steps = [Step(cluster, "choose")] if leader.in_flight else []
        if steps and self._runs_again_too_late(self.effect(leader, steps[0]).leader):
            steps = []
        if self.scope.elections:
            survivals = product((True, False), repeat=len(leader.in_flight))
            steps += [Step(cluster, "elect", kept=kept) for kept in survivals]
        for letter in () if self.is_full(leader) else bits(inbox):
            step = self.step_for(letter)
            effect = self.effect(leader, step)
            if effect.leader is leader:
                sent |= effect.sent
            elif not self._exceeds_slots(leader, effect.leader):
                steps.append(step)
        return sent, steps

    def step_for(self, letter: int) -> Step:
        _, cluster, content = self.letters[letter]
        if isinstance(content, Revived):
            return Step(cluster, "elect", letter)
        return Step(cluster, "time out" if isinstance(content, Wake) else "receive", letter)

    def _exceeds_slots(self, before: LeaderState, after: LeaderState) -> bool:
        if any(isinstance(entries[0], LastPrepare) for _, entries in after.in_flight if entries):
            last_batches = [part for part in before.bank.moves.parts if part[0] == LAST_PLAN]
            return len(last_batches) > self.scope.timeouts  # or a heir that drops them would get ever more
        return any(
            slot > self.scope.slots and takes_a_number(entries) and not isinstance(entries[0], MovePrepare)
            for slot, entries in after.in_flight[len(before.in_flight) :]
        )

    def _runs_again_too_late(self, leader: LeaderState) -> bool:
        """Whether the leader has proposed a convoy in a slot beyond the scope's limit.

        The members of an aborted convoy are queued again, and may be aborted again without end. Without this
        limit, the search would never finish.
        """
        last_slot = self.scope.slots + self.scope.elections
        return any(
            slot > last_slot and any(isinstance(entry, Convoy) for entry in entries)
            for slot, entries in leader.in_flight
        )

    def effect(self, leader: LeaderState, step: Step) -> Effect:
        replica = self.replicas[leader.cluster]
        replica.enter(leader)
        try:
            match step.kind:
                case "receive" | "time out":
                    replica.handle(self._input(step.letter))
                case "choose":
                    replica.choose()
                case "elect":
                    replica.take_over(self.recovered(leader, step))
                case _:
                    assert_never(step.kind)
        except Exception as error:
            return Effect(leader, self._raised(leader, error))
        return Effect(replica.state(), self._sent(replica))

    def recovered(self, leader: LeaderState, step: Step) -> list[Proposal]:
        """The proposals that a new leader appends to the log in the election ``step``.

        They are those proposals of earlier leaders that survive the election, and then a no-op that stands
        for the NEW-VIEW.
        """
        proposals = [each for each, is_kept in zip(leader.in_flight, step.kept, strict=False) if is_kept]
        slot = proposals[-1].slot if proposals else leader.bank.slot
        if step.letter >= 0 and isinstance(revived := self.letters[step.letter].content, Revived):
            slot += takes_a_number(revived.entries)
            proposals.append(Proposal(slot, revived.entries))
        return [*proposals, Proposal(slot + 1, [])]

    # --- deposed leaders -----------------------------------------------------------------------

    def depose(self, leader: LeaderState) -> tuple[int, int]:
        """Create a deposed leader: one that took over in the state ``leader``, but never got a slot chosen.

        Returns its number, and the bit mask of the messages that it sends as it takes over.
        """
        replica = self.replicas[leader.cluster]
        replica.enter(leader)
        try:
            replica.take_over([])
        except Exception as error:
            deposed, sent = leader, self._raised(leader, error)
        else:
            deposed, sent = replica.state(), self._sent(replica)
        if deposed not in self._deposed_numbers:
            self._deposed_numbers[deposed] = len(self.deposed)
            self.deposed.append(deposed)
        return self._deposed_numbers[deposed], sent

    def answer(self, deposed: int, letter: int) -> int:
        """The bit mask of the messages that a deposed leader may send on receiving message ``letter``.

        A client's request is tried once for each slot in which that leader might propose it. The slot depends
        on how many other proposals the leader had in flight.
        """
        leader, content = self.deposed[deposed], self.letters[letter].content
        if isinstance(content, Revived):
            return 0
        replica, sent = self.replicas[leader.cluster], 0
        free_slots = min(self.scope.ahead, self.scope.slots - leader.bank.slot)
        for skipped_slots in range(free_slots if isinstance(content, Request) else 1):
            replica.enter(leader, is_deposed=True, skipped_slots=skipped_slots)
            try:
                replica.handle(self._input(letter))
            except Exception as error:
                return self._raised(leader, error)
            sent |= self._sent(replica)
            for proposal in replica.in_flight if self.scope.revives else ():
                sent |= self._post(leader.cluster, leader.cluster, Revived(proposal.entries))
        return sent

    def _answers_of_one(self, deposed: int, inbox: int) -> int:
        return union(self.answer(deposed, letter) for letter in bits(inbox))

    def _answers(self, past: int, inbox: int) -> int:
        return union(self._answers_of_one(deposed, inbox) for deposed in bits(past))

    # --- the client and the operator -------------------------------------------------------------

    def _requests(self, replies: int) -> int:
        contents = [self.letters[letter].content for letter in bits(replies)]
        known = {content.number for content in contents if isinstance(content, Told)}
        sent = 0
        for request in self.scope.requests:
            if isinstance(request, ResolveRequest) or known.issuperset(range(request.settled_below)):
                sent |= union(self._post(OUTSIDE, each, request) for each in self.scope.targets_of(request))
        return sent

    def _orders(self, leader: LeaderState) -> int:
        """The bit mask of the operator's requests that ``leader``'s state makes possible.

        The operator asks for a migration once the previous one has completed. The mask also has the messages
        that follow from a retirement that this leader knows of.
        """
        moves, sent = self.scope.moves, 0
        for part, (accounts, source, destination) in enumerate(moves):
            if part:
                previous = moves[part - 1]
                account = leader.bank.accounts.get(previous.accounts[0])
                if not account or account.epoch != sum(account.id in each.accounts for each in moves[:part]):
                    continue
            sent |= self._post(OUTSIDE, source, Move(b"plan", part, destination, accounts, may_wait=False))
        return sent | union(self._news(Retirement(id, each.heir)) for id, each in leader.bank.retired.items())

    def _news(self, retirement: Retirement) -> int:
        """The bit mask of the messages that are sent once a cluster has retired.

        The other leaders are told of the retirement. The client's resolve requests that only the retired
        cluster could answer go to its heir.
        """
        sent = union(
            self._post(OUTSIDE, each, retirement) for each in self.replicas if each != retirement.cluster
        )
        for request in self.scope.requests:
            if isinstance(request, ResolveRequest) and self.scope.targets_of(request) == [retirement.cluster]:
                inherited = msgspec.structs.replace(request, inherited=tuple(request.numbers))
                sent |= self._post(OUTSIDE, retirement.heir, inherited)
        return sent

    # --- messages --------------------------------------------------------------------------------

    def _post(self, source: ClusterId, target: ClusterId, content: Any) -> int:
        key = (source, target, type(content), msgspec.msgpack.encode(content))
        number = self._letter_numbers.setdefault(key, len(self.letters))
        if number == len(self.letters):
            self.letters.append(Letter(source, target, content))
            self.addressed_to[target] |= 1 << number
        return 1 << number

    def _raised(self, leader: LeaderState, error: Exception) -> int:
        function = extract_tb(error.__traceback__)[-1].name
        return self._post(leader.cluster, OUTSIDE, Raised(f"{error!r} in {function}"))

    def _sent(self, replica: AbstractLeader) -> int:
        source, out, sent = replica.ctx.cluster.id, replica.ctx.out, 0
        for send in out.sends:
            for target in [self.topology.cluster_by_node[node].id for node in send.to]:
                # Only a cluster that gets requests has a use for its shard map.
                if target in self._asked_clusters or not isinstance(send.message, MapNews):
                    sent |= self._post(source, target, send.message)
        for reply in out.replies:
            if isinstance(reply.message, Replies):
                for number, outcome in zip(reply.message.numbers, reply.message.outcomes, strict=True):
                    bid = outcome.payer if outcome.payer >= BID else 0
                    sent |= self._post(source, OUTSIDE, Told(number, outcome.status, outcome.statuses, bid))
        return sent

    def _input(self, letter: int) -> Input | Retirement | EvictSessions:
        source, _, content = self.letters[letter]
        if isinstance(content, Move | Wake | Retire | Retirement | EvictSessions):
            return content
        if source == OUTSIDE:
            return Requests(CONNECTION, [content])
        return Receive(self.topology.cluster_by_id[source].first_leader, [content])

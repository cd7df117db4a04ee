"""The leader of one cluster: a real replica whose Paxos is replaced by a list of proposals.

The search uses one replica object for all states of a cluster. It loads a state into the object before each
step, and reads the new state out afterwards. The fields of the replica's components are found by
introspection, so a new field needs no change here.
"""

import io
import pickle
from array import array
from collections import deque
from collections.abc import Hashable, Iterable, Iterator
from copy import copy
from dataclasses import dataclass
from functools import cached_property
from itertools import count
from types import MethodType
from typing import Any, Final, NamedTuple, cast

import msgspec

from consensus.core.bank.audit import AuditReport
from consensus.core.bank.machine import Machine
from consensus.core.bank.sessions import FORGETFUL
from consensus.core.bank.state import BankState
from consensus.core.paxos.paxos import Leader, Paxos
from consensus.core.replica.replica import Replica
from consensus.core.scheduler.ages import Ages
from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import Input, Outputs, Recovered, Wake
from consensus.protocol.messages.bulk import AnyBulk
from consensus.protocol.messages.entries import (
    Audit,
    Batch,
    CrossPrepare,
    Entry,
    EvictSessions,
    Finish,
    MovePrepare,
    OpenSession,
)
from consensus.protocol.topology import Topology
from consensus.protocol.types import BALLOT_NONE, Ballot, ClusterId, Slot
from consensus.simulation.abstract_log.scopes import SESSION, Retirement

CONNECTION: Final = 1
CLOCK_START_US: Final = 10**15
"""The initial time of the replica's clock.

It is so large that any number from here on can be recognized as a time. The search ignores such numbers when
it compares states.
"""
WAIT_US: Final = 10_000_000
"""How far the clock jumps before the replica gets a timer event (Wake). This exceeds every timeout.

At all other steps, the clock stands still.
"""
IGNORED_FIELDS: Final = frozenset(
    {"freezes", "_next_hint_index", "_page_changed_at", "_answered_us", "_formed"}
)
"""Statistics, counters and times. States that differ only in these are equal."""
_EMPTY: Final[tuple[object, ...]] = (set(), {})


class Proposal(NamedTuple):
    slot: Slot
    entries: list[Entry]


@dataclass(eq=False)
class Applied:
    """A cluster's state machine after some slot. It is immutable: the next slot is applied to a copy."""

    machine: Machine
    pickled: bytes

    def copy(self) -> Machine:
        return Machine(pickle.loads(self.pickled), self.machine.own)

    @cached_property
    def report(self) -> AuditReport:
        """The report that this cluster would give for an audit that began right now."""
        machine = self.copy()
        machine.apply(machine.state.slot + 1, Batch(BALLOT_NONE, 0, [Audit(1)]))
        return machine.audits[1]


@dataclass(eq=False, slots=True)
class LeaderState:
    """A leader's applied state, open proposals and volatile fields. Equal states share one object."""

    cluster: ClusterId
    applied: Applied
    in_flight: tuple[Proposal, ...]
    volatile: bytes

    @property
    def bank(self) -> BankState:
        return self.applied.machine.state


def takes_a_number(entries: list[Entry]) -> bool:
    """Whether a batch with these ``entries`` needs a slot number of its own in the search.

    If every batch had one, the same events in another order would give other slot numbers, and the search
    would have far more states. So a batch reuses the previous number, unless the protocol compares its number
    with others. That applies to a batch that prepares a transaction, a bulk or a migration, and to a no-op.
    """
    is_no_op = entries in ([], [Finish([])])
    return is_no_op or any(isinstance(entry, CrossPrepare | AnyBulk | MovePrepare) for entry in entries)


class _Log:
    """A stand-in for :class:`Paxos` and its ``leader`` and ``log``, which only collects the proposals."""

    view_slot = watermark = 0

    def __init__(self, ballot: Ballot) -> None:
        self.ballot = ballot
        self.leader = self.log = self
        self.in_flight: list[Proposal] = []
        self.next_slot: Slot = 1

    def propose(self, value: bytes, batch: Batch, work: object) -> Slot:
        self.next_slot += takes_a_number(batch.entries)
        self.in_flight.append(Proposal(self.next_slot - 1, batch.entries))
        return self.next_slot - 1

    def tick(self, **_: bool) -> None:
        """Do nothing: the search makes elections happen as steps of its own."""


class _StoppedAges(Ages):
    now_us = 0

    def hear_of(self, began_us: int) -> None:
        """Do nothing: the scope's requests fix the ages of the transactions."""


class _ClientsAges(Scheduler):
    """A wound-wait scheduler that takes each transaction's age from its request, and not from a clock.

    With a clock, each order in which the requests arrive would be a different state of the search.
    """

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._ages = _StoppedAges(self._ctx)

    def age_for(self, stamp_us: int, is_bulk: bool = False) -> int:
        return stamp_us or CLOCK_START_US


class AbstractLeader(Replica):
    """A replica that the search can put into any state of its cluster.

    Call :meth:`enter`, then one of the steps, and then read ``ctx.out``, and :meth:`state` if needed.
    """

    def __init__(self, topology: Topology, cluster: ClusterId, forgets: bool = False) -> None:
        node = topology.cluster_by_id[cluster].first_leader
        super().__init__(
            node, topology, Recovered(1, bootstrap=True, learner=False), seed=0, policy=_ClientsAges
        )
        self._log = _Log(Ballot(1, node))
        self.paxos = cast(Paxos, self._log)
        self.ctx.now_us = CLOCK_START_US
        split = self.source._split_into_chunks  # a generator cannot be pickled
        self.source._split_into_chunks = lambda *arguments: iter(list(split(*arguments)))  # type: ignore[method-assign]
        self._topologies = {self._heirs(): topology}
        if forgets:
            self.machine.state.add_unused_session(FORGETFUL)
        admission, scheduler = self.admission, self.scheduler
        self._parts: list[object] = [
            self.queue, self.shards, self.scheduler, self.coordinator, self.participant, self.source,
            self.destination, admission, admission.bulks, admission.convoys, scheduler._lines,
            scheduler._notices, scheduler._ages, admission.openings,
        ]  # fmt: skip
        self._part_numbers = {id(part): number for number, part in enumerate(self._parts)}
        fixed = {*self._part_numbers, *map(id, (self.ctx, self.groups, topology.limits))}
        self._fields = [
            (vars(part), name)
            for part in self._parts
            for name, value in vars(part).items()
            if id(value) not in fixed and not callable(value) and not isinstance(value, count)
        ]
        self._applied_by_hash: dict[bytes, Applied] = {}
        self._states: dict[Hashable, LeaderState] = {}
        self._applied: Applied | None = None
        """The shared snapshot that holds ``machine``; None while ``machine`` is a private, changed copy."""
        self._append(Proposal(0, [OpenSession(SESSION)]))
        admission.attach(CONNECTION, SESSION)
        self._propose_queued()
        self.first_state = self.state()

    # --- steps -----------------------------------------------------------------------------

    def handle(self, input: Input | Retirement | EvictSessions) -> None:
        self.ctx.now_us += WAIT_US if isinstance(input, Wake) else 0
        if isinstance(input, Retirement):
            if self.topology.heir_of(input.heir) != input.cluster:  # or it is the news of another path
                self.follow(self.topology.with_retired(*input))
            self._topologies[self._heirs()] = self.topology
        elif not isinstance(input, EvictSessions):
            self._input_handlers[type(input)](input)
        elif SESSION in self.machine.state.sessions:
            self.queue.add_control(input)
        self._propose_queued()

    def _heirs(self) -> tuple[ClusterId, ...]:
        return tuple(self.shards._heirs.values())

    def choose(self) -> None:
        """The oldest proposal is chosen and applied."""
        self._append(self._log.in_flight.pop(0))
        self._propose_queued()

    def take_over(self, recovered: Iterable[Proposal]) -> None:
        """Simulate a change of leader: apply the old leader's ``recovered`` proposals, and resume its work.

        The new leader keeps the old one's shard map.
        """
        self.on_step_down()
        self._log.in_flight = []
        for proposal in recovered:
            self._append(proposal)
        self._log.next_slot = self.applied + 1
        self._propose_queued()

    @property
    def in_flight(self) -> list[Proposal]:
        return self._log.in_flight

    def _propose_queued(self) -> None:
        self._may_propose_finishes = True
        self._flush(cast(Leader, self._log))

    def _append(self, proposal: Proposal) -> None:
        if self._applied is not None:
            self.machine = self._applied.copy()
            self._applied = None
        batch = Batch(self._log.ballot, 0, proposal.entries)
        self.machine.state.slot = proposal.slot - 1
        results = self.machine.apply(proposal.slot, batch)
        self.shards.learn_births(self.machine.state.births)
        self._on_results(batch, results)

    # --- states ----------------------------------------------------------------------------

    def enter(self, state: LeaderState, is_deposed: bool = False, skipped_slots: int = 0) -> None:
        unpickler = pickle.Unpickler(io.BytesIO(state.volatile))
        unpickler.persistent_load = self._parts.__getitem__  # type: ignore[method-assign]
        self.ctx.now_us, values = unpickler.load()
        for (fields, name), value in zip(self._fields, values, strict=True):
            fields[name] = value
        self._applied, self.machine, self.established = state.applied, state.applied.machine, True
        self.topology = self.ctx.topology = self._topologies[self._heirs()]
        log = self._log
        log.in_flight = list(state.in_flight)
        log.next_slot = (log.in_flight[-1].slot if log.in_flight else self.applied) + 1 + skipped_slots
        # A convoy's id is unique in a real bank. Here it must also be the same on every path to its slot.
        self.ctx.first_nonce = (2 * log.next_slot + is_deposed) << 8 | state.cluster
        self.admission.convoys._formed = 0
        self.ctx.deaf_since_us = {}
        self.ctx.out = Outputs()

    def state(self) -> LeaderState:
        if self._applied is None:
            digest = self.machine.state.digest()
            if digest not in self._applied_by_hash:
                self._applied_by_hash[digest] = Applied(self.machine, pickle.dumps(self.machine.state))
            self._applied = self._applied_by_hash[digest]
        volatile = _essence_of_fields([(name, fields[name]) for fields, name in self._fields])
        key = (self._applied, _essence(self.in_flight), volatile)
        if (state := self._states.get(key)) is None:
            state = LeaderState(self.ctx.cluster.id, self._applied, tuple(self.in_flight), self._pickled())
            self._states[key] = state
        return state

    @property
    def state_count(self) -> int:
        return len(self._states)

    def _pickled(self) -> bytes:
        file = io.BytesIO()
        pickler = pickle.Pickler(file)
        pickler.persistent_id = lambda obj: self._part_numbers.get(id(obj))  # type: ignore[method-assign]
        pickler.dump((self.ctx.now_us, [fields[name] for fields, name in self._fields]))
        return file.getvalue()


def _essence_of_fields(fields: Iterable[tuple[str, Any]]) -> Hashable:
    return tuple(
        [
            (name, essence)
            for name, value in fields
            if value and not _is_ignored(name, value) and (essence := _essence(value))
        ]
    )


def _is_ignored(name: str, value: object) -> bool:
    return name in IGNORED_FIELDS or (type(value) is int and name.endswith("_us"))


def _essence(value: Any) -> Any:
    """A hashable form of ``value`` for comparing states. It ignores times and the order of dict keys."""
    kind = type(value)
    if kind is int:
        return min(value, CLOCK_START_US)
    if value is None or isinstance(value, bytes | int | str):
        return value
    if isinstance(value, tuple | list | deque | array):
        return tuple(map(_essence, value))
    if kind is dict:
        return frozenset([(key, _essence(item)) for key, item in value.items() if item not in _EMPTY])
    if kind is set or kind is frozenset:
        return frozenset(value)
    if isinstance(value, Iterator):
        return _essence(list(copy(value)))
    if kind is MethodType:
        return value.__name__
    names = value.__struct_fields__ if isinstance(value, msgspec.Struct) else value.__slots__
    return kind, _essence_of_fields([(name, getattr(value, name)) for name in names])

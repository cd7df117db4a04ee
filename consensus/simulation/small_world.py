"""States of a single replica in the exhaustive search, and their transitions.

A replica is deterministic, so its inputs determine its state. A :class:`NodeSnapshot` describes one node. It
stores the node's inputs, from which a :class:`ReplicaDriver` can rebuild the replica.

A snapshot also has a *key*: the part of the replica's state that affects votes, promises and chosen values.
Clocks are not part of it. Snapshots with equal keys count as one state, so the search computes the effect of
an event on that state only once.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, NamedTuple, Protocol

from consensus.core.paxos.log import Log
from consensus.core.paxos.paxos import Phase
from consensus.core.replica.recovery import rebuild
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Input, Persisted, Receive, Recovered, Requests, Send, Wake
from consensus.protocol.codec import decode_batch, encode
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Open
from consensus.protocol.messages.paxos import HeartbeatAck, Nack, PreVote, PreVoteReply
from consensus.protocol.messages.records import AcceptedValue, Record, SegmentHead
from consensus.protocol.topology import Topology
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId, Slot

START_US: Final = 1_000_000
WAKES_MAX: Final = 50
"""The most timer steps in a row, after which a replica is considered stuck."""
OMITTED_MESSAGE_TYPES: Final = frozenset((PreVote, PreVoteReply, HeartbeatAck, Nack))
"""Message types that the search leaves out.

Pre-votes are not needed, because the search grants every pre-vote itself. Heartbeat acknowledgements do not
affect which values are chosen. Without Nacks a deposed leader keeps proposing, which is the more dangerous
case.
"""


class Vote(NamedTuple):
    node: NodeId
    slot: Slot
    ballot: Ballot
    value: bytes


class EventEffect(NamedTuple):
    after: NodeSnapshot
    sent: list[tuple[NodeId, Message]]
    votes: list[Vote]


class Budget(NamedTuple):
    """How many campaigns (election attempts) and restarts a node has used so far. The search limits both."""

    campaigns: int = 0
    restarts: int = 0


class NodeSnapshot:
    """A snapshot of one node's state.

    It keeps no reference to the :class:`ReplicaDriver` that it was taken from. If ``disk`` is set, its key
    includes what a restart would recover from the disk.

    Attributes:
        inputs: all inputs since the process started, with their times.
        records: the journal records that existed when the process started.
        fresh: whether this is the node's first start.
        accepted: the ballot of each accepted value, by slot.
        chosen: values that the node considers chosen, by slot.
        ballot: the ballot in which the node leads; None if it does not lead.
    """

    def __init__(self, run: ReplicaDriver, budget: Budget, disk: bool) -> None:
        replica = run.replica
        entries = _entry_by_slot(replica.acceptor.log)
        self.node = run.node
        self.inputs = tuple(run.inputs)
        self.records = run.records_at_start
        self.fresh = run.fresh
        self.budget = budget
        self.promised = replica.acceptor.promised
        self.leads = replica.leads
        self.watermark = replica.acceptor.log.watermark
        self.accepted = {slot: entry.ballot for slot, entry in entries.items()}
        self.preparing = replica.election.ballot if replica.election.phase is Phase.PREPARE else None
        """The ballot for which this node is collecting promises, if any."""
        self.promises = frozenset(replica.election.promises) if self.preparing else frozenset()
        """The nodes that have promised the ballot for which this node is campaigning; empty if it is not."""
        leader = replica.leader
        self.ballot = leader.ballot if leader is not None else None
        self.may_commit = replica.leader is not None and replica.leader.commit_due_us > 0
        """Whether this node leads, and has yet to announce that some slots are chosen."""
        self.may_campaign = replica.leader is None
        self.chosen = {slot: entry.value for slot, entry in entries.items() if entry.chosen}
        self.counting = {
            slot: frozenset(proposal.accepted_by)
            for slot, proposal in (leader.in_flight.items() if leader is not None else ())
            if slot not in self.chosen
        }
        """The slots whose votes this leader is still counting, each with the nodes that accepted it."""
        disk_key = _disk_key(run.records, replica.topology, run.node) if disk else None
        self.key = (run.node, budget, _memory_key(replica), disk_key)

    def run(self, topology: Topology) -> ReplicaDriver:
        run = ReplicaDriver(self.node, topology, self.records, self.fresh)
        for now_us, input in self.inputs:
            run.feed(now_us, input)
        return run


class ReplicaDriver:
    """Steps one replica and collects its messages and votes.

    Journal records are synced immediately. ``records`` is the node's journal, and grows as the replica
    writes. ``fresh`` is true if this is the node's first start.
    """

    def __init__(self, node: NodeId, topology: Topology, records: tuple[Record, ...], fresh: bool) -> None:
        recovered = Recovered(incarnation=1, bootstrap=fresh, learner=False, records=list(records))
        self.replica = Replica(node, topology, recovered, seed=node)
        self.node = node
        self.fresh = fresh
        self.now_us = START_US
        self.records_at_start = records
        self.records = records
        self.inputs: list[tuple[int, Input]] = []
        self.sends: list[Send] = []
        self.votes: list[Vote] = []
        self.unsynced_sends: list[Send] = []
        """Messages of the last event that were sent without waiting for its records to be synced."""

    def feed(self, now_us: int, input: Input) -> None:
        """Step with an input, then run all timers that are already due."""
        self.inputs.append((now_us, input))
        self.now_us = now_us
        self._step(input)
        for _ in range(WAKES_MAX):
            if self.replica.wake_at_us > self.now_us:
                return
            self._step(Wake())
        raise AssertionError(f"node {self.node} keeps waking up")

    def _step(self, input: Input) -> None:
        replica = self.replica
        synced_position = replica.ctx.synced
        output = replica.step(self.now_us, input)
        self.sends += output.sends
        self.unsynced_sends += [send for send in output.sends if send.after <= synced_position]
        for append in output.persist:
            record = append.record
            self.records = (*self.records, record)
            if isinstance(record, AcceptedValue):
                self.votes.append(Vote(self.node, record.slot, record.ballot, record.value))
        if output.persist:
            self._step(Persisted(replica.position))

    def wake_until(self, condition: Callable[[], bool]) -> None:
        for _ in range(WAKES_MAX):
            if condition():
                return
            self.feed(self.replica.wake_at_us, Wake())
        raise AssertionError(f"node {self.node}: the condition did not come true")


def begin(node: NodeId, topology: Topology, asks: int, disk: bool) -> EventEffect:
    """Start a node of a new bank. If it is the first leader, it proposes values for ``asks`` slots."""
    first_ballot = Ballot(1, topology.cluster_by_node[node].first_leader)
    segment_head = SegmentHead(incarnation=1, promised=first_ballot, watermark=0, learner=False)
    run = ReplicaDriver(node, topology, (segment_head,), fresh=True)
    run.feed(START_US, Wake())
    if run.replica.leads:
        for number in range(asks):
            _propose_slot(run, number)
    return EventEffect(NodeSnapshot(run, Budget(), disk), _searched_messages(run.sends), run.votes)


def act(
    local: NodeSnapshot,
    topology: Topology,
    event: str,
    message: tuple[NodeId, Message] | None = None,
    crash: bool = False,
    disk: bool = False,
) -> EventEffect:
    """Apply an event to the node state ``local``.

    If ``message`` is given, as (sender, content), the event is its arrival. Otherwise ``event`` is one of:

    * "campaign": the node starts an election.
    * "commit": the leader announces which slots are chosen.
    * "restart": the process crashes between two events, and starts again.

    With ``crash``, the process crashes and restarts before any record of the event is synced. If ``disk`` is
    set, the new state's key includes the contents of the disk.
    """
    run = local.run(topology)
    send_count_before, records_before = len(run.sends), run.records
    run.votes, run.unsynced_sends = [], []
    budget = local.budget
    if message is not None:
        source, content = message
        run.feed(run.now_us, Receive(source, [content]))
    elif event == "campaign":
        budget = budget._replace(campaigns=budget.campaigns + 1)
        _campaign(run)
    elif event == "commit":
        leader = run.replica.leader
        assert leader is not None
        run.wake_until(lambda: leader.commit_due_us == 0)
    if not crash and event != "restart":
        return EventEffect(
            NodeSnapshot(run, budget, disk), _searched_messages(run.sends[send_count_before:]), run.votes
        )
    budget = budget._replace(restarts=budget.restarts + 1)
    restarted_run = ReplicaDriver(local.node, topology, records_before, fresh=False)
    restarted_run.feed(run.now_us, Wake())
    sends_before_crash = run.unsynced_sends if crash else []
    return EventEffect(
        NodeSnapshot(restarted_run, budget, disk), _searched_messages(sends_before_crash), votes=[]
    )


def _propose_slot(run: ReplicaDriver, number: int) -> None:
    leader = run.replica.leader
    assert leader is not None
    slot = leader.next_slot
    session_id = bytes([number]) * 16
    run.feed(run.now_us, Requests(number, [Open(session_id)]))
    run.wake_until(lambda: leader.next_slot > slot)


def _campaign(run: ReplicaDriver) -> None:
    election = run.replica.election
    run.wake_until(lambda: election.phase is Phase.PREVOTE)
    peer = run.replica.ctx.others[0]
    granted_reply = PreVoteReply(election.ballot, True, run.replica.acceptor.promised)
    run.feed(run.now_us, Receive(peer, [granted_reply]))


def _searched_messages(sends: list[Send]) -> list[tuple[NodeId, Message]]:
    return [
        (to, send.message)
        for send in sends
        if type(send.message) not in OMITTED_MESSAGE_TYPES
        for to in send.to
    ]


# --- keys ----------------------------------------------------------------------------------


def _entry_by_slot(log: Log) -> dict[Slot, Any]:
    slots = range(log.truncated + 1, log.last + 1)
    return {slot: entry for slot in slots if (entry := log.get(slot)) is not None}


def _log_key(log: Log) -> tuple[Any, ...]:
    entries = _entry_by_slot(log).items()
    return log.watermark, tuple((slot, entry.ballot, entry.chosen, entry.value) for slot, entry in entries)


def _memory_key(replica: Replica) -> tuple[Any, ...]:
    acceptor, election, leader, catchup = replica.acceptor, replica.election, replica.leader, replica.catchup
    chosen_slots = {slot for slot, entry in _entry_by_slot(acceptor.log).items() if entry.chosen}
    election_key = None
    if election.phase is not Phase.IDLE:
        promises = tuple(
            (sender, tuple(encode(part) for part in parts))
            for sender, parts in sorted(election.promises.items())
        )
        election_key = (election.phase, election.ballot, election.target, election.source, promises)
    leader_key = None
    if leader is not None:
        # Once a slot is chosen, it no longer matters which nodes accepted it.
        proposals = tuple(
            (slot, proposal.value, () if slot in chosen_slots else tuple(sorted(proposal.accepted_by)))
            for slot, proposal in leader.in_flight.items()
        )
        leader_key = (leader.ballot, leader.next_slot, leader.view_slot, leader.commit_due_us > 0, proposals)
    catchup_key = (catchup.target, catchup.source, catchup.needs_state_transfer) if catchup.retry_us else None
    return (
        acceptor.promised,
        _log_key(acceptor.log),
        election_key,
        leader_key,
        catchup_key,
        replica.machine.state.slot,
    )


def _disk_key(records: tuple[Record, ...], topology: Topology, node: NodeId) -> tuple[Any, ...]:
    recovered = rebuild(
        Recovered(incarnation=1, bootstrap=False, learner=False, records=list(records)),
        topology,
        topology.cluster_by_node[node],
    )
    return recovered.promised, _log_key(recovered.log)


class ViolationError(Exception): ...


class Beliefs(Protocol):
    @property
    def node(self) -> NodeId: ...
    @property
    def promised(self) -> Ballot: ...
    @property
    def chosen(self) -> Mapping[Slot, bytes]: ...


def check_node(before: Beliefs, after: Beliefs, votes: Iterable[Vote], restarted: bool) -> None:
    node = before.node
    if after.promised < before.promised:
        raise ViolationError(f"node {node} lowers its promise from {before.promised} to {after.promised}")
    for vote in votes:
        if vote.ballot < before.promised:
            raise ViolationError(f"node {node} accepts in {vote.ballot} below its promise {before.promised}")
    if restarted:
        return
    for slot, value in before.chosen.items():
        if after.chosen.get(slot) != value:
            raise ViolationError(f"node {node} forgets that slot {slot} is chosen")


def check_chosen(local: Beliefs, decided: Mapping[Slot, bytes]) -> None:
    for slot, value in local.chosen.items():
        if decided.get(slot) != value:
            description = describe(value)
            raise ViolationError(f"node {local.node} wrongly considers {description} chosen in slot {slot}")


def find_chosen_values(votes: Iterable[Vote], majority: int) -> tuple[dict[Slot, bytes], bool]:
    """Work out from the votes of all nodes which values are chosen.

    Returns the chosen values by slot, and whether any slot's value was chosen in more than one ballot.
    That is legal, as long as the value is the same.
    """
    voters_by_slot_and_ballot: dict[tuple[Slot, Ballot], dict[bytes, set[NodeId]]] = {}
    for vote in votes:
        voters_by_value = voters_by_slot_and_ballot.setdefault((vote.slot, vote.ballot), {})
        voters_by_value.setdefault(vote.value, set()).add(vote.node)
    chosen: dict[Slot, bytes] = {}
    is_chosen_in_two_ballots = False
    for (slot, ballot), voters_by_value in sorted(voters_by_slot_and_ballot.items()):
        if len(voters_by_value) > 1:
            raise ViolationError(f"two values for slot {slot} in ballot {ballot}")
        ((value, voters),) = voters_by_value.items()  # there is exactly one item
        if len(voters) < majority:
            continue
        is_chosen_in_two_ballots = is_chosen_in_two_ballots or slot in chosen
        if chosen.setdefault(slot, value) != value:
            both_values = f"{describe(chosen[slot])} and {describe(value)}"
            raise ViolationError(f"{both_values} are both chosen in slot {slot}")
    return chosen, is_chosen_in_two_ballots


def check_primary_order(votes: Iterable[Vote], chosen: Mapping[Slot, bytes], majority: int) -> None:
    """Check primary order in the ``chosen`` slots, and raise :class:`ViolationError` if it is broken.

    Once a leader has got an entry chosen in its own ballot, no later slot may hold an earlier leader's entry.
    """
    vote_counts = Counter((vote.slot, vote.ballot) for vote in votes)
    term = BALLOT_NONE
    for slot, value in sorted(chosen.items()):
        batch = decode_batch(value)
        if batch.entries and batch.ballot < term:
            raise ViolationError(f"{describe(value)} is chosen in slot {slot}, behind ballot {tuple(term)}")
        if batch.entries and vote_counts[slot, batch.ballot] >= majority:
            term = batch.ballot


def describe(value: bytes) -> str:
    batch = decode_batch(value)
    entry_types = ", ".join(type(entry).__name__ for entry in batch.entries) or "a no-op"
    return f"{entry_types} of ballot {tuple(batch.ballot)}"

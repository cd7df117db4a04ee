"""The sandbox's simulated bank, which advances by one event at a time and can be stopped after each.

Such an event is called a *happening*: the arrival of messages, the firing of a timer, or a client's request.

A disk write completes at once, unless the disk is stalled. With a safety rule off, a node may send a message
before the write that should precede it. If the visitor has chosen to watch the disks, the bank also stops
between that message and the write. All clocks run together, but a move may put one node's clock forward, to
make its timer fire.
"""

import sys
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Final

from consensus.core.bank.state import BankState
from consensus.core.paxos.paxos import Paxos, Phase
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Input, Receive, Wake
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import (
    Open,
    ReadRefused,
    ReadReplies,
    Refusal,
    Refused,
    Replies,
    Submit,
)
from consensus.protocol.messages.entries import Decide, Finish, Item, PartDecide
from consensus.protocol.messages.migration import MoveActivate, MoveReply, Step
from consensus.protocol.messages.paxos import Accepted, Commit, Heartbeat, NewViewNotice, Promise, SlotValue
from consensus.protocol.messages.records import AcceptedValue, ChosenValue
from consensus.protocol.messages.txn import TxDecision, TxPrepare, TxVote
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, Ballot, ClusterId, NodeId, Slot, TxId, parse_tx_id
from consensus.sandbox.boards.cluster import Unchecked
from consensus.sandbox.boards.unwritten_votes import unwritten_votes
from consensus.sandbox.client import Client, Request
from consensus.sandbox.damage import Watchman, check_for_overdrafts
from consensus.sandbox.early_release import release_early
from consensus.sandbox.facts import Fact
from consensus.sandbox.locks import waits_in
from consensus.sandbox.migrations import Obstacle, freeze_among
from consensus.sandbox.network import Network, Trip
from consensus.sandbox.repetitions import ignored
from consensus.sandbox.scene import SESSION, Mark, cells_of, deeds_of, letter_of
from consensus.sandbox.shape import RefusedError, Shape
from consensus.sandbox.variants import COOPERATIVE, Variants
from consensus.simulation.chosen import Acceptances, Choice
from consensus.simulation.invariants import Checker
from consensus.simulation.manual_cluster import Flight, ManualCluster, Note
from consensus.simulation.node import FAR_US
from consensus.simulation.wait_die import WaitDie

STEPS_MAX: Final = 30_000
"""The most replica steps that one sandbox may run before it refuses to go on.

A step is one input to a replica, such as a heartbeat. This many steps take about a second to compute.
"""
_FUNDING: Final = b"funding".ljust(16, b".")
_SEGMENT_BYTES: Final = 8_192
_SETTLE_MS: Final = 10
SENT_EARLY: Final[dict[str, type[Message]]] = {
    "promise-on-disk": Promise,
    "accepted-on-disk": Accepted,
    "decision-on-disk": TxDecision,
}
"""For each safety rule about disk writes, the type of message that the rule holds back until the write.

With the rule switched off, a node sends such a message before the write has finished.
"""


class Bank(ManualCluster):
    """The sandbox's simulated bank, with its network and its client.

    If the caller has switched a safety ``rule`` off, the invariants are not checked. The bank then looks only
    for the resulting damage (see ``damage.py``).
    """

    policy = WaitDie
    """The rule against deadlocks. Wait-die forms no convoys, so the sandbox shows plain two-phase commit."""

    def __init__(self, shape: Shape, rule: str = "", variant: str = "") -> None:
        self.shape = shape
        self.network = Network(shape.topology)
        self.client = Client(shape.topology)
        self.watchman = Watchman(shape, self.client.requests, rule, self._may_prepare) if rule else None
        self.acceptances = {cluster.id: Acceptances(cluster.members) for cluster in shape.topology.clusters}
        self.variants = Variants(variant, self.acceptances)
        self.fresh_choices: list[tuple[Cluster, Slot, Choice]] = []
        """The values that were chosen since the caller last cleared this list."""
        self.promises: dict[NodeId, dict[NodeId, list[Promise]]] = {}
        """The promises that each node collected in its last campaign, by sender.

        They are kept here because a replica forgets them when it becomes leader.
        """
        self.notes: list[Note] = []
        """What the nodes have done, such as writes and replies, since the caller last reset this list."""
        self.arrivals: dict[Trip, int] = {}
        """The arrival time of each message that was delivered since the caller last cleared this dict."""
        self.ignored: list[Fact] = []
        """Caption facts about messages that were ignored as duplicates or as too late.

        The caller clears the list.
        """
        self.taken: dict[tuple[NodeId, Request], int] = {}
        """The arrival time of each transfer that a node has received, but has not run or refused at once.

        The caller clears this dict at each beat.
        """
        self.stale_maps: dict[int, Obstacle] = {}
        """By request number: a participant's answer that some of the request's accounts have moved away.

        It is kept until the request is refused, to explain the refusal.
        """
        self.ahead: dict[ClusterId, BankState] = {}
        """For each cluster, the newest state that any replica has reached, even one that has died since."""
        self.on_disk: dict[NodeId, dict[Slot, Mark]] = {}
        """For each node that is down or has a stalled disk, the drawing data of the log on its disk."""
        self.replaced: dict[tuple[NodeId, Slot], bytes] = {}
        """Values that a node had accepted, and has given up for another."""
        self.named: list[AccountId] = []
        """The accounts that the visitor's moves have named, the most recent last.

        The picture takes the accounts to show from this list.
        """
        self.acceptors: dict[tuple[NodeId, Slot], set[NodeId]] = {}
        """By leader and slot: the nodes whose acceptances the leader has counted.

        They are kept for the picture, because the leader forgets them when it applies the slot.
        """
        self.effective: set[tuple[ClusterId, Slot, str]] = set()
        """The log entries that took a lock, paid or froze accounts, as (cluster, slot, request's letter).

        A freeze has "" as its letter.
        """
        self.confirmed: dict[tuple[Ballot, int], bool] = {}
        """Whether a migrating batch had a locked account when the destination last confirmed its copy.

        The key is the ballot of the source's leader, and the batch's number. Captions use this to explain why
        the source sends the copy again.
        """
        self.batches = 0
        """How many migrations the visitor has asked for. This also numbers their batches."""
        self.crashes: Counter[NodeId] = Counter()
        self.leader_crashes: Counter[ClusterId] = Counter()
        self.votes: Counter[tuple[ClusterId, bool]] = Counter()
        """How often each cluster has sent a yes, and a no."""
        self.committers: dict[tuple[ClusterId, str], NodeId] = {}
        """By cluster and transaction id: the first node that has applied its commit."""
        self.checkpoints: Counter[NodeId] = Counter()
        self.have_waited: set[str] = set()
        """The letters of the requests that have waited for a lock."""
        self.lost_in_the_crash: dict[NodeId, dict[Slot, bytes]] = {}
        """What a node had not written when it last died."""
        self.last_slot_found: dict[NodeId, Slot] = {}
        """For each node, the last slot that it found in its log when it last started."""
        self.watches_disks = False
        self.sent_early: dict[NodeId, Message] = {}
        """For each node, a message that it has sent before the disk write that should precede it.

        That write is held back until simulated time next advances, so that the visitor can crash the node
        first.
        """
        self.unlocked_by_hand: set[NodeId] = set()
        self._early_kind = SENT_EARLY.get(rule)
        self._values: dict[tuple[NodeId, Slot], bytes] = {}
        self._steps = 0
        self._has_begun = False
        super().__init__(topology=shape.topology, segment_bytes=_SEGMENT_BYTES)
        self._open()
        self.start_us = self.now_us
        self.first_slot = {cluster: state.slot + 1 for cluster, state in self.ahead.items()}

    def make_checker(self, topology: Topology, cluster: Cluster) -> Checker:
        return (Unchecked if self.watchman else Checker)(topology, cluster, self.whole)

    def _open(self) -> None:
        """Open the client's session in every cluster, and set up the accounts' starting balances."""
        surplus = {
            account: self.topology.initial_balance - balance
            for account, balance in self.shape.balances.items()
        }
        for cluster in self.topology.clusters:
            accounts = range(cluster.first_account, cluster.last_account + 1)
            items = [
                Item(account, (account, -surplus[account], cluster.last_account, surplus[account]))
                for account in accounts
                if surplus.get(account)
            ]
            self.request(cluster.first_leader, Open(SESSION), *([Open(_FUNDING)] if items else []))
            if items:
                self.run_due_events()
                self.request(cluster.first_leader, Submit(_FUNDING, 0, items))
        self.run(_SETTLE_MS)
        self.in_flight.clear()
        self.fresh_choices.clear()
        self._has_begun = True
        self.watch = self._take_note
        for node in self.nodes:
            self._equip(self.replica(node))

    def _equip(self, replica: Replica) -> None:
        replica.trace_level = 1
        # What a cluster has forgotten decides what a late message does there, and links keep their beats.
        replica.ctx.held_back_max = replica.ctx.slow_sync_us = sys.maxsize
        _revive_overtaken_requests(replica.paxos)
        self.variants.equip(replica)

    # --- looking -------------------------------------------------------------------------

    def leads(self, node: NodeId) -> bool:
        replica = self.nodes[node].replica
        return replica is not None and replica.leader is not None

    def replicas_of(self, cluster: Cluster) -> dict[NodeId, Replica]:
        """The replicas of the cluster's nodes that are up."""
        return {node: replica for node in cluster.members if (replica := self.nodes[node].replica)}

    def leader_of(self, cluster: Cluster) -> Replica | None:
        """The cluster's leader, if any. If several nodes believe that they lead, the highest ballot wins."""
        leaders = [replica for replica in self.replicas_of(cluster).values() if replica.leader is not None]
        return max(leaders, key=lambda replica: replica.acceptor.promised, default=None)

    def reaches(self, source: NodeId, target: NodeId) -> bool:
        return self.nodes[target].up and self.network.fault_of(source, target) != "cut"

    def loses(self, trip: Trip) -> bool:
        return not trip.is_held and not self.reaches(trip.source, trip.target)

    def value_at(self, node: NodeId, slot: Slot) -> bytes | None:
        return self._values.get((node, slot))

    def cells_on_disk(self, node: NodeId) -> dict[Slot, Mark]:
        if node in self.on_disk:
            return self.on_disk[node]
        replica = self.replica(node)
        return cells_of(replica, list(range(1, replica.acceptor.log.last + 1)))

    def unwritten(self, node: NodeId) -> dict[Slot, bytes]:
        """The values that a node with a stalled disk has only in its memory."""
        slots = range(1, self.replica(node).acceptor.log.last + 1) if node in self.stuck else ()
        values = {slot: self.value_at(node, slot) for slot in slots if slot not in self.on_disk[node]}
        return {slot: value for slot, value in values.items() if value}

    def with_effect(self, cluster: ClusterId, slot: Slot, deed: Mark) -> Mark:
        """Return ``deed``, the drawing data of a log entry, with ``isVoid`` set if the entry changed nothing.

        A transfer, prepare or freeze can be chosen and applied, and yet fail: for lack of money, or because
        its account is locked or migrating.
        """
        may_fail = deed["word"] in ("transfer", "prepare", "freeze")
        is_applied = slot <= self.ahead[cluster].slot
        is_void = may_fail and is_applied and (cluster, slot, deed["tx"]) not in self.effective
        return deed | {"isVoid": True} if is_void else deed

    @property
    def is_checked(self) -> bool:
        """Whether invariants are checked: no safety rule is off, and no lock was released by hand."""
        return self.watchman is None and not self.unlocked_by_hand

    def has_written(self, node: NodeId) -> bool:
        """Whether the node is up, and all that it holds is on its disk."""
        return self.nodes[node].up and not self.nodes[node].disk.dirty

    def deposes(self, trip: Trip) -> bool:
        """Whether delivering ``trip`` will make its receiver step down as leader.

        That is so if the message is a heartbeat or a similar notice from a leader with a higher ballot, and
        no fault keeps it from arriving.
        """
        target = self.nodes[trip.target].replica
        return (
            isinstance(trip.message, Heartbeat | Commit | NewViewNotice)
            and target is not None
            and target.leader is not None
            and trip.message.ballot > target.acceptor.promised
            and self.reaches(trip.source, trip.target)
        )

    def _may_prepare(self, cluster: ClusterId, request: Request) -> bool:
        """Whether a node of ``cluster`` has the request in its memory or log, or will soon receive it."""
        tx = TxId(SESSION, request.number)
        nodes = [node for node, home in self.topology.cluster_by_node.items() if home.id == cluster]
        replicas = [replica for node in nodes if (replica := self.nodes[node].replica)]
        values = [value for (node, _), value in self._values.items() if node in nodes]
        arriving = [
            row.number
            for trip in self.network.trips
            if isinstance(trip.message, TxPrepare) and trip.target in nodes
            if not trip.is_held and not self.loses(trip)
            for row in trip.message.rows
        ]
        return (
            any(tx in unwritten_votes(replica.participant) for replica in replicas)
            or any(deed.tx == request.letter for value in values for deed in deeds_of(value))
            or request.number in arriving
        )

    def local_us(self, node: NodeId) -> int:
        return self.now_us + self.nodes[node].clock.offset_us

    # --- one step ------------------------------------------------------------------------

    def step(self, node: NodeId, input: Input) -> None:
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise RefusedError(
                "The sandbox has reached its limit of simulated time. Go back, or start again."
            )
        first_note = len(self.notes)
        replica = self.replica(node)
        for slot, proposal in replica.leader.in_flight.items() if replica.leader is not None else ():
            self.acceptors[node, slot] = proposal.accepted_by
        if replica.election.phase is Phase.PREPARE:
            self.promises[node] = replica.election.promises
        may_send_early = self.watches_disks and self.has_written(node) and node not in self.stuck
        written = self.cells_on_disk(node) if may_send_early else None
        super().step(node, input)
        if written is not None and (early := self._early_message(replica, self.notes[first_note:])):
            self.sent_early[node], self.on_disk[node] = early, written
            self.stuck.add(node)
        if replica.scheduler.waiters:
            self.have_waited.update(wait.letter for wait in waits_in(replica))
        state, cluster = replica.machine.state, replica.ctx.cluster.id
        if state.slot > self.ahead.setdefault(cluster, state).slot:
            self.ahead[cluster] = state
        if node in self.unlocked_by_hand:
            check_for_overdrafts(self.shape, state)
        if self.watchman is None or not self._has_begun:
            return
        if self.watchman.watches_moves:
            self.watchman.after_step(self.ahead)
        else:
            events = [note.what for note in self.notes[first_note:] if note.kind == "event"]
            self.watchman.after(replica, events)

    def _early_message(self, replica: Replica, notes: list[Note]) -> Message | None:
        """Find a message that the replica has just sent before writing the record that it reports.

        An example is a Promise that is not on disk yet. That happens only with a safety rule switched off.
        """
        if self.has_written(replica.ctx.me):
            return None
        undecided = replica.machine.state.cross.prepared
        for message in (note.what.message for note in notes if note.kind == "send"):
            if type(message) is self._early_kind and (
                not isinstance(message, TxDecision)
                or any(TxId(row.session, row.number) in undecided for row in message.rows)
            ):
                return message
        return None

    def sync(self, node: NodeId) -> bool:
        self._start_write(node)
        return super().sync(node)

    def _start_write(self, node: NodeId) -> None:
        """Start the node's disk write, and count the acceptances in it, which may make values chosen."""
        disk, cluster = self.nodes[node].disk, self.topology.cluster_by_node[node]
        history = self.acceptances[cluster.id]
        disk.start_write()
        for record in disk.writing.records if disk.writing else ():
            if isinstance(record, AcceptedValue):
                slot, ballot, value = record.slot, record.ballot, record.value
                was_chosen = value in history.values_chosen(slot)
                history.note(node, slot, ballot, value)
                if not was_chosen and value in history.values_chosen(slot):
                    self.fresh_choices.append(
                        (cluster, slot, Choice(ballot, value, history.by(slot, ballot, value)))
                    )

    def _send(self, flight: Flight) -> None:
        if self._has_begun:
            self.network.send(self.now_us, *flight)
            if isinstance(vote := flight.message, TxVote):
                self.votes.update((vote.participant, not row.status) for row in vote.rows)
                for row in vote.rows:
                    if row.new_owners:
                        gone = row.new_owners[::3]
                        self.stale_maps[row.number] = Obstacle("stale_map", gone, vote.participant)
        else:
            super()._send(flight)

    def _take_note(self, note: Note) -> None:
        self.notes.append(note)
        kind, node, what = note
        if kind == "reply":
            self._check_reply(node, what.message)
            self._note_obstacles(node, what.message)
            self.client.receive(self.now_us, node, what.message)
        elif (
            kind == "event"
            and what.kind in ("tx.lock", "tx.apply")
            and what.fields.get("outcome") != "aborted"
        ):
            cluster = self.topology.cluster_by_node[node].id
            self.effective.add((cluster, what.fields["s"], letter_of(*parse_tx_id(what.fields["tx"]))))
            if what.kind == "tx.apply":
                self.committers.setdefault((cluster, what.fields["tx"]), node)
        elif kind == "event" and "frozen" in (what.fields.get("batches") or {}).values():
            self.effective.add((self.topology.cluster_by_node[node].id, what.fields["s"], ""))
        elif kind == "persist" and isinstance(what, AcceptedValue | ChosenValue):
            before = self._values.get((node, what.slot), what.value)
            self._values[node, what.slot] = what.value
            if before != what.value:
                self.replaced[node, what.slot] = before
                self.notes.append(Note("replaced", node, what))

    def _check_reply(self, node: NodeId, message: Message) -> None:
        checker, is_checked = self.nodes[node].checker, self.is_checked
        for index, request in enumerate(self.client.concerned(message)):
            if isinstance(message, Replies):
                outcome = message.outcomes[index]
                if is_checked:
                    checker.check_outcome(SESSION, request.number, outcome)
                if not outcome.status:
                    checker.record_seen_versions(request.accounts, outcome.states, self.now_us)
            elif isinstance(message, ReadReplies):
                if is_checked:
                    checker.check_read(request.read, message.results[index], request.least_versions)
                checker.record_seen_versions(request.accounts, message.results[index].values, self.now_us)

    def settle(self, node: NodeId) -> None:
        """Run the node's pending disk writes, due timers and checkpoint, without advancing the clock."""
        sim_node = self.nodes[node]
        while (replica := sim_node.replica) is not None:
            if sim_node.disk.dirty and node not in self.stuck:
                self.sync(node)
            elif replica.wake_at_us <= self.local_us(node):
                self.step(node, Wake())
            elif node in self.stuck or not self.checkpoint(node):
                return

    # --- time ------------------------------------------------------------------------------

    def pass_to_next(self, until_us: int) -> bool:
        """Let the next thing happen: messages arrive, a timer fires or the client asks again.

        Returns False, with the clock at ``until_us``, if nothing happens before.
        """
        if self.sent_early:
            self.unstall(next(iter(self.sent_early)))
            return True
        wake_us, waking = min(
            [
                (replica.wake_at_us - sim_node.clock.offset_us, node)
                for node, sim_node in self.nodes.items()
                if (replica := sim_node.replica) is not None
            ],
            default=(FAR_US, 0),
        )
        arrival_us, retry_us = self.network.due_us(), self.client.due_us()
        next_us = min(wake_us, arrival_us, retry_us)
        self.now_us = max(self.now_us, min(next_us, until_us))
        if next_us > until_us:
            return False
        if next_us == arrival_us:
            self.land(self.network.take_due(self.now_us))
        elif next_us == wake_us:
            self.settle(waking)
        else:
            request = next(request for request in self.client.requests if request.due_us == retry_us)
            self.ask(request, request.next_node)
        return True

    def hurry(self, node: NodeId, is_done: Callable[[], bool], within_us: int = FAR_US) -> None:
        """Put the node's clock forward, and fire its timers one by one, until ``is_done()`` is true.

        The clock advances by at most ``within_us``. The other nodes' clocks do not move.
        """
        clock, end_us = self.nodes[node].clock, self.local_us(node) + within_us
        while not is_done() and self.local_us(node) < end_us:
            if node in self.sent_early:
                self.unstall(node)
                continue
            clock.offset_us = min(self.replica(node).wake_at_us, end_us) - self.now_us
            self.settle(node)

    def land(self, trips: Iterable[Trip], crashes: bool = False) -> None:
        """Deliver ``trips``. The messages from one sender to one receiver arrive as one frame.

        With ``crashes``, each receiver dies before its disk write, and restarts.
        """
        frames: dict[tuple[NodeId, NodeId], list[Trip]] = {}
        for trip in trips:
            if self.reaches(trip.source, trip.target):
                frames.setdefault((trip.source, trip.target), []).append(trip)
                self.arrivals[trip] = self.now_us
        for (source, target), frame in frames.items():
            messages = [trip.message for trip in frame]
            if self.watchman is not None:
                self.network.trips += frame  # they stay in the picture if they do damage
                for message in messages:
                    self.watchman.before(source, self.replica(target), message)
                del self.network.trips[-len(frame) :]
            for message in () if crashes else messages:
                self._note_arrival(self.replica(target), message)
            self.step(target, Receive(source, messages))
            if crashes:
                self.start(target)
            else:
                self.settle(target)

    def _note_obstacles(self, node: NodeId, reply: Message) -> None:
        if isinstance(reply, Refused | ReadRefused) and reply.reason == Refusal.MIGRATING:
            states = self.ahead | {self.topology.cluster_by_node[node].id: self.replica(node).machine.state}
            for request in self.client.concerned(reply):
                stale_map = self.stale_maps.pop(request.number, None)
                request.obstacle = stale_map or freeze_among(states, request.accounts)

    def _note_arrival(self, replica: Replica, message: Message) -> None:
        """Note what captions need to know about an arriving message, such as why it will be ignored.

        Only an established leader acts on a message from another cluster, so other replicas are skipped.
        """
        if not replica.established:
            return
        state, log = replica.machine.state, self.acceptances[replica.ctx.cluster.id]
        self.ignored += ignored(replica, log, message, COOPERATIVE in self.variants.on)
        match message:
            case MoveActivate(number=number) | MoveReply(number=number, step=Step.INSTALLED | Step.ACTIVE):
                if batch := state.moves.batches.get(number):  # the destination confirms its copy
                    is_locked = not state.cross.locks.keys().isdisjoint(batch.accounts)
                    self.confirmed[replica.acceptor.promised, number] = is_locked

    def ask(self, request: Request, node: NodeId) -> None:
        """Send the client's request to ``node``. Cuts between the nodes do not affect the client."""
        self.notes.append(Note("asked", node, request))
        self.request(node, self.client.send(self.now_us, request, node))
        self.settle(node)
        replica, tx = self.nodes[node].replica, TxId(SESSION, request.number)
        is_running = (
            replica is not None and replica.established and tx in replica.machine.state.cross.prepared
        )
        is_kept = replica is not None and request.is_open and request.refusal is None
        if request.item and is_kept and not is_running:
            self.taken[node, request] = self.now_us

    # --- faults ------------------------------------------------------------------------------

    def stall(self, node: NodeId) -> None:
        self.on_disk[node] = self.cells_on_disk(node)
        self.sent_early.pop(node, None)
        self.stuck.add(node)

    def unstall(self, node: NodeId) -> None:
        self.stuck.discard(node)
        self.sent_early.pop(node, None)
        if self.nodes[node].up:
            self.on_disk.pop(node, None)
            self.settle(node)

    def kill(self, node: NodeId) -> None:
        cluster = self.topology.cluster_by_node[node]
        self.crashes[node] += 1
        self.leader_crashes[cluster.id] += self.replica(node) is self.leader_of(cluster)
        if node not in self.stuck:
            self.on_disk[node] = self.cells_on_disk(node)
        self.lost_in_the_crash[node] = self.unwritten(node)
        self.stuck.discard(node)
        self.sent_early.pop(node, None)
        self.crash(node)

    def kill_after_the_write(self, node: NodeId) -> None:
        """Complete the writes on the node's stalled disk, and kill the node before it can act on them."""
        sim_node = self.nodes[node]
        while sim_node.disk.dirty:
            self._start_write(node)
            sim_node.finish_sync()
        del self.on_disk[node]  # so that the cells are read anew from the replica
        self.on_disk[node] = self.cells_on_disk(node)
        self.kill(node)

    def write_checkpoint(self, node: NodeId) -> None:
        """Make ``node`` write a checkpoint now, from start to finish, although none is due yet."""
        sim_node, replica = self.nodes[node], self.replica(node)
        replica.checkpoints._begin(is_full=False)
        sim_node.capture = replica.ctx.out.checkpoint
        sim_node.disk.begin_checkpoint()
        self.settle(node)
        self.checkpoints[node] += 1

    def unlock_by_hand(self, node: NodeId, account: AccountId) -> TxId:
        """Release the lock on ``account`` at ``node``, and return the transaction that held it.

        From now on, the invariants are not checked, and the bank looks only for the resulting damage.
        """
        self.unlocked_by_hand.add(node)
        for each in self.nodes.values():
            cluster = self.topology.cluster_by_node[each.id]
            each.checker = self.checkers[cluster.id] = Unchecked(self.topology, cluster, self.whole)
        holder = release_early(self.replica(node), account)
        self.step(node, Wake())
        self.settle(node)
        return holder

    def wipe(self, node: NodeId) -> None:
        if self.nodes[node].up:
            self.kill(node)
        self.lose_disk(node)
        self.on_disk[node], self.lost_in_the_crash[node] = {}, {}

    def start(self, node: NodeId) -> None:
        """Start a node from its disk. One that is up is killed first."""
        if node in self.unlocked_by_hand:
            raise RefusedError(f"n{node} cannot start again: its log does not say that you released a lock.")
        if self.nodes[node].up:
            self.kill(node)
        del self.on_disk[node]
        self.notes.append(Note("started", node, None))
        self.restart(node)
        replica = self.replica(node)
        self._equip(replica)
        self.last_slot_found[node] = replica.acceptor.log.last
        for key in [key for key in self._values if key[0] == node and key[1] > replica.checkpoint]:
            entry = replica.acceptor.log.get(key[1])
            if entry is None or entry.value != self._values[key]:  # it had not reached the disk
                del self._values[key]
                self.replaced.pop(key, None)
            if entry is not None:
                self._values[key] = entry.value
        self.settle(node)


def _revive_overtaken_requests(paxos: Paxos) -> None:
    """Patch ``paxos`` so that a new leader proposes all reported values again, as in textbook Paxos.

    To keep primary order, the real bank drops an old leader's value if an earlier slot holds a value of a
    newer leader. The sandbox drops such *overtaken* values only if one holds a decision or an end record of
    two-phase commit.

    An overtaken transfer may be proposed again, because that is like a request that arrives late. Dropping it
    would change the beats that links saved with earlier releases show.
    """
    in_primary_order = paxos._in_primary_order

    def where_it_matters(values: dict[Slot, SlotValue]) -> dict[Slot, SlotValue]:
        kept = in_primary_order(values)
        overtaken = [decode_batch(values[slot].value) for slot in values.keys() - kept.keys()]
        kinds = {type(entry) for batch in overtaken for entry in batch.entries}
        return kept if kinds & {Decide, PartDecide, Finish} else values

    paxos._in_primary_order = where_it_matters  # type: ignore[method-assign]

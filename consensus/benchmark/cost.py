"""Measures the CPU time of a transfer by running all replicas in one process, without sockets or disk.

Time is virtual and advances in rounds. In each round, every replica handles its queued messages. Every run
therefore does the same work, so two versions of the code can be compared even on a busy machine. The other
costs (threads, sockets, the kernel, waiting) are measured by :mod:`consensus.benchmark.floor`.
"""

import argparse
import cProfile
import pstats
import random
import sys
from collections import defaultdict
from contextlib import nullcontext
from time import process_time_ns
from typing import Final

import msgspec

from consensus.core.replica.replica import Replica
from consensus.core.step_io import Input, InputGroup, Persisted, Receive, Recovered, Requests, Wake
from consensus.protocol.codec import decode_frame, encode, frame
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Open, Opened, Refused, Replies, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Topology
from consensus.protocol.topology_file import generate
from consensus.protocol.types import ClusterId, NodeId

ROUND_US: Final = 500
"""Virtual time between two rounds, about as long as a message delay or a disk sync."""
CONNECTION: Final = 1
ROUNDS_MAX: Final = 1_000_000
INCARNATION: Final = 1


class Cost(msgspec.Struct, frozen=True):
    """The costs of one load, per committed transfer and summed over the nodes. Times are CPU time."""

    cross_pct: float
    clients: int
    leaders_us: float
    followers_us: float
    messages: float
    message_bytes: float
    journal_bytes: float
    slots: float
    committed: int


class _Session:
    """The client's session with the leader of one cluster, in which transfers are numbered from 0."""

    def __init__(self, cluster: ClusterId, leader: NodeId) -> None:
        self.cluster = cluster
        self.leader = leader
        self.id = cluster.to_bytes(16, "big")
        self.is_open = False
        self.next_number = 0
        self.unanswered_numbers: set[int] = set()


class Bench:
    """A bank with ``clients`` transfers in flight, ``cross_pct`` percent of them across clusters."""

    def __init__(self, topology: Topology, clients: int, cross_pct: float) -> None:
        self.topology = topology
        self.now_us = 1_000_000
        self.committed = 0
        self.messages = 0
        self.message_bytes = 0
        self.journal_bytes = 0
        self.spent_ns: dict[NodeId, int] = defaultdict(int)
        self._cross_share = cross_pct / 100
        self._clients = clients
        self._rng = random.Random(1)
        # The frames that each node receives in the next round, as (sender, frame).
        self._inbox: dict[NodeId, list[tuple[NodeId, bytes]]] = defaultdict(list)
        self._client_requests: dict[NodeId, list[Message]] = defaultdict(list)
        # Messages that wait for a sync, as (journal position, receivers, encoded message).
        self._awaiting_sync: dict[NodeId, list[tuple[int, tuple[NodeId, ...], bytes]]] = defaultdict(list)
        self._replicas: dict[NodeId, Replica] = {}
        for cluster in topology.clusters:
            for member in cluster.members:
                recovered = Recovered(incarnation=INCARNATION, bootstrap=True, learner=False)
                self._replicas[member] = Replica(member, topology, recovered, seed=member)
        self._sessions = {
            cluster.id: _Session(cluster.id, cluster.first_leader) for cluster in topology.clusters
        }
        for session in self._sessions.values():
            self._client_requests[session.leader].append(Open(session.id))

    def run(self, transfers: int) -> None:
        goal = self.committed + transfers
        for _ in range(ROUNDS_MAX):
            if self.committed >= goal:
                return
            self._run_round()
        raise RuntimeError(f"{self.committed} of {goal} transfers committed after {ROUNDS_MAX} rounds")

    def drain(self) -> int:
        """Stop submitting and finish the transfers in flight. Returns the total balance on the leaders."""
        self._clients = 0
        states = [self._replicas[session.leader].machine.state for session in self._sessions.values()]
        for _ in range(ROUNDS_MAX):
            has_unanswered = any(session.unanswered_numbers for session in self._sessions.values())
            in_two_phase_commit = any(state.cross.prepared or state.cross.unfinished for state in states)
            if not has_unanswered and not in_two_phase_commit:
                return sum(account.balance for state in states for account in state.accounts.values())
            self._run_round()
        raise RuntimeError("the transfers in flight do not finish")

    def cost(self, transfers: int) -> Cost:
        """Measure the cost of ``transfers`` transfers; call :meth:`run` first, as a warm-up."""
        self.committed = self.messages = self.message_bytes = self.journal_bytes = 0
        self.spent_ns.clear()
        slots_before = self._applied_slots()
        self.run(transfers)
        committed = self.committed
        leaders_ns = sum(self.spent_ns[session.leader] for session in self._sessions.values())
        return Cost(
            cross_pct=100 * self._cross_share,
            clients=self._clients,
            leaders_us=leaders_ns / 1_000 / committed,
            followers_us=(sum(self.spent_ns.values()) - leaders_ns) / 1_000 / committed,
            messages=self.messages / committed,
            message_bytes=self.message_bytes / committed,
            journal_bytes=self.journal_bytes / committed,
            slots=(self._applied_slots() - slots_before) / committed,
            committed=committed,
        )

    def _applied_slots(self) -> int:
        return sum(self._replicas[session.leader].machine.state.slot for session in self._sessions.values())

    # --- rounds ------------------------------------------------------------------------

    def _run_round(self) -> None:
        self.now_us += ROUND_US
        self._submit()
        inbox, self._inbox = self._inbox, defaultdict(list)
        requests, self._client_requests = self._client_requests, defaultdict(list)
        for node, replica in self._replicas.items():
            began_ns = process_time_ns()
            outgoing: dict[NodeId, list[bytes]] = {}  # encoded messages by receiver
            # A frame decodes to (incarnation, messages).
            inputs: list[Input] = [Receive(sender, decode_frame(data)[1]) for sender, data in inbox[node]]
            if requests[node]:
                data = frame(INCARNATION, map(encode, requests[node]), len(requests[node]))
                inputs.append(Requests(CONNECTION, decode_frame(data)[1]))
            if inputs:
                self._step(node, replica, InputGroup(inputs), outgoing)
            if replica.wake_at_us <= self.now_us:
                self._step(node, replica, Wake(), outgoing)
            self._send_frames(node, outgoing)
            # Sync the journal if this round appended records to it.
            if replica.position > replica.ctx.synced:
                self._sync(node, replica)
            self.spent_ns[node] += process_time_ns() - began_ns

    def _sync(self, node: NodeId, replica: Replica) -> None:
        outgoing: dict[NodeId, list[bytes]] = {}
        position = replica.position
        for _, receivers, data in self._awaiting_sync.pop(node, []):
            for receiver in receivers:
                outgoing.setdefault(receiver, []).append(data)
        self._step(node, replica, Persisted(position), outgoing)
        self._send_frames(node, outgoing)

    def _send_frames(self, node: NodeId, outgoing: dict[NodeId, list[bytes]]) -> None:
        for receiver, encoded_messages in outgoing.items():
            data = frame(INCARNATION, encoded_messages, len(encoded_messages))
            self.messages += len(encoded_messages)
            self.message_bytes += len(data)
            self._inbox[receiver].append((node, data))

    def _step(
        self, node: NodeId, replica: Replica, input: Input, outgoing: dict[NodeId, list[bytes]]
    ) -> None:
        output = replica.step(self.now_us, input)
        for append in output.persist:
            self.journal_bytes += len(encode(append.record))
        synced_position = replica.ctx.synced
        for send in output.sends:
            data = encode(send.message)
            if send.after > synced_position:
                self._awaiting_sync[node].append((send.after, send.to, data))
                continue
            for receiver in send.to:
                outgoing.setdefault(receiver, []).append(data)
        for reply in output.replies:
            self._on_reply(node, encode(reply.message))

    # --- the client --------------------------------------------------------------------

    def _on_reply(self, node: NodeId, data: bytes) -> None:
        # Frame and decode the single reply, as a real connection would.
        (message,) = decode_frame(frame(INCARNATION, [data], 1))[1]
        if isinstance(message, Opened):
            self._sessions[message.cluster].is_open = True
        elif isinstance(message, Replies | Refused):
            session = next(session for session in self._sessions.values() if session.id == message.session)
            session.unanswered_numbers.difference_update(message.numbers)
            if isinstance(message, Replies):
                # Status 0 means committed.
                self.committed += sum(not outcome.status for outcome in message.outcomes)

    def _submit(self) -> None:
        if not all(session.is_open for session in self._sessions.values()):
            return
        rng = self._rng
        clusters = self.topology.clusters
        new_items: dict[ClusterId, list[Item]] = defaultdict(list)
        in_flight = sum(len(session.unanswered_numbers) for session in self._sessions.values())
        for _ in range(self._clients - in_flight):
            payer_cluster = clusters[rng.randrange(len(clusters))]
            payee_cluster = payer_cluster
            if len(clusters) > 1 and rng.random() < self._cross_share:
                other_clusters = [cluster for cluster in clusters if cluster is not payer_cluster]
                payee_cluster = other_clusters[rng.randrange(len(other_clusters))]
            payer = rng.randrange(payer_cluster.first_account, payer_cluster.last_account + 1)
            payee = rng.randrange(payee_cluster.first_account, payee_cluster.last_account + 1)
            if payer == payee:
                continue
            session = self._sessions[payer_cluster.id]
            amount = rng.randrange(1, 11)
            new_items[payer_cluster.id].append(Item(session.next_number, (payer, -amount, payee, amount)))
            session.unanswered_numbers.add(session.next_number)
            session.next_number += 1
        for cluster, items in new_items.items():
            session = self._sessions[cluster]
            settled_below = min(session.unanswered_numbers)  # all lower numbers have been answered
            self._client_requests[session.leader].append(Submit(session.id, settled_below, items))


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m consensus.benchmark.cost", description=__doc__)
    parser.add_argument("--cross-shard", type=float, nargs="*", default=[0.0, 20.0, 80.0], metavar="PCT")
    parser.add_argument("--clients", type=int, default=100)
    parser.add_argument("--transfers", type=int, default=20_000)
    parser.add_argument(
        "--profile", action="store_true", help="list the functions that take most of the time"
    )
    options = parser.parse_args(argv)
    write = sys.stdout.write
    write("across  clients  leaders us  followers us  sum us  messages  bytes sent  bytes journal  slots\n")
    for cross_pct in options.cross_shard:
        bench = Bench(generate(balance=100_000), options.clients, cross_pct)
        bench.run(options.transfers // 10)  # warm-up
        with cProfile.Profile() if options.profile else nullcontext() as profile:
            cost = bench.cost(options.transfers)
        total_us = cost.leaders_us + cost.followers_us
        write(
            f"{cost.cross_pct:4.0f} %  {cost.clients:7}  {cost.leaders_us:10.1f}  {cost.followers_us:12.1f}"
            f"  {total_us:6.1f}  {cost.messages:8.2f}  {cost.message_bytes:10.0f}  {cost.journal_bytes:13.0f}"
            f"  {cost.slots:5.3f}\n"
        )
        if profile is not None:
            pstats.Stats(profile).sort_stats("tottime").print_stats(45)
    return 0


if __name__ == "__main__":
    raise SystemExit(main())

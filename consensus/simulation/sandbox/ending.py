"""Whether a sandbox has come to rest, and what to say when nothing more happens in it."""

from __future__ import annotations

from typing import NamedTuple

from consensus.core.replica.replica import Replica
from consensus.protocol.messages import paxos
from consensus.protocol.topology import Cluster
from consensus.protocol.types import majority
from consensus.simulation.sandbox.bank import Bank
from consensus.simulation.sandbox.words import listed, nodes_words
from consensus.simulation.scene import letter_of


class Ending(NamedTuple):
    """``word`` stands at the end of a branch of the time line."""

    word: str
    caption: str


def is_at_rest(bank: Bank) -> bool:
    """Whether only heartbeats would follow. If this cannot tell, a long silence does."""
    for trip in bank.network.trips:
        if not trip.is_held and not isinstance(trip.message, paxos.Heartbeat | paxos.HeartbeatAck):
            return False
    if bank.stuck or any(request.is_open for request in bank.client.requests):
        return False
    return all(_is_settled(bank, cluster) for cluster in bank.topology.clusters)


def _is_settled(bank: Bank, cluster: Cluster) -> bool:
    leader, replicas = bank.leader_of(cluster), bank.replicas_of(cluster)
    if leader is None or not leader.established or len(replicas) < majority(len(cluster.members)):
        return False
    state = leader.machine.state
    has_work = state.cross.prepared or state.cross.unfinished or state.moves.batches or leader.queue.pending
    return not has_work and all(_follows(bank, replica, leader) for replica in replicas.values())


def _follows(bank: Bank, replica: Replica, leader: Replica) -> bool:
    return (
        replica.applied == replica.acceptor.log.last == leader.acceptor.log.last
        and replica.acceptor.leader == leader.ctx.me
        and not replica.acceptor.learner
        and (replica is leader or bank.reaches(leader.ctx.me, replica.ctx.me))
    )


def check_at_rest(bank: Bank) -> None:
    """The invariants that hold only at rest: equal replicas, no lock left, and all the money there."""
    for cluster in bank.topology.clusters:
        bank.checkers[cluster.id].at_rest(bank.replicas_of(cluster))
    bank.whole.at_rest(sum(sum(checker.bank.balances.values()) for checker in bank.checkers.values()))


def ending_of(bank: Bank) -> Ending:
    stalled = [cluster for cluster in bank.topology.clusters if not _can_choose(bank, cluster)]
    locks = [
        (cluster, account, tx)
        for cluster, state in bank.ahead.items()
        for account, tx in state.cross.locks.items()
        if not state.cross.prepared[tx].coordinates
    ]
    waiting = [request.letter for request in bank.client.requests if request.is_open]
    cause = _why_stalled(bank, stalled[0]) if stalled else "The messages that are needed do not get through."
    if locks:
        cluster, account, tx = locks[0]
        name = bank.shape.names[account]
        kept = f"Cluster {cluster} has voted yes, so {letter_of(*tx)} keeps account {name} locked."
        return Ending("blocked", f"Blocked. {cause} {kept}")
    if waiting:
        return Ending("blocked", f"Blocked. {cause} The client has no answer to {listed(waiting)}.")
    word, outcomes = _outcomes(bank)
    if stalled:
        return Ending(word or "no majority", f"{outcomes} {cause}".strip())
    return Ending(word or "at rest", f"{outcomes} {_state_of_logs(bank)}".strip())


def _can_choose(bank: Bank, cluster: Cluster) -> bool:
    leader = bank.leader_of(cluster)
    return leader is not None and leader.leads and leader.applied == leader.acceptor.log.last


def _why_stalled(bank: Bank, cluster: Cluster) -> str:
    replicas, size = bank.replicas_of(cluster), len(cluster.members)
    voters = [node for node, replica in replicas.items() if not replica.acceptor.learner]
    if len(replicas) < majority(size):
        return f"Cluster {cluster.id} has no majority: {len(replicas)} of {size} are up."
    if len(voters) < majority(size):
        return f"Cluster {cluster.id} has no majority that may vote: too many disks are lost."
    if len(set(voters) - bank.stuck) < majority(size):
        return f"Cluster {cluster.id} has no majority whose disks work."
    return f"In cluster {cluster.id}, no majority hears from each other."


def _outcomes(bank: Bank) -> tuple[str, str]:
    ended = [(request.letter, request.outcome) for request in bank.client.requests if request.outcome]
    committed = [letter for letter, outcome in ended if not outcome.status]
    aborted = [letter for letter, outcome in ended if outcome.status]
    words, sentences = [], []
    for letters, verb, state in ((committed, "commit", "committed"), (aborted, "abort", "aborted")):
        if letters:
            who = listed(letters) if len(letters) <= 2 else str(len(letters))
            words.append(f"{who} {verb}{'s' if len(letters) == 1 else ''}")
            sentences.append(f"{listed(letters)} {'is' if len(letters) == 1 else 'are'} {state}.")
    return ", ".join(words), " ".join(sentences)


def _state_of_logs(bank: Bank) -> str:
    behind = [
        node
        for cluster in bank.topology.clusters
        for node, replica in bank.replicas_of(cluster).items()
        if replica.applied < bank.ahead[cluster.id].slot
    ]
    if behind:
        return f"{nodes_words(behind)} {'lag' if len(behind) > 1 else 'lags'} behind; a majority carries on."
    nodes = "nodes" if all(node.up for node in bank.nodes.values()) else "nodes that are up"
    if len(bank.topology.clusters) > 1:
        return f"In each cluster, all {nodes} have the same log."
    return f"All {nodes} have the same log."

"""Whether a sandbox has come to rest, and what to say when nothing more happens in it."""

from collections.abc import Iterator
from typing import Any

from consensus.core.bank.twophase_state import Prepared
from consensus.core.replica.replica import Replica
from consensus.protocol.messages import paxos
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, majority
from consensus.sandbox.bank import Bank
from consensus.sandbox.facts import Fact, fact
from consensus.sandbox.news.migrations import whereabouts
from consensus.sandbox.scene import letter_of
from consensus.sandbox.variants import COOPERATIVE, PeerRow
from consensus.wording import listed

type _Doubts = dict[PeerRow, dict[ClusterId, Prepared]]
"""For each attempt, the participants that are in doubt about it."""


def is_at_rest(bank: Bank) -> bool:
    """Whether the bank has nothing left to do but send heartbeats.

    This may miss some idle states. The caller therefore also ends a run after a long time without a beat.
    """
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
    """Check the invariants of an idle bank: its replicas are equal, no lock is held, and no money is lost."""
    for cluster in bank.topology.clusters:
        bank.checkers[cluster.id].at_rest(bank.replicas_of(cluster))
    bank.whole.at_rest(sum(sum(checker.bank.balances.values()) for checker in bank.checkers.values()))


def ending_of(bank: Bank) -> tuple[str, list[Fact]]:
    """How the run has ended: a word for the page's time line, and the facts of the last caption.

    If each cluster has only one node, the remark that the replicas' logs are equal says nothing. It is then
    replaced by the new owners of the migrated accounts, if there are any.
    """
    word, facts = _ending_of_requests(bank)
    moved = [each for each in whereabouts(bank) if each.kind != "owns" or bank.shape.is_unreplicated]
    is_trivial = moved and bank.shape.is_unreplicated and facts[-1].kind == "same_log"
    return word, [*(facts[:-1] if is_trivial else facts), *moved]


def _ending_of_requests(bank: Bank) -> tuple[str, list[Fact]]:
    stalled = [cluster for cluster in bank.topology.clusters if not _can_choose(bank, cluster)]
    waiting = tuple(request.letter for request in bank.client.requests if request.is_open)
    cause = _why_stalled(bank, stalled[0]) if stalled else fact("undelivered")
    if doubts := _doubts(bank):
        return "blocked", [fact("blocked"), cause, *_who_is_blocked(bank, doubts), *_peers(bank, doubts)]
    if waiting and bank.variants.aborted_alone:  # to call this blocked would deny what they have achieved
        return "no answer", [fact("no_doubt"), cause, fact("unanswered", txs=waiting)]
    if waiting:
        return "blocked", [fact("blocked"), cause, fact("unanswered", txs=waiting)]
    word, outcomes = _outcomes(bank)
    if stalled:
        trouble = "stuck" if cause.kind in ("undelivered", "no_progress") else "no majority"
        return word or trouble, [*outcomes, cause]
    if outcomes and bank.shape.is_unreplicated:
        return word, outcomes
    return word or "at rest", [*outcomes, _state_of_logs(bank)]


def _doubts(bank: Bank) -> _Doubts:
    doubts: _Doubts = {}
    for cluster, state in sorted(bank.ahead.items()):
        for tx, prepared in state.cross.prepared.items():
            if not prepared.coordinates:
                attempt = PeerRow(*tx, prepared.attempt_slot, prepared.coordinator)
                doubts.setdefault(attempt, {})[cluster] = prepared
    return doubts


def _who_is_blocked(bank: Bank, doubts: _Doubts) -> Iterator[Fact]:
    for attempt, parts in doubts.items():
        names = tuple(bank.shape.names[account] for part in parts.values() for account in part.legs[::2])
        txs = (letter_of(attempt.session, attempt.number),)
        yield fact("stays_locked", clusters=tuple(parts), txs=txs, accounts=names)


def _peers(bank: Bank, doubts: _Doubts) -> Iterator[Fact]:
    """Caption facts on whether a blocked participant could get a decision from the other participants.

    Only the last transaction in ``doubts`` is considered.
    """
    attempt, parts = [*doubts.items()][-1]
    variants, txs = bank.variants, (letter_of(attempt.session, attempt.number),)
    knowing = [each for each, state in bank.ahead.items() if variants.decision_at(each, state, attempt)]
    up = {cluster.id for cluster in bank.topology.clusters if _can_choose(bank, cluster)}
    if up.isdisjoint(parts):
        return
    if not variants.asks_peers and (able := up.intersection(knowing)):
        yield fact("peer_knows", clusters=tuple(sorted(able)), txs=txs)
    elif variants.asks_peers and len(variants.participants[attempt]) == len(parts) > 1:
        yield fact("no_peer_knows", txs=txs)
    elif COOPERATIVE not in variants.on:
        peers = sorted(up & variants.participants[attempt])
        if free := [each for each in peers if variants.has_not_voted_yes(each, bank.ahead[each], attempt)]:
            yield fact("peer_could_abort", clusters=tuple(free), txs=txs)


def _can_choose(bank: Bank, cluster: Cluster) -> bool:
    leader = bank.leader_of(cluster)
    return leader is not None and leader.leader is not None and not leader.leader.in_flight


def _why_stalled(bank: Bank, cluster: Cluster) -> Fact:
    replicas, size = bank.replicas_of(cluster), len(cluster.members)
    voters = {node for node, replica in replicas.items() if not replica.acceptor.learner}
    writers = voters - bank.stuck
    reached = [sum(node == other or bank.reaches(node, other) for other in writers) for node in writers]
    about: dict[str, Any] = {"clusters": (cluster.id,), "number": len(replicas), "total": size}
    if not replicas:
        return fact("cluster_down", **about)
    for kind, count in (
        ("too_few_up", len(replicas)),
        ("too_few_voters", len(voters)),
        ("too_few_disks", len(writers)),
        ("split", max(reached, default=0)),
    ):
        if count < majority(size):
            return fact(kind, **about)
    network = bank.network
    is_hindered = network.faults or network.isolated or any(trip.is_held for trip in network.trips)
    return fact("undelivered" if is_hindered else "no_progress", **about)


def _outcomes(bank: Bank) -> tuple[str, list[Fact]]:
    ended = [(request.letter, request.outcome) for request in bank.client.requests if request.outcome]
    committed = tuple(letter for letter, outcome in ended if not outcome.status)
    aborted = tuple(letter for letter, outcome in ended if outcome.status)
    words, facts = [], []
    for letters, verb, kind in ((committed, "commit", "committed"), (aborted, "abort", "aborted")):
        if letters:
            who = listed(letters) if len(letters) <= 2 else str(len(letters))
            words.append(f"{who} {verb}{'s' if len(letters) == 1 else ''}")
            facts.append(fact(kind, txs=letters))
    return ", ".join(words), facts


def _state_of_logs(bank: Bank) -> Fact:
    clusters = bank.topology.clusters
    behind = [
        node
        for cluster in clusters
        for node, replica in bank.replicas_of(cluster).items()
        if replica.applied < bank.ahead[cluster.id].slot
    ]
    if behind:
        return fact("lag", *behind)
    nodes = "nodes" if all(node.up for node in bank.nodes.values()) else "nodes that are up"
    has_more = any(
        replica.acceptor.log.last > replica.applied
        for cluster in clusters
        for replica in bank.replicas_of(cluster).values()
    )
    who = f"In each cluster, all {nodes}" if len(clusters) > 1 else f"All {nodes}"
    return fact("same_applied" if has_more else "same_log", word=who)

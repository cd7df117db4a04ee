"""The scene of a beat: the sandbox's replicas, messages, accounts and requests at this instant."""

from collections.abc import Iterator
from itertools import combinations, permutations
from typing import Final

from consensus.core.paxos.paxos import Phase
from consensus.core.replica.replica import Replica
from consensus.protocol.messages import migration, paxos, txn
from consensus.protocol.messages.client import ReadRefused, Refusal, Refused
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, NodeId, Slot, TxId, majority
from consensus.sandbox import cards, memory_and_disk, scene
from consensus.sandbox.bank import Bank
from consensus.sandbox.client import Request
from consensus.sandbox.damage import Damage
from consensus.sandbox.moment import Moment, News
from consensus.sandbox.network import Trip
from consensus.sandbox.records import records_in
from consensus.sandbox.scene import Mark
from consensus.sandbox.variants import is_between_peers
from consensus.sandbox.words import is_worth_naming

_QUIET: Final = (
    paxos.Heartbeat,
    paxos.HeartbeatAck,
    paxos.Commit,
    paxos.PreVote,
    paxos.PreVoteReply,
    paxos.NewViewNotice,
    paxos.LearnerQuery,
    paxos.LearnerReply,
    migration.MapNews,
    migration.MoveReserve,
)


def scene_of(
    moment: Moment, news: list[News], first_trip: int, is_blocked: bool, damage: Damage | None = None
) -> Mark:
    """The drawing data for the whole bank, for the beat whose last event is ``moment``.

    Messages with an id of ``first_trip`` or higher were sent since the previous beat.
    """
    bank = moment.bank
    focus = next((each for each in news if each.slot), news[0] if news else None)
    clusters = [_cluster(moment, cluster, focus, is_blocked) for cluster in bank.topology.clusters]
    marks: Mark = {
        "clusters": clusters,
        "messages": [*_messages(bank, news, first_trip), *_dropped(moment), *_client_messages(moment)],
        "requests": [cards.request_of(bank, request, is_blocked) for request in bank.client.requests],
        "faults": _faults(bank),
        "arcs": _arcs(bank),
        **_between_beats(moment, first_trip),
    }
    if bank.shape.is_unreplicated:
        names = bank.shape.names
        marks["map"] = {names[account]: cluster for account, cluster in bank.client.map.items()}
        for cluster in clusters:
            (node,) = cluster["nodes"]
            cluster["frozen"] = [names[account] for account in bank.ahead[cluster["id"]].moves.migrating]
            node |= _records(bank, cluster["id"], node["id"], is_blocked)
            node["hasRestarted"] = node["id"] in dict(moment.noted("started"))
    if bank.unlocked_by_hand or (bank.watchman is not None and not bank.watchman.watches_moves):
        marks["keepsAccounts"] = True
    if early := memory_and_disk.early_senders(bank):
        marks["sentEarly"] = early
    if focus is not None:
        marks["active"] = moment.cluster(focus.node)
    if damage is not None:
        _mark_damage(bank, marks, damage)
    if memory_and_disk.has_this_picture(bank):
        marks["byAge"] = memory_and_disk.by_age(bank)
        for cluster in clusters:
            (node,) = cluster["nodes"]
            cluster["storage"] = memory_and_disk.storage_of(moment, node["id"], cluster["accounts"])
    return marks


# --- clusters ----------------------------------------------------------------------------------------


def _cluster(moment: Moment, cluster: Cluster, focus: News | None, is_blocked: bool) -> Mark:
    bank = moment.bank
    replicas, leader = bank.replicas_of(cluster), bank.leader_of(cluster)
    on_disks = [slot for node in cluster.members for slot in bank.on_disk.get(node, ())]
    last = max([1, *on_disks, *(replica.acceptor.log.last for replica in replicas.values())])
    slots, history = scene.columns_of(last), bank.acceptances[cluster.id]
    mark: Mark = {
        "id": cluster.id,
        "slots": slots,
        "last": last,
        "first": bank.first_slot[cluster.id],
        "chosen": scene.chosen_marks(history.chosen, slots),
        "gaps": history.gaps(),
        "nodes": [_node(moment, node, slots) for node in sorted(cluster.members)],
        "accounts": cards.accounts_of(moment, cluster, is_blocked),
        "owns": [
            name for account, name in bank.shape.names.items() if account in bank.ahead[cluster.id].accounts
        ],
    }
    if focus is not None and focus.slot and focus.node in cluster.members:
        mark["slot"] = focus.slot
    elif leader and (slot := _won_behind_a_gap(moment, leader.ctx.me) or _counted_slot(leader)):
        mark["slot"] = slot
    if bank.watchman is not None:
        _mark_double_choices(bank, cluster, mark)
    voters = sum(not each.acceptor.learner for each in replicas.values())
    has_majority = voters >= majority(len(cluster.members))
    trouble = "" if has_majority else "no majority" if replicas else "down"
    mark["note"] = ", ".join(filter(None, [_role(bank, cluster), trouble]))
    return mark if has_majority else mark | {"tone": "bad"}


def _mark_double_choices(bank: Bank, cluster: Cluster, mark: Mark) -> None:
    """Mark each slot that has two chosen values as a conflict, even if no node knows of them yet."""
    for slot in mark["slots"]:
        if len(values := bank.acceptances[cluster.id].values_chosen(slot)) > 1:
            held = {
                node: replica.acceptor.log.get(slot) for node, replica in bank.replicas_of(cluster).items()
            }
            rivals = {node: entry for node, entry in held.items() if entry and entry.value in values}
            scene.mark_conflict(mark, slot, rivals)


def _role(bank: Bank, cluster: Cluster) -> str:
    """The cluster's role in two-phase commit, as a label; empty if it has none.

    A participant is in doubt from its vote until its leader hears the decision.
    """
    cross, leader = bank.ahead[cluster.id].cross, bank.leader_of(cluster)
    roles = {"coordinator" if each.coordinates else "participant" for each in cross.prepared.values()}
    txs = [TxId(scene.SESSION, request.number) for request in bank.client.requests]
    if cross.unfinished or (leader is not None and any(map(leader.coordinator.is_open, txs))):
        roles.add("coordinator")
    if roles != {"participant"}:
        return "both roles" if len(roles) > 1 else "".join(roles)
    entry = leader.acceptor.log.get(scene.open_slot(leader)) if leader is not None else None
    has_heard = entry is not None and scene.deeds_of(entry.value)[0].word in ("commit", "abort")
    return "participant" if has_heard else "participant, in doubt"


def _node(moment: Moment, node: NodeId, slots: list[Slot]) -> Mark:
    bank = moment.bank
    replica = bank.nodes[node].replica
    mark = scene.node_of(node, replica, slots)
    cells, on_disk = mark["cells"], bank.on_disk.get(node, {})
    if replica is None:
        cells.update({slot: cell for slot, cell in on_disk.items() if slot in slots})
    elif node in bank.stuck:
        mark["isStalled"] = node not in bank.sent_early
        for slot, cell in cells.items():
            cell["isUnwritten"] = on_disk.get(slot, {}).get("ballot") != cell.get("ballot")
    cluster = moment.cluster(node)
    for slot, cell in cells.items():
        is_applied = (
            cell["state"] == "chosen" and bank.first_slot[cluster] <= slot <= bank.ahead[cluster].slot
        )
        if is_applied and "deeds" in cell:
            cells[slot] = cell | {"deeds": [bank.with_effect(cluster, slot, deed) for deed in cell["deeds"]]}
        if (replaced := bank.replaced.get((node, slot))) is not None:
            cells[slot] = cells[slot] | {"replaced": scene.deed_marks(replaced)}
    if node in bank.network.isolated:
        mark["isCutOff"] = True
    if replica is None:
        return mark
    if mark["role"] == "follower":
        timer = replica.paxos.timer
        has_run_out = replica.election.phase is Phase.PREVOTE
        left_us = 0 if has_run_out else max(0, timer.deadline_us - bank.local_us(node))
        mark |= {"timer": round(min(1.0, left_us / timer.timeout_us), 2), "timerMs": -(-left_us // 1_000)}
    elif any(fields["name"] == "election" for _, fields in moment.events("timer.fire", node)):
        mark["isForced" if moment.move == f"stand {node}" else "hasTimedOut"] = True
    if replica.leader is not None:
        mark["canAnnounce"] = bool(replica.leader.commit_due_us)
    return mark | _deciding_votes(moment, node)


def _records(bank: Bank, cluster: ClusterId, node: NodeId, is_blocked: bool) -> Mark:
    """The drawing data for a one-node cluster's disk: the records and outcomes of the visitor's transfers."""
    records = [
        bank.with_effect(cluster, slot, record._asdict())
        for slot, value in memory_and_disk.written_values(bank, node).items()
        for record in records_in(value)
    ]
    is_in_doubt = records and any(
        not each.coordinates for each in bank.ahead[cluster].cross.prepared.values()
    )
    outcomes = [
        f"{scene.letter_of(scene.SESSION, number)} {'aborted' if outcome.status else 'committed'}"
        for number, outcome in sorted(bank.ahead[cluster].sessions[scene.SESSION].outcomes.items())
    ]
    doubt = ("blocked" if is_blocked else "in doubt") if is_in_doubt else ""
    return {"records": records, "outcomes": outcomes if records else [], "doubt": doubt}


def _counted_slot(leader: Replica) -> Slot:
    """The slot for which the picture shows the leader counting acceptances; 0 if there is none.

    Acceptances of housekeeping entries are not shown.
    """
    slot = scene.open_slot(leader)
    entry = leader.acceptor.log.get(slot)
    return slot if entry is not None and is_worth_naming(entry.value) else 0


def _won_behind_a_gap(moment: Moment, node: NodeId) -> Slot:
    """A slot that the leader ``node`` has just seen chosen, but cannot apply because of a gap; or 0."""
    log = moment.bank.replica(node).acceptor.log
    for receiver, accepted in moment.received(paxos.Accepted):
        entry = log.get(accepted.slot)
        if receiver == node and accepted.slot > log.watermark and entry is not None and entry.chosen:
            return int(accepted.slot)
    return 0


def _deciding_votes(moment: Moment, node: NodeId) -> Mark:
    """The drawing data for the promises or acceptances that have just given ``node`` a majority.

    The node itself forgets the votes at that moment, but the picture of this beat should still show them.
    """
    for _, fields in moment.events("paxos.leader", node):
        if fields.get("quorum"):
            return {"votes": fields["quorum"], "counts": "promised"}
    if not moment.bank.leads(node):
        return {}
    for _, fields in moment.events("paxos.chosen", node)[-1:]:
        if acceptors := moment.bank.acceptors.get((node, fields["s"])):
            return {"votes": sorted(acceptors)}
    if acceptors := moment.bank.acceptors.get((node, _won_behind_a_gap(moment, node))):
        return {"votes": sorted(acceptors)}
    return {} if _counted_slot(moment.bank.replica(node)) else _confirmations(moment, node)


def _confirmations(moment: Moment, node: NodeId) -> Mark:
    """The drawing data for the nodes that have confirmed ``node`` as leader, for a linearizable read.

    They are shown while the read waits for them, and in the beat in which it is answered.
    """
    replica = moment.bank.replica(node)
    heartbeats = replica.leader.heartbeats
    is_waiting = replica.reads.pending and replica.reads.index.round_open
    answering = dict([*moment.noted("reply"), *moment.sent(paxos.IndexReply)])
    if not is_waiting and not (node in answering and node in dict(moment.received(paxos.HeartbeatAck))):
        return {"votes": None}
    wanted = heartbeats.round if is_waiting else heartbeats.confirmed
    others = [other for other, peer in heartbeats.peers.items() if peer.round >= wanted]
    return {"votes": sorted([node, *others]), "counts": "confirm"}


# --- messages --------------------------------------------------------------------------------------------


def _messages(bank: Bank, news: list[News], first_trip: int) -> list[Mark]:
    marks = []
    deposing = next(filter(bank.deposes, bank.network.trips), None)
    for trip in bank.network.trips:
        mark = _trip(bank, trip) | {"name": trip.name}
        if _serves_a_read(bank, trip):
            mark["type"] = "read.confirm" if mark["type"] == "heartbeat" else "read.ack"
        elif trip is deposing:
            mark["deposes"] = True
        elif _is_quiet(bank, trip, news, first_trip):
            mark["isQuiet"] = True
        mark["isOld"] = trip.id < first_trip
        mark["isHeld"] = trip.is_held
        mark["lost"] = bank.loses(trip)
        marks.append(mark)
    return marks


def _trip(bank: Bank, trip: Trip) -> Mark:
    homes = bank.topology.cluster_by_node
    mark = scene.message_of(trip.source, trip.target, trip.message) | {"id": f"m{trip.id}"}
    if isinstance(trip.message, paxos.Accepted):
        value = bank.value_at(trip.source, trip.message.slot)
        mark["tx"] = scene.deeds_of(value)[0].tx if value is not None else ""
    if is_between_peers(trip.message, homes[trip.source].id, homes[trip.target].id):
        mark["isPeers"] = True
    return mark


def _between_beats(moment: Moment, first_trip: int) -> Mark:
    """The drawing data for the messages that were both sent and received since the last beat.

    A resent message gets no beat of its own, but must be drawn, because it can cause a log record. ``passed``
    lists such messages. Their ``start`` and ``end`` lie between 0 (the last beat) and 1 (this one).
    ``landed`` has the arrival times of older messages, so that no answer is drawn before its request arrives.
    """
    bank = moment.bank
    passed = [*_passed_trips(moment, first_trip), *_passed_requests(moment)]
    if not passed:
        return {}
    landed = {
        f"m{trip.id}": at_us
        for trip, at_us in bank.arrivals.items()
        if trip.id < first_trip and not _is_quiet(bank, trip, [], first_trip)
    }
    instants = {bank.now_us, *landed.values(), *(each[key] for each in passed for key in ("start", "end"))}
    shares = {at_us: rank / len(instants) for rank, at_us in enumerate(sorted(instants), 1)}
    return {
        "passed": [each | {"start": shares[each["start"]], "end": shares[each["end"]]} for each in passed],
        "landed": {name: shares[at_us] for name, at_us in landed.items()},
    }


def _passed_trips(moment: Moment, first_trip: int) -> Iterator[Mark]:
    """Yield the drawing data of each message between nodes that was sent and received since the last beat.

    Of equal messages, only the last is drawn. A participant's query for a decision usually changes nothing,
    and neither does the answer that there is no decision yet. Such messages are drawn only if they have
    arrived in the current event.
    """
    bank, last = moment.bank, {}
    for trip, at_us in bank.arrivals.items():
        is_in_vain = _is_in_vain(bank, trip) and not moment.has_brought(trip)
        if trip.id >= first_trip and not is_in_vain and not _is_quiet(bank, trip, [], first_trip):
            mark, left_us = _trip(bank, trip), at_us - bank.network.delay_us(trip.source, trip.target)
            last[repr(mark | {"id": ""})] = mark | {"start": left_us, "end": at_us}
    yield from last.values()


def _is_in_vain(bank: Bank, trip: Trip) -> bool:
    if isinstance(trip.message, txn.TxResolve):
        asked = bank.topology.cluster_by_node[trip.target].id
        return (asked, trip.message.rows[0]) not in bank.variants.aborted_alone
    return isinstance(trip.message, txn.TxPending)


def _passed_requests(moment: Moment) -> Iterator[Mark]:
    """Yield the drawing data of the client's retries that nodes have received since the last beat.

    A retry gets no beat of its own. It is drawn all the same, because the node may propose the transfer
    later, and would then seem to act without a request.
    """
    for (node, request), at_us in moment.bank.taken.items():
        if (node, request) not in moment.noted("asked"):
            mark = {"from": "client", "to": node, "type": "request", "label": "again", "tx": request.letter}
            yield mark | {"id": f"{request.letter} to {node} {at_us}", "start": at_us - 1, "end": at_us}


def _dropped(moment: Moment) -> list[Mark]:
    """The drawing data for the messages that the visitor has just dropped. They are drawn as lost.

    They get no ``name``, because no further move can refer to them.
    """
    return [
        scene.message_of(trip.source, trip.target, trip.message) | {"id": f"m{trip.id}", "lost": True}
        for _, trip in moment.noted("dropped")
    ]


def _serves_a_read(bank: Bank, trip: Trip) -> bool:
    if not isinstance(trip.message, paxos.Heartbeat | paxos.HeartbeatAck):
        return False
    leader = bank.nodes[trip.message.ballot.node].replica
    return leader is not None and leader.reads.pending and leader.reads.index.round_open


def _is_quiet(bank: Bank, trip: Trip, news: list[News], first_trip: int) -> bool:
    message = trip.message
    if trip.is_held:
        return False
    if isinstance(message, paxos.Accept | paxos.Accepted):
        value = (
            message.value if isinstance(message, paxos.Accept) else bank.value_at(trip.source, message.slot)
        )
        return value is not None and not is_worth_naming(value)
    homes = bank.topology.cluster_by_node
    if isinstance(message, migration.MigrationMessage) and homes[trip.source] is homes[trip.target]:
        return True  # a follower forwards its copy to the leader
    if isinstance(message, migration.MoveReply):
        return message.step == migration.Step.RESERVED
    is_subject = trip.id >= first_trip and any(
        each.node == trip.source and each.about is type(message) for each in news
    )
    return isinstance(message, _QUIET) and not is_subject


def _refusal_label(request: Request, reason: int) -> str:
    if reason == Refusal.MIGRATING:
        return cards.obstacle_label(request)
    return "not here" if reason == Refusal.WRONG_OWNER else "refused"


def _client_messages(moment: Moment) -> list[Mark]:
    """The drawing data for the client's requests and the answers to them, which take no time to travel.

    If a request is answered in the beat in which it is sent, only the answer is drawn, as both would lie on
    the same line.
    """
    marks: dict[tuple[str, str], Mark] = {}
    for node, request in moment.noted("asked"):
        label, is_lost = "again" if request.tries > 1 else "request", not moment.bank.nodes[node].up
        marks[request.letter, "request"] = {"from": "client", "to": node, "label": label, "lost": is_lost}
    for node, reply in moment.noted("reply"):
        for request in moment.bank.client.concerned(reply.message):
            is_refused = isinstance(reply.message, Refused | ReadRefused)
            label = _refusal_label(request, reply.message.reason) if is_refused else cards.answer_to(request)
            marks[request.letter, "reply"] = {"from": node, "to": "client", "label": label}
            if marks.get((request.letter, "request"), {}).get("to") == node:
                marks[request.letter, "reply"]["answers"] = marks.pop((request.letter, "request"))["label"]
    return [
        mark | {"id": f"{letter} {kind} {moment.bank.now_us}", "type": kind, "tx": letter}
        for (letter, kind), mark in marks.items()
    ]


# --- links ---------------------------------------------------------------------------------------


def _faults(bank: Bank) -> dict[str, str]:
    return {
        f"{a}>{b}": fault
        for cluster in bank.topology.clusters
        for a, b in permutations(cluster.members, 2)
        if (fault := bank.network.fault_of(a, b))
    }


def _arcs(bank: Bank) -> list[Mark]:
    """The links between clusters to draw: those that carry a message or have a fault.

    In a bank of only two clusters, the link between them is always drawn.
    """
    topology, network = bank.topology, bank.network
    in_use = {
        network.link_of(trip.source, trip.target)
        for trip in network.trips
        if isinstance(trip.message, txn.CommitMessage | migration.MoveInstall)
    }
    arcs = []
    for home, other in combinations(topology.clusters, 2):
        link = network.link_of(home.first_leader, other.first_leader)
        fault = network.faults.get(link, "")
        if len(topology.clusters) == 2 or fault or link in in_use:
            arcs.append({"from": _speaker(bank, home), "to": _speaker(bank, other), "fault": fault})
    return arcs


def _speaker(bank: Bank, cluster: Cluster) -> NodeId:
    """The node at which the picture attaches the cluster's links to other clusters: normally its leader.

    While there is no leader, it is the node that led at the start. If the link jumped to another follower,
    that follower would seem to lead.
    """
    leader = bank.leader_of(cluster)
    return leader.ctx.me if leader is not None else cluster.first_leader


def _mark_damage(bank: Bank, marks: Mark, damage: Damage) -> None:
    for cluster, mark in zip(bank.topology.clusters, marks["clusters"], strict=True):
        if cluster.id == damage.cluster:
            scene.mark_conflict(mark, damage.slot, scene.rivals_in(damage.slot, bank.replicas_of(cluster)))
    names = {damage.account}
    for request, card in zip(bank.client.requests, marks["requests"], strict=True):
        if request.letter == damage.letter:
            card.update(state=damage.harm, tone="bad")
            names = {bank.shape.names[account] for account in request.accounts}
    for account in (each for mark in marks["clusters"] for each in mark["accounts"]):
        if account["id"] in names:
            account["tone"] = "bad"

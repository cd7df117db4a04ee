"""Draws a stepped cluster as a board: a scene for the stage, its money, its moves and its caption.

The scene's fields are described in static/js/stage/stage.js. Everything in it is read from the replicas.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from consensus.core.paxos.log import LogEntry
from consensus.core.paxos.paxos import Phase
from consensus.core.replica.replica import Replica
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Item, Transact
from consensus.protocol.topology import Topology
from consensus.protocol.types import Ballot, NodeId, Slot
from consensus.simulation.stepping import labels, words
from consensus.simulation.stepping.cluster import BALANCE, CLIENT, Sent, SteppedCluster
from consensus.simulation.stepping.two_clusters import AMOUNT, LEG_BY_NODE, PAYEE, PAYER
from consensus.simulation.stepping.view import Board, Offers, Turn, View

Mark = dict[str, Any]
Replicas = Mapping[NodeId, Replica | None]
COLUMNS: Final = 7
PILLS_MAX: Final = 6
"""The most pills on a link. The older messages of a longer queue share one."""
BALLOT_HUES: Final = (1, 3, 6)
"""In a lone cluster, the ballots of each node have a colour. None of these can be taken for red."""
_REPLIES: Final = (paxos.Promise, paxos.Accepted, paxos.Nack, paxos.Commit, paxos.Heartbeat, paxos.Chosen)

_OPENINGS = {
    "stand": "{node} times out",
    "announce": "{node} announces what is chosen",
    "restart": "{node} crashes and restarts from its disk",
    "wait": "Ten seconds pass at {node}",
    "retry": "The client asks {node} again",
    "pay": "A client asks {node} for a payment",
    "drop": "{message} never reaches {node}",
    "double": "{message} is now on its way to {node} once more",
    "deliver": "{node} gets {message}",
}


class Waiting(NamedTuple):
    """A message on its link. ``id`` lasts as long as it waits; ``name`` stands for it in moves."""

    id: str
    name: str
    source: NodeId
    target: NodeId
    message: Message


class Conflict(NamedTuple):
    """The slot that a violation is about, and the nodes that hold contradicting values in it, if any."""

    slot: Slot
    entries: dict[NodeId, LogEntry]


def actor_of(move: str) -> NodeId | None:
    found = re.match(r"(?:deliver|request|drop|double) \d+-(\d{1,4})|(?!client)[a-z]+ (\d{1,4})(?: |$)", move)
    return int(found[1] or found[2]) if found else None


def conflict_of(view: View, topology: Topology, replicas: Replicas) -> Conflict | None:
    """A violation names its slot in words. It is in the cluster where the last move happened."""
    named = re.search(r"[Ss]lot (\d+)", view.reason) if view.end == "broken" and view.turns else None
    cluster = named and topology.cluster_by_node.get(actor_of(view.turns[-1].move) or 0)
    if not named or not cluster:
        return None
    slot = int(named[1])
    held = {
        node: entry
        for node in cluster.members
        if (replica := replicas[node]) and (entry := replica.acceptor.log.get(slot))
    }
    chosen = {node: entry for node, entry in held.items() if entry.chosen}
    chosen_values = {entry.value for entry in chosen.values()}
    rivals = {node: entry for node, entry in held.items() if entry.value not in chosen_values}
    if chosen and rivals:  # an older value that was only accepted threatens nothing
        newest = max(entry.ballot for entry in rivals.values())
        rivals = {node: entry for node, entry in rivals.items() if entry.ballot == newest}
    entries = chosen if len(chosen_values) > 1 else chosen | rivals
    return Conflict(slot, entries if len({entry.value for entry in entries.values()}) > 1 else {})


def draw(
    view: View, topology: Topology, replicas: Replicas, waiting: list[Waiting], first_slot: Slot = 1
) -> Board:
    """The board of ``view``, without accounts and caption. Slots below ``first_slot`` are left out."""
    is_lone = len(topology.clusters) == 1
    conflict = conflict_of(view, topology, replicas)
    last_move = view.turns[-1].move if view.turns else ""
    actor = actor_of(last_move or (view.run.next if view.run else ""))
    scene: Mark = {"clusters": [], "messages": [], "waits": True}
    for cluster in topology.clusters:
        members = {node: replicas[node] for node in cluster.members}
        mark = _cluster(members, first_slot, conflict if actor in members else None, is_lone)
        scene["clusters"].append({"id": cluster.id, **mark})
        if actor in members:
            scene["active"] = cluster.id
            node = mark["nodes"][cluster.members.index(actor)]
            if last_move.startswith("restart") or last_move.endswith(" crash"):
                node.update(note=f"restarted: {node['note']}", tone="bad")
            if view.end == "broken" and not (conflict and conflict.entries):
                node["tone"] = "bad"
    offers = [
        Offers(f"node {node.id}", f"n{node.id}", [(labels.of_node_move(move), move) for move in node.moves])
        for node in view.nodes
    ]
    for link in dict.fromkeys((each.source, each.target) for each in waiting):
        queue = [each for each in waiting if (each.source, each.target) == link]
        oncoming = sum((each.target, each.source) == link for each in waiting)
        room = max(PILLS_MAX // 2, PILLS_MAX - 1 - max(1, oncoming))
        shown = queue if len(queue) <= room else queue[1 - room :]
        pill: Mark = {"from": link[0], "to": link[1]}
        if topology.cluster_by_node[link[0]] is not topology.cluster_by_node[link[1]]:
            pill["look"] = "twopc"
        way = f"from n{link[0]} to n{link[1]}"
        if older := queue[: len(queue) - len(shown)]:
            pill_id = f"{link[0]}-{link[1]} older"
            title = f"{len(older)} older messages {way}"
            scene["messages"].append(
                {"id": pill_id, "label": f"{len(older)} older", "title": title, "look": "reply", **pill}
            )
            moves = [
                (f"{labels.of_message(each.message)}: {label.lower()}", move)
                for each in older
                for label, move in _message_moves(each)
            ]
            offers.append(Offers(f"message {pill_id}", title, moves))
        for each in shown:
            title = f"{labels.of_message(each.message)} {way}"
            scene["messages"].append(_pill(each, title, first_slot, is_lone) | pill)
            offers.append(Offers(f"message {each.id}", title, _message_moves(each)))
    return Board(scene, [] if view.end else offers, [labels.of_turn(turn.move) for turn in view.turns])


def _message_moves(waiting: Waiting) -> list[tuple[str, str]]:
    return [
        ("Deliver", f"deliver {waiting.name}"),
        ("Drop", f"drop {waiting.name}"),
        ("Double", f"double {waiting.name}"),
        (f"Deliver; n{waiting.target} crashes before its disk write", f"deliver {waiting.name} crash"),
    ]


def _hue(node: NodeId, is_lone: bool) -> int | None:
    return BALLOT_HUES[node - 1] if is_lone and 0 < node <= len(BALLOT_HUES) else None


def _pill(waiting: Waiting, title: str, first_slot: Slot, is_lone: bool) -> Mark:
    message = waiting.message
    ballot = getattr(message, "ballot", None)
    return {
        "id": waiting.id,
        "label": labels.of_message(message),
        "short": labels.of_message(message, is_short=True),
        "cargo": labels.of_cargo(message, first_slot),
        "look": "reply" if isinstance(message, _REPLIES) else "ask",
        "hue": _hue(ballot.node if ballot else waiting.source, is_lone),
        "title": f"{title}. “{words.describe_message(message)}”",
    }


def _cluster(members: Replicas, first_slot: Slot, conflict: Conflict | None, is_lone: bool) -> Mark:
    logs = [replica.acceptor.log for replica in members.values() if replica]
    last = conflict.slot if conflict else max([first_slot, *(log.last for log in logs)])
    slots = list(range(min(last, max(first_slot, last - COLUMNS)), last + COLUMNS))
    nodes = [_node(node, replica, slots, is_lone) for node, replica in members.items()]
    mark: Mark = {"nodes": nodes, "slots": slots, "last": last}
    if conflict:
        for node in nodes:
            if node["id"] in conflict.entries:
                node["cells"][conflict.slot]["state"] = "conflict"
        mark.update(slot=conflict.slot, mark="one slot, two values" if conflict.entries else "it breaks here")
    return mark


def _node(node: NodeId, replica: Replica | None, slots: list[Slot], is_lone: bool) -> Mark:
    if replica is None:
        return {"id": node, "state": "down", "role": "follower", "note": "down", "cells": {}}
    promised, leader, election = replica.acceptor.promised, replica.leader, replica.election
    role, votes = "follower", None
    if leader is not None:
        role = "leader"
        if open_slots := [slot for slot in leader.in_flight if slot > replica.acceptor.log.watermark]:
            votes = sorted(leader.in_flight[min(open_slots)].accepted_by)
    elif election.phase in (Phase.PREPARE, Phase.RECOVER):
        role, votes = "candidate", sorted(election.promises)
    cells = {
        slot: {
            "label": labels.of_value(entry.value),
            "state": "chosen" if entry.chosen else "accepted",
            "note": labels.of_ballot(entry.ballot),
            "hue": _hue(entry.ballot.node, is_lone),
            "title": words.describe_value(entry.value),
        }
        for slot in slots
        if (entry := replica.acceptor.log.get(slot)) is not None
    }
    for slot in slots:
        if slot <= replica.acceptor.log.truncated:
            cells[slot] = {"label": "", "state": "chosen", "title": "its value has gone into a checkpoint"}
    return {
        "id": node,
        "state": "up",
        "role": role,
        "note": f"{'promised' if role == 'follower' else role} {labels.of_ballot(promised)}",
        "hue": _hue(promised.node, is_lone),
        "votes": votes,
        "cells": cells,
    }


def _outcome(cluster: SteppedCluster, payment: Item) -> str | None:
    status = cluster.outcomes(1, CLIENT).get(payment.number)
    return None if status is None else "committed" if status == Status.COMMITTED else "aborted"


def lost_payment(cluster: SteppedCluster, conflict: Conflict | None) -> Item | None:
    """The payment that its client saw committed, and that another value contradicts."""
    for held in conflict.entries.values() if conflict else ():
        for entry in decode_batch(held.value).entries:
            for item in entry.items if isinstance(entry, Transact) else ():
                if _outcome(cluster, item) == "committed":
                    return item
    return None


def draw_money_in_one_cluster(scene: Mark, cluster: SteppedCluster, conflict: Conflict | None) -> None:
    """Show the balances of the node that is furthest ahead, or those of the two sides of a conflict."""
    lost = lost_payment(cluster, conflict)
    payment = lost or cluster.payments[-1]
    payer, _, payee, amount = payment.legs
    states = {node: cluster.replica(node).machine.state for node in cluster.nodes}
    ahead = max(states, key=lambda node: states[node].slot)
    sides = sorted({e.value: node for node, e in conflict.entries.items()}.values()) if conflict else []
    client: Mark = {
        "id": "client",
        "name": f"{payer} pays {amount} to {payee}",
        "text": _outcome(cluster, payment) or "no answer",
    }
    cards = [client]
    for account in (payer, payee):
        card: Mark = {"id": account, "name": f"account {account} at n{ahead}"}
        card["balance"] = states[ahead].accounts[account].balance
        balances = [states[node].accounts[account].balance for node in sides[:2]]
        if len(set(balances)) > 1:
            name = f"account {account}: n{sides[0]}, n{sides[1]}"
            card.update(name=name, text=f"{balances[0]} ≠ {balances[1]}", tone="bad")
        cards.append(card)
    asked = sum(each.legs[3] for each in cluster.payments if each.legs[0] == payer)
    if lost:
        client.update(name="told “committed”", text=f"{amount} lost", tone="bad")
    elif BALANCE - cards[1]["balance"] > asked:
        client.update(text="paid twice", tone="bad")
        cards[1]["tone"] = "bad"
    scene["clusters"][0]["accounts"] = cards


def draw_money_in_two_clusters(scene: Mark, cluster: SteppedCluster, is_broken: bool) -> None:
    scene["arcs"] = [{"from": 1, "to": 2}]
    scene["client"] = {
        "text": f"{PAYER} pays {AMOUNT} to {PAYEE}",
        "outcome": _outcome(cluster, cluster.payments[0]),
    }
    surplus = 0
    for mark, (node, (account, _)) in zip(scene["clusters"], LEG_BY_NODE.items(), strict=True):
        state = cluster.replica(node).machine.state
        balance, committed = state.accounts[account].balance, state.committed_balance(state.accounts[account])
        card = {"id": account, "balance": balance, "locked": account in state.cross.locks}
        if card["locked"]:
            card["was"] = committed
        mark.update(accounts=[card], note="coordinator" if node == 1 else "participant")
        surplus += committed - BALANCE
    if is_broken and surplus:
        for mark in scene["clusters"]:
            mark["accounts"][0]["tone"] = "bad"
            for cell in mark["nodes"][0]["cells"].values():
                if cell["label"] in ("commit", "abort"):
                    cell["state"] = "conflict"
        text = f"{abs(surplus)} {'lost' if surplus < 0 else 'created'}"
        total = f"total {2 * BALANCE} → {2 * BALANCE + surplus}"
        scene["client"].update(title=total, text=text, tone="bad")


class Glance(NamedTuple):
    """A node's state, for comparing before and after a move."""

    promised: Ballot
    leads: bool
    accepted: dict[Slot, tuple[Ballot, bytes]]
    chosen: set[Slot]


def glance(replica: Replica, first_slot: Slot) -> Glance:
    log = replica.acceptor.log
    held = {slot: entry for slot in range(first_slot, log.last + 1) if (entry := log.get(slot))}
    return Glance(
        replica.acceptor.promised,
        replica.leader is not None,
        {slot: (entry.ballot, entry.value) for slot, entry in held.items()},
        {slot for slot, entry in held.items() if entry.chosen},
    )


def caption_of_turn(
    turn: Turn, message: Message | None, sent: list[Message], before: Glance, after: Glance
) -> str:
    """``message`` is the one that the move names, and ``sent`` are the new ones that it caused."""
    verb, node = turn.move.partition(" ")[0], f"n{actor_of(turn.move)}"
    opening = _OPENINGS[verb].format(node=node, message=message and f"“{labels.of_message(message)}”")
    if verb in ("drop", "double", "restart"):
        return f"{opening}."
    if turn.move.endswith(" crash"):
        left = f" Its “{labels.of_message(sent[0])}” has already left." if sent else ""
        return f"{opening}, and crashes before its disk write.{left}"
    deeds = _deeds(sent, before, after)
    deeds += [effect.partition(" ")[2] for effect in turn.effects if "answers the client" in effect]
    ballot = getattr(message, "ballot", None)
    if ballot is not None and ballot < before.promised:
        promise = labels.of_ballot(before.promised)
        if not deeds:
            return f"{opening} and ignores it: it has promised {promise}."
        opening += f", below its promise {promise}"
    if not deeds:
        return f"{opening}." if verb == "announce" else f"{opening}. Its log stays as it is."
    return f"{opening}. It {', '.join(deeds[:-1])}{' and ' if deeds[:-1] else ''}{deeds[-1]}."


def _deeds(sent: list[Message], before: Glance, after: Glance) -> list[str]:
    deeds = []
    if before.leads != after.leads:
        deeds.append("leads with a majority" if after.leads else "steps down")
    written = [slot for slot, held in after.accepted.items() if before.accepted.get(slot) != held]
    chosen = sorted(after.chosen - before.chosen)
    if written:
        values = [f"“{labels.of_value(after.accepted[slot][1])}”" for slot in written]
        what = " and ".join(values) if len(values) <= 2 else f"{len(values)} values"
        verb = "logs" if set(written) <= set(chosen) else "proposes" if after.leads else "accepts"
        deeds.append(f"{verb} {what} in {_slots(written)}" + (" as chosen" if verb == "logs" else ""))
    if chosen and chosen != written:
        deeds.append(f"takes {_slots(chosen)} as chosen")
    for message in sent:
        if isinstance(message, paxos.Prepare):
            deeds.append(f"asks for promises for ballot {labels.of_ballot(message.ballot)}")
        elif isinstance(message, paxos.Promise):
            reported = [entry for entry in message.entries if entry.slot in after.accepted]
            values = [f"“{labels.of_value(entry.value)}”" for entry in reported[:2]]
            deeds += ["promises", f"reports {', '.join(values) or 'no value'}"]
        elif isinstance(message, txn.TxVote | txn.TxDecision | paxos.Fetch | paxos.Chosen):
            deeds.append(f"sends “{labels.of_message(message)}”")
    return list(dict.fromkeys(deeds))


def _slots(slots: list[Slot]) -> str:
    return f"slot {slots[0]}" if len(slots) == 1 else f"slots {slots[0]}–{slots[-1]}"


def caption_of_conflict(conflict: Conflict, overwriting: Sent | None, lost: Item | None) -> str:
    """Empty unless a chosen value meets another chosen one, or an Accept that overwrites it."""
    chosen = {entry.value: node for node, entry in reversed(conflict.entries.items()) if entry.chosen}
    sides = [
        f"“{labels.of_value(value)}” at n{chosen[value]}" for value in sorted(chosen, key=chosen.__getitem__)
    ]
    harm = f" A committed payment of {lost.legs[3]} is lost." if lost else ""
    if len(sides) > 1:
        return f"Slot {conflict.slot} is chosen twice: {', '.join(sides)}.{harm}"
    if sides and overwriting and isinstance(overwriting.message, paxos.Accept):
        value, rival = labels.of_value(next(iter(chosen))), labels.of_value(overwriting.message.value)
        writer = f"n{overwriting.source} overwrites it with “{rival}”"
        return f"“{value}” is chosen in slot {conflict.slot}, yet {writer}.{harm}"
    return ""

"""Draws a board: the picture, the offered moves and the caption of a cluster that is stepped by hand.

A board can also show a simulated run that has failed. The picture has the form of the sandbox's scenes.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

from consensus.core.paxos.log import LogEntry
from consensus.core.replica.replica import Replica
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Item, Transact
from consensus.protocol.topology import Topology
from consensus.protocol.types import Ballot, NodeId, Slot
from consensus.sandbox import scene as scenes
from consensus.sandbox.boards import labels
from consensus.sandbox.boards.cluster import BALANCE, CLIENT, Sent, SteppedCluster
from consensus.sandbox.boards.two_clusters import LEG_BY_NODE
from consensus.sandbox.boards.view import Board, Turn, View
from consensus.sandbox.scene import Mark
from consensus.sandbox.words import ballot_words
from consensus.simulation.invariants import Checker
from consensus.wording import listed

type Replicas = Mapping[NodeId, Replica | None]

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
    """A message in transit. ``id`` identifies it in the picture, and ``name`` in moves (``1-2 Accept``)."""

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
    """Find the slot that a safety violation is about, and the nodes that hold conflicting values in it.

    The slot's number is parsed from the violation's text, and its cluster is that of the last move. Returns
    None if there is no violation, or if its text names no slot.
    """
    named = re.search(r"[Ss]lot (\d+)", view.reason) if view.end == "broken" and view.turns else None
    cluster = named and topology.cluster_by_node.get(actor_of(view.turns[-1].move) or 0)
    if not named or not cluster:
        return None
    slot = int(named[1])
    return Conflict(slot, scenes.rivals_in(slot, {node: replicas[node] for node in cluster.members}))


def draw(
    view: View,
    topology: Topology,
    replicas: Replicas,
    moves: Mapping[NodeId, list[str]],
    waiting: list[Waiting],
    first_slot: Slot = 1,
) -> Board:
    """Draw the nodes, logs and messages of the board. The caller adds the accounts and the caption.

    ``moves`` lists the moves that the visitor can make at each node. Slots below ``first_slot`` are drawn
    less prominently.
    """
    conflict = conflict_of(view, topology, replicas)
    actor = actor_of(view.turns[-1].move if view.turns else view.run.next if view.run else "")
    scene: Mark = {"clusters": [], "messages": [], "requests": [], "faults": {}}
    for cluster in topology.clusters:
        logs = [replica.acceptor.log for node in cluster.members if (replica := replicas[node])]
        own_conflict = conflict if actor in cluster.members else None
        last = own_conflict.slot if own_conflict else max([1, *(log.last for log in logs)])
        slots = scenes.columns_of(last)
        nodes = [scenes.node_of(node, replicas[node], slots) for node in cluster.members]
        mark = {"id": cluster.id, "nodes": nodes, "slots": slots, "last": last, "first": first_slot}
        scene["clusters"].append(mark)
        if own_conflict:
            scenes.mark_conflict(mark, *own_conflict)
        if actor in cluster.members:
            scene["active"] = cluster.id
    offers = {f"node {node}": [(labels.of_node_move(move), move) for move in moves[node]] for node in moves}
    for each in waiting:
        pill = scenes.message_of(each.source, each.target, each.message)
        scene["messages"].append(pill | {"id": each.id, "name": each.name})
        offers[f"message {each.id}"] = _message_moves(each)
    return Board(scene, {} if view.end else offers)


def draw_choices(scene: Mark, checkers: Mapping[int, Checker]) -> None:
    """Mark the slots that are chosen, whatever the nodes know, and the gaps below them."""
    for mark in scene["clusters"]:
        choices = {slot: checkers[mark["id"]].choice_in(slot) for slot in mark["slots"]}
        chosen = {slot: choice for slot, choice in choices.items() if choice is not None}
        mark["chosen"] = scenes.chosen_marks(chosen, mark["slots"])
        mark["gaps"] = [slot for slot in choices if slot not in chosen and slot < max(chosen, default=0)]


def _message_moves(waiting: Waiting) -> list[tuple[str, str]]:
    return [
        ("Deliver", f"deliver {waiting.name}"),
        ("Drop", f"drop {waiting.name}"),
        ("Double", f"double {waiting.name}"),
        (f"Deliver; n{waiting.target} crashes before its disk write", f"deliver {waiting.name} crash"),
    ]


def _outcome(cluster: SteppedCluster, payment: Item) -> str | None:
    status = cluster.outcomes(1, CLIENT).get(payment.number)
    return None if status is None else "committed" if status == Status.COMMITTED else "aborted"


def lost_payment(cluster: SteppedCluster, conflict: Conflict | None) -> Item | None:
    """Find a payment in the conflicting slot that was reported to its client as committed.

    Another node holds a different value in that slot, so the payment may be lost.
    """
    for held in conflict.entries.values() if conflict else ():
        for entry in decode_batch(held.value).entries:
            for item in entry.items if isinstance(entry, Transact) else ():
                if _outcome(cluster, item) == "committed":
                    return item
    return None


def _requests(cluster: SteppedCluster) -> list[Mark]:
    cards = []
    for payment in cluster.payments:
        payer, _, payee, amount = payment.legs
        outcome = _outcome(cluster, payment)
        card: Mark = {
            "tx": scenes.letter_of(CLIENT, payment.number),
            "text": f"{payer} pays {amount} to {payee}",
        }
        cards.append(card | {"state": outcome or "no answer yet", "outcome": outcome})
    return cards


def draw_money_in_one_cluster(scene: Mark, cluster: SteppedCluster, conflict: Conflict | None) -> None:
    """Show the requests, and the balances of the node that is furthest ahead."""
    lost = lost_payment(cluster, conflict)
    payment = lost or cluster.payments[-1]
    payer, _, payee, amount = payment.legs
    state = max((cluster.replica(node).machine.state for node in cluster.nodes), key=lambda each: each.slot)
    scene["clusters"][0]["accounts"] = [scenes.account_of(state, account) for account in (payer, payee)]
    scene["requests"] = _requests(cluster)
    asked = sum(each.legs[3] for each in cluster.payments if each.legs[0] == payer)
    if lost or BALANCE - state.accounts[payer].balance > asked:
        harm = f"committed, yet {amount} lost" if lost else "paid twice"
        scene["requests"][payment.number - 1].update(state=harm, tone="bad")


def draw_money_in_two_clusters(scene: Mark, cluster: SteppedCluster, is_broken: bool) -> None:
    scene.update(arcs=[{"from": 1, "to": 2}], requests=_requests(cluster))
    surplus = 0
    for mark, (node, (account, _)) in zip(scene["clusters"], LEG_BY_NODE.items(), strict=True):
        state = cluster.replica(node).machine.state
        mark.update(
            accounts=[scenes.account_of(state, account)], note="coordinator" if node == 1 else "participant"
        )
        surplus += state.committed_balance(state.accounts[account]) - BALANCE
    if is_broken and surplus:
        scene["requests"][0].update(
            state=f"{abs(surplus)} {'lost' if surplus < 0 else 'created'}", tone="bad"
        )


class Glance(NamedTuple):
    """A node's state, for comparing before and after a move."""

    promised: Ballot
    leads: bool
    accepted: dict[Slot, tuple[Ballot, bytes]]
    chosen: set[Slot]
    truly_chosen: frozenset[Slot] = frozenset()
    """The slots that a majority has accepted in one ballot, whether or not this node knows it."""


def glance(replica: Replica, first_slot: Slot, checker: Checker | None = None) -> Glance:
    log = replica.acceptor.log
    held = {slot: entry for slot in range(first_slot, log.last + 1) if (entry := log.get(slot))}
    return Glance(
        replica.acceptor.promised,
        replica.leader is not None,
        {slot: (entry.ballot, entry.value) for slot, entry in held.items()},
        {slot for slot, entry in held.items() if entry.chosen},
        frozenset(slot for slot in range(first_slot, log.last + 1) if checker and checker.choice_in(slot)),
    )


def caption_of_turn(
    turn: Turn, message: Message | None, sent: list[Message], before: Glance, after: Glance
) -> str:
    """The caption that says what one move has done at its node.

    ``message`` is the message that the move names, and ``sent`` are the new messages that the move caused.
    """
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
        promise = ballot_words(before.promised)
        if not deeds:
            return f"{opening} and ignores it: it has promised {promise}."
        opening += f", below its promise {promise}"
    if not deeds:
        return f"{opening}." if verb == "announce" else f"{opening}. Its log stays as it is."
    return f"{opening}. It {listed(deeds)}."


def caption_of_choice(before: Mapping[NodeId, Glance], after: Mapping[NodeId, Glance], node: NodeId) -> str:
    """A sentence on the slots that the last move, at ``node``, has got chosen without any node knowing it.

    It is empty if there are no such slots.
    """
    earlier = set[Slot]().union(*(each.truly_chosen for each in before.values()))
    known = set[Slot]().union(*(each.chosen for each in after.values()))
    slots = sorted(after[node].truly_chosen - earlier - known)
    if not slots:
        return ""
    are_chosen = f"{_slots(slots)} {'are' if len(slots) > 1 else 'is'} chosen"
    return f" A majority has accepted: {are_chosen}, although no node knows it yet."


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
            deeds.append(f"asks for promises for ballot {ballot_words(message.ballot)}")
        elif isinstance(message, paxos.Promise):
            reported = [entry for entry in message.entries if entry.slot in after.accepted]
            deeds += ["promises", f"reports {_reports(reported)}"]
        elif isinstance(message, txn.TxVote | txn.TxDecision | paxos.Fetch | paxos.Chosen):
            deeds.append(f"sends “{labels.of_message(message)}”")
    return list(dict.fromkeys(deeds))


def _reports(reported: list[paxos.SlotValue]) -> str:
    if len(reported) > 2:
        return f"{len(reported)} values"
    values = (
        f"“{labels.of_value(each.value)}” {'as chosen' if each.chosen else ballot_words(each.ballot)}"
        for each in reported
    )
    return ", ".join(values) or "no value"


def _slots(slots: list[Slot]) -> str:
    return f"slot {slots[0]}" if len(slots) == 1 else f"slots {slots[0]}–{slots[-1]}"


def caption_of_conflict(conflict: Conflict, overwriting: Sent | None, lost: Item | None) -> str:
    """The caption for a slot that has two chosen values, or whose chosen value an Accept overwrites.

    It is empty for any other conflict.
    """
    chosen = {entry.value: node for node, entry in reversed(conflict.entries.items()) if entry.chosen}
    sides = [
        f"“{labels.of_value(value)}” at n{chosen[value]}" for value in sorted(chosen, key=chosen.__getitem__)
    ]
    harm = f" A committed payment of {lost.legs[3]} is lost." if lost else ""
    if len(sides) > 1:
        return f"Slot {conflict.slot} counts as chosen twice: {', '.join(sides)}.{harm}"
    if sides and overwriting and isinstance(overwriting.message, paxos.Accept):
        value, rival = labels.of_value(next(iter(chosen))), labels.of_value(overwriting.message.value)
        writer = f"n{overwriting.source} overwrites it with “{rival}”"
        return f"“{value}” counts as chosen in slot {conflict.slot}, yet {writer}.{harm}"
    return ""

"""Finds the caption facts about elections (phase 1 of Paxos).

They cover timeouts, ballots, promises, the values that promises report, and what a new leader proposes.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from consensus.protocol.messages import paxos
from consensus.protocol.messages.paxos import SlotValue
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId, Slot
from consensus.protocol.vocabulary import MESSAGES
from consensus.sandbox.facts import Fact, fact, held
from consensus.sandbox.moment import Moment, News
from consensus.sandbox.scene import is_housekeeping, role_of
from consensus.sandbox.words import is_worth_naming

type Reports = dict[Slot, dict[NodeId, SlotValue]]
_REPORTS_MAX: Final = 4
_REFUSABLE: Final = (paxos.Accept, paxos.Prepare, paxos.NewViewNotice, paxos.Commit, paxos.Heartbeat)


def step_downs(moment: Moment) -> Iterator[News]:
    restarted = dict(moment.noted("started"))
    for node, role in moment.before.roles.items():
        replica = moment.bank.nodes[node].replica
        if replica is None or role_of(replica) == role:
            continue
        if role == "leader":
            fired = [fields["name"] for _, fields in moment.events("timer.fire", node)]
            why = fired[0] if fired and fired[0] in ("majority_lost", "disk_stalled") else "deposed"
            facts = [] if node in restarted else [fact(why, node)]
            yield News(facts, node, ("steps down", node, replica.acceptor.promised))
        elif role == "learner":
            yield News([fact("caught_up", node)], node, ("caught up", node))


def rivals(moment: Moment) -> Iterator[News]:
    for trip in filter(moment.bank.deposes, moment.bank.network.trips):
        if not trip.is_held:
            facts = [fact("rival", trip.source, other=trip.target)]
            yield News(facts, trip.source, ("rival", trip.source, trip.target))


def campaigns(moment: Moment) -> Iterator[News]:
    stands = {node: fields for node, fields in moment.events("paxos.ballot") if "why" in fields}
    for node, fields in moment.events("timer.fire"):
        if fields["name"] == "election" and node not in stands:
            silence = [fact("silence", node, other=fields["silent"])] if fields.get("silent") else []
            facts = [*silence, fact("times_out", node)]
            yield News(facts, node, ("timeout", moment.stage(node)), ("timeout",), about=paxos.PreVote)
    if granting := [(node, reply) for node, reply in moment.sent(paxos.PreVoteReply) if reply.granted]:
        node, reply = granting[0]
        facts = [fact("would_vote", *dict(granting), other=reply.ballot.node)]
        yield News(facts, node, ("would", moment.stage(node)), about=paxos.PreVoteReply)
    for node, fields in stands.items():
        if not moment.bank.leads(node):
            kind = "stands_stalled" if node in moment.bank.stuck else "stands"
            facts = [fact(kind, node, ballot=Ballot(*fields["b"]))]
            yield News(facts, node, ("stand", node, moment.stage(node)), ("stand",))


def promises(moment: Moment) -> Iterator[News]:
    sent = moment.sent(paxos.Promise)
    if not sent:
        return
    nodes, ballot = [node for node, _ in sent], sent[-1][1].ballot
    by_node = {node: [promise] for node, promise in sent if promise.ballot == ballot}
    reports = {
        slot: each
        for slot, each in reports_in(by_node).items()
        if any(is_worth_naming(entry.value) for entry in each.values())
    }
    facts = [fact("promises", *by_node, ballot=ballot), *_brief(reports)]
    blank = [node for node, (promise,) in by_node.items() if not promise.entries]
    if len(blank) == len(by_node):
        facts = [fact("promises_blank", *blank, ballot=ballot)]
    elif blank:
        facts.append(fact("reports_nothing", *blank))
    key = ("promise", *nodes, ballot.node, moment.stage(nodes[0]))
    yield News(facts, nodes[0], key, ("promise",), min(_contested(reports) or reports, default=0))


def reports_in(by_node: Mapping[NodeId, list[paxos.Promise]]) -> Reports:
    reports: Reports = {}
    for node, parts in sorted(by_node.items()):
        for entry in (entry for part in parts for entry in part.entries):
            reports.setdefault(entry.slot, {})[node] = entry
    return dict(sorted(reports.items()))


def _contested(reports: Reports) -> list[Slot]:
    return [slot for slot, each in reports.items() if len({entry.value for entry in each.values()}) > 1]


def _who_reports_what(reports: Reports) -> list[Fact]:
    """Facts on what the promises report. Nodes share a fact if they report equal values from one ballot."""
    by_source: dict[tuple[NodeId, Ballot], dict[Slot, bytes]] = {}
    for slot, each in reports.items():
        for node, entry in each.items():
            by_source.setdefault((node, BALLOT_NONE if entry.chosen else entry.ballot), {})[slot] = (
                entry.value
            )
    alike: dict[Fact, list[NodeId]] = {}
    for (node, ballot), values in by_source.items():
        kind = "reports_known" if ballot == BALLOT_NONE else "reports"
        alike.setdefault(fact(kind, ballot=ballot, **held(values)), []).append(node)
    return [report._replace(nodes=tuple(sorted(nodes))) for report, nodes in alike.items()]


def _brief(reports: Reports) -> list[Fact]:
    """Caption facts on the accepted values that the promises report.

    If these would make the caption too long, only one slot is described, and the others are just named.
    """
    facts = _who_reports_what(reports)
    if len(reports) == 1 or len(facts) + len(reports) <= _REPORTS_MAX:
        return facts
    first = min(_contested(reports) or reports)
    others = fact("reports_more", slots=tuple(slot for slot in reports if slot != first))
    return [*_who_reports_what({first: reports[first]}), others]


def refusals(moment: Moment) -> Iterator[News]:
    nacks: list[Any] = moment.flights(paxos.Nack)
    if not nacks or not (moment.received(paxos.Accept) or moment.received(paxos.Prepare)):
        return
    alike: dict[Fact, list[NodeId]] = {}
    for (node, sender), promised in {(each[:2]): each.message.ballot for each in nacks}.items():
        refused = next(
            kind
            for kind in _REFUSABLE
            for receiver, message in moment.received(kind)
            if receiver == node and message.ballot.node == sender and message.ballot < promised
        )
        refusal = fact("refuses", other=sender, ballot=promised, word=MESSAGES[refused].noun)
        alike.setdefault(refusal, []).append(node)
    facts = [refusal._replace(nodes=tuple(sorted(nodes))) for refusal, nodes in alike.items()]
    nodes = [each.source for each in nacks]
    yield News(facts, nodes[0], ("nack", bool(moment.received(paxos.Accept)), *nodes, moment.stage(nodes[0])))


def victories(moment: Moment) -> Iterator[News]:
    for node, fields in moment.events("paxos.leader"):
        if fields.get("leader") != node:
            continue
        proposed = {each["s"]: each["batch"] for _, each in moment.events("paxos.accepted", node)}
        if moment.size(node) == 1:  # it may have gone on beyond its NEW-VIEW at once
            view_slot = moment.bank.replica(node).leader.view_slot
            proposed = {slot: value for slot, value in proposed.items() if slot <= view_slot}
        quorum = fields["quorum"]
        facts = [fact("elected" if len(quorum) > 1 else "elected_alone", *quorum, other=node)]
        recovery = _recovery(node, proposed, reports_in(moment.bank.promises[node]))
        again = [slot for slot, value in proposed.items() if not is_housekeeping(value)]
        slot = recovery[0].slots[0] if recovery else min(again)
        steps = ("elected", "NEW-VIEW proposed")
        yield News([*facts, *recovery], node, ("elected", *fields["b"]), steps, slot)


def _recovery(node: NodeId, proposed: dict[Slot, bytes], reports: Reports) -> list[Fact]:
    """Caption facts on why a new leader proposes the values ``proposed``, given the promises' reports.

    The value in the highest slot is the leader's NEW-VIEW.
    """
    for slot in sorted(proposed.keys() & reports.keys()):
        best = max(reports[slot].values(), key=lambda entry: (entry.chosen, entry.ballot))
        ours = held({slot: proposed[slot]})
        if best.value != proposed[slot]:
            return [
                *_who_reports_what({slot: reports[slot]}),
                fact("disregards", node, old=best.value, **ours),
            ]
    if contested := [slot for slot in _contested(reports) if slot in proposed]:
        slot = contested[0]
        kind = "known_wins" if any(entry.chosen for entry in reports[slot].values()) else "highest_wins"
        return [*_who_reports_what({slot: reports[slot]}), fact(kind, node, **held({slot: proposed[slot]}))]
    view_slot, facts = max(proposed), []
    if gaps := [slot for slot in proposed if slot < view_slot and slot not in reports]:
        facts.append(fact("fills_gap", node, slots=tuple(gaps)))
    if again := {
        slot: value for slot, value in proposed.items() if slot in reports and is_worth_naming(value)
    }:
        is_own = all(reports[slot].keys() == {node} for slot in again)
        facts.append(fact("proposes_own" if is_own else "proposes_again", node, **held(again)))
    return facts or [fact("opens_term", node, slots=(view_slot,))]

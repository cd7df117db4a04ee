"""Finds the caption facts about phase 2 of Paxos: a value is proposed, accepted, chosen and learned."""

from collections.abc import Iterator

from consensus.protocol.codec import encode_batch
from consensus.protocol.messages import paxos
from consensus.protocol.messages.records import AcceptedValue
from consensus.protocol.topology import Cluster
from consensus.protocol.types import Ballot, NodeId, Slot, majority
from consensus.protocol.vocabulary import MESSAGES
from consensus.sandbox.bank import Bank
from consensus.sandbox.facts import Fact, fact, held
from consensus.sandbox.moment import Fields, Moment, News
from consensus.sandbox.news import transactions
from consensus.sandbox.scene import deeds_of, is_housekeeping, open_slot
from consensus.sandbox.words import is_worth_naming, value_words
from consensus.simulation.chosen import Choice


def _steps(value: bytes, stage: str) -> tuple[str, ...]:
    return tuple(f"{deed.word} {stage}" for deed in deeds_of(value))


def proposals(moment: Moment) -> Iterator[News]:
    elected = {node for node, fields in moment.events("paxos.leader") if fields.get("leader") == node}
    for node, fields in moment.events("paxos.accepted"):
        value, slot = fields["batch"], fields["s"]
        is_own = fields["b"][1] == node and node not in elected
        if is_own and not is_housekeeping(value) and moment.size(node) > 1:
            is_presumed = moment.bank.replica(node).applied >= slot  # without a rule; that is the news then
            facts = [] if is_presumed else [transactions.proposal(moment, node, slot, value)]
            yield News(facts, node, ("proposes", node, slot, value), _steps(value, "proposed"), slot)


# --- accepted ----------------------------------------------------------------------------------------


def acceptances(moment: Moment) -> Iterator[News]:
    yield from _replacements(moment)
    replacing = dict(moment.noted("replaced"))
    accepted = [
        (node, fields)
        for node, fields in moment.events("paxos.accepted")
        if fields["b"][1] != node and node not in replacing
    ]
    for is_stalled in (False, True):
        group = [(node, fields) for node, fields in accepted if (node in moment.bank.stuck) == is_stalled]
        notable = [(node, fields) for node, fields in group if not is_housekeeping(fields["batch"])]
        if not notable:
            continue
        values = {fields["s"]: fields["batch"] for _, fields in notable}
        node, slot, ballot = notable[0][0], min(values), Ballot(*notable[0][1]["b"])
        facts = _who_accepts_what(moment, group, is_stalled)
        promised = moment.bank.replica(node).acceptor.promised
        if promised > ballot and not moment.events("paxos.ballot", node):  # only with a safety rule off
            facts.append(fact("breaks_promise", node, ballot=promised))
        if not is_stalled:
            facts += _standing(moment, node, ballot, values)
        steps = tuple(step for value in values.values() for step in _steps(value, "accepted"))
        key = ("accepts", frozenset(dict(notable)), value_words(*values.values()), is_stalled, slot, ballot)
        yield News(
            facts, node, key, steps, min((slot for each in facts for slot in each.slots), default=slot)
        )


def early_messages(moment: Moment) -> Iterator[News]:
    """News that a node has sent a message before the disk write that should precede it.

    This needs a safety rule to be off, and a visitor who has chosen to see the disk writes.
    """
    early = {
        node: message
        for node, message in moment.bank.sent_early.items()
        if (node, message) in moment.sent(type(message))
    }
    for node, message in list(early.items())[:1]:
        facts = [fact("sent_early", *early, word=MESSAGES[type(message)].noun)]
        yield News(facts, node, ("sent early", *early, repr(message)), ("early",))


def _who_accepts_what(moment: Moment, accepted: list[tuple[NodeId, Fields]], is_stalled: bool) -> list[Fact]:
    by_node: dict[NodeId, dict[Slot, bytes]] = {}
    for node, fields in accepted:
        if is_worth_naming(fields["batch"]):
            by_node.setdefault(node, {})[fields["s"]] = fields["batch"]
    answering = dict(moment.sent(paxos.Accepted))
    alike: dict[Fact, list[NodeId]] = {}
    for node, values in by_node.items():
        if node in moment.bank.sent_early:
            continue  # that is told as such
        kind = "accepts" if not is_stalled else "answers_unwritten" if node in answering else "cannot_write"
        alike.setdefault(fact(kind, **held(values)), []).append(node)
    return [each._replace(nodes=tuple(sorted(nodes))) for each, nodes in alike.items()]


def _standing(moment: Moment, node: NodeId, ballot: Ballot, values: dict[Slot, bytes]) -> list[Fact]:
    """Caption facts on why the acceptances of ``values`` in ``ballot`` have chosen nothing new.

    Either no majority has accepted in this ballot yet, or the values were chosen in an earlier one.
    """
    bank, cluster = moment.bank, moment.bank.topology.cluster_by_node[node]
    history, total = bank.acceptances[cluster.id], len(cluster.members)
    chosen = {slot: history.chosen[slot] for slot in values if slot in history.chosen}
    if len(chosen) == len(values):
        earlier = {
            slot: each.value
            for slot, each in chosen.items()
            if each.ballot < ballot and each.value == values[slot]
        }
        return [fact("chosen_before", clusters=(cluster.id,), **held(earlier))] if earlier else []
    slot = min(values.keys() - chosen.keys())
    value = values[slot]
    about = {"clusters": (cluster.id,), "total": total, **held({slot: value})}
    holders = [member for member in cluster.members if bank.value_at(member, slot) == value]
    if len(holders) >= majority(total) and all(bank.has_written(each) for each in holders):
        return [fact("scattered", number=len(holders), **about)]
    return [fact("too_few", number=len(history.by(slot, ballot, value)), ballot=ballot, **about)]


def _replacements(moment: Moment) -> Iterator[News]:
    replaced = moment.noted("replaced")
    if not replaced:
        return
    first, record = replaced[0]
    slot, before = record.slot, moment.bank.replaced
    rivals = [(node, its) for node, its in replaced if its.slot == slot]
    alike: dict[Fact, list[NodeId]] = {}
    for node, its in rivals:
        kind = "replaces" if isinstance(its, AcceptedValue) else "corrects"
        change = fact(kind, old=before[node, slot], **held({slot: its.value}))
        alike.setdefault(change, []).append(node)
    facts = [each._replace(nodes=tuple(sorted(set(nodes)))) for each, nodes in alike.items()]
    key = (
        "replaces",
        slot,
        frozenset(dict(rivals)),
        value_words(before[first, slot]),
        value_words(record.value),
    )
    yield News(facts, first, key, _steps(record.value, "accepted"), slot)


# --- chosen: true whoever knows it, and so never the reason for a beat -----------------------------------


def choices(bank: Bank) -> list[Fact]:
    """Caption facts on the slots that were chosen since the last beat, although no node knows that yet.

    Once a node knows, :func:`learning` reports the slot instead. But if a second, different value is chosen
    for a slot, that is always reported here.
    """
    unknown: dict[Cluster, dict[Slot, Choice]] = {}
    facts = []
    for cluster, slot, choice in bank.fresh_choices:
        first = bank.acceptances[cluster.id].chosen[slot]
        logs = [replica.acceptor.log for replica in bank.replicas_of(cluster).values()]
        is_known = any(
            (entry := log.get(slot)) and entry.chosen and entry.value == choice.value for log in logs
        )
        if choice.value != first.value:
            facts.append(
                fact("chosen_twice", old=first.value, clusters=(cluster.id,), **held({slot: choice.value}))
            )
        elif is_worth_naming(choice.value) and not is_known and len(cluster.members) > 1:
            unknown.setdefault(cluster, {})[slot] = choice
    return [*facts, *(_choice(bank, cluster, by_slot) for cluster, by_slot in unknown.items())]


def _choice(bank: Bank, cluster: Cluster, by_slot: dict[Slot, Choice]) -> Fact:
    """The caption fact that the slots in ``by_slot`` are chosen.

    Only in a bank of one cluster does it also say how many nodes have accepted, and in which ballot.
    """
    brief = fact(
        "chosen_in", clusters=(cluster.id,), **held({slot: each.value for slot, each in by_slot.items()})
    )
    (ballot, count), *others = {(each.ballot, len(each.by)) for each in by_slot.values()}
    if others or len(bank.topology.clusters) > 1:
        return brief
    return brief._replace(kind="chosen", ballot=ballot, number=count, total=len(cluster.members))


def holdups(bank: Bank) -> list[Fact]:
    """Caption facts on gaps in a log, and on the chosen slots that a leader cannot apply because of a gap."""
    facts = []
    for cluster in bank.topology.clusters:
        if gaps := bank.acceptances[cluster.id].gaps():
            facts.append(fact("gap", clusters=(cluster.id,), slots=tuple(gaps)))
        for node, replica in bank.replicas_of(cluster).items():
            log = replica.acceptor.log
            later = range(log.watermark + 2, log.last + 1) if replica.leader is not None else ()
            known = {slot: entry.value for slot in later if (entry := log.get(slot)) and entry.chosen}
            if known and _are_chosen(bank, node, known):
                facts.append(fact("cannot_apply", node, number=log.watermark + 1, **held(known)))
    return facts


def _are_chosen(bank: Bank, node: NodeId, values: dict[Slot, bytes]) -> bool:
    """Whether ``values`` really are chosen. With a rule switched off, ``node`` can be wrong about that."""
    history = bank.acceptances[bank.topology.cluster_by_node[node].id]
    return all(value in history.values_chosen(slot) for slot, value in values.items())


# --- known -------------------------------------------------------------------------------------------


def counts(moment: Moment) -> Iterator[News]:
    for node, accepted in moment.received(paxos.Accepted)[-1:]:
        replica, slot = moment.bank.nodes[node].replica, accepted.slot
        if replica is None or replica.leader is None or open_slot(replica) != slot:
            continue
        proposal, size = replica.leader.in_flight[slot], moment.size(node)
        count = len(proposal.accepted_by)
        if count < majority(size) and not is_housekeeping(proposal.value):
            facts = [fact("counts", node, number=count, total=majority(size), slots=(slot,))]
            yield News(facts, node, ("counts", count, size, slot), slot=slot)


def learning(moment: Moment) -> Iterator[News]:
    """News of the slots that a leader has applied: how it knows that they are chosen, and what they do."""
    for node in dict(moment.events("paxos.applied")):
        applied = {
            fields["s"]: encode_batch(fields["batch"]) for _, fields in moment.events("paxos.applied", node)
        }
        values = {slot: value for slot, value in applied.items() if not is_housekeeping(value)}
        if not moment.bank.leads(node) or not values:
            continue
        named = {slot: value for slot, value in applied.items() if is_worth_naming(value)}
        facts = [
            *transactions.with_reason(moment, _how_it_knows(moment, node, named)),
            *transactions.effects(moment, node),
        ]
        if moment.bank.replica(node).leader.view_slot in applied:
            facts.append(fact("serves", node))
        steps = tuple(step for value in values.values() for step in _steps(value, "chosen"))
        yield News(facts, node, ("applies", node, max(values)), steps, min(named))


def _how_it_knows(moment: Moment, node: NodeId, values: dict[Slot, bytes]) -> Fact:
    wrong = {
        slot: value for slot, value in values.items() if not _are_chosen(moment.bank, node, {slot: value})
    }
    if wrong:
        return fact("presumes", node, **held(wrong))
    if moment.size(node) == 1:
        return fact("logs", node, **held(values))
    answered = {accepted.slot for receiver, accepted in moment.received(paxos.Accepted) if receiver == node}
    is_counted = all(slot in answered and (node, slot) not in moment.before.counted for slot in values)
    return fact("learns" if is_counted else "applies", node, **held(values))


def announcements(moment: Moment) -> Iterator[News]:
    """News that a leader announces a chosen slot to its followers.

    There is such news only in a bank of one cluster. A transfer across clusters takes several Paxos rounds,
    and would otherwise have too many beats.
    """
    for node, commit in moment.sent(paxos.Commit) if len(moment.bank.topology.clusters) == 1 else ():
        slot = commit.watermark
        entry = moment.bank.replica(node).acceptor.log.get(slot)
        if entry is not None and deeds_of(entry.value)[0].tx:
            facts = [fact("announces", node, slots=(slot,))]
            yield News(facts, node, ("announces", node, slot), slot=slot, about=paxos.Commit)


def misread_announcement(moment: Moment, slot: Slot) -> list[Fact]:
    """The caption fact on the message that has made a follower wrongly consider ``slot`` chosen.

    With the rule ``same-ballot`` off, a follower that hears that a slot is chosen trusts the value that it
    has in that slot, even if that value is from an older ballot.
    """
    for kind in (paxos.Commit, paxos.Accept, paxos.Heartbeat):
        for node, message in moment.received(kind):
            entry = moment.bank.replica(node).acceptor.log.get(slot)
            is_wrong = entry and entry.chosen and not _are_chosen(moment.bank, node, {slot: entry.value})
            if is_wrong and message.watermark >= slot and entry.ballot < message.ballot:
                word = f"Accept for slot {message.slot}" if kind is paxos.Accept else MESSAGES[kind].noun
                return [fact("trusts", node, other=message.ballot.node, slots=(slot,), word=word)]
    return []


def catching_up(moment: Moment) -> Iterator[News]:
    for node, fetch in moment.sent(paxos.Fetch):
        slots = tuple(range(fetch.first, fetch.last + 1))
        yield News([fact("fetches", node, slots=slots)], node, ("fetches", node, slots))
    for node, chosen in moment.sent(paxos.Chosen):
        if slots := tuple(entry.slot for entry in chosen.entries):
            yield News([fact("supplies", node, slots=slots)], node, ("supplies", node, slots))
    for node, chosen in moment.received(paxos.Chosen):
        if chosen.entries and moment.events("paxos.chosen", node) and not moment.noted("replaced"):
            last = chosen.entries[-1].slot
            yield News([fact("fills_log", node, slots=(last,))], node, ("fills", node, last))

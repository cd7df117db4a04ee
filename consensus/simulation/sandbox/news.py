"""Finds what is worth a beat among the notes of one happening, and says it.

What has no news passes in silence: heartbeats, pre-votes, housekeeping, and messages that change nothing.
Each sentence is made from the trace events and the messages of the replicas.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from consensus.core.step_io import Receive
from consensus.protocol.codec import encode_batch
from consensus.protocol.messages import migration, paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import ReadRefused, Refusal, Refused, Replies, reason_name
from consensus.protocol.types import ClusterId, NodeId, Slot, majority, parse_tx_id
from consensus.simulation.manual_cluster import Note
from consensus.simulation.sandbox.bank import Bank
from consensus.simulation.sandbox.client import Request
from consensus.simulation.sandbox.locks import waits_in
from consensus.simulation.sandbox.words import (
    ballot_words,
    listed,
    nodes_words,
    reason_words,
    slots_words,
    they,
    value_words,
)
from consensus.simulation.scene import Deed, deeds_of, is_housekeeping, letter_of, open_slot, role_of
from consensus.simulation.stepping.labels import name_of_message

Fields = dict[str, Any]
_HEARTBEATS: Final = (paxos.Heartbeat, paxos.HeartbeatAck)
_MOVE_PROPOSALS: Final = {
    "copy": "The copy must survive a crash too: n{node} proposes it for slot {slot}.",
    "flip": "The copy is safe in the other cluster, so n{node} proposes the flip.",
    "activate": "n{node} hears of the flip, and proposes to activate the copy.",
    "rollback": "No copy was confirmed in time, so n{node} proposes to roll the move back.",
    "drop": "n{node} hears of the rollback, and proposes to drop the batch.",
}
_MOVE_RESULTS: Final = {
    "frozen": "Cluster {cluster} freezes the batch, and sends a copy. Transfers on it are turned away.",
    "copied": "Cluster {cluster} has a copy, but is not the owner yet.",
    "flipped": "The flip is the commit point: cluster {cluster} gives the batch up.",
    "active": "Cluster {cluster} is the owner now.",
    "rolled back": "The move is rolled back: cluster {cluster} keeps the batch, and serves it again.",
    "dropped": "Cluster {cluster} drops the batch. It has never been the owner.",
}


class News(NamedTuple):
    """A sentence about ``node``. News that was told since the last move is not told again.

    Attributes:
        steps: how far the protocol has come, such as ``prepare chosen``; see ``until`` in ``play.py``.
        key: what makes it the same news, if that is not its text.
        is_aside: it is told with other news, but is not worth a beat.
        about: a kind of message that otherwise recedes in the picture.
    """

    text: str
    node: NodeId
    steps: tuple[str, ...] = ()
    slot: Slot = 0
    key: object = None
    is_aside: bool = False
    about: type[Message] | None = None


class Before(NamedTuple):
    """The role of each node that was up, and the last slot that each cluster had applied."""

    roles: dict[NodeId, str]
    applied: dict[ClusterId, Slot]


class Moment:
    """One happening. It begins when this is made, and has the bank's notes from then on."""

    def __init__(self, bank: Bank, move: str = "") -> None:
        self.bank = bank
        self.move = move
        self._notes: list[Note] = []
        bank.notes = self._notes
        roles = {node: role_of(each.replica) for node, each in bank.nodes.items() if each.replica}
        self.before = Before(roles, {cluster: state.slot for cluster, state in bank.ahead.items()})

    def news(self) -> list[News]:
        if all(map(_is_routine, self._notes)):
            return list(_rivals(self))
        return [news for find in _FINDERS for news in find(self)]

    def noted(self, kind: str) -> list[tuple[NodeId, Any]]:
        return [(note.node, note.what) for note in self._notes if note.kind == kind]

    def events(self, kind: str, at: NodeId = 0) -> list[tuple[NodeId, Fields]]:
        return [
            (node, event.fields)
            for node, event in self.noted("event")
            if event.kind == kind and at in (0, node)
        ]

    def sent(self, kind: type[Message]) -> list[tuple[NodeId, Any]]:
        return [(node, send.message) for node, send in self.noted("send") if type(send.message) is kind]

    def received(self, kind: type[Message]) -> list[tuple[NodeId, Any]]:
        return [
            (node, message)
            for node, input in self.noted("input")
            if type(input) is Receive
            for message in input.messages
            if type(message) is kind
        ]

    def cluster(self, node: NodeId) -> int:
        return self.bank.topology.cluster_by_node[node].id

    def stage(self, node: NodeId) -> tuple[ClusterId, Slot]:
        """Campaigns can fail for ever, each with a higher ballot. Until this changes, that is no news."""
        return self.cluster(node), self.before.applied[self.cluster(node)]

    def leads(self, node: NodeId) -> bool:
        replica = self.bank.nodes[node].replica
        return replica is not None and replica.leader is not None

    def request(self, tx: str) -> Request:
        return self.bank.client.requests[parse_tx_id(tx).number - 1]

    def account(self, node: NodeId, request: Request) -> str:
        """The request's account in the cluster of ``node``."""
        state = self.bank.ahead[self.cluster(node)]
        own = [account for account in request.accounts if account in state.accounts] or request.accounts
        return f"account {self.bank.shape.names[own[0]]}"

    def coordinates(self, node: NodeId, letter: str) -> bool:
        request = self.bank.client.requests[ord(letter) - ord("A")]
        return request.accounts[0] in self.bank.ahead[self.cluster(node)].accounts


def _is_routine(note: Note) -> bool:
    """Most happenings are heartbeats that no read waits for. This spares them the search for news."""
    if note.kind == "send":
        return bool(note.what.is_idle)
    return note.kind == "input" and (
        type(note.what) is not Receive or all(type(each) in _HEARTBEATS for each in note.what.messages)
    )


def _steps(value: bytes, stage: str) -> tuple[str, ...]:
    return tuple(f"{deed.word} {stage}" for deed in deeds_of(value))


def _letters(message: txn.TxnMessage) -> str:
    return listed(letter_of(row.session, row.number) for row in message.rows)


# --- elections -----------------------------------------------------------------------------------


def _step_downs(moment: Moment) -> Iterator[News]:
    reasons = {"majority_lost": "has heard from no majority", "disk_stalled": "cannot write to its disk"}
    for node, role in moment.before.roles.items():
        replica = moment.bank.nodes[node].replica
        if replica is None or role_of(replica) == role:
            continue
        if role == "leader":
            fired = [fields["name"] for _, fields in moment.events("timer.fire", node)]
            why = reasons[fired[0]] if fired and fired[0] in reasons else "meets a higher ballot"
            yield News(f"n{node} {why}, and stops leading.", node, key=(node, replica.acceptor.promised))
        elif role == "learner":
            yield News(f"n{node} has caught up, and votes again.", node)


def _rivals(moment: Moment) -> Iterator[News]:
    for trip in filter(moment.bank.deposes, moment.bank.network.trips):
        if not trip.is_held:
            text = f"n{trip.source}’s higher ballot is on its way to n{trip.target}, which still leads."
            yield News(text, trip.source)


def _campaigns(moment: Moment) -> Iterator[News]:
    stands = {node: fields for node, fields in moment.events("paxos.ballot") if "why" in fields}
    for node, fields in moment.events("timer.fire"):
        if fields["name"] == "election" and node not in stands:
            silence = f"No heartbeat comes from n{fields['silent']}. " if fields.get("silent") else ""
            text = f"{silence}n{node}’s timer runs out, and it asks whether the others would vote for it."
            key = ("timeout", moment.stage(node))
            yield News(text, node, ("timeout",), key=key, about=paxos.PreVote)
    if granting := [node for node, reply in moment.sent(paxos.PreVoteReply) if reply.granted]:
        text = f"{they(granting, 'hear')} from no leader either, and would vote for it."
        for node in granting:
            yield News(text, node, key=("would", moment.stage(node)), about=paxos.PreVoteReply)
    for node, fields in stands.items():
        then = ". Prepare must wait for its disk" if node in moment.bank.stuck else ", and sends Prepare"
        if not moment.leads(node):
            text = f"n{node} takes the higher ballot {ballot_words(fields['b'])}{then}."
            yield News(text, node, ("stand",), key=("stand", node, moment.stage(node)))


def _promises(moment: Moment) -> Iterator[News]:
    promises = moment.sent(paxos.Promise)
    if promises:
        nodes, ballot = [node for node, _ in promises], promises[-1][1].ballot
        reported = {
            entry.slot: entry.value
            for _, promise in promises
            for entry in promise.entries
            if not entry.chosen and not is_housekeeping(entry.value)
        }
        text = f"{they(nodes, 'promise')} to refuse all ballots below {ballot_words(ballot)}"
        if reported:
            text += f", reporting {value_words(*reported.values())} in {slots_words(reported)}"
        key = ("promise", *nodes, ballot.node, moment.stage(nodes[0]))
        yield News(f"{text}.", nodes[0], ("promise",), min(reported, default=0), key)
    nacks = moment.sent(paxos.Nack)
    if nacks and (moment.received(paxos.Accept) or moment.received(paxos.Prepare)):
        what = "Accept" if moment.received(paxos.Accept) else "Prepare"
        nodes, promised = [node for node, _ in nacks], max(nack.ballot for _, nack in nacks)
        text = f"{they(nodes, 'refuse')} the {what}, having promised {ballot_words(promised)}."
        yield News(text, nodes[0], key=(what, *nodes, moment.stage(nodes[0])))


def _elections(moment: Moment) -> Iterator[News]:
    for node, fields in moment.events("paxos.leader"):
        if fields.get("leader") != node:
            continue
        proposed = {fields["s"]: fields["batch"] for _, fields in moment.events("paxos.accepted", node)}
        view_slot = max(proposed)
        again = {
            slot: value for slot, value in proposed.items() if slot < view_slot and not is_housekeeping(value)
        }
        text = f"A majority has promised, so n{node} leads."
        if again:
            what = value_words(*again.values())
            text += f" {what} may have been chosen, so it proposes that again."
        else:
            text += f" It proposes its NEW-VIEW for slot {view_slot}."
        steps = ("elected", "NEW-VIEW proposed")
        yield News(text, node, steps, min(again, default=view_slot), key=("elected", tuple(fields["b"])))


# --- a round ---------------------------------------------------------------------------------------


def _retries(moment: Moment) -> Iterator[News]:
    for node, request in moment.noted("asked"):
        if request.tries > 1:
            yield News(f"The client sends {request.letter} again, to n{node}.", node, is_aside=True)


def _proposals(moment: Moment) -> Iterator[News]:
    elected = {node for node, fields in moment.events("paxos.leader") if fields.get("leader") == node}
    for node, fields in moment.events("paxos.accepted"):
        value, slot = fields["batch"], fields["s"]
        is_alone = len(moment.bank.topology.cluster_by_node[node].members) == 1
        if fields["b"][1] == node and node not in elected and not is_housekeeping(value) and not is_alone:
            text = _proposal(moment, node, slot, value)
            yield News(text, node, _steps(value, "proposed"), slot, key=(node, slot, value))


def _proposal(moment: Moment, node: NodeId, slot: Slot, value: bytes) -> str:
    deed, *others = deeds_of(value)
    proposes = f"n{node} proposes {value_words(value)} for slot {slot}"
    if others:
        return f"{proposes}."
    if deed.word in _MOVE_PROPOSALS:
        return _MOVE_PROPOSALS[deed.word].format(node=node, slot=slot)
    if deed.word == "transfer":
        return f"{proposes}, and sends Accept."
    if deed.word == "prepare":
        if moment.coordinates(node, deed.tx):
            return f"{proposes}, and asks the payee’s cluster to vote."
        return f"Cluster {moment.cluster(node)} needs a Paxos round before it can vote: {proposes}."
    return f"{_cause_of_decision(moment, node, deed)}{proposes}."


def _cause_of_decision(moment: Moment, node: NodeId, deed: Deed) -> str:
    if not deed.tx:
        return ""
    if not moment.coordinates(node, deed.tx):
        return f"Cluster {moment.cluster(node)} logs the decision too: "
    if deed.word == "commit":
        return "Both sides are ready. The decision must survive a crash, so "
    if moment.received(txn.TxVote):
        return "One no is enough: "
    is_prepared = any(
        letter_of(*tx) == deed.tx for tx in moment.bank.ahead[moment.cluster(node)].cross.prepared
    )
    return "No vote has come in time, so " if is_prepared else f"{deed.tx} has waited too long, so "


def _acceptances(moment: Moment) -> Iterator[News]:
    replaced = moment.noted("replaced")
    for node, record in replaced[:1]:
        nodes = [other for other, its in replaced if its.slot == record.slot]
        old, new = value_words(moment.bank.replaced[node, record.slot]), value_words(record.value)
        text = f"In slot {record.slot}, {old} was never chosen: {they(nodes, 'overwrite')} it with {new}."
        yield News(text, node, _steps(record.value, "accepted"), record.slot)
    accepted = [
        (node, fields)
        for node, fields in moment.events("paxos.accepted")
        if fields["b"][1] != node and not is_housekeeping(fields["batch"]) and node not in dict(replaced)
    ]
    for is_stalled in (False, True):
        group = [(node, fields) for node, fields in accepted if (node in moment.bank.stuck) == is_stalled]
        if not group:
            continue
        nodes, values = [node for node, _ in group], {fields["s"]: fields["batch"] for _, fields in group}
        what = value_words(*values.values())
        answers = "answer" if len(set(nodes)) > 1 else "answers"
        text = f"{they(nodes, 'write')} {what} to disk, and {answers} Accepted."
        if is_stalled:
            text = f"{nodes_words(nodes)} cannot write {what} to disk, so no Accepted goes back."
        steps = tuple(step for value in values.values() for step in _steps(value, "accepted"))
        yield News(text, nodes[0], steps, min(values), key=(text, min(values), tuple(group[0][1]["b"])))


def _counts(moment: Moment) -> Iterator[News]:
    for node, accepted in moment.received(paxos.Accepted)[-1:]:
        replica = moment.bank.nodes[node].replica
        if replica is None or replica.leader is None or open_slot(replica) != accepted.slot:
            continue
        proposal, size = replica.leader.in_flight[accepted.slot], len(replica.ctx.members)
        if len(proposal.accepted_by) < majority(size) and not is_housekeeping(proposal.value):
            text = (
                f"{len(proposal.accepted_by)} of {size} have accepted slot {accepted.slot}: no majority yet."
            )
            yield News(text, node, slot=accepted.slot)


def _choices(moment: Moment) -> Iterator[News]:
    for node in dict(moment.events("paxos.applied")):
        if not moment.leads(node):
            continue
        applied = {
            fields["s"]: encode_batch(fields["batch"]) for _, fields in moment.events("paxos.applied", node)
        }
        values = {slot: value for slot, value in applied.items() if not is_housekeeping(value)}
        if not values:
            continue
        steps = tuple(step for value in values.values() for step in _steps(value, "chosen"))
        effects = list(_effects(moment, node))
        if "NEW-VIEW chosen" in steps:
            effects.append(f"n{node} serves clients from now on.")
        chosen = f"{slots_words(values)} {'are' if len(values) > 1 else 'is'} chosen."
        is_lone_cluster = len(moment.bank.topology.clusters) == 1 and len(moment.bank.nodes) > 1
        opening = f"A majority has accepted: {chosen}" if is_lone_cluster else chosen.capitalize()
        text = " ".join([opening, *effects])
        yield News(text, node, steps, min(values), key=(node, "chosen", max(values)))


def _effects(moment: Moment, node: NodeId) -> Iterator[str]:
    """What an earlier leader has applied already is no news."""
    cluster = moment.cluster(node)
    for reporter, event in moment.noted("event"):
        fields = event.fields
        if reporter != node or fields.get("s", 0) <= moment.before.applied[cluster]:
            continue
        if event.kind == "tx.lock":
            request = moment.request(fields["tx"])
            yield f"{request.letter} locks {moment.account(node, request)}."
        elif event.kind == "tx.apply":
            yield _outcome(moment, node, fields)
        elif event.kind == "paxos.applied":
            states = (fields.get("batches") or {}).values()
            yield from (_MOVE_RESULTS[each].format(cluster=cluster) for each in states if each != "reserved")


def _outcome(moment: Moment, node: NodeId, fields: Fields) -> str:
    request = moment.request(fields["tx"])
    letter, account = request.letter, moment.account(node, request)
    applied = next(other for _, other in moment.events("paxos.applied", node) if other["s"] == fields["s"])
    is_decision = "decision" in applied["has"] and moment.bank.has_locked(moment.cluster(node), letter)
    if fields["outcome"] == "committed":
        return f"{letter} commits{f', and {account} is unlocked' if is_decision else ''}."
    why = f": {reason_words(fields['why'])}" if fields.get("why") else ""
    if "prepare" in applied["has"] and not is_decision:
        return f"{letter} aborts{why}. The request for a vote has left already; the abort follows it."
    return f"{letter} aborts{why}.{f' The undo record restores {account}.' if is_decision else ''}"


def _announcements(moment: Moment) -> Iterator[News]:
    """Between the many rounds of several clusters, followers learn without a beat of their own."""
    for node, commit in moment.sent(paxos.Commit) if len(moment.bank.topology.clusters) == 1 else ():
        entry = moment.bank.replica(node).acceptor.log.get(commit.watermark)
        if entry is not None and deeds_of(entry.value)[0].tx:
            text = f"n{node} tells the others that the log is chosen up to slot {commit.watermark}."
            yield News(text, node, slot=commit.watermark, about=paxos.Commit)


def _catching_up(moment: Moment) -> Iterator[News]:
    for node, fetch in moment.sent(paxos.Fetch):
        slots = slots_words(range(fetch.first, fetch.last + 1))
        yield News(f"n{node} hears that more is chosen than it knows, and asks for {slots}.", node)
    for node, chosen in moment.sent(paxos.Chosen):
        if chosen.entries:
            slots = slots_words(entry.slot for entry in chosen.entries)
            yield News(f"n{node} sends what is chosen in {slots}.", node)
    for node, chosen in moment.received(paxos.Chosen):
        if chosen.entries and moment.events("paxos.chosen", node) and not moment.noted("replaced"):
            yield News(f"n{node} fills its log up to slot {chosen.entries[-1].slot}.", node)


# --- two-phase commit ----------------------------------------------------------------------------------


def _lock_waits(moment: Moment) -> Iterator[News]:
    for node in {node for node, _ in moment.noted("input") if moment.leads(node)}:
        for wait in waits_in(moment.bank.replica(node)):
            account = f"account {moment.bank.shape.names[wait.account]}"
            text = f"{wait.letter} waits for {wait.holder}’s lock on {account}."
            if wait.is_older:
                text = f"{wait.letter} is older than {wait.holder}, so it may wait for the lock on {account}."
            yield News(text, node, ("wait",))


def _votes(moment: Moment) -> Iterator[News]:
    told = set()
    for node, fields in moment.events("tx.vote"):
        request, cluster = moment.request(fields["tx"]), f"Cluster {moment.cluster(node)}"
        told.add(request.letter)
        if fields["yes"]:
            text = f"{cluster} votes yes, and may no longer decide alone."
        elif fields["why"] == "lock_conflict":
            account = moment.account(node, request)
            text = (
                f"An older transfer has {account}, so {request.letter} gives way: {cluster.lower()} votes no."
            )
        else:
            text = f"{cluster} votes no on {request.letter}: {reason_words(fields['why'])}."
        yield News(text, node, ("vote",), key=(text, request.letter))
    for node, vote in moment.sent(txn.TxVote):
        if moment.leads(node) and not told and moment.received(txn.TxPrepare):
            word = "no" if vote.rows[0].status else "yes"
            text = f"n{node} finds {_letters(vote)}’s lock in its log, and votes {word} again."
            yield News(text, node, ("vote",))


def _reminders(moment: Moment) -> Iterator[News]:
    """Messages between clusters that no round of this happening has caused."""
    is_takeover = any("new view" in fields["has"] for _, fields in moment.events("paxos.applied"))
    if moment.events("paxos.accepted") or (moment.events("paxos.applied") and not is_takeover):
        return
    for node, prepare in moment.sent(txn.TxPrepare):
        if moment.leads(node):
            text = f"n{node} has no vote on {_letters(prepare)}, and asks again."
            if is_takeover:
                text = f"It finds {_letters(prepare)} undecided, and asks for the vote again."
            yield News(text, node, key=("asks", node, _letters(prepare)))
    for node, decision in moment.sent(txn.TxDecision):
        if moment.leads(node):
            yield News(f"n{node} repeats the decision on {_letters(decision)}.", node)
    for node, resolve in moment.sent(txn.TxResolve):
        if moment.leads(node):
            yield News(
                f"n{node} may not decide {_letters(resolve)} alone. It asks the coordinator’s cluster.", node
            )
    for node, pending in moment.sent(txn.TxPending):
        yield News(f"n{node} answers that {_letters(pending)} is not decided yet.", node)
    for kind in (migration.MoveInstall, migration.MoveFlip, migration.MoveRollback):
        for node, message in moment.sent(kind):
            if moment.leads(node):
                yield News(f"n{node} has no answer, and sends the {name_of_message(message)} again.", node)


def _crossings(moment: Moment) -> Iterator[News]:
    """A vote can be on its way while the coordinator has already given up."""
    for node, vote in moment.received(txn.TxVote):
        request = moment.bank.client.requests[vote.rows[0].number - 1]
        if moment.leads(node) and request.outcome is not None and request.outcome.status:
            text = f"The vote on {request.letter} has crossed the abort on its way, and changes nothing."
            yield News(text, node)


# --- the client ----------------------------------------------------------------------------------------


def _confirmations(moment: Moment) -> Iterator[News]:
    for node, _ in moment.sent(paxos.IndexQuery):
        yield News(f"n{node} only follows, so it asks the leader how far the log is chosen.", node)
    for node, heartbeat in moment.sent(paxos.Heartbeat):
        if heartbeat.urgent and moment.leads(node) and moment.bank.replica(node).reads.pending:
            yield News(f"n{node} may have been deposed, so it first asks whether it still leads.", node)
    confirming = [
        node
        for node, ack in moment.sent(paxos.HeartbeatAck)
        if (leader := moment.bank.nodes[ack.ballot.node].replica) and leader.reads.pending
    ]
    if confirming and any(heartbeat.urgent for _, heartbeat in moment.received(paxos.Heartbeat)):
        yield News(f"{they(confirming, 'know')} of no higher ballot.", confirming[0])
    for node, index in moment.sent(paxos.IndexReply):
        yield News(f"A majority has confirmed n{node}. It answers: chosen up to slot {index.index}.", node)


def _replies(moment: Moment) -> Iterator[News]:
    asked = [request for _, request in moment.noted("asked")]
    for node, reply in moment.noted("reply"):
        for request in moment.bank.client.concerned(reply.message):
            if isinstance(reply.message, Refused | ReadRefused):
                yield from _refusal(node, request, reply.message, request in asked)
            elif isinstance(reply.message, Replies):
                if request in asked and request.outcome and not moment.events("paxos.applied"):
                    status = request.outcome.status
                    outcome = f"aborted, {reason_words(reason_name(status))}" if status else "committed"
                    text = f"n{node} does not run it twice, but answers from its log: {outcome}."
                    yield News(text, node, key=(request, request.tries))
            elif request.result is not None:
                stale = " That is stale: it has not heard of a newer transfer." if request.is_stale else ""
                yield News(f"n{node} answers {request.result.values[1]}.{stale}", node, key=request)


def _refusal(
    node: NodeId, request: Request, refusal: Refused | ReadRefused, is_prompt: bool
) -> Iterator[News]:
    letter = request.letter
    if refusal.reason == Refusal.MIGRATING:
        yield News(f"{letter} needs an account that is moving, and is turned away for now.", node)
    elif refusal.reason == Refusal.WRONG_OWNER:
        yield News(f"n{node}’s cluster does not own the account, and names the owner.", node)
    elif refusal.reason == Refusal.NOT_LEADER and request.tries == 1 and is_prompt:
        hint = f"refers the client to n{refusal.leader}" if refusal.leader else "knows of no leader"
        yield News(f"n{node} does not lead, and {hint}.", node)


_FINDERS: Final = (
    _retries,
    _step_downs,
    _campaigns,
    _promises,
    _elections,
    _choices,
    _votes,
    _proposals,
    _acceptances,
    _counts,
    _lock_waits,
    _reminders,
    _crossings,
    _catching_up,
    _announcements,
    _rivals,
    _confirmations,
    _replies,
)

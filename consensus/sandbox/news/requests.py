"""Finds the caption facts about the client's requests: retries, refusals, and how a read is answered."""

from collections.abc import Iterator

from consensus.protocol.messages import paxos
from consensus.protocol.messages.client import ReadRefused, Refusal, Refused, Replies
from consensus.protocol.types import NodeId
from consensus.sandbox.client import Request
from consensus.sandbox.facts import Fact, fact
from consensus.sandbox.moment import Moment, News


def retries(moment: Moment) -> Iterator[News]:
    for node, request in moment.noted("asked"):
        if request.tries > 1:
            yield News([fact("retries", node, txs=(request.letter,))], node, (), is_aside=True)


def confirmations(moment: Moment) -> Iterator[News]:
    for node, _ in moment.sent(paxos.IndexQuery):
        yield News([fact("asks_index", node)], node, ("asks index", node))
    for node, heartbeat in moment.sent(paxos.Heartbeat):
        if heartbeat.urgent and moment.bank.leads(node) and moment.bank.replica(node).reads.pending:
            yield News([fact("asks_confirmation", node)], node, ("asks confirmation", node))
    confirming = [
        node
        for node, ack in moment.sent(paxos.HeartbeatAck)
        if (leader := moment.bank.nodes[ack.ballot.node].replica) and leader.reads.pending
    ]
    if confirming and any(heartbeat.urgent for _, heartbeat in moment.received(paxos.Heartbeat)):
        yield News([fact("confirms", *confirming)], confirming[0], ("confirms", frozenset(confirming)))
    for node, reply in moment.sent(paxos.IndexReply):
        yield News([fact("gives_index", node, slots=(reply.index,))], node, ("index", node, reply.index))


def replies(moment: Moment) -> Iterator[News]:
    asked = [request for _, request in moment.noted("asked")]
    for node, reply in moment.noted("reply"):
        for request in moment.bank.client.concerned(reply.message):
            txs = (request.letter,)
            if isinstance(reply.message, Refused | ReadRefused):
                yield from _refusal(moment, node, request, reply.message, request in asked)
            elif isinstance(reply.message, Replies):
                if request in asked and request.outcome and not moment.events("paxos.applied"):
                    word = "aborted" if request.outcome.status else "committed"
                    facts = [fact("remembers", node, txs=txs, word=word)]
                    yield News(facts, node, ("remembers", request, request.tries))
            elif request.result is not None:
                facts = [fact("answers", node, txs=txs, number=request.result.values[1])]
                kind = "not_linearizable" if request.breaks_linearizability else "stale"
                stale = [fact(kind, txs=txs)] if request.is_stale else []
                yield News([*facts, *stale], node, ("answers", request))


def _refusal(
    moment: Moment, node: NodeId, request: Request, refusal: Refused | ReadRefused, is_prompt: bool
) -> Iterator[News]:
    txs = (request.letter,)
    if refusal.reason == Refusal.MIGRATING:
        obstacle, accounts, cluster = request.obstacle
        names = moment.bank.shape.names_of(accounts)
        cause = fact(obstacle, node, txs=txs, accounts=names, clusters=(cluster,) if cluster else ())
        yield News([cause], node, ("frozen", txs))
    elif refusal.reason == Refusal.WRONG_OWNER:
        yield News(list(_wrong_owner(moment, node, request, refusal)), node, ("wrong owner", node))
    elif refusal.reason == Refusal.NOT_LEADER and request.tries == 1 and is_prompt:
        kind = "refers" if refusal.leader else "knows_no_leader"
        yield News([fact(kind, node, other=refusal.leader)], node, ("not the leader", node, refusal.leader))


def _wrong_owner(
    moment: Moment, node: NodeId, request: Request, refusal: Refused | ReadRefused
) -> Iterator[Fact]:
    bank, first = moment.bank, request.accounts[0]
    owned = bank.replica(node).machine.state.accounts
    missing = [account for account in request.accounts if account not in owned] if first in owned else [first]
    names = bank.shape.names_of(missing or request.accounts)
    yield fact("wrong_owner", node, txs=(request.letter,), accounts=names)
    named = dict(zip(refusal.owners[::3], refusal.owners[1::3], strict=True)).get(first)
    if named == bank.client.map[first] != moment.cluster(node):
        yield fact("updates_map", node, txs=(request.letter,), clusters=(named,))

"""Describes a path that the search has found, such as one to a violation, in sentences.

The search has no step for sending a message that changes no state, such as a deposed leader's answer. The
description adds those of these messages on which the path's steps depend.
"""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple, assert_never

from consensus.core.step_io import Move, Retire, Wake
from consensus.protocol import vocabulary
from consensus.protocol.messages import births, entries, migration, txn
from consensus.protocol.messages.bulk import AnyBulk
from consensus.protocol.messages.client import ResolveRequest, Submit, reason_name
from consensus.protocol.types import CONVOY_SUFFIX
from consensus.simulation.abstract_log.leader import Proposal
from consensus.simulation.abstract_log.scopes import Retirement
from consensus.simulation.abstract_log.world import OUTSIDE, Raised, Revived, State, Step, Told, World
from consensus.simulation.breadth_first import bits

_MOVE_STEPS = {value: name.lower() for name, value in vars(migration.Step).items() if name.isupper()}


class _Origin(NamedTuple):
    """Who has sent a message that no step of the search accounts for, such as a deposed leader's answer.

    ``cause`` is the message that it answers, and ``steps_before`` the number of steps of the path before it.
    """

    sender: str
    cause: int | None
    steps_before: int


def tell(world: World, path: list[Step]) -> list[str]:
    states = [world.first_state()]
    for step in path:
        states.append(world.after(states[-1], step))
    origins = _origins(world, states, path)
    replies = states[-1].network & world.addressed_to[OUTSIDE]
    needed = {step.letter for step in path if step.letter >= 0} | set(bits(replies))
    for letter in reversed(origins):
        if letter in needed and (origin := origins[letter]) and origin.cause is not None:
            needed.add(origin.cause)
    lines: list[tuple[str, list[str]]] = []
    for index, state in enumerate(states):
        for letter, origin in origins.items():
            if letter in needed and origin and origin.steps_before == index:
                cause = [] if origin.cause is None else [_arrival(world, origin.cause)]
                lines.append((origin.sender, [*cause, _departure(world, letter)]))
        if index < len(path):
            step, actor = path[index], f"cluster {path[index].cluster}"
            deeds = _deeds(world, state, step, needed)
            if step.kind == "choose" and lines[-1][0] == actor:
                lines[-1][1].extend(deeds)
            else:
                lines.append((actor, deeds))
    return [f"{actor} {', '.join(deeds)}" for actor, deeds in lines]


def _origins(world: World, states: list[State], path: list[Step]) -> dict[int, _Origin | None]:
    """For each message on ``path``, in the order of sending, find who has sent it and in answer to what.

    The value is None if that needs no explanation: a step of the path, the client or the operator has sent
    it.
    """
    origins: dict[int, _Origin | None] = {}
    for index, state in enumerate(states):
        if index:
            step = path[index - 1]
            sent = world.effect(states[index - 1].leaders[step.cluster - 1], step).sent
            origins |= {letter: None for letter in bits(sent) if letter not in origins}
        origins |= {each: None for each in bits(state.network) if world.letters[each].source == OUTSIDE}
        known = -1
        while known < len(origins):
            known = len(origins)
            for sender, cause, sent in list(_answers(world, state, list(origins))):
                for letter in bits(sent):
                    origins.setdefault(letter, _Origin(sender, cause, index))
    return origins


def _answers(world: World, state: State, letters: list[int]) -> Iterator[tuple[str, int | None, int]]:
    """Yield (sender, cause, messages) for all that leaders can send in ``state`` without changing it.

    ``cause`` is the one of ``letters`` (numbered messages) that is answered. A cluster's current leader comes
    before its deposed ones.
    """
    for leader, past in zip(state.leaders, state.pasts, strict=True):
        inbox = [letter for letter in letters if world.letters[letter].target == leader.cluster]
        for letter in () if world.is_full(leader) else inbox:
            if (effect := world.effect(leader, world.step_for(letter))).leader is leader:
                yield f"cluster {leader.cluster}", letter, effect.sent
        yield f"a new leader of cluster {leader.cluster}", None, world.depose(leader)[1]
        for deposed in bits(past):
            for letter in inbox:
                yield f"a deposed leader of cluster {leader.cluster}", letter, world.answer(deposed, letter)


def _deeds(world: World, state: State, step: Step, needed: set[int]) -> list[str]:
    leader = state.leaders[step.cluster - 1]
    effect = world.effect(leader, step)
    match step.kind:
        case "receive" | "time out":
            deeds = [_arrival(world, step.letter)]
        case "choose":
            deeds = [f"logs {_proposals(leader.in_flight[:1])}"]
        case "elect":
            *recovered, _ = world.recovered(leader, step)
            deeds = [
                "elects a new leader" + (f", which recovers {_proposals(recovered)}" if recovered else "")
            ]
        case _:
            assert_never(step.kind)
    return deeds + [_departure(world, each) for each in bits(effect.sent & ~state.network) if each in needed]


def _arrival(world: World, letter: int) -> str:
    source, _, content = world.letters[letter]
    if isinstance(content, Wake):
        return "lets its timers expire"
    return f"gets {_content(content)}" + ("" if source == OUTSIDE else f" from cluster {source}")


def _departure(world: World, letter: int) -> str:
    _, target, content = world.letters[letter]
    match content:
        case Told():
            return (
                f"tells the client that transaction {content.number} ended as {reason_name(content.status)}"
            )
        case Raised():
            return f"raises {content.error}"
        case Revived():
            return f"proposes {_proposals([Proposal(0, content.entries)])}, which is not chosen"
    return f"sends {_content(content)} to cluster {target}"


def _content(content: Any) -> str:
    match content:
        case Move():
            return f"the order to move {_list('account', content.accounts)} to cluster {content.destination}"
        case Retire():
            return f"the order to retire into cluster {content.heir}"
        case Retirement():
            return f"the news that cluster {content.cluster} has retired"
        case entries.EvictSessions():
            return "so many sessions that it must evict one"
        case Submit():
            return f"the request for {_list('transaction', [item.number for item in content.items])}"
        case ResolveRequest():
            return f"the request to resolve {_list('transaction', content.numbers)}"
        case AnyBulk():
            return f"the bulk that is transaction {content.number}"
    return f"the {vocabulary.MESSAGES[type(content)].noun}{_details(content)}"


def _proposals(proposals: Iterable[Proposal]) -> str:
    words = [
        f"{vocabulary.ENTRIES[type(entry)].word}{_details(entry)}"
        for proposal in proposals
        for entry in proposal.entries
        if entry != entries.Finish([])
    ]
    return " and ".join(words) or vocabulary.NO_OP.word


def _details(content: Any) -> str:
    """The main contents of a message or a log entry in words, such as its transactions, in brackets."""
    match content:
        case migration.MapNews():
            facts = [
                f"account {id} is in cluster {to}"
                for id, to in zip(content.rows[::3], content.rows[1::3], strict=True)
            ]
        case migration.MoveReply():
            facts = [f"batch {content.number} is {_MOVE_STEPS[content.step]}"]
        case migration.MoveInstall() | entries.MoveInstall():
            sessions = "with" if content.sessions else "without"
            facts = [f"batch {content.number}, {sessions} the client's session"]
        case txn.TxWaits():
            facts = [f"{len(content.waiting)} waiting", f"{len(content.wounds)} wounded"]
        case txn.TxReserve():
            facts = [_list("account", [each.account for each in content.reservations]) or "nothing"]
        case entries.MovePrepare():
            facts = [_list("account", content.accounts) or "its last batch"]
        case entries.EvictSessions():
            facts = ["the client's is evicted"]
        case migration.MoveResolve() | entries.MoveFinish():
            facts = [_list("batch", content.numbers)]
        case entries.Convoy():
            facts = [f"a convoy of {_list('transaction', [member.number for member in content.members])}"]
        case entries.Transact() | entries.CrossPrepare():
            facts = [_list("transaction", [item.number for item in content.items])]
        case entries.Resolve():
            facts = [_list("transaction", content.numbers)]
        case entries.BeginOpenings() | births.BirthsQuery():
            return ""
        case births.BirthsReply():
            facts = [f"up to account {content.births[-1].last}"]
        case entries.Abort() | entries.OpenAccounts() | AnyBulk():
            facts = [f"transaction {content.number}"]
        case _:
            facts = list(map(_row, content.rows)) if hasattr(content, "rows") else [f"batch {content.number}"]
    if isinstance(content, entries.PartPrepare | entries.PartDecide):
        facts.append(f"forget attempts below {content.finished_below}")
    return f" ({'; '.join(facts)})"


def _row(row: Any) -> str:
    facts = ["the convoy" if row.session.endswith(CONVOY_SUFFIX) else f"transaction {row.number}"]
    if not isinstance(row, entries.DecideRow):
        facts.append(f"attempt {row.attempt_slot}")
    match row:
        case txn.PrepareRow():
            facts.append(_list("account", list(row.legs)[::2]))
        case txn.VoteRow():
            facts.append(f"no, {reason_name(row.status)}" if row.status else "yes")
        case txn.DecisionRow() | entries.DecideRow():
            facts.append(vocabulary.word_of_decision(row))
    return ", ".join(facts)


def _list(noun: str, numbers: Iterable[int]) -> str:
    return " and ".join(f"{noun} {number}" for number in numbers)

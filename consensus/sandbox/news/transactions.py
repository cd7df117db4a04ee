"""Finds the caption facts about what log entries do: transfers, two-phase commit and migrations."""

from collections.abc import Iterator
from typing import Any

from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import entries, migration, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Status, reason_name
from consensus.protocol.types import ClusterId, NodeId, Slot, TxId, parse_tx_id
from consensus.protocol.vocabulary import LOCK, MESSAGES, MOVE_STEPS, word_of_decision
from consensus.sandbox.bank import Bank
from consensus.sandbox.boards.unwritten_votes import unwritten_votes
from consensus.sandbox.client import Request
from consensus.sandbox.facts import Fact, fact, held
from consensus.sandbox.locks import waits_in
from consensus.sandbox.migrations import freeze_among
from consensus.sandbox.moment import Fields, Moment, News
from consensus.sandbox.news import migrations
from consensus.sandbox.records import END, records_in
from consensus.sandbox.scene import deeds_of, letter_of
from consensus.sandbox.variants import INTERRUPTED, PeerRow, is_between_peers


def _letter(row: Any) -> str:
    return letter_of(row.session, row.number)


def _letters(message: txn.CommitMessage) -> tuple[str, ...]:
    return tuple(dict.fromkeys(map(_letter, message.rows)))


def _addressed(moment: Moment, node: NodeId, kind: type[Message], letter: str) -> tuple[ClusterId, ...]:
    """The clusters to which ``node`` has sent a message of this ``kind`` about the request ``letter``."""
    flights: list[Any] = moment.flights(kind, node)
    return tuple(
        sorted({moment.cluster(each.target) for each in flights if letter in _letters(each.message)})
    )


# --- why an entry is proposed, and what it does ------------------------------------------------------------


def proposal(moment: Moment, node: NodeId, slot: Slot, value: bytes) -> Fact:
    deed, *others = deeds_of(value)
    plain = fact("proposes", node, clusters=(moment.cluster(node),), txs=(deed.tx,), **held({slot: value}))
    if others:
        return plain
    if deed.word in MOVE_STEPS and moment.bank.watchman is None:  # without a rule, the reason may be another
        return plain._replace(kind=f"proposes {deed.word}")
    for entry in decode_batch(value).entries:
        if isinstance(entry, entries.CrossPrepare):
            asked = _addressed(moment, node, txn.TxPrepare, deed.tx)
            return plain._replace(kind="asks_votes", clusters=asked) if asked else plain
        if isinstance(entry, entries.PartPrepare) and unwritten_votes(moment.bank.replica(node).participant):
            return plain  # it has voted already
        if isinstance(entry, entries.PartPrepare) and (refused := _round_in_vain(moment, node, entry, plain)):
            return refused
        if _is_own_abort(moment, node, entry):
            return plain._replace(kind="proposes_own_abort")
        if kind := _purpose(entry):
            return plain._replace(kind=kind)
    return plain


def _round_in_vain(moment: Moment, node: NodeId, entry: entries.PartPrepare, plain: Fact) -> Fact | None:
    """The caption fact that a participant logs a prepare for accounts that are frozen or have moved away.

    Such a prepare must fail, but the usual fact, ``plain``, would make the visitor expect a yes vote. Returns
    None if no account is frozen or gone.
    """
    state = moment.bank.replica(node).machine.state
    asked = [account for row in entry.rows for account in row.legs[::2]]
    gone = [account for account in asked if account not in state.accounts]
    if taken := gone or [account for account in asked if account in state.moves.migrating]:
        names = moment.bank.shape.names_of(taken)
        return plain._replace(kind="round_though_gone" if gone else "round_though_frozen", accounts=names)
    return None


def _is_own_abort(moment: Moment, node: NodeId, entry: entries.Entry) -> bool:
    return isinstance(entry, entries.PartDecide) and any(
        (moment.cluster(node), PeerRow(row.session, row.number, row.attempt_slot, entry.coordinator))
        in moment.bank.variants.aborted_alone
        for row in entry.rows
    )


def _purpose(entry: entries.Entry) -> str:
    """Why a leader proposes ``entry``, as the key of a sentence template; empty for housekeeping."""
    match entry:
        case entries.Transact():
            return "proposes_transfer"
        case entries.PartPrepare(rows=[_, *_]):
            return "round_before_vote"
        case entries.PartDecide(rows=[_, *_]):
            return "logs_decision"
        case entries.Decide(rows=[row, *_]) if row.status == INTERRUPTED:
            return "proposes_abort"
        case entries.Decide(rows=[row, *_]) if row.status:
            return "vote_overdue" if row.status == Status.PARTICIPANT_UNAVAILABLE else "one_no"
        case entries.Decide(rows=[_, *_]):
            return "all_ready"
        case entries.Abort():
            return "waited_too_long"
    return ""


def with_reason(moment: Moment, applied: Fact) -> list[Fact]:
    """Add to the caption fact ``applied`` why the record was logged, if its cluster has only one node.

    In a larger cluster, the beat in which the record is proposed gives the reason. A single node has no such
    beat.
    """
    deed, *others = (deed for value in applied.values for deed in deeds_of(value))
    (node,), txs = applied.nodes, (deed.tx,)
    if applied.kind != "logs" or others:
        return [applied]
    locked = {letter_of(*tx) for tx in moment.bank.replica(node).machine.state.cross.prepared}
    if deed.word == LOCK.word and deed.tx not in locked:
        return [fact("cannot_prepare", node, txs=txs)]
    if "all_ready" in map(_purpose, decode_batch(applied.values[0]).entries):
        return [fact("all_yes", node, txs=txs), applied]
    if any(_is_own_abort(moment, node, each) for each in decode_batch(applied.values[0]).entries):
        return [fact("may_abort", node, clusters=(moment.cluster(node),), txs=txs), applied]
    return [applied]


def end_records(bank: Bank) -> list[Fact]:
    """Caption facts on the end records of two-phase commit that were chosen since the last beat.

    A coordinator logs an *end record* once all participants have acknowledged its decision. Nothing waits for
    this record, so it gets no beat of its own, and is only mentioned in the next beat's caption.
    """
    return _joined(
        [
            fact("ends", clusters=(cluster.id,), txs=(record.tx,))
            for cluster, _, choice in bank.fresh_choices
            for record in records_in(choice.value)
            if record.word == END
        ]
    )


def effects(moment: Moment, node: NodeId) -> Iterator[Fact]:
    """Caption facts on the locks, outcomes and migration steps in the slots that ``node`` has just applied.

    Slots that another node of the cluster has applied earlier are skipped, since they were described then.
    """
    cluster = moment.cluster(node)
    for reporter, event in moment.noted("event"):
        fields = event.fields
        if reporter != node or fields.get("s", 0) <= moment.before.applied[cluster]:
            continue
        if event.kind == "tx.lock":
            letter = moment.request(fields["tx"]).letter
            names = moment.bank.shape.names_of(fields["accounts"])
            yield fact("locks", node, txs=(letter,), accounts=names)
            # A larger cluster says this in the beat that proposes the record. A single node has no such beat.
            if moment.size(node) == 1 and (asked := _addressed(moment, node, txn.TxPrepare, letter)):
                yield fact("asks_too", node, txs=(letter,), clusters=asked)
        elif event.kind == "tx.apply":
            yield from _outcome(moment, node, fields)
        elif event.kind == "paxos.applied":
            yield from migrations.results(moment.bank, cluster, fields.get("batches") or {})
            yield from migrations.left_out(moment, node, fields)


def _outcome(moment: Moment, node: NodeId, fields: Fields) -> Iterator[Fact]:
    """Caption facts on a commit or abort that ``node`` has applied, the locks it frees, and who is told.

    At the coordinator, they state the transaction's outcome. At a participant, they speak only of its part.
    """
    request, cluster, tx = moment.request(fields["tx"]), moment.cluster(node), parse_tx_id(fields["tx"])
    about: dict[str, Any] = {"txs": (request.letter,), "clusters": (cluster,)}
    commits, is_part = fields["outcome"] == "committed", _is_part(moment, node, fields)
    kind = ("commits" if commits else "aborts") + ("_part" if is_part else "")
    if fields.get("why") == reason_name(INTERRUPTED) and moment.size(node) == 1:
        kind = "aborts_on_restart"
    yield fact(kind, node, word=fields.get("why") or "", **about)
    told = () if is_part else _addressed(moment, node, txn.TxDecision, request.letter)
    if (names := moment.was_locked(cluster, request)) and tx not in moment.bank.ahead[cluster].cross.prepared:
        yield fact("unlocks" if commits else "undoes", accounts=names, **about)
        if told:
            yield fact("informs", node, txs=(request.letter,), clusters=told)
    elif told and not commits:
        yield fact("abort_follows", node, **about)
    if is_part and (coordinators := _addressed(moment, node, txn.TxAck, request.letter)):
        yield fact("acknowledges", node, txs=(request.letter,), clusters=coordinators)


def _is_part(moment: Moment, node: NodeId, fields: Fields) -> bool:
    batch = next(
        each["batch"] for _, each in moment.events("paxos.applied", node) if each["s"] == fields["s"]
    )
    rows = [row for entry in batch.entries if isinstance(entry, entries.PartDecide) for row in entry.rows]
    return any(str(TxId(row.session, row.number)) == fields["tx"] for row in rows)


# --- locks and votes -----------------------------------------------------------------------------------


def lock_waits(moment: Moment) -> Iterator[News]:
    for node in {node for node, _ in moment.noted("input") if moment.bank.leads(node)}:
        for wait in waits_in(moment.bank.replica(node)):
            kind = "older_waits" if wait.is_older else "waits_for_lock"
            names = moment.bank.shape.names_of([wait.account])
            facts = [fact(kind, node, txs=(wait.letter,), word=wait.holder, accounts=names)]
            yield News(facts, node, ("waits", wait), ("wait",))


def votes(moment: Moment) -> Iterator[News]:
    for node, fields in moment.events("tx.vote"):
        request, cluster, why = moment.request(fields["tx"]), moment.cluster(node), fields.get("why", "")
        kind = "votes_yes" if fields["yes"] else "gives_way" if why == "lock_conflict" else "votes_no"
        accounts = moment.accounts(node, request)
        told = fact(kind, node, clusters=(cluster,), txs=(request.letter,), word=why, accounts=accounts)
        facts = [_with_obstacle(moment, told, request) if why == "moved" else told]
        yield News(facts, node, ("votes", cluster, request.letter, why), ("vote",))
    if moment.events("tx.vote") or not moment.received(txn.TxPrepare):
        return
    for node, vote in moment.sent(txn.TxVote):
        if moment.bank.leads(node):
            # The decision may have come in the same frame as the request, and ended the prepare since.
            locked_before = moment.before.locks[moment.cluster(node)].values()
            prepared = {*moment.bank.replica(node).machine.state.cross.prepared, *locked_before}
            is_logged = all(TxId(row.session, row.number) in prepared for row in vote.rows)
            facts = [fact("votes_again" if is_logged else "votes_unlogged", node, txs=_letters(vote))]
            yield News(facts, node, ("votes again", node, _letters(vote)), ("vote",))


def _with_obstacle(moment: Moment, vote: Fact, request: Request) -> Fact:
    bank, (node,), (cluster,) = moment.bank, vote.nodes, vote.clusters
    obstacle = bank.stale_maps.get(request.number)
    if obstacle is None or obstacle.cluster != cluster:
        obstacle = freeze_among({cluster: bank.replica(node).machine.state}, request.accounts)
    if not obstacle.accounts:
        return vote
    names = bank.shape.names_of(obstacle.accounts)
    return vote._replace(kind=f"votes_no_{obstacle.kind}", accounts=names)


def late_votes(moment: Moment) -> Iterator[News]:
    """News of votes that reach the coordinator after it has aborted the transaction."""
    for node, vote in moment.received(txn.TxVote):
        request = moment.bank.client.requests[vote.rows[0].number - 1]
        if moment.bank.leads(node) and request.outcome is not None and request.outcome.status:
            was_open = moment.was_locked(moment.cluster(node), request)
            late = fact("late_vote", node, txs=(request.letter,), clusters=(vote.participant,))
            yield News([] if was_open else [late], node, ("late", request.letter))


# --- messages between clusters that no round of this happening has caused -----------------------------------


def reminders(moment: Moment) -> Iterator[News]:
    is_takeover = any("new view" in fields["has"] for _, fields in moment.events("paxos.applied"))
    if moment.events("paxos.accepted") or (moment.events("paxos.applied") and not is_takeover):
        return
    for kind in (txn.TxPrepare, txn.TxDecision, txn.TxResolve, txn.TxPending):
        to_peers = [flight.message for flight in _between_peers(moment, kind)]
        for node, message in moment.sent(kind):
            if (moment.bank.leads(node) or kind is txn.TxPending) and message not in to_peers:
                facts = [_reminder(moment, node, message, row, is_takeover) for row in message.rows]
                yield News(_joined(facts), node, (kind, node, _letters(message)))
    yield from _move_reminders(moment, is_takeover)


def _move_reminders(moment: Moment, is_takeover: bool) -> Iterator[News]:
    for move_kind in (migration.MoveInstall, migration.MoveFlip, migration.MoveRollback):
        for node, message in moment.sent(move_kind):
            if moment.bank.leads(node):
                noun = MESSAGES[move_kind].noun
                kind = "carries_on" if is_takeover else migrations.why_again(moment, node, message)
                yield News([fact(kind, node, word=noun)], node, ("resends", node, noun))


def _reminder(moment: Moment, node: NodeId, message: Message, row: Any, is_takeover: bool) -> Fact:
    txs, addressed = (_letter(row),), _addressed(moment, node, type(message), _letter(row))
    if isinstance(message, txn.TxPrepare):
        return fact("takes_up" if is_takeover else "asks_again", node, txs=txs, clusters=addressed)
    if isinstance(message, txn.TxDecision):
        return fact("tells", node, txs=txs, clusters=addressed, word=word_of_decision(row))
    if isinstance(message, txn.TxPending):
        return fact("undecided", node, txs=txs)
    has_voted = TxId(row.session, row.number) in moment.bank.replica(node).machine.state.cross.prepared
    return fact("in_doubt" if has_voted else "inquires", node, txs=txs, clusters=(moment.cluster(node),))


def recovery(moment: Moment, node: NodeId) -> list[Fact]:
    """Caption facts on how a restarted one-node cluster resumes unfinished transactions and migrations."""
    facts = [each for each in effects(moment, node) if each.kind == "aborts_on_restart"]
    for kind in (txn.TxDecision, txn.TxPrepare):
        for _, message in moment.sent(kind):
            facts += [_reminder(moment, node, message, row, is_takeover=True) for row in message.rows]
    if moment.sent(txn.TxPrepare):
        facts.append(fact("could_abort", node))
    for tx, prepared in moment.bank.replica(node).machine.state.cross.prepared.items():
        if not prepared.coordinates:
            facts.append(fact("finds_doubt", node, txs=(letter_of(*tx),)))
    return [*_joined(facts), *dict.fromkeys(news.facts[0] for news in _move_reminders(moment, True))]


def _between_peers(moment: Moment, kind: type[Message]) -> list[Any]:
    return [
        each
        for each in moment.flights(kind)
        if is_between_peers(each.message, moment.cluster(each.source), moment.cluster(each.target))
    ]


def peers(moment: Moment) -> Iterator[News]:
    """News of participants that ask each other for a transaction's decision, and of their answers.

    Only the textbook variants of two-phase commit send such messages (``variants.py``).
    """
    kinds: dict[type[Message], str] = {
        txn.TxResolve: "asks_peers",
        txn.TxDecision: "passes_on",
        txn.TxPending: "does_not_know",
    }
    addressed: dict[Fact, set[ClusterId]] = {}
    for kind, name in kinds.items():
        for node, target, message in _between_peers(moment, kind):
            word = word_of_decision(message.rows[0]) if kind is txn.TxDecision else ""
            if moment.cluster(node) != moment.cluster(target):
                addressed.setdefault(fact(name, node, txs=_letters(message), word=word), set()).add(
                    moment.cluster(target)
                )
    for each in _joined([each._replace(clusters=tuple(sorted(its))) for each, its in addressed.items()]):
        yield News([each], each.nodes[0], (each,))


def _joined(facts: list[Fact]) -> list[Fact]:
    """Merge the facts that differ only in their transactions, so that each group makes one sentence."""
    alike: dict[Fact, tuple[str, ...]] = {}
    for each in facts:
        rest = each._replace(txs=())
        alike[rest] = tuple(dict.fromkeys((*alike.get(rest, ()), *each.txs)))
    return [rest._replace(txs=txs) for rest, txs in alike.items()]

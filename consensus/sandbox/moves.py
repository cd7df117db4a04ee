"""What a visitor can do, as it is written in a link (docs/reference/sandbox.md lists the moves).

Each move changes the bank, and returns the facts that say so.
"""

import re
from collections.abc import Callable
from typing import Any, Final

from consensus.core.paxos.paxos import Phase
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Move, Receive
from consensus.protocol.messages.client import Level
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.paxos import Accepted, PreVoteReply, Promise
from consensus.protocol.messages.txn import TxDecision, TxVote
from consensus.protocol.types import AccountId, NodeId, majority
from consensus.protocol.vocabulary import MESSAGES
from consensus.sandbox.bank import Bank
from consensus.sandbox.client import Request
from consensus.sandbox.facts import Fact, fact
from consensus.sandbox.memory_and_disk import has_this_picture, redone_slots
from consensus.sandbox.moment import Moment
from consensus.sandbox.network import SLOW_US, Trip
from consensus.sandbox.news import transactions
from consensus.sandbox.records import records_in
from consensus.sandbox.scene import letter_of
from consensus.sandbox.shape import RefusedError
from consensus.simulation.manual_cluster import Note
from consensus.simulation.node import FAR_US

REQUESTS_MAX: Final = 26
ACCOUNTS_MAX: Final = 5
"""The most accounts in one transfer."""
WAIT_US: Final = 10_000_000
_VOUCHING: Final = (Promise, Accepted, TxVote, TxDecision)
"""The messages that a correct node sends only after it has written what they report to its disk."""
_PLAN: Final = b"sandbox".ljust(16, b".")
_NUMBER: Final = "([0-9]{1,15})"
_ACCOUNTS: Final = r"([0-9]{1,15}(?:\.[0-9]{1,15})*)"
_MESSAGE: Final = "([0-9]+-[0-9]+ [A-Za-z]+(?: [0-9]+)?)"


def make(bank: Bank, move: str) -> list[Fact]:
    """Make ``move``, and return the facts for its caption.

    Raises ``RefusedError`` if the move is unknown, or impossible now.
    """
    for pattern, act in _MOVES.items():
        if found := re.fullmatch(pattern.replace("#", _NUMBER), move):
            lost = [trip for trip in bank.network.trips if bank.loses(trip)]
            facts = act(bank, *(int(part) if part.isdigit() else part for part in found.groups()))
            # What was drawn as lost does not come back with its link or its receiver.
            bank.network.trips = [trip for trip in bank.network.trips if trip not in lost or bank.loses(trip)]
            return facts
    raise RefusedError(f"“{move[:60]}” is not a move.")


def _known(bank: Bank, node: NodeId) -> NodeId:
    if node not in bank.nodes:
        raise RefusedError(f"This bank has no node n{node}.")
    return node


def _running(bank: Bank, node: NodeId) -> Replica:
    replica = bank.nodes[_known(bank, node)].replica
    if replica is None:
        raise RefusedError(f"n{node} is down.")
    return replica


# --- nodes -----------------------------------------------------------------------------------


def _kill(bank: Bank, node: NodeId) -> list[Fact]:
    replica = _running(bank, node)
    cluster, has_unwritten = replica.ctx.cluster, bank.nodes[node].disk.dirty
    is_leader = replica is bank.leader_of(cluster)
    bank.kill(node)
    alive, size = len(bank.replicas_of(cluster)), len(cluster.members)
    left: dict[str, Any] = {"clusters": (cluster.id,), "number": alive, "total": size}
    if size == 1:
        return [fact("dies_unwritten" if has_unwritten else "dies", node)]
    if alive < majority(size):
        return [fact("dies", node), fact("minority_up", **left)]
    if has_unwritten:
        return [fact("dies_unwritten", node)]
    if is_leader:
        return [fact("leader_dies", node)]
    # "Still a majority" would promise progress that other faults may prevent.
    has_learner = any(each.acceptor.learner for each in bank.replicas_of(cluster).values())
    is_hindered = bank.network.faults or bank.network.isolated or bank.stuck or has_learner
    return [fact("dies", node), *([] if is_hindered else [fact("majority_up", **left)])]


def _kill_after_the_write(bank: Bank, node: NodeId) -> list[Fact]:
    _running(bank, node)
    if bank.has_written(node):
        raise RefusedError(f"n{node} has nothing to write. Stall its disk first, and then send it something.")
    bank.kill_after_the_write(node)
    return [fact("dies_written", node)]


def _restart(bank: Bank, node: NodeId) -> list[Fact]:
    was_up = bank.nodes[_known(bank, node)].up
    bank.start(node)
    recovery = _resume_alone(bank, node)
    if bank.replica(node).acceptor.learner:
        return [fact("starts_blank", node)]
    return [fact("restarts" if was_up else "is_back", node), *recovery]


def _resume_alone(bank: Bank, node: NodeId) -> list[Fact]:
    """Make a restarted node that is alone in its cluster lead at once, and return facts on its recovery.

    Such a node is elected without any message, so there is nothing to wait for.
    """
    replica = bank.replica(node)
    if replica.ctx.others or replica.acceptor.learner:
        return []
    notes, election = bank.notes, Moment(bank)  # its notes are kept apart, since the election is no news
    bank.hurry(node, lambda: replica.leads)
    notes[:] = [Note("started", node, None)]
    bank.notes = notes
    redo = _redo(bank, node) if has_this_picture(bank) else []
    return [*redo, *transactions.recovery(election, node)]


def _redo(bank: Bank, node: NodeId) -> list[Fact]:
    values = [bank.value_at(node, slot) for slot in redone_slots(bank, node)]
    number = sum(len(records_in(value)) for value in values if value)
    loading = [fact("loads_checkpoint", node)] if bank.replica(node).checkpoint else []
    return [*loading, fact("redoes", node, number=number)] if number else loading


def _wipe(bank: Bank, node: NodeId) -> list[Fact]:
    bank.wipe(_known(bank, node))
    return [fact("wiped", node)]


def _isolate(bank: Bank, node: NodeId) -> list[Fact]:
    bank.network.isolated.add(_known(bank, node))
    replica = bank.nodes[node].replica
    leads = replica is not None and replica.leader is not None and bool(replica.ctx.others)
    return [fact("isolated", node), *([fact("still_leads", node)] if leads else [])]


def _connect(bank: Bank, node: NodeId) -> list[Fact]:
    bank.network.isolated.discard(_known(bank, node))
    return [fact("connected", node)]


def _stand(bank: Bank, node: NodeId) -> list[Fact]:
    """Make ``node`` stand for election now.

    The other nodes would refuse their pre-votes while they hear from a leader. So this function gives
    ``node`` forged replies that grant them.
    """
    replica = _running(bank, node)
    if replica.leader is not None or replica.acceptor.learner:
        raise RefusedError(f"n{node} has no election timer now.")
    election = replica.election
    bank.hurry(node, lambda: replica.leader is not None or election.phase is not Phase.IDLE)
    for other in replica.ctx.others:
        if election.phase is Phase.PREVOTE:
            bank.step(node, Receive(other, [PreVoteReply(election.ballot, True, replica.acceptor.promised)]))
    bank.settle(node)
    trips = bank.network.trips
    trips[:] = [trip for trip in trips if trip.source != node or "PreVote" not in trip.name]
    return [fact("forced", node)]


def _announce(bank: Bank, node: NodeId) -> list[Fact]:
    leader = _running(bank, node).leader
    if leader is None or not leader.commit_due_us:
        raise RefusedError(f"n{node} has nothing to announce.")
    bank.hurry(node, lambda: not leader.commit_due_us or bank.replica(node).leader is None)
    return [fact("timer", node)]


def _wait(bank: Bank, node: NodeId) -> list[Fact]:
    if _running(bank, node).ctx.others:
        raise RefusedError("You can let time pass at a node only if its cluster has no other node.")
    bank.hurry(node, lambda: False, WAIT_US)
    return [fact("waits", node)]


def _stall(bank: Bank, node: NodeId) -> list[Fact]:
    _running(bank, node)
    bank.stall(node)
    return [fact("stalls", node)]


def _unstall(bank: Bank, node: NodeId) -> list[Fact]:
    bank.unstall(_known(bank, node))
    return [fact("unstalls", node)]


def _alone(bank: Bank, node: NodeId, what: str) -> Replica:
    replica = _running(bank, node)
    if not has_this_picture(bank):
        raise RefusedError(f"{what} only in a bank of one or two clusters, with one node each.")
    if not replica.established or node in bank.stuck:
        raise RefusedError(f"n{node} must lead, and its disk must work.")
    return replica


def _checkpoint(bank: Bank, node: NodeId) -> list[Fact]:
    replica = _alone(bank, node, "You can ask for a checkpoint")
    if node in bank.unlocked_by_hand:
        raise RefusedError(f"n{node} cannot write a checkpoint: its state lacks the lock that you released.")
    if replica.checkpoint < replica.applied:
        bank.write_checkpoint(node)
        return [fact("checkpoints", node)]
    raise RefusedError(f"Nothing has changed at n{node} since its last checkpoint.")


def _unlock(bank: Bank, node: NodeId, name: int) -> list[Fact]:
    replica, account = _alone(bank, node, "You can release a lock"), bank.shape.account_named(name)
    if bank.watchman is not None or bank.batches:
        raise RefusedError("You can release a lock only while all rules are on, and no account has moved.")
    if account not in replica.machine.state.cross.locks:
        raise RefusedError(f"n{node} has no lock on account {name}.")
    holder = bank.unlock_by_hand(node, account)
    return [fact("released_early", node, txs=(letter_of(*holder),), accounts=(name,))]


def _watch_disks(bank: Bank) -> list[Fact]:
    bank.watches_disks = True
    return [fact("watches")]


# --- links and messages --------------------------------------------------------------------------


def _link(bank: Bank, verb: str, a: NodeId, b: NodeId) -> list[Fact]:
    if _known(bank, a) == _known(bank, b):
        raise RefusedError("A link needs two nodes.")
    home, other = bank.topology.cluster_by_node[a], bank.topology.cluster_by_node[b]
    link = bank.network.link_of(a, b)
    if verb == "mend":
        bank.network.faults.pop(link, None)
    else:
        bank.network.faults[link] = verb
    return [fact(verb, a, b, clusters=() if home is other else (home.id, other.id), number=SLOW_US // 1_000)]


def _heal(bank: Bank) -> list[Fact]:
    bank.network.faults.clear()
    bank.network.isolated.clear()
    for trip in bank.network.trips:
        if trip.is_held:
            trip.due_us = bank.now_us
    for node, sim_node in bank.nodes.items():
        bank.unstall(node)
        if not sim_node.up:
            bank.start(node)
    return [fact("healed")]


def _trip(bank: Bank, name: str) -> Trip:
    for trip in bank.network.trips:
        if trip.name == name:
            return trip
    raise RefusedError(f"This message is not on its way: {name}.")


def _fate(kind: str, trip: Trip) -> Fact:
    return fact(kind, trip.source, other=trip.target, word=MESSAGES[type(trip.message)].noun)


def _deliver(bank: Bank, name: str, crash: str) -> list[Fact]:
    trip, first_answer = _trip(bank, name), bank.network.next_id
    bank.network.trips.remove(trip)
    if not bank.reaches(trip.source, trip.target):
        return [_fate("arrives_in_vain", trip)]
    bank.land([trip], crashes=bool(crash))
    if not crash:
        return [_fate("arrives", trip)]
    answers = [
        each for each in bank.network.trips if each.id >= first_answer and type(each.message) in _VOUCHING
    ]
    bank.notes.clear()
    recovery = _resume_alone(bank, trip.target)
    return [_fate("arrives_at_crash", trip), *(_fate("left_early", each) for each in answers[:1]), *recovery]


def _hold(bank: Bank, name: str) -> list[Fact]:
    trip = _trip(bank, name)
    kind = "arrives_in_vain" if bank.loses(trip) else "held"
    trip.due_us = FAR_US
    return [_fate(kind, trip)]


def _drop(bank: Bank, name: str) -> list[Fact]:
    trip = _trip(bank, name)
    bank.network.trips.remove(trip)
    bank.notes.append(Note("dropped", trip.source, trip))
    return [_fate("lost", trip)]


def _double(bank: Bank, name: str) -> list[Fact]:
    trip = _trip(bank, name)
    due_us = min(trip.due_us, bank.now_us) + 2 * bank.network.delay_us(trip.source, trip.target)
    bank.network.add(due_us, trip.source, trip.target, trip.message)
    return [_fate("doubled", trip)]


# --- requests ----------------------------------------------------------------------------------------


def _split(names: str | int) -> list[int]:
    return [int(name) for name in str(names).split(".")]


def _name(bank: Bank, names: list[int]) -> tuple[AccountId, ...]:
    accounts = tuple(map(bank.shape.account_named, names))
    bank.named = [*(account for account in bank.named if account not in accounts), *dict.fromkeys(accounts)]
    return accounts


def _request(bank: Bank, node: NodeId, names: list[int]) -> Request:
    if len(bank.client.requests) >= REQUESTS_MAX:
        raise RefusedError(f"A sandbox takes {REQUESTS_MAX} requests, A to Z.")
    _known(bank, node)
    request = Request(len(bank.client.requests) + 1, _name(bank, names))
    bank.client.requests.append(request)
    return request


def _ask(bank: Bank, kind: str, request: Request, node: NodeId) -> list[Fact]:
    """Send a new request to ``node``, and return the facts for the caption.

    A leader that is still collecting acceptances would delay the request briefly, to batch it with others.
    The leader's clock is put forward to skip that delay.
    """
    names = bank.shape.names_of(request.accounts)
    asked = fact(kind, node, txs=(request.letter,), accounts=names)
    bank.client.map[request.accounts[0]] = bank.topology.cluster_by_node[node].id
    bank.ask(request, node)
    replica = bank.nodes[node].replica
    if replica is None:
        return [asked, fact("is_down", node)]
    delay_us = int(bank.topology.timings.batch_delay_ms * 1_000)
    bank.hurry(node, lambda: not replica.queue.pending, delay_us)
    return [asked]


def _pay(bank: Bank, node: NodeId, paying: str | int, paid: str | int, amount: int) -> list[Fact]:
    """Request one transaction in which each account in ``paying`` pays ``amount`` to each in ``paid``.

    The cluster of the first paying account coordinates it.
    """
    payers, payees = _split(paying), _split(paid)
    names = [*payers, *payees]
    if len(set(names)) < len(names) or len(names) > ACCOUNTS_MAX or not amount:
        raise RefusedError(
            f"A transfer needs 2 to {ACCOUNTS_MAX} different accounts, and an amount of 1 or more."
        )
    request = _request(bank, node, names)
    changes = [-amount * len(payees)] * len(payers) + [amount * len(payers)] * len(payees)
    legs = tuple(part for leg in zip(request.accounts, changes, strict=True) for part in leg)
    request.item, request.amount = Item(request.number, legs), amount
    return _ask(bank, "pays", request, node)


def _read(bank: Bank, verb: str, node: NodeId, account: int) -> list[Fact]:
    request = _request(bank, node, [account])
    request.level = Level.LINEARIZABLE if verb == "read" else Level.EVENTUAL
    versions = bank.checker.least_versions
    request.least_versions = versions(request.accounts, request.level, 0, bank.now_us)
    request.newest_versions = versions(request.accounts, Level.LINEARIZABLE, 0, bank.now_us)
    return _ask(bank, f"{verb}s", request, node)


def _retry(bank: Bank, node: NodeId) -> list[Fact]:
    transfers = [request for request in bank.client.requests if request.item]
    if not transfers:
        raise RefusedError("No transfer has been sent yet.")
    request = transfers[-1]
    return _ask(bank, "retries", request, _known(bank, node))


def _move(bank: Bank, names: str | int, destination: int) -> list[Fact]:
    if bank.watchman is not None and not bank.watchman.watches_moves:
        raise RefusedError("Accounts move only while all rules of Paxos and two-phase commit are on.")
    if bank.unlocked_by_hand:
        raise RefusedError("No account moves after you have released a lock.")
    accounts = _name(bank, _split(names))
    owners = [cluster for cluster, state in bank.ahead.items() if state.accounts.keys() >= set(accounts)]
    if not owners or destination == owners[0] or destination not in bank.topology.cluster_by_id:
        raise RefusedError("Accounts move from one cluster of this bank to another.")
    leader = bank.leader_of(bank.topology.cluster_by_id[owners[0]])
    if leader is None or not leader.established:
        raise RefusedError(f"Cluster {owners[0]} has no leader that could start a move.")
    bank.batches += 1
    bank.step(
        leader.ctx.me, Move(_PLAN, bank.batches, destination, tuple(sorted(set(accounts))), may_wait=False)
    )
    bank.settle(leader.ctx.me)
    return [fact("shall_move", accounts=tuple(dict.fromkeys(_split(names))), clusters=(destination,))]


_MOVES: Final[dict[str, Callable[..., list[Fact]]]] = {
    "kill #": _kill,
    "kill # written": _kill_after_the_write,
    "restart #": _restart,
    "wipe #": _wipe,
    "isolate #": _isolate,
    "connect #": _connect,
    "stand #": _stand,
    "announce #": _announce,
    "wait #": _wait,
    "stall #": _stall,
    "unstall #": _unstall,
    "checkpoint #": _checkpoint,
    "unlock # #": _unlock,
    "watch disks": _watch_disks,
    "(cut|slow|mend) #-#": _link,
    "heal": _heal,
    f"deliver {_MESSAGE}( crash|)": _deliver,
    f"hold {_MESSAGE}": _hold,
    f"drop {_MESSAGE}": _drop,
    f"double {_MESSAGE}": _double,
    f"pay # {_ACCOUNTS}-{_ACCOUNTS} #": _pay,
    "(read|peek) # #": _read,
    "retry #": _retry,
    f"move {_ACCOUNTS} #": _move,
}
_WORDS: Final = [pattern.split() for pattern in _MOVES]
_OF_A_NODE: Final = {
    verb: words[1:2] == ["#"] for words in _WORDS for verb in words[0].strip("()").split("|")
}
VERBS: Final = list(_OF_A_NODE)
VERBS_OF_A_NODE: Final = [verb for verb, has_node in _OF_A_NODE.items() if has_node]

"""What a visitor can do, as it is written in a link (docs/howto/sandbox.md lists the moves).

Each move changes the bank, and returns the sentence that says so.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from consensus.core.paxos.paxos import Phase
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Move, Receive
from consensus.protocol.messages.client import Level
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.paxos import PreVoteReply
from consensus.protocol.types import AccountId, NodeId, majority
from consensus.simulation.manual_cluster import Note
from consensus.simulation.node import FAR_US
from consensus.simulation.sandbox.bank import Bank
from consensus.simulation.sandbox.client import Request
from consensus.simulation.sandbox.network import SLOW_US, Trip
from consensus.simulation.sandbox.shape import RefusedError
from consensus.simulation.sandbox.words import listed
from consensus.simulation.stepping.labels import name_of_message

REQUESTS_MAX: Final = 26
WAIT_US: Final = 10_000_000
_PLAN: Final = b"sandbox".ljust(16, b".")
_NUMBER: Final = "([0-9]{1,15})"
_MESSAGE: Final = "([0-9]+-[0-9]+ [A-Za-z]+(?: [0-9]+)?)"


def make(bank: Bank, move: str) -> str:
    """Raises ``RefusedError`` if it is no move, or cannot be made now."""
    for pattern, act in _MOVES:
        if found := pattern.fullmatch(move):
            lost = [trip for trip in bank.network.trips if bank.loses(trip)]
            sentence = act(bank, *(int(part) if part.isdigit() else part for part in found.groups()))
            # What was drawn as lost does not come back with its link or its receiver.
            bank.network.trips = [trip for trip in bank.network.trips if trip not in lost or bank.loses(trip)]
            return sentence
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


def _kill(bank: Bank, node: NodeId) -> str:
    replica = _running(bank, node)
    cluster, has_unwritten = replica.ctx.cluster, bank.nodes[node].disk.dirty
    bank.kill(node)
    alive, size = len(bank.replicas_of(cluster)), len(cluster.members)
    if alive < majority(size):
        return f"n{node} dies. {alive} of {size} is no majority: cluster {cluster.id} can choose nothing."
    if has_unwritten:
        return f"n{node} dies, and with it what had not reached its disk."
    if replica.leader is not None:
        return f"The leader, n{node}, dies. Nobody tells the others."
    return f"n{node} dies. {alive} of {size} are still a majority."


def _restart(bank: Bank, node: NodeId) -> str:
    was_up = bank.nodes[_known(bank, node)].up
    bank.start(node)
    _resume_alone(bank, node)
    if bank.replica(node).acceptor.learner:
        return f"n{node} starts with an empty disk. It may have promised anything, so it must not vote yet."
    return f"n{node} {'crashes and starts again' if was_up else 'is back'}, with only what its disk holds."


def _resume_alone(bank: Bank, node: NodeId) -> None:
    """A cluster of one node elects it without any message, so there is nothing to wait for."""
    replica = bank.replica(node)
    if not replica.ctx.others and not replica.acceptor.learner:
        bank.hurry(node, lambda: replica.leads)
        bank.notes.clear()


def _wipe(bank: Bank, node: NodeId) -> str:
    bank.wipe(_known(bank, node))
    return f"n{node} is down, and its disk is lost."


def _isolate(bank: Bank, node: NodeId) -> str:
    bank.network.isolated.add(_known(bank, node))
    replica = bank.nodes[node].replica
    leads = replica is not None and replica.leader is not None
    return f"n{node} is cut off from the other nodes.{' It still believes that it leads.' if leads else ''}"


def _connect(bank: Bank, node: NodeId) -> str:
    bank.network.isolated.discard(_known(bank, node))
    return f"n{node} can reach the others again."


def _stand(bank: Bank, node: NodeId) -> str:
    """Pre-votes would be refused while a leader is heard, so the visitor's hand stands in for them."""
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
    return f"n{node}’s timer fires."


def _announce(bank: Bank, node: NodeId) -> str:
    leader = _running(bank, node).leader
    if leader is None or not leader.commit_due_us:
        raise RefusedError(f"n{node} has nothing to announce.")
    bank.hurry(node, lambda: not leader.commit_due_us or bank.replica(node).leader is None)
    return f"n{node}’s timer fires."


def _wait(bank: Bank, node: NodeId) -> str:
    if _running(bank, node).ctx.others:
        raise RefusedError("Time can pass at one node only if that is its whole cluster.")
    bank.hurry(node, lambda: False, WAIT_US)
    return f"Ten seconds pass at n{node}."


def _stall(bank: Bank, node: NodeId) -> str:
    _running(bank, node)
    if node not in bank.stuck:
        bank.stall(node)
    return f"n{node}’s disk stalls. It cannot vouch for anything that it has not written."


def _unstall(bank: Bank, node: NodeId) -> str:
    bank.unstall(_known(bank, node))
    return f"n{node}’s disk works again."


# --- links and messages --------------------------------------------------------------------------


def _link(bank: Bank, verb: str, a: NodeId, b: NodeId) -> str:
    if _known(bank, a) == _known(bank, b):
        raise RefusedError("A link needs two nodes.")
    home, other = bank.topology.cluster_by_node[a], bank.topology.cluster_by_node[b]
    ends = f"n{a} and n{b}" if home is other else f"clusters {home.id} and {other.id}"
    link = bank.network.link_of(a, b)
    if verb == "mend":
        bank.network.faults.pop(link, None)
        return f"The link between {ends} works again."
    bank.network.faults[link] = verb
    return f"The link between {ends} {'is cut' if verb == 'cut' else f'now takes {SLOW_US // 1_000} ms'}."


def _heal(bank: Bank) -> str:
    bank.network.faults.clear()
    bank.network.isolated.clear()
    for trip in bank.network.trips:
        if trip.is_held:
            trip.due_us = bank.now_us
    for node, sim_node in bank.nodes.items():
        bank.unstall(node)
        if not sim_node.up:
            bank.start(node)
    return "Every node is up, and every link and disk works."


def _trip(bank: Bank, name: str) -> tuple[Trip, str]:
    for trip in bank.network.trips:
        if trip.name == name:
            return trip, f"n{trip.source}’s {name_of_message(trip.message)} to n{trip.target}"
    raise RefusedError(f"This message is not on its way: {name}.")


def _deliver(bank: Bank, name: str, crash: str) -> str:
    trip, words = _trip(bank, name)
    bank.network.trips.remove(trip)
    if not bank.reaches(trip.source, trip.target):
        return f"{words} does not get there."
    bank.land([trip], crashes=bool(crash))
    if not crash:
        return f"{words} arrives."
    bank.notes.clear()
    _resume_alone(bank, trip.target)
    return f"{words} arrives, but n{trip.target} crashes before its disk write, and starts again."


def _hold(bank: Bank, name: str) -> str:
    trip, words = _trip(bank, name)
    trip.due_us = FAR_US
    return f"{words} is held up, until you deliver it."


def _drop(bank: Bank, name: str) -> str:
    trip, words = _trip(bank, name)
    bank.network.trips.remove(trip)
    bank.notes.append(Note("dropped", trip.source, trip))
    return f"{words} is lost."


def _double(bank: Bank, name: str) -> str:
    trip, words = _trip(bank, name)
    due_us = min(trip.due_us, bank.now_us) + 2 * bank.network.delay_us(trip.source, trip.target)
    bank.network.add(due_us, trip.source, trip.target, trip.message)
    return f"{words} will arrive twice."


# --- requests ----------------------------------------------------------------------------------------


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


def _ask(bank: Bank, request: Request, node: NodeId) -> str:
    """A leader that has a slot open waits a moment for more requests. The visitor need not."""
    bank.ask(request, node)
    replica = bank.nodes[node].replica
    if replica is None:
        return ", which is down."
    delay_us = int(bank.topology.timings.batch_delay_ms * 1_000)
    bank.hurry(node, lambda: not replica.queue.pending, delay_us)
    return "."


def _pay(bank: Bank, node: NodeId, payer: int, payee: int, amount: int) -> str:
    if payer == payee or not amount:
        raise RefusedError("A transfer needs two different accounts, and an amount of 1 or more.")
    request = _request(bank, node, [payer, payee])
    request.item = Item(request.number, (request.accounts[0], -amount, request.accounts[1], amount))
    return f"A client sends {request.letter} to n{node}{_ask(bank, request, node)}"


def _read(bank: Bank, verb: str, node: NodeId, account: int) -> str:
    request = _request(bank, node, [account])
    request.level = Level.LINEARIZABLE if verb == "read" else Level.EVENTUAL
    versions = bank.checker.least_versions
    request.least_versions = versions(request.accounts, request.level, 0, bank.now_us)
    request.newest_versions = versions(request.accounts, Level.LINEARIZABLE, 0, bank.now_us)
    what = "the balance" if verb == "read" else "its own copy"
    return f"A client asks n{node} for {what} of account {account}{_ask(bank, request, node)}"


def _retry(bank: Bank, node: NodeId) -> str:
    transfers = [request for request in bank.client.requests if request.item]
    if not transfers:
        raise RefusedError("No transfer has been sent yet.")
    request = transfers[-1]
    return f"The client sends {request.letter} again, to n{node}{_ask(bank, request, _known(bank, node))}"


def _move(bank: Bank, names: str | int, destination: int) -> str:
    if bank.watchman is not None:
        raise RefusedError("Accounts move only while all rules are on.")
    accounts = _name(bank, [int(name) for name in str(names).split(".")])
    owners = [cluster for cluster, state in bank.ahead.items() if state.accounts.keys() >= set(accounts)]
    if not owners or destination == owners[0] or destination not in bank.topology.cluster_by_id:
        raise RefusedError("Accounts move from one cluster of this bank to another.")
    leader = bank.leader_of(bank.topology.cluster_by_id[owners[0]])
    if leader is None or not leader.established:
        raise RefusedError(f"Cluster {owners[0]} has no leader that could start a move.")
    bank.batches += 1
    bank.step(leader.ctx.me, Move(_PLAN, bank.batches, destination, tuple(sorted(set(accounts)))))
    bank.settle(leader.ctx.me)
    words = listed(bank.shape.names[account] for account in accounts)
    return f"{'Accounts' if len(accounts) > 1 else 'Account'} {words} shall move to cluster {destination}."


_MOVES: Final[list[tuple[re.Pattern[str], Callable[..., str]]]] = [
    (re.compile(pattern.replace("#", _NUMBER)), act)
    for pattern, act in dict[str, Callable[..., str]](
        {
            "kill #": _kill,
            "restart #": _restart,
            "wipe #": _wipe,
            "isolate #": _isolate,
            "connect #": _connect,
            "stand #": _stand,
            "announce #": _announce,
            "wait #": _wait,
            "stall #": _stall,
            "unstall #": _unstall,
            "(cut|slow|mend) #-#": _link,
            "heal": _heal,
            f"deliver {_MESSAGE}( crash|)": _deliver,
            f"hold {_MESSAGE}": _hold,
            f"drop {_MESSAGE}": _drop,
            f"double {_MESSAGE}": _double,
            "pay # #-# #": _pay,
            "(read|peek) # #": _read,
            "retry #": _retry,
            r"move ([0-9]{1,10}(?:\.[0-9]{1,10})*) #": _move,
        }
    ).items()
]

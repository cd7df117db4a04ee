"""Plays a visitor's moves on a stepped cluster, deterministically, and describes the resulting state.

Moves, as written in the page's URL:

  deliver 1-2 Accept [crash]   a message arrives; ``crash``: the receiver crashes before it syncs its disk
  stand 2                      n2 stands for election
  announce 1                   the leader n1 announces up to which slot the log is chosen
  wait 2                       ten seconds pass at n2 (two clusters)
  restart 3                    n3 crashes and starts again from its disk
  retry 1                      the client resends its last payment to n1
  pay 1 3-4 5                  a client asks n1 to move 5 from account 3 to account 4
"""

from __future__ import annotations

import re
from typing import Final

import msgspec

from consensus.simulation.stepping import words
from consensus.simulation.stepping.cluster import ACCOUNTS, BALANCE, BrokenError, MoveError, SteppedCluster
from consensus.simulation.stepping.rules import RULES, switched_off
from consensus.simulation.stepping.searched_cluster import SearchedCluster
from consensus.simulation.stepping.two_clusters import TwoClusters
from consensus.simulation.stepping.view import End, MessageView, Turn, View, node_view, with_hash
from consensus.simulation.stepping.view import Entry as Entry
from consensus.simulation.stepping.view import NodeView as NodeView

MOVES_MAX: Final = 100
AMOUNT_MAX: Final = 1_000
_NODE_MOVES: Final = ("stand", "announce", "restart", "retry", "wait")
"""The moves whose only argument is a node."""
_MESSAGE_NAME: Final = re.compile(r"\d-\d [A-Za-z]+( \d+)?")


def play(
    moves: list[str], rule: str = "", filmed: bool = False, commit: bool = False, searched: int = 0
) -> View:
    """Play ``moves`` from the start.

    Args:
        rule: name of the safety rule to switch off; "" for none.
        filmed: also record a trace.
        commit: use two clusters, to show two-phase commit. A two-phase commit ``rule`` implies this.
        searched: if nonzero, use the exhaustive search's initial state and checks, with this many slots.

    With every rule on, a view whose ``end`` is ``broken`` shows a bug in the core.
    """
    with switched_off(rule):
        cluster = begin(rule, filmed, commit, searched)
        turns: list[Turn] = []
        end: End = ""
        reason = ""
        for move in moves[:MOVES_MAX]:
            cluster.effects = []
            sent_before = len(cluster.sent)
            if cluster.film is not None:
                cluster.film.begin_move(words.move_in_words(move))
            try:
                _make_move(cluster, move)
                cluster.end_move()
            except MoveError as error:
                end, reason = "impossible", f"{error}."
            except BrokenError as error:
                end, reason = "broken", str(error)
            except AssertionError as error:
                end = "broken"
                detail = f": {error}" if str(error) else ""
                reason = f"A node found that it contradicts itself{detail}."
            turns.append(Turn(move, cluster.effects, [sent.name for sent in cluster.sent[sent_before:]]))
            if end:
                break
        view = _view(cluster, turns, end, reason)
        if cluster.film is not None:
            if end == "broken":
                cluster.film.end(reason)
            view.trace = [msgspec.Raw(line) for line in cluster.film.lines]
        return view


def begin(rule: str, filmed: bool = False, commit: bool = False, searched: int = 0) -> SteppedCluster:
    """The cluster before the first move. The arguments are those of :func:`play`."""
    if commit or (rule and RULES[rule].is_two_phase_commit):
        return TwoClusters(checked=not rule and not searched, filmed=filmed)
    return SearchedCluster(searched, filmed) if searched else SteppedCluster(checked=not rule, filmed=filmed)


def play_with_rule_on(moves: list[str], rule: str) -> View:
    """Play ``moves`` with every rule on, and stop at the first move on which ``rule`` makes a difference."""
    commit = RULES[rule].is_two_phase_commit
    rule_off, rule_on = play(moves, rule), play(moves, commit=commit)
    turn_pairs = zip(rule_off.turns, rule_on.turns, strict=False)
    for move_count, (without_rule, with_rule) in enumerate(turn_pairs, start=1):
        if without_rule != with_rule or (move_count == len(rule_off.turns) and rule_off.end != rule_on.end):
            view = play(moves[:move_count], commit=commit)
            view.end, view.reason = "kept", ""
            return view
    return rule_on


def _make_move(cluster: SteppedCluster, move: str) -> None:
    """Make one move. Raises MoveError if the move is impossible or malformed."""
    name, _, rest = move.partition(" ")
    if name == "deliver":
        message_name, crash = rest.removesuffix(" crash"), rest.endswith(" crash")
        if _MESSAGE_NAME.fullmatch(message_name):
            cluster.deliver(message_name, crash)
            return
    elif name in _NODE_MOVES and move in _available_moves(cluster, rest):
        getattr(cluster, name)(int(rest))
        return
    elif name == "pay" and (matched := re.fullmatch(r"(\d) (\d{1,4})-(\d{1,4}) (\d{1,4})", rest)):
        node, payer, payee, amount = map(int, matched.groups())
        if node not in cluster.nodes:
            raise MoveError(f"There is no node n{node}")
        if not (payer != payee and 1 <= payer <= ACCOUNTS and 1 <= payee <= ACCOUNTS):
            raise MoveError(f"A payment needs two different accounts from 1 to {ACCOUNTS}")
        if not 1 <= amount <= AMOUNT_MAX:
            raise MoveError(f"The amount must be from 1 to {AMOUNT_MAX:,}")
        cluster.pay(node, payer, payee, amount)
        return
    raise MoveError(f"“{move[:60]}” is not a move")


def _available_moves(cluster: SteppedCluster, node: str) -> list[str]:
    return cluster.moves(int(node)) if node in map(str, cluster.nodes) else []


def _view(cluster: SteppedCluster, turns: list[Turn], end: End, reason: str) -> View:
    delivery_counts: dict[str, int] = {}
    for turn in turns:
        name = turn.move.removeprefix("deliver ").removesuffix(" crash")
        delivery_counts[name] = delivery_counts.get(name, 0) + 1
    messages = [
        MessageView(
            sent.name,
            sent.source,
            sent.target,
            type(sent.message).__name__,
            words.message(sent.message),
            delivery_counts.get(sent.name, 0),
        )
        for sent in cluster.sent
    ]
    show_sessions = isinstance(cluster, SearchedCluster)
    nodes = [
        node_view(
            node,
            cluster.replica(node),
            cluster.moves(node),
            initial_balance=BALANCE,
            show_sessions=show_sessions,
        )
        for node in cluster.nodes
    ]
    return with_hash(View(nodes, messages, turns, end, reason))

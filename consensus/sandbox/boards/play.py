"""Plays a visitor's moves on a stepped cluster, deterministically, and describes the resulting state.

These are the moves, as written in the URL of the site's stepping page. n1 means node 1.

  deliver 1-2 Accept [crash]   n1's Accept arrives at n2; with ``crash``, n2 crashes before it syncs its disk
  drop 1-2 Accept              n1's Accept leaves its link without arriving
  double 1-2 Accept            one more copy of it waits on the link
  stand 2                      n2 stands for election
  announce 1                   the leader n1 announces up to which slot the log is chosen
  wait 2                       ten seconds pass at n2 (only when stepping through two-phase commit)
  restart 3                    n3 crashes and starts again from its disk
  retry 1                      the client resends its last payment to n1
  pay 1 3-4 5                  a client asks n1 to move 5 from account 3 to account 4
"""

import re
from typing import Final

import msgspec

from consensus.sandbox.boards import board, words
from consensus.sandbox.boards.cluster import ACCOUNTS, BrokenError, MoveError, SteppedCluster
from consensus.sandbox.boards.rules import RULES, switched_off
from consensus.sandbox.boards.searched_cluster import SearchedCluster
from consensus.sandbox.boards.two_clusters import TwoClusters
from consensus.sandbox.boards.view import Board, End, Turn, View, with_board

MOVES_MAX: Final = 100
AMOUNT_MAX: Final = 1_000
_MESSAGE_NAME: Final = re.compile(r"\d-\d [A-Za-z]+( \d+)?")
"""Matches a message's name in a move, such as ``1-2 Accept`` or, for the second one, ``1-2 Accept 2``."""
_PAYMENT: Final = re.compile(r"(\d) (\d{1,4})-(\d{1,4}) (\d{1,4})")
"""The operands of a ``pay`` move: node, payer, payee and amount."""


def play(
    moves: list[str], rule: str = "", filmed: bool = False, commit: bool = False, searched: int = 0
) -> View:
    """Play ``moves`` from the start.

    Args:
        rule: name of the safety rule to switch off; "" for none.
        filmed: also record a trace.
        commit: use two clusters, to show two-phase commit. A two-phase commit ``rule`` implies this.
        searched: if nonzero, use the initial state and the checks of the exhaustive search, in which the
            leader has proposed this many slots.

    If the returned view has ``end == "broken"`` although every rule is on, the replica code has a bug.
    """
    with switched_off(rule):
        cluster = begin(rule, filmed, commit, searched)
        turns: list[Turn] = []
        end: End = ""
        reason = ""
        before: dict[int, board.Glance] = {}
        for move in moves[:MOVES_MAX]:
            before = _glances(cluster)
            cluster.effects = []
            sent_count_before = len(cluster.sent)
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
            new_message_names = [sent.name for sent in cluster.sent[sent_count_before:]]
            turns.append(Turn(move, cluster.effects, new_message_names))
            if end:
                break
        view = View(turns, end, reason)
        view = with_board(view, _board(view, cluster, before))
        if cluster.film is not None:
            if end == "broken":
                cluster.film.end(reason)
            view.trace = [msgspec.Raw(line) for line in cluster.film.lines]
        return view


def begin(rule: str, filmed: bool = False, commit: bool = False, searched: int = 0) -> SteppedCluster:
    """Create the cluster as it is before the first move. The arguments are those of :func:`play`."""
    if commit or (rule and RULES[rule].is_two_phase_commit):
        return TwoClusters(checked=not rule and not searched, filmed=filmed)
    if searched:
        return SearchedCluster(searched, filmed)
    return SteppedCluster(checked=not rule, filmed=filmed)


def play_with_rule_on(moves: list[str], rule: str) -> View:
    """Play ``moves`` with every rule on, and stop at the first move on which ``rule`` makes a difference."""
    is_two_phase_commit = RULES[rule].is_two_phase_commit
    view_rule_off, view_rule_on = play(moves, rule), play(moves, commit=is_two_phase_commit)
    turn_pairs = zip(view_rule_off.turns, view_rule_on.turns, strict=False)
    for move_count, (turn_rule_off, turn_rule_on) in enumerate(turn_pairs, start=1):
        is_last_move = move_count == len(view_rule_off.turns)
        if turn_rule_off != turn_rule_on or (is_last_move and view_rule_off.end != view_rule_on.end):
            view = play(moves[:move_count], commit=is_two_phase_commit)
            view.end, view.reason = "kept", ""  # "kept": keeping the rule changed this move's result
            return view
    return view_rule_on


def _make_move(cluster: SteppedCluster, move: str) -> None:
    verb, _, operands = move.partition(" ")
    if verb == "deliver":
        message_name, crash = operands.removesuffix(" crash"), operands.endswith(" crash")
        if _MESSAGE_NAME.fullmatch(message_name):
            cluster.deliver(message_name, crash)
            return
    elif verb in ("drop", "double") and _MESSAGE_NAME.fullmatch(operands):
        cluster.add_copies(operands, 1 if verb == "double" else -1)
        return
    elif any(move in cluster.moves(node) for node in cluster.nodes):
        getattr(cluster, verb)(int(operands))
        return
    elif verb == "pay" and (payment_match := _PAYMENT.fullmatch(operands)):
        node, payer, payee, amount = map(int, payment_match.groups())
        if node not in cluster.nodes:
            raise MoveError(f"There is no node n{node}")
        if payer == payee or not (1 <= payer <= ACCOUNTS and 1 <= payee <= ACCOUNTS):
            raise MoveError(f"A payment needs two different accounts from 1 to {ACCOUNTS}")
        if not 1 <= amount <= AMOUNT_MAX:
            raise MoveError(f"The amount must be from 1 to {AMOUNT_MAX:,}")
        cluster.pay(node, payer, payee, amount)
        return
    raise MoveError(f"“{move[:60]}” is not a move")


def _first_slot(cluster: SteppedCluster) -> int:
    """The first slot of interest to the visitor.

    That is slot 2 in a plain :class:`SteppedCluster`, whose slot 1 only opens the client's session.
    """
    return 2 if type(cluster) is SteppedCluster else 1


def _glances(cluster: SteppedCluster) -> dict[int, board.Glance]:
    return {
        node: board.glance(cluster.replica(node), _first_slot(cluster), cluster.nodes[node].checker)
        for node in cluster.nodes
    }


def _board(view: View, cluster: SteppedCluster, before: dict[int, board.Glance]) -> Board:
    """Draw the board with its money and its caption. ``before`` describes the nodes before the last move."""
    replicas = {node: cluster.replica(node) for node in cluster.nodes}
    waiting = [
        board.Waiting(sent.name + "'" * copy, *sent)
        for sent in sorted(cluster.sent, key=lambda sent: sent is cluster.overwriting)
        for copy in range(cluster.copies[sent.name])
    ]
    moves = {node: cluster.moves(node) for node in cluster.nodes}
    drawn = board.draw(view, cluster.topology, replicas, moves, waiting, _first_slot(cluster))
    board.draw_choices(drawn.scene, cluster.checkers)
    conflict = board.conflict_of(view, cluster.topology, replicas)
    if isinstance(cluster, TwoClusters):
        board.draw_money_in_two_clusters(drawn.scene, cluster, view.end == "broken")
    elif cluster.payments:
        board.draw_money_in_one_cluster(drawn.scene, cluster, conflict)
    for pill in drawn.scene["messages"]:
        if cluster.overwriting and pill["id"] == cluster.overwriting.name:
            pill["tone"] = "bad"
    if conflict:
        lost = board.lost_payment(cluster, conflict)
        drawn.caption = board.caption_of_conflict(conflict, cluster.overwriting, lost) or view.reason
    elif view.end:
        drawn.caption = view.reason
    elif view.turns:
        turn = view.turns[-1]
        node = board.actor_of(turn.move)
        assert node is not None
        name = turn.move.partition(" ")[2].removesuffix(" crash")
        message = cluster.named(name).message if name in cluster.copies else None
        sent_messages = [cluster.named(sent_name).message for sent_name in turn.sent]
        after = _glances(cluster)
        drawn.caption = board.caption_of_turn(turn, message, sent_messages, before[node], after[node])
        drawn.caption += board.caption_of_choice(before, after, node)
    return drawn

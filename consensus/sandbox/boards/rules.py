"""Safety rules of Paxos, two-phase commit and migration that a visitor can switch off, to see their use.

Switching a rule off replaces functions of ``consensus.core`` in the whole process. So the site plays the
visitor's moves in a separate process (:mod:`consensus.sandbox.boards.process`). Tests switch off the
same rules in simulated runs.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final, NamedTuple

from consensus.sandbox.boards import unsafe
from consensus.sandbox.boards.unsafe import Patch
from consensus.sandbox.boards.unwritten_votes import yes_only_in_memory


class Rule(NamedTuple):
    """A safety rule, with its texts for the page.

    Attributes:
        without: describes how the bank behaves without the rule.
        fewest_moves: the smallest number of moves in which a visitor can reach ``goal``.
        switch_off: removes the rule by patching the code.
        goal: the damage that the visitor is asked to cause while the rule is off.
    """

    title: str
    source: str
    without: str
    fewest_moves: int
    switch_off: Callable[[Patch], None]
    goal: str = "Make two nodes treat different values as chosen in one slot, or overwrite such a value."
    is_two_phase_commit: bool = False
    is_about_reads: bool = False


class _UndoablePatch(ExitStack):
    """Replaces attributes, like pytest's ``monkeypatch``, until it is left. Implements :class:`Patch`."""

    def setattr(self, target: Any, name: str, value: Any) -> None:
        self.callback(setattr, target, name, getattr(target, name))
        setattr(target, name, value)


@contextmanager
def switched_off(rule: str) -> Iterator[None]:
    """Switch off the named rule during the block; an empty name leaves every rule on."""
    with _UndoablePatch() as patch:
        if rule:
            RULES[rule].switch_off(patch)
        yield


PAXOS_PAPER: Final = "Lamport, Paxos Made Simple"
COMMIT_PAPER: Final = "Gray and Lamport, Consensus on Transaction Commit, 3"
MOVES_LAB: Final = "MIT 6.824, the lab on a sharded key/value service"
HALF_COMMIT_GOAL: Final = "Make only one of the two clusters commit the payment."
RULES: Final[dict[str, Rule]] = {
    "majority-accepts": Rule(
        title="Chosen means: accepted by a majority",
        source=f"{PAXOS_PAPER}, 2.2",
        without="A node treats each value that it accepts as chosen.",
        fewest_moves=3,
        switch_off=unsafe.accepted_is_chosen,
    ),
    "promise": Rule(
        title="A promise binds",
        source=f"{PAXOS_PAPER}, 2.2, P1a",
        without="A node accepts proposals from any leader, regardless of its promise.",
        fewest_moves=6,
        switch_off=unsafe.accepts_below_the_promise,
    ),
    "earlier-values": Rule(
        title="A new leader keeps what may be chosen",
        source=f"{PAXOS_PAPER}, 2.2, P2c",
        without="A new leader ignores the accepted values that its majority reports.",
        fewest_moves=6,
        switch_off=unsafe.values_of_the_quorum_ignored,
    ),
    "promise-on-disk": Rule(
        title="A promise is written before it is sent",
        source=f"{PAXOS_PAPER}, 2.5",
        without="A node sends its Promise first. If it crashes before the write, it forgets it.",
        fewest_moves=6,
        switch_off=unsafe.promise_only_in_memory,
    ),
    "accepted-on-disk": Rule(
        title="An acceptance is written before it is sent",
        source=f"{PAXOS_PAPER}, 2.5",
        without="A node sends Accepted first. If it crashes before the write, it forgets the value.",
        fewest_moves=6,
        switch_off=unsafe.accepted_only_in_memory,
    ),
    "same-ballot": Rule(
        title="Only the chosen value becomes final",
        source=f"{PAXOS_PAPER}, 2.3",
        without=(
            "When a slot is announced as chosen, a node treats whatever value it accepted there as chosen."
        ),
        fewest_moves=7,
        switch_off=unsafe.commit_by_slot_alone,
    ),
    "highest-ballot": Rule(
        title="The highest ballot counts",
        source=f"{PAXOS_PAPER}, 2.2, P2c",
        without=(
            "If a slot has several accepted values, a new leader re-proposes the one with the lowest ballot."
        ),
        fewest_moves=9,
        switch_off=unsafe.lowest_ballot_wins,
    ),
    "once": Rule(
        title="A payment runs once",
        source="Ongaro and Ousterhout, In Search of an Understandable Consensus Algorithm, 8",
        without="The bank forgets outcomes: a client that asks again pays again.",
        fewest_moves=5,
        switch_off=unsafe.retries_run_again,
        goal="Make an account pay twice.",
    ),
    "read-confirmed": Rule(
        title="A leader asks before it answers a read",
        source="Ongaro and Ousterhout, In Search of an Understandable Consensus Algorithm, 8",
        without="A node that believes that it leads answers a read from its own copy.",
        fewest_moves=9,
        switch_off=unsafe.reads_without_a_round,
        goal="Make a leader answer with a balance that the client knows to be out of date.",
        is_about_reads=True,
    ),
    "vote-on-disk": Rule(
        title="A yes is written before it is sent",
        source=COMMIT_PAPER,
        without="A cluster’s leader keeps its yes only in memory, and logs nothing until the decision comes.",
        fewest_moves=2,
        switch_off=yes_only_in_memory,
        goal=HALF_COMMIT_GOAL,
        is_two_phase_commit=True,
    ),
    "decision-is-awaited": Rule(
        title="A yes vote waits for the decision",
        source=COMMIT_PAPER,
        without="A cluster that has waited a long time aborts without the decision.",
        fewest_moves=3,
        switch_off=unsafe.participant_ends_it_by_the_clock,
        goal=HALF_COMMIT_GOAL,
        is_two_phase_commit=True,
    ),
    "decision-on-disk": Rule(
        title="A decision is written first",
        source=COMMIT_PAPER,
        without="The coordinator sends its decision before it is in the log.",
        fewest_moves=4,
        switch_off=unsafe.decision_leaves_before_it_is_chosen,
        goal=HALF_COMMIT_GOAL,
        is_two_phase_commit=True,
    ),
    "frozen": Rule(
        title="Accounts are frozen while they are copied",
        source=MOVES_LAB,
        without="A source goes on running transfers on the accounts that it is copying.",
        fewest_moves=3,
        switch_off=unsafe.transfers_ignore_the_freeze,
        goal="Make an account change its owner with a wrong balance.",
    ),
    "flip-is-awaited": Rule(
        title="The destination waits for the flip",
        source=MOVES_LAB,
        without="A destination serves an account as soon as it has logged the copy.",
        fewest_moves=2,
        switch_off=unsafe.copy_is_activated_at_once,
        goal="Make both clusters take transfers for one account, or make a linearizable read stale.",
    ),
    "outcomes-move": Rule(
        title="Outcomes move with their payer",
        source=MOVES_LAB,
        without="An account moves without the stored outcomes of its transfers.",
        fewest_moves=7,
        switch_off=unsafe.outcomes_stay_behind,
        goal="Make one transfer run twice.",
    ),
}
MOVE_RULES: Final = ("frozen", "flip-is-awaited", "outcomes-move")
"""The names of the safety rules that concern migration."""
BOARD_RULES: Final = {
    name: rule for name, rule in RULES.items() if not rule.is_about_reads and name not in MOVE_RULES
}
"""The rules that can be switched off on a board too.

Unlike the sandbox, a board has no reads or migrations.
"""

_N2_WINS: Final = "stand 2,deliver 2-3 Prepare,deliver 3-2 Promise"
SOLUTIONS: Final = {
    rule: moves.split(",")
    for rule, moves in {
        "majority-accepts": _N2_WINS,
        "promise": f"{_N2_WINS},deliver 1-3 Accept,deliver 3-1 Accepted,deliver 2-1 Accept",
        "earlier-values": f"deliver 1-2 Accept,deliver 2-1 Accepted,{_N2_WINS},deliver 2-1 Accept",
        "promise-on-disk": (
            "stand 2,deliver 2-3 Prepare crash,deliver 3-2 Promise,deliver 1-3 Accept,"
            "deliver 3-1 Accepted,deliver 2-1 Accept"
        ),
        "accepted-on-disk": f"deliver 1-2 Accept crash,deliver 2-1 Accepted,{_N2_WINS},deliver 2-1 Accept",
        "same-ballot": f"{_N2_WINS},deliver 2-3 Accept,deliver 3-2 Accepted,announce 2,deliver 2-1 Commit",
        "highest-ballot": (
            f"{_N2_WINS},deliver 2-3 Accept,deliver 3-2 Accepted,stand 3,"
            "deliver 3-1 Prepare,deliver 1-3 Promise,deliver 3-2 Accept"
        ),
        "once": (
            "deliver 1-2 Accept,deliver 2-1 Accepted,retry 1,deliver 1-2 Accept 2,deliver 2-1 Accepted 2"
        ),
        "read-confirmed": (
            f"{_N2_WINS},deliver 2-3 Accept,deliver 3-2 Accepted,retry 2,"
            "deliver 2-3 Accept 2,deliver 3-2 Accepted 2,read 1 1"
        ),
        "vote-on-disk": "deliver 1-2 TxPrepare crash,deliver 2-1 TxVote",
        "decision-is-awaited": "deliver 1-2 TxPrepare,deliver 2-1 TxVote,wait 2",
        "decision-on-disk": "deliver 1-2 TxPrepare,deliver 2-1 TxVote crash,deliver 1-2 TxDecision,wait 1",
        "frozen": "pay 1 1-2 5,1,1",
        "flip-is-awaited": "1,drop 2-1 MoveReply 2,wait 1",
        "outcomes-move": "1,1,move 1 2,1,1,1,retry 2",
    }.items()
}


class Hint(NamedTuple):
    """Advice to the visitor: undo all but the first ``kept`` moves, and then make ``move``."""

    kept: int
    move: str


def hint_towards(solution: list[str], moves: list[str], wins: Callable[[list[str]], bool]) -> Hint:
    """Advise the visitor, who has made ``moves``, what to do next in order to solve a puzzle.

    If the moves of ``solution`` that are still missing would win from here, the hint is the first of them.
    Otherwise it tells the visitor to go back to where ``moves`` began to differ from the solution.
    """
    missing = list(solution)
    for move in moves:
        if move in missing:
            missing.remove(move)
    dropped = {move.replace("drop", "deliver") for move in moves if move.startswith("drop ")}
    is_on_board = not any(move.removesuffix(" crash") in dropped for move in missing)
    if missing and is_on_board and wins([*moves, *missing]):
        return Hint(len(moves), missing[0])
    kept = 0
    while kept < min(len(moves), len(solution) - 1) and moves[kept] == solution[kept]:
        kept += 1
    return Hint(kept, solution[kept])

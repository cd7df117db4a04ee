"""Searches the states of a scope depth first, and skips a state whose futures an earlier one includes.

Many paths lead to the same current leaders, and differ only in the deposed leaders that they leave behind. A
deposed leader matters only through its *rules*: the pairs of a message and the answer that it would send. The
rules can be listed only for messages that are known. So the search runs in rounds, each with the messages
that the earlier rounds have found, until a round finds no new message.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from consensus.simulation.abstract_log.checks import check_bank, check_openings, check_replies
from consensus.simulation.abstract_log.leader import Applied, LeaderState
from consensus.simulation.abstract_log.scopes import Scope
from consensus.simulation.abstract_log.story import tell
from consensus.simulation.abstract_log.world import OUTSIDE, State, Step, World, remember, union
from consensus.simulation.breadth_first import PROGRESS_EVERY, Found, bits
from consensus.simulation.small_world import ViolationError


class Reach(NamedTuple):
    """Everything that determines a state's possible futures, apart from its current leaders.

    That is the sent messages, the answers that deposed leaders would give (``rules``), and the numbers of
    elections and timeouts that are left. More of any of these only adds futures. So the search skips a state
    if it has seen one with the same leaders and at least as much of each.
    """

    network: int
    rules: int
    elections: int
    timeouts: int

    def covers(self, other: Reach) -> bool:
        return (
            self.network | other.network == self.network
            and self.rules | other.rules == self.rules
            and self.elections >= other.elections
            and self.timeouts >= other.timeouts
        )


class _Round:
    """One round of the search. It considers only the messages in the bit mask ``known``, from earlier rounds.

    A *rule* is a pair of such a message and a deposed leader's answer to it. The round numbers the rules, so
    that a set of them can be a bit mask.
    """

    def __init__(self, world: World, known: int) -> None:
        self._world, self._known = world, known
        self._numbers: dict[tuple[int, int], int] = {}
        self._by_answer: dict[int, int] = {}
        remember(self, self._of_deposed, self._of_past, self._spent)

    def reach(self, state: State) -> Reach:
        """Compute the :class:`Reach` of ``state``, by which the search compares it with other states.

        A *rule* says how a deposed leader would answer a message. Once that answer is in the network, it no
        longer matters whether a state has the rule. Every such rule is therefore counted as present, so that
        more states compare as equal.
        """
        rules = union(map(self._of_past, state.pasts)) | self._spent(state.network)
        return Reach(state.network, rules, state.elections, state.timeouts)

    def _spent(self, network: int) -> int:
        return union(self._by_answer.get(letter, 0) for letter in bits(network))

    def _of_past(self, past: int) -> int:
        return union(map(self._of_deposed, bits(past)))

    def _of_deposed(self, deposed: int) -> int:
        world, rules = self._world, 0
        for letter in bits(self._known & world.addressed_to[world.deposed[deposed].cluster]):
            for answer in bits(world.answer(deposed, letter)):
                rule = 1 << self._numbers.setdefault((letter, answer), len(self._numbers))
                self._by_answer[answer] = self._by_answer.get(answer, 0) | rule
                rules |= rule
        return rules


class LogSearch:
    """Searches all states of one scope for a violated invariant.

    ``on_progress`` is called with the result so far, every :data:`PROGRESS_EVERY` states. The search runs in
    several rounds, and ``found.states`` counts a state once for each round that visits it.
    """

    def __init__(self, scope: Scope, on_progress: Callable[[Found], None] = lambda found: None) -> None:
        self.found = Found(scope.name)
        self.world = World(scope)
        self._on_progress = on_progress
        self._transfers = scope.transfers
        self._has_got_through = False
        """Whether in some state every transfer has committed and every move has arrived."""
        self._sent = 0
        """The bit mask of all messages that were sent in any state visited so far."""
        remember(self, self._verdict)

    def run(self) -> Found:
        known, path = -1, None
        while path is None and known != self._sent:
            known = self._sent
            path = self._visit(_Round(self.world, known))
        if path is not None:
            path = self._shortened(path)
            self.found.violation = self._replay(path)[1]
            self.found.way = tell(self.world, path)
        elif not self._has_got_through:  # a bank that does nothing passes every other check
            self.found.violation = "in no state have all transfers committed and all moves arrived"
        return self._summary()

    def _visit(self, round: _Round) -> list[Step] | None:
        """Run one round of the depth-first search. Returns the path to a violation, or None."""
        world, found = self.world, self.found
        first = world.first_state()
        if self._violation_in(first):
            return []
        self._sent |= first.network
        reach = round.reach(first)
        seen: dict[tuple[LeaderState, ...], list[Reach]] = {first.leaders: [reach]}
        stack: list[tuple[State, Reach, tuple[Step, ...]]] = [(first, reach, ())]
        while stack:
            state, reach, path = stack.pop()
            if reach not in seen[state.leaders]:  # a later state covers it
                continue
            found.states += 1
            if found.states % PROGRESS_EVERY == 0:
                self._on_progress(self._summary())
            for step in reversed(world.steps(state)):
                found.transitions += 1
                then = world.after(state, step)
                reach, rivals = round.reach(then), seen.setdefault(then.leaders, [])
                if any(rival.covers(reach) for rival in rivals):
                    continue
                if self._violation_in(then):
                    return [*path, step]
                rivals[:] = [reach, *[rival for rival in rivals if not reach.covers(rival)]]
                self._sent |= then.network
                stack.append((then, reach, (*path, step)))
        return None

    def _violation_in(self, state: State) -> str:
        replies = state.network & self.world.addressed_to[OUTSIDE]
        return self._verdict(tuple([leader.applied for leader in state.leaders]), replies)

    def _verdict(self, applied: tuple[Applied, ...], replies: int) -> str:
        contents = [self.world.letters[letter].content for letter in bits(replies)]
        try:
            committed = check_bank(self._transfers, applied)
            check_replies(self._transfers, committed, contents)
            check_openings(self.world.scope, applied, contents)
        except ViolationError as error:
            return str(error)
        scope, batches = self.world.scope, sum(each.machine.state.epoch for each in applied) // 2
        batches += len({id for each in applied for id in each.machine.state.retired})
        wanted = len(self._transfers) + len(scope.moves) + len(scope.retirements)
        opened = max(each.machine.state.accounts_total for each in applied) - self.world.topology.accounts
        self._has_got_through |= (
            len(committed) + batches + scope.failing == wanted and opened == scope.openings
        )
        return ""

    def _shortened(self, path: list[Step]) -> list[Step]:
        """Leave out steps for as long as the same violation remains."""
        violation = self._replay(path)[1]
        for start in range(len(path)):
            for end in range(start + 1, len(path)):
                shorter, remaining = self._replay(path[:start] + path[end:])
                if remaining == violation:
                    return self._shortened(shorter)
        return path

    def _replay(self, steps: Iterable[Step]) -> tuple[list[Step], str]:
        """Take those of ``steps`` that are possible, up to a violation. Returns them, and the violation."""
        state, taken = self.world.first_state(), []
        for step in steps:
            if step in self.world.steps(state) and not self._violation_in(state):
                state = self.world.after(state, step)
                taken.append(step)
        return taken, self._violation_in(state)

    def _summary(self) -> Found:
        self.found.node_states = sum(replica.state_count for replica in self.world.replicas.values())
        self.found.messages = self._sent.bit_count()
        return self.found

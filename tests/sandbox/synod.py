"""Single-decree Paxos after Lamport's "Paxos Made Simple", and answers to `majority-is-not-chosen`.

It imports nothing of the bank. Where the paper leaves a choice, it follows docs/howto/one-value.md.
"""

import random
from collections import Counter

NODES = (1, 2, 3, 4, 5)
MAJORITY = 3
NO_BALLOT = (0, 0)
PLANS = (
    "prepare a X d.e,prepare b Y d.e,prepare c Z a.d,accept c d,prepare e Y a.b,accept e a.b",
    "prepare a X b.c,accept a b,prepare d Y c.e,prepare e X a.c,prepare c Z a.d,accept c b.e",
    "prepare a X b.c,accept a b,prepare c Y d.e,prepare d Z a.e,accept d e,prepare a Y b.c,accept a d.e",
)


class Synod:
    def __init__(self) -> None:
        self.promised = dict.fromkeys(NODES, NO_BALLOT)
        self.highest_round = dict.fromkeys(NODES, 0)
        self.accepted = dict.fromkeys(NODES, (NO_BALLOT, ""))
        self.votes = set()
        self.unsent = {(sender, receiver): [] for sender in NODES for receiver in NODES}

    @property
    def chosen(self) -> set[str]:
        """A value is chosen when a single proposal with that value has been accepted by a majority."""
        counts = Counter(proposal for _, proposal in self.votes)
        return {value for (_, value), count in counts.items() if count >= MAJORITY}

    def _admits(self, node, ballot) -> bool:
        self.promised[node] = max(self.promised[node], ballot)
        for each in (node, ballot[1]):  # a refusal names the higher ballot
            self.highest_round[each] = max(self.highest_round[each], self.promised[node][0])
        return self.promised[node] == ballot

    def _offer(self, node, proposal) -> None:
        if self._admits(node, proposal[0]):
            self.accepted[node] = proposal
            self.votes.add((node, proposal))

    def prepare(self, proposer, wish, reached) -> None:
        ballot = (self.highest_round[proposer] + 1, proposer)
        answers = [self._admits(node, ballot) and self.accepted[node] for node in (proposer, *reached)]
        reports = answers[:MAJORITY]
        if len(reports) == MAJORITY and all(reports):
            proposal = (ballot, max(reports)[1] or wish)
            self._offer(proposer, proposal)
            for node in NODES:
                self.unsent[proposer, node].append(proposal)

    def accept(self, proposer, reached) -> None:
        for node in reached:
            if self.unsent[proposer, node]:
                self._offer(node, self.unsent[proposer, node].pop())


def conditions_reached(moves: list[str]) -> int:
    """1 once three nodes hold X, and 2 if Y is chosen after that."""
    synod, reached = Synod(), 0
    for move in moves:
        verb, node, *value, others = move.split()
        getattr(synod, verb)(int(node), *value, [int(other) for other in others.split(".")])
        if not reached and [value for _, value in synod.accepted.values()].count("X") >= MAJORITY:
            reached = 1
        if reached and "Y" in synod.chosen:
            reached = 2
    return reached


def _random_move(rng: random.Random, like: str = "") -> str:
    verb, node = like.split()[:2] or (rng.choice(("prepare", "accept")), rng.choice("12345"))
    others = ".".join(rng.sample("12345".replace(node, ""), rng.choice((1, 2, 2, 3))))
    return f"prepare {node} {rng.choice('XYZ')} {others}" if verb == "prepare" else f"accept {node} {others}"


def _with_one_change(moves: list[str], rng: random.Random) -> list[str]:
    at = rng.randrange(len(moves))
    instead = rng.choice(([], [_random_move(rng, moves[at])], [_random_move(rng), moves[at]]))
    return [*moves[:at], *instead, *moves[at + 1 :]]


def _right_answer(rng: random.Random) -> list[str]:
    while True:
        nodes = str.maketrans("abcde", "".join(rng.sample("12345", 5)))
        parts = (move.split(" ", 1) for move in rng.choice(PLANS).split(","))
        moves = [f"{verb} {rest.translate(nodes)}" for verb, rest in parts]
        for _ in range(rng.randrange(4)):
            moves = _with_one_change(moves, rng)
        if conditions_reached(moves) == 2:
            return moves


def answers(count: int) -> dict[str, str]:
    """Different answers, each with its kind. A near miss is wrong, and one move away from a right answer."""
    rng, found = random.Random(1), {}
    while len(found) < count:
        kind = ("right", "near miss", "right", "near miss", "random")[len(found) % 5]
        moves = [_random_move(rng) for _ in range(10)] if kind == "random" else _right_answer(rng)
        while kind == "near miss" and conditions_reached(moves) == 2:
            moves = _with_one_change(moves, rng)
        found.setdefault(",".join(moves), kind)
    return found

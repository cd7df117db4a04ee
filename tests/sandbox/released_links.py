"""Records what each beat of some sandbox links is, apart from its words and marks.

A teacher's captions hang on beat numbers, so a link must keep its beats in every later release. To record a
release, run ``python -m tests.sandbox.released_links OLD... > NEW`` in a checkout of it. It writes the
links of the stories, the exercises and some random runs, unless an earlier record has them.
"""

import sys
from itertools import islice
from pathlib import Path
from random import Random
from zlib import crc32

from consensus.sandbox.boards.rules import switched_off
from consensus.sandbox.exercises.files import built_in, puzzles
from consensus.sandbox.fm import practice
from consensus.sandbox.one_value.play import SIZES, steps
from consensus.sandbox.one_value.rules import RULES
from consensus.sandbox.play import Request, Run
from consensus.sandbox.shape import RefusedError
from consensus.sandbox.sharding import play as sharding
from consensus.sandbox.sharding.small_map import TRAFFIC
from consensus.sandbox.stories import one_value_stories, sharding_stories, stories
from consensus.sandbox.variants import VARIANTS
from tests.sandbox.one_value.runs import random_move
from tests.sandbox.sandbox_moves import (
    random_disk_moves,
    random_migration,
    random_puzzle,
    random_recovery,
    random_request,
)


def state_of(bank):
    """The time, what each replica holds, the messages on their way, and who has an answer."""
    held = []
    for node in bank.nodes.values():
        if (replica := node.replica) is not None:
            log = replica.acceptor.log
            entries = [(slot, log.get(slot)) for slot in range(1, log.last + 1)]
            cells = [(slot, *entry.ballot, entry.chosen) for slot, entry in entries if entry]
            held.append((node.id, *replica.acceptor.promised, replica.leads, replica.applied, cells))
    trips = [trip.name for trip in bank.network.trips]
    return bank.now_us - bank.start_us, held, trips, [request.is_open for request in bank.client.requests]


def one_value_state_of(world):
    held = [
        (
            node,
            *member.acceptor.promised,
            member.vote and (*member.vote.ballot, member.vote.value),
            member.knows,
        )
        for node, member in world.members.items()
    ]
    flights = [(each.sender, each.receiver, each.kind, *each.ballot) for each in world.flights]
    return held, sorted(world.down), flights, world.chosen


def digest(state):
    return f"{crc32(repr(state).encode()) % 4096:03x}"


def beats_of(bank, switches, moves, count=None):
    """Three hexadecimal digits for each beat. In One value, ``bank`` is a size such as 5 or 3p2.

    In a student's pass of FM, it is the graph's nets, sides and limit, with spaces between them.
    On a small map, it is the first traffic.
    """
    if bank in TRAFFIC:
        made = islice(sharding.steps(bank, moves.split(",")), count)
        return [digest((state.owners, state.copy, state.transfers)) for _, state in made]
    if " " in bank:
        made = practice.steps(*bank.split(" "), moves.split(","), is_blind=False)
        return [digest((each.state.sides, each.state.cut, each.end)) for each in islice(made, count)]
    rule = ",".join(name for name in switches.split(",") if name not in VARIANTS)
    variant = ",".join(name for name in switches.split(",") if name in VARIANTS)
    if bank.replace("p", "").isdigit():
        played = steps(bank, moves.split(","), rule, ahead=300)
        return [digest(one_value_state_of(step.world)) for step in islice(played, count)]
    with switched_off(rule):
        run = Run(Request(bank, tuple(moves.split(",")), rule, variant=variant))
        return [digest(state_of(run.bank)) for _ in islice(run.beats(), count)]


def random_one_value_link(seed, proposers=""):
    rng = Random(seed)
    size, rule, moves = rng.choice(SIZES) + proposers, rng.choice(list(RULES)) if seed % 2 else "", []
    for _ in range(14):
        *_, last = steps(size, moves, rule)
        moves.append(random_move(rng, last.world))
    return size, rule, ",".join(moves)


def random_puzzle_link(rule, seed):
    with switched_off(rule):
        return link_of(random_puzzle(rule, seed))


def link_of(request):
    return request.bank, request.rule or request.variant, ",".join(request.moves)


def read(path):
    """Each line has a bank, the rules that are off and the variants that are on, moves and beats."""
    return [tuple(line.split("\t")) for line in Path(path).read_text(encoding="utf-8").splitlines()]


if __name__ == "__main__":
    links = [(story.bank, story.rule or story.variant, ",".join(story.moves)) for story in stories()]
    links += [(story.one, story.rule, ",".join(story.moves)) for story in one_value_stories()]
    links += [
        (story.map, "", ",".join(story.moves)) for story in sharding_stories() if "learn" not in story.moves
    ]
    for each in built_in().values():
        bank = f"{each.nets} {each.sides} {each.limit}" if each.nets else each.one or each.map or each.bank
        answers = [each.solution, *each.must_pass, *each.must_fail] if each.nets else [each.solution]
        switches = each.rule or each.variant
        links += [(bank, switches, ",".join([*each.start, *answer])) for answer in answers]
    links += [link_of(random_migration(seed)) for seed in range(32)]
    links += [link_of(random_request(seed)) for seed in range(800, 850)]
    links += [link_of(random_request(seed)) for seed in range(850, 950, 5)]  # these have rival leaders
    links += [link_of(random_recovery(seed, "")) for seed in range(40)]
    links += [random_puzzle_link(each.rule, seed) for each in puzzles() for seed in range(4)]
    links += map(random_one_value_link, range(60))
    links += [random_one_value_link(seed, f"p{seed % 3 + 1}") for seed in range(60, 90)]
    variants = (*VARIANTS, ",".join(VARIANTS))
    links += [link_of(random_recovery(seed, variant)) for variant in variants for seed in range(12)]
    links += [link_of(random_disk_moves(seed)) for seed in range(40)]
    recorded = {line[:3] for path in sys.argv[1:] for line in read(path)}
    for link in dict.fromkeys(links):
        if link not in recorded:
            try:
                sys.stdout.write("\t".join([*link, " ".join(beats_of(*link))]) + "\n")
            except RefusedError as refusal:  # such as a run whose client tries for ever
                sys.stderr.write(f"left out {link}: {refusal}\n")

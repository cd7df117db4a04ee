"""Records what each beat of some sandbox links is, apart from its words and marks.

A teacher's captions hang on beat numbers, so a link must keep its beats in every later release. To record a
release, run ``python -m tests.simulation.released_links OLD > NEW`` in a checkout of it. ``OLD`` is the
record of the release before, whose links are played again. Those of the stories and puzzles are added.
"""

from __future__ import annotations

import sys
from pathlib import Path
from zlib import crc32

from consensus.simulation.sandbox.exercises.files import puzzles
from consensus.simulation.sandbox.play import Request, Run
from consensus.simulation.sandbox.stories import stories
from consensus.simulation.stepping.rules import SOLUTIONS, switched_off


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


def beats_of(bank, rule, moves):
    """Three hexadecimal digits for each beat."""
    with switched_off(rule):
        run = Run(Request(bank, tuple(moves.split(",")), rule))
        return [f"{crc32(repr(state_of(run.bank)).encode()) % 4096:03x}" for _ in run.beats()]


def read(path):
    """Each line has a bank, the rule that is off, moves and beats."""
    return [tuple(line.split("\t")) for line in Path(path).read_text(encoding="utf-8").splitlines()]


if __name__ == "__main__":
    links = [(story.bank, "", ",".join(story.moves)) for story in stories()]
    links += [(each.bank, each.name, ",".join([*each.start, *SOLUTIONS[each.name]])) for each in puzzles()]
    for link in dict.fromkeys([*links, *(line[:3] for line in read(sys.argv[1]))]):
        sys.stdout.write("\t".join([*link, " ".join(beats_of(*link))]) + "\n")

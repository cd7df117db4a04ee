"""Random moves for a sandbox, each of which is possible when its turn comes."""

import random

from consensus.sandbox.boards.rules import MOVE_RULES
from consensus.sandbox.exercises.files import built_in
from consensus.sandbox.play import Request, Run, play

BANKS = (
    "1x1",
    "1x2",
    "1x3",
    "1x3",
    "1x5",
    "2x1",
    "2x3",
    "2x3",
    "2x3",
    "3x1",
    "3x3",
    "1:2.1.3:21-100.5-7_3:9.8:70-9",
)
MOVES = 14
AHEAD = 100
"""A client tries for ever if its account is stuck between two clusters, and each try is a beat."""
RIVALS = (
    "isolate 1,pay 1 1-2 5,stand 2,2,isolate 2,restart 2,connect 1,connect 2,stand 3",
    "isolate 1,pay 1 1-2 5,stand 2,2,isolate 2,connect 1,stand 3",
    "pay 1 1-2 5,drop 1-2 Accept,drop 1-3 Accept,pay 1 3-4 3,1,kill 1,stand 2",
)
"""Openings that leave different values in one slot, or a gap. Random moves alone seldom do."""


def random_move(bank, rng):
    nodes, names = list(bank.nodes), list(bank.shape.names.values())
    node, other = rng.choice(nodes), rng.choice(nodes)
    few = names[:: max(1, len(names) // 4)]  # so that requests meet
    payer, payee, third = rng.sample(few, 3)
    joint = rng.choice([f"{payer}-{payee}.{third}", f"{payer}.{third}-{payee}"])
    leader = bank.topology.initial_owner(bank.shape.account_named(payer)).first_leader
    trip = rng.choice(bank.network.trips).name if bank.network.trips else "1-2 Accept"
    weights = {
        f"pay {rng.choice([leader, leader, node])} {payer}-{payee} {rng.choice([1, 5, 12])}": 6,
        f"{rng.choice(['read', 'peek'])} {node} {payer}": 1,
        f"pay {leader} {joint} {rng.choice([1, 4, 6])}": 1,
        f"retry {node}": 1,
        f"move {payer} {rng.choice(bank.topology.clusters).id}": 2,
        f"{rng.choice(['kill', 'restart', 'restart', 'stand', 'stand', 'announce'])} {node}": 5,
        f"{rng.choice(['isolate', 'connect', 'stall', 'unstall', 'wipe'])} {node}": 2,
        f"{rng.choice(['cut', 'slow', 'mend'])} {node}-{other}": 1,
        f"{rng.choice(['deliver', 'hold', 'drop', 'double'])} {trip}": 3,
        f"deliver {trip} crash": 1,
        "heal": 1,
        str(rng.choice([1, 1, 2, 3, 6])): 12,
    }
    return rng.choices(list(weights), list(weights.values()))[0]


def random_moves(bank, rng, opening=(), variant="", draw=None, rule=""):
    made = [*opening]

    def choose():
        yield from opening
        while len(made) < len(opening) + MOVES:
            move = (draw or random_move)(run.bank, rng)
            if move.isdigit() or is_possible(move):
                made.append(move)
                yield move

    def is_possible(move):
        verb, _, operands = move.partition(" ")
        if verb in ("deliver", "hold", "drop", "double"):
            return bool(run.bank.network.trips)
        if verb in ("cut", "slow", "mend"):
            return len(set(operands.split("-"))) == 2
        if verb == "retry":
            return any(request.item for request in run.bank.client.requests)
        if verb == "move":
            return rule in ("", *MOVE_RULES) and can_move(run.bank, *map(int, operands.split()))
        if verb not in ("kill", "stall", "stand", "announce"):
            return True
        replica = run.bank.nodes[int(operands)].replica
        if replica is None or verb in ("kill", "stall"):
            return replica is not None
        if verb == "stand":
            return replica.leader is None and not replica.acceptor.learner
        return replica.leader is not None and bool(replica.leader.commit_due_us)

    run = Run(Request(bank, choose(), rule, first=1_000, last=1_000, ahead=0, variant=variant))
    for _ in run.beats():
        pass
    return tuple(made)


def random_request(seed):
    rng = random.Random(seed)
    if seed % 5 == 0:
        bank, opening = rng.choice(["1x3", "1x5"]), rng.choice(RIVALS).split(",")
        return Request(bank, random_moves(bank, rng, opening), ahead=AHEAD)
    return Request(bank := rng.choice(BANKS), random_moves(bank, rng), ahead=AHEAD)


def random_recovery(seed, variant):
    """A commit with several participants loses a link or its coordinator, and then meets random moves."""
    rng = random.Random(seed)
    bank = rng.choice(
        ["3x1", "3x1", "4x1", "1:1.4.5:1-10.2-10_2:2:6-10.7-3_3:3:11-10", "1:1:1-10_2:2.4.5:6-3_3:3.6:11-10"]
    )
    joint = rng.choice(["1-6.11 2", "1.6-11 4", "1-6.11.16 2" if bank == "4x1" else "1-6.11 6"])
    step = rng.choice(["0", "until 2 vote", "until 3 vote", "until 1 commit chosen", "until 2 commit chosen"])
    faults = rng.choice([["kill 1"], ["restart 1"], ["cut 1-3"], ["cut 1-3", "kill 1"]])
    opening = [f"pay 1 {joint}", step, *faults, str(rng.randrange(7))]
    return Request(bank, random_moves(bank, rng, opening, variant), ahead=AHEAD, variant=variant)


def move_around_a_migration(bank, rng):
    """Mostly what meets a move of the accounts 1 and 6."""
    cluster, (payer, payee) = rng.choice(bank.topology.clusters), rng.sample([1, 2, 6], 2)
    node = rng.choice([cluster.first_leader, *cluster.members])
    weights = {
        f"move {rng.choice([1, 6])} {cluster.id}": 4,
        f"pay {node} {payer}-{payee} {rng.choice([1, 4])}": 2,
        f"retry {node}": 3,
        f"restart {node}": 2,
        f"cut 1-{bank.topology.clusters[1].first_leader}": 0.5,
        str(rng.choice([1, 1, 2, 4, 9])): 6,
        random_move(bank, rng): 5,
    }
    return rng.choices(list(weights), list(weights.values()))[0]


def random_migration(seed):
    """A payer moves. In the end all faults are healed, so that most runs are also checked at rest."""
    rng = random.Random(seed)
    bank = rng.choice(["2x1", "2x1", "3x1", "2x3"])
    paying = [rng.choice(["pay 1 1-2 4", "pay 1 1-6 4"]), rng.choice(["1", "30"])]
    moving = ["move 1 2", str(rng.randrange(12 if bank == "2x3" else 4))]
    opening = rng.choice([paying + moving, moving + paying[:1]])
    moves = random_moves(bank, rng, opening, draw=move_around_a_migration)
    return Request(bank, (*moves, "heal"), ahead=AHEAD)


def move_around_a_disk(bank, rng):
    node, account = rng.choice(list(bank.nodes)), rng.choice([1, 6])
    weights = {
        f"checkpoint {node}": 3,
        f"kill {node} written": 3,
        f"unlock {node} {account}": 2,
        f"{rng.choice(['stall', 'stall', 'restart', 'restart', 'kill', 'wait'])} {node}": 4,
        random_move(bank, rng): 12,
    }
    return rng.choices(list(weights), list(weights.values()))[0]


def random_disk_moves(seed, rule=""):
    """On one or two single nodes. A move that is refused is left out, and the rule must be switched off."""
    rng = random.Random(seed)
    bank, moves = "2x1" if rule or seed % 4 else "1x1", ["watch disks"]
    while len(moves) < MOVES:
        run = Run(Request(bank, tuple(moves), rule, first=1_000, ahead=0))
        if [*run.all_beats()][-1].end == "broken":
            break
        move = move_around_a_disk(run.bank, rng)
        if not play(Request(bank, (*moves, move), rule, first=1_000, ahead=0)).refused:
            moves.append(move)
    return Request(bank, tuple(moves), rule, ahead=AHEAD)


def random_puzzle(rule, seed):
    """The rule's puzzle, some moves of its solution, and random ones. The rule must be switched off."""
    rng, puzzle = random.Random(seed), built_in()[rule]
    bank, opening = puzzle.bank, [*puzzle.start, *puzzle.solution[: rng.randrange(len(puzzle.solution))]]
    if seed % 4 == 3:
        bank, opening = "2x3", [rng.choice([*puzzle.start, "pay 1 1-6 5"])]
    draw = move_around_a_migration if rule in MOVE_RULES else random_move
    return Request(bank, random_moves(bank, rng, opening, draw=draw, rule=rule), rule, ahead=AHEAD)


def can_move(bank, name, destination):
    account = bank.shape.account_named(name)
    owners = [cluster for cluster, state in bank.ahead.items() if account in state.accounts]
    leader = owners and bank.leader_of(bank.topology.cluster_by_id[owners[0]])
    return bool(leader and leader.established) and owners[0] != destination

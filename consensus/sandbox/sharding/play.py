"""Plays the visitor's moves in the sharding demo, and turns them into captions and pictures.

Each move is one beat, and nothing happens between moves.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from consensus import placements
from consensus.sandbox.sharding.small_map import ACCOUNTS, CLUSTERS_MAX, MIGRATIONS, SEED, SmallMap

HOT_SHARE: Final = 0.5
"""A cluster with this share of all accesses is marked as hot."""
_PLACEMENTS: Final = {
    "ranges": "Each cluster has a range of numbers.",
    "hash": "The hash of an account, modulo the number of clusters, picks its cluster.",
    "ring": "Each account belongs to the next point on the ring.",
    "directory": "A stored directory lists where each account is. Click one to move it.",
    "hints": "As in this bank, clusters own accounts, and the client has only hints. Click one to move it.",
}
_TRAFFIC: Final = {
    "neighbours": "Each account pays the next.",
    "groups": "Accounts pay within groups, whatever their numbers.",
    "newest": "The newest accounts are the busiest.",
    "shop": "Everybody pays one shop.",
}


def steps(traffic: str, moves: Sequence[str]) -> Iterator[tuple[str, SmallMap]]:
    """Yield the opening beat and then one beat for each move, as pairs of (move, state after it).

    The state is always the same object, so it changes when the caller asks for the next beat.
    """
    state = SmallMap(traffic)
    yield "", state
    for move in moves:
        state.make(move)
        yield move, state


def figures_of(state: SmallMap) -> dict[str, int]:
    """The numbers that the picture shows, by name. A story's caption can insert them, as in ``{across}``."""
    figures = {
        "accounts": len(ACCOUNTS),
        "transfers": len(state.transfers),
        "across": state.across,
        "accesses": sum(state.loads),
        "busiest": max(state.loads),
        "in_last": state.sizes[-1],
        "stale": sum(state.copy[account] != state.owners[account] for account in ACCOUNTS),
    }
    if state.verb in MIGRATIONS:
        figures["moved"] = state.moved
    if state.lookup:
        account, cluster, hint = state.lookup
        hashed = placements.hash_of(str(account), SEED)
        figures |= {"remainder": hashed % state.clusters, "asked": cluster}
        figures |= {"hint": hint} if hint else {}
    return figures


def caption_of(state: SmallMap) -> str:
    if state.lookup:
        account, cluster, hint = state.lookup
        answer = f"It refuses, because the account has moved to cluster {hint}." if hint else "It is there."
        return f"The client looks up account {account}, and asks cluster {cluster}. {answer}"
    if state.late:
        account, cluster, epoch, is_taken = state.late
        verdict = "takes it, since its own is older" if is_taken else "ignores it, since its own is no older"
        return (
            f"A hint arrives: cluster {cluster} has account {account} in epoch {epoch}. The client {verdict}."
        )
    moved = {0: "No account has", 1: "One account has"}.get(state.moved, f"{state.moved} accounts have")
    if state.verb == "split":
        return f"{_verdict_on_split(state)} {moved} moved."
    opening = {
        "": "Change the placement or the traffic, or click an account.",
        "place": _PLACEMENTS[state.placement],
        "traffic": _TRAFFIC[state.traffic],
        "add": f"A cluster is added. {moved} moved.",
        "remove": f"A cluster is removed. {moved} moved.",
        "move": f"{moved} moved.",
        "learn": f"The planner has read the traffic. {moved} moved.",
    }[state.verb]
    if state.verb == "learn" and (reason := _why_uneven(state)):
        return f"{moved} moved. {reason}"
    return (
        f"{opening} Of {len(state.transfers)} transfers, {state.across} cross{'es' * (state.across == 1)}, "
        f"and the busiest cluster has {max(state.loads)} of {sum(state.loads)} accesses."
    )


def _verdict_on_split(state: SmallMap) -> str:
    first = min(account for account in ACCOUNTS if state.owners[account] != state.before[account])
    lower, upper = (state.loads[state.owners[account] - 1] for account in (first - 1, first))
    if lower == upper:
        return f"This split halves the load: each of its two clusters has {lower} accesses."
    return f"This split does not halve the load: its two clusters have {lower} and {upper} accesses."


def _why_uneven(state: SmallMap) -> str:
    """A sentence on why the redistribution planner has left a cluster overloaded or empty; else ""."""
    empty = [cluster for cluster, size in enumerate(state.sizes, 1) if not size]
    if empty and not state.moved:
        return (
            "The planner’s quick trial lowered neither the crossings nor the highest load, "
            f"so cluster {empty[-1]} stays empty. Fill it by hand."
        )
    if any(_heat(state)):
        others = ", and leaves others empty" if empty else ""
        return f"The planner keeps a busy account’s partners with it, even in a hot cluster{others}."
    return f"The planner leaves cluster {empty[-1]} empty, to keep partners together." if empty else ""


def scene_of(state: SmallMap, move: str) -> dict[str, Any]:
    """The scene of a beat, in the form that static/js/sandbox/sharding/smallmap.js describes."""
    accounts = [
        {
            "id": account,
            "cluster": state.owners[account],
            "before": state.before[account],
            "copy": state.copy[account],
            "epoch": state.hints and state.hints.epoch(account),
            "heard": state.hints and state.hints.heard[account],
            "hash": placements.hash_of(str(account), SEED),
            "load": sum(account in pair for pair in state.transfers),
        }
        for account in ACCOUNTS
    ]
    return {
        "placement": state.placement,
        "traffic": state.traffic,
        "accounts": accounts,
        "clusters": [
            {"id": cluster, "load": load, "isHot": is_hot}
            for cluster, (load, is_hot) in enumerate(zip(state.loads, _heat(state), strict=True), 1)
        ],
        "canGrow": state.clusters < CLUSTERS_MAX,
        "transfers": state.transfers,
        "points": [{"hash": position, "cluster": block + 1} for position, block in state.ring],
        "lookup": state.lookup and state.lookup._asdict(),
        "late": state.late and state.late._asdict(),
        "figures": figures_of(state),
        "tally": f"{state.across} across",
        "deed": move.split()[-1] if state.verb in ("place", "traffic") else _short(move),
    }


def _heat(state: SmallMap) -> list[bool]:
    return [load >= HOT_SHARE * sum(state.loads) for load in state.loads]


def _short(move: str) -> str:
    """The move's short label for the time line."""
    match move.split():
        case ["move", accounts, cluster]:
            return f"{accounts.replace('.', ', ')} → {cluster}"
        case ["split", first, _]:
            return f"split at {first}"
        case ["late", _, _]:
            return "late hint"
        case _:
            return move

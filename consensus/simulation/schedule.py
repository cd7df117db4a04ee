"""Fault schedules, generated from a seed or read from a file, and shrunk when a run fails.

A schedule is the list of faults of a simulated run. A fault that is impossible when its time comes is skipped
and counted. Examples are a crash of a node that is down, and disk damage that would leave no healthy
majority. Because such faults are skipped, any subset of a schedule is also a valid schedule.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.files import NoTextError, read_start, strict_json
from consensus.files.text import decode_file
from consensus.protocol.faults import SIMULATION, names
from consensus.protocol.types import NodeId
from consensus.simulation.seeded_random import SeededRandom

KINDS: Final = names(SIMULATION)
DAMAGE: Final = ("lose_disk", "flip_bit", "damage_checkpoint")

TRIES_MAX: Final = 150
FILE_BYTES_MAX: Final = 64 << 20


class Fault(msgspec.Struct, frozen=True, omit_defaults=True):
    """One fault, which starts at ``at_us`` and lasts ``for_us``.

    The fault affects ``node``, or the link from ``node`` to ``other``. If ``kind`` ends in ``_leader``, it
    affects the current leader of that node's cluster instead.

    For a slow disk or link, ``strength`` scales the slowdown. For a lossy link, it is the loss probability.
    """

    at_us: int
    kind: str
    node: NodeId = 0
    other: NodeId = 0
    for_us: int = 0
    strength: float = 0.0


class ScheduleError(ValueError): ...


BURST_PROBABILITY: Final = 0.5
"""Probability that another fault starts near the start or the end of the previous one."""


def draw(
    seed: int, members: tuple[NodeId, ...], kinds: tuple[str, ...], gap_us: int, until_us: int
) -> list[Fault]:
    """Generate random faults of the given ``kinds`` for the nodes ``members``, up to the time ``until_us``.

    The faults come in bursts, which are ``gap_us`` apart on average.
    """
    rng = SeededRandom(seed, "schedule")
    faults: list[Fault] = []
    burst_at_us = rng.below(2 * gap_us)
    while burst_at_us < until_us and kinds:
        fault_at_us = burst_at_us
        while True:
            fault = _draw_fault(rng, members, kinds, fault_at_us)
            faults.append(fault)
            if not rng.chance(BURST_PROBABILITY):
                break
            anchor_us = rng.pick((fault.at_us, fault.at_us + fault.for_us))
            fault_at_us = max(0, anchor_us + rng.between(-3_000, 30_000))
        burst_at_us += 1 + rng.below(2 * gap_us)
    return sorted(faults, key=lambda fault: fault.at_us)


def _draw_fault(rng: SeededRandom, members: tuple[NodeId, ...], kinds: tuple[str, ...], at_us: int) -> Fault:
    node, other_node = rng.pick(members), rng.pick(members)
    duration_us = rng.between(5_000, 80_000) if rng.chance(0.4) else rng.between(80_000, 900_000)
    return Fault(at_us, rng.pick(kinds), node, other_node, duration_us, strength=rng.between(1, 60) / 100)


def to_plain(faults: list[Fault]) -> list[dict[str, Any]]:
    fault_dicts: list[dict[str, Any]] = msgspec.to_builtins(faults)
    return fault_dicts


class Replay(msgspec.Struct, frozen=True):
    """A failed run that ``simulate --schedule`` can repeat.

    If ``seed`` or ``steps`` is None, the value from the command line is used.

    ``invariant`` is the invariant that the run breaks. In a regression test, ``finds`` names the mutation (a
    deliberately injected bug) that the run detects.
    """

    schedule: list[Fault]
    seed: int | None = None
    steps: int | None = None
    scenario: str = ""
    invariant: str = ""
    finds: str = ""


def load(path: Path) -> Replay:
    """Read a schedule from a JSON file.

    The file may hold a list of faults, a :class:`Replay`, or the output of ``simulate --json``. From that
    output, the first failure is used.
    """
    try:
        content = read_start(path, FILE_BYTES_MAX)
        if len(content) > FILE_BYTES_MAX:
            raise ScheduleError(f"{path} has more than {FILE_BYTES_MAX >> 20} MiB, which is the limit")
        data = strict_json.decode(decode_file(content))
        if isinstance(data, list):
            data = {"schedule": data}
        elif "failures" in data:
            first_failure = data["failures"][0]
            replay_fields = ("schedule", "seed", "steps", "scenario")
            data = {name: first_failure[name] for name in replay_fields if name in first_failure}
        replay = msgspec.convert(data, Replay)
    except OSError as error:
        raise ScheduleError(f"{path} cannot be read: {error.strerror}") from error
    except NoTextError as error:
        raise ScheduleError(f"{path} {error}") from error
    except (msgspec.DecodeError, KeyError, IndexError, TypeError, AttributeError) as error:
        raise ScheduleError(f"{path} holds no schedule: {error}") from error
    for fault in replay.schedule:
        if fault.kind not in KINDS:
            raise ScheduleError(f"{path}: unknown kind of fault {fault.kind!r}; known are {', '.join(KINDS)}")
    sorted_faults = sorted(replay.schedule, key=lambda fault: fault.at_us)
    return msgspec.structs.replace(replay, schedule=sorted_faults)


def shrink(
    faults: list[Fault], fails: Callable[[list[Fault]], bool], tries_max: int = TRIES_MAX
) -> list[Fault]:
    """Return the smallest failing schedule that is found within ``tries_max`` runs.

    ``fails`` runs a schedule and returns whether it fails. The initial schedule, ``faults``, must fail.

    This is delta debugging (Zeller and Hildebrandt, 2002): try to remove each chunk of consecutive faults,
    then halve the chunks, until no single fault can go. Removing a fault does not change the random numbers
    of links, disks and clients, so the run stays similar.
    """
    tries = 0
    chunk_size = max(1, len(faults) // 2)
    while faults and tries < tries_max:
        chunk_start, fault_count_before = 0, len(faults)
        while chunk_start < len(faults) and tries < tries_max:
            without_chunk = faults[:chunk_start] + faults[chunk_start + chunk_size :]
            tries += 1
            if fails(without_chunk):
                faults = without_chunk
            else:
                chunk_start += chunk_size
        if chunk_size == 1 and len(faults) == fault_count_before:
            break
        chunk_size = max(1, chunk_size // 2)
    return faults

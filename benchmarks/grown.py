"""``make bench-wide ARGS=--grown``: banks that have grown from 3 accounts, against one that began so large.

One is spread by moving its last initial account between the openings, and one by moving the new accounts.
"""

import asyncio
import os
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import psutil

from benchmarks.features import START, redistribute
from benchmarks.swept_bank import SweptBank
from consensus.cli.bench.harness import Figure, Group, Report
from consensus.supervisor.temporary_bank import temporary_folder, to_stderr

ACCOUNTS: Final = 1_000_000
INITIAL: Final = 3
RATIO_MAX: Final = 1.2
OPENING_MAX_S: Final = 10.0
BEGAN_SO: Final = "began so"
OPENING: Final = "opening"
_OPEN: Final = "for left in range({count}, 0, -4096): folder.open_accounts(min(left, 4096), deadline_s=60)"
_DRAW: Final = (
    "import random, numpy; draw = lambda count: numpy.random.randint(4, {accounts} + 1, count); "
    "ids = numpy.arange(4, {accounts} + 1); folder.transfer_many(ids % 3 + 1, ids, [20] * len(ids))"
)
_SINGLES: Final = "for _ in range(1000): folder.transfer(*random.sample(range(4, {accounts} + 1), 2), 1)"
_BULK: Final = (
    "a, b = draw(100_000), draw(100_000); folder.transfer_many(a[a != b], b[a != b], [1] * sum(a != b))"
)
type Costs = dict[str, float]
type Spread = Callable[[SweptBank, int], float]
"""Grows the bank to so many accounts, and returns the seconds for which it was opening them."""


def _open(bank: SweptBank, count: int) -> float:
    bank.python("pass")  # starts the program
    began_s = time.monotonic()
    bank.python(_OPEN.format(count=count))
    return time.monotonic() - began_s


def _opened_in_turns(bank: SweptBank, accounts: int) -> float:
    seconds, third = 0.0, (accounts - INITIAL) // 3
    for cluster, count in ((1, third), (2, third), (3, accounts - INITIAL - 2 * third)):
        redistribute(bank, "redistributions/move/", accounts=[INITIAL], to=cluster)
        seconds += _open(bank, count)
    return seconds


def _moved(bank: SweptBank, accounts: int) -> float:
    seconds, third = _open(bank, accounts - INITIAL), (accounts - INITIAL) // 3
    for cluster in (1, 2):
        last = INITIAL + cluster * third
        redistribute(bank, "redistributions/move/", ranges=[[last - third + 1, last]], to=cluster)
    return seconds


SPREADS: Final[dict[str, Spread]] = {"opened in turns": _opened_in_turns, "moved": _moved}


def _memory_mb() -> float:
    return (
        sum(child.memory_info().rss for child in psutil.Process(os.getpid()).children(recursive=True)) / 1e6
    )


def costs(checkout: Path, accounts: int, spread: Spread | None) -> Costs:
    found: Costs = {}
    with (
        temporary_folder() as folder,
        SweptBank(checkout, folder, INITIAL if spread else accounts, 1, 1) as bank,
    ):
        bank.start()
        if spread:
            found[OPENING] = spread(bank, accounts)
        bank.python(_DRAW.format(accounts=accounts))
        features: dict[str, Callable[[], object]] = {
            "1,000 transfers": partial(bank.python, _SINGLES.format(accounts=accounts)),
            "a bulk of 100,000": partial(bank.python, _BULK),
            "a plan": partial(bank.ask, "/api/redistributions/", {"dry_run": True}),
            "the map": partial(bank.ask, "/api/map/"),
            START: bank.start,
        }
        for name, work in features.items():
            if name == START:
                found["memory"] = _memory_mb()
                bank.close()
            else:
                work()  # imports and compiling are not part of its cost
                bank.wait_until_quiet()
            found[name] = bank.cost(work, 0 if name == START else 2).processor_ms
            to_stderr(f"  {name}: {found[name]:,.0f} ms")
        found["memory after the start"] = _memory_mb()
    return found


def figures(results: Mapping[str, Costs]) -> Iterator[Figure]:
    for spread in (name for name in results if name != BEGAN_SO):
        yield Figure(f"{spread}: seconds of opening", results[spread][OPENING], OPENING_MAX_S)
        for name, usual in results[BEGAN_SO].items():
            details = {"ms or MB": results[spread][name], "against": usual}
            yield Figure(f"{spread}: {name}", results[spread][name] / usual, RATIO_MAX, details=details)


async def measure(report: Report, rounds: int, checkout: Path, accounts: int) -> None:
    async def run(spread: Spread | None, round_number: int) -> Costs:
        return await asyncio.to_thread(costs, checkout, accounts, spread)

    banks = {name: partial(run, spread) for name, spread in {BEGAN_SO: None, **SPREADS}.items()}
    await report.measure(Group("A grown bank, over one that began so large", banks, figures), rounds)

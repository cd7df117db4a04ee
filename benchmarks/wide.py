"""``make bench-wide``: the processor time of each feature, at its usual size and at ten times that.

The larger bank has ten times the accounts, the past and the inputs. A row's value is how much more it costs
there. Its target is 2 if the job stays the same, and 15 if it grows too.
"""

import argparse
import asyncio
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks import grown
from benchmarks.features import AGED, GROUPS, KEYED, PERSONAL, give_a_past
from benchmarks.swept_bank import Cost, SweptBank
from consensus.cli.bench.harness import Figure, Group, Report, run_program
from consensus.supervisor.launcher import PROJECT
from consensus.supervisor.temporary_bank import temporary_folder, to_stderr

ACCOUNTS: Final = 9_000
REPEAT_S: Final = 0.5
RATIO_MAX: Final = {False: 2.0, True: 15.0}
OVER_KEYED_MAX: Final = {PERSONAL: 1.3, AGED: 1.2}
"""The site's time for these in the larger bank, over that for a transfer with the bank's token and a key."""
COMPARED_REPEATS: Final = 8
"""Those targets are narrow, so their rows run this many times as long."""
type Costs = dict[str, tuple[Cost, bool]]


def costs(
    groups: Sequence[str],
    scale: int,
    seconds: float = REPEAT_S,
    checkout: Path = PROJECT,
    accounts: int = ACCOUNTS,
    nodes: int = 1,
) -> Costs:
    """The cost of each feature on a new bank, and whether its job grows. More nodes only add noise."""
    found = {}
    with temporary_folder() as folder, SweptBank(checkout, folder, accounts, scale, nodes) as bank:
        bank.start()
        give_a_past(bank)
        features = (each for group in GROUPS if group in groups for each in GROUPS[group](bank))
        for name, work, grows, is_repeatable in features:
            if is_repeatable:
                work()  # imports and templates are not part of its cost
            bank.wait_until_quiet()
            repeats = COMPARED_REPEATS if name in (KEYED, *OVER_KEYED_MAX) else int(is_repeatable)
            found[name] = bank.cost(work, repeats * seconds), grows
            to_stderr(f"  {name}: {found[name][0].processor_ms:,.1f} ms")
    return found


def figures(results: Mapping[str, Costs]) -> Iterator[Figure]:
    for name, (usual, grows) in results["usual"].items():
        large = results["ten times"][name][0]
        details = {"ms": usual.processor_ms, "at ten times": large.processor_ms, "wall ms": usual.wall_ms}
        yield Figure(name, large.processor_ms / usual.processor_ms, RATIO_MAX[grows], details=details)
        if name in OVER_KEYED_MAX:
            keyed_ms = results["ten times"][KEYED][0].site_ms
            details = {"site ms": large.site_ms, "against": keyed_ms}
            title = f"{name}, at ten times, over {KEYED}"
            yield Figure(title, large.site_ms / keyed_ms, OVER_KEYED_MAX[name], details=details)


async def measure(
    report: Report,
    groups: Sequence[str],
    rounds: int,
    seconds: float = REPEAT_S,
    checkout: Path = PROJECT,
    accounts: int = ACCOUNTS,
) -> None:
    async def run(scale: int, round_number: int) -> Costs:
        return await asyncio.to_thread(costs, groups, scale, seconds, checkout, accounts)

    sizes = {"usual": partial(run, 1), "ten times": partial(run, 10)}
    await report.measure(Group("Processor time at ten times the size", sizes, figures), rounds)


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    groups, checkout = options.only or list(GROUPS), options.checkout.resolve()
    if options.grown:
        await grown.measure(report, options.rounds, checkout, options.grown)
    else:
        await measure(report, groups, options.rounds, options.duration, checkout, options.accounts)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.wide", description=__doc__)
    parser.add_argument("--only", action="append", choices=GROUPS, help="this group; may be repeated")
    parser.add_argument("--checkout", type=Path, default=PROJECT, help="measure the program in this folder")
    parser.add_argument("--accounts", type=int, default=ACCOUNTS, help="of the usual bank (9,000)")
    parser.add_argument(
        "--duration", type=float, default=REPEAT_S, help="seconds to repeat a feature for (0.5)"
    )
    parser.add_argument(
        "--grown", type=int, nargs="?", const=grown.ACCOUNTS, metavar="ACCOUNTS",
        help="instead, compare banks that have opened so many accounts (1,000,000) with one that began so",
    )  # fmt: skip
    return run_program("bench-wide", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())

"""The program that ``other_version`` runs in the folder of another commit.

It imports that commit's packages, and therefore uses only names that every release since 0.2 has.
"""

import json
import sys
from importlib import import_module
from pathlib import Path
from typing import Any

import uvloop

from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.redistribution.partitioner import cache
from consensus.supervisor.temporary_bank import private_bank, topology_of


async def _main(sizes: list[int], load: dict[str, Any], site: bool) -> None:
    (path,) = Path("consensus").glob("*/served_bank.py")  # its package depends on the commit
    served_bank = import_module(f"consensus.{path.parent.name}.served_bank").served_bank
    cache.mark_warm()  # this copy makes no plan, and its site must not compile beside the load
    topology = topology_of(*sizes)
    async with served_bank(topology) if site else private_bank(topology, lambda _: None) as bank:
        json.dump(await run_bench(topology, bank.secret, BenchOptions(**load)), sys.stdout)


if __name__ == "__main__":
    uvloop.run(_main(*json.loads(sys.argv[1])))

"""Creates regression runs: ``python -m tests.simulation.find_regression MUTATION...``.

A *mutation* is a deliberate defect. For each mutation, the script finds a simulated run that fails, shrinks
the run's schedule of faults, and saves the run in ``regressions/``. Without arguments, it uses all mutations.
"""

import json
import sys
from pathlib import Path

import msgspec
import pytest

from consensus.simulation.run import Failure, run_seed
from consensus.simulation.schedule import Fault
from tests.mutations import cluster, migration, two_phase
from tests.mutations.cluster import Mutation

FOLDER = Path(__file__).parent / "regressions"
SEEDS_MAX = 2_000
FAULTS_MAX = 100
"""Shrinking gives up on a long run, whose schedule may then have thousands of faults."""
STEP_COUNTS_TO_TRY = (500, 1_000, 1_500, 2_000, 3_000)
MUTATIONS: dict[str, Mutation] = {
    mutation.__name__: mutation
    for mutation_group in (
        cluster.FOUND_BY_SEEDS,
        cluster.RARE,
        two_phase.FOUND_BY_SEEDS,
        two_phase.FOUND_BY_CRASHES,
        migration.FOUND_BY_MOVES,
        migration.RARE,
    )
    for mutation in mutation_group
}


def find_and_save_regression(name: str) -> Path:
    """Find the first seed that fails under mutation ``name``, shorten its run, and save it to a file.

    Raises:
        LookupError: none of the first ``SEEDS_MAX`` seeds fails.
    """
    with pytest.MonkeyPatch.context() as patch:
        MUTATIONS[name](patch)
        for seed in range(1, SEEDS_MAX + 1):
            failure = run_seed(seed).failure
            if failure is not None and len(failure.schedule) <= FAULTS_MAX:
                steps = fewest_steps_to_reproduce(failure)
                document = {
                    "finds": name,
                    "invariant": failure.invariant,
                    "seed": seed,
                    "steps": steps,
                    "schedule": failure.schedule,
                }
                path = FOLDER / f"{name}.json"
                path.write_text(json.dumps(document, indent=1) + "\n", encoding="utf-8")
                return path
    raise LookupError(f"no seed up to {SEEDS_MAX} finds {name}")


def fewest_steps_to_reproduce(failure: Failure) -> int:
    """Find a small number of steps with faults after which the run still violates the same invariant."""
    schedule = msgspec.convert(failure.schedule, list[Fault])
    for steps in STEP_COUNTS_TO_TRY:
        rerun_failure = run_seed(failure.seed, steps, schedule, small=False).failure
        if rerun_failure is not None and rerun_failure.invariant == failure.invariant:
            return steps
    return failure.steps


if __name__ == "__main__":
    for mutation_name in sys.argv[1:] or MUTATIONS:
        sys.stdout.write(f"{find_and_save_regression(mutation_name)}\n")

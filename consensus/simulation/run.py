"""Runs the simulator for one or many seeds, optionally in several processes, and reports the results."""

import gc
import multiprocessing
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from traceback import walk_tb
from typing import Any, Final

import msgspec

from consensus.core.bank.migration_state import Phase
from consensus.protocol.codec import decode_batch
from consensus.protocol.topology import Cluster
from consensus.protocol.types import BALLOT_NONE, NodeId
from consensus.simulation.config import Config
from consensus.simulation.invariants import Checker, Violation
from consensus.simulation.multi_cluster import draw_run
from consensus.simulation.network import QUIET
from consensus.simulation.node import FAR_US
from consensus.simulation.scenarios import scenario_config
from consensus.simulation.schedule import TRIES_MAX, Fault, shrink, to_plain
from consensus.simulation.small_limits import tightened
from consensus.simulation.tracing import Tracer, tracing
from consensus.simulation.whole_bank import WholeBankError
from consensus.simulation.world import World

type ContextFactory = Callable[[], AbstractContextManager[None]]
STEPS: Final = 5_000
"""Number of replica steps during which faults are injected. Recovery afterwards takes additional steps."""
COMMITS: Final = 100
"""Minimum number of commits per run. A run that has fewer continues without faults until it has enough."""
COMMIT_SPANS: Final = 60
SHRINK_SLACK_US: Final = 500_000
"""How much later than the original a run with fewer faults may fail, and still count as a reproduction."""
SHRINK_STEPS_MAX: Final = 3_000_000
"""The rough budget of simulator steps for all reruns that try to reproduce a failure with fewer faults.

A single run in which the bank gets stuck can take a million steps.
"""
_GC_THRESHOLD: Final = 50_000
"""The garbage collector's threshold. It can be high, because a run creates few reference cycles."""

RECOVER_US: Final = 120_000_000
SETTLE_US: Final = 30_000_000


class Failure(msgspec.Struct, frozen=True):
    """A violated invariant.

    ``seed``, ``steps`` and ``schedule`` reproduce the run. ``steps`` is the number of steps that was
    requested; ``step`` is the step at which the run failed.
    """

    seed: int
    invariant: str
    step: int
    detail: str
    schedule: list[dict[str, Any]]
    steps: int = STEPS
    scenario: str = ""
    event: int = 0
    """Sequence number of the simulator event that breaks the invariant when ``schedule`` is replayed."""


class Run(msgspec.Struct, frozen=True):
    """The result of running one seed. ``trace_hash`` is the same whenever that run is repeated."""

    seed: int
    nodes: int
    steps: int
    seconds: float
    trace_hash: str
    coverage: dict[str, Any]
    """Counts of commits, elections, crashes and so on. Most runs should have some of each."""
    seen: dict[str, Any]
    """Counts of other events, such as torn writes. A count of zero is normal here."""
    failure: Failure | None = None
    injected: dict[str, Any] = {}
    """The data for a timeline of the run's faults and commits.

    ``faults`` lists the injected faults, ``ended_us`` is when they ended, and ``clusters`` lists the nodes of
    each cluster. ``commits`` counts the commits that clients heard of, in equal periods up to
    ``commits_until_us``.
    """


def play(
    config: Config,
    steps: int,
    tracer: Tracer | None = None,
    commits: int = 0,
    until_us: int = 0,
    begin: Callable[[Config], World] = World,
) -> tuple[World, Violation | None]:
    """Run with faults for ``steps`` steps, then without faults until ``commits`` transactions have committed.

    The run then continues until all requests are answered and the replicas agree. Returns the final world
    and the violation, if there is one. A failed assertion in ``consensus.core`` counts as a violation.

    A nonzero ``until_us`` is a deadline in simulated time. A run that has not made ``steps`` steps by then
    stops without a violation. ``begin`` is the function that creates the :class:`World`.
    """
    with tightened(config.tight):  # patch in the small limits that this run uses
        world = begin(config)
        world.tracer = tracer
        try:
            world.run(steps, until_us or FAR_US)
            if world.steps >= steps:
                if (storms := world.storms) is not None:  # or the load that follows would help a stuck node
                    world.run_until(lambda: not storms.is_resting, FAR_US)
                recover(world, commits)
                settle(world)
        except Violation as violation:
            return world, violation
        except AssertionError as error:
            return world, Violation("assertion of the core", str(error) or _assertion_location(error))
    return world, None


def recover(world: World, commits: int) -> None:
    """End all faults, and run until ``commits`` transactions have committed in total."""
    world.end_faults()
    world.network.profile = QUIET  # a network without faults
    if not world.run_until(lambda: world.committed >= commits, RECOVER_US):
        raise Violation(
            "liveness",
            f"{world.committed} of {commits} commits {RECOVER_US // 1_000_000} s after the faults",
        )


def settle(world: World) -> None:
    """End all faults, and run until the bank is *at rest*.

    Then every request is answered, no transaction is in doubt, and each cluster's replicas are identical.
    With ``Config.left_down``, the bank must first come to rest with only a majority of each cluster up.
    """
    recover(world, commits=0)
    for client in world.clients.values():
        client.draining = True  # finish the open requests, and start no new ones
    if world.config.left_down:
        world.injector.take_minorities_down()
        _run_to_rest(world)
        world.injector.start_all()
    _run_to_rest(world)


def _run_to_rest(world: World) -> None:
    if not world.run_until(lambda: not unrest_reason(world), SETTLE_US):
        raise Violation(
            "liveness", f"not at rest {SETTLE_US // 1_000_000} s after the faults: {unrest_reason(world)}"
        )
    for cluster in world.config.topology.clusters:
        replicas = {
            member: replica
            for member in cluster.members
            if (replica := world.nodes[member].replica) is not None
        }
        world.checkers[cluster.id].at_rest(replicas)
        _check_primary_order(world.checkers[cluster.id])
    total_balance = sum(sum(checker.bank.balances.values()) for checker in world.checkers.values())
    try:
        world.whole.at_rest(total_balance)
    except WholeBankError as error:
        raise Violation("money of the whole bank", str(error)) from error


def _check_primary_order(checker: Checker) -> None:
    """Check primary order in the chosen log, and raise :class:`Violation` if it is broken.

    Once a leader has got an entry chosen in its own ballot, no later slot may hold an earlier leader's entry.
    """
    term = BALLOT_NONE
    for slot in range(1, checker.chosen_to + 1):
        choice = checker.choice_in(slot)
        assert choice is not None
        batch = decode_batch(choice.value)
        if batch.entries and batch.ballot < term:
            detail = f"slot {slot} has entries of ballot {tuple(batch.ballot)}, behind ballot {tuple(term)}"
            raise Violation("primary order", detail)
        if batch.entries and batch.ballot == choice.ballot:
            term = batch.ballot


def unrest_reason(world: World) -> str:
    """The reason why the bank is not at rest; an empty string if it is at rest."""
    for client in world.clients.values():
        if not client.idle:
            return f"client {client.number} waits for {client.open_numbers}"
    for cluster in world.config.topology.clusters:
        if reason := _unrest_in(world, cluster):
            return reason
    return ""


def _unrest_in(world: World, cluster: Cluster) -> str:
    highest_chosen_slot = world.checkers[cluster.id].max_chosen_slot
    replicas = {
        member: replica for member in cluster.members if (replica := world.nodes[member].replica) is not None
    }
    for member, replica in replicas.items():
        if replica.acceptor.learner:  # it is still rebuilding lost data
            return f"n{member} is a learner: {replica.learner.reason}"
        if replica.machine.state.slot != highest_chosen_slot:
            return f"n{member} has applied {replica.machine.state.slot} of {highest_chosen_slot}"
        cross = replica.machine.state.cross  # the cross-cluster transactions
        if cross.prepared or cross.unfinished:
            return f"n{member} has {len(cross.prepared)} prepared, {len(cross.unfinished)} unfinished"
        migrations = replica.machine.state.moves
        if any(batch.accounts or batch.phase != Phase.FLIPPED for batch in migrations.batches.values()):
            return f"n{member} has unfinished migrations: {sorted(migrations.batches)}"
        if replica.leads and replica.leader is not None and replica.leader.in_flight:
            return f"n{member} has slots in flight"
    leaders: list[NodeId] = [member for member, replica in replicas.items() if replica.leads]
    if len(leaders) != 1:
        return f"leaders: {leaders}"
    followed_leaders = {replica.acceptor.leader for replica in replicas.values()}
    if followed_leaders != set(leaders):
        return f"nodes follow {sorted(followed_leaders)}, but {leaders} leads"
    return ""


def config_of(seed: int, schedule: list[Fault] | None = None, scenario: str = "") -> Config:
    return scenario_config(scenario, seed, schedule) if scenario else draw_run(seed, schedule)


def run_seed(
    seed: int,
    steps: int = STEPS,
    schedule: list[Fault] | None = None,
    small: bool = True,
    scenario: str = "",
) -> Run:
    """Run a seed, with its random faults or with the given ``schedule``.

    If the run fails and ``small`` is set, search for a smaller schedule that fails in the same way.
    """
    config = config_of(seed, schedule, scenario)
    started_at = time.perf_counter()
    with _infrequent_gc():
        world, violation = play(config, steps, commits=COMMITS)
    seconds = time.perf_counter() - started_at
    failure = None
    if violation is not None:
        faults = [fault for fault in config.schedule if fault.at_us <= world.now_us]
        failed_world = world
        if small:
            # A smaller schedule that fails much later has found a different failure. So its run gets
            # a deadline, unless the original run failed after all faults had ended.
            until_us = 0 if world.injector.ended else world.now_us + SHRINK_SLACK_US
            faults, failed_world, violation = _shrink_schedule(
                faults, world, violation, seed, steps, scenario, until_us
            )
        failure = Failure(
            seed=seed,
            invariant=violation.invariant,
            step=failed_world.steps,
            detail=violation.detail,
            schedule=to_plain(faults),
            steps=steps,
            scenario=scenario,
            event=failed_world.events,
        )
    return Run(
        seed,
        len(world.nodes),
        world.steps,
        seconds,
        world.trace_hash,
        coverage(world),
        other_event_counts(world),
        failure,
        {
            "faults": to_plain(world.injector.injected),
            "ended_us": world.injector.ended_us or world.now_us,
            "clusters": [list(cluster.members) for cluster in config.topology.clusters],
            **_commits_over_time(world),
        },
    )


def _commits_over_time(world: World) -> dict[str, Any]:
    """The number of commits in equal spans of time, until a little after the faults, to show the recovery."""
    until_us = max(1, min(world.now_us, (world.injector.ended_us or world.now_us) * 5 // 4))
    counts = [0] * COMMIT_SPANS
    for client in world.clients.values():
        for time_us in client.commit_times_us:
            if time_us < until_us:
                counts[time_us * COMMIT_SPANS // until_us] += 1
    return {"commits": counts, "commits_until_us": until_us}


def _freeze_gc() -> None:
    gc.collect()
    gc.freeze()
    gc.set_threshold(_GC_THRESHOLD)


@contextmanager
def _infrequent_gc() -> Iterator[None]:
    gc.collect()
    old_threshold = gc.get_threshold()
    gc.set_threshold(_GC_THRESHOLD)
    try:
        yield
    finally:
        gc.set_threshold(*old_threshold)


def record(
    seed: int, path: Path, steps: int = STEPS, schedule: list[Fault] | None = None, scenario: str = ""
) -> Violation | None:
    """Run a seed and write its trace to ``path`` (gzip). Returns the violation, if there is one."""
    config = config_of(seed, schedule, scenario)
    with tracing(path, config.topology, seed) as tracer:
        world, violation = play(config, steps, tracer, COMMITS)
        if violation is not None:
            tracer.violated(world, violation.invariant, violation.detail)
    return violation


def _shrink_schedule(
    faults: list[Fault],
    world: World,
    violation: Violation,
    seed: int,
    steps: int,
    scenario: str,
    until_us: int,
) -> tuple[list[Fault], World, Violation]:
    def still_fails(candidate: list[Fault]) -> bool:
        nonlocal world, violation
        config = config_of(seed, candidate, scenario)
        candidate_world, candidate_violation = play(config, steps, commits=COMMITS, until_us=until_us)
        if candidate_violation is None or candidate_violation.invariant != violation.invariant:
            return False
        # ``shrink`` returns the last candidate that fails, so keep the results of this run.
        world, violation = candidate_world, candidate_violation
        return True

    tries_max = min(TRIES_MAX, SHRINK_STEPS_MAX // max(1, world.steps))
    return shrink(faults, still_fails, tries_max), world, violation


def run_seeds(
    seeds: Sequence[int],
    steps: int = STEPS,
    schedule: list[Fault] | None = None,
    jobs: int = 1,
    scenario: str = "",
    around: ContextFactory = nullcontext,
    small: bool = True,
) -> Iterator[Run]:
    """Run the seeds in ``jobs`` processes, each inside ``around()``. The results come in order."""
    run = partial(_run_in_context, around, steps, schedule, small, scenario)
    if jobs <= 1 or len(seeds) <= 1:
        old_threshold = gc.get_threshold()
        _freeze_gc()
        try:
            yield from map(run, seeds)
        finally:
            gc.set_threshold(*old_threshold)
            gc.unfreeze()
        return
    spawn_context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(min(jobs, len(seeds)), spawn_context, initializer=_freeze_gc) as pool:
        yield from pool.map(run, seeds)


def _run_in_context(
    around: ContextFactory, steps: int, schedule: list[Fault] | None, small: bool, scenario: str, seed: int
) -> Run:
    with around():
        return run_seed(seed, steps, schedule, small, scenario)


def coverage(world: World) -> dict[str, Any]:
    return {
        "committed": world.committed,
        "cross": sum(client.cross_cluster_commits for client in world.clients.values()),
        "migrated": world.whole.moved,
        "convoys": sum(checker.bank.convoys for checker in world.checkers.values()),
        "elections": sum(checker.elections for checker in world.checkers.values()),
        "crashes": world.injector.crashes,
        "faults": dict(sorted(world.injector.done.items())),
    }


def other_event_counts(world: World) -> dict[str, Any]:
    clients = world.clients.values()
    checkers = world.checkers.values()
    return {
        "aborted": sum(client.aborted for client in clients),
        "resolved": sum(client.resolved for client in clients),
        "committed_in_bulks": sum(client.bulk_commits for client in clients),
        "opened": world.whole.last_account - world.config.topology.accounts,
        "reads": sum(client.reads_done for client in clients),
        "slots": sum(checker.chosen_to for checker in checkers),
        "state_transfers": sum(checker.state_transfers for checker in checkers),
        "rebuilt": sum(checker.rebuilt for checker in checkers),
        "sessions_displaced": sum(checker.bank.displaced for checker in checkers),
        "sessions_evicted": sum(len(checker.bank.evicted) for checker in checkers),
        "writes_cut_off": sum(node.disk.crashes_writing for node in world.nodes.values()),
        "torn_writes": sum(node.disk.crashes_torn for node in world.nodes.values()),
        "segments_dropped": sum(node.disk.segments_dropped for node in world.nodes.values()),
        "messages_lost": world.network.lost,
        "messages_doubled": world.network.doubled,
        "faults_left_out": dict(sorted(world.injector.left_out.items())),
        **(world.storms.counts() if world.storms else {}),
    }


def report(runs: list[Run]) -> dict[str, Any]:
    """Build the document that ``simulate --json`` prints.

    ``steps_per_second`` is the rate of one process. ``steps_per_second_by_nodes`` breaks that rate down by
    the number of nodes, because the average step takes longer in a bank with fewer nodes. ``injected`` has
    the faults and commits of the first run only.
    """
    failures = [run.failure for run in runs if run.failure is not None]
    node_counts = sorted({run.nodes for run in runs})
    document = {
        "seeds": len(runs),
        "passed": len(runs) - len(failures),
        "failures": failures,
        "injected": runs[0].injected if runs else {},
        "steps_per_second": _steps_per_second(runs),
        "steps_per_second_by_nodes": {
            str(nodes): _steps_per_second([run for run in runs if run.nodes == nodes])
            for nodes in node_counts
        },
        "runs": [
            {
                "seed": run.seed,
                "nodes": run.nodes,
                "steps": run.steps,
                "trace_hash": run.trace_hash,
                "coverage": run.coverage,
                "seen": run.seen,
            }
            for run in runs
        ],
    }
    plain_document: dict[str, Any] = msgspec.to_builtins(document)
    return plain_document


def _steps_per_second(runs: list[Run]) -> int:
    seconds = sum(run.seconds for run in runs)
    return round(sum(run.steps for run in runs) / seconds) if seconds else 0


def _assertion_location(error: AssertionError) -> str:
    *_, (frame, _) = walk_tb(error.__traceback__)
    return f"{frame.f_code.co_qualname} in {frame.f_globals.get('__name__', '?')}"

"""Tests of the simulator itself: determinism, the command, fault schedules, and shrinking of failures."""

import json
import os
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from bankweb.program import run_bank_command
from consensus.simulation import schedule
from consensus.simulation.config import Config, draw_config, topology_of
from consensus.simulation.invariants import Violation
from consensus.simulation.network import Network, Profile
from consensus.simulation.node import Clock
from consensus.simulation.run import COMMITS, STEPS, play, run_seed, run_seeds, settle
from consensus.simulation.scenarios import SCENARIOS
from consensus.simulation.schedule import Fault, ScheduleError, shrink
from consensus.simulation.seeded_random import SeededRandom
from consensus.simulation.small_limits import CHOICES, tightened
from consensus.simulation.world import World
from tests.mutations import cluster as mutations
from tests.sweeps import sweep

ROOT = Path(__file__).parents[2]


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [201, 203, *(pytest.param(seed, marks=pytest.mark.deep) for seed in (202, 204, 205))]
)
def test_sample_seeds_pass_and_decide_transactions(seed: int) -> None:
    run = run_seed(seed, steps=1_500)
    assert run.failure is None, run.failure
    assert run.coverage["committed"] + run.seen["aborted"] > 0


@pytest.mark.long
def test_run_does_not_depend_on_the_python_hash_seed(capsys: pytest.CaptureFixture[str]) -> None:
    """Detects iteration over an unordered set, by comparing two processes with different hash seeds."""
    options = ("--seeds", "1..3", "--steps", "600", "--jobs", "1")
    _simulate_in_process(*options)
    runs = json.loads(capsys.readouterr().out)["runs"]
    other_hash_seed = "1" if os.environ.get("PYTHONHASHSEED") == "77" else "77"
    assert _simulate_in_subprocess(*options, hash_seed=other_hash_seed)["runs"] == runs
    assert len({run["trace_hash"] for run in runs}) == 3


def _simulate_in_subprocess(*options: str, hash_seed: str) -> dict[str, list[dict[str, object]]]:
    """Run ``manage.py simulate --json`` in a subprocess, and return its parsed output."""
    environment = {
        **os.environ,
        "PYTHONHASHSEED": hash_seed,
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.local",
    }
    process = subprocess.run(
        [sys.executable, "manage.py", "simulate", "--json", *options],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        timeout=100,
        check=False,
    )
    assert process.returncode == 0, process.stderr
    document: dict[str, list[dict[str, object]]] = json.loads(process.stdout)
    return document


def _simulate_in_process(*options: str) -> None:
    """Run ``manage.py simulate --json`` in this process. It prints its result to stdout."""
    try:
        run_bank_command(["manage.py", "simulate", "--json", *options])
    except SystemExit as end:
        if end.code:
            raise


@pytest.mark.long
def test_command_prints_the_expected_json_fields(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    schedule_path = tmp_path / "faults.json"
    schedule_path.write_text(
        json.dumps([{"at_us": 100_000, "kind": "crash_leader", "node": 1, "for_us": 300_000}])
    )
    _simulate_in_process("--seed", "7", "--steps", "3000", "--schedule", str(schedule_path))
    document = json.loads(capsys.readouterr().out)
    assert (document["seeds"], document["passed"], document["failures"]) == (1, 1, [])
    (run,) = document["runs"]
    assert document["steps_per_second_by_nodes"] == {str(run["nodes"]): document["steps_per_second"]}
    assert document["steps_per_second"] > 0
    assert run["seed"] == 7 and len(str(run["trace_hash"])) == 32
    coverage = run["coverage"]
    assert isinstance(coverage, dict)
    assert set(coverage) == {"committed", "cross", "convoys", "migrated", "elections", "crashes", "faults"}
    assert coverage["faults"] == {"crash_leader": 1} and coverage["crashes"] >= 1


def test_a_violation_is_printed_before_its_schedule_is_shrunk(monkeypatch, capsys) -> None:
    printed = []
    monkeypatch.setattr("bankweb.cli.management._link_to_run", lambda run: "")
    monkeypatch.setattr(
        "consensus.simulation.run.shrink", lambda *arguments: printed.append(capsys.readouterr().err) or []
    )
    with pytest.raises(SystemExit):
        _simulate_in_process("--seed", "1", "--steps", "1000", "--jobs", "1", "--without", "majority-accepts")
    (failure,) = json.loads(capsys.readouterr().out)["failures"]
    (before_shrinking,) = printed
    assert f"{failure['invariant']}\n  {failure['detail']}" in before_shrinking
    assert failure["schedule"] == []


def test_random_seeds_are_printed_and_then_run(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("secrets.randbelow", lambda bound: 6)
    _simulate_in_process("--random-seeds", "2", "--steps", "50", "--jobs", "1", "--scenario", "calm")
    output = capsys.readouterr()
    assert "--seeds 7..8" in output.err
    assert [run["seed"] for run in json.loads(output.out)["runs"]] == [7, 8]


SCHEDULED_SCENARIOS = [name for name, scenario in SCENARIOS.items() if not scenario.theme]


@pytest.mark.long
@pytest.mark.parametrize("name", sweep(SCHEDULED_SCENARIOS, SCHEDULED_SCENARIOS[::4]))
def test_scenario_injects_only_its_declared_faults(name: str) -> None:
    run = run_seed(1, 3_000, scenario=name)
    assert run.failure is None, run.failure
    assert run.coverage["committed"] >= COMMITS and run.coverage["cross"]
    assert set(run.coverage["faults"]) <= set(SCENARIOS[name].kinds)
    assert bool(run.coverage["migrated"]) is bool(SCENARIOS[name].move_every_us)


@pytest.mark.long
def test_saved_run_supplies_its_seed_steps_and_scenario(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    saved_run_path = tmp_path / "kept.json"
    saved_run_path.write_text(json.dumps({"seed": 3, "steps": 700, "scenario": "calm", "schedule": []}))
    _simulate_in_process("--schedule", str(saved_run_path))
    (run,) = json.loads(capsys.readouterr().out)["runs"]
    assert run["seed"] == 3 and run["trace_hash"] == run_seed(3, 700, [], scenario="calm").trace_hash


@pytest.mark.parametrize(
    ("options", "expected_error"),
    [
        (("--scenario", "flood"), "invalid choice: 'flood'"),
        (("--seeds", "3..1"), "'3..1' holds no seed"),
        (("--seed", "x"), "invalid int value: 'x'"),
        (("--schedule", "no-such-file"), "no-such-file"),
        (("--steps", "0"), "--steps has to be at least 1"),
    ],
)
def test_command_explains_invalid_options(
    options: tuple[str, ...], expected_error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as exit_info:
        _simulate_in_process(*options)
    assert exit_info.value.code == 2
    assert expected_error in capsys.readouterr().err


@pytest.mark.long
def test_encoding_messages_does_not_change_the_run() -> None:
    """Nodes share no state through message objects, so encoding every message changes nothing."""
    config = draw_config(11)
    object_world, wire_world = (
        play(msgspec.structs.replace(config, wire=wire), 1_000)[0] for wire in (False, True)
    )
    assert object_world.trace_hash == wire_world.trace_hash


@pytest.mark.long
def test_parallel_jobs_do_not_change_results() -> None:
    seeds = range(2, 5)  # these seeds give small banks; one of the two processes has to run several
    single_process_hashes = [run.trace_hash for run in run_seeds(seeds, 300, jobs=1)]
    assert [run.trace_hash for run in run_seeds(seeds, 300, jobs=2)] == single_process_hashes


@pytest.mark.long
@pytest.mark.parametrize(
    ("first_seed", "steps", "commits"),
    [
        # Seed 35 fails early and is quick to shrink. The defect appears while faults are being injected, so
        # this case skips the fault-free phase that waits for commits.
        (35, 1_100, 0),
        pytest.param(4, STEPS, COMMITS, marks=pytest.mark.deep),
    ],
)
def test_failing_schedule_is_shrunk_and_still_fails(
    monkeypatch: pytest.MonkeyPatch, first_seed: int, steps: int, commits: int
) -> None:
    mutations.promise_forgotten_at_restart(monkeypatch)
    monkeypatch.setattr("consensus.simulation.run.COMMITS", commits)
    runs = (run_seed(seed, steps) for seed in range(first_seed, 100))
    run = next(run for run in runs if run.failure is not None)
    failure = run.failure
    unshrunk_failure = run_seed(run.seed, steps, small=False).failure
    assert failure is not None and unshrunk_failure is not None
    assert failure.invariant == unshrunk_failure.invariant == "promise never goes back"
    assert 0 < len(failure.schedule) < len(unshrunk_failure.schedule)
    replayed_run = run_seed(run.seed, steps, msgspec.convert(failure.schedule, list[Fault]), small=False)
    assert replayed_run.failure is not None and replayed_run.failure.invariant == failure.invariant


@pytest.mark.parametrize(("steps", "tries"), [(1_000_000, 3), (4_000_000, 0)])
def test_a_long_failure_is_reported_after_few_tries_to_shrink_it(monkeypatch, steps, tries):
    played = []

    def fail_late(config, *_, **__):
        played.append(world := World(config))
        world.steps, world.now_us = steps, 120_000_000
        return world, Violation("liveness", "no commits") if len(played) == 1 else None

    monkeypatch.setattr("consensus.simulation.run.play", fail_late)
    assert run_seed(35).failure.invariant == "liveness"
    assert len(played) == 1 + tries


def test_shrink_keeps_only_the_faults_that_cause_the_failure() -> None:
    faults = [Fault(at_us, "crash") for at_us in range(40)]
    needed_times = {7, 23}
    shrunk_faults = shrink(faults, lambda candidate: needed_times <= {fault.at_us for fault in candidate})
    assert {fault.at_us for fault in shrunk_faults} == needed_times
    assert shrink(faults, lambda candidate: False) == faults
    assert shrink(faults, lambda candidate: True) == []


# --- components ----------------------------------------------------------------------------


def test_delays_on_a_link_do_not_depend_on_other_links() -> None:
    profile = Profile(loss=0.2, duplicate=0.2, tail=0.2)
    quiet_network, busy_network = Network(5, profile), Network(5, profile)
    delays_per_message = []
    for i in range(200):
        if i % 3:
            busy_network.delays(2, 1)
        delays_per_message.append(busy_network.delays(1, 2))
    assert delays_per_message == [quiet_network.delays(1, 2) for _ in range(200)]
    assert {len(delays) for delays in delays_per_message} == {0, 1, 2}  # lost, delivered, duplicated


def test_cut_link_drops_messages_in_one_direction_only() -> None:
    network = Network(1, Profile())
    network.cut(1, 2)
    assert network.delays(1, 2) == () and network.delays(2, 1)
    network.heal_all()
    assert network.delays(1, 2)


def test_loss_and_duplication_rates_match_the_profile() -> None:
    network = Network(3, Profile(loss=0.1, duplicate=0.3))
    copies_per_message = [len(network.delays(1, 2)) for _ in range(5_000)]
    assert 400 < copies_per_message.count(0) < 600
    assert 1_350 < copies_per_message.count(2) < 1_650


@pytest.mark.parametrize("drift_ppm", [-5_000, 0, 37, 5_000])
def test_clock_converts_local_time_to_the_earliest_world_time(drift_ppm: int) -> None:
    clock = Clock(offset_us=12_345, drift_ppm=drift_ppm)
    for local_us in (20_000, 1_000_000, 123_456_789):
        world_us = clock.world(local_us)
        assert clock.local(world_us) >= local_us > clock.local(world_us - 1)


def test_random_streams_are_reproducible_and_differ_by_name() -> None:
    first, second, other = SeededRandom(1, "a"), SeededRandom(1, "a"), SeededRandom(1, "b")
    first_draws = [first.below(1_000) for _ in range(5)]
    assert first_draws == [second.below(1_000) for _ in range(5)] != [other.below(1_000) for _ in range(5)]
    assert {first.between(3, 5) for _ in range(100)} == {3, 4, 5}
    assert len(first.raw(11)) == 11


def test_lowered_limits_are_restored() -> None:
    from consensus.core.paxos import paxos

    production_value = paxos.FETCH_SLOTS_MAX
    with tightened({"consensus.core.paxos.paxos:FETCH_SLOTS_MAX": 3}):
        assert paxos.FETCH_SLOTS_MAX == 3
    assert production_value == paxos.FETCH_SLOTS_MAX
    with tightened({name: choices[-1] for name, choices in CHOICES.items()}):
        assert production_value == paxos.FETCH_SLOTS_MAX, "the last choice is the production value"


def test_schedule_files_load_in_every_format_and_invalid_ones_are_rejected(tmp_path: Path) -> None:
    faults = schedule.draw(4, (1, 2, 3), schedule.KINDS, gap_us=50_000, until_us=3_000_000)
    assert faults == schedule.draw(4, (1, 2, 3), schedule.KINDS, gap_us=50_000, until_us=3_000_000)
    assert [fault.at_us for fault in faults] == sorted(fault.at_us for fault in faults)
    path = tmp_path / "schedule.json"
    faults_as_json = schedule.to_plain(faults)
    path.write_text(json.dumps(faults_as_json))
    assert schedule.load(path) == schedule.Replay(faults)
    path.write_text(
        json.dumps({"failures": [{"seed": 7, "step": 99, "steps": 800, "schedule": faults_as_json}]})
    )
    assert schedule.load(path) == schedule.Replay(faults, 7, 800)
    path.write_text(json.dumps({"seed": 7, "schedule": faults_as_json, "invariant": "agreement"}))
    assert schedule.load(path) == schedule.Replay(faults, 7, invariant="agreement")
    for invalid_text in ("", "[{}]", '[{"at_us":1,"kind":"flood"}]', '{"failures":[]}', "7", "{}"):
        path.write_text(invalid_text)
        with pytest.raises(ScheduleError):
            schedule.load(path)


@pytest.mark.long
def test_several_clusters_run_side_by_side() -> None:
    config = Config(seed=3, topology=topology_of(3, accounts=10, balance=50, clusters=2), clients=1)
    world = World(config)
    world.run(3_000)
    settle(world)
    assert len(world.clients) == 2
    assert all(client.committed for client in world.clients.values())
    assert {checker.bank.total for checker in world.checkers.values()} == {500}

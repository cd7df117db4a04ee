"""Without faults, a client that sends one transaction after the other never meets a lock abort."""

import msgspec
import pytest

from consensus.simulation.config import Config
from consensus.simulation.network import QUIET
from consensus.simulation.run import play
from consensus.simulation.scenarios import scenario_config
from consensus.simulation.wait_die import WaitDie

INVARIANT = "a lone client meets no lock"


def broken_invariant(config: Config, steps: int = 3_000) -> str | None:
    world, violation = play(config, steps)
    assert len(world.clients) == 1
    assert violation is not None or world.clients[1].cross_cluster_commits > 20
    return None if violation is None else violation.invariant


def wait_die_config() -> Config:
    return msgspec.structs.replace(scenario_config("lone-client", 1), has_convoys=False)


def slow_disks_config() -> Config:
    """Logging a decision takes longer than a transaction may wait for a lock."""
    config = wait_die_config()
    timings = msgspec.structs.replace(config.topology.timings, lock_wait_ms=5)
    topology = msgspec.structs.replace(config.topology, timings=timings)
    return msgspec.structs.replace(config, topology=topology, profile=QUIET, sync_us=8_000)


@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(n, marks=pytest.mark.deep) for n in range(3, 40))])
@pytest.mark.parametrize("has_convoys", [True, False])
def test_no_lock_abort(seed: int, has_convoys: bool) -> None:
    config = msgspec.structs.replace(scenario_config("lone-client", seed), has_convoys=has_convoys)
    assert broken_invariant(config) is None


def test_dying_without_asking_the_coordinator_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    def presume_pending(self: WaitDie, *_: object, **__: object) -> None:
        self.on_pending(self._state().cross.prepared)

    monkeypatch.setattr(WaitDie, "_judge", presume_pending)
    assert broken_invariant(wait_die_config()) == INVARIANT


def test_the_wait_for_a_decided_transaction_does_not_time_out(monkeypatch: pytest.MonkeyPatch) -> None:
    assert broken_invariant(slow_disks_config(), 6_000) is None
    monkeypatch.setattr(WaitDie, "_is_about_to_start", lambda self, waiter: False)
    assert broken_invariant(slow_disks_config(), 6_000) == INVARIANT

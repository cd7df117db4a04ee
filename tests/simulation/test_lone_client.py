"""Without faults, a client that sends one transaction after the other never meets a lock abort."""

import msgspec
import pytest

from consensus.core.scheduler import Scheduler
from consensus.simulation.config import Config
from consensus.simulation.network import QUIET
from consensus.simulation.run import play
from consensus.simulation.scenarios import scenario_config

INVARIANT = "a lone client meets no lock"


def broken_invariant(config: Config, steps: int = 3_000) -> str | None:
    world, violation = play(config, steps)
    assert len(world.clients) == 1
    assert violation is not None or world.clients[1].cross_cluster_commits > 20
    return None if violation is None else violation.invariant


def slow_disks_config() -> Config:
    """Logging a decision takes longer than a transaction may wait for a lock."""
    config = scenario_config("lone-client", 1)
    timings = msgspec.structs.replace(config.topology.timings, lock_wait_ms=5)
    topology = msgspec.structs.replace(config.topology, timings=timings)
    return msgspec.structs.replace(config, topology=topology, profile=QUIET, sync_us=8_000)


@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(n, marks=pytest.mark.deep) for n in range(3, 40))])
def test_no_lock_abort(seed: int) -> None:
    assert broken_invariant(scenario_config("lone-client", seed)) is None


def test_dying_without_asking_the_coordinator_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    def presume_pending(self: Scheduler, *_: object, **__: object) -> None:
        self.give_way_to(dict.fromkeys(self._state().cross.prepared, self._ctx.now_us))

    monkeypatch.setattr(Scheduler, "_judge", presume_pending)
    assert broken_invariant(scenario_config("lone-client", 1)) == INVARIANT


def test_the_wait_for_a_decided_transaction_does_not_time_out(monkeypatch: pytest.MonkeyPatch) -> None:
    assert broken_invariant(slow_disks_config(), 6_000) is None
    monkeypatch.setattr(Scheduler, "_blame", lambda self, waiter: list(self.waits_for(waiter)))
    assert broken_invariant(slow_disks_config(), 6_000) == INVARIANT

"""A simulated node defers idle heartbeats until it has other work, as a real node does.

An idle heartbeat only shows that its sender is alive. ``Config.lazy`` turns the deferral on.
"""

from typing import Any

import pytest

from consensus.core.step_io import InputGroup, Receive
from consensus.protocol.messages.paxos import Heartbeat
from consensus.simulation.client_requests import Habits
from consensus.simulation.config import Config, draw_config, topology_of
from consensus.simulation.node import SimNode
from consensus.simulation.world import World

WARM_UP_US = 1_000_000


def record_heartbeat_steps(lazy: bool, monkeypatch: pytest.MonkeyPatch) -> list[tuple[int, list[int]]]:
    """Run an idle cluster, and watch a follower for one second after the warm-up.

    For each step that handles heartbeats, returns their number and how many microseconds each one waited.
    """
    heartbeat_steps: list[tuple[int, list[int]]] = []
    original_step = SimNode.step

    def recording_step(self: SimNode, now_us: int, input: Any) -> Any:
        inputs = [*self.inbox, *(input.inputs if isinstance(input, InputGroup) else [input])]
        heartbeats = [
            item for item in inputs if isinstance(item, Receive) and isinstance(item.messages[0], Heartbeat)
        ]
        if self.id == 2 and heartbeats and now_us > WARM_UP_US:
            local_now_us = self.clock.local(now_us)
            waits_us = [local_now_us - beat.arrived_us if beat.arrived_us else 0 for beat in heartbeats]
            heartbeat_steps.append((len(heartbeats), waits_us))
        return original_step(self, now_us, input)

    monkeypatch.setattr(SimNode, "step", recording_step)
    habits = Habits(tick_min_us=1 << 40, tick_max_us=1 << 41)  # the client never acts
    world = World(Config(seed=1, topology=topology_of(3, 10, 100), clients=1, habits=habits, lazy=lazy))
    world.run_for(2 * WARM_UP_US)
    leaders = [n for n, node in world.nodes.items() if node.replica is not None and node.replica.leads]
    assert leaders == [1]
    return heartbeat_steps


def test_lazy_follower_processes_idle_heartbeats_late_and_in_groups(monkeypatch: pytest.MonkeyPatch) -> None:
    eager_steps = record_heartbeat_steps(lazy=False, monkeypatch=monkeypatch)
    monkeypatch.undo()
    lazy_steps = record_heartbeat_steps(lazy=True, monkeypatch=monkeypatch)
    assert all(step == (1, [0]) for step in eager_steps)
    assert len(lazy_steps) < len(eager_steps) / 2
    assert any(count > 1 and max(waits_us) > 20_000 for count, waits_us in lazy_steps)
    assert sum(count for count, _ in lazy_steps) > len(eager_steps) / 2


def test_random_configurations_include_lazy_and_eager_nodes() -> None:
    assert {draw_config(seed).lazy for seed in range(1, 20)} == {False, True}

"""The stage's beats against the simulator's own state. ``tests/web/stagetruth.mjs`` compares them."""

import json
import subprocess
from collections.abc import Sequence
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from consensus.core.step_io import Event
from consensus.protocol.messages.base import Message
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.simulation.node import SimNode
from consensus.simulation.run import config_of
from consensus.simulation.small_limits import tightened
from consensus.simulation.tracing import TracedWorld, Tracer
from consensus.simulation.world import World
from consensus.trace.slot_summary import slot_fields
from tests.programs import require_nodejs

COMPARER = Path(__file__).parents[1] / "web" / "stagetruth.mjs"
STEPS = 1_500
SLOTS_BACK = 12


class Witness(Tracer):
    """Notes, beside the trace, what the replicas and the network really hold. ``q`` counts trace events."""

    def __init__(self, topology: Topology, seed: int) -> None:
        self.lines: list[bytes] = []
        super().__init__(topology, seed, self.lines.append)
        self.states: dict[NodeId, list[dict[str, Any]]] = {node: [] for node in topology.nodes}
        """After each step that changed a node, the parts that changed."""
        self.messages: dict[tuple[NodeId, NodeId, int], dict[str, Any]] = {}
        self.chosen: dict[str, int] = {}
        """By "<cluster> <slot>": how many events there were when a majority had it on disk in one ballot."""
        self._latest: dict[NodeId, dict[str, Any]] = {node: {} for node in topology.nodes}
        self._lives: dict[NodeId, int] = {}
        self._values: dict[bytes, str] = {}

    @property
    def q(self) -> int:
        return len(self.lines) - 1

    def stepped(self, world: TracedWorld, node: SimNode, events: list[Event]) -> None:
        before = self.q
        self._note_choices(node)
        # When several nodes start at once, the trace reports them all at the first one's step.
        started = [
            other for other in world.nodes.values() if other.up and self._lives.get(other.id) != other.life
        ]
        super().stepped(world, node, events)
        for changed in (node, *started):
            self._note(changed, before)

    def _note(self, node: SimNode, before: int) -> None:
        self._lives[node.id] = node.life
        replica = node.replica
        assert replica is not None
        log, bank = replica.acceptor.log, replica.machine.state
        held = [(slot, log.get(slot)) for slot in range(log.watermark - SLOTS_BACK, log.last + 1)]
        state = {
            "leads": replica.leader is not None,
            "ballot": list(replica.acceptor.promised),
            "chosen": log.watermark,
            "log": {slot: self._value(entry.value) for slot, entry in held if entry},
            "ballots": {slot: list(entry.ballot) for slot, entry in held if entry and slot > log.watermark},
            "balances": {account.id: account.balance for account in bank.accounts.values()},
            "locks": sorted(bank.cross.locks),
            "frozen": sorted(bank.moves.migrating),
            "phases": {
                f"{replica.ctx.cluster.id}.{n}": batch.phase for n, batch in bank.moves.batches.items()
            },
            "steps": {f"{source}.{n}": batch.step for (source, n), batch in bank.moves.incoming.items()},
        }
        changed = {name: part for name, part in state.items() if part != self._latest[node.id].get(name)}
        self._latest[node.id] = state
        if changed:
            self.states[node.id].append({"before": before, "after": self.q, **changed})

    def _note_choices(self, node: SimNode) -> None:
        checker = node.checker
        for slot in islice(reversed(checker.chosen), SLOTS_BACK * 10):
            self.chosen.setdefault(f"{checker.cluster.id} {slot}", self.q)

    def _value(self, encoded: bytes) -> str:
        if encoded not in self._values:
            self._values[encoded] = slot_fields(encoded)["value"]
        return self._values[encoded]

    def sent(
        self, world: TracedWorld, source: NodeId, to: NodeId, data: bytes, message: Message, lost: bool
    ) -> int:
        before = self.q
        self._note_choices(world.nodes[source])
        number = super().sent(world, source, to, data, message, lost)
        if self.q > before:
            self.messages[source, to, number] = {
                "from": source, "to": to, "type": type(message).__name__, "slot": getattr(message, "slot", 0),
                "before": before, "after": self.q,
            }  # fmt: skip
        return number

    def received(self, world: TracedWorld, source: NodeId, to: NodeId, message: Message, number: int) -> None:
        super().received(world, source, to, message, number)
        if (source, to, number) in self.messages:
            self.messages[source, to, number]["arrived"] = self.q


def compare(seeds: Sequence[int], folder: Path) -> dict[str, Any]:
    require_nodejs()
    for seed in seeds:
        config = config_of(seed)
        witness = Witness(config.topology, seed)
        with tightened(config.tight):
            world = World(config)
            world.tracer = witness
            world.run(STEPS)
        messages = list(witness.messages.values())
        truth = json.dumps({"states": witness.states, "messages": messages, "chosen": witness.chosen})
        (folder / f"{seed}.ndjson").write_bytes(b"\n".join([truth.encode(), *witness.lines]))
    result = subprocess.run(["node", COMPARER, folder], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    report: dict[str, Any] = json.loads(result.stdout)
    return report


@pytest.mark.parametrize(
    "seeds",
    [(1, 37, 110), pytest.param(range(200), marks=[pytest.mark.deep, pytest.mark.timeout(1_800)])],
    ids=["sample", "200"],
)
def test_every_beat_shows_what_the_simulator_holds(seeds: Sequence[int], tmp_path: Path) -> None:
    report = compare(seeds, tmp_path)
    assert report["wrong"] == []
    assert report["unknown"] < report["compared"]["cell"] / 20, "too many cells are drawn as unknown"
    assert min(report["compared"].values()) > len(seeds), report["compared"]
    assert {"fault", "elected", "vote", "caught up", "applied"} <= set(report["kinds"])
    assert {"frozen", "copied", "flipped", "active", "rolled back"} <= set(report["batchStates"])
    assert report["convoys"] > 0, "a member is replayed with the steps of its convoy"

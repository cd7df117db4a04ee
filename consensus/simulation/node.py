"""One simulated node: the process around a replica, with its disk and clock.

It handles the replica's outputs by the same rules as a real node:

* It appends and syncs journal records in groups.
* It holds a message back until the records that the message depends on are synced.
* It writes checkpoints in pieces, and a checkpoint takes effect only when it is complete.
"""

from typing import Any, Final, NamedTuple

import msgspec

from consensus.core.replica.recovery import Rebuilt, rebuild
from consensus.core.replica.replica import Replica
from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import (
    Capture,
    CheckpointDone,
    Freeze,
    Input,
    InputGroup,
    Outputs,
    Persisted,
    Send,
    Thaw,
)
from consensus.protocol.topology import Topology
from consensus.protocol.types import Ballot, NodeId
from consensus.simulation.disk import Disk
from consensus.simulation.invariants import Checker, Violation
from consensus.simulation.seeded_random import key_of

PPM: Final = 1_000_000

FAR_US = 1 << 60


class Clock(msgspec.Struct):
    """A node's clock, ``drift_ppm`` too fast. *World time* is the simulator's; *local time* is this clock's.

    The replica sees only local time, which is monotonic like a real CLOCK_MONOTONIC.
    """

    offset_us: int = 0
    drift_ppm: int = 0
    paused_until_us: int = 0
    """World time until which the process is paused, as by SIGSTOP or an overloaded host."""

    def local(self, world_us: int) -> int:
        return self.offset_us + world_us * (PPM + self.drift_ppm) // PPM

    def world(self, local_us: int) -> int:
        """The earliest world time at which the node's clock shows ``local_us`` or more."""
        elapsed_local_us = local_us - self.offset_us
        # The inverse of local(), rounded up: -(-a // b) is the ceiling of a / b.
        return -(-elapsed_local_us * PPM // (PPM + self.drift_ppm))

    def pause(self, until_us: int) -> None:
        self.paused_until_us = max(self.paused_until_us, until_us)


class Idle(NamedTuple):
    """An *idle message*, which only shows that its sender is alive. The receiver defers it, to save work.

    ``number`` is its sequence number on the link, for the trace.
    """

    source: NodeId
    target: NodeId
    message: Any
    number: int
    arrived_us: int
    """Arrival time on the receiver's clock."""


class SimNode:
    """A node, which outlives the crashes of its process.

    ``life`` counts how often the process has started. ``replica`` is None while the process is down.
    A *frozen* node keeps running, but sends and receives nothing (the ``fail`` fault).
    """

    def __init__(
        self,
        seed: int,
        node: NodeId,
        topology: Topology,
        disk: Disk,
        clock: Clock,
        checker: Checker,
        policy: type[Scheduler] = Scheduler,
    ) -> None:
        self._policy = policy
        self.id = node
        self.disk = disk
        self.clock = clock
        self.checker = checker
        self.life = 0
        self.replica: Replica | None = None
        self.capture: Capture | None = None
        self.wake_us = FAR_US
        """When the node's next timer fires, on the simulator's clock."""
        self.wake_due_us = FAR_US
        """The time for which the replica requested its next timer, on the node's own clock."""
        self.disk_stuck = False
        """Set by faults: no sync completes while this is true."""
        self.disk_slowdown = 1
        """Set by faults: disk operations take this many times as long as usual."""
        self.sleeps = False
        """Set by storms: no timer fires while this is true."""
        self.replacements = 0
        """How often a new machine has taken this node's place."""
        self._seed = seed
        self._topology = topology
        self.inbox: list[Input] = []
        """Inputs that arrived in the current event-loop iteration. The next step processes them."""
        self.idle: list[Idle] = []
        self._waiting_sends: list[Send] = []

    @property
    def up(self) -> bool:
        return self.replica is not None

    @property
    def frozen(self) -> bool:
        return self.replica is not None and self.replica.frozen

    # --- lifecycle -------------------------------------------------------------------

    def format(self) -> None:
        first_ballot = Ballot(1, self._topology.cluster_by_node[self.id].first_leader)
        self.disk.format(first_ballot)
        self.checker.formatted(self.id, first_ballot)

    def boot(self, bootstrap: bool = False) -> None:
        assert self.replica is None
        self.life += 1
        recovered_state, _ = self.disk.recover(bootstrap)
        seed = key_of(self._seed, "life", self.id, self.life)
        # The replica computes wall-clock time as the node's clock plus this offset. The offset makes the wall
        # clock correct at the start of the simulation; it drifts from then on.
        wall_offset_us = -self.clock.offset_us
        self.replica = Replica(self.id, self._topology, recovered_state, seed, wall_offset_us, self._policy)
        self.wake_us = self.wake_due_us = FAR_US
        self.checker.booted(self.id, self.replica)

    def crash(self) -> None:
        assert self.replica is not None
        surviving_records = self.disk.crash()  # from a write that was in progress
        self.checker.synced(self.id, surviving_records)
        self.replica = None
        self.capture = None
        self.inbox = []
        self.idle = []
        self._waiting_sends = []

    def check_journal_alone(self) -> None:
        """Check that the node, restarted without its checkpoint, would treat no wrong value as chosen."""
        if self.disk.checkpoint_slot:
            try:
                self.checker.check_log(self.id, self._rebuilt(has_checkpoint=False).log, checked_to=0)
            except Violation as violation:
                raise Violation(violation.invariant, f"without its checkpoint, {violation.detail}") from None

    def _rebuilt(self, has_checkpoint: bool = True) -> Rebuilt:
        cluster = self._topology.cluster_by_node[self.id]
        return rebuild(self.disk.peek(has_checkpoint), self._topology, cluster)

    # --- steps -------------------------------------------------------------------------

    def step(self, now_us: int, input: Input) -> tuple[Outputs, list[Send]]:
        """Step the replica with the inputs in ``inbox``, followed by ``input``.

        Returns the replica's outputs, and the messages that may be sent now.
        """
        if self.inbox:
            input = InputGroup([*self.inbox, input])
            self.inbox = []
        replica = self.replica
        assert replica is not None
        outputs = replica.step(self.clock.local(now_us), input)
        checker = self.checker
        if outputs.persist:
            for append in outputs.persist:
                checker.appended(append.record)
            self.disk.append(outputs.persist)
        checker.stepped(self.id, self.life, replica)
        if outputs.checkpoint is not None:
            assert self.capture is None, "a second checkpoint while one is being written"
            self.capture = outputs.checkpoint
            self.disk.begin_checkpoint()
        if outputs.truncate_to:
            self.disk.drop_below(outputs.truncate_to)
        sends = self._release_sends(outputs.sends) if outputs.sends or self._waiting_sends else []
        return outputs, sends

    def _release_sends(self, sends: list[Send]) -> list[Send]:
        replica = self.replica
        assert replica is not None
        synced_position = replica.ctx.synced
        if self._waiting_sends:
            sends = self._waiting_sends + sends
            self._waiting_sends = []
        released_sends: list[Send] = []
        for send in sends:
            if send.after > synced_position:  # ``after`` is the journal position that must be synced first
                self._waiting_sends.append(send)
            elif not replica.frozen:
                self.checker.leaving(self.id, replica, send.message)
                released_sends.append(send)
        return released_sends

    def finish_sync(self) -> Persisted:
        position, records = self.disk.finish_write()
        was_learner = self.checker.is_marked(self.id)
        self.checker.synced(self.id, records)
        if was_learner and not self.checker.is_marked(self.id):
            self.checker.check_lost_votes(self.id, self._rebuilt().log)
        return Persisted(position)

    def write_checkpoint(self, rows: int) -> CheckpointDone | None:
        """Write up to ``rows`` more rows of the checkpoint, and return None.

        If no rows are left, commit the checkpoint instead, and return the input that reports this to the
        replica.
        """
        assert self.capture is not None
        if self.disk.stage(self.capture, rows):
            return None
        checkpoint_done = CheckpointDone(self.capture.slot)
        self.disk.commit_checkpoint(self.capture.replace)
        self.capture = None
        return checkpoint_done

    def freeze(self) -> Freeze:
        self._waiting_sends = []
        self.idle = []
        return Freeze()

    def thaw(self) -> Thaw:
        return Thaw()

"""A simulated run: processes the event queue, injects faults, starts audits and migrations.

A run is fully determined by its :class:`Config`. Each cluster has its own clients and invariant checker. The
invariants that span clusters are checked by ``World.whole``, a ``WholeBank``.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop
from typing import Final

from consensus.core.step_io import (
    Cut,
    Move,
)
from consensus.simulation.config import Config
from consensus.simulation.faults import Injector
from consensus.simulation.hosts import Hosts
from consensus.simulation.node import FAR_US
from consensus.simulation.schedule import Fault
from consensus.simulation.seeded_random import SeededRandom

POLL_INTERVAL_US: Final = 20_000
"""Interval, in virtual time, at which :meth:`World.run_until` polls its condition."""
STEPS_MAX: Final = 1 << 60
"""A step limit that no run reaches."""
PLAN: Final = b"moves of the run"
"""The id of the redistribution plan that all migrations of a run belong to."""


class World(Hosts):
    """A whole simulated bank: :class:`Hosts` plus scheduled faults, audits and migrations."""

    def __init__(self, config: Config) -> None:
        super().__init__(config)
        self.injector = Injector(self)
        self.events = 0
        """Number of queue events processed so far, including the current one."""
        self._faults = iter(config.schedule)
        self._queue_next_fault()
        if config.audit_every_us:
            self.push(config.audit_every_us, self._audit, 1)
        self._migration_rng = SeededRandom(config.seed, "mover")
        if config.move_every_us:
            self.push(config.move_every_us, self._move, 1)

    # --- running ---------------------------------------------------------------------

    def run(self, steps: int, end_us: int = FAR_US) -> None:
        """Process events until the replicas have made ``steps`` steps in total, or time passes ``end_us``.

        Raises:
            Violation: an invariant is broken.
        """
        queue = self._queue  # a heap; queue[0][0] is the due time of the next event
        while self.steps < steps and queue[0][0] <= end_us:
            self.events += 1
            due_us, _, action, argument = heappop(queue)
            if due_us > self.now_us:
                self.now_us = due_us
            action(argument)

    def run_until(
        self, condition: Callable[[], bool], within_us: int, look_us: int = POLL_INTERVAL_US
    ) -> bool:
        """Process events until ``condition`` holds, polling it every ``look_us``.

        Returns False if it does not hold within ``within_us``.
        """
        end_us = self.now_us + within_us
        while not condition():
            if self.now_us >= end_us:
                return False
            self.run_for(look_us)
        return True

    def run_for(self, duration_us: int) -> None:
        """Process the events of the next ``duration_us``."""
        end_us = self.now_us + duration_us
        self.run(STEPS_MAX, end_us)
        self.now_us = end_us

    def _queue_next_fault(self) -> None:
        """Queue the next fault of the schedule. Queuing one fault at a time keeps the queue short."""
        fault = next(self._faults, None)
        if fault is not None:
            self.push(fault.at_us, self._inject, fault)

    def _inject(self, fault: Fault) -> None:
        self._queue_next_fault()
        self.injector.inject(fault)

    def _audit(self, number: int) -> None:
        """Start audit ``number`` at one cluster, unless the faults have ended.

        An audit takes a *cut*, a consistent snapshot of all money. The other clusters join the audit when
        they receive the first cluster's messages.
        """
        if self.injector.ended:
            return
        clusters = self.config.topology.clusters
        cluster = clusters[number % len(clusters)]
        for member in cluster.members:
            replica = self.nodes[member].replica
            if replica is not None and replica.leads and not replica.frozen:
                self.step(self.nodes[member], Cut(number))
        self.push(self.now_us + self.config.audit_every_us, self._audit, number + 1)

    def _move(self, part: int) -> None:
        """Migrate a few accounts from one cluster to another, as part number ``part`` of :data:`PLAN`.

        Migrations normally stop when the faults end. If none has completed by then, they continue until one
        completes or the clients stop starting transactions.
        """
        if self.injector.ended and (
            self.whole.moved or all(client.draining for client in self.clients.values())
        ):
            return
        rng, clusters = self._migration_rng, self.config.topology.clusters
        source, destination = rng.pick(clusters), rng.pick(clusters)
        # If the same cluster was picked twice, nothing migrates this time.
        source_members = source.members if source is not destination else ()
        for member in source_members:
            replica = self.nodes[member].replica
            if replica is None or not replica.leads or replica.frozen:
                continue
            owned_accounts = sorted(replica.machine.state.accounts)
            if owned_accounts:
                accounts_to_move = {rng.pick(owned_accounts) for _ in range(rng.between(1, 4))}
                self.step(
                    self.nodes[member], Move(PLAN, part, destination.id, tuple(sorted(accounts_to_move)))
                )
                break
        self.push(self.now_us + self.config.move_every_us, self._move, part + 1)

    @property
    def committed(self) -> int:
        """Number of committed transactions, according to the replies that clients received."""
        return sum(client.committed for client in self.clients.values())

    @property
    def trace_hash(self) -> str:
        """Hash of all inputs and outputs of the replicas so far."""
        self._hash.update(self._pending_hash)
        self._pending_hash.clear()
        return self._hash.hexdigest()

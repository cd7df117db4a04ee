"""Rebuilds a replica's state, log and promise from its checkpoint and journal.

The *watermark* is the slot up to which the log is complete and chosen. If data is damaged, the node becomes a
*learner*, which does not vote until it has caught up.
"""

from __future__ import annotations

from typing import NamedTuple

from consensus.core.bank.state import BankState, StateError
from consensus.core.paxos.log import Log
from consensus.core.step_io import Recovered
from consensus.protocol.messages.records import (
    AcceptedValue,
    ChosenValue,
    LearnerMark,
    MemberLife,
    Promised,
    SegmentHead,
    Watermark,
)
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId


class Rebuilt(NamedTuple):
    state: BankState
    log: Log
    promised: Ballot
    learner: bool
    damage: str
    """A description of the damage found; empty if there is none."""
    lives: dict[NodeId, int]
    """The generation number of each member that was replaced."""


def rebuild(recovered: Recovered, topology: Topology, cluster: Cluster) -> Rebuilt:
    """Restore the checkpoint, and read the later slots from the journal. The replica applies them later."""
    damage = ""
    learner = recovered.learner
    try:
        state = BankState.restore(recovered.rows) if recovered.rows else genesis(topology, cluster)
    except StateError as error:
        damage = f"the checkpoint is damaged: {error}"
        learner = True
        state = genesis(topology, cluster)
    log = Log(state.slot)
    promised = BALLOT_NONE
    watermark = 0
    required_checkpoint = 0
    lives: dict[NodeId, int] = {}
    for record in recovered.records:
        if isinstance(record, AcceptedValue):
            if record.slot > log.floor:
                log.accept(record.slot, record.ballot, record.value)
            promised = max(promised, record.ballot)
            watermark = max(watermark, record.watermark)
        elif isinstance(record, ChosenValue):
            if record.slot > log.floor:
                log.learn(record.slot, record.ballot, record.value)
        elif isinstance(record, Promised):
            promised = max(promised, record.ballot)
        elif isinstance(record, Watermark):
            watermark = max(watermark, record.slot)
            required_checkpoint = max(required_checkpoint, record.checkpoint)
        elif isinstance(record, SegmentHead):
            promised = max(promised, record.promised)
            watermark = max(watermark, record.watermark)
            learner = learner or record.learner
            lives |= record.lives
        elif isinstance(record, MemberLife):
            lives[record.node] = record.life
        elif isinstance(record, LearnerMark):
            # A mark that ends the learner state counts only if this start has found no new damage or loss.
            learner = record.learner or bool(damage) or recovered.learner
    if state.slot < required_checkpoint and not damage:
        damage = (
            f"the checkpoint is at slot {state.slot}, but the journal builds on one at {required_checkpoint}"
        )
        learner = True
    if not damage:
        mark_chosen(log, watermark)
    return Rebuilt(state, log, promised, learner, damage, lives)


def mark_chosen(log: Log, watermark: int) -> None:
    """Mark slots up to the recorded watermark as chosen, as long as none is missing.

    This is safe because a watermark is recorded only when every slot up to it is in the log or in a durable
    checkpoint, and any later acceptance for such a slot has the same value. It is not safe if that checkpoint
    was lost: the journal may then hold a value below the watermark that was accepted but never chosen.
    """
    slot = log.watermark + 1
    while slot <= watermark and (entry := log.get(slot)) is not None:
        entry.chosen = True
        slot += 1
    log.advance()


def genesis(topology: Topology, cluster: Cluster) -> BankState:
    """The cluster's state before its first slot."""
    return BankState.genesis(
        topology.accounts, cluster.first_account, cluster.last_account, topology.initial_balance
    )

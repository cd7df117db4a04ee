"""Rebuilds a replica's state, log and promise from its checkpoint and journal.

If the stored data is damaged, the node starts as a learner.
"""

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


def rebuild(recovered: Recovered, topology: Topology, cluster: Cluster) -> Rebuilt:
    """Restore the state from the checkpoint, and the log above the checkpoint from the journal.

    The slots of that log are not applied here; the replica applies them once it runs.
    """
    damage = ""
    is_learner = recovered.learner
    try:
        state = (
            BankState.restore(recovered.rows)
            if recovered.rows
            else genesis(topology, cluster, recovered.incarnation)
        )
    except StateError as error:
        damage = f"the checkpoint is damaged: {error}"
        is_learner = True
        state = genesis(topology, cluster, recovered.incarnation)
    log = Log(state.slot)
    promised = BALLOT_NONE
    watermark = 0
    required_slot = 0  # the slot of the newest checkpoint that the journal refers to
    lives: dict[NodeId, int] = {}
    for record in recovered.records:
        if isinstance(record, AcceptedValue):
            if record.slot > log.truncated:
                log.accept(record.slot, record.ballot, record.value)
            promised = max(promised, record.ballot)
            watermark = max(watermark, record.watermark)
        elif isinstance(record, ChosenValue):
            if record.slot > log.truncated:
                log.learn(record.slot, record.ballot, record.value)
        elif isinstance(record, Promised):
            promised = max(promised, record.ballot)
        elif isinstance(record, Watermark):
            watermark = max(watermark, record.slot)
            required_slot = max(required_slot, record.checkpoint)
        elif isinstance(record, SegmentHead):
            promised = max(promised, record.promised)
            watermark = max(watermark, record.watermark)
            is_learner = is_learner or record.learner
            lives |= record.lives
        elif isinstance(record, MemberLife):
            lives[record.node] = record.life
        elif isinstance(record, LearnerMark):
            # The record may say that the node had caught up and stopped being a learner. Ignore that
            # if data was found damaged or lost during this startup.
            is_learner = record.learner or bool(damage) or recovered.learner
    if state.slot < required_slot and not damage:
        damage = f"the checkpoint is at slot {state.slot}, but the journal builds on one at {required_slot}"
        is_learner = True
    if not damage:
        restore_watermark(log, watermark)
    return Rebuilt(state, log, promised, is_learner, damage, lives)


def restore_watermark(log: Log, watermark: int) -> None:
    """Take the slots up to the recorded watermark as chosen, as long as none is missing.

    This is safe for two reasons. A watermark is recorded only when every slot up to it is in the log or in a
    durable checkpoint. And if such a slot is accepted again later, its value is the same.

    It is not safe if that checkpoint was lost. The journal may then hold a value below the watermark that was
    accepted but never chosen.
    """
    slot = log.watermark + 1
    while slot <= watermark and (entry := log.get(slot)) is not None:
        entry.chosen = True
        slot += 1
    log.advance()


def genesis(topology: Topology, cluster: Cluster, incarnation: int = 1) -> BankState:
    """The state of ``cluster`` at slot 0 of ``incarnation``.

    An heir also begins with the initial accounts of the clusters that retired into it in earlier
    incarnations. The accounts of a cluster that retired in this incarnation are not included: they arrive
    through migration entries in the log, which a learner may replay from this state.
    """
    balance = topology.initial_balance
    state = BankState.genesis(topology.accounts, cluster.first_account, cluster.last_account, balance)
    for retired in topology.retired:
        if retired.id != cluster.id and topology.heir_of(retired.id, before=incarnation) == cluster.id:
            for account in range(retired.first_account, retired.last_account + 1):
                state.accounts.add(account, balance, version=0, epoch=0)
    return state

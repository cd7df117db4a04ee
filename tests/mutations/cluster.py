"""Mutations of the protocol within one cluster.

Each mutation patches the code to break one rule that an implementer might forget. The tests then check that
the simulation notices. Defect numbers refer to the table of defects in ``tests/defects.md``.
"""

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from consensus.core import context
from consensus.core.bank.accounts import Accounts
from consensus.core.bank.origin import Origin
from consensus.core.bank.sessions import Session
from consensus.core.bank.state import BankState
from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.learner import Learner, Lives
from consensus.core.paxos.paxos import Catchup, Paxos
from consensus.core.paxos.reads import Freshness, IndexQueries, ReadIndex
from consensus.core.paxos.timers import Heartbeats
from consensus.core.replica import recovery, replica
from consensus.core.replica.checkpoints import Checkpoints
from consensus.core.replica.reads import Reads
from consensus.protocol.codec import CHUNK_BYTES, decode_batch
from consensus.protocol.messages.client import Level
from consensus.protocol.messages.paxos import Chosen, IndexReply, SlotValue
from consensus.protocol.quorums import Quorums
from consensus.protocol.types import BALLOT_NONE, Ballot
from consensus.sandbox.boards.unsafe import (
    accepted_is_chosen,
    accepted_only_in_memory,
    commit_by_slot_alone,
    lowest_ballot_wins,
    promise_only_in_memory,
    values_of_the_quorum_ignored,
)
from consensus.sandbox.boards.unsafe import (
    accepts_below_the_promise as accepts_below_the_promise,  # used as mutations.accepts_below_the_promise
)
from consensus.sandbox.boards.unsafe import (
    reads_without_a_round as reads_without_a_round,  # used as mutations.reads_without_a_round
)
from consensus.sandbox.boards.unsafe import (
    retries_run_again as retries_run_again,  # used as mutations.retries_run_again
)

Patch = pytest.MonkeyPatch
type Mutation = Callable[[Patch], None]

HUGE_SLOT = 1 << 60
FAR_FUTURE_US = 1 << 60
ENDLESS_LEASE_US = 1 << 61


def minority_decides(patch: Patch) -> None:
    """Defect 4: half of the members, rounded down, count as a majority."""
    patch.setattr(context, "quorums_of", lambda members: Quorums(*[max(1, members // 2)] * 2))


def own_vote_only_in_memory(patch: Patch) -> None:
    """Defect 1: the leader counts its own acceptance before that acceptance is on disk."""
    original_propose = Paxos.propose

    def propose(self: Paxos, *args: Any) -> int:
        slot = original_propose(self, *args)
        # Pretend for a moment that everything written so far is on disk.
        real_synced, self.ctx.synced = self.ctx.synced, self.ctx.position
        self.on_persisted()
        self.ctx.synced = real_synced
        return slot

    patch.setattr(Paxos, "propose", propose)


def promise_forgotten_at_restart(patch: Patch) -> None:
    """Defects 1 and 2: after a restart, the promise falls back to the highest accepted ballot."""
    original_rebuild = recovery.rebuild

    def rebuild(recovered: Any, topology: Any, cluster: Any) -> Any:
        rebuilt = original_rebuild(recovered, topology, cluster)
        accepted_ballots = [
            record.ballot
            for record in recovered.records
            if hasattr(record, "ballot") and hasattr(record, "value")
        ]
        return rebuilt._replace(promised=max(accepted_ballots, default=BALLOT_NONE))

    patch.setattr(replica, "rebuild", rebuild)


def merged_values_are_chosen(patch: Patch) -> None:
    """Defect 5: a new leader treats the accepted values that its election collected as chosen."""
    original_become_leader = Paxos._become_leader

    def become_leader(self: Paxos, values: dict[int, SlotValue], quorum: list[int]) -> None:
        original_become_leader(self, values, quorum)
        for slot in values:
            self.log.get(slot).chosen = True
        self.log.advance()

    patch.setattr(Paxos, "_become_leader", become_leader)


def gap_repair_tells_accepted_values(patch: Patch) -> None:
    """Defect 7: a node fills a peer's gaps with values that are accepted but may not be chosen."""

    def on_fetch(self: Catchup, sender: int, message: Any) -> None:
        log = self.acceptor.log
        values = []
        for slot in range(message.first, message.last + 1):
            entry = log.get(slot)
            if entry is not None and sum(len(slot_value.value) for slot_value in values) < CHUNK_BYTES:
                values.append(SlotValue(slot, entry.ballot, True, entry.value))
        self.ctx.send((sender,), Chosen(log.watermark, log.truncated, values))

    patch.setattr(Catchup, "on_fetch", on_fetch)


def gaps_stay(patch: Patch) -> None:
    """Defect 8: a node never fetches the slots that are missing from its log."""
    patch.setattr(Catchup, "fetch_up_to", lambda self, target, source: None)


def reads_join_an_earlier_round(patch: Patch) -> None:
    """Defect 33: a read is confirmed by acknowledgements of heartbeats that preceded the read."""
    original_start = ReadIndex.start
    patch.setattr(ReadIndex, "start", lambda self, round: original_start(self, 0))


def indexes_without_a_round(patch: Patch) -> None:
    """Defect 12: a leader gives followers a read index without confirming that it still leads."""

    def on_query(self: Reads, sender: int, message: Any, watermark: int) -> None:
        self.ctx.send((sender,), IndexReply(message.nonce, watermark))

    patch.setattr(Reads, "on_query", on_query)


def indexes_are_not_waited_for(patch: Patch) -> None:
    """A follower answers a read without waiting until it has applied the log up to the read index."""
    original_ready = IndexQueries.ready
    patch.setattr(IndexQueries, "ready", lambda self, applied: original_ready(self, HUGE_SLOT))


def ages_are_not_checked(patch: Patch) -> None:
    """A follower that has any estimate of its staleness answers bounded reads, whatever their bound."""
    patch.setattr(Freshness, "within", lambda self, age_us, applied: self.since_us is not None)


def ages_count_from_arrival(patch: Patch) -> None:
    """A follower measures its staleness from a heartbeat's arrival, ignoring the time in transit."""
    original_on_heartbeat = Freshness.on_heartbeat

    def on_heartbeat(self: Freshness, beat: Any) -> None:
        original_on_heartbeat(self, beat)
        self.since_us, self.slot = self._ctx.now_us, beat.watermark

    patch.setattr(Freshness, "on_heartbeat", on_heartbeat)


def versions_are_not_waited_for(patch: Patch) -> None:
    """A replica answers a read-your-writes read even if it has not applied the client's writes."""
    original_satisfies_level = Reads._satisfies_level

    def satisfies_level(self: Reads, state: BankState, item: Any, leads: bool) -> bool:
        return item.level == Level.RYW or original_satisfies_level(self, state, item, leads)

    patch.setattr(Reads, "_satisfies_level", satisfies_level)


def decisions_are_not_waited_for(patch: Patch) -> None:
    """A read ignores a prepared transaction on its account, even if the transaction has committed."""
    patch.setattr(Reads, "_in_doubt", lambda self, state, item: False)


def leases_do_not_end(patch: Patch) -> None:
    """Defect 12: a leader's lease never expires."""
    patch.setattr(
        Heartbeats, "lease_until_us", property(lambda self: ENDLESS_LEASE_US if self.confirmed_us else 0)
    )


def settled_numbers_run_again(patch: Patch) -> None:
    """Defect 15: a late duplicate of a finished transaction runs as a new transaction."""
    patch.setattr(Session, "accepts", lambda self, number: True)


def checkpoint_of_a_moving_state(patch: Patch) -> None:
    """Defect 10: a checkpoint picks up changes that are made to accounts while it is being written."""
    rows = Accounts.rows
    patch.setattr(Accounts, "rows", lambda self, ids: (next(rows(self, [id])) for id in list(ids)))


def gaps_above_the_own_watermark(patch: Patch) -> None:
    """Defect 34: a candidate that is behind becomes leader without first fetching the chosen slots."""
    original_recover = Paxos._recover

    def recover(self: Paxos) -> None:
        self.election.target = 0  # the slot up to which the candidate must catch up
        original_recover(self)

    patch.setattr(Paxos, "_recover", recover)


def lost_disk_votes_on(patch: Patch) -> None:
    """Defect 37: a node that lost its disk votes immediately, without being rebuilt from its peers."""
    original_start = Learner.start

    def start(self: Learner) -> None:
        original_start(self)
        self.acceptor.learner = False
        self.timer.deadline_us = FAR_FUTURE_US  # until it hears from a leader

    patch.setattr(Learner, "start", start)


def learner_adopts_nothing(patch: Patch) -> None:
    """Defect 37: a node that is rebuilt from its peers copies their state, but makes no promise."""
    original_promise = Acceptor.promise

    def promise(self: Acceptor, ballot: Ballot, **details: Any) -> int:
        return self.ctx.position if self.learner else original_promise(self, ballot, **details)

    patch.setattr(Acceptor, "promise", promise)


def damaged_checkpoint_is_no_hurry(patch: Patch) -> None:
    """Defect 43: a rebuilt node votes again while its checkpoint on disk is still damaged or too old."""
    original_init = Learner.__init__

    def init(self: Learner, *parts: Any, checkpoint_damaged: bool) -> None:
        original_init(self, *parts, checkpoint_damaged=False)

    patch.setattr(Learner, "__init__", init)


def old_lives_count(patch: Patch) -> None:
    """Defect 46: a member records that a node was replaced, but still accepts the old node's messages."""
    # The original method still runs, to record the new life.
    original_admits = Lives.admits
    patch.setattr(Lives, "admits", lambda self, sender, life: original_admits(self, sender, life) or True)


def lives_only_in_memory(patch: Patch) -> None:
    """Defect 46: after a restart, a member has forgotten which other nodes were replaced."""
    original_init = Lives.__init__
    patch.setattr(
        Lives, "__init__", lambda self, ctx, known: original_init(self, ctx, {ctx.me: known.get(ctx.me, 0)})
    )


def truncation_of_unchosen_slots(patch: Patch) -> None:
    """Defect 40: the log is truncated as if the checkpoint covered all of its slots."""
    original_on_done = Checkpoints.on_done

    def on_done(self: Checkpoints, slot: int) -> None:
        original_on_done(self, slot)
        if self._ctx.out.truncate_to:
            self._ctx.out.truncate_to = self._acceptor.log.last

    patch.setattr(Checkpoints, "on_done", on_done)


def lost_accepts_stay_lost(patch: Patch) -> None:
    """Defect 8: the leader never resends an Accept."""
    patch.setattr(Paxos, "_resend", lambda self, leader: None)


def leader_stays_without_a_majority(patch: Patch) -> None:
    """Defects 4 and 12: a leader does not step down when it stops hearing from a majority."""
    patch.setattr(Heartbeats, "majority_seen_within", lambda self, span_us: True)


def stuck_disk_goes_unnoticed(patch: Patch) -> None:
    """Defect 31: a leader whose disk has stalled keeps sending heartbeats."""
    original_propose = Paxos.propose

    def propose(self: Paxos, *args: Any) -> int:
        slot = original_propose(self, *args)
        # Date the proposal in the future, so that its disk write never looks overdue.
        position, unsynced_slot, _ = self.leader.unsynced.pop()
        self.leader.unsynced.append((position, unsynced_slot, FAR_FUTURE_US))
        return slot

    patch.setattr(Paxos, "propose", propose)


def no_prevote(patch: Patch) -> None:
    """Defect 32: a node that hears from no leader sends Prepare without a pre-vote, raising all promises."""
    original_campaign = Paxos.campaign

    def campaign(self: Paxos) -> None:
        original_campaign(self)
        self._prepare()

    patch.setattr(Paxos, "campaign", campaign)


def overtaken_values_are_revived(patch: Patch) -> None:
    """Defect 50: a new leader proposes an old leader's values again, even behind a newer leader's."""
    patch.setattr(Paxos, "_in_primary_order", lambda self, values: values)


def values_count_by_their_first_ballot(patch: Patch) -> None:
    """Primary order goes by the ballot that made a value, although a later one may have chosen it."""
    in_primary_order = Paxos._in_primary_order

    def by_first_ballot(self: Paxos, values: dict[int, SlotValue]) -> dict[int, SlotValue]:
        first = {slot: replace(each, ballot=decode_batch(each.value).ballot) for slot, each in values.items()}
        return {slot: values[slot] for slot in in_primary_order(self, first)}

    patch.setattr(Paxos, "_in_primary_order", by_first_ballot)


def inherited_terms_count(patch: Patch) -> None:
    """Primary order counts a NewView entry that came with a backup, although the ballots have begun anew."""
    patch.setattr(Origin, "last_inherited_slot", lambda self: 0)


FOUND_BY_SEEDS: dict[Mutation, int] = {
    promise_only_in_memory: 10,
    accepted_only_in_memory: 10,
    own_vote_only_in_memory: 10,
    promise_forgotten_at_restart: 40,
    minority_decides: 10,
    merged_values_are_chosen: 20,
    values_of_the_quorum_ignored: 10,
    lowest_ballot_wins: 150,
    commit_by_slot_alone: 40,
    accepted_is_chosen: 10,
    gaps_stay: 20,
    reads_without_a_round: 20,
    ages_are_not_checked: 60,
    ages_count_from_arrival: 40,
    versions_are_not_waited_for: 40,
    indexes_are_not_waited_for: 60,
    settled_numbers_run_again: 150,
    checkpoint_of_a_moving_state: 40,
    gaps_above_the_own_watermark: 150,
    lost_disk_votes_on: 30,
    learner_adopts_nothing: 150,
    truncation_of_unchosen_slots: 40,
    lost_accepts_stay_lost: 20,
}
"""The mutations that random simulation runs detect, each with the number of seeds to try."""
SLOWLY_FOUND: frozenset[Mutation] = frozenset(
    {
        ages_are_not_checked,
        checkpoint_of_a_moving_state,
        gaps_above_the_own_watermark,
        indexes_are_not_waited_for,
        lost_accepts_stay_lost,
        lowest_ballot_wins,
        reads_without_a_round,
        settled_numbers_run_again,
    }
)
"""Mutations that take four seconds or more to detect. Only ``make deep`` tests them."""
RARE: tuple[Mutation, ...] = (damaged_checkpoint_is_no_hurry,)
"""Mutations that only one seed in thousands detects. A scenario in ``tests/core/replica`` covers them."""
FIRST_SEED: dict[Mutation, int] = {
    ages_count_from_arrival: 35,
    learner_adopts_nothing: 22,
    lost_disk_votes_on: 5,
    merged_values_are_chosen: 5,
    promise_forgotten_at_restart: 5,
    reads_without_a_round: 22,
    truncation_of_unchosen_slots: 4,
    values_of_the_quorum_ignored: 2,
    versions_are_not_waited_for: 2,
}
"""The first seed to try, if not 1. Earlier seeds detect nothing, and would waste a second to a minute."""

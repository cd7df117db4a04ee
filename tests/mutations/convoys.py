"""Mutations of convoys. Each breaks one rule of docs/protocol/convoys.md."""

from msgspec.structs import replace

from consensus.core.bank import convoy
from consensus.core.bank.twophase_state import TwoPhaseState
from consensus.core.replica import admission, convoys
from consensus.protocol.messages.client import Status
from tests.mutations.cluster import Patch


def members_spend_the_same_money(patch: Patch) -> None:
    """Each member's funds are checked as if it were the only one."""
    run = convoy.Trial.run
    patch.setattr(
        convoy.Trial, "run", lambda self, item: run(convoy.Trial(self._cluster, self._look_up), item)
    )


def participants_check_each_member_alone(patch: Patch) -> None:
    """A member's debits and conditions in other clusters ignore the members before it."""
    conditions = convoys.conditions_at_participants
    patch.setattr(
        convoys,
        "conditions_at_participants",
        lambda items, own: sum((conditions([item], own) for item in items), ()),
    )


def members_share_their_versions(patch: Patch) -> None:
    """Every member gets the balances and versions of the first."""
    members_of = convoy.members_of
    patch.setattr(
        convoy, "members_of", lambda whole: [(each, 0, item) for each, _, item in members_of(whole)]
    )


def a_conflict_fails_every_member(patch: Patch) -> None:
    """A lock that is in the way of one member aborts them all."""
    aborts = convoy._aborts
    patch.setattr(
        convoy,
        "_aborts",
        lambda state, whole, decision, rest: aborts(
            state, whole, replace(decision, status=Status.PARTICIPANT_UNAVAILABLE), rest
        ),
    )


def a_member_can_be_resolved(patch: Patch) -> None:
    """A member gets the outcome ``aborted`` while its convoy may still commit."""
    patch.setattr(TwoPhaseState, "is_undecided", lambda self, tx: tx in self.prepared)
    awaits_decision = admission._awaits_decision
    patch.setattr(
        admission,
        "_awaits_decision",
        lambda state, tx: tx in state.cross.prepared and awaits_decision(state, tx),
    )


FOUND_BY_SEEDS = (members_spend_the_same_money, members_share_their_versions, a_conflict_fails_every_member)

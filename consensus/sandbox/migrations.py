"""How far the move of an account has come, and who serves the account meanwhile."""

from collections.abc import Iterable, Mapping
from typing import Literal, NamedTuple

from consensus.core.bank.migration_state import PartAnswer, Phase
from consensus.core.bank.state import BankState
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.entries import MoveFlip, MoveRollback
from consensus.protocol.messages.migration import MovedAccount, Step
from consensus.protocol.types import AccountId, ClusterId
from consensus.simulation.chosen import Acceptances

type States = Mapping[ClusterId, BankState]
type Stage = Literal["", "undecided", "flipped", "finished", "rolled back"]


def is_frozen(states: States, account: AccountId) -> bool:
    return any(account in state.moves.migrating for state in states.values())


class Obstacle(NamedTuple):
    """Why a migration keeps a request from running.

    ``kind`` is ``frozen`` if the ``accounts`` are being migrated, and ``stale_map`` if ``cluster`` does not
    own them. It is ``interrupted`` if neither is true any longer. The protocol's votes and refusals do not
    tell these causes apart, but captions do.
    """

    kind: Literal["frozen", "stale_map", "interrupted"]
    accounts: tuple[AccountId, ...] = ()
    cluster: ClusterId = 0


def freeze_among(states: States, accounts: Iterable[AccountId]) -> Obstacle:
    frozen = tuple(account for account in accounts if is_frozen(states, account))
    return Obstacle("frozen" if frozen else "interrupted", frozen)


def copies_in(state: BankState) -> list[MovedAccount]:
    """The copies of accounts that a destination has logged, and has neither activated nor dropped."""
    return [copy for batch in state.moves.incoming.values() for copy in batch.accounts]


def stage_of(states: States, logs: Mapping[ClusterId, Acceptances], account: AccountId) -> Stage:
    """How far the account's latest migration has come; empty if there was none.

    A migration counts as decided once its flip or rollback is chosen, whether or not a node knows that.
    """
    moves = [
        (part, source, answer)
        for source, state in states.items()
        for part, answer in state.moves.parts.items()
        if account in answer.taken
    ]
    if not moves:
        return ""
    _, source, answer = max(moves, key=lambda move: move[0])
    if answer.phase == Phase.MIGRATING:
        return _unapplied_decision(states[source], logs[source], answer)
    if answer.phase == Phase.ROLLED_BACK:
        return "rolled back"
    batch = states[source].moves.batches.get(answer.number)
    is_active = batch is None or states[batch.destination].moves.step((source, answer.number)) == Step.ACTIVE
    return "finished" if is_active else "flipped"


def _unapplied_decision(state: BankState, log: Acceptances, answer: PartAnswer) -> Stage:
    """Find out whether a migration's flip or rollback is chosen, although it is not applied yet.

    Returns "flipped", "rolled back" or "undecided". The first such entry in the log decides, so the search
    stops at the first slot that is not chosen.
    """
    slot = state.slot + 1
    while slot in log.chosen:
        for entry in decode_batch(log.chosen[slot].value).entries:
            if isinstance(entry, MoveFlip | MoveRollback) and entry.number == answer.number:
                return "flipped" if isinstance(entry, MoveFlip) else "rolled back"
        slot += 1
    return "undecided"

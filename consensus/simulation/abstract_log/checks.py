"""What must hold in every state. The checks read balances, so they do not rely on the protocol's records."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import product
from typing import NamedTuple

from consensus.core.bank import audit
from consensus.core.bank.migration_state import Phase
from consensus.core.bank.state import BankState
from consensus.protocol.messages.client import Status
from consensus.protocol.types import AccountId, ClusterId
from consensus.simulation.abstract_log.leader import Applied
from consensus.simulation.abstract_log.scopes import ACCOUNTS, BALANCE, Scope, Transfer
from consensus.simulation.abstract_log.world import Raised, Told
from consensus.simulation.small_world import ViolationError


class Holding(NamedTuple):
    """An account's committed ``balance``, and the change that its ``prepared`` transactions would make."""

    balance: int
    prepared: int = 0


def check_bank(transfers: Sequence[Transfer], clusters: Sequence[Applied]) -> set[Transfer]:
    """Returns the transfers that have committed. ``clusters`` is in the order of their ids.

    Raises:
        ViolationError: money is made, lost or overdrawn, a transfer is torn or has run twice, or an audit
            is wrong. What a retired cluster holds counts as lost.
    """
    banks = {id: each.machine.state for id, each in enumerate(clusters, 1)}
    retired = {id for bank in banks.values() for id in bank.retired}
    if orphans := retired.difference(*[bank.retired for id, bank in banks.items() if id not in retired]):
        raise ViolationError(f"cluster {min(orphans)} has retired, and no cluster that serves is its heir")
    for id in retired:
        if banks[id].cross.prepared:
            raise ViolationError(f"cluster {id} has retired, but has prepared a transaction")
    holdings = _holdings(banks, retired)
    initial = dict.fromkeys(range(1, ACCOUNTS * len(banks) + 1), BALANCE)
    applied = {
        account: _applied_to(account, initial.get(account, 0), each.balance, transfers)
        for account, each in holdings.items()
    }
    committed = {transfer for each in applied.values() for transfer in each}
    for account, holding in holdings.items():
        if holding.balance < 0:
            raise ViolationError(f"account {account} is overdrawn")
        missing = [each for each in sorted(committed - applied[account]) if account in each.legs[::2]]
        if missing and holding.prepared != sum(_delta(each, account) for each in missing):
            raise ViolationError(
                f"{_name(missing[0])} has committed, but its leg on account {account} is not even prepared"
            )
    # No cluster has seen a message from another's future, so each state is a cut that an audit could take.
    money, _ = audit.total(each.report for each in clusters if each.machine.own not in retired)
    if money != BALANCE * len(initial):
        raise ViolationError(f"an audit counts {money:,}, but the bank holds {BALANCE * len(initial):,}")
    return committed


def check_replies(transfers: Sequence[Transfer], committed: set[Transfer], replies: Iterable[object]) -> None:
    """Raise :class:`ViolationError` if the client was told something false, or a replica raised an error."""
    winners: dict[int, int] = {}
    for reply in replies:
        if isinstance(reply, Raised):
            raise ViolationError(f"the core raises {reply.error}")
        assert isinstance(reply, Told)
        if winners.setdefault(reply.number, reply.bid) != reply.bid:
            raise ViolationError("two resumes have both won the test-and-set")
        for transfer in transfers:
            status = reply.statuses[transfer.row] if reply.statuses else reply.status
            if transfer.number == reply.number and (not status) != (transfer in committed):
                told, truth = ("did not commit", "has") if status else ("committed", "has not")
                raise ViolationError(f"the client is told that {_name(transfer)} {told}, but it {truth}")


def check_openings(scope: Scope, clusters: Sequence[Applied], replies: Iterable[object]) -> None:
    """Raise :class:`ViolationError` if an opening ran twice, or an opened account was reported as unknown.

    Only the first new account is checked. The search's client sends its transfers after that account's
    opening is answered, so the account must exist for all of them.
    """
    first_id = ACCOUNTS * scope.clusters + 1
    if max(each.machine.state.accounts_total for each in clusters) >= first_id + scope.openings:
        raise ViolationError("an opening has run twice")
    unknown = {
        each.number for each in replies if isinstance(each, Told) and each.status == Status.UNKNOWN_ACCOUNT
    }
    for transfer in scope.transfers if unknown else ():
        if transfer.number in unknown and max(transfer.legs[::2]) <= first_id:
            raise ViolationError(f"the client is told that an account of {_name(transfer)} is unknown")


def _holdings(banks: Mapping[ClusterId, BankState], retired: set[ClusterId]) -> dict[AccountId, Holding]:
    """Find the balance of every account. Raises :class:`ViolationError` unless each has exactly one owner.

    If a migration's source has given an account up, its copy at the destination counts, even before it is
    active.
    """
    found: list[tuple[AccountId, Holding]] = []
    for cluster, bank in banks.items():
        for id, account in () if cluster in retired else bank.accounts.items():
            found.append((id, Holding(bank.committed_balance(account), bank.cross.undo.get(id, 0))))
        for number, batch in bank.moves.batches.items():
            arriving = banks[batch.destination].moves.incoming.get((cluster, number))
            if batch.phase == Phase.FLIPPED and arriving is not None:
                found += [(moved.id, Holding(moved.balance)) for moved in arriving.accounts]
    owners = Counter(id for id, _ in found)
    for id in range(1, max(bank.accounts_total for bank in banks.values()) + 1):
        if owners[id] != 1:
            raise ViolationError(f"account {id} has {owners[id]} owners")
    return dict(found)


def _delta(transfer: Transfer, account: AccountId) -> int:
    legs = transfer.legs
    return sum(delta for id, delta in zip(legs[::2], legs[1::2], strict=True) if id == account)


def _applied_to(
    account: AccountId, initial: int, balance: int, transfers: Sequence[Transfer]
) -> set[Transfer]:
    deltas = {transfer: _delta(transfer, account) for transfer in transfers if account in transfer.legs[::2]}
    for counts in product(range(3), repeat=len(deltas)):
        runs = dict(zip(deltas, counts, strict=True))
        if initial + sum(deltas[transfer] * runs[transfer] for transfer in runs) == balance:
            if twice := [transfer for transfer in runs if runs[transfer] > 1]:
                raise ViolationError(f"{_name(twice[0])} has run twice on account {account}")
            return {transfer for transfer in runs if runs[transfer]}
    raise ViolationError(f"account {account} holds {balance:,}, which no transfers explain")


def _name(transfer: Transfer) -> str:
    row = f", row {transfer.row}," if transfer.row else ""
    return f"transaction {transfer.number}{row}"

"""The steps of a bulk as plain loops. They define its result; ``bulk_arrays.py`` computes the same faster.

*Legs* are (account, delta) pairs in ascending order of the accounts, and *values* are (version, balance)
pairs. A commit raises the version of every account in the legs, even if its delta is 0.

No balance can overflow, because the whole bank holds at most ``BALANCE_MAX``.
"""

from collections.abc import Sequence
from itertools import chain
from operator import itemgetter, length_hint

from consensus.core.bank.accounts import Accounts
from consensus.core.bank.state import BankState
from consensus.protocol.messages.bulk import NOT_RUN, PackedBulk, changed_accounts
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.packed import Pairs, accounts_in, pack, unpack
from consensus.protocol.types import AccountId, ClusterId


def is_well_formed(bulk: PackedBulk) -> bool:
    return bulk.is_well_formed()


def commit_whole(state: BankState, bulk: PackedBulk) -> Pairs | None:
    """Fast path: commit the whole bulk if all its accounts are free in this cluster and no transfer fails.

    Returns the accounts' new versions and balances. Otherwise it changes nothing and returns None, and the
    caller uses :func:`run` and :func:`apply`.
    """
    accounts, ids = state.accounts, bulk.accounts
    is_any_held = state.cross.locks or state.moves.migrating
    if is_any_held and not all(_is_free(state, id) for id in ids):
        return None
    try:
        places = itemgetter(*ids)(accounts.places)
    except KeyError:
        return None
    gather, indexes = itemgetter(*places), iter(bulk.indexes())
    balances = list(gather(accounts.balances))
    for sender, receiver, amount in zip(indexes, indexes, bulk.amounts, strict=True):
        if balances[sender] < amount:
            return None
        balances[sender] -= amount
        balances[receiver] += amount
    all_versions, all_balances, is_touched = accounts.versions, accounts.balances, accounts.is_touched
    versions = [version + 1 for version in gather(all_versions)]
    for place, version, balance in zip(places, versions, balances, strict=True):
        all_versions[place], all_balances[place], is_touched[place] = version, balance, True
    return Pairs(pack(versions), pack(balances))


def run(
    state: BankState, own: ClusterId, bulk: PackedBulk, pays_here: bool = True
) -> tuple[bytes, dict[ClusterId, Pairs]]:
    """The status of each transfer, and the legs of the committed ones in each cluster. Changes nothing.

    If ``pays_here`` is false, transfers whose receiver is in this cluster are not run.
    """
    places, column, ids = state.accounts.places, state.accounts.balances, bulk.accounts
    homes, last_possible = [bulk.clusters[index] for index in bulk.homes], state.last_possible
    can_pay = [home == own and _is_free(state, id) for id, home in zip(ids, homes, strict=True)]
    can_receive = [
        (is_free and pays_here) if home == own else (id not in places and 1 <= id <= last_possible)
        for id, home, is_free in zip(ids, homes, can_pay, strict=True)
    ]
    before = [column[places[id]] if is_free else 0 for id, is_free in zip(ids, can_pay, strict=True)]
    balances = before.copy()
    statuses = run_transfers(bulk, last_possible, can_pay, can_receive, balances)
    indexes = bulk.indexes()
    legs: dict[ClusterId, list[int]] = {}
    for i in changed_accounts(indexes[::2], indexes[1::2], statuses):
        legs.setdefault(homes[i], []).extend((ids[i], balances[i] - before[i]))
    return statuses, {cluster: Pairs.of(legs[cluster]) for cluster in sorted(legs)}


def run_transfers(
    bulk: PackedBulk, last_possible: int, can_pay: list[bool], can_receive: list[bool], balances: list[int]
) -> bytes:
    """Run the bulk's transfers in order on the list ``balances``, and return a status byte for each.

    The three lists have one element for each account in ``bulk.accounts``. For an account of another cluster,
    the element of ``balances`` starts at 0, and so ends as the total that the account receives.
    """
    ids, insufficient_funds = bulk.accounts, int(Status.INSUFFICIENT_FUNDS)
    statuses = bytearray(len(bulk.amounts))  # 0 is COMMITTED
    indexes, amounts = iter(bulk.indexes()), iter(bulk.amounts.tolist())
    for sender, receiver, amount in zip(indexes, indexes, amounts, strict=True):
        if can_pay[sender] and can_receive[receiver] and (rest := balances[sender] - amount) >= 0:
            balances[sender] = rest
            balances[receiver] += amount
            continue
        row = -1 - length_hint(amounts)  # counting all rows would add a fifth to the loop
        if can_pay[sender] and can_receive[receiver]:
            statuses[row] = insufficient_funds
        elif 1 <= ids[sender] <= last_possible and 1 <= ids[receiver] <= last_possible:
            statuses[row] = NOT_RUN
            _hold_back(can_pay, can_receive, sender, receiver)
        else:
            statuses[row] = Status.UNKNOWN_ACCOUNT
    return bytes(statuses)


def _hold_back(can_pay: list[bool], can_receive: list[bool], *parties: int) -> None:
    """A transfer was left out, so leave out the bulk's later transfers on its local accounts (``parties``).

    The client will send that transfer again, and later transfers on the same accounts must not overtake it.
    """
    for party in parties:
        if can_pay[party]:
            can_pay[party] = can_receive[party] = False


def _is_free(state: BankState, id: AccountId) -> bool:
    return id in state.accounts.places and id not in state.cross.locks and id not in state.moves.migrating


def are_free(state: BankState, legs: Pairs) -> bool:
    """Whether all accounts are here, and neither locked nor migrating."""
    return all(_is_free(state, id) for id in accounts_in(legs))


def apply(accounts: Accounts, legs: Pairs, *, commit: bool, hold: bool = False) -> Pairs:
    """Add the deltas of ``legs`` to the balances, for good if ``commit`` is set, or else provisionally.

    If ``hold`` is set, the accounts are also locked. Returns the version and balance that each account has
    once the bulk has committed.
    """
    values: list[int] = []
    for id, delta in zip(unpack(legs.firsts), unpack(legs.seconds), strict=True):
        place = accounts.places[id]
        accounts.balances[place] += delta
        values += (accounts.versions[place] + 1, accounts.balances[place])
        accounts.versions[place] += commit
        accounts.is_touched[place], accounts.is_held[place] = True, hold
    return Pairs.of(values)


def settle(accounts: Accounts, legs: Pairs, *, commit: bool) -> None:
    """Commit or undo provisional deltas, and unlock the accounts."""
    for id, delta in zip(unpack(legs.firsts), unpack(legs.seconds), strict=True):
        if commit:
            accounts[id].version += 1
        else:
            accounts[id].balance -= delta
        accounts.is_held[accounts.places[id]] = False


def join(parts: Sequence[Pairs]) -> Pairs:
    return Pairs.of([*chain(*parts)])


def in_account_order(legs: Sequence[Pairs], values: Sequence[Pairs]) -> Pairs:
    """Merge the (version, balance) pairs of several clusters into one sequence, sorted by account id.

    ``legs`` and ``values`` have one element for each cluster. The legs say which account each pair is for.
    """
    all_values = join(values)
    rows = sorted(zip(join(legs)[::2], all_values[::2], all_values[1::2], strict=True))
    return Pairs.of([value for _, *pair in rows for value in pair])

"""The steps of ``bulk_loops.py`` as array operations, with the same results byte for byte.

If every sender holds the sum of its debits, no order of the transfers can overdraw it. All of them then
commit, and only their sums matter. Otherwise the loop finds the statuses.
"""

from array import array
from collections.abc import Sequence
from itertools import repeat
from typing import Final

import numpy as np
from numpy.typing import NDArray

from consensus.core.bank import bulk_loops
from consensus.core.bank.accounts import Accounts
from consensus.core.bank.state import BankState
from consensus.protocol.messages.bulk import PackedBulk
from consensus.protocol.messages.packed import Pairs
from consensus.protocol.messages.packed_arrays import Integers, highest, lowest, pack, unpack
from consensus.protocol.types import AMOUNT_MAX, ClusterId

ELSEWHERE: Final = -1
"""The place of an account that the cluster does not own."""
TABLE_FACTOR_MAX: Final = 8
"""Limits the size of the array that maps account ids to column indexes.

If the cluster's ids span a range of more than this many ids per account, a dict is used instead.
"""


def is_well_formed(bulk: PackedBulk) -> bool:
    if not bulk.has_whole_columns():
        return False
    ids, amounts, indexes = unpack(bulk.packed_accounts), unpack(bulk.packed_amounts), _indexes(bulk)
    uses = np.bincount(indexes.ravel("K"))
    are_accounts_right = len(uses) == len(ids) and lowest(uses) > 0 and _all(ids[:-1] < ids[1:])
    are_amounts_right = 1 <= lowest(amounts) <= highest(amounts) <= AMOUNT_MAX
    return are_accounts_right and are_amounts_right and _all(indexes[0] != indexes[1])


def commit_whole(state: BankState, bulk: PackedBulk) -> Pairs | None:
    accounts = state.accounts
    places = _places(accounts, unpack(bulk.packed_accounts))
    is_any_held = state.cross.locks or state.moves.migrating
    if lowest(places) == ELSEWHERE or (is_any_held and not _all(_is_free(state, places))):
        return None
    (senders, receivers), amounts = _indexes(bulk), unpack(bulk.packed_amounts)
    balances, versions = _view(accounts.balances), _view(accounts.versions)
    new_balances = balances[places]
    np.subtract.at(new_balances, senders, amounts)
    if lowest(new_balances) < 0:
        return None
    np.add.at(new_balances, receivers, amounts)
    balances[places] = new_balances
    versions[places] = new_versions = versions[places] + 1
    np.frombuffer(accounts.is_touched, np.bool_)[places] = True
    return Pairs(pack(new_versions), pack(new_balances))


def run(
    state: BankState, own: ClusterId, bulk: PackedBulk, pays_here: bool = True
) -> tuple[bytes, dict[ClusterId, Pairs]]:
    if not state.accounts or own not in bulk.clusters:  # nobody can pay
        return bulk_loops.run(state, own, bulk, pays_here)
    ids, amounts, indexes = unpack(bulk.packed_accounts), unpack(bulk.packed_amounts), _indexes(bulk)
    homes, places = np.frombuffer(bulk.homes, np.uint8), _places(state.accounts, ids)
    is_own = homes == bulk.clusters.index(own)
    can_pay = is_own & _is_free(state, places)
    can_receive = ~is_own & (places == ELSEWHERE) & (ids >= 1) & (ids <= state.last_possible)
    if pays_here:
        can_receive |= can_pay
    before = _view(state.accounts.balances)[places] * can_pay
    paid, received = _sums(indexes, amounts, len(ids))
    if _all(paid <= before) and _all(can_receive | (received == 0)):
        statuses, deltas = bytes(len(amounts)), received - paid
    else:
        lists = can_pay.tolist(), can_receive.tolist(), before.tolist()
        statuses = bulk_loops.run_transfers(bulk, state.last_possible, *lists)
        paid, received = _sums(indexes, amounts * (np.frombuffer(statuses, np.uint8) == 0), len(ids))
        (changed,) = ((paid | received) != 0).nonzero()
        ids, homes, deltas = ids[changed], homes[changed], (received - paid)[changed]
    if len(bulk.clusters) == 1 and len(ids):
        return statuses, {own: Pairs(pack(ids), pack(deltas))}
    legs: dict[ClusterId, Pairs] = {}
    for home, cluster in enumerate(bulk.clusters):
        (there,) = (homes == home).nonzero()
        if len(there):
            legs[cluster] = Pairs(pack(ids[there]), pack(deltas[there]))
    return statuses, legs


def _view(column: array[int]) -> Integers:
    """``column`` as an array of ``int64``, without a copy.

    ``np.asarray`` would give ``longlong``, which makes ``add.at`` with ``int64`` many times slower.
    """
    return np.frombuffer(column, np.int64)


def _all(flags: NDArray[np.bool_]) -> bool:
    """The same as ``flags.all()``, which has three times the overhead per call."""
    return False not in flags.tobytes()


def _indexes(bulk: PackedBulk) -> Integers:
    """Two rows: the senders and the receivers, as indexes into the bulk's accounts."""
    return np.frombuffer(bulk.pairs, "<u2").astype(np.int64).reshape(-1, 2).T


def _sums(indexes: Integers, amounts: Integers, account_count: int) -> tuple[Integers, Integers]:
    """The total that each account pays, and the total that it receives.

    The sums cannot overflow, because ``BULK_MAX`` times ``AMOUNT_MAX`` fits into 63 bits.
    """
    paid, received = np.zeros(account_count, np.int64), np.zeros(account_count, np.int64)
    np.add.at(paid, indexes[0], amounts)
    np.add.at(received, indexes[1], amounts)
    return paid, received


def _is_free(state: BankState, places: Integers) -> NDArray[np.bool_]:
    accounts = state.accounts
    is_blocked = np.frombuffer(accounts.is_held + b"\1", np.bool_)  # a copy, which ends with ELSEWHERE
    if listed := [*state.cross.single_locks, *state.moves.migrating]:
        is_blocked[[accounts.places[id] for id in listed]] = True
    return ~is_blocked[places]


def are_free(state: BankState, legs: Pairs) -> bool:
    return _all(_is_free(state, _places(state.accounts, unpack(legs.firsts))))


def apply(accounts: Accounts, legs: Pairs, *, commit: bool, hold: bool = False) -> Pairs:
    places = _touch(accounts, legs)
    balances, versions = _view(accounts.balances), _view(accounts.versions)
    new_versions, new_balances = versions[places] + 1, balances[places] + unpack(legs.seconds)
    balances[places] = new_balances
    if commit:
        versions[places] = new_versions
    if hold:
        np.frombuffer(accounts.is_held, np.bool_)[places] = True
    return Pairs(pack(new_versions), pack(new_balances))


def settle(accounts: Accounts, legs: Pairs, *, commit: bool) -> None:
    places = _touch(accounts, legs)
    if commit:
        _view(accounts.versions)[places] += 1
    else:
        _view(accounts.balances)[places] -= unpack(legs.seconds)
    np.frombuffer(accounts.is_held, np.bool_)[places] = False


def _touch(accounts: Accounts, legs: Pairs) -> Integers:
    places = _places(accounts, unpack(legs.firsts))
    np.frombuffer(accounts.is_touched, np.bool_)[places] = True
    return places


def join(parts: Sequence[Pairs]) -> Pairs:
    return Pairs(*map(pack, _columns(parts)))


def in_account_order(legs: Sequence[Pairs], values: Sequence[Pairs]) -> Pairs:
    order = np.concatenate([unpack(part.firsts) for part in legs]).argsort(kind="stable")
    return Pairs(*[pack(column[order]) for column in _columns(values)])


def _columns(parts: Sequence[Pairs]) -> tuple[Integers, Integers]:
    firsts, seconds = [unpack(part.firsts) for part in parts], [unpack(part.seconds) for part in parts]
    return np.concatenate(firsts), np.concatenate(seconds)


def _places(accounts: Accounts, ids: Integers) -> Integers:
    if accounts.place_table is None:
        accounts.place_table = _place_table(accounts)
    below, table = accounts.place_table
    if table is None:
        return np.fromiter(map(accounts.places.get, ids.tolist(), repeat(ELSEWHERE)), np.int64, len(ids))
    places: Integers = table.take(ids - below, mode="clip")
    return places


def _place_table(accounts: Accounts) -> tuple[int, Integers | None]:
    """A lookup table from account ids to their *places*, which are their indexes in the columns.

    Returns (offset, table), where ``table[id - offset]`` is the id's place. The table reaches from one below
    the cluster's lowest id to one above its highest. It is None if the ids are so far apart that it would
    waste memory.
    """
    places = np.flatnonzero(_view(accounts.ids))
    ids = _view(accounts.ids)[places]
    if not len(ids) or np.ptp(ids) > TABLE_FACTOR_MAX * len(ids):
        return 0, None
    below = int(ids.min()) - 1
    table = np.full(ids.max() - below + 2, ELSEWHERE, np.int64)
    table[ids - below] = places
    return below, table

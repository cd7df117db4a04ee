"""The named scopes: what the client and the operator ask for, and how far each search goes.

With ``revives=True``, a scope drops primary order, and the search shows how the bank then loses money.
"""

from typing import Any, Final, NamedTuple

import msgspec

from consensus.core.context import HELD_BACK_MAX
from consensus.protocol.births import opening, opening_count
from consensus.protocol.messages.bulk import SubmitPackedBulk
from consensus.protocol.messages.client import ResolveRequest, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import SESSION_BYTES, AccountId, ClusterId

SESSION: Final = b"s" * SESSION_BYTES
ACCOUNTS: Final = 10
"""The number of initial accounts per cluster: cluster 1 has 1 to 10, cluster 2 has 11 to 20, and so on."""
BALANCE: Final = 1_000
BID: Final = 10**9
"""The lowest *bid*: a number with which a resumed ``transfer_many`` competes for the right to continue.

A bid is sent as a resolve request, in the field for the payer. No account has so high an id.
"""

Request = Submit | SubmitPackedBulk | ResolveRequest


class Transfer(NamedTuple):
    """One transfer that the client requests. ``row`` is its position if it is part of a bulk.

    The amounts are different powers of ten, so the digits of a balance show which transfers have run.
    """

    number: int
    legs: tuple[int, ...]
    row: int = 0


class Relocation(NamedTuple):
    """A migration that the operator may start at any time after the scope's previous one has completed."""

    accounts: tuple[AccountId, ...]
    source: ClusterId
    destination: ClusterId


class Retirement(NamedTuple):
    """The retirement of ``cluster`` into ``heir``.

    An operator asks for it at any time. Each leader and the client hear of it at any later time.
    """

    cluster: ClusterId
    heir: ClusterId


class Scope(msgspec.Struct, frozen=True):
    """The requests of one search, and the bounds that keep it finite.

    Attributes:
        requests: the client's requests. Each may arrive at any time and any number of times, once the client
            knows the outcomes below its ``settled_below``. Unless it is a bulk, it goes to every cluster that
            ever owns its payer.
        slots: the highest slot number for a prepare or a no-op. See ``leader.takes_a_number`` for which slots
            are counted.
        ahead: a deposed leader may propose a prepare in any of this many slots after its last applied one.
        window: a leader takes no input while this many of its proposals are not chosen yet.
        elections: the number of elections in the whole bank. Deposed leaders can act without using one up.
        timeouts: how often a timeout may change a leader's state. Mere resends and queries are not counted.
        held_back_max: for how many slots or migrations one cluster may keep the others from forgetting
            finished work. After that, each cluster is told separately what it may forget.
        revives: whether a new leader may get any earlier leader's proposal chosen, even after the entries of
            later leaders. Plain Multi-Paxos allows that, and primary order forbids it.
        failing: how many of the transfers and retirements must fail even in the best case, as for lack of
            money.
        forgets: whether a cluster that retires may evict the client's session.
    """

    name: str
    clusters: int
    requests: tuple[Request, ...]
    moves: tuple[Relocation, ...] = ()
    slots: int = 2
    ahead: int = 1
    window: int = 1
    elections: int = 0
    timeouts: int = 0
    held_back_max: int = HELD_BACK_MAX
    revives: bool = False
    failing: int = 0
    retirements: tuple[Retirement, ...] = ()
    forgets: bool = False

    @property
    def transfers(self) -> list[Transfer]:
        return sorted({transfer for request in self.requests for transfer in transfers_of(request)})

    @property
    def openings(self) -> int:
        """The number of new accounts that the scope's requests open."""
        items = {item for request in self.requests if isinstance(request, Submit) for item in request.items}
        return sum(opening_count(item.legs, item.conditions) for item in items)

    def targets_of(self, request: Request) -> list[ClusterId]:
        payer = _payer_of(request)
        if not 0 < payer < BID:  # it follows no payer
            return [self.retirements[0].cluster]
        payer = min(payer, self.clusters * ACCOUNTS)  # an opened account is born where the last one is
        moves = () if isinstance(request, SubmitPackedBulk) else self.moves
        return [home_of(payer), *[move.destination for move in moves if payer in move.accounts]]


def home_of(account: AccountId) -> ClusterId:
    return (account - 1) // ACCOUNTS + 1


def _payer_of(request: Request) -> AccountId:
    if isinstance(request, Submit):
        return request.items[0].legs[0]
    return request.payers[0] if isinstance(request, ResolveRequest) else request.senders[0]


def transfers_of(request: Request) -> list[Transfer]:
    if isinstance(request, Submit):
        return [Transfer(item.number, item.legs) for item in request.items if len(item.legs) > 2]
    if isinstance(request, ResolveRequest):
        return []
    rows = enumerate(zip(request.senders, request.receivers, request.amounts, strict=True))
    return [Transfer(request.number, (payer, -amount, to, amount), row) for row, (payer, to, amount) in rows]


def pay(number: int, payer: AccountId, *receivers: AccountId) -> Item:
    amount = 10**number
    paid_in = [value for receiver in receivers for value in (receiver, amount)]
    return Item(number, (payer, -amount * len(receivers), *paid_in), began_us=1 + number)


def _submit(*items: Item, settled_below: int = 0) -> Submit:
    return Submit(SESSION, settled_below, list(items))


def _open(number: int, last_initial: AccountId, settled_below: int = 0) -> Submit:
    return _submit(Item(number, *opening(last_initial, 1)), settled_below=settled_below)


def _bulk(payer: AccountId, *receivers: AccountId) -> SubmitPackedBulk:
    amounts = [10**row for row in range(len(receivers))]
    empty = SubmitPackedBulk(SESSION, settled_below=0, number=0, began_us=1)
    return empty.with_transfers([payer] * len(receivers), receivers, amounts, home_of)


_FIRST, _SECOND = _submit(pay(0, 1, 11)), _submit(pay(1, 2, 12))
_TOGETHER = _submit(pay(0, 1, 11), pay(1, 2, 11))
_PAYOUTS = _submit(pay(0, 1, 11, 21), pay(1, 1, 12, 21))
_OVERDRAFT = _submit(
    Item(0, (1, -1, 11, -600, 2, 601), began_us=1), Item(1, (1, -10, 11, -700, 2, 710), began_us=2)
)
"""Two transactions that both debit account 11, which has enough money for either but not for both."""
_RESOLVE = ResolveRequest(SESSION, numbers=[0], payers=(1,))
_RESOLVE_BULK = ResolveRequest(SESSION, numbers=[0], payers=(0,), only_here=(0,))
_RESUMES = tuple(ResolveRequest(SESSION, numbers=[1], payers=(BID + each,)) for each in range(2))


def _drain(source: ClusterId, destination: ClusterId) -> Relocation:
    return Relocation(tuple(range(ACCOUNTS * (source - 1) + 1, ACCOUNTS * source + 1)), source, destination)


def _retiring(
    name: str, requests: tuple[Request, ...], cluster: ClusterId, heir: ClusterId, **bounds: Any
) -> Scope:
    return Scope(
        name, 2, requests, (_drain(cluster, heir),), retirements=(Retirement(cluster, heir),), **bounds
    )


SCOPES: Final = {
    scope.name: scope
    for scope in (
        Scope("one-transfer", 2, (_FIRST, _RESOLVE), ahead=2, window=2, elections=1, timeouts=1),
        Scope("two-transfers", 2, (_FIRST, _SECOND), ahead=2),
        Scope("failover", 2, (_FIRST, _SECOND), ahead=2, elections=1, timeouts=1),
        Scope("receiver-moves", 3, (_FIRST,), (Relocation((11,), 2, 3),), elections=1, timeouts=1),
        Scope("receiver-returns", 3, (_FIRST,), (Relocation((11,), 2, 3), Relocation((11,), 3, 2))),
        Scope("payer-moves", 3, (_FIRST, _RESOLVE), (Relocation((1,), 1, 3),), ahead=2),
        Scope("three-legs", 3, (_submit(pay(0, 1, 11, 21)),), (Relocation((21,), 3, 2),)),
        Scope("held-back", 3, (_submit(pay(0, 1, 11, 21)), _SECOND), ahead=2, held_back_max=1),
        Scope(
            "away-and-back",
            2,
            (_submit(pay(0, 11, 12)), _submit(pay(1, 1, 2), settled_below=1)),
            (Relocation((11, 12), 2, 1), Relocation((3,), 1, 2), Relocation((11, 12), 1, 2)),
            elections=1,
            timeouts=1,
        ),
        Scope("convoy", 2, (_TOGETHER, _submit(pay(1, 2, 11)), _RESOLVE), elections=1),
        Scope("payouts", 3, (_PAYOUTS, _RESOLVE), slots=1),
        Scope("overdraft", 2, (_OVERDRAFT,), slots=3, failing=1),
        Scope(
            "opener-moves",
            2,
            (_open(0, 20), _open(1, 20), ResolveRequest(SESSION, numbers=[0], payers=(20,))),
            (Relocation((20,), 2, 1),),
            elections=1,
        ),
        Scope(
            "newcomer-is-paid",
            2,
            (_open(0, 20), _submit(pay(1, 1, 21), settled_below=1)),
            (Relocation((20,), 2, 1),),
        ),
        Scope(
            "payer-is-born",
            2,
            (
                _open(0, 20),
                _submit(pay(1, 22, 19), settled_below=1),
                _open(3, 20, settled_below=1),
                _submit(pay(2, 20, 22), settled_below=1),
            ),
            (Relocation((19, 20), 2, 1),),
            slots=1,
        ),
        Scope("giving-way", 2, (_FIRST, _submit(pay(1, 11, 1)))),
        Scope(
            "bulk", 3, (_bulk(1, 2, 11, 21),), (Relocation((21,), 3, 2),), slots=3, elections=1, timeouts=1
        ),
        _retiring("receiver-retires", (_FIRST,), 2, 1),
        _retiring("payer-retires", (_FIRST,), 1, 2, ahead=2),
        _retiring("bulk-retires", (_bulk(1, 2), _RESOLVE_BULK), 1, 2, elections=1),
        _retiring("forgetful-retires", (_bulk(1, 2), _RESOLVE_BULK), 1, 2, forgets=True),
        _retiring("two-resumes", _RESUMES, 1, 2, timeouts=1),
        Scope(
            "late-batch",
            2,
            (),
            (_drain(1, 2), Relocation((11,), 2, 1), Relocation((11,), 1, 2)),
            retirements=(Retirement(1, 2),),
            timeouts=1,
        ),
        Scope(
            "both-retire",
            3,
            (),
            (_drain(1, 3), _drain(2, 3)),
            retirements=(Retirement(1, 2), Retirement(2, 1)),
            failing=1,
        ),
    )
}

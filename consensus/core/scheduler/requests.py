"""The requests for accounts that a scheduler gets, and the waiters that they become."""

from collections.abc import Callable, Hashable, Sequence
from operator import attrgetter
from typing import Any

from msgspec import Struct

from consensus.core.bank.twophase_state import Prepared
from consensus.protocol.messages.entries import CrossItem, Item
from consensus.protocol.messages.txn import PrepareRow
from consensus.protocol.types import AccountId, ClusterId, Slot, TxId


class Request(Struct, eq=False):
    """A request to use ``accounts``. The scheduler calls ``run`` when the request may start.

    If the request fails, the scheduler calls ``abort`` instead, with a status and the accounts that blocked
    it. ``coordinator`` is 0 for a request that needs no two-phase commit.
    """

    tx: TxId
    accounts: Sequence[AccountId]
    began_us: int
    coordinator: ClusterId
    attempt_slot: Slot
    arrived_us: int
    run: Callable[[Any], object]
    abort: Callable[[Any, int, list[AccountId]], object]


class Transaction(Request):
    """A client's transaction, as a request for its accounts.

    It shares a convoy only with transactions that have the same ``band``, a grouping key that is None at
    first. Transactions from a failed convoy may get a band of their own, so that a new transaction cannot
    join their next convoy and make it fail too.
    """

    item: Item | CrossItem
    settled_below: int
    band: Hashable = None
    runs_again: bool = False


class Prepare(Request):
    """A coordinator's request that this cluster lock accounts and vote on a transaction.

    While the request waits here, the transaction already holds locks at the coordinator.
    """

    row: PrepareRow


class TurnRequest(Request):
    """A request of a bulk or a migration for a turn: a place at the head of one account's lock queue.

    Both skip locked accounts, so without a turn they would never get an account that is always in demand.
    """


type Holder = Request | Prepared
type Age = tuple[int, TxId]
"""When a transaction began, and its id.

The smaller tuple is the older transaction. Ids break ties, so all clusters agree on the order.
"""

age_of: Callable[[Holder], Age] = attrgetter("began_us", "tx")


class Waiter(Struct, eq=False):
    request: Request
    accounts: Sequence[AccountId]
    """The request's accounts, without duplicates."""
    age: Age
    waits_at: AccountId = 0
    """The account in whose lock queue this waiter stands, if the scheduler has a queue for each account."""
    first_since_us: int = 0
    """When this waiter first reached the front of a lock queue; 0 if it has not yet."""

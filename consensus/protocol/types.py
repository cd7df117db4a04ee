"""Basic types and limits: ids, ballots, slots, amounts of money."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

type NodeId = int
type ClusterId = int
type AccountId = int
type Slot = int
type Position = int
"""A position in the journal: the number of records that this process has appended.

A message that depends on a record is sent only after the journal has been synced up to that position.
"""
type SessionId = bytes
"""16 random bytes from the client. They may start with :data:`KEPT_PREFIX` or :data:`AMBIENT_PREFIX`."""

AMOUNT_MAX: Final = 10**15
"""Largest amount by which one leg may raise or lower a balance."""
BALANCE_MAX: Final = 2**62
"""Largest balance. Even with ``AMOUNT_MAX`` added, it fits SQLite's signed 64-bit integers."""
ACCOUNTS_MAX: Final = 10_000_000
"""The most accounts in a bank.

A node keeps its cluster's accounts in memory, at about 200 bytes each. Log entries are checked against this
limit, so a new value would change how stored entries apply.
"""
LEGS_MIN: Final = 2
LEGS_MAX: Final = 16
SESSION_BYTES: Final = 16
KEPT_PREFIX: Final = b"keep"
"""The session id prefix of transactions that every node traces in full, for later inspection."""
AMBIENT_PREFIX: Final = b"ambi"
"""The session id prefix of background transfers, which the Django site sends so that a bank is not idle."""
ZERO_PREFIX: Final = AMBIENT_PREFIX + b"zero"
"""The prefix of the id of a session that sends zero transfers."""
KEYED_MARK: Final = b"keyed"
"""Marks the id of a session in which a site sends payments that have an Idempotency-Key.

The mark is at the start of the id, or directly after :data:`KEPT_PREFIX`.
"""
NOTED_MARK: Final = b"noted"
"""Marks the id of a session in which a site sends payments with a reference but no Idempotency-Key."""
SCOPED_PREFIX: Final = b"site"
"""The prefix of the session ids of a client that connects through a site's URL.

Such a client's transaction ids serve only as idempotency keys at the site, and no node ever sees them.
"""
CONVOY_SUFFIX: Final = b"convoy"
"""The last bytes of the session id in a convoy's transaction id. No client has such a session."""
OPEN_NUMBERS_MAX: Final = 16_384
"""How far a new transaction number may run ahead of its session's ``settled_below`` (exclusive)."""
SESSIONS_MAX: Final = 100_000
"""Maximum sessions per cluster; opening one more evicts the least recently used."""


class Ballot(NamedTuple):
    """A ballot number, ordered by round and then node (Lamport, Paxos Made Simple, 2.2)."""

    round: int
    node: NodeId

    def __str__(self) -> str:
        return f"({self.round},{self.node})"


BALLOT_NONE: Final = Ballot(0, 0)


class TxId(NamedTuple):
    session: SessionId
    number: int

    def __str__(self) -> str:
        return f"{self.session.hex()}-{self.number}"


tx_id: Final[Callable[[tuple[SessionId, int]], TxId]] = partial(tuple.__new__, TxId)
"""Builds a :class:`TxId` from a pair, at half the cost of ``TxId(*pair)``.

The speed matters because the nodes build some twenty ids for each transfer across clusters.
"""


_EXAMPLE_ID: Final = "550e8400e29b41d4a716446655440000-1"


def parse_tx_id(text: str) -> TxId:
    """Parse a transaction id ``<32 hex digits>-<number>``.

    Raises:
        ValueError: the text has another form.
    """
    session, dash, number = text.partition("-")
    # `fromhex` would silently skip spaces, so `isalnum` rules them out.
    is_valid_session = len(session) == 2 * SESSION_BYTES and session.isalnum()
    # A number of up to 18 digits fits a signed 64-bit integer.
    is_valid_number = number.isdecimal() and len(number) <= 18
    if not (dash and is_valid_session and is_valid_number):
        raise ValueError(f"not a transaction id: {text[:80]!r}; one looks like {_EXAMPLE_ID}")
    return TxId(bytes.fromhex(session), int(number))


class TransferError(ValueError):
    """The values are not a valid transfer. ``field`` names the bad value, ``detail`` says what it must be."""

    def __init__(self, field: str, detail: str) -> None:
        super().__init__(f"{field}: {detail}")
        self.field = field
        self.detail = detail

    def __reduce__(self) -> tuple[type[TransferError], tuple[str, str]]:
        return type(self), (self.field, self.detail)


def transfer_legs(
    sender: object, receiver: object, amount: object, last_account: AccountId = 0
) -> tuple[int, int, int, int]:
    """Check a transfer, and return its legs as (sender, -amount, receiver, amount).

    In a transfer, one account pays another a positive amount. All interfaces check transfers here.

    ``last_account`` is the highest account id. If it is 0, this function does not check that the accounts
    exist, and leaves that to the nodes.

    Raises:
        TransferError: a value is wrong.
    """
    for field, account in (("sender", sender), ("receiver", receiver)):
        if type(account) is not int or (last_account and not 1 <= account <= last_account):
            expected = f"an account 1..{last_account}" if last_account else "the number of an account"
            raise TransferError(field, f"must be {expected}, not {account!r:.40}")
    if type(amount) is not int or not 1 <= amount <= AMOUNT_MAX:
        raise TransferError("amount", f"must be a whole number 1..{AMOUNT_MAX}, not {amount!r:.40}")
    if sender == receiver:
        raise TransferError("receiver", f"must be another account than the sender, not {receiver}")
    assert type(sender) is int and type(receiver) is int
    return sender, -amount, receiver, amount


ANY_PAYER: Final = -1
"""The payer that is stored with an abort if the resolve named none, in a bank of one cluster.

The real payer might be any account. So if clusters are added later, every migration copies that abort to its
destination.
"""


def payer_of(legs: Sequence[int]) -> AccountId:
    """The *payer* of a transaction: the first account that it debits.

    If no account is debited, the payer is the first account, or 0 if there are no legs. The cluster that owns
    the payer coordinates the transaction and stores the outcome.
    """
    if len(legs) > 1 and legs[1] < 0:  # the usual case: the first leg is a debit
        return legs[0]
    debited_accounts = (account for account, delta in zip(legs[::2], legs[1::2], strict=True) if delta < 0)
    return next(debited_accounts, legs[0] if legs else 0)


def majority(members: int) -> int:
    return members // 2 + 1

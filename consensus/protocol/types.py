"""Basic types and limits: ids, ballots, slots, amounts of money."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

NodeId = int
ClusterId = int
AccountId = int
Slot = int
"""Position in a cluster's log. Slot 0 is the initial state; the first entry is slot 1."""
Position = int
"""Number of journal records appended by this process. A message waits until its position is synced."""
SessionId = bytes
"""16 bytes chosen by the client: random, except for :data:`KEPT_PREFIX` and :data:`AMBIENT_PREFIX`."""

AMOUNT_MAX: Final = 10**15
"""Largest absolute delta of one leg, in units of money."""
BALANCE_MAX: Final = 2**62
"""Largest balance; fits a signed 64-bit SQLite integer with room for one more leg."""
LEGS_MIN: Final = 2
LEGS_MAX: Final = 16
SESSION_BYTES: Final = 16
KEPT_PREFIX: Final = b"keep"
"""The session id prefix of transactions that every node traces in full, for later inspection."""
AMBIENT_PREFIX: Final = b"ambi"
"""The session id prefix of the background transfers that the site generates so that a bank is not idle."""
OPEN_NUMBERS_MAX: Final = 16_384
"""A session's transaction numbers must be less than this far ahead of its oldest unanswered one."""
SESSIONS_MAX: Final = 100_000
"""Maximum sessions per cluster; opening one more evicts the least recently used."""


class Ballot(NamedTuple):
    """A ballot number, ordered by round and then node (Lamport, Paxos Made Simple, 2.2)."""

    round: int
    node: NodeId

    def __str__(self) -> str:
        return f"({self.round},{self.node})"


BALLOT_NONE: Final = Ballot(0, 0)
"""A ballot that is lower than any that a node can propose."""


class TxId(NamedTuple):
    """Identity of a transaction; retries have the same one."""

    session: SessionId
    number: int

    def __str__(self) -> str:
        return f"{self.session.hex()}-{self.number}"


def parse_tx_id(text: str) -> TxId:
    """Parse a transaction id ``<32 hex digits>-<number>``.

    Raises:
        ValueError: the text has another form.
    """
    session, dash, number = text.partition("-")
    # A number of up to 18 digits fits a signed 64-bit integer.
    # `fromhex` would skip spaces, which `isalnum` excludes.
    is_session = len(session) == 2 * SESSION_BYTES and session.isalnum()
    if not dash or not is_session or not number.isdecimal() or len(number) > 18:
        raise ValueError(f"not a transaction id: {text[:80]!r}")
    return TxId(bytes.fromhex(session), int(number))


class TransferError(ValueError):
    """The values are not a valid transfer. ``field`` names the bad value, ``detail`` says what it must be."""

    def __init__(self, field: str, detail: str) -> None:
        super().__init__(f"{field}: {detail}")
        self.field = field
        self.detail = detail


def transfer_legs(
    sender: object, receiver: object, amount: object, last_account: AccountId = 0
) -> tuple[int, int, int, int]:
    """Legs of a transfer, in which one account pays another a positive amount. All interfaces use this.

    ``last_account`` is the highest account id. If it is 0, the check that the accounts exist is left to the
    bank.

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


def payer_of(legs: Sequence[int]) -> AccountId:
    """The *payer*: the account of the first debited leg, or else of the first leg; 0 without legs.

    ``legs`` is a flat sequence of (account, delta) pairs. The cluster that owns the payer coordinates the
    transaction and stores the outcome.
    """
    if len(legs) > 1 and legs[1] < 0:  # shortcut for the usual case
        return legs[0]
    debited = (account for account, delta in zip(legs[::2], legs[1::2], strict=True) if delta < 0)
    return next(debited, legs[0] if legs else 0)


def majority(members: int) -> int:
    """Size of a majority: any two sets of that many members have one in common."""
    return members // 2 + 1

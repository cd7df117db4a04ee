"""What the columns of a table of transfers are usually called, and how far down its header may be."""

from __future__ import annotations

import unicodedata
from typing import Final

HEADER_LINES: Final = 50
"""How many lines are searched for the header. Exported files may have titles and notes above it."""
COMMON_NAMES: Final[dict[str, tuple[str, ...]]] = {
    "time": (
        "time", "timestamp", "unixtimestamp", "blocktimestamp", "trantimestamp", "datetimeutc", "datetime",
        "transactiontime", "transactiondate", "date", "step", "start", "day", "hour", "unixts", "epoch", "ts",
        "blocknumber", "blockno", "block",
    ),
    "from": (
        "from", "fromaddress", "nameorig", "sender", "payer", "source", "src", "origacct", "accountid",
        "fromaccount", "debtor", "rater", "fromnodeid", "customer", "ccnum", "inputaddress", "account",
        "account1",
    ),
    "to": (
        "to", "toaddress", "namedest", "receiver", "recipient", "payee", "target", "destination", "dst",
        "dest", "beneacct", "counterpartyaccountnum", "toaccount", "creditor", "ratee", "tonodeid",
        "counterparty", "merchant", "outputaddress", "account2", "account1", "account",
    ),
    "amount": (
        "amount", "txnamountorig", "txamount", "baseamt", "amt", "amountpaid", "value", "weight", "rating",
        "sum",
    ),
}  # fmt: skip
"""The usual column names for each field, most likely first. They are normalised by :func:`normalise`."""
GUESSED_NAMES: Final = frozenset((
    "accountid", "account", "account1", "account2", "customer", "ccnum", "counterparty",
    "counterpartyaccountnum", "rater", "ratee", "fromnodeid", "tonodeid", "amountpaid", "weight", "rating",
))  # fmt: skip
"""Those that do not say who is to pay, or how much. A replay may go by them, but a payment may not."""


def normalise(name: str) -> str:
    """Lower-case a name and keep only letters and digits: ``Txn Amount_Orig`` becomes ``txnamountorig``."""
    return "".join(filter(str.isalnum, unicodedata.normalize("NFKC", name).casefold()))

"""What the columns of a table of transfers are usually called."""

import re
import unicodedata
from typing import Final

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
"""The names in ``COMMON_NAMES`` that do not clearly say who pays, or how much.

They are good enough to replay a file in a benchmark, but not to pay it.
"""
_CODES: Final = """
    AED AFN ALL AMD ANG AOA ARS AUD AWG AZN BAM BBD BDT BGN BHD BIF BMD BND BOB BRL BSD BTN BWP BYN BZD CAD
    CDF CHF CLP CNY COP CRC CUP CVE CZK DJF DKK DOP DZD EGP ERN ETB EUR FJD FKP GBP GEL GHS GIP GMD GNF GTQ
    GYD HKD HNL HTG HUF IDR ILS INR IQD IRR ISK JMD JOD JPY KES KGS KHR KMF KPW KRW KWD KYD KZT LAK LBP LKR
    LRD LSL LYD MAD MDL MGA MKD MMK MNT MOP MRU MUR MVR MWK MXN MYR MZN NAD NGN NIO NOK NPR NZD OMR PAB PEN
    PGK PHP PKR PLN PYG QAR RON RSD RUB RWF SAR SBD SCR SDG SEK SGD SHP SLE SOS SRD SSP STN SVC SYP SZL THB
    TJS TMT TND TOP TRY TTD TWD TZS UAH UGX USD UYU UZS VED VES VND VUV WST XAF XCD XCG XOF XPF YER ZAR ZMW
    ZWG
"""
CURRENCY: Final = "|".join(["[$€£¥₹₩₺₽₪]", *_CODES.split()])
"""The currency signs, and the codes of ISO 4217, that may stand beside an amount.

Other letters are not accepted, since they may scale the amount or give it a sign, as in 12 MIO or 12 DR.
"""
_CLEAR_NAMES: Final = {
    field: "|".join(sorted({*names} - GUESSED_NAMES)) for field, names in COMMON_NAMES.items()
}
_IN_CURRENCY: Final = f"(?:in)?(?:{CURRENCY.lower()})?"
_NUMBERED: Final = "(?:account|acct)?(?:id|no|number)?"
USUAL_HEADINGS: Final = {
    "from": re.compile(f"(?:{_CLEAR_NAMES['from']}){_NUMBERED}"),
    "to": re.compile(f"(?:{_CLEAR_NAMES['to']}){_NUMBERED}"),
    "amount": re.compile(f"(?:{_CLEAR_NAMES['amount']}){_IN_CURRENCY}"),
}
"""For each field of a transfer, the column headings that are clear enough to pay by.

A pattern must match the whole normalised heading.
"""
_ACCOUNT: Final = "(?:bank)?(?:account|acct|acc|iban)"
_ANY_NUMBER: Final = "(?:id|no|nr|num|number)?"


def _headings_of_party(nouns: str, adjectives: str) -> re.Pattern[str]:
    """A pattern for the titles of the sender's or the receiver's column.

    One of the ``nouns`` may stand alone. One of the ``adjectives`` needs a word for "account" after it, since
    a column that is just called "Debit" holds amounts.
    """
    return re.compile(
        f"(?:{nouns})(?:s?{_ACCOUNT})?{_ANY_NUMBER}|(?:{adjectives}){_ACCOUNT}{_ANY_NUMBER}"
        f"|{_ACCOUNT}{_ANY_NUMBER}(?:of)?(?:{nouns})"
    )


RARER_HEADINGS: Final = {
    "from": _headings_of_party(
        f"{_CLEAR_NAMES['from']}|originator|remitter|payor|ordering(?:party|customer)|paidby|paidfrom|dbtr",
        "debit|debited|sending|paying|ordering|originating|origin",
    ),
    "to": _headings_of_party(
        f"{_CLEAR_NAMES['to']}|beneficiary|paidto|payto|cdtr", "credit|credited|receiving"
    ),
    "amount": re.compile(f"(?:instructed|payment|transfer|transaction)amount{_IN_CURRENCY}|instdamt"),
}
"""Less common column headings for each field of a transfer.

They are tried only if no other heading names the field, so they never override one that does.
"""


def normalise(name: str) -> str:
    """Lower-case a name and keep only letters and digits: ``Txn Amount_Orig`` becomes ``txnamountorig``."""
    return "".join(filter(str.isalnum, unicodedata.normalize("NFKC", name).casefold()))

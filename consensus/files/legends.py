"""Checks the *legend* of a file of transfers without a header: a comment or title that names its columns.

The rows of such a file are paid as sender, receiver and amount. A legend never changes that order, since it
is free text and could be misunderstood. But if it states another order, the file is refused. So this module
knows more column names than a header may use, and must tell ``to from amount`` from prose such as ``amount to
pay from March``.
"""

import re
import unicodedata
from collections.abc import Iterator
from functools import lru_cache
from itertools import groupby, pairwise
from typing import Final, Literal

from consensus.files.headers import RARER_HEADINGS, USUAL_HEADINGS, normalise

type Role = Literal["sender", "receiver", "amount", "other", "unknown"]
"""What a heading stands for. ``other`` is a column that is known to be none of the three."""

PLAIN_ORDER: Final[tuple[Role, ...]] = ("sender", "receiver", "amount")
CHARS_MAX: Final = 1_000

_PARTIES: Final[dict[Role, str]] = {
    "sender": "sende?r|pay[eo]r|debi?tor|originator|remitter|src|orig|nameorig|drawer"
    "|absender|zahler|auftraggeber|[ée]metteur|exp[ée]diteur|payeur|remitente|ordenante|mittente",
    "receiver": "rec[ie]+ver|recipient|payee|creditor|beneficiary|bene|de?st|namedest"
    "|recv|rcvr?|empf(?:ä|ae)nger|destinataire|b[ée]n[ée]ficiaire|destinatario|beneficiario",
}
"""Nouns that mean the sender or the receiver even inside a sentence, unlike words such as "from" and "to"."""
_NAMES: Final[dict[Role, str]] = {
    "sender": f"{_PARTIES['sender']}|from|von|source|origin|debit(?:ed)?|sending|paying|pays|input"
    "|customer|rater|fromnodeid",
    "receiver": f"{_PARTIES['receiver']}|to|an|nach|credit(?:ed)?|receiving|gets|receives"
    "|target|destination|output|counterparty|merchant|ratee|tonodeid",
    "amount": "amm?ou?nt|amt|value|sum|weight|betrag|summe|montant|importe|importo|monto",
    "other": "(?:unix|date)?time(?:stamp)?|ts|date|day|week|month|year|hour|epoch|step|block|datum|zeit"
    "|id|no|nr|number|index|row|line|seq|ref|reference|invoice|memo|note|comment|description|type|status"
    "|currency|fee|balance|rating|score|count|cluster|shard",
}
_CURRENCY: Final = "[$€£¥₹₩₺₽₪]|usd|eur|gbp|chf|jpy|cny|inr|cad|aud|sek|nok|dkk|pln|czk"
"""Only the commonest currencies, since in prose others are words, such as "all" and "Bob"."""
_QUALIFIER: Final = (
    f"account|acct?|id|no|nr|num|number|node|iban|address|party|in|konto|units|cents|{_CURRENCY}"
)
"""Words that only continue the column name before them, as "account" and "no" do in ``to account no``."""
_BEFORE_AMOUNT: Final = re.compile(r"\b(?:instructed|payment|total|gross|net|paid)[ _](?=amount)")
_LONE_ID: Final = re.compile(r"\s(?:id|no|nr|number)\b")
_FILLER: Final = "the|then|and|of|account|acct?|transfer|transaction|txn?"
_LIKE_AN_AMOUNT: Final = (
    r"price|cost|money|cash|funds|total|pay(?:ment)?|paid|salary|wages?|rent|bonus|net|gross|due|much|units"
    r"|dues|tips?|points|credits|cents|dollars|euros?|coins|tokens|quantity|qty|volume|val|amounts|[amnvwx]"
    rf"|{_CURRENCY}"
)
"""Words that mean the amount if they are the third heading, after the sender and the receiver.

In any other position they mean nothing.
"""
_MAYBE_AN_AMOUNT: Final = (
    "fees?|transfer|stipend|grant|allowance|charge|donation|gift|refund|loan|payout|deposit|commission|share"
)
"""Words such as "fee" that mean the amount only in a list of three headings like ``from to fee``.

Not every last word can count as the amount, since it might name a time or an id instead.
"""
_TIME_OF_TWO_WORDS: Final = re.compile(r"\b(?:created|updated|sent|paid|booked|posted) (?:at|on)\W*$")
_SCALE: Final = re.compile(r"\b(?:amount|value|sum)\W+(?:in\W+)?(?:thousands?|millions?|k|mio)\b")
_INITIALS: Final = {"s": "sender", "r": "receiver"}
_PREPOSITIONS: Final = ("from", "to", "von", "an", "nach")
_PLACES: Final = {"1": 0, "2": 1, "3": 2, "first": 0, "second": 1, "third": 2, "1st": 0, "2nd": 1, "3rd": 2}

_WORD: Final = re.compile(r"[^\W_]+(?:['’]\w+)?|[$€£¥]")
_CAMEL_CASE: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")
_ASIDE: Final = re.compile(r"[(\[]([^(),;\[\]]*)[)\]]")
_END_OF_LABEL: Final = re.compile(
    r":\s|=|\.\s|[(\[](?=[^)\]]*[,;])|\b(?:columns?|cols|fields|format|order|header|layout)\b(?: are| is)?:?"
)
_BETWEEN_HEADINGS: Final = re.compile(r"[,;:|/\t]| - ")
_NUMBERED: Final = re.compile(
    rf"(?:\b(?:column|col|field)\W*(\d)\b|^\W*(\d)[:=.)]|\b({'|'.join(_PLACES)}) (?:column|field)\b)"
    r"\W*(?:is\s+)?(?:the\s+)?(\w+)"
)


def contradicts_plain_order(line: str) -> bool:
    """Whether the line names the columns, and they are not sender, receiver and amount, in this order."""
    text = _CAMEL_CASE.sub("_", unicodedata.normalize("NFKC", line[:CHARS_MAX])).lower()
    words = text.replace("_", " ")
    if _has_receiver_first(words) or _misplaces_a_numbered_column(words):
        return True
    is_scaled = _SCALE.search(words) is not None
    text = _TIME_OF_TWO_WORDS.sub("time", _BEFORE_AMOUNT.sub("", text))
    text = _ASIDE.sub(_without_brackets, text)
    return any(
        (_contradicts(roles) and not _has_vague_amount(roles, phrase))
        or (is_scaled and _fields(roles) == len(PLAIN_ORDER))
        for phrase in _END_OF_LABEL.split(text)
        for roles in _lists_of_headings(phrase)
    )


def _without_brackets(aside: re.Match[str]) -> str:
    """The replacement for a bracketed part of a legend, which depends on how many fields it names.

    ``(EUR)`` names none and is dropped, ``[to]`` is a heading, and ``(to from amount)`` is a phrase of its
    own.
    """
    count = _fields(_roles_of_words(aside[1]))
    return " " if not count else f" {aside[1]} " if count == 1 else f": {aside[1]}: "


def _has_receiver_first(text: str) -> bool:
    """Whether ``text`` names the receiver before the sender, even within a sentence.

    A noun with a value, as in ``Payee: staff, Payer: ACME``, is no heading and does not count.
    """
    has_value = r"\s*[:=]\s+(?!who\b)"
    sender, receiver = (re.search(rf"\b(?:{nouns})\b(?!{has_value})", text) for nouns in _PARTIES.values())
    return bool(sender and receiver and receiver.start() < sender.start())


def _misplaces_a_numbered_column(text: str) -> bool:
    for *numbers, word in _NUMBERED.findall(text):
        place, role = _PLACES.get("".join(numbers)), _role_of(word)
        if place is not None and role not in (PLAIN_ORDER[place], "unknown"):
            return True
    return False


def _lists_of_headings(phrase: str) -> Iterator[list[Role]]:
    """Yield the ways to read ``phrase`` as a list of column headings, each as the roles of its headings.

    It is split at commas and similar marks, then at spaces, and last into runs of known words.
    """
    parts = [part for part in _BETWEEN_HEADINGS.split(phrase) if _WORD.search(part)]
    roles = [_role_of_part(part, is_third=place == 2) for place, part in enumerate(parts)]
    is_all_known = len(roles) >= len(PLAIN_ORDER) and "unknown" not in roles
    if is_all_known or (len(roles) >= len(PLAIN_ORDER) and _fields(roles)):
        yield roles
    if is_all_known:
        return
    spaced = [part for part in phrase.split() if _WORD.search(part)]
    roles = [_role_of_part(part, is_third=place == 2) for place, part in enumerate(spaced)]
    if len(roles) == len(PLAIN_ORDER) and set(roles) >= set(PLAIN_ORDER[:2]):
        yield roles  # "from to id", in which the last word is no part of the second heading
        return
    roles = _roles_of_words(phrase)
    if len(roles) == _fields(roles) == 2 and _LONE_ID.search(phrase):
        roles.append("other")  # the rows have three values, so "id" is a heading of its own
    if len(roles) <= len(PLAIN_ORDER) and _fields(roles) >= 2:
        yield roles
        return
    for is_unknown, group in groupby(roles, key=lambda role: role == "unknown"):
        run = list(group)
        is_whole_phrase = len(run) == len(roles) and _fields(run)
        if not is_unknown and len(run) >= len(PLAIN_ORDER) and (_fields(run) >= 2 or is_whole_phrase):
            yield run


def _contradicts(roles: list[Role]) -> bool:
    if len(roles) < len(PLAIN_ORDER):
        places = [PLAIN_ORDER.index(role) for role in roles]
        return places != sorted(places)
    while len(roles) > len(PLAIN_ORDER) and roles[0] == "unknown":  # a title before the headings
        roles = roles[1:]
    sender, receiver, amount, *further = roles
    lacks_amount = amount == "unknown" and (_fields(roles) >= 2 or "amount" in further)
    return lacks_amount or any(
        role not in (plain, "unknown")
        for role, plain in zip((sender, receiver, amount), PLAIN_ORDER, strict=True)
    )


def _has_vague_amount(roles: list[Role], phrase: str) -> bool:
    """Whether sender and receiver are followed by one last heading that may mean the amount.

    In ``from to fee``, the last heading may well mean the amount. In ``from to created``, it cannot.
    """
    if roles[:-1] != ["sender", "receiver"]:
        return False
    parts = [part for part in _BETWEEN_HEADINGS.split(phrase) if _WORD.search(part)]
    last = (parts if len(parts) >= len(PLAIN_ORDER) else [*filter(_WORD.search, phrase.split())])[-1]
    return re.fullmatch(_MAYBE_AN_AMOUNT, " ".join(_WORD.findall(last))) is not None


def _role_of_part(part: str, *, is_third: bool) -> Role:
    if (role := _role_in_header(normalise(part))) != "unknown":
        return role
    words = _WORD.findall(part)
    if len(words) == 1:
        part = _INITIALS.get(words[0], part)
    roles = _roles_of_words(part)
    known = set(roles) - {"unknown"}
    is_heading = len(roles) == 1 or (len(roles) == 2 and not any(map(str.isdecimal, words)))
    if len(known) == 1 and is_heading:
        return known.pop()
    is_like_amount = any(re.fullmatch(_LIKE_AN_AMOUNT, word) or _role_of(word) == "amount" for word in words)
    return "amount" if is_third and is_like_amount and "other" not in known else "unknown"


def _roles_of_words(text: str) -> list[Role]:
    """The role, such as "sender", of each heading in ``text``, which is read as a list of headings.

    Several words may form one heading, as ``from sender account`` does.
    """
    words = _WORD.findall(text)
    if sorted(words[:2]) == sorted(_INITIALS):
        words = [_INITIALS.get(word, word) for word in words]
    named: list[tuple[str, Role]] = []
    for word in words:
        role, before = _role_of(word), [role for _, role in named]
        is_after_field = bool(before) and before[-1] in PLAIN_ORDER
        if is_after_field and role == before[-1]:
            named[-1] = (word, role)
        elif not (re.fullmatch(_FILLER, word) or (is_after_field and re.fullmatch(_QUALIFIER, word))):
            is_third = before[-2:] == list(PLAIN_ORDER[:2])
            named.append((word, "amount" if is_third and re.fullmatch(_LIKE_AN_AMOUNT, word) else role))
    roles = [role for _, role in named]
    for place, ((word, _), (_, following)) in enumerate(pairwise(named)):
        follows_party = place > 0 and roles[place - 1] in PLAIN_ORDER[:2]
        if following == "other":  # "from time to time"
            has_object = len(roles) > len(PLAIN_ORDER) and not follows_party
        else:  # "from March", "payments to and from Bob"
            has_object = following == "unknown" and not (follows_party and place == 1 and "and" not in words)
        if word in _PREPOSITIONS and has_object:
            roles[place] = "unknown"
    return roles


@lru_cache(maxsize=1_024)
def _role_of(word: str) -> Role:
    return next((role for role, names in _NAMES.items() if re.fullmatch(names, word)), _role_in_header(word))


def _role_in_header(heading: str) -> Role:
    for role, field in zip(PLAIN_ORDER, ("from", "to", "amount"), strict=True):
        if USUAL_HEADINGS[field].fullmatch(heading) or RARER_HEADINGS[field].fullmatch(heading):
            return role
    return "unknown"


def _fields(roles: list[Role]) -> int:
    """How many of the three fields sender, receiver and amount occur in ``roles``."""
    return len(set(roles) & set(PLAIN_ORDER))

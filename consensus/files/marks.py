"""Recognises the columns of a table, such as "Status" or "Approved", that may say not to pay a row.

It also interprets their values. No list of words is complete, so an unknown value means neither "pay" nor
"stop". Instead, the user is asked whenever the rows have different values. A word that this module lacks
therefore only causes a question. It can cause a wrong payment only if every row has that word.
"""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from functools import partial
from typing import Final

from consensus.files.headers import CURRENCY, normalise

PAY: Final = "<still to pay>"
STOP: Final = "<paid, stopped or not approved>"

OWN_TITLES: Final = ("status", "transfer status")
"""The possible headings of the status column that the site adds to the download of a paid file.

The second is used if the file already has a column ``status``.
"""
MAY_BE_PAID: Final = ("committed", "unknown")
_OWN_STATUSES: Final = {*MAY_BE_PAID, "insufficient_funds", "unknown_account", "invalid", "not_run", "undone"}

_PAID: Final = r"paid|settled|bezahlt|pay[^ -~]\S*|pagad[oa]"  # payé, in whatever code page
_DONE: Final = (
    r"committed|completed?|succe\w+|done|sent|transferred|processed|executed|cleared|posted|booked|erledigt"
)
_STOPPED: Final = (
    r"(?:cancel|void|fail|reject|declin|revers|revert|disput|dupli|delet|storn|ann?ul|rejet|rechaz)\w*|error"
    "|(?:on ?)?hold|held|aborted|denied|refunded|returned|blocked|(?:stop|skip)(?:ped)?|struck out|abgelehnt"
)
_APPROVED: Final = "approv(?:ed?|al)|authori[sz]ed|genehmigt|freigegeben"
_NOT: Final = r"(?:not?|never|cannot|\w+n t|(?:noch )?nicht|non|pas)(?: yet| encore)?"
_TO_PAY: Final = r"pay(?:er|able)?|send|process|transfer|release|\w*zahlen|pagar"
_HALTED: Final = f"{_PAID}|{_DONE}|{_STOPPED}"
_NOT_YET: Final = re.compile(rf"\b(?:{_NOT} (?:{_HALTED})|to be (?:{_PAID}|{_DONE}))")
_FORBIDDEN: Final = re.compile(
    rf"\b(?:do ?n[o ]?t ?\w|{_NOT} (?:to )?(?:be \w|(?:{_TO_PAY})\b)"
    rf"|(?:un|dis|{_NOT} )(?:{_APPROVED})|(?:awaiting|pending|needs|requires|for) approval|approval pending)"
)
_STOP: Final = re.compile(
    rf"\b(?:{_HALTED}|paye|draft|refused|expired|withdrawn|revoked|recalled|suspended|paused|frozen|withh[eo]ld"
    r"|removed?|excluded?|ignored?|omit(?:ted)?|dupe?|superseded|obsolete|written off|charge ?back|fraud\w*"
    r"|approval (?:required|needed)|acs[cp]|rjct|canc|gesperrt|fehlgeschlagen|gel.{1,2}scht|doppelt|doublon"
    r"|supprim\S+|eliminad[oa])(?!\w)|[✗✘❌]"
)
"""Matches a cell that says not to pay its row, such as "draft" or "refused".

It includes the words of ``_HALTED``, such as "paid", which also count in a column's heading. The other words
count only in a cell.
"""
_PAY: Final = re.compile(
    rf"(?:(?:(?:to|for|pending|awaiting) (?:pay|send|payment)|(?!no paid)(?:{_NOT}|to be) (?:{_PAID}|sent)"
    r"|open|new|(?:over)?due|pending|unpaid|outstanding|ready|approved|to do|pay(?:able)?|offen|ouvert"
    r"|[aà] payer|pendiente)(?: |$))++"
)
_YES: Final = re.compile("y(?:es)?|t(?:rue)?|1|ok|ja?|wahr|oui|vrai|s[ií]|[✓✔☑✅]\ufe0f?")
_NO: Final = re.compile("no?|not yet|f(?:alse)?|0+(?: 0+)*|nein|falsch|non|faux|☐")
_BLANK: Final = re.compile("|null|none|n a|na ?[nt]?")
_TICK: Final = re.compile(f"{_YES.pattern}|{_NO.pattern}|{_BLANK.pattern}|[x✗✘❌]")
_WHEN_OR_HOW: Final = re.compile(rf"\d|^(?:{_YES.pattern}|\*|cash|che(?:ck|que)|by|via)(?!\S)")
_STATUSES_MAX: Final = 50
_DATE: Final = re.compile(r"(?:\d+ \w+|[a-z]{3,9} \d\d?) \d\d[\d tz]*(?:[ap]m|utc)?")

_BEFORE, _AFTER = "(?:is|date|already|payment|manager)", "(?:at|on|date|am|status)"  # also without a space
_STATUS_TITLE: Final = re.compile(
    r"statu[st]|estado|payment block|(?:payment|transfer|transaction|tx) ?state|(?:outcome|result)\b"
    rf"|\b{_BEFORE}?(?:stato|[eé]tat|zustand|{_PAID}|{_STOPPED}|{_APPROVED}){_AFTER}?\b"
)
_BESIDE_THE_POINT: Final = re.compile(
    rf"^{_BEFORE} ?|{_AFTER}$|\b(?:already|date|payment|for|status|flag|y n|yes no|am|by .*)\b|\?"
)
"""Matches the words of a column's heading that do not change its meaning.

Without them, "Date paid", "Paid (Y/N)" and "is_paid" all become "paid".
"""
_HARMLESS: Final = re.compile(rf"marital status|\bpaid (?:to|from|for)\b|(?:paid|{_APPROVED}) by(?: name)?$")
_TEXT_TITLE: Final = re.compile(
    "memo|note|comment|remark|descr|purpose|reason|message|text|detail|subject|name(?!d)|ref|zweck|department"
)
_NO_TITLE: Final = re.compile(r"|(?:unnamed|column) ?\d+")  # as pandas and Excel fill one in
_ADDRESS_TITLE: Final = re.compile("city|zip|postal|street|address|country", re.IGNORECASE)
_CURRENCY_TITLE: Final = re.compile(r"currenc|ccy|\bcurr?\b|w.{1,3}hrung|devise|moneda")
_CURRENCY_CODE: Final = re.compile(r"[A-Z$]{3,5}|[a-z]{3}|\D{1,2}")
_BETWEEN_WORDS: Final = re.compile(r"(?<=[a-z])(?=[A-Z])|[\s!-/:->@\[-`{-~’–—€£]+")


def words(text: str) -> str:
    """Reduce ``text`` to lower-case words: ``OnHold`` and ``ON_HOLD`` become ``on hold``.

    A text of only symbols, such as ``*``, is kept. A dash with a currency sign (``$ -``), which accountants
    write for zero, becomes empty.
    """
    return _BETWEEN_WORDS.sub(" ", text[:1_000]).strip().casefold() or text.strip("-–— $€£")


def is_status(cell: str) -> bool:
    """Whether the whole cell is a status, whatever its column."""
    text = words(cell)
    return bool(re.fullmatch(f"{_HALTED}|already paid", text) or _PAY.fullmatch(text))


def names_statuses(title: str) -> bool:
    name = _NOT_YET.sub("", _HARMLESS.sub("", words(title)))
    return bool(_STATUS_TITLE.search(name) or _is_question_to_stop(name))


def has_currencies(title: str, values: Collection[str]) -> bool:
    name, filled = words(title), [*filter(None, values)]
    if _CURRENCY_TITLE.search(name):
        has_fractions = any(re.search(r"\d[.,]\d", value) for value in filled)  # as under "Currency rate"
        return not has_fractions or any(re.search("[A-Z]{3}", value) for value in filled)
    are_codes = all(map(_CURRENCY_CODE.fullmatch, filled))
    return are_codes and (name == "asset" or any(re.fullmatch(CURRENCY, value.upper()) for value in filled))


def meanings(header: Sequence[str], place: int, cells: Sequence[str]) -> dict[str, str]:
    """Map each value in the column ``place`` to its meaning for payment: ``PAY``, ``STOP``, or another text.

    A value that is not understood maps to a normalised spelling, so that variants of it count as one. The
    result is empty if the column holds neither statuses, nor approvals, nor currencies.
    """
    name, values = words(header[place]), Counter(filter(None, cells))
    if not values or (is_only_own(name, values) and set(values) != {"invalid"}):  # which anybody may write
        return {}
    if has_currencies(name, values):
        commonest = values.most_common(1)[0][0].upper()
        return {value: PAY if value.upper() in ("", commonest) else value.upper() for value in ("", *values)}
    if not names_statuses(name) and not _looks_like_statuses(header, place, cells):
        return {}
    is_consent = re.search(f"(?:{_APPROVED}|^pay|receipt)$", _point_of(name)) and not _stops(name)
    meaning = _as_consent if is_consent else partial(_as_status, name)
    found = {value: meaning(words(value)) for value in ("", *values)}
    if "approved" in map(words, values) and not is_consent:  # then it is the approval that may be pending
        found |= {value: "pending" for value in values if words(value) == "pending"}
    return found


def _looks_like_statuses(header: Sequence[str], place: int, cells: Sequence[str]) -> bool:
    name, values = words(header[place]), set(cells) - {""}
    if "state" in name.split():
        are_codes = all(len(value) == 2 and value.isupper() for value in values)
        is_address = are_codes or any(map(_ADDRESS_TITLE.search, header))
        return not is_address or any(_stops(words(value)) for value in values)
    is_ticked = all(_TICK.fullmatch(words(value)) for value in values)
    is_numbered = len(values) == len(cells) and all(map(str.isdecimal, values))
    if _TEXT_TITLE.search(name) or (is_numbered and (place == 0 or not is_ticked)):
        return False
    is_mostly_known = len(values) < _STATUSES_MAX and 2 * sum(map(is_status, values)) > len(values)
    return is_ticked or is_mostly_known or _NO_TITLE.fullmatch(name) is not None


def _as_consent(text: str) -> str:
    is_withheld = (
        _BLANK.fullmatch(text) or _NO.fullmatch(text) or re.match("(?:not?|pending|open) ", f"{text} ")
    )
    if is_withheld or (_stops(text) and not re.fullmatch(_DONE, text)):
        return STOP
    return PAY if _YES.fullmatch(text) or _DATE.fullmatch(text) or re.fullmatch(_APPROVED, text) else text


def _as_status(name: str, text: str) -> str:
    is_no = _NO.fullmatch(text) or _BLANK.fullmatch(text)
    if text in ("", "null") or (is_no and (_stops(name) or _is_question_to_stop(name))):
        return PAY
    if _stops(text):
        return STOP
    if _PAY.fullmatch(text) and not re.search(_STOPPED, name):  # an open dispute is no open invoice
        return PAY
    if _WHEN_OR_HOW.search(text) and _is_question_to_stop(name, f"{_PAID}|{_STOPPED}"):
        return STOP
    if _DATE.fullmatch(text):
        return "<date>"  # "Posted on" may be about the invoice
    is_yes = _YES.fullmatch(text) or re.fullmatch(r"x|[\d ]+", text)
    return STOP if is_yes and _is_question_to_stop(name) else text


def _stops(text: str) -> bool:
    return bool(_FORBIDDEN.search(text) or _STOP.search(_NOT_YET.sub("", text)))


def _is_question_to_stop(name: str, among: str = _HALTED) -> bool:
    """Whether "yes" in the column ``name`` means not to pay the row: true of "Paid?", not of "Paid leave"."""
    return bool(re.fullmatch(among, _point_of(name)) or _FORBIDDEN.search(name))


def _point_of(name: str) -> str:
    return _BESIDE_THE_POINT.sub("", name).strip()


def is_own(title: str, values: Collection[str]) -> bool:
    """Whether a column may be the status column that the site itself adds when a paid bulk is downloaded.

    If it was renamed, it is recognised by its ``values``.
    """
    name, statuses = normalise(title), {value.lower() for value in values} - {""}
    is_renamed = "committed" in statuses and statuses <= _OWN_STATUSES and not _TEXT_TITLE.search(name)
    return is_renamed or name in map(normalise, OWN_TITLES)


def is_only_own(title: str, values: Collection[str]) -> bool:
    return is_own(title, values) and {value.lower() for value in values} - {""} <= _OWN_STATUSES

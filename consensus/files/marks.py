"""Tells whether a further column of a table of transfers, such as "Status" or "Notes", casts doubt on a row.

No list of words is complete. So the lists here name what is harmless, and a word that they lack costs a
question, never money. The one exception is ``_STOP``, which finds a file whose rows all say not to pay.
"""

import re
from collections import Counter
from collections.abc import Collection
from typing import Final

from consensus.files.headers import CURRENCY, normalise

OWN_TITLES: Final = ("status", "transfer status")
"""The titles that the site gives the status column in a download; the second if the file has the first."""
MAY_BE_PAID: Final = ("committed", "unknown")
_OWN_STATUSES: Final = {*MAY_BE_PAID, "insufficient_funds", "unknown_account", "invalid", "not_run", "undone"}

_OWNER: Final = (
    "(?:employee|emp|staff|customer|client|vendor|supplier|company|payee|payer|sender|receiver|recipient"
    "|beneficiary|creditor|debtor|from|to|account|bank|first|middle|last|full|given|family|home|billing"
    "|payment|transfer|transaction|payroll|invoice|bill|order|po|document|contract|row|line|tax|rechnungs"
    "|beleg|kunden|personal)"
)
_TEXT_TITLE: Final = re.compile(
    rf"{_OWNER}{{0,3}}(?:id|iban|(?:sur)?name|holder|employee|vendor|supplier|(?:email)?address|email|street"
    "|city|zip|(?:zip|post|postal)code|country|department|dept|ref|reference|memo|description|purpose"
    "|verwendungszweck)[12]?"
)
_FIGURE_TITLE: Final = re.compile(
    rf"(?:{_OWNER}|ref|reference){{0,3}}(?:no|nr|num|number|nummer|invoice)"
    "|(?:invoice|bill|order|issue|(?:payment)?due)?date|dateofissue|datedue|issuedon|due(?:on|by)"
)
_CURRENCY_TITLE: Final = re.compile(r"currenc|ccy|\bcurr?\b|w.{1,3}hrung|devise|moneda|^asset$")
_STATUS_TITLE: Final = re.compile(r"statu[st]|stat[eo]\b|estado|\b[eé]tat|zustand|outcome|result\b|block$")
_FILLER: Final = re.compile(
    r"^(?:is|date|already|payment|manager) ?|(?:at|on|date|am|status)$"
    r"|\b(?:already|date|payment|invoice|amount|for|status|flag|reason|y n|yes no|am|by .*)\b|\?"
)
"""Matches the words of a title that do not change its meaning, as in "Date paid" and "Paid (Y/N)"."""

_PAID: Final = r"paid|settled|bezahlt|pay[^ -~]\S*|pagad[oa]"  # payé, in whatever code page
_APPROVED: Final = "approv(?:ed?|al)|authori[sz]ed|genehmigt|freigegeben"
_CONSENT: Final = f"{_APPROVED}|^pay|receipt"
_NOT: Final = r"(?:not?|never|cannot|\w+n t|(?:noch )?nicht|non|pas)(?: yet| encore)?"
_STILL_TO_PAY: Final = re.compile(
    rf"(?:(?:(?:to|for|pending|awaiting) (?:pay|send|payment)|(?!no )(?:{_NOT}|to be) (?:{_PAID}|sent"
    r"|transferred)|open|new|(?:over)?due|pending|unpaid|outstanding|ready|approved|to do|pay(?:able)?|offen"
    r"|ouvert|[aà] payer|pendiente)(?: |$))++"
)
_YES: Final = re.compile(f"y(?:es)?|t(?:rue)?|1|ok|ja?|wahr|oui|vrai|s[ií]|[✓✔☑✅]\ufe0f?|{_APPROVED}")
_NO: Final = re.compile("no?|not yet|f(?:alse)?|0+(?: 0+)*|nein|falsch|non|faux|☐|none|n a|na ?[nt]?")
_DATE: Final = re.compile(r"(?:\d+ \w+|[a-z]{3,9} \d\d?) \d\d[\d tz]*(?:[ap]m|utc)?")
_STOP: Final = re.compile(
    rf"\b(?:{_PAID}|committed|completed?|succe\w+|done|sent|transferred|processed|executed|cleared|posted"
    r"|booked|erledigt|(?:cancel|void|fail|reject|declin|revers|revert|disput|dupli|delet|storn|ann?ul|rejet"
    r"|rechaz)\w*|error|(?:on ?)?hold|held|aborted|denied|refunded|returned|blocked|(?:stop|skip)(?:ped)?"
    rf"|struck out|abgelehnt|do ?n[o ]?t ?\w.*|{_NOT} (?:to )?(?:be \w.*|pay(?:er|able)?|send|process"
    rf"|transfer|release|\w*zahlen|pagar)|(?:un|dis|{_NOT} )(?:{_APPROVED})"
    r"|(?:awaiting|pending|needs|requires|for) approval|approval pending)(?!\w)|[✗✘❌]"
)
"""Matches "paid", "stopped" or "not approved". It gets no new words: they would only suggest safety."""
_BETWEEN_WORDS: Final = re.compile(r"(?<=[a-z])(?=[A-Z])|[\s!-/:->@\[-`{-~’–—€£]+")


def words(text: str) -> str:
    """Reduce ``text`` to lower-case words: ``OnHold`` and ``ON_HOLD`` become ``on hold``.

    A text of only symbols, such as ``*``, is kept. ``NULL`` and the accountants' zero, ``$ -``, become empty.
    """
    plain = _BETWEEN_WORDS.sub(" ", text[:1_000]).strip().casefold() or text
    return "" if re.fullmatch("null|[ $€£]*[-–—]+[ $€£]*", plain[:20]) else plain


def harmless_values(title: str, counts: Counter[str]) -> set[str]:
    """Those values of a column that cast no doubt on their rows. ``counts`` has all rows of the file."""
    name, filled = words(title), [value for value, _ in counts.most_common() if value]
    if not filled:
        return set(counts)
    commonest = filled[0].upper()
    # Beside empty cells, anything but a known currency may be a mark, as under "Currency mismatch".
    if has_currencies(title, counts) and ("" not in counts or re.fullmatch(CURRENCY, commonest)):
        return {value for value in counts if value.upper() in ("", commonest)}
    if _describes_the_payment(title, filled):
        return set(counts)
    texts = {value: words(value) for value in counts}
    distinct = set(texts.values())
    may_be_statuses = names_statuses(title) or is_untitled(title) or name == "state"
    if counts.total() > 1 and len(distinct) == 1 and not may_be_statuses:
        return set() if _says_stop(*distinct) else set(counts)
    # Beside "approved", it is the approval that may be pending or missing.
    unclear = ("pending", "") if "approved" in distinct else ()
    to_pay = {value for value, text in texts.items() if _is_still_to_pay(name, text) and text not in unclear}
    # Under a title such as "Complaint", the rows that say "open" may be the ones to leave out.
    return to_pay if may_be_statuses or to_pay == set(counts) else set()


def _describes_the_payment(title: str, filled: Collection[str]) -> bool:
    """Whether the whole title plainly names an id, a name, an address, a due date, a memo or the like."""
    name = normalise(title.replace("#", "no"))
    if name == "state":  # of an address
        return all(re.fullmatch("[A-Z]{2}", value) for value in filled)
    if name in ("due", "issued"):  # which may also head amounts, or 0 and 1
        return all(_DATE.fullmatch(words(value)) for value in filled)
    if _FIGURE_TITLE.fullmatch(name):
        return all(re.search(r"\d|^(?:n a)?$", words(value)) for value in filled)
    return _TEXT_TITLE.fullmatch(name) is not None


def _is_still_to_pay(name: str, text: str) -> bool:
    if _asks_for_consent(name):
        is_plain = re.fullmatch(_CONSENT, _point_of(name))  # unlike "Missing receipt" or "To be approved"
        return bool(_YES.fullmatch(text) or _DATE.fullmatch(text)) if is_plain else text == "approved"
    if _asks_to_stop(name) and (not text or _NO.fullmatch(text)):
        return True
    if (_asks_to_stop(name) or _STOP.search(name)) and not re.search(_PAID, name):
        return False  # an open dispute is no open invoice
    # Under any other title, such as "Checked by", an empty cell may be the one that says to wait.
    return bool(_STILL_TO_PAY.fullmatch(text) if text else _STATUS_TITLE.search(name))


def _asks_for_consent(name: str) -> bool:
    return bool(re.search(f"(?:{_CONSENT})$", _point_of(name))) and not _STOP.search(name)


def _asks_to_stop(name: str) -> bool:
    """Whether "yes" under this title means not to pay the row: true of "Paid?", but not of "Paid leave"."""
    return bool(_STOP.fullmatch(name) or _STOP.fullmatch(_point_of(name)))


def _point_of(name: str) -> str:
    return _FILLER.sub("", name).strip()


def _says_stop(text: str) -> bool:
    return bool(_STOP.search(text)) and not _STILL_TO_PAY.fullmatch(text)


def is_status(cell: str) -> bool:
    """Whether the whole cell is a known status, whatever its column."""
    text = words(cell).removeprefix("already ")
    return bool(_STOP.fullmatch(text) or _STILL_TO_PAY.fullmatch(text))


def names_statuses(title: str) -> bool:
    """Whether the title is for statuses. "State" alone may be part of an address."""
    name = words(title)
    return name != "state" and bool(
        _STATUS_TITLE.search(name) or _asks_to_stop(name) or _asks_for_consent(name)
    )


def is_untitled(title: str) -> bool:
    """Whether the title is empty, or one that pandas or Excel has filled in."""
    return re.fullmatch(r"|(?:unnamed|column) ?\d+", words(title)) is not None


def has_currencies(title: str, values: Collection[str]) -> bool:
    if _CURRENCY_TITLE.search(words(title)) and not names_statuses(title):  # unlike "Curr. status"
        return not any(map(_says_stop, map(words, values)))
    return bool(values) and all(re.fullmatch(CURRENCY, value) for value in values)


def is_own(title: str, values: Collection[str]) -> bool:
    """Whether a column may be the statuses of the site's own download. A renamed one shows by its values."""
    name, statuses = normalise(title), {value.lower() for value in values} - {""}
    is_renamed = "committed" in statuses and statuses <= _OWN_STATUSES and not _TEXT_TITLE.fullmatch(name)
    return is_renamed or name in map(normalise, OWN_TITLES)


def is_only_own(title: str, values: Collection[str]) -> bool:
    return is_own(title, values) and {value.lower() for value in values} - {""} <= _OWN_STATUSES

"""Which values of a further column say that their rows are not to be paid.

The title decides whether a column has statuses, so a memo "cancelled" or the name "Paid" marks nothing.
"""

import re
from collections.abc import Collection
from typing import Final

from consensus.files.further_columns import is_status
from consensus.files.headers import normalise

OWN_TITLES: Final = ("status", "transfer status")
"""Of the column that the download of a bulk adds. The second is for a file that has a ``status`` already."""
MAY_BE_PAID: Final = ("committed", "unknown")
_OWN_STATUSES: Final = frozenset(
    (*MAY_BE_PAID, "insufficient_funds", "unknown_account", "invalid", "not_run", "undone", "")
)

_PAID: Final = (
    "paid|committed|completed?|settled|succe(?:ss(?:ful)?|eded)|done|sent|processed|executed|transferred"
    "|cleared|posted|booked|acsc|acsp|bezahlt|erledigt|payée?|pagad[oa]"
)
_STOPPED: Final = (
    "cancell?ed|cancel|void(?:ed)?|fail(?:ed|ure)?|error|aborted|rejected|declined|denied|refused|expired"
    "|revert(?:ed)?|reversed|refunded|returned|blocked|stopped|hold|rjct|canc|storniert|abgelehnt"
    "|fehlgeschlagen|annulée?|rejetée?|(?:cancel|anul|rechaz|duplic|elimin)ad[oa]|dup(?:e|licated?)?|deleted?"
    "|removed?|skip(?:ped)?|ignored?|excluded?|omit(?:ted)?|disputed?|withdrawn|revoked|recalled|superseded"
    "|obsolete|suspended|paused|frozen|held|withh[eo]ld|stop|reject|fraud(?:ulent)?|charge ?back|written off"
    "|duplikat|doppelt|gelöscht|gesperrt|doublon|supprimée?"
)
_NOT_APPROVED: Final = (
    "(?:un|dis|not (?:yet )?)(?:approved|authori[sz]ed)|(?:awaiting|pending|needs|requires|for) approval"
    "|approval (?:pending|required|needed)|draft"
)
_FORBIDDEN: Final = re.compile(
    r"\b(?:not|never|no|don ?t|\w+n t|cannot|nicht|pas) (?:to )?"
    rf"(?:be (?:{_PAID})|pay(?:able)?|send|process|transfer|release|(?:be|aus)?zahlen|payer|pagar)\b"
)
"""Unlike "not paid", which asks for the payment."""
_NOT_YET: Final = re.compile(rf"\b(?:not|yet|to be|nicht|non|no) (?:{_PAID})\b")
_MARK: Final = re.compile(rf"\b(?:{_PAID}|{_STOPPED}|{_NOT_APPROVED})\b")
_NO: Final = re.compile(r"no?|false|falsch|faux|nein|non|0+(?: 0+)?|none|n a|open|pending|unpaid|not .*")

_TITLE_OF_STATUSES: Final = re.compile(
    r".*(?:status|statut|estado).*|.*(?:state|outcome|result)|zustand|[eé]tat|stato"
)
_TITLE_OF_MARKS: Final = re.compile(
    r"(?:is|already|date)?(?:paid|cancell?ed|failed|void(?:ed)?|reversed|reverted|refunded|rejected|deleted"
    r"|disputed|bezahlt|storniert)(?:on|at|date|am)?|(?:is)?(?:error|duplicate)|skip|dono?tpay"
)
_TITLE_OF_CONSENT: Final = re.compile(
    r"(?:is|payment|manager)?(?:approved|approval|authori[sz]ed)|(?:tx)?receiptstatus|genehmigt|freigegeben"
)
_TITLE_OF_TEXT: Final = re.compile(
    r".*(?:memo|note|comment|remark|description|purpose|reason|message|text|detail|subject|narrative|name"
    r"|ref|zweck|betreff).*"
)


def marks_among(title: str, values: Collection[str]) -> set[str]:
    """Those of a column's values that mean paid, cancelled, failed, reverted or not approved."""
    name = normalise(title)
    words = {value: " ".join(re.findall(r"[^\W_]+", value.casefold())) for value in values}
    if _TITLE_OF_MARKS.fullmatch(name):  # a tick, a date or a "yes"
        return {value for value in values if value.strip("-– ") and not _says_no(words[value])}
    if _TITLE_OF_CONSENT.fullmatch(name) and any(values):
        return {
            value
            for value in values
            if value in ("", "-", "✗", "❌") or _says_no(words[value]) or _is_mark(words[value])
        }
    if _TITLE_OF_STATUSES.fullmatch(name) or _has_only_statuses(name, values):
        return {value for value in values if _is_mark(words[value])}
    return set()


def is_own(title: str, values: Collection[str]) -> bool:
    """Whether the column may come from the download of a bulk, even if it was renamed since."""
    name, statuses = normalise(title), {value.lower() for value in values}
    is_renamed = "committed" in statuses and statuses <= _OWN_STATUSES and not _TITLE_OF_TEXT.fullmatch(name)
    return is_renamed or name in map(normalise, OWN_TITLES)


def is_only_own(title: str, values: Collection[str]) -> bool:
    return is_own(title, values) and {value.lower() for value in values} <= _OWN_STATUSES


def _says_no(words: str) -> bool:
    return bool(words) and _NO.fullmatch(words) is not None


def _is_mark(words: str) -> bool:
    return bool(_FORBIDDEN.search(words) or _MARK.search(_NOT_YET.sub("", words)))


def _has_only_statuses(name: str, values: Collection[str]) -> bool:
    return not _TITLE_OF_TEXT.fullmatch(name) and all(is_status(value) for value in values if value)

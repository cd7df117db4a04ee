"""Checks openings of accounts: ids are given once and in order, and an opened account is never "unknown"."""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from itertools import accumulate
from typing import Final

from consensus.verification.checker.history import OPEN, History, Operation
from consensus.verification.checker.verdict import Anomaly

UNKNOWN_ACCOUNT: Final = "unknown_account"


def check(history: History) -> list[Anomaly]:
    return [*_wrong_ids(history), *_false_unknowns(history)]


def last_opened_before(history: History) -> Callable[[int], int]:
    """Build a function that gives, for a time, the highest account id that is sure to exist by then.

    An id is sure to exist if it is an initial one, or if its opening has been answered.
    """
    answered = sorted((each.end_ns, max(each.reported_accounts)) for each in _committed(history))
    times = [end_ns for end_ns, _ in answered]
    lasts = list(accumulate((last for _, last in answered), max, initial=max(history.genesis)))
    return lambda time_ns: lasts[bisect_left(times, time_ns)]


def _committed(history: History) -> list[Operation]:
    return [each for each in history.operations if each.invoke.op == OPEN and each.outcome == "ok"]


def _wrong_ids(history: History) -> Iterator[Anomaly]:
    last_before = last_opened_before(history)
    given_by: dict[int, Operation] = {}
    for opening in _committed(history):
        ids = sorted(opening.reported_accounts)
        if twice := next((id for id in ids if id in given_by or id in history.genesis), None):
            first = given_by[twice].describe() if twice in given_by else "the genesis"
            yield Anomaly("doubled_id", f"the id {twice} was given twice", (first, opening.describe()))
        elif ids != list(range(ids[0], ids[0] + opening.invoke.count)) or ids[0] < last_before(
            opening.begin_ns
        ):
            yield Anomaly("skipped_id", f"{opening.id} has not got the next ids", (opening.describe(),))
        given_by |= dict.fromkeys(ids, opening)
    seen = (id for each in history.operations for id in each.reported_accounts)
    ids = sorted(set(range(max(history.genesis) + 1, max(seen, default=0) + 1)) - given_by.keys())
    unanswered = (each for each in history.operations if each.invoke.op == OPEN and each.answer is None)
    if len(ids) > sum(each.invoke.count for each in unanswered):
        yield Anomaly("skipped_id", f"no opening explains {len(ids)} ids, {ids[0]} first")


def _false_unknowns(history: History) -> Iterator[Anomaly]:
    last_before, first = last_opened_before(history), min(history.genesis)
    for each in (
        each for each in history.operations if each.answer and each.answer.reason == UNKNOWN_ACCOUNT
    ):
        if each.deltas and first <= min(each.deltas) <= max(each.deltas) <= last_before(each.begin_ns):
            text = f"{each.id} was told that an account is unknown, but all were open before it began"
            yield Anomaly("false_unknown_account", text, (each.describe(),))

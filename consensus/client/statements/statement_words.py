"""What a statement says beside its lines, in sentences for the shell and for CSV. Internal."""

from datetime import datetime

from consensus.client.statements.statement import Gap, Statement


def time_text(moment: datetime) -> str:
    return moment.isoformat("T", "milliseconds")


def describe_gap(gap: Gap) -> str:
    ends = (("after", gap.after), ("before", gap.before))
    when = " and ".join(f"{word} {time_text(end)}" for word, end in ends if end)
    return f"{gap.detail} The gap lies {when}." if when else gap.detail


def remarks(newest: Statement, oldest: Statement) -> list[str]:
    """Sentences that say which balances are not known, and when the history begins.

    ``newest`` is the statement's first page, and ``oldest`` its last.
    """
    sentences = []
    if not oldest.opening_known:
        when = f"from {time_text(oldest.opening_time)}" if oldest.opening_time else "the initial one"
        sentences.append(f"The opening balance is not known; {oldest.opening_balance} is {when}.")
    if not newest.closing_known:
        when = time_text(newest.closing_time) if newest.closing_time else "an unknown time"
        sentences.append(f"The closing balance is not known; {newest.closing_balance} is from {when}.")
    if newest.history_begins:
        sentences.append(f"The history begins at {time_text(newest.history_begins)}.")
    return sentences

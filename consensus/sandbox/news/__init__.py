"""Finds what is worth a beat in a happening, as facts (``facts.py`` has their sentences).

A *happening* is one event in the sandbox, such as the arrival of a message (``moment.py``).

What has no news passes in silence: heartbeats, housekeeping, and messages that change nothing. The facts come
from the trace events and the messages of the replicas.
"""

from typing import Final

from consensus.sandbox.moment import Moment, News
from consensus.sandbox.news import elections, requests, rounds, transactions

_FINDERS: Final = (
    requests.retries,
    elections.step_downs,
    elections.campaigns,
    elections.promises,
    elections.refusals,
    elections.victories,
    rounds.learning,
    transactions.votes,
    rounds.proposals,
    rounds.acceptances,
    rounds.early_messages,
    rounds.counts,
    transactions.lock_waits,
    transactions.reminders,
    transactions.peers,
    transactions.late_votes,
    rounds.catching_up,
    rounds.announcements,
    elections.rivals,
    requests.confirmations,
    requests.replies,
)


def news_of(moment: Moment) -> list[News]:
    finders = (elections.rivals,) if moment.is_routine else _FINDERS
    return [news for find in finders for news in find(moment)]

"""Finds the *news* in an event of the sandbox: whatever is worth a beat with a caption.

News consists of *facts*, each of which becomes a sentence (``facts.py``). The facts come from the trace
events and messages that the replicas produce during the event (``moment.py``).

An event without news gets no beat. Examples are heartbeats, housekeeping, and messages that change nothing.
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

"""Every ``reason`` in the answers of the routes that pay, with its meaning, for the OpenAPI document."""

from typing import Final

OF_ABORTS: Final = {
    "insufficient_funds": "a balance would fall below 0, or is below a condition's minimum",
    "unknown_account": "an account does not exist",
    "invalid": "a balance would leave the allowed range",
    "condition_failed": "an account does not have the version that a condition requires",
    "account_limit": "the bank has no room for so many further accounts",
    "lock_timeout": "an account stayed locked too long",
    "lock_conflict": "it gave way to an older transaction",
    "participant_unavailable": "another cluster did not vote in time",
    "coordinator_timeout": "it had not run when the site asked for its outcome, and now never will",
    "undone": "it had committed, and a reset or a restore has discarded it",
}
OF_OPEN_OUTCOMES: Final = {
    "no_answer": "the bank has not answered yet",
    "no_majority": "the payer's cluster has no majority",
    "unavailable": "no node of that cluster could take it",
    "not_leader": "that cluster was electing a leader",
    "overloaded": "the bank or the site has too much to do",
    "locked": "another transaction holds an account",
    "in_doubt": "a two-phase commit on an account is undecided",
    "migrating": "an account is moving",
    "wrong_owner": "an account has moved",
    "unsupported": "a node has found the request malformed",
    "wrong_secret": "the nodes refuse the site's secret",
    "session_expired": "the bank has forgotten the site's session, and with it any outcome",
    "never_arrived": "the bank has not run it, but cannot rule out a late try",
    "too_far_ahead": "the bank can neither tell its outcome nor abort it",
    "restored": "the bank was reset or restored since, and does not tell whether it has the transaction",
    "no_payer": "the payer is not known, and only its cluster could tell",
    "other_bank": "the key was used in another bank",
    "other_scope": "the id or progress is of another user, or of a site with another database",
    "other_site": "this site does not share the database of the bank's first site",
    "keys_lost": "the site's database has lost keys, so it takes no new ones",
    "answer_expired": "the key was used over a day ago, and its answer is gone",
}
OF_BULKS: Final = {
    "interrupted": "the site stopped while it sent the transfers",
    "dropped": "somebody has dropped the rest",
    "reset": "the bank was reset or restored while it ran",
    "resumed": "another copy of the site's database has continued it",
    "forgotten": "the bank cannot tell whether another copy has continued it",
}


def listed(meanings: dict[str, str]) -> str:
    return " ".join(f"`{reason}`: {meaning}." for reason, meaning in meanings.items())

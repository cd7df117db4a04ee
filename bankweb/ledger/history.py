"""Reads the transactions that this site has stored: those from forms and single REST calls.

:func:`describe` converts a stored transaction to a dict for the pages, with these keys:

``id``, ``outcome`` (``committed|aborted|unknown|refused``), ``reason`` (str or None), ``kind``
(``intra|cross``), ``clusters`` (list of int), ``positions`` (list of ``{"cluster", "ballot", "slot",
"index"}``), ``accounts`` (``{"21": {"version", "balance"}}``), ``epoch``, ``latency_ms``: as in REST.
``legs``
    list of ``[account, delta]``; empty if not stored.
``sender``, ``receiver``, ``amount``
    the values of a two-leg transfer; None for other transactions.
``source``
    ``form``, ``rest`` or ``batch``.
``actor``
    the user who sent it.
``created``
    aware datetime.
``incarnation``
    the period between two resets of the bank in which it ran, or None if unknown. Account versions restart at
    0 in each incarnation.
``url``
    its page.
``text``
    a sentence with its outcome, slot and ballot.
``sides``
    the result in each cluster, as a list of ``{"cluster", "position", "accounts"}``. ``position`` is an item
    of ``positions`` or None. ``accounts`` has pairs of an account and its balance after the transaction.
    Accounts whose cluster the site does not know are listed under ``cluster`` 0.
"""

from __future__ import annotations

import datetime
from typing import Any, Final, NamedTuple

import msgspec
from django.conf import settings
from django.urls import reverse

from bankweb.ledger import records
from bankweb.ledger.gateway import OUTCOME_DELETED_REASONS
from bankweb.ledger.models import Kept
from bankweb.ledger.records import Ended
from bankweb.ledger.unstored import unstored
from bankweb.rest.fields import INT64_MAX
from bankweb.store import read
from consensus.trace.words import in_words

PAGE_SIZE: Final = 50
"""The number of rows on a page."""


class Page(NamedTuple):
    """A page of transactions. ``next`` is the cursor of the following page, "" at the end."""

    rows: list[dict[str, Any]]
    next: str


def kept_max() -> int:
    """Maximum number of transactions that are stored."""
    return int(settings.KEPT_TRANSACTIONS_MAX)


async def find(tx: str) -> dict[str, Any] | None:
    """A transaction by its id, even if it is still waiting to be stored; None if there is none."""
    pending = unstored().find(tx)
    if pending is not None:
        return describe_ended(*pending)
    row = await read(records.find, tx) if tx else None
    return None if row is None else describe(row)


async def ended(tx: str) -> Ended | None:
    """The stored record of a transaction, even if it is still waiting to be stored; None if there is none."""
    pending = unstored().find(tx)
    if pending is not None:
        record, _ = pending
        return record
    row = await read(records.find, tx)
    return None if row is None else records.ended_of(row)


async def final(txs: list[str]) -> dict[str, bytes]:
    """REST bodies of the transactions whose outcome is final."""
    bodies = await read(records.final, txs)
    for tx in txs:
        pending = unstored().find(tx)
        if pending is not None:
            record, _ = pending
            if record.is_final:
                bodies[tx] = record.body
    return bodies


async def page(filters: dict[str, Any], cursor: str, limit: int = PAGE_SIZE) -> Page:
    """A page of stored transactions, newest first. ``filters`` may contain ``outcome`` and ``account``.

    The first page begins with transactions that are not in the database yet.
    """
    has_cursor = cursor.isascii() and cursor.isdecimal() and len(cursor) < len(str(INT64_MAX))
    before = int(cursor) if has_cursor else INT64_MAX
    outcome, account = filters.get("outcome") or "", filters.get("account") or 0
    pending = [
        describe_ended(ended, created)
        for ended, created in (() if has_cursor else unstored().newest())
        if outcome in ("", ended.outcome) and (not account or account in ended.legs[::2])
    ][: limit - 1]  # leave room for a stored row, whose id is the cursor of the next page
    room_left = limit - len(pending)
    rows = await read(records.page, before, room_left + 1, outcome, account)
    next_cursor = str(rows[room_left - 1].pk) if len(rows) > room_left else ""
    stored = [describe(row) for row in rows[:room_left] if unstored().find(row.tx) is None]
    return Page(pending + stored, next_cursor)


def describe(row: Kept) -> dict[str, Any]:
    """A stored transaction, as the module's docstring describes it."""
    return _describe(
        msgspec.json.decode(bytes(row.body)),
        msgspec.json.decode(row.legs),
        row.source,
        row.actor,
        row.created,
        row.incarnation,
    )


def describe_ended(ended: Ended, created: datetime.datetime) -> dict[str, Any]:
    """Like :func:`describe`, but takes an in-memory record instead of a database row."""
    legs = [list(leg) for leg in zip(ended.legs[::2], ended.legs[1::2], strict=True)]
    body = msgspec.json.decode(ended.body)
    return _describe(body, legs, ended.source, ended.actor, created, ended.incarnation or None)


def describe_batch_item(body: dict[str, Any], created: datetime.datetime) -> dict[str, Any]:
    """Like :func:`describe`, but takes one result of a batch. The legs of batch items are not stored."""
    return _describe(body, [], "batch", "", created)


def _describe(
    body: dict[str, Any],
    legs: list[list[int]],
    source: str,
    actor: str,
    created: datetime.datetime,
    incarnation: int | None = None,
) -> dict[str, Any]:
    sender = receiver = amount = None
    if len(legs) == 2 and legs[0][1] < 0:  # a transfer, with the debit first
        (sender, _), (receiver, amount) = legs
    transaction = {
        **body,
        "legs": legs,
        "sender": sender,
        "receiver": receiver,
        "amount": amount,
        "source": source,
        "actor": actor,
        "created": created,
        "incarnation": incarnation,
        "url": reverse("transaction", args=[body["id"]]),
    }
    return {**transaction, "text": _sentence(transaction), "sides": _results_by_cluster(transaction)}


def _results_by_cluster(transaction: dict[str, Any]) -> list[dict[str, Any]]:
    clusters = transaction["clusters"]
    cluster_of: dict[int, int] = {}
    if transaction["amount"] is not None and clusters:
        # The coordinator is the cluster of the sender.
        cluster_of = {transaction["sender"]: clusters[0], transaction["receiver"]: clusters[-1]}
    positions = {position["cluster"]: position for position in transaction["positions"]}
    balances = [(int(account), value["balance"]) for account, value in transaction["accounts"].items()]
    sides = [
        {
            "cluster": cluster,
            "position": positions.get(cluster),
            "accounts": [
                (account, balance) for account, balance in balances if cluster_of.get(account, 0) == cluster
            ],
        }
        for cluster in (*clusters, 0)  # 0 collects the accounts whose cluster is unknown
    ]
    return [side for side in sides if side["position"] or side["accounts"]]


def _sentence(tx: dict[str, Any]) -> str:
    subject = "The transaction"
    if tx["amount"] is not None:
        subject = f"The transfer of {tx['amount']} from {tx['sender']} to {tx['receiver']}"
    where = ""
    for position in tx["positions"]:
        ballot = f"({position['ballot'][0]},{position['ballot'][1]})"
        where += f", slot {position['slot']} of cluster {position['cluster']}, ballot {ballot}"
    outcome, reason = tx["outcome"], tx["reason"] or ""
    if outcome == "committed":
        return f"{subject} is committed{where}."
    if outcome == "aborted":
        sender_state = tx["accounts"].get(str(tx["sender"]))
        balance_note = (
            f" (it had {sender_state['balance']})" if reason == "insufficient_funds" and sender_state else ""
        )
        return f"{subject} is aborted: {in_words(reason)}{balance_note}{where}."
    if outcome == "refused":
        return f"{subject} was refused: {in_words(reason)}. Nothing was done."
    if reason in OUTCOME_DELETED_REASONS:
        return f"{subject} got no answer in time, and the bank no longer has its outcome: see the accounts."
    return f"{subject} got no answer in time; it may still commit. Open its page to resolve it."

"""Reads the transactions that this site has stored: those from forms and single REST calls.

:func:`describe` returns a stored transaction for pages as a dict:

``id``, ``outcome`` (``committed|aborted|unknown|refused``), ``reason`` (str or None), ``kind``
(``intra|cross``), ``clusters`` (list of int), ``positions`` (list of ``{"cluster", "ballot", "slot",
"index"}``), ``accounts`` (``{"21": {"version", "balance"}}``), ``epoch``, ``latency_ms``: as in REST.
``legs``
    list of ``[account, delta]``; empty if not stored.
``sender``, ``receiver``, ``amount``
    ints of a two-leg transfer, else None.
``source``
    ``form``, ``rest`` or ``batch``.
``actor``
    the user who sent it.
``created``
    aware datetime.
``incarnation``
    the bank's incarnation in which it ran, None if unknown; account versions restart at 0 in each one.
``url``
    its page.
``text``
    a sentence with its outcome, slot and ballot.
``sides``
    the decision of each cluster, a list of ``{"cluster", "position", "accounts"}``: one of ``positions`` or
    None, and pairs of account and balance after it. ``cluster`` is 0 for accounts whose cluster is unknown
    here.
"""

from __future__ import annotations

import datetime
from typing import Any, Final, NamedTuple

import msgspec
from django.conf import settings
from django.urls import reverse

from bankweb.ledger import records
from bankweb.ledger.gateway import FORGOTTEN
from bankweb.ledger.models import Kept
from bankweb.ledger.records import Ended
from bankweb.ledger.unstored import unstored
from bankweb.rest.fields import INT64_MAX
from bankweb.store import read
from consensus.trace.words import in_words

PAGE: Final = 50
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
    held = unstored().find(tx)
    if held is not None:
        return describe_ended(*held)
    row = await read(records.find, tx) if tx else None
    return None if row is None else describe(row)


async def ended(tx: str) -> Ended | None:
    """As :func:`find`, but the stored record instead of a dict."""
    held = unstored().find(tx)
    if held is not None:
        return held[0]
    row = await read(records.find, tx)
    return None if row is None else records.ended_of(row)


async def final(txs: list[str]) -> dict[str, bytes]:
    """REST bodies of the transactions whose outcome is final."""
    found = await read(records.final, txs)
    for tx in txs:
        held = unstored().find(tx)
        if held is not None and held[0].is_final:
            found[tx] = held[0].body
    return found


async def page(filters: dict[str, Any], cursor: str, limit: int = PAGE) -> Page:
    """Stored transactions, newest first. ``filters``: ``outcome``, ``account``; either may be missing.

    The first page begins with transactions that are not in the database yet.
    """
    is_first = not (cursor.isascii() and cursor.isdecimal() and len(cursor) < len(str(INT64_MAX)))
    before = INT64_MAX if is_first else int(cursor)
    outcome, account = filters.get("outcome") or "", filters.get("account") or 0
    held = [
        describe_ended(ended, created)
        for ended, created in (unstored().newest() if is_first else ())
        if outcome in ("", ended.outcome) and (not account or account in ended.legs[::2])
    ][: limit - 1]
    rest = limit - len(held)
    rows = await read(records.page, before, rest + 1, outcome, account)
    following = str(rows[rest - 1].pk) if len(rows) > rest else ""
    stored = [describe(row) for row in rows[:rest] if unstored().find(row.tx) is None]
    return Page(held + stored, following)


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
    """As :func:`describe`, for a transaction that is not read from the database."""
    legs = [list(leg) for leg in zip(ended.legs[::2], ended.legs[1::2], strict=True)]
    body = msgspec.json.decode(ended.body)
    return _describe(body, legs, ended.source, ended.actor, created, ended.incarnation or None)


def describe_batch_item(body: dict[str, Any], created: datetime.datetime) -> dict[str, Any]:
    """As :func:`describe`, for a transaction of a batch, whose legs are not stored."""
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
    if len(legs) == 2 and legs[0][1] < 0:
        sender, receiver, amount = legs[0][0], legs[1][0], legs[1][1]
    about = {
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
    return {**about, "text": _sentence(about), "sides": _sides(about)}


def _sides(about: dict[str, Any]) -> list[dict[str, Any]]:
    clusters = about["clusters"]
    homes: dict[int, int] = {}
    if about["amount"] is not None and clusters:
        # The coordinator is the cluster of the sender.
        homes = {about["sender"]: clusters[0], about["receiver"]: clusters[-1]}
    positions = {position["cluster"]: position for position in about["positions"]}
    held = [(int(account), value["balance"]) for account, value in about["accounts"].items()]
    sides = [
        {
            "cluster": cluster,
            "position": positions.get(cluster),
            "accounts": [pair for pair in held if homes.get(pair[0], 0) == cluster],
        }
        for cluster in (*clusters, 0)
    ]
    return [side for side in sides if side["position"] or side["accounts"]]


def _sentence(about: dict[str, Any]) -> str:
    what = "The transaction"
    if about["amount"] is not None:
        what = f"The transfer of {about['amount']} from {about['sender']} to {about['receiver']}"
    where = ""
    for place in about["positions"]:
        ballot = f"({place['ballot'][0]},{place['ballot'][1]})"
        where += f", slot {place['slot']} of cluster {place['cluster']}, ballot {ballot}"
    outcome, reason = about["outcome"], about["reason"] or ""
    if outcome == "committed":
        return f"{what} is committed{where}."
    if outcome == "aborted":
        seen = about["accounts"].get(str(about["sender"]))
        had = f" (it had {seen['balance']})" if reason == "insufficient_funds" and seen else ""
        return f"{what} is aborted: {in_words(reason)}{had}{where}."
    if outcome == "refused":
        return f"{what} was refused: {in_words(reason)}. Nothing was done."
    if reason in FORGOTTEN:
        return f"{what} got no answer in time, and the bank no longer has its outcome: see the accounts."
    return f"{what} got no answer in time; it may still commit. Its page makes it final."

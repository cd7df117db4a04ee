"""Finds and lists the transactions that this site has stored, or that still wait for its database.

For pages and REST, a transaction is a dict with the members of :class:`.schemas.KeptTransaction`, and with
``sides``: its position and its accounts' balances in each cluster. Accounts whose cluster the site does not
know are listed under cluster 0.
"""

from __future__ import annotations

import datetime
from typing import Any, Final, NamedTuple

import msgspec
from django.conf import settings
from django.urls import reverse

from bankweb.ledger import account_order, records, undone
from bankweb.ledger.account_order import Entry, Gap
from bankweb.ledger.gateway import OUTCOME_DELETED_REASONS, gateway, incarnation
from bankweb.ledger.models import Claim, Kept
from bankweb.ledger.records import Ended, to_record, tx_ids_of
from bankweb.ledger.unstored import TimedEnded, unstored
from bankweb.rest.fields import INT64_MAX
from bankweb.rest.problems import Problem
from bankweb.store import read
from consensus.client.results import UNKNOWN
from consensus.protocol.types import TxId, parse_tx_id
from consensus.trace.words import in_words

PAGE_SIZE: Final = 50


class Page(NamedTuple):
    """A page of transactions. ``next`` is the cursor of the following page, "" at the end.

    On a page of one account, each row also has ``gap``: the changes directly before it that are not stored,
    or None. ``newest_version`` is then the highest stored version that the bank still holds.
    """

    rows: list[dict[str, Any]]
    next: str
    newest_version: int = 0

    def gap_up_to(self, version: int | None) -> Gap | None:
        """The changes between the newest stored one and the account's current ``version``."""
        if version is None or version <= self.newest_version:
            return None
        return Gap(incarnation(), self.newest_version + 1, version)


def kept_max() -> int:
    return int(settings.KEPT_TRANSACTIONS_MAX)


async def _find(tx: str) -> TimedEnded | None:
    """A pending record is newer than a stored one."""
    if (pending := unstored().find(tx)) is not None:
        return pending
    row = await read(records.find, tx) if tx else None
    return None if row is None else (records.record_from_row(row), row.created)


async def find(tx: str) -> dict[str, Any] | None:
    found = await _find(tx)
    return None if found is None else describe_record(*found)


async def find_record(tx: str) -> Ended | None:
    found = await _find(tx)
    return None if found is None else found[0]


async def look_up(text: str) -> dict[str, Any] | None:
    """The transaction whose id is ``text``; None if the id is malformed or the site has no record of it."""
    try:
        tx_id = parse_tx_id(text)
    except ValueError:
        return None
    transaction = await find(str(tx_id))
    if transaction is None:
        batch_item = unstored().find_in_batch(tx_id) or await read(records.find_in_batch, tx_id)
        if batch_item is None:
            return None
        transaction = describe_batch_item(*batch_item)
    if transaction["outcome"] == UNKNOWN:
        return await _resolve_outcome(tx_id, transaction)
    await undone.hear_of(transaction["incarnation"])
    await undone.annotate([transaction])
    return transaction


async def look_up_by_key(owner: str, key: str) -> dict[str, Any] | None:
    """Like :func:`look_up`, for the id that the client library has sent as its Idempotency-Key."""
    try:
        key = str(parse_tx_id(key))
    except ValueError:
        return None
    spans = await read(Claim.objects.filter(actor=owner, key=key).values_list("tx_ids", flat=True).first)
    tx_ids = [] if spans is None else tx_ids_of(msgspec.json.decode(spans))
    if len(tx_ids) != 1:
        return None
    transaction = await look_up(str(tx_ids[0]))
    if transaction is None:
        detail = "the request with this key has arrived, but its answer is not stored; send it again under it"
        raise Problem("unavailable", detail)
    return transaction


async def _resolve_outcome(tx_id: TxId, transaction: dict[str, Any]) -> dict[str, Any]:
    """Ask the bank for the outcome, store it if it is final, and return the updated transaction."""
    legs = tuple(value for leg in transaction["legs"] for value in leg)
    result = await gateway().resolve(tx_id, legs, tuple(transaction["clusters"]))
    record = to_record(
        result, legs, transaction["source"], transaction["actor"], sent_in=transaction["incarnation"] or 0
    )
    if result.final:
        await unstored().store(record)
    elif result.reason in OUTCOME_DELETED_REASONS:
        # The bank may have deleted the outcome because another request has already fetched and stored it.
        stored_transaction = await find(str(tx_id))
        if stored_transaction is not None and stored_transaction["outcome"] != UNKNOWN:
            return stored_transaction
    created: datetime.datetime = transaction["created"]
    return describe_record(record, created)


async def final_bodies(txs: list[str]) -> dict[str, bytes]:
    """The REST bodies, by id, of those transactions in ``txs`` whose outcome is no longer ``unknown``."""
    bodies = await read(records.final_bodies, txs)
    for tx in txs:
        pending = unstored().find(tx)
        if pending is not None:
            record, _ = pending
            if record.is_final:
                bodies[tx] = record.body
    return bodies


async def page(filters: dict[str, Any], cursor: str, limit: int = PAGE_SIZE) -> Page:
    """A page of stored transactions, newest first. ``filters`` may contain ``outcome`` and ``account``.

    The first page begins with transactions that are not in the database yet. With ``account``, newest
    means the highest version of that account.
    """
    # A cursor is the primary key of the previous page's last row. The length check keeps it within 64 bits.
    has_cursor = cursor.isascii() and cursor.isdecimal() and len(cursor) < len(str(INT64_MAX))
    before_pk = int(cursor) if has_cursor else INT64_MAX
    outcome, account = filters.get("outcome") or "", filters.get("account") or 0
    if account:
        return await _page_of_account(account, outcome, before_pk, limit)
    pending: list[dict[str, Any]] = []
    if not has_cursor:
        for record, created in unstored().newest():
            if not outcome or outcome == record.outcome:
                pending.append(describe_record(record, created))
    pending = pending[: limit - 1]  # leave room for a stored row, which provides the next cursor
    room_left = limit - len(pending)
    # One extra row shows whether there is a next page.
    rows = await read(records.page, before_pk, room_left + 1, outcome)
    next_cursor = str(rows[room_left - 1].pk) if len(rows) > room_left else ""
    # If a transaction is both stored and pending, the pending record is the newer one.
    stored_transactions = [describe(row) for row in rows[:room_left] if unstored().find(row.tx) is None]
    await undone.annotate(stored_transactions)
    return Page(pending + stored_transactions, next_cursor)


async def _page_of_account(account: int, outcome: str, after_pk: int, limit: int) -> Page:
    """The page that follows the row ``after_pk`` in the order of the account's versions."""
    pending = {record.tx: (record, at) for record, at in unstored().newest() if account in record.legs[::2]}
    stored = await read(account_order.stored_entries, account)
    entries = [
        account_order.entry_of(
            account, tx, 0, record.outcome, record.incarnation or None, record.body,
            record.legs[2 * record.legs[::2].index(account) + 1],
        )
        for tx, (record, _) in pending.items()
    ]  # fmt: skip
    ordered = account_order.by_version(entries + [entry for entry in stored if entry.tx not in pending])
    gone = await _gone(ordered)
    gaps = account_order.gaps_before(ordered, gone)
    start = next((i + 1 for i, entry in enumerate(ordered) if entry.pk == after_pk), None)
    # Without that row, this is the first page, or the row has been deleted along with all older ones.
    rest = [entry for entry in ordered if entry.pk < after_pk] if start is None else ordered[start:]
    rest = [entry for entry in rest if not outcome or entry.outcome == outcome]
    shown, next_cursor = rest[:limit], ""
    if len(rest) > limit:
        # A cursor names a stored row, so the page ends with one, even if it has to skip pending ones.
        while shown and not shown[-1].pk:
            shown.pop()
        shown = shown or rest[: limit - 1] + [entry for entry in rest if entry.pk][:1]
        next_cursor = str(shown[-1].pk or "") if shown else ""
    kept = await read(Kept.objects.defer("steps").in_bulk, [entry.pk for entry in shown])
    rows = [
        (describe(kept[entry.pk]) if entry.pk else describe_record(*pending[entry.tx]))
        | {"gap": gaps.get(entry.tx)}
        for entry in shown
        if entry.pk in kept or not entry.pk  # it may have been deleted meanwhile
    ]
    await undone.annotate(rows)
    return Page(rows, next_cursor, account_order.newest_version(ordered, gone))


async def _gone(entries: list[Entry]) -> set[str]:
    """The ids of those with a version that a reset or a restore has, or may have, discarded."""
    past = [entry for entry in entries if entry.version is not None and undone.is_past(entry.incarnation)]
    origins = await undone.origins() if past else {}
    holds = {
        entry.tx: undone.holds(msgspec.json.decode(entry.body), entry.incarnation or 0, origins)
        for entry in past
    }
    # The bank can tell of the few that it has decided anew.
    open_ids = [entry.tx for entry in past if entry.is_change and holds[entry.tx] is None][:PAGE_SIZE]
    asked = [found for tx in open_ids if (found := await find(tx)) is not None]
    await undone.annotate(asked)
    holds |= {found["id"]: found["undone"] is False for found in asked}
    return {tx for tx, is_held in holds.items() if not is_held}


def describe(row: Kept) -> dict[str, Any]:
    return describe_record(records.record_from_row(row), row.created)


def describe_record(record: Ended, created: datetime.datetime) -> dict[str, Any]:
    legs = [list(leg) for leg in zip(record.legs[::2], record.legs[1::2], strict=True)]
    body = msgspec.json.decode(record.body)
    return _build_description(body, legs, record.source, record.actor, created, record.incarnation or None)


def describe_batch_item(
    body: dict[str, Any], created: datetime.datetime, incarnation: int | None = None
) -> dict[str, Any]:
    """Like :func:`describe`, but takes one result of a batch. The legs of batch items are not stored."""
    return _build_description(
        body, legs=[], source="batch", actor="", created=created, incarnation=incarnation
    )


def _build_description(
    body: dict[str, Any],
    legs: list[list[int]],
    source: str,
    actor: str,
    created: datetime.datetime,
    incarnation: int | None = None,
) -> dict[str, Any]:
    sender = receiver = amount = None
    deltas = [delta for _, delta in legs]
    if len(legs) == 2 and deltas[0] < 0:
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
        "undone": False,
        "url": reverse("transaction", args=[body["id"]]),
    }
    return {**transaction, "text": _outcome_sentence(transaction), "sides": _results_by_cluster(transaction)}


def _results_by_cluster(transaction: dict[str, Any]) -> list[dict[str, Any]]:
    clusters = transaction["clusters"]
    cluster_by_account: dict[int, int] = {}
    if transaction["amount"] is not None and clusters:
        # The first cluster is the coordinator, which owns the sender.
        cluster_by_account = {transaction["sender"]: clusters[0], transaction["receiver"]: clusters[-1]}
    position_by_cluster = {position["cluster"]: position for position in transaction["positions"]}
    balances = [(int(account), value["balance"]) for account, value in transaction["accounts"].items()]
    sides = [
        {
            "cluster": cluster,
            "position": position_by_cluster.get(cluster),
            "accounts": [
                (account, balance)
                for account, balance in balances
                if cluster_by_account.get(account, 0) == cluster
            ],
        }
        for cluster in (*clusters, 0)  # 0 collects the accounts whose cluster is unknown
    ]
    return [side for side in sides if side["position"] or side["accounts"]]


def _outcome_sentence(transaction: dict[str, Any]) -> str:
    subject = "The transaction"
    if transaction["amount"] is not None:
        amount, sender, receiver = transaction["amount"], transaction["sender"], transaction["receiver"]
        subject = f"The transfer of {amount} from {sender} to {receiver}"
    positions_text = ""
    for position in transaction["positions"]:
        ballot_round, ballot_node = position["ballot"]
        ballot = f"({ballot_round},{ballot_node})"
        positions_text += f", slot {position['slot']} of cluster {position['cluster']}, ballot {ballot}"
    outcome, reason = transaction["outcome"], transaction["reason"] or ""
    if outcome == "committed":
        return f"{subject} is committed{positions_text}."
    if outcome == "aborted":
        sender_state = transaction["accounts"].get(str(transaction["sender"]))
        balance_note = (
            f" (it had {sender_state['balance']})" if reason == "insufficient_funds" and sender_state else ""
        )
        return f"{subject} is aborted: {in_words(reason)}{balance_note}{positions_text}."
    if outcome == "refused":
        return f"{subject} was refused: {in_words(reason)}. Nothing was done."
    if reason in OUTCOME_DELETED_REASONS:
        return f"{subject} got no answer in time, and the bank no longer has its outcome: see the accounts."
    return f"{subject} got no answer in time; it may still commit. Open its page to resolve it."

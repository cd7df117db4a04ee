"""Looks up, lists and describes the transactions that this site has sent."""

import datetime
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from django.urls import reverse

from bankweb.ledger import undone
from bankweb.ledger.lookup import account_order
from bankweb.ledger.lookup.account_order import Entry
from bankweb.ledger.models import RecordRow
from bankweb.ledger.paying import keys, outcomes
from bankweb.ledger.paying.outcomes import Told
from bankweb.ledger.schemas import KeptTransaction, Side, StoredResult, Transfer
from bankweb.ledger.storage import outcome_rows, references, stored
from bankweb.ledger.storage.records import Record, TimedRecord
from bankweb.ledger.storage.stored import timed
from bankweb.ledger.storage.unstored import unstored
from bankweb.rest.fields import INT64_MAX
from bankweb.rest.retry import NO, Retry
from bankweb.store import read
from consensus.client.results import ABORTED, COMMITTED, REFUSED, SESSION_EXPIRED, UNKNOWN
from consensus.protocol.types import parse_tx_id
from consensus.trace.words import in_words

PAGE_SIZE: Final = 50
EMPTY_PAGES_SKIPPED: Final = 20


class Page(NamedTuple):
    """A page of transactions. ``next`` is the cursor of the following page, "" at the end.

    If the page lists the transactions of one account, ``entries`` has the same rows with the account's
    versions, so that :mod:`.account_gaps` can find the missing versions.
    """

    rows: list[KeptTransaction]
    next: str
    entries: Sequence[Entry] = ()


async def find(tx: str) -> KeptTransaction | None:
    found = await stored.find(tx)
    return None if found is None else describe(*found)


async def find_as_of_now(txs: Sequence[str]) -> list[KeptTransaction]:
    """The stored transactions among the ids ``txs``, each marked if a reset or a restore has undone it."""
    return await describe_as_of_now([found for tx in txs if (found := await stored.find(tx)) is not None])


async def look_up(text: str) -> KeptTransaction | None:
    """The transaction whose id is ``text``; None if the id is malformed or the site has no record of it."""
    try:
        tx_id = parse_tx_id(text)
    except ValueError:
        return None
    found = await stored.find_anywhere(tx_id)
    if found is None:
        return None
    record, created = found
    may_be_under_way = False
    if not record.is_open:
        await undone.hear_of(record.incarnation)
    elif record.reference and keys.is_recent(created):
        may_be_under_way = await stored.find(record.tx) is None  # it is only announced
    [(record, now)] = await outcomes.tell([record], may_resolve=not may_be_under_way, is_brief=True)
    return describe(record, created, now)


def has_outcome(answered: StoredResult, now: StoredResult, outcome: str | None) -> bool:
    """Whether a transaction matches a search for ``outcome``.

    ``answered`` is its original result, and ``now`` is its result after any resets and restores. ``now``
    decides unless it is unknown, so a commit that was undone no longer counts as committed.
    """
    return not outcome or outcome == (answered if now.outcome == UNKNOWN else now).outcome


async def page(filters: dict[str, Any], cursor: str, limit: int = PAGE_SIZE) -> Page:
    """A page of stored transactions, newest first, filtered by ``outcome``, ``account`` and ``reference``.

    If ``filters`` has a list of ``spellings``, a transaction matches if its reference is any of them.

    The first page begins with transactions that are not in the database yet. With ``account``, the order is
    that of the account's versions, the highest first.
    """
    found = await _page(filters, cursor, limit)
    for _ in range(EMPTY_PAGES_SKIPPED):  # a reset may have undone all that was stored as committed
        if found.rows or not found.next:
            break
        found = await _page(filters, found.next, limit)
    return found


async def _page(filters: dict[str, Any], cursor: str, limit: int) -> Page:
    # A cursor is the primary key of the previous page's last row. The length check keeps it within 64 bits.
    has_cursor = cursor.isascii() and cursor.isdecimal() and len(cursor) < len(str(INT64_MAX))
    before_pk = int(cursor) if has_cursor else INT64_MAX
    outcome, account = filters.get("outcome") or "", filters.get("account") or 0
    if reference := filters.get("reference"):
        return await _page_of_references(
            filters.get("spellings") or [reference], outcome, account, before_pk, limit
        )
    if account:
        return await _page_of_account(account, outcome, before_pk, limit)
    pending = [] if has_cursor else unstored().newest()
    pending = [(record, at) for record, at in pending if outcome in ("", record.result.outcome)][:limit]
    # One extra row shows whether there is a next page.
    rows = await read(outcome_rows.page, before_pk, limit + 1, outcome)
    if pending and rows:  # one that has a row on this page or a later one is listed there
        listed = await read(outcome_rows.among, [record.tx for record, _ in pending], rows[0].pk, outcome)
        pending = [(record, at) for record, at in pending if record.tx not in listed]
    pending = pending[: limit - 1]  # leave room for a stored row, which provides the next cursor
    room_left = limit - len(pending)
    next_cursor = str(rows[room_left - 1].pk) if len(rows) > room_left else ""
    written = [_pending(row) or timed(row) for row in rows[:room_left]]
    return Page(await describe_as_of_now(pending + written, outcome), next_cursor)


async def _page_of_references(
    spellings: Sequence[str], outcome: str, account: int, before_pk: int, limit: int
) -> Page:
    """A page of the transactions whose reference is one of ``spellings``.

    Every such transaction has a row, but its outcome may not be in the database yet.
    """
    rows = await read(references.page_of_any, spellings, outcome, account, before_pk, limit + 1)
    found = [_pending(row) or timed(row) for row in rows[:limit]]
    return Page(
        await describe_as_of_now(found, outcome), str(rows[limit - 1].pk) if len(rows) > limit else ""
    )


def _pending(row: RecordRow) -> TimedRecord | None:
    if row.outcome != UNKNOWN:
        return None
    batch = unstored().find_batch(parse_tx_id(row.tx))
    return unstored().find(row.tx) or (batch.item_found() if batch else None)


async def _page_of_account(account: int, outcome: str, after_pk: int, limit: int) -> Page:
    """The page that follows the row ``after_pk`` in the order of the account's versions."""
    after = await read(account_order.rank_of, account, after_pk) if after_pk < INT64_MAX else None
    # Without that row, this is the first page, or the row has been deleted along with all older ones.
    below, before_pk = (after, INT64_MAX) if after else (account_order.TOP, after_pk)
    pending = account_order.pending_entries(account)
    pending_txs = {entry.record.tx for entry in pending}
    count = limit + 1 + len(pending)  # a pending record replaces its stored row
    written = await read(account_order.stored_entries, account, below, count, outcome, before_pk)
    rest = [
        entry
        for entry in pending
        if (not after or entry.rank < after) and outcome in ("", entry.record.result.outcome)
    ]
    rest += (entry for entry in written if entry.record.tx not in pending_txs)
    rest.sort(key=lambda entry: entry.rank, reverse=True)
    shown, next_cursor = rest[:limit], ""
    if len(rest) > limit:
        # A cursor names a stored row, so the page ends with one, even if it has to skip pending ones.
        while shown and not shown[-1].is_stored:
            shown.pop()
        shown = shown or rest[: limit - 1] + [entry for entry in rest if entry.is_stored][:1]
        next_cursor = str(shown[-1].rank.pk) if shown and shown[-1].is_stored else ""
    rows = await describe_as_of_now([(entry.record, entry.created) for entry in shown], outcome)
    return Page(rows, next_cursor, shown)


# --- describing ----------------------------------------------------------------------------------


async def describe_as_of_now(
    found: Sequence[TimedRecord], outcome: str | None = None
) -> list[KeptTransaction]:
    told = await outcomes.tell([record for record, _ in found], may_resolve=False, is_brief=True)
    return [
        describe(record, created, now)
        for (record, now), (_, created) in zip(told, found, strict=True)
        if has_outcome(record.result, now, outcome)
    ]


def describe(record: Record, created: datetime.datetime, now: StoredResult | None = None) -> KeptTransaction:
    """Describe a stored transaction for the pages and the REST API.

    ``now`` is its result after any resets and restores. The description keeps the outcome that the caller was
    given, and says if it has been undone. The exception is an abort that has become a commit after a restore,
    which is shown as committed.
    """
    answered, legs = record.result, [] if record.is_opening else record.leg_pairs
    now = now or answered
    is_revived = answered.outcome != COMMITTED and now.outcome == COMMITTED
    is_open = answered.outcome != UNKNOWN and now.outcome == UNKNOWN  # an abort, too, may be decided anew
    is_undone = None if is_open else answered.outcome == COMMITTED and now.outcome == ABORTED
    result = now if is_revived else answered
    transfer = None
    if len(legs) == 2 and legs[0][1] < 0:
        (sender, _), (receiver, amount) = legs
        transfer = Transfer(sender=sender, receiver=receiver, amount=amount)
    text = _outcome_sentence(_subject(record, transfer), answered, transfer, is_undone=bool(is_undone))
    if is_revived:
        text += " After a restore, it has committed."
    elif is_undone:
        text += " A reset or a restore has undone it."
    elif is_undone is None:
        change = "replaced by another" if undone.is_other_bank(record.bank) else "reset or restored"
        text += f" The bank was {change} since, which may have undone it."
    return KeptTransaction(
        id=record.tx,
        outcome=result.outcome,
        reason=result.reason,
        kind=result.kind,
        clusters=result.clusters,
        positions=result.positions,
        accounts=result.accounts,
        epoch=result.epoch,
        latency_ms=result.latency_ms,
        resolved_in=answered.resolved_in,
        reference=record.reference or None,
        retry=_retry_without_key(Told(record, now)),
        opened=now.opened,
        legs=legs,
        is_opening=record.is_opening,
        sender=transfer.sender if transfer else None,
        receiver=transfer.receiver if transfer else None,
        amount=transfer.amount if transfer else None,
        source=record.source,
        actor=record.actor,
        created=created,
        incarnation=record.incarnation or None,
        undone=is_undone,
        url=reverse("transaction", args=[record.tx]),
        text=text,
        sides=_sides(result, transfer),
    )


def _retry_without_key(told: Told) -> Retry:
    """The advice in the field ``retry``, for a transaction that is looked up or listed without its key.

    A transaction from before a reset is treated as if it had no Idempotency-Key, because the reset may have
    made the site forget the key.
    """
    record = told.record
    if record.result.outcome == COMMITTED or told.may_be_outdated():
        return NO
    return told.retry(has_key=record.is_keyed and not undone.is_past(record.incarnation, record.bank))


def _sides(result: StoredResult, transfer: Transfer | None) -> list[Side]:
    cluster_by_account: dict[int, int] = {}
    if transfer and result.clusters:
        # The first cluster is the coordinator, which owns the sender.
        cluster_by_account = {transfer.sender: result.clusters[0], transfer.receiver: result.clusters[-1]}
    position_by_cluster = {position.cluster: position for position in result.positions}
    balances = [[int(account), after.balance] for account, after in result.accounts.items()]
    sides = [
        Side(
            cluster=cluster,
            position=position_by_cluster.get(cluster),
            accounts=[pair for pair in balances if cluster_by_account.get(pair[0], 0) == cluster],
        )
        for cluster in (*result.clusters, 0)  # 0 collects the accounts whose cluster is unknown
    ]
    return [side for side in sides if side.position or side.accounts]


def _subject(record: Record, transfer: Transfer | None) -> str:
    if transfer:
        return f"The transfer of {transfer.amount} from {transfer.sender} to {transfer.receiver}"
    if opened := record.result.opened:
        return f"The opening of {opened.words}"
    return "The opening of accounts" if record.is_opening else "The transaction"


def _outcome_sentence(
    subject: str, result: StoredResult, transfer: Transfer | None, *, is_undone: bool
) -> str:
    places = [
        f"slot {each.slot} of cluster {each.cluster}, ballot ({each.ballot[0]},{each.ballot[1]})"
        for each in result.positions
    ]
    positions_text = f", {places[0]}" if places else ""
    if len(places) > 1:
        positions_text = f". It was prepared in {', and in '.join(places[1:])}, and decided in {places[0]}"
    reason = result.reason or ""
    if result.outcome == COMMITTED:
        return f"{subject} {'was' if is_undone else 'is'} committed{positions_text}."
    if result.outcome == ABORTED:
        sender = result.accounts.get(str(transfer.sender)) if transfer else None
        balance_note = f" (it had {sender.balance})" if reason == "insufficient_funds" and sender else ""
        return f"{subject} is aborted: {in_words(reason)}{balance_note}{positions_text}."
    if result.outcome == REFUSED:
        return f"{subject} was refused: {in_words(reason)}. Nothing was done."
    if reason == SESSION_EXPIRED:
        return f"{subject} got no answer in time, and the bank no longer has its outcome: see the accounts."
    return f"{subject} got no answer in time; it may still commit. Open its page to resolve it."

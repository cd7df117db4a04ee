"""The search of the Transactions page. One text may be an account, an id, a reference or the user's key."""

import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from django.db.models import Q

from bankweb.ledger.files import bulks
from bankweb.ledger.lookup import history
from bankweb.ledger.models import ID_TAIL, SESSION_TAIL, Bulk, Kept, Referenced, Span
from bankweb.ledger.paying import keys, outcomes, requests
from bankweb.ledger.schemas import BATCH_MAX, KeptTransaction
from bankweb.ledger.search_keys import Tail
from bankweb.ledger.storage import references, stored
from bankweb.ledger.storage.records import TimedRecord, tx_ids_of
from bankweb.ledger.storage.unstored import unstored
from bankweb.orchestration import births
from bankweb.rest.problems import Problem
from bankweb.store import read
from consensus.protocol.types import parse_tx_id

SPELLINGS_MAX: Final = 50
"""A search by prefix finds at most this many different references, since each takes a further query."""
FILES_MAX: Final = 20
_FILES: Final = Q(name__gt="", size__gt=0)
"""An index has only the requests with a name, so a search skips the many bulks of programs."""
_END_OF_ID: Final = re.compile(r"(?:…|\.\.\.)? ?(?P<end>[0-9a-f]{0,31}-[0-9]{1,18})")


class Found(NamedTuple):
    """A page of search results.

    * ``next`` is the cursor of the following page, or "".
    * ``bulk`` is the id of a bulk request that matches.
    * ``batch_size`` counts the matching items of a batch, if only the first of them are shown.
    * ``account`` is the account that was searched for, if the bank has it.
    * ``has_more_references`` is true if the account's number is also the reference of more transactions than
      are shown.
    * ``spellings`` are the references that begin with the text, in any letter case. It is empty if only the
      text itself does.
    * ``files`` are the newest bulk requests whose file's name has the text in it.
    """

    rows: list[KeptTransaction]
    next: str
    bulk: str | None = None
    batch_size: int = 0
    has_more_references: bool = False
    account: int | None = None
    spellings: Sequence[str] = ()
    has_more_spellings: bool = False
    files: Sequence[Bulk] = ()


async def find(filters: dict[str, Any], cursor: str, owner: str, *, is_exact: bool = False) -> Found:
    """Search for the text ``filters["q"]``. The other ``filters`` are those of :func:`history.page`.

    Unless ``is_exact`` is set, the text also matches the end of an id and the beginning of a reference. A
    search does not resolve unknown outcomes.
    """
    if not (text := await _without_stray_spaces(filters.get("q", ""))):
        page = await history.page(filters, cursor)
        return Found(page.rows, page.next, account=_account_in(str(filters.get("account", ""))))
    account = _account_in(text)
    quoted = re.fullmatch(r'"(.+)"', text, re.DOTALL)  # then it is a whole reference, and no account
    similar = []
    if not (account or quoted or is_exact):
        similar = await read(references.beginning_with, text, SPELLINGS_MAX + 1)
    similar, has_more = similar[:SPELLINGS_MAX], len(similar) > SPELLINGS_MAX
    spellings = [text, quoted[1]] if quoted else list(dict.fromkeys((text, *similar)))
    similar = similar if len(spellings) > 1 else []
    subject = {"account": account} if account else {"reference": text, "spellings": spellings}
    page = await history.page(filters | subject, cursor)
    if cursor:
        return Found(page.rows, page.next, account=account, spellings=similar, has_more_spellings=has_more)
    (with_id, bulk_with_id), (keyed, keyed_bulk) = await _with_id(text), await _under_key(owner, text)
    with_id += [] if is_exact else await _with_end_of_id(text)
    outcome = filters.get("outcome")
    told = await outcomes.tell([record for record, _ in keyed], may_resolve=False, is_brief=True)
    keyed = [
        each
        for each, (record, now) in zip(keyed, told, strict=True)
        if history.has_outcome(record.result, now, outcome)
    ]
    exact = await history.describe_as_of_now(with_id + keyed[: history.PAGE_SIZE], outcome)
    referenced = await history.page(filters | {"reference": text}, "") if account else history.Page([], "")
    rows = {row.id: row for row in (*exact, *referenced.rows, *page.rows)}
    return Found(
        list(rows.values()),
        page.next,
        bulk_with_id or keyed_bulk,
        len(keyed) if len(keyed) > history.PAGE_SIZE else 0,
        bool(referenced.next),
        account,
        similar,
        has_more,
        [] if is_exact or account else await bulks.newest(_FILES & Q(name__icontains=text), FILES_MAX),
    )


async def _without_stray_spaces(text: str) -> str:
    """Strip the spaces around a search text, unless a stored reference equals the text with its spaces."""
    if text != text.strip() and (await history.page({"reference": text}, "", limit=1)).rows:
        return text
    return text.strip()


def _account_in(text: str) -> int | None:
    is_account = text.isascii() and text.isdecimal() and 1 <= int(text) <= births.last_account()
    return int(text) if is_account else None


async def _with_id(text: str) -> tuple[list[TimedRecord], str | None]:
    try:
        tx_id = parse_tx_id(text)
    except ValueError:
        return [], text if await bulks.newest(Q(id=text), 1) else None
    found = await stored.find_anywhere(tx_id)
    return [found] if found else [], await read(references.bulk_of, str(tx_id))


async def _with_end_of_id(text: str) -> list[TimedRecord]:
    """The transactions whose id ends in ``text``. Pages shorten an id to its end, as in ``…c0ffee-17``."""
    match = _END_OF_ID.fullmatch(text.lower())
    if match is None or len(end := match["end"]) < ID_TAIL:
        return []
    pending = [record.tx for record, _ in unstored().newest() if record.tx.endswith(end)]
    txs = list(dict.fromkeys(pending + await read(_ids_ending_in, end)))[: history.PAGE_SIZE]
    return [found for tx in txs if (found := await stored.find_anywhere(parse_tx_id(tx)))]


def _ids_ending_in(end: str) -> list[str]:
    txs: list[str] = []
    for table in (Kept, Referenced):
        rows = table.objects.alias(tail=Tail("tx", ID_TAIL)).filter(tail=end[-ID_TAIL:], tx__endswith=end)
        txs += rows.values_list("tx", flat=True)[: history.PAGE_SIZE]
    session_end, _, digits = end.partition("-")
    number = int(digits)
    spans = Span.objects.alias(tail=Tail("session", SESSION_TAIL)).filter(
        tail=session_end[-SESSION_TAIL:], session__endswith=session_end,
        first__range=(max(0, number - BATCH_MAX), number), last__gte=number,
    )  # fmt: skip
    session = spans.order_by("-first").values_list("session", flat=True).first()
    return [*txs, f"{session}-{number}"] if session else txs


async def _under_key(owner: str, text: str) -> tuple[list[TimedRecord], str | None]:
    try:
        key, bulk_key = [await requests.stored_key(owner, text, is_bulk=each) for each in (False, True)]
    except Problem:  # the text is none of this user's keys
        return [], None
    bulk = await bulks.id_under_key(owner, bulk_key)
    if (claim := await keys.find(owner, key)) is None:
        return [], bulk
    if records := await stored.under_key(claim):
        return [(record, claim.created) for record in records], bulk
    announced = await stored.find_anywhere(tx_ids_of(claim.tx_ids)[0])
    return [announced] if announced and not announced[0].is_item else [], bulk

"""Says in a word what a log slot holds, for the cell that shows the slot."""

from collections import Counter
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from consensus.protocol.codec import decode_batch
from consensus.protocol.messages import entries
from consensus.protocol.messages.bulk import AnyBulk
from consensus.protocol.types import KEPT_PREFIX, TxId
from consensus.protocol.vocabulary import DECISION, ENTRIES, LOCK, NO_OP, SESSION, TRANSFER, word_of_decision

TXS_MAX: Final = 8
ENTRY_WORDS: Final[dict[type, str]] = {
    kind: words.word
    for kind, words in ENTRIES.items()
    if words.word not in (TRANSFER.word, LOCK.word, DECISION.word)
}
"""The word that labels each type of log entry, for the types that hold no transactions.

The other entries are labelled by their transactions; see :func:`_rows`.
"""
_INCIDENTAL: Final = tuple(dict.fromkeys(words.word for words in ENTRIES.values() if words.is_incidental))


def slot_fields(batch: entries.Batch | bytes) -> dict[str, Any]:
    """Summarize the contents of a log slot, as fields for a trace event.

    ``value`` is the slot's label, such as "12 transfers", "12 entries" or "21→700 +11" (one transfer and 11
    more). ``txs`` has the ids of the first few transactions, fully traced ones first. If the slot holds
    several things, ``does`` has a label for each of ``txs``, and ``holds`` counts the contents by kind.
    """
    if isinstance(batch, bytes):
        batch = decode_batch(batch)
    holds: Counter[str] = Counter()
    for entry in batch.entries:
        holds.update(_counts(entry))
    with_rows = [entry for entry in batch.entries if type(entry) not in ENTRY_WORDS]
    kept = (row for entry in with_rows if _has_kept(entry) for row in _rows(entry) if _is_kept(row[0]))
    others = (row for entry in with_rows for row in _rows(entry) if not _is_kept(row[0]))
    rows = [*islice(kept, TXS_MAX), *islice(others, TXS_MAX)][:TXS_MAX]
    main = {word: count for word, count in holds.items() if word not in _INCIDENTAL and count}
    total = sum(main.values())
    if total <= 1:
        words = (word for word in (*main, *_INCIDENTAL) if holds[word])
        value = rows[0][1] if rows else next(words, NO_OP.word)
    elif rows and _is_kept(rows[0][0]) and not rows[0][1].endswith(" transfers"):
        value = f"{rows[0][1]} +{total - 1:,}"
    elif len(main) == 1 and rows:
        value = f"{total:,} {next(iter(main))}s"
    else:
        value = f"{total:,} entries"
    fields: dict[str, Any] = {"value": value}
    if rows:
        fields["txs"] = [str(tx) for tx, _ in rows]
    if total > 1:
        fields |= {"holds": main, "does": [word for _, word in rows]}
    return fields


def _counts(entry: entries.Entry) -> dict[str, int]:
    word = ENTRIES[type(entry)].word
    if isinstance(entry, entries.Transact | entries.CrossPrepare):
        return {word: len(entry.items)}
    if isinstance(entry, AnyBulk):
        return {word: len(entry.amounts)} if entry.amounts else {SESSION.word: 1}
    if isinstance(entry, entries.PartPrepare):
        return {word: len(entry.rows)}
    if isinstance(entry, entries.Decide | entries.PartDecide):
        return Counter(map(word_of_decision, entry.rows))
    return {word: 1}


def _is_kept(tx: TxId) -> bool:
    return tx.session.startswith(KEPT_PREFIX)


def _has_kept(entry: Any) -> bool:
    if isinstance(entry, entries.Transact | entries.CrossPrepare | AnyBulk):
        return entry.session.startswith(KEPT_PREFIX)
    return any(row.session.startswith(KEPT_PREFIX) for row in entry.rows)


def _rows(entry: entries.Entry) -> Iterator[tuple[TxId, str]]:
    if isinstance(entry, entries.Transact):
        return ((TxId(entry.session, item.number), _transfer(item.legs)) for item in entry.items)
    if isinstance(entry, AnyBulk):
        size = len(entry.amounts)
        word = f"{entry.senders[0]}→{entry.receivers[0]}" if size == 1 else f"{size:,} transfers"
        return iter([(TxId(entry.session, entry.number), word)] if size else [])
    if isinstance(entry, entries.CrossPrepare):
        return ((TxId(entry.session, item.number), LOCK.word) for item in entry.items)
    if isinstance(entry, entries.PartPrepare):
        return ((TxId(row.session, row.number), LOCK.word) for row in entry.rows)
    assert isinstance(entry, entries.Decide | entries.PartDecide)
    return ((TxId(row.session, row.number), word_of_decision(row)) for row in entry.rows)


def _transfer(legs: tuple[int, ...]) -> str:
    if len(legs) != 4:
        return f"{len(legs) // 2} legs"
    return f"{legs[0]}→{legs[2]}" if legs[1] <= 0 else f"{legs[2]}→{legs[0]}"

"""Finds the transactions of a recording, and the steps of each. The functions block on file I/O."""

import threading
from itertools import islice
from pathlib import Path
from typing import Any, Final

from cachetools import LRUCache
from msgspec import convert
from msgspec.structs import asdict

from bankweb.observatory import schemas
from consensus.trace import transactions
from consensus.trace.reader import Recording

STEPS_MAX: Final = 500
"""Maximum number of events of one transaction, the same as in :mod:`bankweb.ledger.lookup.steps`."""
UNRELATED_EVENTS_MAX: Final = 50_000
"""The search for a transaction's events ends after this many unrelated events in a row."""
ROWS_CACHE_MAX: Final = 4
"""Maximum number of recordings whose transaction lists are cached."""
TX_EVENT_MARKER: Final = b'"k":"tx.'
"""Substring of every stored line that holds a transaction event, in uploaded recordings too."""

_rows_cache: LRUCache[Path, tuple[object, transactions.Rows]] = LRUCache(ROWS_CACHE_MAX)
"""The transaction lists of the recordings that were read most recently."""
_rows_lock: Final = threading.Lock()


def transaction_rows(path: Path) -> tuple[list[transactions.Row], int]:
    """The transactions of a recording, oldest first, and how many older ones were left out.

    The result is cached, so a later call reads only the events that were added in the meantime.
    """
    recording = Recording(path)
    rows = _read_rows(path, recording)
    oldest_line = next(recording.lines(), None)
    oldest_sequence = 0 if oldest_line is None else oldest_line["q"]
    return rows.since(oldest_sequence), rows.left_out


def _read_rows(path: Path, recording: Recording) -> transactions.Rows:
    with _rows_lock:
        stamp = recording.stamp()
        cached_stamp, rows = _rows_cache.pop(path, (None, None))
        # An automatic recording (a folder) changes by gaining newer events, so its cached rows are extended.
        # A saved recording (a file) that has changed is read again from the start.
        if rows is None or (cached_stamp != stamp and not path.is_dir()):
            rows = transactions.Rows({})
        if cached_stamp != stamp:
            rows.cluster_by_node |= transactions.clusters_of(recording.whole_header())
            events = recording.events_containing(TX_EVENT_MARKER, after=rows.last)
            rows.add_events(event for event in events if event["k"] in transactions.KINDS)
        _rows_cache[path] = (stamp, rows)
        return rows


def has_transaction(path: Path, tx: str) -> bool:
    return _read_rows(path, Recording(path)).get(tx) is not None


def transaction_summary(row: transactions.Row) -> schemas.RecordedTransaction:
    return convert(row.to_json(), schemas.RecordedTransaction)


def transaction_steps(path: Path, tx: str) -> schemas.RecordedSteps | None:
    """The steps of a transaction for its waterfall chart; None if the recording has no event of it."""
    recording = Recording(path)
    transaction = _read_rows(path, recording).get(tx)
    if transaction is None:
        return None
    # Messages between nodes may be reported a little before the first event of the transaction itself.
    search_start = max(0, transaction.first_event - UNRELATED_EVENTS_MAX)

    def steps_of(id: str) -> list[dict[str, Any]]:
        events = recording.events_containing(id.encode(), after=search_start, quiet=UNRELATED_EVENTS_MAX)
        return list(islice((event for event in events if event.get("tx") == id), STEPS_MAX))

    reported = sorted(transactions.with_convoy(steps_of(tx), steps_of), key=lambda event: event["q"])
    steps = transactions.without_replays(reported)
    nodes_by_cluster = {
        cluster["id"]: cluster["nodes"] for cluster in recording.whole_header()["topology"]["clusters"]
    }
    clusters = [schemas.RecordedCluster(id, nodes_by_cluster[id]) for id in transaction.clusters]
    shared: dict[str, Any] = asdict(transaction_summary(transaction)) | {"clusters": clusters}
    return schemas.RecordedSteps(**shared, steps=steps)

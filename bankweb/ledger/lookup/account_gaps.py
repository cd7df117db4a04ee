"""Finds the changes of an account for which the site has stored no transaction, by their missing versions.

Versions are compared only within one *sequence*. All transactions that the bank still holds form one
sequence, even across restores. Those that a reset or a restore has discarded (*gone*) form a separate
sequence for each incarnation, whose first version is not known.
"""

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from bankweb.ledger import schemas, undone
from bankweb.ledger.files.change_sources import Known
from bankweb.ledger.gateway import incarnation
from bankweb.ledger.lookup import history
from bankweb.ledger.lookup.account_order import TOP, Entry, Rank, pending_entries, stored_entries
from bankweb.ledger.search_keys import place_key
from bankweb.store import read
from consensus.protocol.types import AccountId

HELD: Final = 0
"""The key of the group of an account's transactions that no reset or restore has undone.

Missing versions are sought within each group. An undone transaction belongs to the group of its incarnation,
because the bank has since given its version to other transactions.
"""
NOT_STORED: Final = (
    "the site stores only transactions that were sent to it singly, not those of batches, bulks, "
    "benchmarks, test sets, scenarios, background traffic, or programs that talk to the nodes"
)
OLDEST_GAP: Final = f"{NOT_STORED}; it also deletes its oldest transactions"


class Gap(NamedTuple):
    """Consecutive versions of an account for which no transaction is stored."""

    incarnation: int | None
    first_version: int
    last_version: int

    @property
    def size(self) -> int:
        return self.last_version - self.first_version + 1

    @property
    def why(self) -> str:
        return OLDEST_GAP if self.first_version == 1 else NOT_STORED


async def gaps_of(account: AccountId, page: history.Page, version: int | None, outcome: str) -> list[Gap]:
    """The gaps that directly precede the rows of ``page``, newest first.

    If the account's present ``version`` is given, the gap between the newest row and it is included.
    """
    shown = [entry for entry in page.entries if entry.version is not None]
    pending = [entry for entry in pending_entries(account) if entry.version is not None]
    gone = await _gone(shown + pending)
    # Without a filter, only the oldest row of each sequence lacks its predecessor.
    starts = shown if outcome else {_sequence(entry, gone): entry for entry in shown}.values()
    searches = [(entry.rank, entry.record.tx not in gone) for entry in starts]
    if version is not None:
        searches.append((TOP, True))
    known = list(shown)
    for rank, must_be_held in searches:
        if found := await _next_older(account, rank, must_be_held):
            known.append(found)
            gone |= set() if must_be_held else await _gone([found])
    by_tx = {entry.record.tx: entry for entry in (*known, *pending)}
    ordered = sorted(by_tx.values(), key=lambda entry: entry.rank)
    gap_by_tx = _gaps_before(ordered, gone)
    gaps = [gap_by_tx[row.id] for row in page.rows if row.id in gap_by_tx]
    newest = max((entry.version or 0 for entry in ordered if entry.record.tx not in gone), default=0)
    return [Gap(incarnation(), newest + 1, version), *gaps] if version and version > newest else gaps


def _sequence(entry: Entry, gone: Collection[str]) -> int:
    return entry.record.incarnation if entry.record.tx in gone else HELD


def _gaps_before(oldest_first: Iterable[Entry], gone: Collection[str]) -> dict[str, Gap]:
    gaps: dict[str, Gap] = {}
    newest_by_sequence = {HELD: 0}
    for entry in oldest_first:
        assert entry.version is not None
        sequence, last = _sequence(entry, gone), entry.version - entry.is_change
        first = newest_by_sequence.get(sequence, last) + 1
        if first <= last:
            gaps[entry.record.tx] = Gap(entry.record.incarnation, first, last)
        newest_by_sequence[sequence] = entry.version
    return gaps


async def _next_older(account: AccountId, below: Rank, must_be_held: bool) -> Entry | None:
    """The account's newest stored transaction that is older than ``below`` and has a known version, or None.

    With ``must_be_held``, it skips the transactions that a reset or a restore has discarded.
    """
    count = 1
    while entries := await read(stored_entries, account, below, count):
        with_version = [entry for entry in entries if entry.version is not None]
        gone = await _gone(with_version) if must_be_held else set()
        if found := next((entry for entry in with_version if entry.record.tx not in gone), None):
            return found
        last = entries[-1]
        below, count = last.rank, 4 * count
        if last.record.tx in gone:
            origins = (await undone.origins()).values()
            inherited = {ancestor.incarnation for origin in origins for ancestor in origin.ancestors}
            nearest = max((each for each in inherited if each <= last.record.incarnation), default=0)
            if nearest < last.record.incarnation:
                leap = Rank(below.is_present_bank, place_key(nearest + 1, 0, is_change=True), 0)
                below, count = min(below, leap), 1  # its place may be of an earlier incarnation than its row
    return None


async def _gone(entries: list[Entry]) -> set[str]:
    """The ids of the transactions in ``entries`` that a reset or a restore has, or may have, discarded."""
    past = [each for each in entries if undone.is_past(each.record.incarnation, each.record.bank)]
    origins = await undone.origins() if past else {}
    holds = {
        record.tx: undone.holds(record.result, record.incarnation, record.bank, origins)
        for record in (each.record for each in past)
    }
    # The bank can tell of the few that it has decided anew.
    open_ids = [each.record.tx for each in past if each.is_change and holds[each.record.tx] is None]
    asked = await history.find_as_of_now(open_ids[: history.PAGE_SIZE])
    holds |= {transaction.id: transaction.undone is False for transaction in asked}
    return {tx for tx, is_held in holds.items() if not is_held}


def gap_document(gap: Gap, known: Known) -> schemas.Gap:
    versions = (version for incarnation, version in known if incarnation == gap.incarnation)
    sources: list[schemas.GapSource] = []
    for version in sorted((v for v in versions if gap.first_version <= v <= gap.last_version), reverse=True):
        source, balance = known[gap.incarnation, version]
        if sources and (sources[-1].bulk, sources[-1].first_version) == (source.bulk_id, version + 1):
            sources[-1].first_version = version
        else:
            sources.append(schemas.GapSource(version, version, balance, source.bulk_id))
    return schemas.Gap(gap.incarnation, gap.first_version, gap.last_version, gap.why, sources)

"""Which bulk request made an account's changes that have no stored transaction."""

from array import array
from collections import defaultdict
from collections.abc import Iterable
from typing import Final, NamedTuple

from bankweb.ledger import schemas, undone
from bankweb.ledger.account_gaps import Gap
from bankweb.ledger.bulk_statuses import progress_of
from bankweb.ledger.models import Bulk, BulkChanges
from bankweb.store import read
from consensus.client.bulks import decode_progress
from consensus.client.results import Run
from consensus.core.bank.origin import Origin
from consensus.protocol.types import AccountId, ClusterId

BLOCK_ACCOUNTS: Final = 1_024
"""The changes of this many neighbouring accounts share a row: one row for each change would slow bulks."""
ROWS_READ_MAX: Final = 200


class Source(NamedTuple):
    bulk_id: str
    name: str


type Known = dict[tuple[int | None, int], tuple[Source, int]]
"""The source and the balance of a change, by incarnation and version."""


def rows_of(bulk_id: str, runs: Iterable[Run]) -> list[BulkChanges]:
    blocks: dict[int, list[int]] = defaultdict(list)
    for run in runs:
        if run.senders and run.result.stored is not None:
            values = run.result.stored.legs
            for change in zip(run.changed_accounts(), values[::2], values[1::2], strict=False):
                blocks[change[0] // BLOCK_ACCOUNTS] += change
    return [
        BulkChanges(bulk_id=bulk_id, block=block, changes=array("q", values).tobytes())
        for block, values in blocks.items()
    ]


async def known_changes(account: AccountId) -> Known:
    known = await read(_changes_by_bulks, account)
    await _add_inherited(known)
    return known


async def _add_inherited(known: Known) -> None:
    """The changes of a bulk request that restores have kept whole also belong to the later incarnations."""
    if not any(undone.is_past(ran_in) for ran_in, _ in known):
        return
    lineage = await undone.lineage()
    inherited = {key: change for key, change in known.items() if key[0] in lineage[1:]}
    whole = await read(
        _whole_bulks, {source.bulk_id for source, _ in inherited.values()}, await undone.origins()
    )
    for (ran_in, version), change in inherited.items():
        if change[0].bulk_id in whole:
            known |= {(later, version): change for later in lineage if later > (ran_in or 0)}


def _whole_bulks(ids: set[str], origins: dict[ClusterId, Origin]) -> set[str]:
    from consensus.client.restored import is_whole  # loads NumPy

    progresses = {row.id: progress_of(row) for row in Bulk.objects.filter(id__in=ids)}
    return {id for id, data in progresses.items() if data and is_whole(decode_progress(data), origins)}


def _changes_by_bulks(account: AccountId) -> Known:
    known: Known = {}
    rows = BulkChanges.objects.filter(block=account // BLOCK_ACCOUNTS).order_by("-pk")[:ROWS_READ_MAX]
    for packed, incarnation, bank, *source in rows.values_list(
        "changes", "bulk__incarnation", "bulk__bank", "bulk_id", "bulk__name"
    ):
        if undone.is_other_bank(bank):
            continue
        values = array("q", bytes(packed))
        for index, its_account in enumerate(values[::3]):
            if its_account == account:
                known[incarnation, values[3 * index + 1]] = Source(*source), values[3 * index + 2]
    return known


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

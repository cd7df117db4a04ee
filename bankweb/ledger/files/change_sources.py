"""Finds the bulk request that made a change to an account, if the site stores no transaction for it."""

from array import array
from collections import defaultdict
from collections.abc import Iterable
from typing import Final, NamedTuple

from bankweb.ledger import undone
from bankweb.ledger.files.bulk_statuses import progress_of
from bankweb.ledger.models import Bulk, BulkChanges
from bankweb.store import read
from consensus.client.bulks.shared import decode_progress
from consensus.client.results import Run
from consensus.core.bank.origin import Origin
from consensus.protocol.types import AccountId, ClusterId

BLOCK_ACCOUNTS: Final = 1_024
"""The changes that a bulk request made to this many consecutive accounts share one database row.

Writing a row for each change would slow bulk requests down.
"""
ROWS_READ_MAX: Final = 200


class Source(NamedTuple):
    bulk_id: str
    name: str


type Known = dict[tuple[int | None, int], tuple[Source, int]]
"""Maps (incarnation, version) of an account to the bulk request that made it, and the new balance."""


def rows_of(bulk_id: str, runs: Iterable[Run]) -> list[BulkChanges]:
    blocks: dict[int, list[int]] = defaultdict(list)
    for run in runs:
        if run.senders and run.result.stored is not None:
            values = run.result.stored.states
            for change in zip(run.changed_accounts(), values[::2], values[1::2], strict=False):
                blocks[change[0] // BLOCK_ACCOUNTS] += change
    return [
        BulkChanges(bulk_id=bulk_id, block=block, changes=array("q", values).tobytes())
        for block, values in blocks.items()
    ]


class _Change(NamedTuple):
    ran_in: int | None
    bank: str | None
    version: int
    balance: int
    source: Source


async def known_changes(account: AccountId) -> Known:
    changes = await read(_changes_by_bulks, account)
    own = (each for each in changes if not undone.is_other_bank(each.bank))
    known = {(each.ran_in, each.version): (each.source, each.balance) for each in own}
    return known | await _inherited([each for each in changes if undone.is_past(each.ran_in, each.bank)])


async def _inherited(past: list[_Change]) -> Known:
    """Select the changes to an account from earlier incarnations (``past``) that a restore has kept.

    A change counts only if its whole bulk request was kept. The result has it under the incarnation in which
    it was made, and under each later one that leads to the present state.
    """
    if not past:
        return {}
    lineage = await undone.lineage()
    ids = {each.source.bulk_id for each in past if each.ran_in in lineage[1:]}
    whole = await read(_whole_bulks, ids, await undone.origins())
    return {
        (later, each.version): (each.source, each.balance)
        for each in past
        for later in lineage
        if each.source.bulk_id in whole and later >= (each.ran_in or 0)
    }


def _whole_bulks(ids: set[str], origins: dict[ClusterId, Origin]) -> set[str]:
    from consensus.client.bulks.restored import is_whole  # loads NumPy

    def is_held(row: Bulk) -> bool:
        of_its_bank = {cluster: origin.of_bank(row.bank or "") for cluster, origin in origins.items()}
        return (data := progress_of(row)) is not None and is_whole(decode_progress(data), of_its_bank)

    return {row.id for row in Bulk.objects.filter(id__in=ids) if is_held(row)}


def _changes_by_bulks(account: AccountId) -> list[_Change]:
    changes = []
    rows = BulkChanges.objects.filter(block=account // BLOCK_ACCOUNTS).order_by("-pk")[:ROWS_READ_MAX]
    for packed, ran_in, bank, *source in rows.values_list(
        "changes", "bulk__incarnation", "bulk__bank", "bulk_id", "bulk__name"
    ):
        values = array("q", bytes(packed))
        for index, its_account in enumerate(values[::3]):
            if its_account == account:
                version, balance = values[3 * index + 1], values[3 * index + 2]
                changes.append(_Change(ran_in, bank, version, balance, Source(*source)))
    return changes

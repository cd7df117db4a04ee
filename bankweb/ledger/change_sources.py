"""Who made an account's changes that have no stored transaction: a bulk request, or the site's traffic."""

from __future__ import annotations

import datetime
from array import array
from collections import defaultdict
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from bankweb.ledger.account_order import Gap
from bankweb.ledger.gateway import gateway
from bankweb.ledger.models import BulkChanges
from bankweb.store import read
from consensus.client.results import Run
from consensus.protocol.types import AccountId

BLOCK_ACCOUNTS: Final = 1_024
"""The changes of this many neighbouring accounts share a row: one row for each change would slow bulks."""
ROWS_READ_MAX: Final = 200


class Source(NamedTuple):
    """``bulk_id`` is empty for the site's own traffic."""

    bulk_id: str = ""
    name: str = ""
    created: datetime.datetime | None = None


class Stretch(NamedTuple):
    """Consecutive versions with one source, or with none that is known, and the balance after the last."""

    versions: Gap
    source: Source | None = None
    balance: int | None = None


Known = dict[tuple[int | None, int], tuple[Source, int]]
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
    for its_account, incarnation, version, balance in gateway().ambient_changes:
        if its_account == account:
            known[incarnation, version] = Source(), balance
    return known


def _changes_by_bulks(account: AccountId) -> Known:
    known: Known = {}
    rows = BulkChanges.objects.filter(block=account // BLOCK_ACCOUNTS).order_by("-pk")[:ROWS_READ_MAX]
    for packed, incarnation, *source in rows.values_list(
        "changes", "bulk__incarnation", "bulk_id", "bulk__name", "bulk__created"
    ):
        values = array("q", bytes(packed))
        for index, its_account in enumerate(values[::3]):
            if its_account == account:
                known[incarnation, values[3 * index + 1]] = Source(*source), values[3 * index + 2]
    return known


def stretches_of(gap: Gap | None, known: Known) -> list[Stretch]:
    """``gap`` divided by source, newest first."""
    if gap is None:
        return []
    stretches: list[Stretch] = []
    below = gap.last_version
    versions = (version for incarnation, version in known if incarnation == gap.incarnation)
    for version in sorted((v for v in versions if gap.first_version <= v <= below), reverse=True):
        source, balance = known[gap.incarnation, version]
        if version < below:
            stretches.append(Stretch(Gap(gap.incarnation, version + 1, below)))
        if stretches and stretches[-1].source == source:
            stretches[-1] = stretches[-1]._replace(
                versions=stretches[-1].versions._replace(first_version=version)
            )
        else:
            stretches.append(Stretch(Gap(gap.incarnation, version, version), source, balance))
        below = version - 1
    if below >= gap.first_version:
        stretches.append(Stretch(gap._replace(last_version=below)))
    return stretches


def gap_document(gap: Gap, known: Known) -> dict[str, Any]:
    """The members of :class:`.schemas.Gap`."""
    sources = [
        {
            "first_version": versions.first_version,
            "last_version": versions.last_version,
            "balance": balance,
            "bulk": source.bulk_id or None,
        }
        for versions, source, balance in stretches_of(gap, known)
        if source is not None
    ]
    return {**gap._asdict(), "why": gap.why, "sources": sources}

"""Works out which payments of a ``transfer_many`` still exist after a reset or a restore. Internal.

The call's progress is not changed. The statuses are worked out from it each time, because a further restore
may bring transfers back (docs/protocol/bulks.md).
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence

import numpy as np
from numpy.typing import NDArray

from consensus.client.bulks.reopened import may_be_reopened
from consensus.client.bulks.shared import Bulks, Decision, Flight, Progress
from consensus.client.results import IN_DOUBT, NEVER_ARRIVED, TxResult
from consensus.core.bank.origin import Origin
from consensus.protocol.messages.bulk import NOT_RUN
from consensus.protocol.messages.client import Outcome, Status
from consensus.protocol.messages.packed_arrays import highest, lowest
from consensus.protocol.types import ClusterId, Slot

_FINAL = (Status.COMMITTED, Status.INSUFFICIENT_FUNDS, Status.UNKNOWN_ACCOUNT, Status.INVALID)


def decision_of(flight: Flight, slot: Slot) -> Decision:
    """Make the record, for a call's progress, that the transaction ``flight`` was decided in ``slot``."""
    rows = np.asarray(flight.rows)
    first = lowest(rows)
    span = highest(rows) - first + 1
    if span == len(rows):  # no gaps
        row_bits = (((1 << span) - 1) << -span % 8).to_bytes((span + 7) // 8)
    else:
        is_included = np.zeros(span, np.bool_)
        is_included[rows - first] = True
        row_bits = np.packbits(is_included).tobytes()
    return Decision(flight.id, flight.cluster, flight.payer, slot, first, row_bits, is_located=True)


def rows_of(decision: Decision) -> NDArray[np.int64]:
    return decision.first_row + np.flatnonzero(np.unpackbits(np.frombuffer(decision.row_bits, np.uint8)))


def statuses_of(flight: Flight, outcome: Outcome) -> NDArray[np.uint8]:
    """The status code of each transfer in the transaction ``flight``, given its ``outcome``."""
    codes = np.frombuffer(bytearray(outcome.statuses).ljust(len(flight.rows), bytes([NOT_RUN])), np.uint8)
    if flight.payer and outcome.status in _FINAL:
        codes[0] = outcome.status
    return codes


def _holds(
    origins: Mapping[ClusterId, Origin],
    incarnation: int,
    decision: Decision,
    clusters: Collection[ClusterId] = (),
) -> bool | None:
    origin, tx = origins.get(decision.cluster, Origin()), str(decision.id)
    if decision.payer and not decision.is_located:
        holds = None if origin.may_inherit(incarnation) else False
    else:
        holds = origin.holds(tx, incarnation, decision.slot)
    if decision.payer and holds is False and may_be_reopened(tx, incarnation, origins, clusters):
        return None
    return holds


async def origins_for(
    bulks: Bulks, progress: Progress, bank: str, home: ClusterId, grant_time: Callable[[], None]
) -> dict[ClusterId, Origin] | None:
    """Fetch the origins of a call's clusters, limited to what they have inherited from the call's ``bank``.

    Returns None if the client is connected to an unrelated bank. ``grant_time`` extends the call's deadline.
    It is called if all clusters had to be asked, since a silent one can use up the call's time.
    """
    clusters = {decision.cluster for decision in progress.decisions}
    is_elsewhere = bulks.host.identity.excludes(bank)
    origins = await bulks.origins(clusters | {home} if is_elsewhere else clusters)
    if is_elsewhere and not any(origin.descends_from(bank) for origin in origins.values()):
        return None
    if lacks_a_single_transfer(progress, _of_bank(origins, bank)):
        origins = await bulks.origins(set(bulks.host.topology.listed_by_id))
        grant_time()
    return _of_bank(origins, bank)


def _of_bank(origins: dict[ClusterId, Origin], bank: str) -> dict[ClusterId, Origin]:
    return {cluster: origin.of_bank(bank) for cluster, origin in origins.items()}


def lacks_a_single_transfer(progress: Progress, origins: Mapping[ClusterId, Origin]) -> bool:
    """Whether the bank has lost the outcome of a transfer that was sent alone, outside a bulk.

    All clusters must then be asked, because any of them may have an earlier attempt of that transfer.
    """
    singles = (decision for decision in progress.decisions if decision.payer)
    return any(_holds(origins, progress.incarnation, decision) is False for decision in singles)


def is_whole(progress: Progress, origins: Mapping[ClusterId, Origin]) -> bool:
    """Whether the bank is known to hold every outcome that ``progress`` has."""
    return bool(progress.decisions) and all(
        _holds(origins, progress.incarnation, decision) for decision in progress.decisions
    )


async def codes_now(
    progress: Progress,
    origins: Mapping[ClusterId, Origin],
    resolve: Callable[[Flight], Awaitable[TxResult]],
    clusters: Collection[ClusterId] = (),
) -> bytes:
    """The present status code of each transfer of a call that began before a reset or a restore.

    A commit that the bank has lost is ``NOT_RUN``. A transfer may have been sent in several transactions, and
    even one that had aborted may have committed after the restore. So a transfer is committed if the bank has
    any of them as committed, and otherwise in doubt if one cannot be checked. ``clusters`` are all clusters
    of the bank.
    """
    before = np.frombuffer(progress.codes, np.uint8)
    was_committed = before == Status.COMMITTED
    last_holds = np.full(len(before), IN_DOUBT, np.uint8)  # a progress of release 0.3 has no decisions
    to_ask = list(progress.flights)
    is_in_doubt = np.zeros(len(before), np.bool_)
    for decision in progress.decisions:
        rows = rows_of(decision)
        holds = _holds(origins, progress.incarnation, decision, clusters)
        last_holds[rows] = Status.COMMITTED if holds else NOT_RUN
        if holds is None and decision.cluster in origins:
            to_ask.append(Flight(decision.id, decision.cluster, decision.payer, rows.tolist()))
        elif holds is None:
            is_in_doubt[rows] = True
    codes = np.where(was_committed, last_holds, before)
    results: Sequence[TxResult] = await asyncio.gather(*map(resolve, to_ask))
    for flight, result in zip(to_ask, results, strict=True):
        rows = np.asarray(flight.rows)
        if result.stored is not None:
            statuses = statuses_of(flight, result.stored)
            has_run = (statuses != NOT_RUN) & (codes[rows] != Status.COMMITTED)
            codes[rows[has_run]] = statuses[has_run]
        elif result.reason != NEVER_ARRIVED:
            is_in_doubt[rows] = True
    codes[is_in_doubt & (codes != Status.COMMITTED)] = IN_DOUBT
    return codes.tobytes()

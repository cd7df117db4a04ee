"""Tells whether a transaction that the site once answered is still in the bank after a reset or a restore.

The site's database can also outlive its bank. Every bank counts its incarnations from 1, so a stored
transaction records the bank's identity as well as the incarnation.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from bankweb.identity.models import Action
from bankweb.ledger.gateway import gateway, identity, incarnation
from bankweb.ledger.schemas import StoredResult
from bankweb.ledger.storage import batch_rows
from bankweb.ledger.storage.records import Record, transaction_of
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from bankweb.rest.retry import RESTORED as RESTORED
from bankweb.store import read
from consensus.client.bulks.reopened import may_be_reopened
from consensus.client.results import ABORTED, COMMITTED, UNKNOWN, TxResult, cluster_of_ballot, status_name
from consensus.core.bank.origin import Origin
from consensus.protocol.messages.client import Status
from consensus.protocol.types import ClusterId, parse_tx_id

UNDONE: Final = "undone"
_NEVER_RAN: Final = status_name(Status.COORDINATOR_TIMEOUT)
ASK_S: Final = 1.0
"""How long a list of transactions waits for the bank to tell the outcome of one after a restore.

The bank is asked because a transaction that was undecided in the backup may have been decided anew.
"""

type Origins = dict[ClusterId, Origin]

_discarded_banks: set[str] = set()
"""The identities of the banks that were deleted by starting over.

Any other former bank may still run elsewhere, with its transactions.
"""


async def learn_discarded_banks() -> None:
    """Read from the action log which banks were discarded by starting over.

    Once is enough, because the site restarts when its bank starts over.
    """
    done = Action.objects.filter(command="start-over", result="ok")
    _discarded_banks.update(await read(lambda: [action.arguments["old_bank"] for action in done]))


async def origins() -> Origins:
    """Each cluster's origin: the incarnations that its state was restored from, and up to which slots.

    A cluster that does not answer is left out.
    """
    await asyncio.gather(*map(_learn_origin, topology().listed_by_id))
    return {
        cluster: origin
        for cluster, (told_in, bank, origin) in gateway().origins.items()
        if not is_past(told_in, bank)
    }


async def _origins_for(logged: Sequence[Record]) -> Origins:
    """Like :func:`origins`, but reloads the list of clusters first if a record names an unknown cluster.

    A restore from another bank's backup can add clusters of which the site has not heard yet.
    """
    known, present = await origins(), (incarnation(), identity())
    strangers = (each for each in logged if _logged_in(each.result, each.bank) not in topology().listed_by_id)
    if gateway().list_read_in == present or not any(_descends_from(each.bank, known) for each in strangers):
        return known
    await connections().follow_topology()
    gateway().list_read_in = present
    return await origins()


def is_any_cluster_silent() -> bool:
    """Whether some cluster has not yet told the site its origin, which may decide an unknown outcome."""
    told = {
        cluster for cluster, (told_in, bank, _) in gateway().origins.items() if not is_past(told_in, bank)
    }
    return not told >= topology().listed_by_id.keys()


async def _learn_origin(cluster: ClusterId) -> None:
    known, bank = gateway().origins, topology()
    for node in bank.cluster_by_id[bank.heir_of(cluster)].members:
        if cluster in known and not is_past(*known[cluster][:2]):
            return
        reply = await connections().ask(node, "origin", cluster=cluster)
        if reply is not None and reply["origin"] is not None:
            known[cluster] = reply["incarnation"], identity(), msgspec.convert(reply["origin"], Origin)


async def lineage() -> list[int]:
    """The present incarnation and those that it was restored from."""
    # A cluster that was added later has a shorter past.
    origin = max((await origins()).values(), key=lambda each: len(each.ancestors), default=Origin())
    return [incarnation(), *(ancestor.incarnation for ancestor in origin.ancestors)]


def is_past(ran_in: int | None, bank: str | None = "") -> bool:
    """Whether the incarnation ``ran_in`` of the bank with the identity ``bank`` is known to be over.

    It is over if the bank has since been reset or restored, or if the site now has another bank.
    """
    return 0 < (ran_in or 0) < incarnation() or is_other_bank(bank)


def is_other_bank(bank: str | None) -> bool:
    """Whether ``bank`` is the identity of another bank than the present one. False if either has none."""
    return bool(bank) and identity() not in ("", bank)


async def is_unrelated(bank: str | None) -> bool:
    """Whether the present bank is not ``bank``, and is not known to be restored from it.

    The present bank then cannot be asked about the transactions of ``bank``.
    """
    return is_other_bank(bank) and not _descends_from(bank or "", await origins())


def _descends_from(bank: str, origin_by_cluster: Origins) -> bool:
    return any(origin.descends_from(bank) for origin in origin_by_cluster.values())


async def hear_of(ran_in: int | None) -> None:
    """If the site does not know the bank's incarnation yet, wait until the bank reports ``ran_in`` or later.

    A site that has just started could otherwise not tell that a stored transaction is from before a reset.
    """
    if ran_in and not incarnation():
        await (await gateway().client()).wait_for_incarnation(ran_in)


def _logged_in(result: StoredResult, bank: str) -> ClusterId:
    """The cluster in whose log ``result`` was recorded.

    The cluster is derived from the ballot's node, because release 0.4 stored the wrong cluster in
    ``positions``: the one that answered. If the result is from another ``bank``, the stored cluster is used
    instead. That bank may number its nodes differently, and release 0.4 stored no row that names a bank.
    """
    position = result.positions[0]
    return position.cluster if is_other_bank(bank) else cluster_of_ballot(position.ballot, topology())


def _inherited(result: StoredResult, bank: str, origin_by_cluster: Origins) -> Origin:
    """The origin of the cluster that logged ``result``, reduced to what it has restored from ``bank``."""
    if is_other_bank(bank) and not _descends_from(bank, origin_by_cluster):
        inherited = {origin.of_bank(bank) for origin in origin_by_cluster.values()}
        return Origin(complete=bank in _discarded_banks and inherited == {Origin(complete=True)})
    return origin_by_cluster.get(_logged_in(result, bank), Origin()).of_bank(bank)


def _may_be_reopened(tx: str, ran_in: int, bank: str, origin_by_cluster: Origins) -> bool:
    if is_other_bank(bank) and not _descends_from(bank, origin_by_cluster):
        return False
    own_origins = {cluster: origin.of_bank(bank) for cluster, origin in origin_by_cluster.items()}
    return may_be_reopened(tx, ran_in, own_origins, topology().listed_by_id)


def holds(result: StoredResult, ran_in: int, bank: str, origin_by_cluster: Origins) -> bool | None:
    """Whether the bank still has ``result``, which was logged in the earlier incarnation ``ran_in``.

    Returns None if the clusters' origins do not tell.
    """
    origin, tx, slot = _inherited(result, bank, origin_by_cluster), result.id or "", result.positions[0].slot
    if result.resolved_in is UNSET:
        is_held = origin.holds(tx, ran_in, slot)
        return None if is_held is False and _may_be_reopened(tx, ran_in, bank, origin_by_cluster) else is_held
    if not is_past(result.resolved_in, bank) or origin.holds(tx, result.resolved_in, slot):
        return True
    # A later restore has dropped that answer, and its backup may have another outcome. Any cluster may have
    # it: the answer's ballot names a node of the row's bank, and this bank may have given that id to another.
    is_open = any(each.of_bank(bank).may_inherit(ran_in) for each in (origin, *origin_by_cluster.values()))
    return None if is_open or _may_be_reopened(tx, ran_in, bank, origin_by_cluster) else False


def as_of_now(record: Record, origin_by_cluster: Origins) -> StoredResult:
    """The result of a record of a past incarnation, corrected to what the bank holds now."""
    result = record.result
    if not result.positions:  # nothing was logged
        return result
    is_held = holds(result, record.incarnation, record.bank, origin_by_cluster)
    if is_held or (is_held is False and result.outcome != COMMITTED):
        return result
    if is_held is None:
        return replace(result, outcome=UNKNOWN, reason=RESTORED, positions=[], accounts={}, opened=UNSET)
    return replace(result, outcome=ABORTED, reason=UNDONE, accounts={}, opened=UNSET)


def origin_problem() -> Problem:
    detail = "the bank was reset or restored, and a cluster has not yet said what it has kept; ask again"
    return Problem("unavailable", detail)


async def correct(sent: Sequence[Record]) -> list[StoredResult]:
    """Like :func:`results_now`, for the transactions of one request.

    Raises a Problem (503) instead of returning ``unknown`` if a cluster that has not answered may know more.
    """
    if not is_past(sent[0].incarnation, sent[0].bank):
        return [record.result for record in sent]
    origin_by_cluster = await origins()
    logs = {_logged_in(record.result, record.bank) for record in sent if record.result.positions}
    if logs & topology().listed_by_id.keys() - origin_by_cluster.keys():
        raise origin_problem()
    results = await results_now(sent)
    is_open_single = not sent[0].is_item and results[0].reason == RESTORED and is_any_cluster_silent()
    if is_open_single and _inherited(sent[0].result, sent[0].bank, origin_by_cluster).complete:
        raise origin_problem()
    return results


async def results_now(sent: Sequence[Record], is_brief: bool = False) -> list[StoredResult]:
    """The result of each record after any resets and restores, or ``unknown`` if that cannot be found out.

    With ``is_brief``, the bank is asked only about transactions that it may have decided again after a
    restore, and it gets only :data:`ASK_S` seconds to answer.
    """
    results = [record.result for record in sent]
    ended = {place for place in {(each.incarnation, each.bank) for each in sent} if is_past(*place)}
    past = [
        i for i, each in enumerate(sent) if (each.incarnation, each.bank) in ended and results[i].positions
    ]
    if not past:
        return results
    origin_by_cluster, asked = await _origins_for([sent[index] for index in past]), []
    for index in past:
        record = sent[index]
        results[index] = as_of_now(record, origin_by_cluster)
        if results[index].reason == RESTORED and _is_worth_asking(record, origin_by_cluster, is_brief):
            asked.append(index)
    answers = await asyncio.gather(*(ask_bank(sent[index], ASK_S if is_brief else None) for index in asked))
    for index, result in zip(asked, answers, strict=True):
        if result.final:
            results[index] = _resolved(sent[index].result, result)
    return results


def _is_worth_asking(record: Record, origin_by_cluster: Origins, is_brief: bool) -> bool:
    if is_other_bank(record.bank) and not _descends_from(record.bank, origin_by_cluster):
        return False
    if not is_brief or record.result.resolved_in is not UNSET:
        return True
    return _may_be_reopened(record.tx, record.incarnation, record.bank, origin_by_cluster)


async def ask_bank(record: Record, deadline_s: float | None = None) -> TxResult:
    tx_id = parse_tx_id(record.tx)
    payer = 0 if record.legs else await read(batch_rows.payer_in_batch, tx_id)
    return await gateway().resolve(tx_id, record.legs, tuple(record.result.clusters), deadline_s, payer)


def _resolved(answered: StoredResult, result: TxResult) -> StoredResult:
    """The result to show for a transaction once the restored bank has resolved it as ``result``.

    If the restored bank never ran it, an earlier abort keeps its reason, and anything else counts as undone.
    """
    told = replace(transaction_of(result), latency_ms=0.0)
    if result.reason != _NEVER_RAN:
        return told
    return answered if answered.outcome == ABORTED else replace(told, reason=UNDONE)

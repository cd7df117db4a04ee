"""Sends a batch: independent transactions whose results are stored as one response."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import json, structs

from bankweb.identity import action_log
from bankweb.ledger import history, keys, records, undone
from bankweb.ledger.gateway import YIELD_EVERY, Legs, gateway
from bankweb.ledger.keys import Key
from bankweb.ledger.records import (
    BatchEnded,
    Ended,
    StoredClaim,
    encode,
    indexed_spans_of,
    to_body,
    to_record,
    tx_ids_of,
)
from bankweb.ledger.resolver import outcome_resolver
from bankweb.ledger.sending import RESOLVE_ROUNDS_MAX, Answer
from bankweb.ledger.unstored import unstored
from bankweb.rest.problems import Problem
from consensus.client.results import COMMITTED, UNKNOWN, TxResult
from consensus.protocol.types import TxId, parse_tx_id, payer_of

_UNKNOWN_OUTCOME_JSON: Final = b'"outcome":"unknown"'


async def send_batch(actor: str, items: list[Legs], key: str, owner: str = "") -> Answer:
    """Run independent transactions; the answer is ``{"results": […]}``, in order."""
    full_key = Key.of(owner or actor, key, "batch", items)
    return await keys.run_once(full_key, _send(actor, items, full_key))


async def _send(actor: str, items: list[Legs], key: Key | None) -> Answer:
    reservation = claim = None
    if key is not None:
        reservation = await gateway().reserve(len(items))
        claim = await keys.claim(key, reservation, items)
        if not claim.is_new:
            answer = await _answer_repeated_batch(claim, items, actor)
            await undone.hear_of(claim.incarnation)
            if not undone.is_past(claim.incarnation):
                return answer
            corrected = await undone.correct(json.decode(answer.body)["results"], claim, items)
            return Answer(200, encode({"results": corrected}), {})
    try:
        unstored().require_room()
    except Problem:
        await keys.release(claim, reservation)
        raise
    sent_in = gateway().incarnation
    results = await gateway().submit_all(items, None if reservation is None else reservation.tx_ids)
    committed_count = sum(result.outcome == COMMITTED for result in results)
    await action_log.record(actor, "batch", {"transactions": len(items)}, f"{committed_count} committed")
    on_stored = None if reservation is None else reservation.release
    answer = await _conclude_batch(actor, results, items, sent_in or gateway().incarnation, claim, on_stored)
    if not undone.is_past(sent_in):
        return answer
    # Some results are from before the restore that the others have waited for.
    corrected = await undone.ask_again(
        json.decode(answer.body)["results"], sent_in, items, await undone.origins()
    )
    return Answer(200, encode({"results": corrected}), {})


async def _conclude_batch(
    actor: str,
    results: Sequence[TxResult],
    items: list[Legs],
    sent_in: int,
    claim: StoredClaim | None = None,
    on_stored: Callable[[], None] | None = None,
) -> Answer:
    encoded_results: list[bytes] = []
    for offset in range(0, len(results), YIELD_EVERY):
        # Encoded in pieces, so that other tasks can run in between.
        encoded_results += [encode(to_body(result)) for result in results[offset : offset + YIELD_EVERY]]
        await asyncio.sleep(0)
    unknown_records = [
        to_record(result, legs, "batch", actor, sent_in=sent_in)
        for result, legs in zip(results, items, strict=True)
        if result.outcome == UNKNOWN
    ]
    return await _store_batch(
        encoded_results, [result.id for result in results], items, unknown_records, sent_in, claim, on_stored
    )


async def _store_batch(
    encoded_results: Sequence[bytes],
    tx_ids: Sequence[TxId],
    items: list[Legs],
    individual_records: list[Ended],
    sent_in: int,
    claim: StoredClaim | None,
    on_stored: Callable[[], None] | None = None,
) -> Answer:
    results, singles = list(encoded_results), {record.tx: record for record in individual_records}
    payers = list(map(payer_of, items))
    for rounds_left in range(RESOLVE_ROUNDS_MAX, -1, -1):
        body = b'{"results":[' + b",".join(results) + b"]}"
        individual_records = list(singles.values())
        ended = BatchEnded(body, indexed_spans_of(tx_ids), claim, individual_records, sent_in, payers)
        is_durable, on_stored = await unstored().store(ended, on_stored), None
        unknown = [record for record in individual_records if record.outcome == UNKNOWN]
        if is_durable or not unknown or not rounds_left:
            break
        # As for a single transaction: after a crash, no process would know these ids.
        resolved = await asyncio.gather(
            *(gateway().resolve(parse_tx_id(each.tx), each.legs) for each in unknown)
        )
        index_by_id = {tx_id: index for index, tx_id in enumerate(tx_ids)}
        for record, result in zip(unknown, resolved, strict=True):
            singles[record.tx] = to_record(result, record.legs, "batch", record.actor, sent_in=sent_in)
            results[index_by_id[result.id]] = singles[record.tx].body
    outcome_resolver().add(record for record in individual_records if not record.is_final)
    return Answer(200, body, {})


async def _answer_repeated_batch(claim: StoredClaim, items: list[Legs], actor: str) -> Answer:
    """Answer a repeated batch. Outcomes that were unknown at first are requested again."""
    if claim.answer is None:
        keys.refuse_if_recent(claim)
        encoded_results = [b""] * len(items)  # no result is known yet
    elif _UNKNOWN_OUTCOME_JSON not in claim.answer:
        return Answer(200, claim.answer, {})
    else:
        encoded_results = [bytes(encoded) for encoded in records.split_batch_results(claim.answer)]
    tx_ids = tx_ids_of(claim.tx_ids)
    unknown_indexes = [
        index
        for index, encoded in enumerate(encoded_results)
        if not encoded or _UNKNOWN_OUTCOME_JSON in encoded
    ]
    body_by_tx = await history.final_bodies([str(tx_ids[index]) for index in unknown_indexes])
    indexes_to_resolve = [index for index in unknown_indexes if str(tx_ids[index]) not in body_by_tx]
    results = await asyncio.gather(
        *(gateway().resolve(tx_ids[index], items[index]) for index in indexes_to_resolve)
    )
    resolved_records = [
        to_record(result, items[index], "batch", actor, sent_in=claim.incarnation)
        for index, result in zip(indexes_to_resolve, results, strict=True)
    ]
    body_by_tx |= {record.tx: record.body for record in resolved_records}
    # The bank deletes an outcome once another request has stored it. So look in the history again for those
    # outcomes that are still unknown.
    body_by_tx |= await history.final_bodies(
        [record.tx for record in resolved_records if not record.is_final]
    )
    for index in unknown_indexes:
        encoded_results[index] = body_by_tx[str(tx_ids[index])]
    return await _store_batch(
        encoded_results,
        tx_ids,
        items,
        resolved_records,
        claim.incarnation or gateway().incarnation,
        structs.replace(claim, answer=None),
    )

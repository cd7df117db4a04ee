"""Tells whether a transaction that the site once answered is still in the bank after a reset or a restore."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from bankweb.ledger.gateway import Legs, gateway, incarnation
from bankweb.ledger.records import StoredClaim, payer_in_batch, to_body
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from bankweb.store import read
from consensus.client.results import ABORTED, COMMITTED, UNKNOWN, cluster_of_ballot, status_name
from consensus.core.bank.origin import Origin
from consensus.protocol.messages.client import Status
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, parse_tx_id

UNDONE: Final = "undone"
RESTORED: Final = "restored"
_NEVER_RAN: Final = status_name(Status.COORDINATOR_TIMEOUT)
ASK_S: Final = 1.0
"""How long a list waits for the outcome of a transaction that a restore has reopened."""


async def origins() -> dict[ClusterId, Origin]:
    """What each cluster has inherited. A cluster that does not answer is left out."""
    await asyncio.gather(*map(_learn_origin, topology().clusters))
    return {
        cluster: origin for cluster, (told_in, origin) in gateway().origins.items() if not is_past(told_in)
    }


async def _learn_origin(cluster: Cluster) -> None:
    known = gateway().origins
    for node in cluster.members:
        if cluster.id in known and not is_past(known[cluster.id][0]):
            return
        reply = await connections().ask(node, "origin")
        if reply is not None and reply["origin"] is not None:
            known[cluster.id] = reply["incarnation"], msgspec.convert(reply["origin"], Origin)


async def lineage() -> tuple[list[int], bool]:
    """The present incarnation and those that it was restored from, and whether the last began empty."""
    # A cluster that was added later has a shorter past.
    origin = max((await origins()).values(), key=lambda each: len(each.ancestors), default=Origin())
    return [incarnation(), *(ancestor.incarnation for ancestor in origin.ancestors)], origin.complete


def is_past(ran_in: int | None) -> bool:
    """Whether the bank was reset or restored after the incarnation ``ran_in``, if that is known."""
    return 0 < (ran_in or 0) < incarnation()


async def hear_of(ran_in: int | None) -> None:
    """A site that has just started knows no incarnation yet, and would take every one for the present."""
    if ran_in and not incarnation():
        await (await gateway().client()).wait_for_incarnation(ran_in)


def _logged_in(body: dict[str, Any]) -> ClusterId:
    """Release 0.4 stored the cluster that answered in the position, so the ballot decides."""
    return cluster_of_ballot(body["positions"][0]["ballot"], topology())


def holds(body: dict[str, Any], ran_in: int, origin_by_cluster: dict[ClusterId, Origin]) -> bool | None:
    """Whether the bank has the logged outcome ``body`` of the past incarnation ``ran_in``; None if open."""
    origin, slot = origin_by_cluster.get(_logged_in(body), Origin()), body["positions"][0]["slot"]
    if "resolved_in" not in body:
        return origin.holds(body["id"], ran_in, slot)
    if not is_past(body["resolved_in"]) or origin.holds(body["id"], body["resolved_in"], slot):
        return True
    # A later restore has dropped that answer, and its backup may have another outcome.
    return None if origin.may_inherit(ran_in) else False


def as_of_now(
    body: dict[str, Any], ran_in: int, origin_by_cluster: dict[ClusterId, Origin]
) -> dict[str, Any]:
    """The result ``body`` of the past incarnation ``ran_in``, corrected to what the bank holds now."""
    if not body["positions"]:  # nothing was logged
        return body
    is_held = holds(body, ran_in, origin_by_cluster)
    if is_held or (is_held is False and body["outcome"] != COMMITTED):
        return body
    if is_held is None:
        return {**body, "outcome": UNKNOWN, "reason": RESTORED, "positions": [], "accounts": {}}
    return {**body, "outcome": ABORTED, "reason": UNDONE, "accounts": {}}


def origin_problem() -> Problem:
    detail = "the bank was reset or restored, and a cluster does not say what it inherited; ask again"
    return Problem("unavailable", detail)


async def correct(
    bodies: list[dict[str, Any]], claim: StoredClaim, items: Sequence[Legs]
) -> list[dict[str, Any]]:
    """Correct the stored results of a key that was used before a reset or a restore."""
    origin_by_cluster = await origins()
    if {_logged_in(body) for body in bodies if body["positions"]} - {0, *origin_by_cluster}:
        raise origin_problem()
    return await ask_again(bodies, claim.incarnation, items, origin_by_cluster)


async def ask_again(
    bodies: list[dict[str, Any]],
    ran_in: int,
    items: Sequence[Legs],
    origin_by_cluster: dict[ClusterId, Origin],
) -> list[dict[str, Any]]:
    """Results of the past incarnation ``ran_in`` as of now. Those that cannot be asked are ``unknown``."""
    results = [as_of_now(body, ran_in, origin_by_cluster) for body in bodies]
    open_indexes = [index for index, body in enumerate(results) if body["reason"] == RESTORED]
    resolved = await asyncio.gather(
        *(gateway().resolve(parse_tx_id(results[index]["id"]), items[index]) for index in open_indexes)
    )
    for index, result in zip(open_indexes, resolved, strict=True):
        if result.final:
            results[index] = to_body(result)
            if bodies[index]["outcome"] == COMMITTED and result.reason == _NEVER_RAN:
                results[index]["reason"] = UNDONE
    return results


async def annotate(transactions: list[dict[str, Any]]) -> None:
    """Set ``undone`` in transactions of :mod:`.history`. They keep the outcome that was answered.

    The exception is an abort that a restore has decided anew as a commit.
    """
    past = [each for each in transactions if each["positions"] and is_past(each["incarnation"])]
    origin_by_cluster = await origins() if past else {}
    bodies = await asyncio.gather(*(_now(each, origin_by_cluster) for each in past))
    for transaction, body in zip(past, bodies, strict=True):
        if transaction["outcome"] != COMMITTED:
            if body["outcome"] == COMMITTED:
                transaction.update(body, text=f"{transaction['text']} After a restore, it has committed.")
        elif body["outcome"] == ABORTED:
            transaction["undone"] = True
            transaction["text"] = transaction["text"].replace(" is committed", " was committed", 1)
            transaction["text"] += " A reset or a restore has undone it."
        elif body["outcome"] == UNKNOWN:
            transaction["undone"] = None
            transaction["text"] += " The bank was reset or restored since, which may have undone it."


async def _now(transaction: dict[str, Any], origin_by_cluster: dict[ClusterId, Origin]) -> dict[str, Any]:
    body = as_of_now(transaction, transaction["incarnation"], origin_by_cluster)
    origin = origin_by_cluster.get(_logged_in(transaction), Origin())
    is_reopened = any(transaction["id"] in ancestor.undecided for ancestor in origin.ancestors)
    if body["outcome"] != UNKNOWN or not (is_reopened or "resolved_in" in transaction):
        return body
    legs = tuple(value for leg in transaction["legs"] for value in leg)
    tx_id = parse_tx_id(transaction["id"])
    payer = 0 if legs else await read(payer_in_batch, tx_id)
    result = await gateway().resolve(tx_id, legs, tuple(transaction["clusters"]), ASK_S, payer)
    return to_body(result) if result.final else body

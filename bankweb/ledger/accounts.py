"""REST: accounts."""

from __future__ import annotations

import asyncio
import re
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from drf_spectacular.utils import OpenApiParameter

from bankweb.ledger import schemas
from bankweb.ledger.gateway import gateway, has_moved
from bankweb.ledger.replicas import owner_of, replicas_of
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import best_node
from bankweb.rest.cursors import CURSOR, LIMIT, listed
from bankweb.rest.fields import INT64_MAX, Param, read_query
from bankweb.rest.problems import Problem, brief, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, answer
from consensus.client.reads import BOUND_MS_DEFAULT
from consensus.client.results import VERSION_UNKNOWN, ReadValues
from consensus.protocol.messages.client import Level
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId
from consensus.trace.words import in_words

FROM: Final = Param("from", "int", "First account of the range.", 1, 1)
TO: Final = Param("to", "int", "Last account of the range; by default the bank's last account.", least=1)
CONSISTENCY: Final = Param(
    "consistency",
    "str",
    "`linearizable`: sees every transaction answered before the read. `lease`: the same guarantee, but "
    "relies on the leader's clock if the topology allows leases. `bounded`: sees every transaction "
    "answered at least `max_age_ms` ago. `ryw` (read your writes): sees at least the versions in the "
    "request's Session-Position header. `eventual`: returns whatever some node has applied.",
    "linearizable",
    choices=tuple(level.name.lower() for level in Level),
)
MAX_AGE: Final = Param(
    "max_age_ms",
    "int",
    "For `bounded` only: maximum staleness in milliseconds (default 1000).",
    least=1,
    most=60_000,
)
POSITION_HEADER: Final = OpenApiParameter(
    "Session-Position",
    {
        "type": "string",
        "maxLength": 2_500,
        "pattern": r"^([0-9]{1,18}=[0-9]{1,18})(,[0-9]{1,18}=[0-9]{1,18})*$",
    },
    OpenApiParameter.HEADER,
    description="For `ryw`: copy this header from the response whose effects the read must see.",
)
_ACCOUNT_VERSION_PAIR: Final = re.compile(r"([0-9]{1,18})=([0-9]{1,18})", re.ASCII)
POSITION_BYTES_MAX: Final = 2_500


class Accounts(BankView):
    @documented(
        "List accounts",
        schemas.AccountPage,
        params=(FROM, TO, CURSOR, LIMIT),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> HttpResponse:
        """Balances that the leaders have applied. For a linearizable read, use the account's URL."""
        query = read_query(request, FROM, TO, CURSOR, LIMIT)
        last, limit = min(query["to"] or INT64_MAX, topology().accounts), query["limit"]
        after = max(query["from"] - 1, query["cursor"] or 0)
        owners = _owners(after + 1, min(last, after + limit))
        answers = await asyncio.gather(
            *(
                connections().call(best_node(owner.id), "accounts", after=after, limit=limit)
                for owner in owners
            )
        )
        # A truncated answer has no account above its `next`, so the page ends at the lowest `next`.
        complete_up_to = min((body["next"] for body in answers if body["next"] is not None), default=last)
        # Each account is a list that starts with its number.
        rows = [
            _row(owner, account)
            for owner, body in zip(owners, answers, strict=True)
            for account in body["accounts"]
            if after < account[0] <= min(complete_up_to, last)
        ]
        rows = sorted(rows, key=lambda row: row["id"])[:limit]
        more = bool(rows) and rows[-1]["id"] < last
        return answer(listed(request, rows, rows[-1]["id"] if more else None))


def _owners(first: AccountId, last: AccountId) -> list[Cluster]:
    """Clusters that may own accounts of a range, in the order of their ranges; none for an empty range."""
    if first > last:
        return []
    owners = [cluster for cluster in topology().clusters if cluster.first_account <= cluster.last_account]
    # Once any account has moved, the clusters' initial ranges no longer rule out an owner.
    if not has_moved():
        owners = [
            cluster for cluster in owners if cluster.first_account <= last and cluster.last_account >= first
        ]
    return sorted(owners, key=lambda cluster: cluster.first_account)


def _range_within(owner: Cluster, first: AccountId, last: AccountId) -> dict[str, AccountId]:
    """The part of a range in which a cluster may own accounts."""
    if has_moved():
        return {"from": first, "to": last}
    return {"from": max(first, owner.first_account), "to": min(last, owner.last_account)}


def _row(cluster: Cluster, account: list[int]) -> dict[str, Any]:
    number, balance, version, epoch = account
    return {"id": number, "cluster": cluster.id, "balance": balance, "version": version, "epoch": epoch}


class AccountSummary(BankView):
    @documented(
        "Count, smallest, largest and total balance",
        schemas.AccountSummary,
        params=(FROM, TO),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> HttpResponse:
        """Summarises a range from each leader's applied state; not a consistent cut across clusters."""
        query = read_query(request, FROM, TO)
        first, last = query["from"], min(query["to"] or INT64_MAX, topology().accounts)
        calls = [
            connections().call(best_node(owner.id), "summary", **_range_within(owner, first, last))
            for owner in _owners(first, last)
        ]
        parts = [part for part in await asyncio.gather(*calls) if part["count"]]
        summary = {
            "count": sum(part["count"] for part in parts),
            "min": min((part["min"] for part in parts), default=None),
            "max": max((part["max"] for part in parts), default=None),
            "total": sum(part["total"] for part in parts),
        }
        return answer(summary)


class AccountDetail(BankView):
    @documented(
        "Read an account",
        schemas.Account,
        params=(CONSISTENCY, MAX_AGE, POSITION_HEADER),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest, account: int) -> HttpResponse:
        """Returns the balance, the version and the slot of the read, as fresh as `consistency` guarantees.

        Followers answer `ryw`, `bounded` and `eventual` reads when they can. A 503 with the reason `in_doubt`
        means that the account is locked by a cross-cluster transfer that was not decided in time.
        """
        query = read_query(request, CONSISTENCY, MAX_AGE)
        owner_of(account)  # raises 404 if there is no such account
        level = Level[query["consistency"].upper()]
        if query["max_age_ms"] is not None and level != Level.BOUNDED:
            raise invalid("max_age_ms", "goes with consistency=bounded only")
        min_versions = _versions_of_header(request.headers.get("Session-Position", ""))
        versions = (min_versions.get(account, 0),) if level == Level.RYW else ()
        bound_ms = query["max_age_ms"] or BOUND_MS_DEFAULT
        result = await gateway().read(account, level, bound_ms if level == Level.BOUNDED else 0, versions)
        if result.outcome != "ok":
            raise _read_problem(result, account)
        version, balance = result.values[account]
        body = {
            "id": account,
            "cluster": result.cluster,
            "balance": balance,
            "value": balance,
            "version": version,
            "position": {"cluster": result.cluster, "slot": result.slot},
            "consistency": query["consistency"],
            "epoch": result.epoch,
            "latency_ms": round(result.latency_ms, 3),
        }
        return answer(body, headers={"Session-Position": f"{account}={version}"})


def _versions_of_header(header: str) -> dict[int, int]:
    """Parse a Session-Position header into a map from account to version."""
    if not header:
        return {}
    parts = header.split(",")
    matches = [_ACCOUNT_VERSION_PAIR.fullmatch(part.strip()) for part in parts]
    if len(header) > POSITION_BYTES_MAX or not all(matches):
        raise invalid("Session-Position", f"must be account=version pairs, not {brief(header)}")
    return {int(match[1]): int(match[2]) for match in matches if match}


def _read_problem(result: ReadValues, account: AccountId) -> Problem:
    reason = result.reason or "unavailable"
    if reason == "unknown_account":
        return Problem("not_found", f"there is no account {account}", "account")
    if reason == VERSION_UNKNOWN:
        # A retry cannot help: the bank was reset, or its data was restored from an older backup.
        return Problem("conflict", result.detail, "Session-Position", extra={"reason": reason})
    detail = result.detail or f"the read was refused until the deadline: {in_words(reason)}"
    return Problem("refused", detail, extra={"reason": reason})


class AccountReplicas(BankView):
    @documented("What each replica holds (PrintBalance)", schemas.AccountReplicas, errors=(404,))
    async def get(self, request: HttpRequest, account: int) -> HttpResponse:
        """The account's balance on each node of its cluster, with an explanation for any that differs.

        A node in the state `failed` still answers, with its outdated balance.
        """
        read_query(request)
        return answer(await replicas_of(account))

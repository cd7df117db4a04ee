"""The REST API for accounts: list them, summarise a range, read one, compare its replicas, audit all."""

from __future__ import annotations

import asyncio
import re
from typing import Any, Final

from django.http import HttpRequest, HttpResponse
from drf_spectacular.utils import OpenApiParameter

from bankweb.ledger import schemas
from bankweb.ledger.gateway import gateway, has_any_account_moved
from bankweb.ledger.replicas import owner_of, replicas_of
from bankweb.orchestration import cuts
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import best_node
from bankweb.rest.cursors import CURSOR, LIMIT, page_body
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

FROM: Final = Param("from", "int", "First account of the range.", default=1, least=1)
TO: Final = Param("to", "int", "Last account of the range; by default the bank's last account.", least=1)
CONSISTENCY: Final = Param(
    "consistency",
    "str",
    "`linearizable`: sees every transaction answered before the read. `lease`: the same guarantee; if "
    "the topology allows leases, it relies on the leader's clock. `bounded`: sees every transaction "
    "answered at least `max_age_ms` ago. `ryw` (read your writes): sees at least the versions in the "
    "request's Session-Position header. `eventual`: returns whatever some node has applied.",
    default="linearizable",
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
        """Lists balances from each leader's applied state. For a linearizable read, read a single account."""
        query = read_query(request, FROM, TO, CURSOR, LIMIT)
        last_account, limit = min(query["to"] or INT64_MAX, topology().accounts), query["limit"]
        after_account = max(query["from"] - 1, query["cursor"] or 0)
        owners = _possible_owners(after_account + 1, min(last_account, after_account + limit))
        nodes = [best_node(owner.id) for owner in owners]
        node_replies = await asyncio.gather(
            *(connections().call(node, "accounts", after=after_account, limit=limit) for node in nodes)
        )
        # A node that truncates its reply sets `next` and omits all accounts above that number. So the merged
        # list is complete only up to the lowest `next`.
        complete_up_to = min(
            (reply["next"] for reply in node_replies if reply["next"] is not None), default=last_account
        )
        rows = [
            _account_row(owner, number, *values)
            for owner, reply in zip(owners, node_replies, strict=True)
            for number, *values in reply["accounts"]
            if after_account < number <= min(complete_up_to, last_account)
        ]
        rows = sorted(rows, key=lambda row: row["id"])[:limit]
        has_more = bool(rows) and rows[-1]["id"] < last_account
        next_cursor = rows[-1]["id"] if has_more else None
        return answer(page_body(request, rows, next_cursor))


def _possible_owners(first: AccountId, last: AccountId) -> list[Cluster]:
    """The clusters that may own an account from ``first`` to ``last``, sorted by their initial ranges."""
    if first > last:
        return []
    # Leave out the clusters whose initial range is empty.
    owners = [cluster for cluster in topology().clusters if cluster.first_account <= cluster.last_account]
    # Once any account has moved between clusters, a cluster may own accounts outside its initial range.
    if not has_any_account_moved():
        owners = [
            cluster for cluster in owners if cluster.first_account <= last and cluster.last_account >= first
        ]
    return sorted(owners, key=lambda cluster: cluster.first_account)


def _range_within(owner: Cluster, first: AccountId, last: AccountId) -> dict[str, AccountId]:
    if has_any_account_moved():
        return {"from": first, "to": last}
    return {"from": max(first, owner.first_account), "to": min(last, owner.last_account)}


def _account_row(
    cluster: Cluster, number: AccountId, balance: int, version: int, epoch: int
) -> dict[str, Any]:
    return {"id": number, "cluster": cluster.id, "balance": balance, "version": version, "epoch": epoch}


class AccountSummary(BankView):
    @documented(
        "Count, smallest, largest and total balance",
        schemas.AccountSummary,
        params=(FROM, TO),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> HttpResponse:
        """Summarises a range from each leader's applied state.

        The clusters are read independently, so the result is not a consistent snapshot.
        """
        query = read_query(request, FROM, TO)
        first, last = query["from"], min(query["to"] or INT64_MAX, topology().accounts)
        range_by_node = {
            best_node(owner.id): _range_within(owner, first, last) for owner in _possible_owners(first, last)
        }
        calls = [connections().call(node, "summary", **bounds) for node, bounds in range_by_node.items()]
        cluster_summaries = [summary for summary in await asyncio.gather(*calls) if summary["count"]]
        body = {
            "count": sum(summary["count"] for summary in cluster_summaries),
            "min": min((summary["min"] for summary in cluster_summaries), default=None),
            "max": max((summary["max"] for summary in cluster_summaries), default=None),
            "total": sum(summary["total"] for summary in cluster_summaries),
        }
        return answer(body)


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
        min_version_by_account = _parse_position_header(request.headers.get("Session-Position", ""))
        min_versions = (min_version_by_account.get(account, 0),) if level == Level.RYW else ()
        bound_ms = query["max_age_ms"] or BOUND_MS_DEFAULT
        result = await gateway().read(account, level, bound_ms if level == Level.BOUNDED else 0, min_versions)
        if result.outcome != "ok":
            raise _problem_for_failed_read(result, account)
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


def _parse_position_header(header: str) -> dict[int, int]:
    if not header:
        return {}
    parts = header.split(",")
    matches = [_ACCOUNT_VERSION_PAIR.fullmatch(part.strip()) for part in parts]
    if len(header) > POSITION_BYTES_MAX or not all(matches):
        raise invalid("Session-Position", f"must be account=version pairs, not {brief(header)}")
    return {int(match[1]): int(match[2]) for match in matches if match}


def _problem_for_failed_read(result: ReadValues, account: AccountId) -> Problem:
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
        return answer(await replicas_of(account))


TOTALS_ONLY: Final = Param(
    "totals", "bool", "Return only the totals, without the list of accounts.", default=False
)


class Audit(BankView):
    @documented(
        "Count all money in one consistent cut",
        schemas.Audit,
        params=(TOTALS_ONLY,),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> HttpResponse:
        """Each cluster appends a marker to its log, and together the markers define the cut.

        A transaction counts in all of its clusters or in none, so the total is exact even during transfers.
        The cut does not preserve real-time order: if two transactions share no account, the cut may include
        either one without the other.

        Returns 503 while a cluster has no majority.
        """
        query = read_query(request, TOTALS_ONLY)
        cut = await cuts.take(accounts=not query["totals"])
        body = {
            "number": cut.number,
            "incarnation": cut.incarnation,
            "total": cut.total,
            "expected": topology().initial_balance * topology().accounts,
            "in_flight": cut.in_flight,
            "cut": [
                {
                    "cluster": report.cluster,
                    "slot": report.slot,
                    "accounts": report.accounts,
                    "balances": report.balances,
                    "prepared": len(report.prepared),
                }
                for report in cut.reports
            ],
        }
        if cut.accounts is not None:
            body["accounts"] = [row._asdict() for row in cut.accounts]
        return answer(body)

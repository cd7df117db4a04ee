"""The REST API for accounts: open, list and read them, summarise a range, compare replicas, audit all."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from django.http import HttpRequest, StreamingHttpResponse
from drf_spectacular.utils import OpenApiParameter
from msgspec.structs import replace

from bankweb.identity.action_log import actor_of
from bankweb.ledger import schemas
from bankweb.ledger.gateway import gateway, has_any_account_moved
from bankweb.ledger.lookup.replicas import replicas_of, require_account
from bankweb.ledger.paying import requests
from bankweb.ledger.storage.records import Record
from bankweb.ledger.transactions import send_one
from bankweb.orchestration import births, cuts
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import best_node, cluster_row
from bankweb.rest.bodies import Answer, read_body
from bankweb.rest.cursors import CURSOR, LIMIT, next_url
from bankweb.rest.fields import INT64_MAX, Param, read_query
from bankweb.rest.long_lists import LongList
from bankweb.rest.parsers import read_bytes
from bankweb.rest.problems import Problem, brief, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from consensus.client.delivery.reads import BOUND_MS_DEFAULT
from consensus.client.results import VERSION_UNKNOWN, ReadValues
from consensus.protocol.births import OPENING_MAX
from consensus.protocol.messages.client import Level
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ACCOUNTS_MAX, AccountId, NodeId
from consensus.supervisor.consistent_cut import AccountRow
from consensus.trace.words import in_words

FROM: Final = Param("from", "int", "First account of the range.", default=1, least=1)
TO: Final = Param("to", "int", "Last account of the range; by default the bank's last account.", least=1)
AT_LEAST: Final = Param(
    "at_least",
    "int",
    "Any count of at least this will do. It can be told even while the cluster that opens accounts is down.",
    default=ACCOUNTS_MAX,
    least=1,
)
IDS: Final = Param("ids", "ints", "Up to 1,000 accounts, in any clusters.", least=1, is_required=True)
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
        "pattern": r"^([0-9]{1,18}=[0-9]{1,18}( *, *[0-9]{1,18}=[0-9]{1,18})*)?$",
    },
    OpenApiParameter.HEADER,
    description="For `ryw`: copy this header from the response whose effects the read must see.",
)
_ACCOUNT_VERSION_PAIR: Final = re.compile(r"([0-9]{1,18})=([0-9]{1,18})", re.ASCII)
POSITION_BYTES_MAX: Final = 2_500
WHOLE_ATTEMPTS: Final = 12
WHOLE_PAUSE_S: Final = 0.02

type Bounds = dict[str, AccountId]


class Accounts(BankView):
    @documented(
        f"Open up to {OPENING_MAX:,} accounts",
        body=schemas.Opening,
        is_body_optional=True,
        params=(requests.KEY,),
        errors=(409, 422, 503),
        statuses=(200, 202),
    )
    async def post(self, request: HttpRequest) -> Answer[schemas.Transaction]:
        """Opens accounts with the bank's next ids and a balance of 0. `opened` has the first and last id.

        An opening is a transaction, so its key, `reference`, `retry` and statuses are as for a payment.
        """
        key = await requests.key_of(request)
        body = read_body(request, schemas.Opening) if read_bytes(request) else schemas.Opening()
        record = Record.opening(body.count, "rest", actor_of(request), is_keyed=bool(key))
        return await send_one(request, replace(record, reference=requests.reference_of(body)), key)

    @documented(
        "List accounts",
        params=(FROM, TO, CURSOR, LIMIT),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> schemas.AccountRowPage:
        """Lists balances from each leader's applied state. For a linearizable read, read a single account."""
        query = read_query(request, FROM, TO, CURSOR, LIMIT)
        first, to = max(query["from"], (query["cursor"] or 0) + 1), query["to"] or INT64_MAX
        last_account = min(to, await births.fresh_last_account(min(to, first + query["limit"])))
        last = min(last_account, first + query["limit"] - 1)

        async def read(node: NodeId, owner: Cluster, _: Bounds) -> list[schemas.AccountRow]:
            reply = await connections().call(node, "accounts", after=first - 1, limit=query["limit"])
            return [
                schemas.AccountRow(
                    id=account, cluster=owner.id, balance=balance, version=version, epoch=epoch
                )
                for account, balance, version, epoch in reply["accounts"]
                if first <= account <= last
            ]

        def is_whole(parts: list[list[schemas.AccountRow]]) -> bool:
            return sorted(row.id for part in parts for row in part) == list(range(first, last + 1))

        parts = await _from_owners(first, last, read, is_whole)
        rows = sorted((row for part in parts for row in part), key=lambda row: row.id)
        return schemas.AccountRowPage(rows, next_url(request, last if rows and last < last_account else None))


async def _from_owners[Part](
    first: AccountId,
    last: AccountId,
    read: Callable[[NodeId, Cluster, Bounds], Awaitable[Part]],
    is_whole: Callable[[list[Part]], bool],
) -> list[Part]:
    """Read the accounts ``first`` to ``last`` from their owners, and return each cluster's part.

    The reads are repeated until ``is_whole`` finds that the parts cover the range. Accounts can be missing at
    first, because a moving account has no owner for a moment, and the site hears of a move late. A cluster
    without a leader is asked only if the other clusters lack some of the accounts.

    Raises:
        Problem: a cluster cannot be reached, or a move does not end (503).
    """
    if first > last:
        return []

    async def read_all(owners: list[tuple[Cluster, Bounds]]) -> list[Part]:
        nodes = [best_node(owner.id) for owner, _ in owners]
        return await asyncio.gather(*(read(node, *owner) for node, owner in zip(nodes, owners, strict=True)))

    for attempt in range(WHOLE_ATTEMPTS):
        may_have_moved = attempt > 0 or has_any_account_moved() or last > topology().accounts
        owners = _possible_owners(first, last, may_have_moved=may_have_moved)
        spared = [owner for owner in owners if not cluster_row(owner[0]).leader]
        parts = await read_all([owner for owner in owners if owner not in spared])
        if may_have_moved and not is_whole(parts):
            parts += await read_all(spared)
        if is_whole(parts):
            return parts
        await asyncio.sleep(WHOLE_PAUSE_S * attempt)
    raise Problem("unavailable", f"some of the accounts {first} to {last} are on their way between clusters")


def _possible_owners(
    first: AccountId, last: AccountId, *, may_have_moved: bool
) -> list[tuple[Cluster, Bounds]]:
    """The clusters that may own some of the accounts ``first`` to ``last``, each with the range to ask for.

    After a move, any cluster may own any account, even a cluster that was added without accounts.
    """
    if may_have_moved:
        return [(cluster, {"from": first, "to": last}) for cluster in topology().clusters]
    ranges = [
        (cluster, {"from": max(first, cluster.first_account), "to": min(last, cluster.last_account)})
        for cluster in topology().clusters
    ]
    return [(cluster, bounds) for cluster, bounds in ranges if bounds["from"] <= bounds["to"]]


class AccountCount(BankView):
    @documented("The number of accounts", params=(AT_LEAST,), errors=(503,))
    async def get(self, request: HttpRequest) -> schemas.AccountCount:
        """Returns the number of accounts. Their ids run from 1 to `count`.

        The count includes the new accounts of every request to open accounts that has been answered.
        """
        return schemas.AccountCount(await gateway().count_accounts(read_query(request, AT_LEAST)["at_least"]))


class AccountSummary(BankView):
    @documented(
        "Count, smallest, largest and total balance",
        params=(FROM, TO),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> schemas.AccountSummary:
        """Summarises a range from each leader's applied state.

        The clusters are read independently, so the result is not a consistent snapshot; `/api/audit/` is.
        """
        query = read_query(request, FROM, TO)
        first, to = query["from"], query["to"] or INT64_MAX
        last = min(to, await births.fresh_last_account(to))
        parts = await _from_owners(
            first,
            last,
            lambda node, _, bounds: connections().call(node, "summary", **bounds),
            lambda parts: sum(part["count"] for part in parts) == last - first + 1,
        )
        cluster_summaries = [summary for summary in parts if summary["count"]]
        return schemas.AccountSummary(
            count=sum(summary["count"] for summary in cluster_summaries),
            min=min((summary["min"] for summary in cluster_summaries), default=None),
            max=max((summary["max"] for summary in cluster_summaries), default=None),
            total=sum(summary["total"] for summary in cluster_summaries),
        )


class Balances(BankView):
    @documented(
        "Read the balances of many accounts",
        params=(IDS, CONSISTENCY, POSITION_HEADER),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest) -> schemas.Balances:
        """Reads several balances, each as fresh as `consistency` guarantees for a read of one account.

        The clusters are read independently, so the result is not a consistent snapshot; `/api/audit/` is.
        """
        query = read_query(request, IDS, CONSISTENCY)
        level, min_versions = Level[query["consistency"].upper()], _session_position(request)
        await require_account(max(query["ids"]))
        balances = await gateway().balances(query["ids"], level)
        if level == Level.RYW:
            for account in balances.keys() & min_versions:
                result = await _read(account, level, 0, (min_versions[account],))
                _, balances[account] = result.values[account]
        return schemas.Balances([balances[account] for account in query["ids"]])


class AccountDetail(BankView):
    @documented(
        "Read an account",
        params=(CONSISTENCY, MAX_AGE, POSITION_HEADER),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest, account: int) -> Answer[schemas.Account]:
        """Returns the balance, the version and the slot of the read, as fresh as `consistency` guarantees.

        Followers answer `ryw`, `bounded` and `eventual` reads when they can. A 503 with the reason `in_doubt`
        means that the account is locked by a cross-cluster transfer that was not decided in time.
        """
        query = read_query(request, CONSISTENCY, MAX_AGE)
        await require_account(account)
        level = Level[query["consistency"].upper()]
        if query["max_age_ms"] is not None and level != Level.BOUNDED:
            raise invalid("max_age_ms", "goes with consistency=bounded only")
        min_version_by_account = _session_position(request)
        min_versions = (min_version_by_account.get(account, 0),) if level == Level.RYW else ()
        bound_ms = query["max_age_ms"] or BOUND_MS_DEFAULT
        result = await _read(account, level, bound_ms if level == Level.BOUNDED else 0, min_versions)
        version, balance = result.values[account]
        body = schemas.Account(
            id=account,
            cluster=result.cluster,
            balance=balance,
            value=balance,
            version=version,
            position=schemas.AccountPosition(cluster=result.cluster, slot=result.slot),
            consistency=query["consistency"],
            epoch=result.epoch,
            latency_ms=round(result.latency_ms, 3),
        )
        return Answer(body, headers={"Session-Position": f"{account}={version}"})


async def _read(account: AccountId, level: Level, bound_ms: int, versions: tuple[int, ...]) -> ReadValues:
    result = await gateway().read(account, level, bound_ms, versions)
    if result.outcome == "ok":
        return result
    reason = result.reason or "unavailable"
    if reason == "unknown_account":
        raise Problem("not_found", f"there is no account {account}", "account")
    if reason == VERSION_UNKNOWN:
        # A retry cannot help: the bank was reset, or its data was restored from an older backup.
        raise Problem("conflict", result.detail, "Session-Position", extra={"reason": reason})
    detail = result.detail or f"the read was refused until the deadline: {in_words(reason)}"
    raise Problem("refused", detail, extra={"reason": reason})


def _session_position(request: HttpRequest) -> dict[int, int]:
    header = request.META.get("HTTP_SESSION_POSITION", "")
    if not header:
        return {}
    parts = header.split(",")
    matches = [_ACCOUNT_VERSION_PAIR.fullmatch(part.strip()) for part in parts]
    if len(header) > POSITION_BYTES_MAX or not all(matches):
        raise invalid("Session-Position", f"must be account=version pairs, not {brief(header)}")
    return {int(match[1]): int(match[2]) for match in matches if match}


class AccountReplicas(BankView):
    @documented("What each replica holds (PrintBalance)", errors=(404,))
    async def get(self, request: HttpRequest, account: int) -> schemas.AccountReplicas:
        """The account's balance on each node of its cluster, with an explanation for any that differs.

        A node in the state `failed` still answers, with its outdated balance.
        """
        return await replicas_of(account)


TOTALS_ONLY: Final = Param(
    "totals", "bool", "Return only the totals, without the list of accounts.", default=False
)


class Audit(BankView):
    @documented(
        "Count all money in one consistent cut",
        {200: schemas.Audit},
        params=(TOTALS_ONLY,),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> schemas.Audit | StreamingHttpResponse:
        """Counts all money in a consistent snapshot of the clusters, called a cut.

        Each cluster appends a marker to its log, and together the markers define the cut.

        A transaction counts in all of its clusters or in none, so the total is exact even during transfers.
        The cut does not preserve real-time order: if two transactions share no account, the cut may include
        either one without the other.

        Returns 503 while a cluster has no majority.
        """
        query = read_query(request, TOTALS_ONLY)
        accounts = LongList()

        async def receive(pages: AsyncIterator[list[AccountRow]]) -> None:
            await accounts.fill([schemas.CutAccount(*row) for row in page] async for page in pages)

        cut = await cuts.take(None if query["totals"] else receive)
        body = schemas.Audit(
            number=cut.number,
            incarnation=cut.incarnation,
            total=cut.total,
            expected=topology().initial_balance * topology().accounts,
            in_flight=cut.in_flight,
            cut=[
                schemas.ClusterCut(
                    cluster=report.cluster,
                    slot=report.slot,
                    accounts=report.accounts,
                    balances=report.balances,
                    prepared=len(report.prepared),
                )
                for report in cut.reports
            ],
        )
        if query["totals"]:
            return body
        body.accounts = []
        return accounts.answer(body)

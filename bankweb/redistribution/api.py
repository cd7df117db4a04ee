"""REST views of redistributions, the map, the shard map, the traffic and the automatic trigger."""

from django.http import HttpRequest, HttpResponse
from drf_spectacular.types import OpenApiTypes

from bankweb.identity.action_log import actor_of
from bankweb.identity.roles import is_admin
from bankweb.redistribution import records, schemas
from bankweb.redistribution.clusters import steering
from bankweb.redistribution.map import map_now, pictures
from bankweb.redistribution.models import Trigger
from bankweb.redistribution.moving import costs, documents
from bankweb.redistribution.moving.documents import CELLS_MAX
from bankweb.redistribution.moving.reasons import explain_move
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.moving.trigger import trigger
from bankweb.redistribution.planning import exchange
from bankweb.redistribution.records import PLANNED, PLANNING
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.bodies import members, read_body
from bankweb.rest.cursors import CURSOR, LIMIT, newest_rows, next_url
from bankweb.rest.fields import Param, read_query
from bankweb.rest.parsers import read_bytes
from bankweb.rest.problems import invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView

CELLS = Param(
    "cells", "int", "The maximum number of cells in the shard map.", default=9_000, least=1, most=CELLS_MAX
)
AFTER = Param("after", "int", "The number of the first batch.", default=0, least=0, most=2**31 - 1)
NAME = Param("name", "str", "Name of the file.", "partition")
PARTNERS = Param("limit", "int", "How many.", default=30, least=1, most=100_000)
OF_PLAN = Param("redistribution", "str", "Count in its plan's transactions, if it has them.", default="")
LAST_TRAFFIC = Param(
    "last_traffic", "bool", "Draw the `last_traffic` of `/api/map/now/`, if there is any.", default=False
)
SHARED = Param("shared", "bool", "Accept the answer that another caller got a moment ago.", default=False)
VERTEX_WEIGHTS = Param("vertex_weights", "bool", "Weigh each account by its accesses.", default=True)


class Redistributions(BankView):
    @documented("List redistributions", params=(CURSOR, LIMIT))
    async def get(self, request: HttpRequest) -> schemas.RedistributionPage:
        """Lists the redistributions, newest first."""
        rows, next_page = await newest_rows(request, records.newest)
        return schemas.RedistributionPage([documents.summary(row) for row in rows], next_page)

    @documented(
        "Plan a redistribution",
        body=schemas.PlanOptions,
        errors=(409, 503),
    )
    async def post(self, request: HttpRequest) -> schemas.RedistributionDetail:
        """Computes a plan from the traffic that the nodes have recorded.

        If `dry_run` is false, the plan is carried out immediately.

        If too few transactions have been recorded and traffic is still arriving, the request waits up to
        `wait_s` seconds for more. Sparse or changing traffic is split into periods for planning. With 100
        transactions or fewer, the plan is refused unless there are at least two for each account that they
        use.

        With `{"dry_run": false, "traffic": "auto", "background": true}` the request does what the button
        *Redistribute* does, except that the button asks before it applies a plan that would slow the bank.
        """
        body = read_body(request, schemas.PlanOptions)
        options = {name: value for name, value in members(body).items() if value is not None}
        del options["dry_run"]
        plan = redistributions().begin if options.pop("background", False) else redistributions().plan
        return documents.detail(await plan(options, actor_of(request), apply=not body.dry_run))


class MoveAccounts(BankView):
    @documented("Move accounts", body=schemas.AccountsToMove, errors=(409, 503))
    async def post(self, request: HttpRequest) -> schemas.RedistributionDetail:
        """Moves the given accounts. `predicted` says how the recent traffic would have fared after the move.

        The accounts are not pinned to their new cluster: a later plan may move them again.
        """
        body = read_body(request, schemas.AccountsToMove)
        return documents.detail(
            await steering.move(
                body.accounts, body.to, actor_of(request), ranges=body.ranges, dry_run=body.dry_run
            )
        )


class UploadedPartition(BankView):
    @documented(
        "Make a plan of your own partition",
        body={"text/plain": OpenApiTypes.BINARY, "application/gzip": OpenApiTypes.BINARY},
        params=(NAME,),
        errors=(409, 503),
    )
    async def post(self, request: HttpRequest) -> schemas.RedistributionDetail:
        """Makes a plan from the output of another partitioner, such as hMETIS or KaHyPar.

        The body has one line for each account, with the number of its cluster, counted from 0.

        `predicted` rates your partition, and `ours` rates that of the bank's partitioner. Both are measured
        on the newest transactions, which `/api/map/traffic/` leaves out of its file.
        """
        name = read_query(request, NAME)["name"]
        row = await redistributions().upload(read_bytes(request), name, actor_of(request))
        return documents.detail(row)


class RedistributionDetail(BankView):
    @documented("A redistribution", errors=(404,))
    async def get(self, request: HttpRequest, redistribution: str) -> schemas.RedistributionDetail:
        """Returns a redistribution's initial, predicted and observed metrics, its progress and its moves."""
        record = await records.find(redistribution)
        if record.status in (PLANNING, PLANNED):
            await gatherer().gather()  # fetch the latest traffic from the nodes
        return documents.detail(record)


class RedistributionCommand(BankView):
    @documented("Control a redistribution", errors=(404, 409, 503))
    async def post(self, request: HttpRequest, redistribution: str, command: str) -> schemas.Redistribution:
        """Applies, pauses, resumes, aborts or rolls back a redistribution.

        `apply` starts to move the accounts of the plan. `rollback` starts a new redistribution that moves
        them back. Rolling back a drain also rejoins its cluster, and needs an admin.
        """
        record = await records.find(redistribution)
        if command == "rollback":
            record = await redistributions().rollback(record, actor_of(request), is_admin=is_admin(request))
        else:
            await redistributions().run_command(record, command, actor_of(request))
        return documents.summary(record)


class RedistributionMoves(BankView):
    @documented("Moves and their reasons", params=(CURSOR, LIMIT), errors=(404,))
    async def get(self, request: HttpRequest, redistribution: str) -> schemas.MovePage:
        """The plan's moves of accounts, in the order in which they are made."""
        query = read_query(request, CURSOR, LIMIT)
        moves = documents.moves(await records.find(redistribution))
        page_start = query["cursor"] or 0
        page_end = page_start + query["limit"]
        next_cursor = page_end if page_end < len(moves) else None
        return schemas.MovePage(moves[page_start:page_end], next_url(request, next_cursor))


class RedistributionMove(BankView):
    @documented("Why an account moves", errors=(404,))
    async def get(self, request: HttpRequest, redistribution: str, account: int) -> schemas.MoveReason:
        """The account's load, and its trading partners in the old and the new cluster.

        The response also says how many cross-cluster transactions the move saves, and what its result was.
        """
        return await explain_move(await records.find(redistribution), account)


class RedistributionLevels(BankView):
    @documented("The partitioner's search", errors=(404,))
    async def get(self, request: HttpRequest, redistribution: str) -> schemas.PartitionerLevels:
        """The steps by which the graph partitioner found the plan.

        `snapshot` is the busiest part of the traffic graph, for drawing. `course` shows how the quality of
        the partition changed during the search.
        """
        record = await records.find(redistribution)
        plan = records.unpacked(record.plan)
        events = records.unpacked(record.events) or []
        return schemas.PartitionerLevels(
            method=plan["method"] if plan else None,
            events=events,
            snapshot=plan.get("snapshot") if plan else None,
            course=plan.get("course", []) if plan else [],
        )


class RedistributionPicture(BankView):
    @documented("The picture of a redistribution", errors=(404,))
    async def get(self, request: HttpRequest, redistribution: str) -> schemas.StoredPicture:
        """The accounts before the first move, their groups, and where the plan takes them."""
        return await pictures.of(await records.find(redistribution))


class RedistributionBatches(BankView):
    @documented("The batches of a redistribution", params=(AFTER,), errors=(404,))
    async def get(self, request: HttpRequest, redistribution: str) -> schemas.MoveBatches:
        """The batches in which the accounts have moved, with their times and their dots on the map."""
        after = read_query(request, AFTER)["after"]
        return await pictures.batches(await records.find(redistribution), after)


class RedistributionTimeline(BankView):
    @documented("The time line of a redistribution", errors=(404,))
    async def get(self, request: HttpRequest, redistribution: str) -> schemas.Timeline:
        """The latency of transfers, the faults and the elections while the accounts were moving."""
        return await costs.timeline(await records.find(redistribution))


class Map(BankView):
    @documented("The picture of the bank", params=(LAST_TRAFFIC,))
    async def get(self, request: HttpRequest) -> schemas.Picture:
        """The accounts, their owners, and the groups found in the recent traffic."""
        return await pictures.live(**read_query(request, LAST_TRAFFIC))


class MapNow(BankView):
    @documented("The traffic of the last seconds", params=(SHARED,))
    async def get(self, request: HttpRequest) -> schemas.TrafficNow:
        """The map's figures for the present traffic. The request is cheap enough to poll."""
        return await map_now.answers().get(**read_query(request, SHARED))


class MapAccount(BankView):
    @documented("An account's partners", params=(PARTNERS, OF_PLAN), errors=(404,))
    async def get(self, request: HttpRequest, account: int) -> schemas.AccountPartners:
        """The accounts with which this account has had the most transactions in the last ten minutes."""
        return await pictures.account(account, **read_query(request, PARTNERS, OF_PLAN))


class TrafficFile(BankView):
    @documented(
        "The traffic as an hMETIS file",
        {(200, "text/plain"): OpenApiTypes.STR},
        params=(VERTEX_WEIGHTS,),
        errors=(409,),
    )
    async def get(self, request: HttpRequest) -> HttpResponse:
        """The recent traffic as an hMETIS file for another partitioner. Vertex n is account n.

        The newest fifth of the transactions is left out, so that an uploaded partition can be tested on them.

        If a replayed file of transfers has named the accounts, comments before the header list the names, as
        `% ACCOUNT "NAME"`.
        """
        headers = {"Content-Disposition": 'attachment; filename="traffic.hgr"'}
        text = await exchange.traffic_file(**read_query(request, VERTEX_WEIGHTS))
        return HttpResponse(text, "text/plain; charset=ascii", headers=headers)


class ShardMap(BankView):
    @documented("The shard map", params=(CELLS,))
    async def get(self, request: HttpRequest) -> schemas.ShardMap:
        """The owner and the recent accesses of each account, and the accounts that are moving."""
        query = read_query(request, CELLS)
        await gatherer().gather()
        return await documents.shard_map(query["cells"])


class AccessStats(BankView):
    @documented("Traffic of the last minutes")
    async def get(self, request: HttpRequest) -> schemas.AccessStats:
        """Statistics of the transactions and reads that the nodes have recorded.

        Older transactions and reads have less weight.
        """
        await gatherer().gather()
        return await gatherer().stats(with_history=True)


class Automatic(BankView):
    @documented("The automatic trigger")
    async def get(self, request: HttpRequest) -> schemas.Trigger:
        """The settings of the trigger that starts redistributions, and its decision on the latest traffic."""
        return trigger_document(await records.trigger())

    @documented(
        "Set the automatic trigger",
        body=schemas.TriggerSettings,
    )
    async def post(self, request: HttpRequest) -> schemas.Trigger:
        """Changes the settings of the trigger that starts redistributions. Omitted ones do not change."""
        changes = members(read_body(request, schemas.TriggerSettings))
        settings = await records.trigger()
        for name, value in changes.items():
            setattr(settings, name, value)
        if settings.low_pct > settings.high_pct:
            raise invalid("low_pct", "must not be above high_pct")
        await trigger().change_settings(settings, actor_of(request), changes)
        return trigger_document(settings)


def trigger_document(settings: Trigger) -> schemas.Trigger:
    return schemas.Trigger(
        on=settings.on,
        high_pct=settings.high_pct,
        low_pct=settings.low_pct,
        load_high_pct=settings.load_high_pct,
        window_s=settings.window_s,
        cooldown_s=settings.cooldown_s,
        armed=trigger().armed,
        said=trigger().decision,
    )

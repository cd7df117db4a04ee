"""REST: nodes and clusters."""

from __future__ import annotations

from typing import Any, Final

from django.http import HttpRequest, HttpResponse

from bankweb.identity.action_log import actor_of
from bankweb.orchestration import actions, processes, schemas
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import cluster_rows, node_row, node_rows
from bankweb.rest.cursors import CURSOR, LIMIT, listed
from bankweb.rest.fields import Param, no_body, read_query
from bankweb.rest.parsers import read_bytes
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, answer
from consensus.protocol.faults import BY_NAME as FAULTS_BY_NAME

SLOT: Final = Param(
    "slot",
    "int",
    "Return the state hash at this slot. Nodes keep one every 1,000 slots, less often in a large bank.",
)
NONZERO: Final = Param("nonzero", "bool", "Leave out accounts with a balance of 0.", default=False)
LOG_LIMIT: Final = LIMIT._replace(most=500)
AFTER: Final = Param("after", "int", "Begin after this slot.", 0)
EXPORT_PAGE_SIZE: Final = 1_000


def _require_node(node: int) -> None:
    if node not in topology().nodes:
        raise Problem("not_found", f"there is no node {node}")


class Clusters(BankView):
    @documented("List clusters with their nodes", schemas.ClusterPage)
    async def get(self, request: HttpRequest) -> HttpResponse:
        """The account ranges are the initial ones. `leader` is the known leader with the highest ballot."""
        read_query(request)
        await processes.refresh()
        return answer(listed(request, cluster_rows()))


class Nodes(BankView):
    @documented("List nodes", schemas.NodePage)
    async def get(self, request: HttpRequest) -> HttpResponse:
        """The state from the last reports, which are up to a second old while nodes are connected."""
        read_query(request)
        await processes.refresh()
        return answer(listed(request, node_rows()))


class NodeDetail(BankView):
    @documented("One node", schemas.NodeDetail, params=(SLOT,), errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """Role, ballot, slots, lag, queue and counters; with `slot`, the state hash at that slot.

        Replicas that hold the same state at a slot have the same hash.
        """
        query = read_query(request, SLOT)
        _require_node(node)
        await processes.refresh()
        if connections().nodes[node].connection is not None and node_row(node)["state"] != "paused":
            connections().nodes[node].status = await connections().call(node, "status")
        row = node_row(node)
        status = connections().nodes[node].status
        state_hash = status.get("hash") or {}
        if query["slot"] is not None:
            state_hash = await connections().call(node, "hash", slot=query["slot"])
        return answer(
            {
                **row,
                "slots": {name: row[name] for name in ("watermark", "applied", "proposed", "checkpoint")},
                "counters": status.get("counters") or {},
                "note": status.get("note") or "",
                "hash_slot": state_hash.get("slot"),
                "state_hash": state_hash.get("hash") or None,
            }
        )


class NodeDatabase(BankView):
    @documented(
        "Accounts of a node that changed (PrintDB)",
        schemas.NodeDatabase,
        params=(NONZERO, CURSOR, LIMIT),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """The accounts that have changed (version above 0) on this node, sorted by account number."""
        query = read_query(request, NONZERO, CURSOR, LIMIT)
        _require_node(node)
        after, limit = query["cursor"] or 0, query["limit"]
        body = await connections().call(node, "accounts", after=after, limit=limit, changed=True)
        rows = [stored(row) for row in body["accounts"]]
        if query["nonzero"]:
            rows = [row for row in rows if row["balance"]]
        return answer({"node": node, "applied": body["applied"], **listed(request, rows, body["next"])})


class NodeLog(BankView):
    @documented(
        "Log of a node (PrintLog)",
        schemas.LogPage,
        params=(AFTER, CURSOR, LOG_LIMIT),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """The slots that the node still has, in order, with their contents."""
        query = read_query(request, AFTER, CURSOR, LOG_LIMIT)
        _require_node(node)
        after = query["after"] if query["cursor"] is None else query["cursor"]
        body = await connections().call(node, "log", after=after, limit=query["limit"])
        return answer(listed(request, body["entries"], body["next"]))


class NodeLocks(BankView):
    @documented("Locks of a node", schemas.NodeLocks, errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """The accounts locked by prepared transactions on this node, and the transactions waiting for locks.

        Only the leader has waiting transactions; the list is empty on other nodes.
        """
        read_query(request)
        _require_node(node)
        return answer({"node": node, **await connections().call(node, "locks")})


class NodeWal(BankView):
    @documented("Write-ahead log of a node (undo records)", schemas.NodeWal, errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """For each account that a prepared transaction locks, the change that an abort undoes.

        It also lists the decisions that this cluster made as coordinator and that some participant has not
        acknowledged yet.
        """
        read_query(request)
        _require_node(node)
        return answer({"node": node, **await connections().call(node, "wal")})


class NodeExport(BankView):
    @documented("Export a node's accounts", schemas.NodeExport, errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """All accounts of the node as one document."""
        read_query(request)
        _require_node(node)
        rows: list[dict[str, Any]] = []
        applied: int | None = None
        after: int | None = 0
        while after is not None:
            body = await connections().call(node, "accounts", after=after, limit=EXPORT_PAGE_SIZE)
            rows += [stored(row) for row in body["accounts"]]
            applied = body["applied"] if applied is None else applied
            after = body["next"]
        row = node_row(node)
        metadata = {
            "node": node,
            "cluster": row["cluster"],
            "incarnation": row["incarnation"],
            "applied": applied,
        }
        headers = {"Content-Disposition": f'attachment; filename="node-{node}.json"'}
        return answer({**metadata, "accounts": rows}, headers=headers)


def stored(row: list[int]) -> dict[str, int]:
    """Convert an account row from a node's answer to a dict."""
    number, balance, version, epoch = row
    return {"id": number, "balance": balance, "version": version, "epoch": epoch}


class _NodeAction(BankView):
    """Base of the views that each carry out one action on a node."""

    action = ""

    async def _act(self, request: HttpRequest, node: int) -> HttpResponse:
        read_query(request)
        no_body(request, read_bytes(request))
        scenario = actions.scenario_of(request)
        result = await actions.act_on_node(actor_of(request), node, self.action, scenario)
        return answer({"result": result})


def _node_action(action: str, summary: str, description: str) -> Any:
    """Create the view class for one action. ``summary`` and ``description`` go into the OpenAPI document."""

    async def post(self: _NodeAction, request: HttpRequest, node: int) -> HttpResponse:
        return await self._act(request, node)

    post.__doc__ = description
    documented_post = documented(summary, schemas.Done, errors=(404, 409, 413, 503))(post)
    return type(f"Node{action.title()}", (_NodeAction,), {"action": action, "post": documented_post})


NODE_ACTIONS: Final = {
    "fail": _node_action("fail", "Fail a node (F)", FAULTS_BY_NAME["fail"].about),
    "recover": _node_action("recover", "Recover a failed node (R)", "The node communicates again."),
    "kill": _node_action("kill", "Kill a node's process", FAULTS_BY_NAME["kill"].about),
    "restart": _node_action(
        "restart", "Start a node's process", "If the process is still running, it is stopped first."
    ),
    "pause": _node_action("pause", "Stop a node's process for a while", FAULTS_BY_NAME["pause"].about),
    "resume": _node_action("resume", "Resume a paused process", "Sends SIGCONT to the process."),
}

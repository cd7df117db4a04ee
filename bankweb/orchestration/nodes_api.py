"""REST views that list clusters and nodes, show a node's data, and fail, kill or restart a node."""

from __future__ import annotations

from typing import Any, Final

from django.http import HttpRequest, HttpResponse

from bankweb.identity.action_log import actor_of
from bankweb.orchestration import actions, processes, schemas
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import CALL_DEADLINE_S, connections
from bankweb.orchestration.nodes import cluster_rows, node_row, node_rows
from bankweb.rest.cursors import CURSOR, LIMIT, page_body
from bankweb.rest.fields import Param, read_query
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, answer
from consensus.protocol import faults

SLOT: Final = Param(
    "slot",
    "int",
    "Return the state hash at this slot. Nodes store a hash every 1,000 slots, less often in a large bank.",
)
NONZERO: Final = Param("nonzero", "bool", "Leave out accounts with a balance of 0.", default=False)
LOG_LIMIT: Final = LIMIT._replace(most=500)
AFTER: Final = Param("after", "int", "Begin after this slot.", default=0)
EXPORT_PAGE_SIZE: Final = 1_000


def _require_node(node: int) -> None:
    if node not in topology().nodes:
        raise Problem("not_found", f"there is no node {node}")


class Clusters(BankView):
    @documented("List clusters with their nodes", schemas.ClusterPage)
    async def get(self, request: HttpRequest) -> HttpResponse:
        """Each cluster is listed with the range of accounts that it owned initially.

        If several nodes claim to lead a cluster, `leader` is the node with the highest ballot.
        """
        await processes.refresh()
        return answer(page_body(request, cluster_rows()))


class Nodes(BankView):
    @documented("List nodes", schemas.NodePage)
    async def get(self, request: HttpRequest) -> HttpResponse:
        """The state that each node last reported. For a connected node, it is at most a second old."""
        await processes.refresh()
        return answer(page_body(request, node_rows()))


class NodeDetail(BankView):
    @documented("One node", schemas.NodeDetail, params=(SLOT,), errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """The node's role, ballot, slots, lag, queue and counters.

        If `slot` is given, the response has the state hash at that slot. Replicas that hold the same state at
        a slot have the same hash.
        """
        query = read_query(request, SLOT)
        _require_node(node)
        await processes.refresh()
        if processes.state(node) not in ("paused", "killed"):
            # A node that is slow or dies meanwhile is no error: `state` and `age_s` describe it.
            fresh_status = await connections().ask(node, "status", deadline_s=CALL_DEADLINE_S)
            if fresh_status is not None:
                connections().nodes[node].status = fresh_status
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
        "Changed accounts of a node (PrintDB)",
        schemas.NodeDatabase,
        params=(NONZERO, CURSOR, LIMIT),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """The accounts that have changed (version above 0) on this node, sorted by account number."""
        query = read_query(request, NONZERO, CURSOR, LIMIT)
        _require_node(node)
        after, limit = query["cursor"] or 0, query["limit"]
        reply = await connections().call(node, "accounts", after=after, limit=limit, changed=True)
        rows = [account_document(row) for row in reply["accounts"]]
        if query["nonzero"]:
            rows = [row for row in rows if row["balance"]]
        return answer({"node": node, "applied": reply["applied"], **page_body(request, rows, reply["next"])})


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
        reply = await connections().call(node, "log", after=after, limit=query["limit"])
        return answer(page_body(request, reply["entries"], reply["next"]))


class NodeLocks(BankView):
    @documented("Locks of a node", schemas.NodeLocks, errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """The accounts locked by prepared transactions on this node, and the transactions waiting for locks.

        Only the leader has waiting transactions; the list is empty on other nodes.
        """
        _require_node(node)
        return answer({"node": node, **await connections().call(node, "locks")})


class NodeWal(BankView):
    @documented("Write-ahead log of a node (undo records)", schemas.NodeWal, errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """The balance changes of prepared transactions, one per locked account. An abort would undo them.

        The response also lists the unfinished decisions. This cluster made them as coordinator, and some
        participant has not acknowledged them yet.
        """
        _require_node(node)
        return answer({"node": node, **await connections().call(node, "wal")})


class NodeExport(BankView):
    @documented("Export a node's accounts", schemas.NodeExport, errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> HttpResponse:
        """All accounts of the node as one document."""
        _require_node(node)
        accounts: list[dict[str, Any]] = []
        first_applied_slot: int | None = None
        after: int | None = 0
        while after is not None:
            reply = await connections().call(node, "accounts", after=after, limit=EXPORT_PAGE_SIZE)
            accounts += [account_document(row) for row in reply["accounts"]]
            if first_applied_slot is None:
                first_applied_slot = reply["applied"]
            after = reply["next"]
        node_info = node_row(node)
        metadata = {
            "node": node,
            "cluster": node_info["cluster"],
            "incarnation": node_info["incarnation"],
            "applied": first_applied_slot,
        }
        headers = {"Content-Disposition": f'attachment; filename="node-{node}.json"'}
        return answer({**metadata, "accounts": accounts}, headers=headers)


def account_document(row: list[int]) -> dict[str, int]:
    number, balance, version, epoch = row
    return {"id": number, "balance": balance, "version": version, "epoch": epoch}


def _node_action(action: faults.NodeAction) -> Any:

    async def post(self: BankView, request: HttpRequest, node: int) -> HttpResponse:
        result = await actions.act_on_node(actor_of(request), node, action.name, actions.scenario_of(request))
        return answer({"result": result})

    post.__doc__ = action.words.about or action.fault.about
    documented_post = documented(action.words.summary, schemas.Done, errors=(404, 409, 413, 503))(post)
    return type(f"Node{action.name.title()}", (BankView,), {"post": documented_post})


NODE_ACTIONS: Final = {name: _node_action(action) for name, action in faults.NODE_ACTIONS.items()}

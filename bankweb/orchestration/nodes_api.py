"""REST views that list nodes, show a node's data, and fail, kill or restart a node."""

from collections.abc import AsyncIterator
from typing import Any, Final

from django.http import HttpRequest, StreamingHttpResponse
from msgspec import convert
from msgspec.structs import asdict

from bankweb.identity.action_log import actor_of
from bankweb.orchestration import actions, processes, schemas
from bankweb.orchestration.bank import no_node, topology
from bankweb.orchestration.node_connections import CALL_DEADLINE_S, connections
from bankweb.orchestration.nodes import node_row, node_rows
from bankweb.rest.cursors import CURSOR, LIMIT, next_url
from bankweb.rest.fields import Param, read_query
from bankweb.rest.long_lists import LongList
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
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


class Nodes(BankView):
    @documented("List nodes")
    async def get(self, request: HttpRequest) -> schemas.NodePage:
        """The state that each node last reported. For a connected node, it is at most a second old."""
        await processes.refresh()
        return schemas.NodePage(results=node_rows(), next=None)


class NodeDetail(BankView):
    @documented("One node", params=(SLOT,), errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> schemas.NodeDetail:
        """The node's role, ballot, slots, lag, queue and counters.

        If `slot` is given, the response has the state hash at that slot. Replicas that hold the same state at
        a slot have the same hash.
        """
        query = read_query(request, SLOT)
        if node not in topology().nodes:
            raise Problem("not_found", no_node(node))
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
        return schemas.NodeDetail(
            **asdict(row),
            slots={name: getattr(row, name) for name in ("watermark", "applied", "proposed", "checkpoint")},
            counters=status.get("counters") or {},
            note=status.get("note") or "",
            hash_slot=state_hash.get("slot"),
            state_hash=state_hash.get("hash") or None,
        )


class NodeDatabase(BankView):
    @documented(
        "Changed accounts of a node (PrintDB)",
        params=(NONZERO, CURSOR, LIMIT),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest, node: int) -> schemas.NodeDatabase:
        """The accounts that have changed (version above 0) on this node, sorted by account number."""
        query = read_query(request, NONZERO, CURSOR, LIMIT)
        after, limit = query["cursor"] or 0, query["limit"]
        reply = await connections().call(node, "accounts", after=after, limit=limit, changed=True)
        rows = [
            row for row in map(account_document, reply["accounts"]) if row.balance or not query["nonzero"]
        ]
        return schemas.NodeDatabase(
            node=node, applied=reply["applied"], results=rows, next=next_url(request, reply["next"])
        )


class NodeLog(BankView):
    @documented(
        "Log of a node (PrintLog)",
        params=(AFTER, CURSOR, LOG_LIMIT),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest, node: int) -> schemas.LogEntryPage:
        """The slots that the node still has, in order, with their contents."""
        query = read_query(request, AFTER, CURSOR, LOG_LIMIT)
        after = query["after"] if query["cursor"] is None else query["cursor"]
        reply = await connections().call(node, "log", after=after, limit=query["limit"])
        entries = convert(reply["entries"], list[schemas.LogEntry])
        return schemas.LogEntryPage(results=entries, next=next_url(request, reply["next"]))


class NodeLocks(BankView):
    @documented("Locks of a node", errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> schemas.NodeLocks:
        """The accounts locked by prepared transactions on this node, and the transactions waiting for locks.

        Only the leader has waiting transactions; the list is empty on other nodes.
        """
        reply = await connections().call(node, "locks")
        return schemas.NodeLocks(
            node=node,
            locks=convert(reply["locks"], list[schemas.Lock]),
            waiting=convert(reply["waiting"], list[schemas.LockWaiter]),
        )


class NodeWal(BankView):
    @documented("Write-ahead log of a node (undo records)", errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> schemas.NodeWal:
        """The balance changes of prepared transactions, one per locked account. An abort would undo them.

        The response also lists the unfinished decisions. This cluster made them as coordinator, and some
        participant has not acknowledged them yet.
        """
        reply = await connections().call(node, "wal")
        return schemas.NodeWal(
            node=node,
            records=convert(reply["records"], list[schemas.UndoRecord]),
            unfinished=convert(reply["unfinished"], list[schemas.UnfinishedDecision]),
        )


class NodeExport(BankView):
    @documented("Export a node's accounts", {200: schemas.NodeExport}, errors=(404, 409, 503))
    async def get(self, request: HttpRequest, node: int) -> StreamingHttpResponse:
        """All accounts of the node as one document."""
        first = await connections().call(node, "accounts", after=0, limit=EXPORT_PAGE_SIZE)

        async def pages(reply: Any) -> AsyncIterator[list[schemas.StoredAccount]]:
            while True:
                yield list(map(account_document, reply["accounts"]))
                if reply["next"] is None:
                    return
                reply = await connections().call(
                    node, "accounts", after=reply["next"], limit=EXPORT_PAGE_SIZE
                )

        accounts = LongList()
        await accounts.fill(pages(first))
        row = node_row(node)
        export = schemas.NodeExport(
            node=node, cluster=row.cluster, incarnation=row.incarnation, applied=first["applied"], accounts=[]
        )
        return accounts.answer(export, {"Content-Disposition": f'attachment; filename="node-{node}.json"'})


def account_document(row: list[int]) -> schemas.StoredAccount:
    account, balance, version, epoch = row
    return schemas.StoredAccount(id=account, balance=balance, version=version, epoch=epoch)


def _node_action(action: faults.NodeAction) -> Any:

    async def post(self: BankView, request: HttpRequest, node: int) -> schemas.Done:
        result = await actions.act_on_node(actor_of(request), node, action.name, actions.scenario_of(request))
        return schemas.Done(result=result)

    post.__doc__ = action.words.about or action.fault.about
    documented_post = documented(action.words.summary, errors=(404, 409, 413, 503))(post)
    return type(f"Node{action.name.title()}", (BankView,), {"post": documented_post})


NODE_ACTIONS: Final = {name: _node_action(action) for name, action in faults.NODE_ACTIONS.items()}

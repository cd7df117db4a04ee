"""The shell's back end that uses the REST API of a running Django site.

Management commands such as ``bench --site`` also use :class:`SiteBackend` as their REST client.
"""

import asyncio
import json
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from consensus.cli.common.command import HISTORY_ENDS
from consensus.cli.shell.backend import (
    PROGRESS_EVERY_S,
    BackendError,
    Balance,
    ClusterViews,
    LogEntry,
    NodeAccounts,
    Replica,
    Summary,
    Transfer,
)
from consensus.cli.shell.local import LOG_ENTRIES_MAX, log_entry
from consensus.cli.shell.site_record import SiteRecord
from consensus.client.errors import ClientError, TransactionError, UnreachableError
from consensus.client.rest import NoResponseError, RestApi
from consensus.client.results import VERSION_UNKNOWN, TxResult
from consensus.client.seen_versions import SeenVersions
from consensus.client.site_client import SiteClient, open_site
from consensus.client.site_clusters import Clusters, ClusterState, Redistribution
from consensus.client.statements.statement import Statement
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.redistribution.reshard import Reshard
from consensus.supervisor.temporary_bank import to_stderr

TOKEN_VARIABLE: Final = "PAXOS_BANK_TOKEN"
TIMEOUT_S: Final = 120.0
"""The timeout of a request. Planning the redistribution of a million accounts takes half a minute."""
PAGE_SIZE: Final = 1_000
POLL_S: Final = 0.2


class _HttpError(BackendError):
    """The site answered with an error. ``reason`` is the bank's reason for a refusal, if there is one."""

    def __init__(self, status: int, problem: dict[str, Any]) -> None:
        detail = problem.get("detail") or problem.get("title") or "no reason given"
        hint = f"; give --token or set {TOKEN_VARIABLE}" if status == HTTPStatus.UNAUTHORIZED else ""
        super().__init__(f"{detail}{hint}")
        self.status = status
        self.reason = problem.get("reason")


class SiteBackend:
    def __init__(self, url: str, token: str) -> None:
        try:
            self._api = RestApi(url, token)
        except ValueError as error:
            raise BackendError(f"--site {error}") from error
        self._url, self._token = url, token
        self._clusters = Clusters(url, token)
        self._seen_versions = SeenVersions()
        self._paid_in_bulks: set[AccountId] = set()
        """The accounts that this shell has changed through bulks.

        The site does not report their new versions, which a read-your-writes read would need. So such a read
        of one of these accounts is made linearizable instead.
        """
        self._run_id: int | None = None
        """The id of the last run of a test set. Commands such as ``printdb`` show the bank of that run."""
        self.title = f"bank behind {self._api.address}"

    async def transfer(
        self, sender: AccountId, receiver: AccountId, amount: int, tx_id: str | None = None
    ) -> Transfer:
        return await self._transact(lambda client: client.transfer(sender, receiver, amount, tx_id=tx_id))

    async def open_accounts(self, count: int, tx_id: str | None = None) -> Transfer:
        return await self._transact(lambda client: client.open_accounts(count, tx_id=tx_id))

    async def _transact(self, send: Callable[[SiteClient], Awaitable[TxResult]]) -> Transfer:
        try:
            async with await open_site(self._url, self._token, "bankshell", TIMEOUT_S) as client:
                result = await send(client)
        except TransactionError as error:
            result = error.result
        except (ClientError, ValueError) as error:
            raise BackendError(str(error)) from error
        transfer = Transfer.of(result)
        self._seen_versions.note(transfer.accounts)
        return transfer

    @asynccontextmanager
    async def file_record(self, name: str) -> AsyncIterator[SiteRecord]:
        yield SiteRecord(self._api, self._request, name, self._paid_in_bulks)

    async def balance(
        self, account: AccountId, level: Level = Level.LINEARIZABLE, bound_ms: int = 0
    ) -> Balance:
        if level == Level.RYW and account in self._paid_in_bulks:
            level = Level.LINEARIZABLE
        query = "" if level == Level.LINEARIZABLE else f"?consistency={level.name.lower()}"
        query += f"&max_age_ms={bound_ms}" if level == Level.BOUNDED else ""
        (seen_version,) = self._seen_versions.versions([account])
        # A read-your-writes (RYW) read must return at least the version that this shell has seen.
        headers = {"Session-Position": f"{account}={seen_version}"} if level == Level.RYW else None
        try:
            body = await self._request("GET", f"accounts/{account}/{query}", None, headers)
        except _HttpError as error:
            if error.reason == VERSION_UNKNOWN:
                # The bank no longer has the version that this shell saw. Forget that version, or every
                # later read-your-writes read of the account would fail too.
                self._seen_versions.forget([account])
            raise
        self._seen_versions.note_versions([(account, body["version"])])
        return Balance(
            account, body["balance"], body["version"], body["position"]["slot"], body["latency_ms"]
        )

    async def statement(self, account: AccountId, limit: int) -> Statement:
        try:
            async with await open_site(self._url, self._token, "bankshell", TIMEOUT_S) as client:
                return await client.statement(account, limit=limit)
        except ClientError as error:
            raise BackendError(str(error)) from error

    async def replicas(self, account: AccountId) -> list[Replica]:
        body = await self._request("GET", f"accounts/{account}/replicas/")
        return [
            Replica(row["node"], row["state"], row["balance"], row["version"]) for row in body["replicas"]
        ]

    async def summary(self, first: AccountId, last: AccountId) -> Summary:
        body = await self._request("GET", f"accounts/summary/?from={first}&to={last}")
        return Summary(body["count"], body["min"], body["max"], body["total"])

    async def database(self) -> list[NodeAccounts]:
        nodes = []
        for row in (await self._request("GET", "nodes/"))["results"]:
            node = row["id"]
            try:
                body = await self._request("GET", f"nodes/{node}/db/?limit={PAGE_SIZE}")
            except _HttpError as error:
                if error.status in (HTTPStatus.NOT_FOUND, HTTPStatus.SERVICE_UNAVAILABLE):
                    continue  # the node is gone or does not answer
                raise
            accounts = [
                (account["id"], account["balance"], account["version"]) for account in body["results"]
            ]
            nodes.append(NodeAccounts(node, body["applied"], accounts, body["next"] is not None))
        return nodes

    async def views(self) -> list[ClusterViews]:
        rows = (await self._request("GET", "views/"))["results"]
        return [ClusterViews(row["cluster"], row["leader"] or 0, row["views"], row["nodes"]) for row in rows]

    async def log(self, node: NodeId, limit: int) -> list[LogEntry]:
        limit = min(limit, LOG_ENTRIES_MAX)
        status = await self._request("GET", f"nodes/{node}/")
        after_slot = max(0, int(status["slots"]["applied"] or 0) - limit)
        body = await self._request("GET", f"nodes/{node}/log/?after={after_slot}&limit={limit}")
        return [log_entry(entry) for entry in body["results"]]

    async def performance(self) -> list[dict[str, Any]]:
        cluster_metrics: list[dict[str, Any]] = (await self._request("GET", "performance/"))["clusters"]
        return cluster_metrics

    async def reshard(self, transactions: Sequence[Sequence[AccountId]] | None = None) -> Reshard:
        """Redistribute the live bank based on its own traffic.

        ``transactions`` is ignored. The shell has transactions to pass only after a test set, and in that
        case it calls :meth:`printed` instead of this method.
        """
        body = await self.post("redistributions/", {"dry_run": False, "wait_s": 0.0})
        body = await self.follow("redistributions", body, lambda job: job["status"] in ("running", "paused"))
        rows = body["moves"] if body["status"] == "done" else []
        moves = [(account, source, destination) for account, source, destination, *_ in rows]
        return Reshard(
            status=body["status"],
            reason=body["reason"] or "",
            before_pct=(body["before"] or {}).get("cross_shard_pct", 0.0),
            predicted_pct=(body["predicted"] or {}).get("cross_shard_pct", 0.0),
            planned=body["progress"]["total"],
            moves=moves,
        )

    async def clusters(self) -> list[ClusterState]:
        return await _in_thread(self._clusters.states)

    async def move(self, accounts: Sequence[range], to: ClusterId) -> Redistribution:
        return await self._follow_moves(await _in_thread(self._clusters.move, accounts, to))

    async def add_cluster(self) -> ClusterState:
        return await _in_thread(self._clusters.add)

    async def fill(self, cluster: ClusterId) -> Redistribution:
        return await self._follow_moves(await _in_thread(self._clusters.fill, cluster))

    async def drain(self, cluster: ClusterId) -> Redistribution:
        return await self._follow_moves(await _in_thread(self._clusters.drain, cluster))

    async def rejoin(self, cluster: ClusterId) -> ClusterState:
        return await _in_thread(self._clusters.rejoin, cluster)

    async def _follow_moves(self, run: Redistribution) -> Redistribution:
        """Poll the redistribution ``run`` while it is under way, and print its progress.

        It polls because a thread that waited until the end would keep the shell from ending at Ctrl-C.
        """
        told_at = time.monotonic()
        while run.is_under_way:
            if time.monotonic() - told_at > PROGRESS_EVERY_S:
                told_at = time.monotonic()
                to_stderr(run.reason or f"{run.progress.moved:,} of {run.progress.total:,} so far")
            await asyncio.sleep(POLL_S)
            run = await _in_thread(self._clusters.now, run)
        return run

    async def post(
        self, path: str, body: Any = None, headers: dict[str, str] | None = None
    ) -> dict[str, Any]:
        return await self._request("POST", path, body, headers)

    async def get_json(self, path: str) -> dict[str, Any]:
        return await self._request("GET", path)

    async def delete(self, path: str) -> dict[str, Any]:
        return await self._request("DELETE", path)

    async def download(self, path: str) -> bytes:
        try:
            response = await asyncio.to_thread(self._api.send, "GET", path, timeout_s=TIMEOUT_S)
        except NoResponseError as error:
            raise BackendError(f"{self._api.address} cannot be reached: {error}") from error
        if response.status == HTTPStatus.OK:
            return response.data
        try:
            problem = dict(json.loads(response.data))
        except (ValueError, TypeError) as error:
            raise BackendError("the answer is not that of a bank's site") from error
        raise _HttpError(response.status, problem)

    async def follow(
        self,
        collection: str,
        job: dict[str, Any],
        is_under_way: Callable[[dict[str, Any]], bool] = lambda job: job["status"] in ("queued", "running"),
        on_update: Callable[[dict[str, Any]], None] = lambda job: None,
        poll_s: float = 1.0,
    ) -> dict[str, Any]:
        """Poll the REST resource ``job`` while it is under way, and return its final state."""
        while is_under_way(job):
            on_update(job)
            await asyncio.sleep(poll_s)
            job = await self.get_json(f"{collection}/{job['id']}/")
        return job

    async def fail(self, node: NodeId) -> None:
        await self._request("POST", f"nodes/{node}/fail/")

    async def recover(self, node: NodeId) -> None:
        await self._request("POST", f"nodes/{node}/recover/")

    async def flush(self) -> None:
        self._run_id = None
        to_stderr(HISTORY_ENDS)
        await self._request("POST", "reset/")
        self._seen_versions.clear()

    async def run_set(self, test_set: TestSet) -> SetReport:
        """Have the site run the set on a temporary bank of the same size as the live bank."""
        self._run_id = await self._create_run(test_set)
        body = await self._perform_action(self._run_id, "next", f"set {test_set.number}")
        return msgspec.convert(body["sets"][-1], SetReport)

    async def _perform_action(self, run_id: int, action: str, label: str) -> dict[str, Any]:
        """Start an action on a run, wait until it has finished, and return the run's state.

        The action is ``next``, which executes the run's next test set, or ``reshard``. ``label`` names the
        action in error messages.
        """
        await self._request("POST", f"testsets/{run_id}/{action}/")
        while True:
            body = await self._request("GET", f"testsets/{run_id}/")
            if body["state"] == "failed":
                raise BackendError(f"{label} failed: {body['error']}")
            if body["state"] == "ready":
                return body
            await asyncio.sleep(POLL_S)

    async def printed(self, function: str, argument: str) -> str | None:
        if self._run_id is None:
            return None
        if function == "printreshard":
            body = await self._perform_action(self._run_id, "reshard", "PrintReshard")
            return str(body["resharded"])
        query = urlencode({"function": function, "argument": argument})
        body = await self._request("GET", f"testsets/{self._run_id}/print/?{query}")
        return str(body["text"])

    async def _create_run(self, test_set: TestSet) -> int:
        clusters = (await self._request("GET", "clusters/"))["results"]
        request = {
            "name": f"set {test_set.number}, from a shell",
            "content": to_csv(test_set),
            "clusters": len(clusters),
            "nodes": len(clusters[0]["nodes"]),
            "accounts": max(cluster["last_account"] for cluster in clusters),
        }
        return int((await self._request("POST", "testsets/", request))["id"])

    async def _request(
        self, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None
    ) -> dict[str, Any]:
        try:
            response = await self._api.ask(method, path, body, headers, timeout_s=TIMEOUT_S)
        except UnreachableError as error:
            raise BackendError(str(error)) from error
        if response.status >= 400:
            raise _HttpError(response.status, response.body)
        return response.body


async def _in_thread[T](call: Callable[..., T], *arguments: Any) -> T:
    try:
        return await asyncio.to_thread(call, *arguments)
    except ClientError as error:
        raise BackendError(str(error)) from error


def site_backend(options: dict[str, Any]) -> SiteBackend:
    return SiteBackend(options["site"], options["token"] or os.environ.get(TOKEN_VARIABLE, ""))


def to_csv(test_set: TestSet) -> str:
    if test_set.all_live:
        return "".join(f'"{command.text}"\n' for command in test_set.commands)
    rows = ["Set Number,Transactions,Live Nodes"]
    live_nodes = ", ".join(f"n{node}" for node in test_set.live)
    rows.append(f'{test_set.number},,"[{live_nodes}]"')
    rows += [f',"{command.text}",' for command in test_set.commands]
    return "\n".join(rows) + "\n"

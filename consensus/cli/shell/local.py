"""The shell's back end that connects to the nodes directly, without going through the Django site."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any, Final

from consensus.cli.shell.backend import (
    BackendError,
    Balance,
    ClusterViews,
    LogEntry,
    NodeAccounts,
    Replica,
    Summary,
    Transfer,
)
from consensus.cli.shell.memory_record import MemoryRecord, Sent
from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.bank import BankClient
from consensus.client.errors import ClientError, OperatorError
from consensus.client.operations.survey import survey
from consensus.client.results import VERSION_UNKNOWN
from consensus.client.seen_versions import SeenVersions
from consensus.client.site_clusters import ClusterState, Member, Progress, Redistribution
from consensus.client.statements.statement import Statement
from consensus.course.testset import prints
from consensus.course.testset.errors import FaultError
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.course.testset.runner import DEADLINE_S, SetRunner
from consensus.protocol.messages.client import Level
from consensus.protocol.topology import Topology
from consensus.protocol.types import ACCOUNTS_MAX, AccountId, ClusterId, NodeId
from consensus.redistribution.plans import PlanError
from consensus.redistribution.reshard import Reshard, move_to, read_placement, reshard

LOG_ENTRIES_MAX: Final = 500
"""The maximum number of log slots that a node returns in one reply. The REST API has the same limit."""
CATCH_UP_TIMEOUT_S: Final = 1.0
NEEDS_SITE: Final = "this needs the site of a running bank; start the shell with --site URL"


class LocalBackend:
    def __init__(
        self,
        topology: Topology,
        client: BankClient,
        fleet: AdminClient,
        secret: str,
        deadline_s: float,
    ) -> None:
        self._loaded: list[Sent] = []
        self._deadline_s = deadline_s
        self._seen_versions = SeenVersions()
        self._topology = topology
        self._client = client
        self._admin = fleet
        self._secret = secret
        cluster_count, node_count = len(topology.clusters), len(topology.nodes)
        self.title = (
            f"private bank: {cluster_count} clusters, {node_count} nodes, {topology.accounts} accounts"
        )

    async def transfer(
        self, sender: AccountId, receiver: AccountId, amount: int, tx_id: str | None = None
    ) -> Transfer:
        _refuse_id(tx_id)
        with _backend_errors():
            result = await self._client.transfer(sender, receiver, amount)
        transfer = Transfer.of(result)
        self._seen_versions.note(transfer.accounts)
        return transfer

    async def open_accounts(self, count: int, tx_id: str | None = None) -> Transfer:
        _refuse_id(tx_id)
        with _backend_errors():
            return Transfer.of(await self._client.open_accounts(count))

    async def _require_account(self, account: AccountId) -> None:
        with _backend_errors():
            last = await self._client.count_accounts(max(1, account))
        if not 1 <= account <= last:
            raise BackendError(f"there is no account {account}; they are 1..{last}")

    @asynccontextmanager
    async def file_record(self, name: str) -> AsyncIterator[MemoryRecord]:
        with _backend_errors():
            # A client that has not heard of a reset yet would count what that has undone.
            statuses = await self._admin.statuses()
            newest = max((status["incarnation"] for status in statuses.values()), default=0)
            if not newest or not await self._client.wait_for_incarnation(newest):
                raise BackendError("the bank does not answer; nothing was paid")
            yield MemoryRecord(self._loaded, self._client, self._seen_versions, name)

    async def balance(
        self, account: AccountId, level: Level = Level.LINEARIZABLE, bound_ms: int = 0
    ) -> Balance:
        versions = self._seen_versions.versions([account]) if level == Level.RYW else ()
        with _backend_errors():
            result = await self._client.read([account], level, bound_ms=bound_ms, versions=versions)
        if result.outcome != "ok":
            if result.reason == VERSION_UNKNOWN:
                # The bank no longer has the version that this shell saw. Forget that version, or every
                # later read-your-writes read of the account would fail too.
                self._seen_versions.forget([account])
            raise BackendError(f"account {account} could not be read: {result.detail or result.reason}")
        version, balance = result.values[account]
        self._seen_versions.note_versions([(account, version)])
        return Balance(account, balance, version, result.slot, result.latency_ms)

    async def statement(self, account: AccountId, limit: int) -> Statement:
        with _backend_errors():
            return await self._client.statement(account, limit=limit)

    async def _wait_caught_up(self, nodes: tuple[NodeId, ...]) -> None:
        statuses = await self._admin.statuses(nodes)
        last_chosen_slot = max((status["watermark"] for status in statuses.values()), default=0)

        def is_caught_up(polled_statuses: dict[NodeId, dict[str, Any]]) -> bool:
            live_statuses = [status for status in polled_statuses.values() if status["state"] == "up"]
            return all(status["applied"] >= last_chosen_slot for status in live_statuses)

        with suppress(TimeoutError):
            await self._admin.wait(nodes, is_caught_up, CATCH_UP_TIMEOUT_S)

    async def replicas(self, account: AccountId) -> list[Replica]:
        await self._require_account(account)
        with _backend_errors():
            owner = await self._admin.owner(account)
        if owner is None:
            raise BackendError(f"no node that knows account {account} answers")
        cluster = self._topology.cluster_by_id[owner]
        with _backend_errors():
            await self._wait_caught_up(cluster.members)
            stored, statuses = await asyncio.gather(
                prints.stored_accounts(self._admin, cluster.members, [account]),
                self._admin.statuses(cluster.members),
            )
        replicas = []
        for node in cluster.members:
            balance, version = stored.get(node, {}).get(account) or (None, None)
            state = statuses[node]["state"] if node in statuses else "down"
            replicas.append(Replica(node, state, balance, version))
        return replicas

    async def summary(self, first: AccountId, last: AccountId) -> Summary:
        account_range: dict[str, Any] = {"from": first, "to": min(last, ACCOUNTS_MAX)}
        cluster_summaries = []
        with _backend_errors():
            for cluster in self._topology.clusters:
                await self._wait_caught_up(cluster.members)
                statuses = await self._admin.statuses(cluster.members)
                with_data = [node for node, status in statuses.items() if status["role"] != "learner"]
                reply_by_node = await self._admin.ask(with_data, "summary", **account_range)
                if not reply_by_node:
                    raise BackendError(f"no node of cluster {cluster.id} answers with its data")
                most_up_to_date = max(reply_by_node.values(), key=lambda reply: int(reply["applied"]))
                cluster_summaries.append(most_up_to_date)
        non_empty_summaries = [summary for summary in cluster_summaries if summary["count"]]
        return Summary(
            sum(summary["count"] for summary in non_empty_summaries),
            min((summary["min"] for summary in non_empty_summaries), default=None),
            max((summary["max"] for summary in non_empty_summaries), default=None),
            sum(summary["total"] for summary in non_empty_summaries),
        )

    async def database(self) -> list[NodeAccounts]:
        with _backend_errors():
            databases = await prints.databases(self._admin)
        return [
            NodeAccounts(node, applied, [(account, *stored) for account, stored in accounts.items()], more)
            for node, (applied, accounts, more) in databases.items()
        ]

    async def views(self) -> list[ClusterViews]:
        with _backend_errors():
            views, statuses = await asyncio.gather(prints.new_views(self._admin), self._admin.statuses())
        leaders = leaders_in(statuses)
        clusters = []
        for cluster in self._topology.clusters:
            node_statuses = [
                {
                    **statuses[node],
                    "next_slot": max(statuses[node]["proposed"], statuses[node]["watermark"]) + 1,
                }
                for node in cluster.members
                if node in statuses
            ]
            clusters.append(
                ClusterViews(cluster.id, leaders.get(cluster.id, 0), views[cluster.id], node_statuses)
            )
        return clusters

    async def log(self, node: NodeId, limit: int) -> list[LogEntry]:
        limit = min(limit, LOG_ENTRIES_MAX)
        with _backend_errors():
            status = await self._admin.call(self._require_node(node), "status")
            after_slot = max(0, status["applied"] - limit)
            reply = await self._admin.call(node, "log", after=after_slot, limit=limit)
        return [log_entry(entry) for entry in reply["entries"]]

    async def performance(self) -> list[dict[str, Any]]:
        with _backend_errors():
            leaders = leaders_in(await self._admin.statuses())
            latency_by_node = await self._admin.ask(leaders.values(), "latency")
        return [
            {"cluster": cluster, "leader": node, **latency_by_node.get(node, {})}
            for cluster, node in sorted(leaders.items())
        ]

    async def reshard(self, transactions: Sequence[Sequence[AccountId]] | None = None) -> Reshard:
        try:
            with _backend_errors():
                return await reshard(self._admin, transactions=transactions)
        except PlanError as error:
            raise BackendError(str(error)) from error

    async def clusters(self) -> list[ClusterState]:
        with _backend_errors():
            placement = await read_placement(self._admin)
            bank = await survey(self._admin)
        sizes = dict(zip(placement.clusters, placement.sizes(), strict=True))
        return [
            ClusterState(
                each.id,
                sizes.get(each.id, 0),
                "active",
                leader=each.leader,
                nodes=tuple(
                    Member(node.id, "up" if node.votes else "down", node.role) for node in each.nodes
                ),
            )
            for each in bank.clusters
        ]

    async def move(self, accounts: Sequence[range], to: ClusterId) -> Redistribution:
        if to not in self._topology.cluster_by_id:
            raise BackendError(f"there is no cluster {to}")
        for each in accounts:
            await self._require_account(each[0])
            await self._require_account(each[-1])
        with _backend_errors():
            result = await move_to(self._admin, set().union(*accounts), to)
        progress = Progress(len(result.moves), result.planned)
        return Redistribution("", result.status, result.reason, None, progress, None, None, [], result.moves)

    async def add_cluster(self) -> ClusterState:
        raise BackendError(NEEDS_SITE)

    async def fill(self, cluster: ClusterId) -> Redistribution:
        raise BackendError(NEEDS_SITE)

    async def drain(self, cluster: ClusterId) -> Redistribution:
        raise BackendError(NEEDS_SITE)

    async def rejoin(self, cluster: ClusterId) -> ClusterState:
        raise BackendError(NEEDS_SITE)

    async def fail(self, node: NodeId) -> None:
        with _backend_errors():
            await self._admin.call(self._require_node(node), "fail")

    async def recover(self, node: NodeId) -> None:
        with _backend_errors():
            await self._admin.call(self._require_node(node), "recover")

    async def flush(self) -> None:
        with _backend_errors():
            await self._admin.reset()
        self._seen_versions.clear()

    async def run_set(self, test_set: TestSet) -> SetReport:
        with _backend_errors():
            self._seen_versions.clear()  # each set begins with a reset
            runner = SetRunner(self._topology, self._secret, deadline_s=self._deadline_s)
            return await runner.run(test_set)

    async def printed(self, function: str, argument: str) -> str | None:
        return None  # there is no separate bank for test sets, so the shell runs print commands as usual

    def _require_node(self, node: NodeId) -> NodeId:
        if node not in self._topology.nodes:
            raise BackendError(
                f"there is no node {node}; they are {', '.join(map(str, self._topology.nodes))}"
            )
        return node


@contextmanager
def _backend_errors() -> Iterator[None]:
    try:
        yield
    except (ClientError, OperatorError, FaultError, TimeoutError, ConnectionError, ValueError) as error:
        raise BackendError(str(error)) from error


@asynccontextmanager
async def local_backend(
    topology: Topology, secret: str, deadline_s: float = DEADLINE_S
) -> AsyncIterator[LocalBackend]:
    async with (
        AdminClient(topology, secret) as admin,
        BankClient(topology, secret, name="bankshell") as client,
    ):
        yield LocalBackend(topology, client, admin, secret, deadline_s)


def _refuse_id(tx_id: str | None) -> None:
    if tx_id is not None:
        raise BackendError("only a site remembers an ID, so it needs --site; nothing was sent")


def log_entry(entry: dict[str, Any]) -> LogEntry:
    command_texts = [_command_text(command) for command in entry["entries"]]
    ballot_round, node = entry["ballot"]
    return LogEntry(entry["slot"], (ballot_round, node), entry["state"], "; ".join(command_texts) or "no-op")


def _command_text(command: dict[str, Any]) -> str:
    kind = command.get("kind", "?")
    session_prefix = str(command.get("session", ""))[:8]
    if kind in ("Transact", "ZeroTransact"):
        transactions = command["items"]
        # The legs are a flat list: account, change of its balance, next account, and so on.
        first_legs = transactions[0]["legs"] if transactions and isinstance(transactions[0], dict) else []
        suffix = f", first {first_legs}" if first_legs else ""
        return f"{len(transactions)} transactions of session {session_prefix}…{suffix}"
    if kind in ("Bulk", "PackedBulk"):
        return f"bulk of {len(command['senders'])} transfers of session {session_prefix}…"
    if kind == "NewView":
        return f"NEW-VIEW ballot {tuple(command['ballot'])}, {len(command['slots'])} slots"
    return f"{kind} {session_prefix}".rstrip()

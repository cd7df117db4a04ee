"""Runs the course's test sets on a bank and reports results, balances, views and performance.

A test set lists transfers, reads, and the commands F (fail a node), R (recover a node) and LF (fail the
leader). Its *live* nodes are those that are up at its start. A *view* is one leader's term.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

from consensus import renamed
from consensus.client.admin_client import RESET_TIMEOUT_S, AdminClient, leaders_in
from consensus.client.attempts import submit_until
from consensus.client.bank import BankClient
from consensus.client.errors import ClientError, OperatorError, SecretError
from consensus.client.reads import BOUND_MS_DEFAULT
from consensus.client.results import REFUSED, UNKNOWN, ReadValues, TxResult
from consensus.client.seen_versions import SeenVersions
from consensus.course.testset.csvtext import FaultError
from consensus.course.testset.parser import Command, TestSet
from consensus.course.testset.report import CommandResult, SetReport, performance
from consensus.course.testset.settling import SETTLE_TIMEOUT_S, settle
from consensus.protocol.messages.client import Level
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId, majority, transfer_legs

DEADLINE_S: Final = 5.0
"""The longest time that a command waits for its outcome."""
NO_MAJORITY_DEADLINE_S: Final = 0.5
"""The deadline for a read that needs a majority when its cluster has none, so no answer is expected."""
LEADER_TIMEOUT_S: Final = 5.0
"""Timeout, at the start of a set, for each cluster with a majority to get its leader."""
HOLD_S: Final = 60.0
"""Maximum time for which elections are suspended at the start of a set.

The runner normally resumes them before the first command. This limit applies if it exits before that.
"""
ACCOUNTS_MAX: Final = 5_000
"""The most accounts in one request to a node."""
CONCURRENT_MAX: Final = 1_000
"""Maximum number of concurrent commands."""


def check(sets: Iterable[TestSet], topology: Topology) -> None:
    """Check that every node named in the sets exists. Callers use this to reject such a file up front.

    :class:`SetRunner` itself skips missing nodes and notes them in the report.

    Raises:
        FaultError: the first node that does not exist.
    """
    for test_set in sets:
        for node in test_set.live:
            if node not in topology.nodes:
                raise FaultError(
                    test_set.line, test_set.live_column, f"there is no node n{node} in this topology"
                )
        for command in test_set.commands:
            if command.node and command.node not in topology.nodes:
                raise FaultError(
                    command.line, command.column, f"there is no node n{command.node} in this topology"
                )


class SetRunner:
    """Runs sets one after the other on a bank that has no other users.

    Args:
        topology: the bank; every node must be running.
        secret: its cluster secret.
        deadline_s: how long a command waits for its outcome.
        on_progress: called after each command with the number of finished commands.
    """

    @renamed.arguments(told="on_progress")
    def __init__(
        self,
        topology: Topology,
        secret: str,
        *,
        deadline_s: float = DEADLINE_S,
        on_progress: Callable[[int], None] | None = None,
    ) -> None:
        self.topology = topology
        self._secret = secret
        self._deadline_s = deadline_s
        self._on_progress = on_progress or (lambda _: None)

    async def run(self, test_set: TestSet) -> SetReport:
        """Reset the bank, run one set and return its report. Nodes that are down at the end stay down.

        Raises:
            OperatorError, TimeoutError, ConnectionError: a node does not answer an admin command.
        """
        async with AdminClient(self.topology, self._secret) as admin:
            try:
                await admin.reset(RESET_TIMEOUT_S + len(self.topology.nodes), hold_s=HOLD_S)
                client = BankClient(self.topology, self._secret, name=f"testset-{test_set.number}")
                async with client:
                    return await _Run(admin, client, test_set, self._deadline_s, self._on_progress).run()
            except BaseException:
                # The bank keeps running after this error, so lift the suspension of elections.
                with suppress(OperatorError, SecretError):
                    await admin.hold(self.topology.nodes, span_s=0)
                raise


class _Run:
    """Runs one set on a bank that was just reset."""

    def __init__(
        self,
        admin: AdminClient,
        client: BankClient,
        test_set: TestSet,
        deadline_s: float,
        on_progress: Callable[[int], None] = lambda _: None,
    ) -> None:
        self._on_progress = on_progress
        self._finished_count = 0
        self._topology = admin.topology
        self._admin = admin
        self._client = client
        self._set = test_set
        self._deadline_s = deadline_s
        self._initially_live = [node for node in test_set.live if node in self._topology.nodes]
        self._live = set(self._initially_live)
        self._answered: set[str] = set()  # transactions with a final outcome
        self._unresolved: list[tuple[CommandResult, TxResult]] = []
        missing = [node for node in test_set.live if node not in self._topology.nodes]
        self._notes = [f"this bank has no {nodes_text(missing)}"] if missing else []
        self._seen = SeenVersions()
        self._free_slots = asyncio.Semaphore(CONCURRENT_MAX)

    async def run(self) -> SetReport:
        await self._begin()
        results: list[CommandResult] = []
        busy_s = 0.0
        for segment in segments(self._set.commands):
            first = segment[0]
            if first.is_fault:
                results.append(await self._fail_or_recover(first))
                self._report_progress()
                continue
            started = time.perf_counter()
            results += await self._run_concurrently(segment)
            busy_s += time.perf_counter() - started
        await self._settle("the end")
        await self._resolve()
        return SetReport(
            set=self._set.number,
            live=self._initially_live,
            commands=results,
            balances=await self._balances(),
            views=await self._views(),
            performance=performance(results, busy_s),
            notes=self._notes,
        )

    def _report_progress(self) -> None:
        self._finished_count += 1
        self._on_progress(self._finished_count)

    # --- nodes ------------------------------------------------------------

    async def _begin(self) -> None:
        """Fail the nodes that are not live, and make the first live node of each cluster its leader.

        Elections are suspended from the reset to the first command, so that a late heartbeat does not change
        the leader.
        """
        await self._client.ready(LEADER_TIMEOUT_S)
        down = [node for node in self._topology.nodes if node not in self._live]
        await asyncio.gather(*(self._admin.call(node, "fail") for node in down))
        leaders = {
            cluster: min(self._live.intersection(self._topology.cluster_by_id[cluster].members))
            for cluster in self._clusters_with_majority()
        }
        default_leaders = {cluster.first_leader for cluster in self._topology.clusters}
        # Lift the suspension only for the intended new leaders, so that they win the elections.
        await self._admin.hold([node for node in leaders.values() if node not in default_leaders], span_s=0)
        try:
            await self._admin.wait_led_by(leaders, LEADER_TIMEOUT_S)
        except TimeoutError:
            nodes = nodes_text(sorted(leaders.values()))
            self._notes.append(f"{nodes} did not all lead {LEADER_TIMEOUT_S:g} s after the start")
        await self._admin.hold(self._topology.nodes, span_s=0)

    def _clusters_with_majority(self) -> set[ClusterId]:
        return {
            cluster.id
            for cluster in self._topology.clusters
            if sum(node in self._live for node in cluster.members) >= majority(len(cluster.members))
        }

    async def _fail_or_recover(self, command: Command) -> CommandResult:
        """Run F or R as a barrier: after all earlier commands have finished and before later ones begin."""
        await self._settle(command.text)
        started = time.perf_counter()
        node = command.node or await self._leader()
        if node not in self._topology.nodes:
            cause = f"this bank has no n{node}" if node else "LF needs a bank of one cluster with a leader"
            return CommandResult(command.text, None, command.kind, REFUSED, reason=cause)
        if command.kind == "fail":
            await self._admin.call(node, "fail")
            self._live.discard(node)
        else:
            # Settle unknown outcomes first. Otherwise a transfer that is waiting for this node's cluster
            # could commit once the node is back.
            if self._unresolved:
                await self._resolve()
            await self._admin.call(node, "recover")
            self._live.add(node)
            await self._resolve()
        latency_ms = (time.perf_counter() - started) * 1e3
        reason = None if command.node else f"n{node} was the leader"
        return CommandResult(
            command.text, None, command.kind, "ok", reason=reason, latency_ms=latency_ms, node=node
        )

    async def _leader(self) -> NodeId:
        """The leader of a bank of one cluster; 0 if there is none, or more than one."""
        if len(self._topology.clusters) > 1:
            return 0
        leaders = leaders_in(await self._admin.statuses())
        return next(iter(leaders.values()), 0)

    async def _settle(self, before: str) -> None:
        """Wait until the live replicas of clusters with a majority have applied all answered transactions.

        ``before`` names the next step, for the note about a timeout.
        """
        clusters = [
            self._topology.cluster_by_id[cluster] for cluster in sorted(self._clusters_with_majority())
        ]
        try:
            await settle(self._admin, clusters, self._live, self._answered, SETTLE_TIMEOUT_S)
        except TimeoutError:
            self._notes.append(
                f"before {before}: not every live replica applied all answered decisions within "
                f"{SETTLE_TIMEOUT_S:g} s"
            )

    # --- commands ---------------------------------------------------------

    async def _run_concurrently(self, commands: Sequence[Command]) -> list[CommandResult]:
        """Run transfers and reads: in file order if they share an account, otherwise at the same time."""
        last_task: dict[AccountId, asyncio.Task[CommandResult]] = {}
        tasks: list[asyncio.Task[CommandResult]] = []
        async with asyncio.TaskGroup() as group:
            for command in commands:
                await self._free_slots.acquire()
                predecessors = {last_task[account] for account in command.accounts if account in last_task}
                task = group.create_task(self._execute_after(predecessors, command))
                for account in command.accounts:
                    last_task[account] = task
                tasks.append(task)
        return [task.result() for task in tasks]

    async def _execute_after(
        self, predecessors: set[asyncio.Task[CommandResult]], command: Command
    ) -> CommandResult:
        try:
            if predecessors:
                await asyncio.wait(predecessors)
            no_majority_reason = self._without_majority(command)
            result = await self._execute(command, no_majority_reason is not None)
            if no_majority_reason is not None and not result.answered:
                result.reason = no_majority_reason
            self._report_progress()
            return result
        finally:
            self._free_slots.release()

    def _without_majority(self, command: Command) -> str | None:
        """Name a cluster without a majority that the command touches; None if there is none."""
        for account in command.accounts:
            cluster = self._topology.cluster_by_id.get(self._client.directory.cluster_of(account) or 0)
            if cluster is None:
                continue
            live = [node for node in cluster.members if node in self._live]
            if len(live) < majority(len(cluster.members)):
                members = f"n{cluster.members[0]}-n{cluster.members[-1]}"
                return f"cluster {cluster.id} has no majority ({nodes_text(live) or 'none'} of {members})"
        return None

    async def _execute(self, command: Command, lacks_majority: bool) -> CommandResult:
        level = command.level.name.lower()
        expects_no_answer = lacks_majority and command.level in (Level.LINEARIZABLE, Level.LEASE)
        try:
            if command.kind == "read":
                deadline_s = self._deadline_s
                if expects_no_answer:
                    deadline_s = min(deadline_s, NO_MAJORITY_DEADLINE_S)
                read = await self._client.read(
                    command.accounts,
                    command.level,
                    bound_ms=BOUND_MS_DEFAULT if command.level == Level.BOUNDED else 0,
                    versions=self._seen.versions(command.accounts) if command.level == Level.RYW else (),
                    deadline_s=deadline_s,
                )
                self._seen.note_versions((account, version) for account, (version, _) in read.values.items())
                return self._read_result(command, level, read)
            sender, receiver = command.accounts
            legs = transfer_legs(sender, receiver, command.amount)
            result = await submit_until(self._client, legs, self._deadline_s)
            self._seen.note(result.accounts)
        except (ClientError, ValueError) as error:
            reason = str(error)
            return CommandResult(
                command.text, level, command.kind, REFUSED, reason=reason, accounts=command.accounts
            )
        return self._transfer_result(command, level, result)

    def _transfer_result(self, command: Command, level: str, result: TxResult) -> CommandResult:
        self._note_if_final(result)
        row = CommandResult(
            command.text,
            level,
            command.kind,
            result.outcome,
            reason=result.detail or result.reason,
            latency_ms=result.latency_ms,
            answered=result.final,
            accounts=command.accounts,
        )
        if result.outcome == UNKNOWN:
            self._unresolved.append((row, result))
        return row

    def _read_result(self, command: Command, level: str, read: ReadValues) -> CommandResult:
        balance = None
        if read.outcome == "ok":
            _version, balance = read.values[command.accounts[0]]
        return CommandResult(
            command.text,
            level,
            command.kind,
            read.outcome,
            reason=read.detail or read.reason,
            balance=balance,
            latency_ms=read.latency_ms,
            answered=read.outcome == "ok",
            accounts=command.accounts,
        )

    def _note_if_final(self, result: TxResult) -> None:
        if result.final:
            self._answered.add(str(result.id))

    async def _resolve(self) -> None:
        """Get a final outcome for each unknown transfer whose coordinating cluster has a majority."""
        majority_clusters = self._clusters_with_majority()
        pending = [
            (row, result) for row, result in self._unresolved if result.clusters[0] in majority_clusters
        ]
        deadline_s = max(self._deadline_s, DEADLINE_S)
        answers = await asyncio.gather(
            *(self._client.resolve(result.id, deadline_s=deadline_s) for _, result in pending)
        )
        for (row, result), answer in zip(pending, answers, strict=True):
            if answer.final:
                row.resolved = answer.outcome
                row.reason = answer.reason
                self._note_if_final(answer)
                self._unresolved.remove((row, result))
        await self._settle("the balances")

    # --- what is printed --------------------------------------------------

    async def _balances(self) -> dict[str, dict[str, int]]:
        """Read every account of the set on every node of its cluster, including failed nodes."""
        used = sorted({account for command in self._set.commands for account in command.accounts})
        by_cluster: dict[ClusterId, list[AccountId]] = {}
        for account in used:
            cluster = self._client.directory.cluster_of(account)
            if cluster is not None:
                by_cluster.setdefault(cluster, []).append(account)
        balances: dict[AccountId, dict[str, int]] = {}
        for cluster, accounts in by_cluster.items():
            members = self._topology.cluster_by_id[cluster].members
            for first in range(0, len(accounts), ACCOUNTS_MAX):
                ids = accounts[first : first + ACCOUNTS_MAX]
                for node, body in (await self._admin.ask(members, "accounts", ids=ids)).items():
                    for account, balance, *_ in body["accounts"]:
                        balances.setdefault(account, {})[str(node)] = balance
        return {str(account): balances[account] for account in sorted(balances)}

    async def _views(self) -> list[dict[str, Any]]:
        """The NEW-VIEW messages since the set began, from the replica in each cluster that has the most."""
        replies = await self._admin.ask(self._topology.nodes, "views")
        views: list[dict[str, Any]] = []
        for cluster in self._topology.clusters:
            views_per_node = [replies[node]["views"] for node in cluster.members if node in replies]
            views += (
                {**view, "cluster": cluster.id, "slots": len(view["slots"])}
                for view in max(views_per_node, key=len, default=[])
            )
        return views


def segments(commands: Sequence[Command]) -> list[list[Command]]:
    """Split the commands at F and R, which run alone; those between may run at the same time."""
    groups: list[list[Command]] = []
    for command in commands:
        if command.is_fault or not groups or groups[-1][0].is_fault:
            groups.append([command])
        else:
            groups[-1].append(command)
    return groups


def nodes_text(nodes: Iterable[NodeId]) -> str:
    """Format nodes as test set files do: ``n1, n2``."""
    return ", ".join(f"n{node}" for node in nodes)

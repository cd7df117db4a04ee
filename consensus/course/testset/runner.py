"""Runs the course's test sets on a bank and reports results, balances, views and performance.

A transaction is *answered* once its client has a final outcome. The runner tries to resolve the others later.
"""

import asyncio
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any, Final

from msgspec.structs import replace

from consensus.client.admin_client import RESET_TIMEOUT_S, AdminClient, leaders_in
from consensus.client.attempts import submit_until
from consensus.client.bank import BankClient
from consensus.client.delivery.reads import BOUND_MS_DEFAULT
from consensus.client.errors import ClientError, OperatorError, SecretError
from consensus.client.results import REFUSED, UNKNOWN, ReadValues, TxResult
from consensus.client.seen_versions import SeenVersions
from consensus.course.testset import prints
from consensus.course.testset.banks import live_at_start
from consensus.course.testset.commands import Command
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import CommandResult, SetReport, performance
from consensus.course.testset.settling import SETTLE_TIMEOUT_S, settle
from consensus.protocol.messages.client import Level
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId, transfer_legs

DEADLINE_S: Final = 5.0
NO_MAJORITY_DEADLINE_S: Final = 0.5
"""A shorter deadline for reads that expect no answer, because they need a majority and there is none."""
LEADER_TIMEOUT_S: Final = 5.0
ELECTION_HOLD_S: Final = 60.0
"""Maximum time for which elections are suspended at the start of a set.

The runner normally allows elections again before the first command. The limit matters only if it exits
earlier.
"""
CONCURRENT_MAX: Final = 1_000
TRACED_COMMANDS_MAX: Final = 100
"""The most commands that a test set may have for its transfers to be traced in full.

A longer set would produce so many trace events that the nodes would drop some.
"""


@dataclass
class SetRunner:
    """Runs sets one after the other on a bank that has no other users, and whose nodes all run.

    ``on_progress`` gets the number of finished commands. With ``traces``, each transfer is traced in full.
    """

    topology: Topology
    secret: str = field(repr=False)
    deadline_s: float = DEADLINE_S
    on_progress: Callable[[int], None] = lambda _: None
    traces: bool = False

    async def run(self, test_set: TestSet) -> SetReport:
        """Reset the bank, run one set and return its report. Nodes that are down at the end stay down."""
        test_set = replace(test_set, live=live_at_start(test_set, self.topology))
        async with AdminClient(self.topology, self.secret) as admin:
            if gone := (await admin.follow()).why_first_are_gone():
                raise OperatorError(f"set {test_set.number} cannot run on this bank: {gone}")
            try:
                await admin.reset(RESET_TIMEOUT_S + len(self.topology.nodes), hold_s=ELECTION_HOLD_S)
                client = BankClient(self.topology, self.secret, name=f"testset-{test_set.number}")
                async with client:
                    keep = self.traces and len(test_set.commands) <= TRACED_COMMANDS_MAX
                    run = _Run(admin, client, test_set, self.deadline_s, self.on_progress, keep=keep)
                    return await run.run()
            except BaseException:
                # The bank keeps running after this error, so lift the suspension of elections.
                with suppress(OperatorError, SecretError):
                    await admin.hold(self.topology.nodes, span_s=0)
                raise


class _Run:
    def __init__(
        self,
        admin: AdminClient,
        client: BankClient,
        test_set: TestSet,
        deadline_s: float,
        on_progress: Callable[[int], None] = lambda _: None,
        *,
        keep: bool = False,
    ) -> None:
        self._keep = keep
        self._on_progress = on_progress
        self._finished_count = 0
        self._topology = admin.topology
        self._admin = admin
        self._client = client
        self._test_set = test_set
        self._deadline_s = deadline_s
        self._initially_live = [node for node in test_set.live if node in self._topology.nodes]
        self._live_nodes = set(self._initially_live)
        self._answered_tx_ids: set[str] = set()
        self._unresolved_transfers: list[tuple[CommandResult, TxResult]] = []
        missing_nodes = [node for node in test_set.live if node not in self._topology.nodes]
        self._notes = [f"this bank has no {prints.nodes_text(missing_nodes)}"] if missing_nodes else []
        self._seen_versions = SeenVersions()
        self._concurrency_limit = asyncio.Semaphore(CONCURRENT_MAX)

    async def run(self) -> SetReport:
        await self._set_up_nodes()
        results: list[CommandResult] = []
        busy_s = 0.0  # the time during which transfers or reads were in progress
        for are_faults, commands in groupby(self._test_set.commands, key=lambda command: command.is_fault):
            if are_faults:
                for command in commands:
                    results.append(await self._fail_or_recover(command))
                    self._report_progress()
                continue
            started_at = time.perf_counter()
            results += await self._run_concurrently(commands)
            busy_s += time.perf_counter() - started_at
        await self._wait_for_replicas("the end")
        await self._resolve_transfers()
        return SetReport(
            set=self._test_set.number,
            live=self._initially_live,
            commands=results,
            balances=await self._read_balances(),
            views=await self._read_views(),
            performance=performance(results, busy_s),
            notes=self._notes,
            ended_us=time.time_ns() // 1_000,
        )

    def _report_progress(self) -> None:
        self._finished_count += 1
        self._on_progress(self._finished_count)

    # --- nodes ------------------------------------------------------------

    async def _set_up_nodes(self) -> None:
        """Fail the nodes that are not live, and make the first live node of each cluster its leader.

        Elections are suspended from the reset to the first command, so that a late heartbeat does not change
        the leader.
        """
        await self._client.ready(LEADER_TIMEOUT_S)
        if self._keep:  # traced transfers have a session of their own, which needs majorities to open
            tx_id = self._client.new_tx_id(keep=True)
            payers = [cluster.first_account for cluster in self._topology.first_clusters]
            await self._client.wait_open(tx_id, payers, timeout_s=LEADER_TIMEOUT_S)
            self._client.drop_tx_id(tx_id)
        down_nodes = [node for node in self._topology.nodes if node not in self._live_nodes]
        await asyncio.gather(*(self._admin.call(node, "fail") for node in down_nodes))
        leader_by_cluster = {
            cluster: min(self._live_nodes.intersection(self._topology.cluster_by_id[cluster].members))
            for cluster in self._clusters_with_majority()
        }
        default_leaders = {cluster.first_leader for cluster in self._topology.clusters}
        # A default leader needs no election. Lift the suspension only for the other intended leaders,
        # so that they win their elections.
        candidates = [node for node in leader_by_cluster.values() if node not in default_leaders]
        await self._admin.hold(candidates, span_s=0)
        try:
            await self._admin.wait_led_by(leader_by_cluster, LEADER_TIMEOUT_S)
        except TimeoutError:
            nodes = prints.nodes_text(sorted(leader_by_cluster.values()))
            self._notes.append(f"{nodes} did not all lead {LEADER_TIMEOUT_S:g} s after the start")
        await self._admin.hold(self._topology.nodes, span_s=0)

    def _clusters_with_majority(self) -> set[ClusterId]:
        return {each.id for each in self._topology.clusters if each.has_majority(self._live_nodes)}

    async def _fail_or_recover(self, command: Command) -> CommandResult:
        """Run F, R or LF as a barrier: after all earlier commands have finished, before later ones begin."""
        await self._wait_for_replicas(command.text)
        started_at, at_us = time.perf_counter(), time.time_ns() // 1_000
        node = command.node or await self._find_leader()  # LF names no node
        if node not in self._topology.nodes:
            cause = f"this bank has no n{node}" if node else "LF needs a bank of one cluster with a leader"
            return CommandResult(command.text, None, command.kind, REFUSED, reason=cause)
        if command.kind == "fail":
            await self._admin.call(node, "fail")
            self._live_nodes.discard(node)
        else:
            # Resolve unknown outcomes first. Otherwise a transfer that is waiting for this node's cluster
            # could commit once the node is back.
            if self._unresolved_transfers:
                await self._resolve_transfers()
            await self._admin.call(node, "recover")
            self._live_nodes.add(node)
            await self._resolve_transfers()
        reason = None if command.node else f"n{node} was the leader"
        result = CommandResult(command.text, None, command.kind, "ok", reason=reason, node=node, at_us=at_us)
        result.latency_ms = (time.perf_counter() - started_at) * 1e3
        return result

    async def _find_leader(self) -> NodeId:
        """The leader of a bank that began with one cluster; 0 if it has none, or began with several."""
        cluster, *others = self._topology.first_clusters
        return 0 if others else leaders_in(await self._admin.statuses()).get(cluster.id, 0)

    async def _wait_for_replicas(self, next_step: str) -> None:
        """Wait until the live replicas of clusters with a majority have applied all answered transactions."""
        clusters = [each for each in self._topology.clusters if each.has_majority(self._live_nodes)]
        try:
            await settle(self._admin, clusters, self._live_nodes, self._answered_tx_ids, SETTLE_TIMEOUT_S)
        except TimeoutError:
            self._notes.append(
                f"before {next_step}: not every live replica applied all answered decisions within "
                f"{SETTLE_TIMEOUT_S:g} s"
            )

    # --- commands ---------------------------------------------------------

    async def _run_concurrently(self, commands: Iterable[Command]) -> list[CommandResult]:
        """Run transfers and reads: in file order if they share an account, otherwise at the same time."""
        last_task_by_account: dict[AccountId, asyncio.Task[CommandResult]] = {}
        tasks: list[asyncio.Task[CommandResult]] = []
        async with asyncio.TaskGroup() as group:
            for command in commands:
                await self._concurrency_limit.acquire()
                predecessors = {
                    last_task_by_account[account]
                    for account in command.accounts
                    if account in last_task_by_account
                }
                task = group.create_task(self._execute_after(predecessors, command))
                for account in command.accounts:
                    last_task_by_account[account] = task
                tasks.append(task)
        return [task.result() for task in tasks]

    async def _execute_after(
        self, predecessors: set[asyncio.Task[CommandResult]], command: Command
    ) -> CommandResult:
        try:
            if predecessors:
                await asyncio.wait(predecessors)
            result = await self._execute(command)
            self._report_progress()
            return result
        finally:
            self._concurrency_limit.release()

    def _no_majority_reason(self, command: Command) -> str | None:
        for account in command.accounts:
            cluster = self._topology.cluster_by_id.get(self._client.directory.owner(account) or 0)
            if cluster is not None and not cluster.has_majority(self._live_nodes):
                return prints.no_majority_text(cluster, self._live_nodes)
        return None

    async def _execute(self, command: Command) -> CommandResult:
        no_majority_reason = self._no_majority_reason(command)
        level_name, at_us = command.level.name.lower(), time.time_ns() // 1_000
        result = CommandResult(
            command.text, level_name, command.kind, REFUSED, accounts=command.accounts, at_us=at_us
        )
        answer: ReadValues | TxResult
        try:
            if command.kind == "read":
                answer = await self._read(command, result, lacks_majority=no_majority_reason is not None)
            else:
                answer = await self._transfer(command, result)
        except (ClientError, ValueError) as error:
            result.reason = str(error)
        else:
            result.outcome, result.latency_ms = answer.outcome, answer.latency_ms
            result.reason = answer.detail or answer.reason
        if no_majority_reason is not None and not result.answered:
            result.reason = no_majority_reason
        return result

    async def _read(self, command: Command, result: CommandResult, lacks_majority: bool) -> ReadValues:
        deadline_s = self._deadline_s
        if lacks_majority and command.level in (Level.LINEARIZABLE, Level.LEASE):
            deadline_s = min(deadline_s, NO_MAJORITY_DEADLINE_S)
        is_ryw = command.level == Level.RYW  # read your writes
        read = await self._client.read(
            command.accounts,
            command.level,
            bound_ms=BOUND_MS_DEFAULT if command.level == Level.BOUNDED else 0,
            versions=self._seen_versions.versions(command.accounts) if is_ryw else (),
            deadline_s=deadline_s,
        )
        # Later RYW reads must see at least these versions.
        self._seen_versions.note_versions((account, version) for account, (version, _) in read.values.items())
        if read.outcome == "ok":
            _version, result.balance = read.values[command.accounts[0]]
            result.answered = True
        return read

    async def _transfer(self, command: Command, result: CommandResult) -> TxResult:
        sender, receiver = command.accounts
        legs = transfer_legs(sender, receiver, command.amount)
        tx_result = await submit_until(self._client, legs, self._deadline_s, keep=self._keep)
        self._seen_versions.note(tx_result.accounts)
        self._record_if_answered(tx_result)
        result.answered, result.tx = tx_result.final, str(tx_result.id)
        if tx_result.outcome == UNKNOWN:
            self._unresolved_transfers.append((result, tx_result))
        return tx_result

    def _record_if_answered(self, tx_result: TxResult) -> None:
        if tx_result.final:
            self._answered_tx_ids.add(str(tx_result.id))

    async def _resolve_transfers(self) -> None:
        """Get a final outcome for each unknown transfer whose coordinating cluster has a majority."""
        majority_clusters = self._clusters_with_majority()
        resolvable_transfers = [
            (command_result, tx_result)
            for command_result, tx_result in self._unresolved_transfers
            if tx_result.clusters[0] in majority_clusters  # the first cluster is the coordinator
        ]
        deadline_s = max(self._deadline_s, DEADLINE_S)
        answers = await asyncio.gather(
            *(
                self._client.resolve(tx_result.id, deadline_s=deadline_s)
                for _, tx_result in resolvable_transfers
            )
        )
        for (command_result, tx_result), answer in zip(resolvable_transfers, answers, strict=True):
            if answer.final:
                command_result.resolved = answer.outcome
                command_result.reason = answer.reason
                self._record_if_answered(answer)
                self._unresolved_transfers.remove((command_result, tx_result))
        await self._wait_for_replicas("the balances")

    # --- the report -------------------------------------------------------

    async def _read_balances(self) -> dict[str, dict[str, int]]:
        accounts_by_cluster: dict[ClusterId, list[AccountId]] = {}
        for account in self._test_set.accounts:
            cluster = self._client.directory.owner(account)
            if cluster is not None:
                accounts_by_cluster.setdefault(cluster, []).append(account)
        balances: dict[AccountId, dict[str, int]] = {}
        for cluster, accounts in accounts_by_cluster.items():
            members = self._topology.cluster_by_id[cluster].members
            for node, stored in (await prints.stored_accounts(self._admin, members, accounts)).items():
                for account, (balance, _) in stored.items():
                    balances.setdefault(account, {})[str(node)] = balance
        return {str(account): balances[account] for account in sorted(balances)}

    async def _read_views(self) -> list[dict[str, Any]]:
        return [
            {**view, "cluster": cluster, "slots": len(view["slots"])}
            for cluster, views in (await prints.new_views(self._admin)).items()
            for view in views
        ]

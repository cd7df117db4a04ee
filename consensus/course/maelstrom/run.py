"""Runs one Maelstrom test: starts the nodes, sends the workload under faults, and judges the answers."""

import asyncio
import random
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.course.judge.limits import limited
from consensus.course.judge.program import cancel_and_wait
from consensus.course.maelstrom.clients import Client, Load
from consensus.course.maelstrom.cluster import Cluster, NodeError, OnLog, SlowNodeError, running_cluster
from consensus.course.maelstrom.nemesis import KILL, PARTITION, PAUSE, Nemesis
from consensus.course.maelstrom.network import (
    TOPOLOGIES,
    Conditions,
    Message,
    MessageError,
    Network,
    Observer,
    OnMessage,
)
from consensus.course.maelstrom.operations import Body, Findings, quantiles_ms, quantiles_text
from consensus.course.maelstrom.recording import Recording
from consensus.course.maelstrom.services import services
from consensus.course.maelstrom.verdict import LostTime, Progress, Result
from consensus.course.maelstrom.workloads.base import Workload
from consensus.course.maelstrom.workloads.counters import Counter, GrowOnlyCounter
from consensus.course.maelstrom.workloads.kafka import Kafka
from consensus.course.maelstrom.workloads.registers import Registers
from consensus.course.maelstrom.workloads.sets import Broadcast, GrowOnlySet
from consensus.course.maelstrom.workloads.simple import Echo, UniqueIds
from consensus.course.maelstrom.workloads.transactions import RegisterTransactions, Transactions
from consensus.wording import counted

WORKLOADS: Final[dict[str, type[Workload]]] = {
    "echo": Echo,
    "unique-ids": UniqueIds,
    "broadcast": Broadcast,
    "g-set": GrowOnlySet,
    "g-counter": GrowOnlyCounter,
    "pn-counter": Counter,
    "lin-kv": Registers,
    "txn-list-append": Transactions,
    "txn-rw-register": RegisterTransactions,
    "kafka": Kafka,
}
START_S: Final = 30.0
RECOVERY_S: Final = 10.0
"""Time that the nodes get to converge after the load has stopped."""
RECOVERY_DELAYS: Final = 20
"""The extra time to converge on a network with latency, in mean message delays. It adds to ``RECOVERY_S``."""
PARTITION_INTERVALS_MIN: Final = 4
"""The least number of fault intervals in a run. An interval is the mean duration of a fault.

In a short run, the interval is shortened until this many fit.
"""


class Plan(msgspec.Struct, frozen=True):
    """What to run.

    Attributes:
        topology: which neighbours the ``broadcast`` workload suggests to each node; a key of ``TOPOLOGIES``.
        availability: the share of requests that must succeed.
        partition_s: the mean duration of a fault; 0 for none.
        faults: those of ``nemesis.FAULTS`` to inject.
        names: of the nodes, if not ``n0``, ``n1`` and so on.
        recovery_s: the wait before the final reads, if not the usual one.
    """

    workload: str
    command: Sequence[str]
    logs: Path
    nodes: int = 5
    clients: int = 5
    seconds: float = 10.0
    rate: float = 5.0
    conditions: Conditions = Conditions()
    partition_s: float = 0.0
    topology: str = "grid"
    availability: float | None = None
    memory_gb: float = 4.0
    recorded: bool = False
    faults: Sequence[str] = (PARTITION,)
    names: Sequence[str] = ()
    recovery_s: float | None = None


class Run:
    def __init__(self, plan: Plan, workload: Workload, rng: random.Random, on_message: OnMessage) -> None:
        self.plan = plan
        self.rng = rng
        self.workload = workload
        self.remarks = workload.findings.remarks
        self.nodes = list(plan.names) or [f"n{index}" for index in range(plan.nodes)]
        self._begin_ns = time.monotonic_ns()
        self.services = services(rng)
        client_names = [f"c{index}" for index in range(plan.clients + 1)]  # c0 is the setup client
        self.recording: Recording | None = None
        if plan.recorded:
            title = f"Maelstrom {plan.workload}, {counted(plan.nodes, 'node')}"
            self.recording = Recording(title, self.nodes, [*self.services, *client_names], self.clock_ns)
        observer = self.recording or Observer()
        self.network = Network(self.nodes, plan.conditions, rng, observer, on_message)
        self.setup_client, *self.clients = (Client(name, self.network, self.remarks) for name in client_names)
        self.load = Load(workload, rng, self.clock_ns, self.remarks)
        self.nemesis = Nemesis(self.nodes, rng, self.clock_ns, self._initialize, observer)
        self.lost_time = LostTime(self.clock_ns)
        self._load_period_ns = self._recovery_period_ns = (0, 0)
        self._final_findings = Findings()

    def clock_ns(self) -> int:
        return time.monotonic_ns() - self._begin_ns

    async def execute(self, cluster: Cluster) -> None:
        plan = self.plan
        for name, handler in self.services.items():
            self.network.join(name, partial(self._serve, cluster, handler))
        await self._initialize(self.nodes)
        turns = 2 if KILL in plan.faults and PAUSE in plan.faults else 1
        interval_s = min(plan.partition_s, plan.seconds / (turns * PARTITION_INTERVALS_MIN))
        tasks = (
            asyncio.create_task(self._send_load()),
            asyncio.create_task(self.nemesis.run(cluster, plan.faults if interval_s else (), interval_s)),
        )
        try:
            await asyncio.gather(*tasks)
        finally:
            self.nemesis.stop()
            await cancel_and_wait(*tasks)
        if self.workload.has_final_reads and self.load.turn_count:
            await self._read_finally()

    async def _initialize(self, nodes: Sequence[str]) -> None:
        await self._send_to_all("init", {node: {"node_id": node, "node_ids": self.nodes} for node in nodes})
        if self.plan.workload == "broadcast":
            neighbours = TOPOLOGIES[self.plan.topology](self.nodes)
            await self._send_to_all("topology", {node: {"topology": neighbours} for node in nodes})

    async def _send_load(self) -> None:
        begin_ns = self.clock_ns()
        await self.load.run(self.clients, self.nodes, self.plan.rate, self.plan.seconds, self.nemesis.down)
        self._load_period_ns = begin_ns, self.clock_ns()
        self.nemesis.stop()

    async def _read_finally(self) -> None:
        asks = [partial(self.load.perform_request, self.setup_client, node) for node in self.nodes]
        await self.workload.end_load(self.rng.choice(asks))
        recovery_s = self.plan.recovery_s
        if recovery_s is None:
            recovery_s = RECOVERY_S + RECOVERY_DELAYS * self.plan.conditions.latency_ms / 1e3
        begin_ns = self.clock_ns()
        await asyncio.sleep(recovery_s)
        self._final_findings = await self.workload.read_finally(asks, recovery_s)
        self._recovery_period_ns = begin_ns, self.clock_ns()

    def _serve(self, cluster: Cluster, handler: Any, message: Message) -> None:
        body = msgspec.json.decode(message.body)
        reply = handler(message.src, body)
        if "msg_id" in body:
            reply["in_reply_to"] = body["msg_id"]
        try:
            self.network.send(Message(message.dest, message.src, msgspec.Raw(msgspec.json.encode(reply))))
        except MessageError as error:
            cluster.fail(
                f"{message.src} sends requests to {message.dest} faster than it reads the answers: {error}"
            )

    async def _send_to_all(self, kind: str, bodies: dict[str, Body]) -> None:
        async def send_one(node: str, body: Body) -> Body | None:
            reply = await self.setup_client.ask(node, {"type": kind, **body}, START_S)
            self.network.release(node)  # from now on, the node also gets messages from other nodes
            return reply

        requests = [send_one(node, body) for node, body in bodies.items()]
        for node, reply in zip(bodies, await asyncio.gather(*requests), strict=True):
            if reply is None:
                rule = f"reply with type {kind}_ok, and copy the request's msg_id to in_reply_to"
                raise SlowNodeError(f"{node} did not answer {kind} within {START_S:g} s; {rule}")
            if reply.get("type") != f"{kind}_ok":
                raise NodeError(f"{node} answered {kind} with {msgspec.json.encode(reply).decode()[:200]}")

    def judge(self, error: NodeError | None, end_ns: int) -> Result:
        """Check the finished run. ``error`` is what stopped it early, at ``end_ns``."""
        plan, findings = self.plan, self.workload.findings
        result = Result(plan.workload, plan.nodes, counts=self.load.counts)
        self.workload.check()
        progress = Progress(findings, self.lost_time)
        last_period_ns = (end_ns - int(START_S * 1e9), end_ns)
        if isinstance(error, SlowNodeError) and self.lost_time.was_too_slow(*last_period_ns):
            progress.withhold(str(error), *last_period_ns)
        elif error is not None:
            result.failure = str(error)
        else:
            progress.check_load(self.load.turn_count, plan.rate * plan.seconds, *self._load_period_ns)
            progress.check_convergence(self._final_findings, *self._recovery_period_ns)
            misses = [
                miss
                for miss in self.load.misses
                if not self.nemesis.was_out(miss.operation.node, miss.operation.begin_ns, miss.until_ns)
            ]
            required_share = self.workload.availability if plan.availability is None else plan.availability
            progress.check_successes(self.load, misses, required_share)
            for fault in plan.faults if plan.partition_s else ():
                if not self.nemesis.counts[fault]:
                    findings.doubts.append(f"too few faults: no {fault} was injected; raise --time-limit")
        result.anomalies, result.found = findings.anomalies, dict(findings.counts)
        result.doubts, result.remarks = findings.doubts, self.remarks.take()
        self._add_figures(result)
        if self.recording is not None:
            captions = [(result.failure, 0)] if result.failure else []  # a time of 0 means now
            captions += zip((anomaly.text for anomaly in findings.anomalies), findings.times_ns, strict=True)
            self.recording.add_verdict(captions or [(f"No verdict: {doubt}", 0) for doubt in result.doubts])
        return result

    def _add_figures(self, result: Result) -> None:
        figures, network = result.figures, self.network
        for kind, latencies_ns in self.load.latencies_ns.items():
            result.latencies_ms[kind] = quantiles_ms(latencies_ns)
            figures[f"latency of {kind}"] = quantiles_text(result.latencies_ms[kind])
        result.latencies_ms |= self.workload.latencies_ms()
        figures |= self.workload.figures()
        if request_count := result.total():
            counts = {"between nodes": network.inter_node_message_count}
            counts |= {f"to {name}": count for name, count in network.service_message_counts.items()}
            for label, count in counts.items():
                if count:
                    figures[f"messages {label}"] = f"{count:,}, {count / request_count:.1f} for each request"
            # To Maelstrom, a poll and the commit that follows it are one operation.
            operation_count = request_count - sum(result.counts.get("commit_offsets", {}).values())
            result.messages = {
                "between_nodes": network.inter_node_message_count,
                "to_services": network.service_message_counts.total(),
                "msgs_per_op": round(network.server_message_count / operation_count, 2),
            }
            if network.server_message_count:
                figures["msgs-per-op"] = f"{result.messages['msgs_per_op']:.1f}"
        if self.nemesis.counts:
            figures["faults"] = ", ".join(
                f"{count} × {fault}" for fault, count in self.nemesis.counts.items()
            )


async def run_plan(
    plan: Plan,
    workload: Workload,
    rng: random.Random,
    on_log: OnLog,
    on_message: OnMessage = lambda event, message: None,
) -> tuple[Result, Recording | None]:
    run = Run(plan, workload, rng, on_message)
    failure, end_ns = None, 0
    try:
        async with (
            running_cluster(plan.command, run.nodes, run.network, plan.logs, on_log) as cluster,
            limited(cluster, plan.memory_gb),
        ):
            measure_task = asyncio.create_task(run.lost_time.measure(cluster.pids))
            run_task = asyncio.create_task(run.execute(cluster))
            try:
                awaited = (cluster.failure, measure_task, run_task)
                await asyncio.wait(awaited, return_when=asyncio.FIRST_COMPLETED)
                # Re-raise a node's failure if there is one, and otherwise any exception of the run itself.
                await next(future for future in awaited if future.done())
            finally:
                end_ns = run.clock_ns()
                await cancel_and_wait(run_task, measure_task)
    except NodeError as error:
        failure = error
    return await asyncio.to_thread(run.judge, failure, end_ns), run.recording

"""Runs one Maelstrom test: starts the nodes, sends the workload under faults, and judges the answers."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.course.judge.limits import limited
from consensus.course.judge.remarks import Remarks
from consensus.course.maelstrom.clients import Client, Load
from consensus.course.maelstrom.cluster import Cluster, NodeError, OnLog, running_cluster
from consensus.course.maelstrom.network import Conditions, Message, MessageError, Network
from consensus.course.maelstrom.operations import Body
from consensus.course.maelstrom.partitions import keep_partitioning
from consensus.course.maelstrom.recording import Recording
from consensus.course.maelstrom.services import services
from consensus.course.maelstrom.topologies import TOPOLOGIES
from consensus.course.maelstrom.workloads.base import Workload
from consensus.course.maelstrom.workloads.counters import Counter, GrowOnlyCounter
from consensus.course.maelstrom.workloads.registers import Registers
from consensus.course.maelstrom.workloads.sets import Broadcast, GrowOnlySet
from consensus.course.maelstrom.workloads.simple import Echo, UniqueIds
from consensus.course.maelstrom.workloads.transactions import Transactions
from consensus.verification.checker.verdict import Anomaly

WORKLOADS: Final[dict[str, type[Workload]]] = {
    "echo": Echo,
    "unique-ids": UniqueIds,
    "broadcast": Broadcast,
    "g-set": GrowOnlySet,
    "g-counter": GrowOnlyCounter,
    "pn-counter": Counter,
    "lin-kv": Registers,
    "txn-list-append": Transactions,
}
START_S: Final = 30.0
"""Timeout for the answers to ``init`` and ``topology``."""
RECOVERY_S: Final = 10.0
"""Time that the nodes get to converge after the load has stopped."""
RECOVERY_DELAYS: Final = 20
"""On a network with latency, ``RECOVERY_S`` is extended by this many mean message delays."""
FINAL_READ_INTERVAL_S: Final = 0.25
PARTITION_INTERVALS_MIN: Final = 4
"""The partition interval is shortened if necessary, so that a run lasts at least this many intervals."""


class Plan(msgspec.Struct, frozen=True):
    """What to run.

    Attributes:
        command: the command line that starts one node.
        rate: requests per second of all clients together.
        topology: which neighbours the ``broadcast`` workload suggests to each node; a key of ``TOPOLOGIES``.
        availability: the share of requests that must succeed.
        partition_s: the mean duration of a partition; 0 for none.
        logs: the folder for the standard error of the nodes.
        recorded: whether to keep the messages for a recording.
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


class Result(msgspec.Struct):
    """The outcome of a run.

    Attributes:
        failure: why the run was stopped early; "" if it was not.
        counts: number of requests by type and outcome (``ok``, ``fail``, or ``info`` for unknown).
        figures: statistics for the report, as label → formatted value.
        remarks: observations that are not violations.
    """

    workload: str
    nodes: int
    failure: str = ""
    anomalies: list[Anomaly] = []
    found: dict[str, int] = {}
    """Number of anomalies by kind. :attr:`anomalies` holds only the first few of each kind."""
    counts: dict[str, dict[str, int]] = {}
    figures: dict[str, str] = {}
    remarks: list[str] = []

    @property
    def ok(self) -> bool:
        return not self.failure and not self.anomalies

    def total(self, outcome: str = "") -> int:
        """Number of requests, or of requests with the given outcome."""
        return sum(
            count
            for count_by_outcome in self.counts.values()
            for counted_outcome, count in count_by_outcome.items()
            if not outcome or counted_outcome == outcome
        )


class Run:
    """The network, clients and services of one run.

    After the load, some workloads read from every node until the nodes have converged. These are the "final
    reads".

    Attributes:
        clients: the clients that send the load.
        setup_client: initializes the nodes, and sends the first round of final reads.
        retry_client: sends the later rounds of final reads. Its messages are not recorded.
        services: the request handler of each built-in service, such as a key-value store, by name.
    """

    def __init__(self, plan: Plan, workload: Workload, rng: random.Random) -> None:
        self.plan = plan
        self.rng = rng
        self.workload = workload
        self.remarks = Remarks()
        self.nodes = [f"n{index}" for index in range(plan.nodes)]
        self._begin_ns = time.monotonic_ns()
        self.services = services(rng)
        client_names = [f"c{index}" for index in range(plan.clients + 1)]  # c0 is the setup client
        self.recording: Recording | None = None
        if plan.recorded:
            title = f"Maelstrom {plan.workload}, {plan.nodes} node{'s' if plan.nodes > 1 else ''}"
            self.recording = Recording(title, self.nodes, [*self.services, *client_names], self.clock_ns)
        self.network = Network(self.nodes, plan.conditions, rng, self.recording)
        self.setup_client, *self.clients = (Client(name, self.network, self.remarks) for name in client_names)
        self.retry_client = Client("c", self.network, self.remarks)
        self.load = Load(workload, rng, self.clock_ns, self.remarks)

    def clock_ns(self) -> int:
        """The time since the start of the run."""
        return time.monotonic_ns() - self._begin_ns

    async def execute(self, cluster: Cluster) -> None:
        """Initialize the nodes, send the load, and check the nodes' final values."""
        for name, handler in self.services.items():
            self.network.join(name, partial(self._serve, cluster, handler))
        await self._send_to_all(
            "init", {node: {"node_id": node, "node_ids": self.nodes} for node in self.nodes}
        )
        if self.plan.workload == "broadcast":
            neighbours = TOPOLOGIES[self.plan.topology](self.nodes)
            await self._send_to_all("topology", {node: {"topology": neighbours} for node in self.nodes})
        partition_task = None
        if self.plan.partition_s:
            interval_s = min(self.plan.partition_s, self.plan.seconds / PARTITION_INTERVALS_MIN)
            partition_task = asyncio.create_task(
                keep_partitioning(self.network, self.nodes, interval_s, self.rng)
            )
        try:
            await self.load.run(self.clients, self.nodes, self.plan.rate, self.plan.seconds)
        finally:
            if partition_task is not None:
                partition_task.cancel()
                await asyncio.gather(partition_task, return_exceptions=True)
        await self._await_convergence()

    def _serve(self, cluster: Cluster, handler: Any, message: Message) -> None:
        """Answer a request to a service."""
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
        """Send each node a request of type ``kind`` with its entry of ``bodies``, and wait for all answers.

        Raises:
            NodeError: a node did not answer, or answered incorrectly.
        """

        async def send_one(node: str, body: Body) -> Body | None:
            reply = await self.setup_client.ask(node, {"type": kind, **body}, START_S)
            self.network.release(node)  # from now on, the node also gets messages from other nodes
            return reply

        requests = [send_one(node, body) for node, body in bodies.items()]
        for node, reply in zip(bodies, await asyncio.gather(*requests), strict=True):
            if reply is None:
                rule = f"reply with type {kind}_ok, and copy the request's msg_id to in_reply_to"
                raise NodeError(f"{node} did not answer {kind} within {START_S:g} s; {rule}")
            if reply.get("type") != f"{kind}_ok":
                raise NodeError(f"{node} answered {kind} with {msgspec.json.encode(reply).decode()[:200]}")

    async def _await_convergence(self) -> None:
        """Read from every node until all return correct values or the recovery time expires."""
        final_request = self.workload.final_request
        if final_request is None:
            return
        delay_s = self.plan.conditions.latency_ms / 1e3
        end_s = time.monotonic() + RECOVERY_S + RECOVERY_DELAYS * delay_s
        reading_client = self.setup_client
        while True:
            is_repeated = reading_client is self.retry_client
            reads = await asyncio.gather(
                *(
                    self.load.perform_request(reading_client, node, final_request, is_repeated=is_repeated)
                    for node in self.nodes
                )
            )
            findings = self.workload.check_final_reads(reads)
            if not findings.anomalies or time.monotonic() >= end_s:
                break
            await asyncio.sleep(FINAL_READ_INTERVAL_S)
            reading_client = self.retry_client
        self.workload.findings.merge(findings)


async def run_plan(
    plan: Plan, workload: Workload, rng: random.Random, on_log: OnLog
) -> tuple[Result, Recording | None]:
    """Run the test that ``plan`` describes. ``on_log`` receives each line of the nodes' standard error.

    Returns the result and the recording. The recording is None unless the plan asks for one.

    Raises:
        OSError: a log cannot be written.
    """
    run = Run(plan, workload, rng)
    failure = ""
    try:
        async with (
            running_cluster(plan.command, run.nodes, run.network, plan.logs, on_log) as cluster,
            limited(cluster, plan.memory_gb),
        ):
            run_task = asyncio.create_task(run.execute(cluster))
            try:
                await asyncio.wait((run_task, cluster.failure), return_when=asyncio.FIRST_COMPLETED)
                # Re-raise a node's failure if there is one, and otherwise any exception of the run itself.
                await (cluster.failure if cluster.failure.done() else run_task)
            finally:
                run_task.cancel()
                await asyncio.gather(run_task, return_exceptions=True)
    except NodeError as error:
        failure = str(error)
    return await asyncio.to_thread(_judge_run, run, failure), run.recording


def _judge_run(run: Run, failure: str) -> Result:
    """Check a finished run and build its result. ``failure`` says why it was stopped early, or is empty."""
    run.workload.check()
    findings = run.workload.findings
    result = Result(run.plan.workload, run.plan.nodes, failure, counts=run.load.counts)
    request_count, success_count = result.total(), result.total("ok")
    required_share = run.plan.availability
    if required_share is not None and success_count < required_share * request_count:
        text = f"{success_count:,} of {request_count:,} requests succeeded"
        text += f"; at least {required_share:.1%} should have"
        findings.add("unavailable", text)
    result.anomalies, result.found = findings.anomalies, dict(findings.counts)
    node_message_count = run.network.inter_node_message_count
    if request_count and node_message_count:
        result.figures["messages between nodes"] = (
            f"{node_message_count:,}, {node_message_count / request_count:.1f} for each request"
        )
    result.figures |= run.workload.figures()
    result.remarks = run.remarks.take()
    if run.recording is not None:
        captions = [
            (anomaly.text, at_ns)
            for anomaly, at_ns in zip(findings.anomalies, findings.times_ns, strict=True)
        ]
        if failure:
            captions.insert(0, (failure, 0))  # a time of 0 means now
        run.recording.add_verdict(captions)
    return result

"""The clients of a Maelstrom run, which send requests to nodes at a given rate and wait for the answers."""

import asyncio
import itertools
import random
import time
from collections.abc import Callable, Container, Sequence
from functools import partial
from typing import Final, NamedTuple

import msgspec

from consensus.course.judge.remarks import Remarks
from consensus.course.maelstrom.network import Head, Message, MessageError, Network
from consensus.course.maelstrom.operations import Body, Operation, compact_json
from consensus.course.maelstrom.workloads.base import Workload

STRAY_MAX: Final = 100_000
"""The run is stopped once a client receives more than this many messages that answer no request."""
CATCH_UP_S: Final = 0.1
"""How far the clients may fall behind their schedule of requests and still catch up.

Requests that were due earlier are skipped. Sending them all would far exceed the requested rate.
"""
DOWN_POLL_S: Final = 0.05


class Client:
    def __init__(self, name: str, network: Network, remarks: Remarks) -> None:
        self.name = name
        self._network = network
        self._remarks = remarks
        self._last_msg_id = 0
        self._pending_answers: dict[int, asyncio.Future[Body]] = {}
        self._stray_count = 0
        network.join(name, self._receive, is_client=True)

    async def ask(self, node: str, body: Body, timeout_s: float) -> Body | None:
        """Send a request. Return the body of the answer (which may be an error), or None on a timeout."""
        self._last_msg_id += 1
        msg_id = self._last_msg_id
        answer: asyncio.Future[Body] = asyncio.get_running_loop().create_future()
        self._pending_answers[msg_id] = answer
        encoded_body = msgspec.json.encode({**body, "msg_id": msg_id})
        self._network.send(Message(self.name, node, msgspec.Raw(encoded_body)))
        try:
            await asyncio.wait((answer,), timeout=timeout_s)
            return answer.result() if answer.done() else None
        finally:
            del self._pending_answers[msg_id]

    def _receive(self, message: Message) -> None:
        request_id = msgspec.json.decode(message.body, type=Head).in_reply_to
        answer = self._pending_answers.get(request_id) if type(request_id) is int else None
        if answer is not None and not answer.done():
            answer.set_result(msgspec.json.decode(message.body))
            return
        self._stray_count += 1
        if self._stray_count > STRAY_MAX:
            raise MessageError(f"{STRAY_MAX:,} messages to {self.name} were late, duplicate or unsolicited")
        is_late_or_duplicate = type(request_id) is int and 0 < request_id <= self._last_msg_id
        if not is_late_or_duplicate:
            rule = "a message to a client answers no request; copy the msg_id of the request to in_reply_to"
            self._remarks.add(rule, f"{message.src}: {compact_json(msgspec.json.decode(message.body))}")


class Miss(NamedTuple):
    """A request that failed or timed out, with the period in which a slow machine would excuse that.

    The period ends when the failure was clear, and is at least one timeout long.
    """

    operation: Operation
    since_ns: int
    until_ns: int


class Load:
    """Sends the requests of a workload, and counts their outcomes.

    Attributes:
        counts: number of requests by type and outcome: ``ok``, ``fail``, or ``info`` for an unknown outcome.
        turn_count: what the rate counts. A turn is one request, or in ``kafka`` a poll with its commit.
        latencies_ns: of the successful requests, by type.
    """

    def __init__(
        self, workload: Workload, rng: random.Random, clock_ns: Callable[[], int], remarks: Remarks
    ) -> None:
        self.counts: dict[str, dict[str, int]] = {}
        self.turn_count = 0
        self.latencies_ns: dict[str, list[int]] = {}
        self.misses: list[Miss] = []
        self._workload = workload
        self._rng = rng
        self._clock_ns = clock_ns
        self._remarks = remarks
        self._next_request_at_s = 0.0

    async def run(
        self,
        clients: Sequence[Client],
        nodes: Sequence[str],
        rate: float,
        seconds: float,
        down: Container[str] = (),
    ) -> None:
        """Send ``rate`` requests per second, from all clients together, for the given number of seconds.

        Each client always uses the same node, and waits while that node is in ``down``.
        """
        end_s = time.monotonic() + seconds
        self._next_request_at_s = time.monotonic()
        client_node_pairs = zip(clients if rate else (), itertools.cycle(nodes), strict=False)
        await asyncio.gather(
            asyncio.sleep(seconds),
            *(self._run_client(client, node, rate, end_s, down) for client, node in client_node_pairs),
        )

    async def _run_client(
        self, client: Client, node: str, rate: float, end_s: float, down: Container[str]
    ) -> None:
        ask = partial(self.perform_request, client, node)
        while (now_s := time.monotonic()) < end_s:
            if node in down:
                await asyncio.sleep(DOWN_POLL_S)
                continue
            # Take the next slot in the schedule that all clients share. Its gaps average 1 / rate.
            send_at_s = max(self._next_request_at_s, now_s - CATCH_UP_S)
            self._next_request_at_s = send_at_s + self._rng.uniform(0, 2 / rate)
            if send_at_s >= end_s:
                return
            await asyncio.sleep(send_at_s - now_s)
            if node not in down:
                self.turn_count += 1
                await self._workload.take_turn(client.name, ask)

    async def perform_request(self, client: Client, node: str, request: Body) -> Operation:
        timeout_s = self._workload.timeout_s
        operation = Operation(client.name, node, request, self._clock_ns())
        reply = await client.ask(node, request, timeout_s)
        now_ns = self._clock_ns()
        if reply is None:
            self._remarks.add(f"no answer within {timeout_s:g} s", operation.describe())
        else:
            operation.record_answer(reply, now_ns)
            if reply.get("type") == "error":
                self._remarks.add(f"error {reply.get('code')}", compact_json(reply))
        self._workload.record(operation)
        self.counts.setdefault(operation.kind, {"ok": 0, "fail": 0, "info": 0})[operation.outcome] += 1
        if operation.outcome == "ok":
            self.latencies_ns.setdefault(operation.kind, []).append(now_ns - operation.begin_ns)
        else:
            since_ns = min(operation.begin_ns, now_ns - int(timeout_s * 1e9))
            self.misses.append(Miss(operation, since_ns, now_ns))
        return operation

"""Writes the sample traces that the tests share. Run it as ``python tests/trace/make_fixtures.py``.

To *fold* events is to apply them, in order, to the state that the pages show. Each sample has two files:

* ``<name>.ndjson`` is the recording.
* ``<name>.states.json`` holds ``[q, state]`` pairs: the folded state after the event with order number ``q``.

``test_fold.py`` checks the Python fold against these files, and ``tests/web/reducer.test.mjs`` checks the
JavaScript fold. After changing the fold, run this script and review the diff before you commit it.

:mod:`consensus.trace.events` explains the kinds of events and the short names of their fields.
"""

import json
import random
from pathlib import Path
from typing import Any

from consensus.trace.events import Numbering, header, hist_index
from consensus.trace.fold import begin, fold
from consensus.trace.schema import problems

TRACES = Path(__file__).parent.parent / "data" / "traces"
START_US = 1_750_000_000_000_000
TOPOLOGY = {
    "clusters": [
        {"id": number, "nodes": [3 * number - 2, 3 * number - 1, 3 * number], "first": 3000 * number - 2999,
         "last": 3000 * number}
        for number in (1, 2, 3)
    ]
}  # fmt: skip
STATES_PER_FIXTURE = 8
"""Approximate number of expected states that are written for each sample."""


def valid(event: dict[str, Any]) -> dict[str, Any]:
    assert problems(event) == []
    return event


class TraceBuilder:
    """Collects events with a simulated clock."""

    def __init__(self) -> None:
        self.now = START_US
        self.events: list[dict[str, Any]] = []
        self.count_by_node: dict[int, int] = {}
        self.incarnation = 1

    def emit(self, kind: str, node: int = 0, **fields: Any) -> None:
        """Append an event. ``node`` is the reporting node, or 0 for the Django site."""
        event: dict[str, Any] = {"k": kind, "ts": self.now, **fields}
        if node:
            self.count_by_node[node] = self.count_by_node.get(node, 0) + 1
            # `ns` numbers the events of one node, and `cl` is its cluster.
            event |= {
                "n": node,
                "inc": self.incarnation,
                "ns": self.count_by_node[node],
                "cl": (node + 2) // 3,
            }
        self.events.append(valid(event))

    def wait(self, ms: float) -> None:
        self.now += int(ms * 1000)

    def report_status(self, node: int, status: dict[str, Any], **fields: Any) -> None:
        """Emit an ``agg`` event: a node's status and statistics for a window of 100 ms."""
        self.emit("agg", node, window=100, nodes={str(node): status}, **fields)

    def transfer(self, tx: str, slot: int, leader: int, ballot: list[int], accounts: tuple[int, int]) -> None:
        """Emit the events of a transfer of 1 that commits within the cluster of ``leader``."""
        sender, receiver = accounts
        self.emit("tx.submit", leader, tx=tx, **{"from": sender, "to": receiver}, amt=1)
        for node in range(leader, leader + 3):
            self.wait(0.4)
            self.emit("paxos.accepted", node, s=slot, b=ballot, count=1)
        self.emit("paxos.chosen", leader, s=slot, b=ballot)
        for node in range(leader, leader + 3):
            self.wait(0.3)
            self.emit("paxos.applied", node, s=slot)
            self.emit("tx.apply", node, tx=tx, s=slot, outcome="committed", why="")
        self.emit("tx.reply", leader, tx=tx, outcome="committed", why="", ms=2.25, s=slot, b=ballot)


def failover() -> list[dict[str, Any]]:
    """Nine nodes start and transfers commit. Then leader 1 fails, node 2 takes over, and node 1 recovers."""
    trace = TraceBuilder()
    for node in range(1, 10):
        trace.emit("node.up", node)
        leader = 3 * ((node + 2) // 3) - 2
        trace.emit("paxos.leader", node, b=[1, leader], leader=leader, w=0)
    for slot in range(1, 4):
        trace.wait(40)
        trace.transfer(f"aa-{slot}", slot, 1, [1, 1], (1000 + slot, 1100 + slot))
    trace.emit("ctl", actor="viewer", cmd="fail", args={"node": 1}, result="ok")
    trace.emit("node.fail", 1)
    trace.wait(150)
    trace.emit("timer.fire", 2, name="election")
    trace.emit("paxos.ballot", 2, b=[2, 2], since_ms=150.5)
    trace.emit("paxos.ballot", 3, b=[2, 2])
    trace.wait(2)
    for node in (2, 3):
        trace.emit("paxos.leader", node, b=[2, 2], leader=2, w=3)
    trace.emit("tx.submit", 2, tx="aa-4", **{"from": 1001, "to": 1002}, amt=500)
    trace.emit("tx.apply", 2, tx="aa-4", s=5, outcome="aborted", why="insufficient_funds", b=[2, 2])
    trace.emit("tx.apply", 3, tx="aa-5", s=6, outcome="committed", **{"from": 7, "to": 8}, amt=3)
    trace.emit("tx.reply", 2, tx="aa-4", outcome="aborted", why="insufficient_funds", ms=1.5)
    trace.wait(300)
    trace.emit("node.recover", 1)
    trace.emit("paxos.leader", 1, b=[2, 2], leader=2, w=4)
    trace.report_status(2, {"role": "leader", "state": "up", "ballot": [2, 2], "leader": 2, "watermark": 5,
                            "applied": 5, "proposed": 5, "lag": 0, "queue": 0, "in_flight": 0})  # fmt: skip
    return trace.events


def faults() -> list[dict[str, Any]]:
    """Link cuts and delays, a pause, a kill, a late status of the killed node, a gap, checks and a reset."""
    trace = TraceBuilder()
    for node in (1, 2, 3):
        trace.emit("node.up", node)
    trace.emit("paxos.leader", 1, b=[1, 1], leader=1, w=0)
    trace.emit("link.cut", a=1, b=2, delay=0, loss=0)
    trace.emit("link.cut", a=1, b=2, delay=0, loss=0)
    trace.emit("link.cut", a=2, b=1, delay=40, loss=0)
    trace.emit("link.heal", a=1, b=2)
    trace.emit("link.heal", a=1, b=3)
    trace.emit("node.pause", 3)
    trace.report_status(3, {"role": "follower", "state": "up", "applied": 7, "watermark": 7})
    trace.emit("agg", window=100, nodes={"3": {"role": "follower", "state": "up", "applied": 8}})
    trace.emit("node.down", 2, why="killed by a person")
    trace.report_status(2, {"role": "leader", "state": "up", "ballot": [9, 2]})
    trace.emit("gap", **{"from": 10, "to": 14})
    trace.emit("check", name="total", ok=True)
    trace.emit("check", name="total", ok=True, detail="90,000")
    trace.emit("check", name="replicas", ok=False, detail="n2 differs at slot 5")
    trace.emit("mark", text="before the reset")
    trace.emit("paxos.applied", 99, s=4)  # a node that is not in the topology
    trace.incarnation = 2  # the bank is reset
    trace.emit("paxos.leader", 1, b=[1, 1], leader=1, w=0)
    trace.incarnation = 1  # late events from before the reset
    trace.emit("paxos.leader", 3, b=[5, 3], leader=3, w=9)
    trace.emit("hg.quality", plan="p", km1=3, imbalance=0.02)
    # The followers report the election before the leader does, because their telemetry leaves first.
    trace.wait(900)
    trace.emit("paxos.leader", 1, b=[6, 2], leader=2, w=9)
    trace.emit("paxos.ballot", 2, b=[6, 2], why="heartbeat_timeout", since_ms=120.5)
    trace.emit("paxos.leader", 2, b=[6, 2], leader=2, w=9, quorum=[1, 2])
    trace.incarnation = 2
    trace.emit("tx.submit", 1, tx="bulk-1", bulk=3000, amt=1, **{"from": 7, "to": 12})
    trace.emit("tx.apply", 1, tx="bulk-1", s=1, outcome="committed", bulk=2990)
    convoy = f"{b'convoy'.hex()}-1"
    trace.emit("convoy.lock", 1, tx=convoy, s=1, accounts=[7])
    trace.emit("convoy.apply", 1, tx=convoy, s=1, outcome="committed")
    trace.emit("tx.apply", 2, tx=convoy, s=1, outcome="committed")  # as release 0.6 recorded it
    trace.report_status(1, {"role": "leader", "state": "up", "watermark": 1, "unchosen": [2, 1, 1]})
    return trace.events


def experiments() -> list[dict[str, Any]]:
    """Background (ambient) transfers, one user's transfer, and two experiments that overlap."""
    trace = TraceBuilder()
    trace.emit("ambient", mode="on", rate=10)
    # A transaction id starts with the session id in hex: "keep" for users, "ambi" for background traffic.
    trace.transfer("6b656570-1", 1, 1, [1, 1], (21, 700))
    for slot in range(2, 28):
        trace.transfer(f"616d6269-{slot}", slot, 1, [1, 1], (2950 + slot, 2951 + slot))
    benchmark = {"what": "benchmark", "title": "communities", "path": "/benchmarks/4/"}
    redistribution = {
        "what": "redistribution",
        "title": "Redistribution ab12",
        "path": "/redistributions/ab12/",
    }
    trace.emit("experiment", phase="begin", **benchmark)
    trace.emit("ambient", mode="silent", rate=10, why="communities")
    trace.wait(400)
    trace.emit("experiment", phase="begin", **redistribution)
    trace.emit("experiment", phase="begin", **benchmark)
    trace.emit("experiment", phase="end", **benchmark)
    trace.emit("experiment", phase="end", **redistribution)
    trace.emit("experiment", phase="end", **redistribution)
    trace.emit("ambient", mode="on", rate=10)
    return trace.events


def traffic() -> list[dict[str, Any]]:
    """Four minutes of statistics from three leaders, enough to overflow the state's bounded lists."""
    trace, rng = TraceBuilder(), random.Random(7)
    slot_by_leader = {1: 0, 4: 0, 7: 0}
    for step in range(240):
        for leader in slot_by_leader:
            slot_by_leader[leader] += 1
            hist: dict[str, int] = {}
            for _ in range(3):
                bucket = str(hist_index(rng.uniform(50, 40_000)))
                hist[bucket] = hist.get(bucket, 0) + 1
            links = {
                f"{leader}>{leader + offset}": {"accept": 1, "heartbeat": rng.randint(2, 5)}
                for offset in (1, 2)
            }
            status = {"role": "leader", "state": "up", "ballot": [1, leader], "queue": rng.randint(0, 4),
                      "watermark": slot_by_leader[leader], "applied": slot_by_leader[leader]}  # fmt: skip
            trace.report_status(
                leader, status, links=links, hist=hist, tx={"committed": 3, "aborted": step % 2}
            )
        if step % 2:
            trace.transfer(f"bb-{step}", slot_by_leader[1], 1, [1, 1], (step + 1, step + 2))
        trace.wait(1000)
        if step % 50 == 49:
            # Two reports arrive late, by 3 and by 23 seconds.
            trace.now -= 3_000_000
            trace.emit("agg", 4, window=100, tx={"reads": 2})
            trace.now -= 20_000_000
            trace.emit("agg", 4, window=100, tx={"reads": 5})
            trace.now += 23_000_000
    return trace.events


def heat() -> list[dict[str, Any]]:
    """Over a minute of account usage, with more busy accounts than the state keeps, and then a reset."""
    trace, rng = TraceBuilder(), random.Random(8)
    for step in range(40):
        for node in (1, 4, 7):
            # Usage is counted in bins of 100 accounts, so each cluster has 30 bins.
            first_bin = 30 * (node // 3)
            bins = sorted(rng.sample(range(first_bin, first_bin + 30), 6))
            busiest_accounts = sorted(
                rng.sample(range(100 * first_bin + 1, 100 * first_bin + 3_001), 10 if step % 8 else 30)
            )
            top_accounts = [[account, 40 - rank // 2] for rank, account in enumerate(busiest_accounts)]
            uses_by_bin = {str(bin_index): rng.randint(1, 500) for bin_index in bins}
            trace.emit("agg", node, window=2000, heat=uses_by_bin, topk=top_accounts)
            trace.wait(3)
        trace.transfer(f"ab-{step}", step + 1, 1, [1, 1], (7, 8))
        trace.wait(1_980)
        if step % 13 == 12:
            # Two reports arrive late, by 4 and by 24 seconds.
            trace.now -= 4_000_000
            trace.emit("agg", 2, window=2000, heat={"3": 5})
            trace.now -= 20_000_000
            trace.emit("agg", 2, window=2000, heat={"3": 700}, topk=[[301, 700]])
            trace.now += 24_000_000
    trace.incarnation = 2  # the bank is reset
    trace.emit("agg", 4, window=2000, heat={"89": 1}, topk=[[9_000, 1]])
    return trace.events


class PaxosMessages:
    """Adds the messages of cluster 1 to a trace, each as a send event and a receive event."""

    def __init__(self, trace: TraceBuilder) -> None:
        self.trace = trace
        self.message_count = 0

    def message(
        self, type_name: str, sender: int, receiver: int, delay_ms: float = 0.3, **fields: Any
    ) -> None:
        """Emit one message. A negative delay means that the receiver's clock is behind: it reports first."""
        self.message_count += 1
        fields = {"mid": f"c.{self.message_count}", "m": type_name, "bytes": 40, "to": receiver, **fields}
        reports = [("msg.send", sender, 0.0), ("msg.recv", receiver, delay_ms)]
        if delay_ms < 0:
            reports.reverse()
        for kind, reporter, offset_ms in reports:
            self.trace.wait(offset_ms)
            self.trace.emit(kind, reporter, **fields)
            self.trace.events[-1]["n"] = sender  # `n` is the sender, also in the receiver's event
            self.trace.wait(-offset_ms)
        self.trace.wait(abs(delay_ms))

    def replicate_slot(self, slot: int, leader: int, ballot: list[int], followers: tuple[int, ...]) -> None:
        """Emit the accept and commit rounds of a slot. Only ``followers`` receive the messages."""
        trace = self.trace
        trace.emit("paxos.accepted", leader, s=slot, b=ballot)
        for node in followers:
            self.message("accept", leader, node, s=slot, b=ballot, w=slot - 1)
            trace.emit("paxos.accepted", node, s=slot, b=ballot)
            self.message("accepted", node, leader, -0.2, s=slot, b=ballot)
        if followers:
            trace.emit("paxos.chosen", leader, s=slot, b=ballot)
            trace.emit("paxos.applied", leader, s=slot, has=["transfer"], count=1)
        for node in followers:
            self.message("commit", leader, node, s=slot, b=ballot, w=slot)
            trace.emit("paxos.chosen", node, s=slot, b=ballot)
            trace.emit("paxos.applied", node, s=slot, has=["transfer"], count=1)


def consensus() -> list[dict[str, Any]]:
    """Paxos with its messages. Leader 1 fails during slot 3, and node 2 proposes that slot again.

    Many more slots and ballots follow, enough to overflow the state's bounded lists.
    """
    trace = TraceBuilder()
    network = PaxosMessages(trace)
    for node in (1, 2, 3):
        trace.emit("paxos.ballot", node, b=[1, 1])
        trace.emit("paxos.leader", node, b=[1, 1], leader=1, w=0)
    for slot in (1, 2):
        network.replicate_slot(slot, 1, [1, 1], (2, 3))
        trace.wait(100)
    trace.emit("tx.apply", 2, tx="cc-1", s=2, outcome="committed")
    trace.emit("tx.lock", 3, tx="cc-2", s=2, accounts=[7])
    trace.emit("paxos.accepted", 1, s=3, b=[1, 1])
    network.message("accept", 1, 2, s=3, b=[1, 1])
    trace.emit("paxos.accepted", 2, s=3, b=[1, 1])
    trace.emit("msg.drop", 1, mid="", to=3, m="accept", bytes=40, s=3, b=[1, 1], why="cut")
    trace.emit("node.fail", 1)
    trace.wait(140)
    trace.emit("timer.fire", 2, name="election", since_ms=140.5, silent=1)
    network.message("prevote", 2, 3, b=[2, 2], w=2)
    network.message("prevote", 3, 2, b=[2, 2], granted=True)
    trace.emit("paxos.ballot", 2, b=[2, 2], why="heartbeat_timeout", since_ms=141.5, silent=1)
    trace.emit("paxos.ballot", 3, b=[1, 3])
    network.message("prepare", 2, 3, b=[2, 2], w=2)
    trace.emit("paxos.ballot", 3, b=[2, 2])
    network.message("promise", 3, 2, b=[2, 2], w=2, again=[3])
    trace.emit("paxos.leader", 2, b=[2, 2], leader=2, w=2, quorum=[2, 3], again=[3])
    network.message("newview", 2, 3, b=[2, 2], w=2, first=3, last=3)
    trace.emit("paxos.leader", 3, b=[2, 2], leader=2, w=2)
    network.replicate_slot(3, 2, [2, 2], (3,))
    network.message("heartbeat", 2, 3, b=[2, 2])
    network.message("tx.prepare", 2, 4, tx="cc-2")
    trace.emit("paxos.leader", 1, b=[2, 2], leader=0, w=2)
    trace.emit("paxos.applied", 99, s=3)
    trace.report_status(
        3, {"role": "follower", "state": "up", "ballot": [2, 2], "watermark": 3, "applied": 3}
    )
    for slot in range(4, 64):
        network.replicate_slot(slot, 2, [2, 2], (3,))
        trace.report_status(2, {"role": "leader", "state": "up", "watermark": slot, "applied": slot})
        trace.wait(200)
    trace.emit("paxos.accepted", 3, s=9, b=[2, 2])
    trace.emit("paxos.accepted", 3, s=63, b=[2, 1])
    trace.report_status(
        1, {"role": "follower", "state": "up", "ballot": [2, 2], "watermark": 60, "applied": 40}
    )
    for number in range(3, 30):
        trace.emit("paxos.ballot", 3, b=[number, 3], why="heartbeat_timeout")
    trace.emit("paxos.ballot", 1, b=[1, 1])
    return trace.events


def moves() -> list[dict[str, Any]]:
    """Timers, the hypergraph partitioner's progress (``hg.*``), account migrations and shard map epochs."""
    trace = TraceBuilder()
    for number in range(12):
        trace.emit("timer.set", 1, name=f"timer {number}", due=trace.now + 5_000)
        trace.wait(1)
    trace.emit("timer.fire", 1, name="timer 3")
    trace.emit("timer.cancel", 1, name="timer 4")
    trace.emit("timer.fire", 99, name="election")
    trace.emit("hg.snapshot", plan="p1")
    for level in (3, 2, 1):
        trace.emit("hg.level", plan="p1", level=level)
        trace.emit("hg.moves", plan="p1", moves=[[level, 1, 2, 5], [level + 10, 2, 1, 4]])
        trace.emit("hg.quality", plan="p1", km1=100 * level, imbalance=0.01 * level)
    trace.emit("hg.level", plan="p2", level=4, vertices=120, trial=True)
    trace.emit("hg.moves", plan="p2", moves=[[1, 1, 2, 3]], count=200, trial=True)
    trace.emit("mig.plan", plan="p1")
    trace.emit("mig.start", plan="p1", batch=1)
    trace.emit("mig.chunk", plan="p1", batch=1)
    trace.emit("mig.chunk", plan="p1", batch=1)
    trace.emit("mig.flip", plan="p1", batch=1)
    trace.emit("map.epoch", epoch=3)
    trace.emit("map.epoch", epoch=2)
    # Batch 7 completes, batch 8 aborts, and batch 9 stays in progress.
    for batch, final_kind in ((7, "mig.done"), (8, "mig.abort"), (9, "")):
        fields = {"plan": "p1", "batch": batch, "part": batch, "to": 2, "accounts": [2007, 2000 + batch]}
        for kind in ("mig.start", "mig.flip" if final_kind == "mig.done" else "", final_kind):
            if kind:
                trace.emit(kind, 1, **fields)
    for batch in range(40):
        trace.emit("mig.start", 4, plan="p1", batch=batch, to=1, accounts=list(range(batch, batch + 70)))
    trace.emit("mig.done", plan="p1")
    trace.emit("mig.chunk", plan="p1", batch=2)
    for number in range(2, 14):
        trace.emit("mig.plan", plan=f"p{number}")
    trace.emit("mig.abort", plan="p13", why="participant_unavailable")
    emit_owner_changes(trace)
    return trace.events


def emit_owner_changes(trace: TraceBuilder) -> None:
    """Accounts move to another cluster and back, with events out of order. A reset follows.

    In ``map.moved``, the site reports owners directly, as a flat list of triples: account, cluster, epoch.
    """
    trace.emit("map.moved", rows=[40, 2, 1, 41, 3, 4, 5_001, 1, 2])
    outbound_batch = {"plan": "p14", "batch": 50, "part": 1, "to": 2, "accounts": [50, 51]}
    return_batch = {"plan": "p14", "batch": 51, "part": 2, "to": 1, "accounts": [50]}
    trace.emit("mig.start", 1, **outbound_batch)
    trace.emit("mig.flip", 1, **outbound_batch, epochs=[1, 1])
    trace.emit("mig.start", 4, **return_batch)
    # The second move's destination reports first, ahead of its source and of the first move's destination.
    trace.emit("map.epoch", 1, epoch=4, accounts=[50], epochs=[2])
    trace.emit("map.epoch", 4, epoch=4, accounts=[50, 51], epochs=[1, 1])
    trace.emit("mig.flip", 4, **return_batch, epochs=[2])
    trace.emit("mig.done", 1, **outbound_batch)
    trace.emit("map.moved", rows=[40, 3, 2, 41, 1, 3, 50, 2, 1])
    # Events as an earlier version wrote them, without `epochs`.
    trace.emit("mig.flip", 7, plan="p15", batch=52, to=2, accounts=[41, 7_000])
    trace.emit("map.epoch", 4, epoch=6, accounts=[41, 7_000])
    trace.emit("map.opened", rows=[9_000, 0, 9_010, 3])
    trace.wait(1)
    trace.incarnation = 2  # the bank is reset
    trace.emit("mig.start", 1, plan="p16", batch=1, to=3, accounts=[60])
    trace.emit("mig.flip", 1, plan="p16", batch=1, to=3, accounts=[60], epochs=[1])
    trace.emit("map.moved", inc=1, rows=[61, 2, 9])


def named() -> list[dict[str, Any]]:
    """A third-party program that has its own node names and message types. One message is lost."""
    trace = TraceBuilder()
    for node in (0, 1):
        trace.emit("node.up", n=node)
    messages = (("add", 1_000, 0), ("gossip", 0, 1), ("prepare", 1, 0))
    for number, (type_name, sender, receiver) in enumerate(messages):
        message = {"n": sender, "to": receiver, "m": type_name, "mid": str(number), "bytes": 2, "body": "{}"}
        trace.wait(1)
        if type_name == "gossip":
            trace.emit("msg.drop", **message, why="cut")
            continue
        trace.emit("msg.send", **message)
        trace.wait(2)
        trace.emit("msg.recv", **message)
    return trace.events


NODE_NAMES = {"0": "n0", "1": "n1", "1000": "c1"}
NAMED_TOPOLOGY = {"clusters": [{"id": 1, "nodes": [0, 1, 1_000], "first": 0, "last": 0, "names": NODE_NAMES}]}


def write(name: str, events: list[dict[str, Any]], topology: dict[str, Any] = TOPOLOGY) -> None:
    """Number the events, and write them and the expected states to the two files of a sample."""
    numbering = Numbering()
    trace_header = header(run=f"fixture-{name}", source="live", t0=START_US, topology=topology)
    lines: list[dict[str, Any]] = [trace_header]
    states: list[list[Any]] = []
    state = begin(trace_header)
    state_interval = max(1, len(events) // STATES_PER_FIXTURE)
    for count, event in enumerate(events, 1):
        numbered_event = numbering.number(event)
        state = fold(state, numbered_event)
        lines.append(numbered_event)
        if count % state_interval == 0 or count == len(events):
            states.append([state["q"], state])
    text = "".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines)
    (TRACES / f"{name}.ndjson").write_text(text, encoding="utf-8")
    rows = ",\n".join(json.dumps(row, separators=(",", ":")) for row in states)
    (TRACES / f"{name}.states.json").write_text(f"[\n{rows}\n]\n", encoding="utf-8")


if __name__ == "__main__":
    # Each sample is named after the function that builds its events.
    for build_events in (failover, faults, traffic, experiments, consensus, moves, heat):
        write(build_events.__name__, build_events())
    write("named", named(), NAMED_TOPOLOGY)

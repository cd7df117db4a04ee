"""Maelstrom runs with real node processes.

Correct nodes pass, nodes with a mistake cause an anomaly, and broken nodes stop the run with an explanation.
"""

import math
import random
import sys
from pathlib import Path
from typing import Any

import psutil
import pytest

from consensus.course.maelstrom import clients, cluster, verdict
from consensus.course.maelstrom import run as run_module
from consensus.course.maelstrom.network import Conditions
from consensus.course.maelstrom.recording import Recording
from consensus.course.maelstrom.run import WORKLOADS, Plan, Result, run_plan
from consensus.course.maelstrom.workloads.list_order import MODELS
from consensus.trace.checking import validate_recording
from tests.sweeps import sweep

NODE_SCRIPT = Path(__file__).parent / "nodes" / "node.py"
MISTAKES = [
    ("echo", "constant", "wrong_echo"),
    ("unique-ids", "counter", "duplicate_id"),
    ("broadcast", "silent", "lost_value"),
    ("broadcast", "no-retry", "lost_value"),
    ("g-set", "latest-only", "lost_value"),
    ("g-counter", "stale", "wrong_sum"),
    ("pn-counter", "no-cas", "wrong_sum"),
    ("lin-kv", "stale", "not_linearizable"),
    ("kafka", "off-by-one", "lost_write"),
    ("kafka", "own-log", "inconsistent_offset"),
    ("txn-rw-register", "zero", "invented_value"),
    ("txn-rw-register", "no-isolation", "intermediate_read"),
    ("txn-rw-register", "waits", "unavailable"),
]
"""A workload, the node's MISTAKE argument, and the kind of anomaly that it must cause."""


@pytest.fixture
def never_too_slow(monkeypatch: pytest.MonkeyPatch) -> None:
    """For nodes that are wrong at any speed: a busy machine must not excuse them."""
    monkeypatch.setattr(verdict, "LOST_SHARE_MAX", math.inf)


async def run_briefly(
    folder: Path, name: str, command: list[str], timeout_s: float = 30.0, **plan_options: Any
) -> tuple[Result, Recording | None]:
    """Run a workload briefly, and check that no process is left. ``command`` holds arguments for Python."""
    python = [sys.executable, "-I", "-S"]  # Python starts faster without the installed packages
    defaults = {"nodes": 3, "seconds": 1.0, "rate": 200.0, "recovery_s": 0.2}
    plan = Plan(name, [*python, *command], folder, **{**defaults, **plan_options})
    rng = random.Random()
    workload = WORKLOADS[name](rng, plan.clients)
    workload.timeout_s = timeout_s
    if name == "txn-rw-register":
        workload.model = MODELS["read-committed"]
    children_before = set(psutil.Process().children(recursive=True))
    result_and_recording = await run_plan(plan, workload, rng, lambda node, line: None)
    assert set(psutil.Process().children(recursive=True)) <= children_before
    return result_and_recording


def assert_passed(result: Result) -> None:
    """A correct node never fails. On a busy machine, the run may have been too thin for a verdict."""
    assert (result.failure, result.anomalies) == ("", [])
    assert all("too slow" in doubt or "too few" in doubt for doubt in result.doubts)


def read_events(recording: Recording | None, folder: Path) -> list[dict[str, Any]]:
    assert recording is not None
    recording.write(folder / "run.ndjson.gz")
    with (folder / "run.ndjson.gz").open("rb") as file:
        return list(validate_recording(file))


@pytest.mark.process
@pytest.mark.parametrize("workload", sweep(WORKLOADS, list(WORKLOADS)[::4]))
async def test_correct_node_passes(workload: str, tmp_path: Path) -> None:
    conditions = Conditions(latency_ms=2, distribution="exponential", loss=0.1)
    result, _ = await run_briefly(
        tmp_path,
        workload,
        [str(NODE_SCRIPT), workload],
        conditions=conditions,
        partition_s=0.2,
        clients=6,
        recovery_s=2.0 if workload in ("broadcast", "g-set") else 0.2,  # the others need none
    )
    assert_passed(result)
    assert result.latencies_ms.keys() - {"stable"} == {kind for kind, n in result.counts.items() if n["ok"]}
    uses_a_service = workload.endswith(("counter", "kv", "kafka", "append"))
    assert not result.total() or bool(result.messages["to_services"]) == uses_a_service


@pytest.mark.process
@pytest.mark.usefixtures("never_too_slow")
@pytest.mark.parametrize(
    ("workload", "mistake", "anomaly_kind"), sweep(MISTAKES, MISTAKES[::4], unpacks=True)
)
async def test_node_with_a_mistake_causes_an_anomaly(
    workload: str, mistake: str, anomaly_kind: str, tmp_path: Path
) -> None:
    options: dict[str, Any] = {"clients": 12, "rate": 1000.0}
    if mistake in ("no-retry", "waits"):
        options |= {"partition_s": 1.0, "availability": 1.0, "timeout_s": 0.5}
    command = [str(NODE_SCRIPT), workload, mistake]
    for seconds in (0.4, *[1.0] * 3, *[3.0] * 4):  # a mistake shows by chance, and needs enough requests
        result, _ = await run_briefly(tmp_path, workload, command, seconds=seconds, **options)
        if anomaly_kind in result.found:
            break
    assert anomaly_kind in result.found
    assert result.verdict == "failed"


@pytest.mark.process
@pytest.mark.parametrize(
    ("fault", "events"), [("kill", ("node.down", "node.up")), ("pause", ("node.pause", "node.recover"))]
)
async def test_node_without_state_survives_a_fault(
    fault: str, events: tuple[str, str], tmp_path: Path
) -> None:
    """The node runs under a launcher. The fault must silence it until it is repaired."""
    launcher = (
        f"import subprocess, sys; subprocess.run([sys.executable, '-IS', {str(NODE_SCRIPT)!r}, 'echo'])"
    )
    options: dict[str, Any] = {"nodes": 1, "faults": [fault], "partition_s": 1.0, "recorded": True}
    timeout_s = 3.0 if fault == "kill" else 30.0  # a request that dies with the node must time out
    result, recording = await run_briefly(
        tmp_path, "echo", ["-c", launcher], timeout_s, seconds=2.0, **options
    )
    assert_passed(result)
    history = [event for event in read_events(recording, tmp_path)[2:] if event.get("n") == 0]
    kinds = [event["k"] for event in history]
    begin = kinds.index(events[0])
    end = kinds.index(events[1], begin)
    assert kinds[begin:end].count("msg.send") <= 5  # each client's answer may have been written already
    inits = sum(event["k"] == "msg.send" and event["m"] == "init_ok" for event in history)
    assert inits == 1 + kinds.count("node.down")


@pytest.mark.process
@pytest.mark.usefixtures("never_too_slow")
async def test_killed_node_loses_what_it_kept_in_memory(tmp_path: Path) -> None:
    options: dict[str, Any] = {"nodes": 1, "faults": ["kill"], "partition_s": 1.0, "timeout_s": 1.0}
    for seconds in (1.0, 4.0, 4.0):  # a busy machine may acknowledge nothing before the kill
        command = [str(NODE_SCRIPT), "broadcast"]
        result, _ = await run_briefly(tmp_path, "broadcast", command, seconds=seconds, **options)
        if "lost_value" in result.found:
            break
    assert "lost_value" in result.found


@pytest.mark.process
@pytest.mark.parametrize(
    ("workload", "mistake", "verdict"), [("broadcast", "silent", "unknown"), ("echo", "constant", "failed")]
)
async def test_slow_machine_withholds_only_what_depends_on_time(
    workload: str, mistake: str, verdict: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("consensus.course.maelstrom.verdict.LOST_SHARE_MAX", -1.0)
    result, _ = await run_briefly(tmp_path, workload, [str(NODE_SCRIPT), workload, mistake], seconds=0.5)
    assert result.verdict == verdict


BROKEN_NODES = {
    "ends": ("raise SystemExit(3)", "ended with exit status 3"),
    "prints no JSON": ("print('ready', flush=True); input(); input()", "wrote a line that is not a message"),
    "answers nothing": ("import time; time.sleep(600)", "did not answer init within"),
    "writes to nobody": (
        'print(\'{"src":"n0","dest":"n9","body":{}}\', flush=True); input(); input()',
        "there is no node 'n9'",
    ),
    "floods a client": (
        'while True: print(\'{"src":"n0","dest":"c1","body":{}}\')',
        "were late, duplicate or unsolicited",
    ),
    "floods a node that reads nothing": (
        'while True: print(\'{"src":"n0","dest":"n0","body":{"x":"\' + \'x\' * 60000 + \'"}}\')',
        "reads less than it is sent",
    ),
    "never ends its line": ("while True: print('x' * 60000, end='')", "wrote a line of more than 8 MB"),
    "leaves a child": (
        "import subprocess, sys; subprocess.Popen([sys.executable, '-c', 'import time; time.sleep(600)'])",
        "ended with exit status 0",
    ),
}
"""For each case: the node's Python source, and text that the run's failure message must contain."""


@pytest.mark.process
@pytest.mark.usefixtures("never_too_slow")
@pytest.mark.parametrize("name", BROKEN_NODES)
async def test_broken_node_stops_the_run_with_an_explanation(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_module, "START_S", 0.3 if name == "answers nothing" else 60.0)
    monkeypatch.setattr(clients, "STRAY_MAX", 1_000)
    monkeypatch.setattr(cluster, "UNREAD_MAX", 1 << 20)
    script, expected_failure = BROKEN_NODES[name]
    result, _ = await run_briefly(tmp_path, "echo", ["-c", script], nodes=1)
    assert expected_failure in result.failure


@pytest.mark.deep
@pytest.mark.process
@pytest.mark.usefixtures("never_too_slow")
@pytest.mark.parametrize("name", ["floods a client", "floods a node that reads nothing"])
async def test_flood_stops_the_run_at_the_real_limits(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_module, "START_S", 60.0)
    script, expected_failure = BROKEN_NODES[name]
    result, _ = await run_briefly(tmp_path, "echo", ["-c", script], nodes=1)
    assert expected_failure in result.failure


@pytest.mark.process
async def test_recording_of_a_run_is_valid_and_contains_its_messages(tmp_path: Path) -> None:
    result, recording = await run_briefly(tmp_path, "lin-kv", [str(NODE_SCRIPT), "lin-kv"], recorded=True)
    assert_passed(result)
    header, *events = read_events(recording, tmp_path)
    (only_cluster,) = header["topology"]["clusters"]
    name_by_id = only_cluster["names"]
    sender_receiver_pairs = {
        (name_by_id[str(event["n"])], name_by_id[str(event["to"])])
        for event in events
        if event.get("k") == "msg.recv"
    }
    assert {("c1", "n0"), ("n0", "lin-kv"), ("lin-kv", "n0"), ("n0", "c1")} <= sender_receiver_pairs
    assert (tmp_path / "n2.log").is_file()

"""Maelstrom runs with real node processes.

Correct nodes pass, nodes with a mistake cause an anomaly, and broken nodes stop the run with an explanation.
"""

from __future__ import annotations

import random
import sys
from pathlib import Path
from typing import Any

import psutil
import pytest

from consensus.course.maelstrom import clients, cluster
from consensus.course.maelstrom import run as run_module
from consensus.course.maelstrom.network import Conditions
from consensus.course.maelstrom.recording import Recording
from consensus.course.maelstrom.run import WORKLOADS, Plan, Result, run_plan
from consensus.trace.checking import validate_recording

NODE_SCRIPT = Path(__file__).parent / "nodes" / "node.py"
MISTAKES = {
    "echo": ("wrong", "wrong_echo"),
    "unique-ids": ("wrong", "duplicate_id"),
    "broadcast": ("silent", "lost_value"),
    "g-set": ("silent", "lost_value"),
    "g-counter": ("silent", "wrong_sum"),
    "pn-counter": ("silent", "wrong_sum"),
    "lin-kv": ("wrong", "not_linearizable"),
}
"""For each workload: the node's MISTAKE argument, and the kind of anomaly that it must cause."""


async def run_briefly(
    folder: Path, workload: str, command: list[str], **plan_options: Any
) -> tuple[Result, Recording | None]:
    """Run a workload briefly, and check that no process is left. ``command`` holds arguments for Python."""
    python = [sys.executable, "-I", "-S"]  # Python starts faster without the installed packages
    plan = Plan(
        workload, [*python, *command], folder, **{"nodes": 3, "seconds": 1.0, "rate": 60.0, **plan_options}
    )
    rng = random.Random(1)
    children_before = set(psutil.Process().children(recursive=True))
    result_and_recording = await run_plan(
        plan, WORKLOADS[workload](rng, plan.clients), rng, lambda node, line: None
    )
    assert set(psutil.Process().children(recursive=True)) <= children_before
    return result_and_recording


@pytest.mark.process
@pytest.mark.parametrize("workload", WORKLOADS)
async def test_correct_node_passes(workload: str, tmp_path: Path) -> None:
    conditions = Conditions(latency_ms=2, distribution="exponential", loss=0.2)
    result, _ = await run_briefly(
        tmp_path, workload, [str(NODE_SCRIPT), workload], conditions=conditions, partition_s=0.2, clients=6
    )
    assert (result.failure, result.anomalies) == ("", [])
    assert result.total("ok") > 0


@pytest.mark.process
@pytest.mark.parametrize("workload", MISTAKES)
async def test_node_with_a_mistake_causes_an_anomaly(
    workload: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(run_module, "RECOVERY_S", 0.2)
    mistake, anomaly_kind = MISTAKES[workload]
    for seconds in (0.25, *[1.0] * 5):  # a busy machine may answer too few requests in one run
        result, _ = await run_briefly(
            tmp_path, workload, [str(NODE_SCRIPT), workload, mistake], clients=6, rate=200.0, seconds=seconds
        )
        if anomaly_kind in result.found:
            break
    assert anomaly_kind in result.found
    assert not result.ok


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
    assert result.ok
    assert recording is not None
    path = tmp_path / "run.ndjson.gz"
    recording.write(path)
    with path.open("rb") as file:
        header, *events = validate_recording(file)
    (only_cluster,) = header["topology"]["clusters"]
    name_by_id = only_cluster["names"]
    sender_receiver_pairs = {
        (name_by_id[str(event["n"])], name_by_id[str(event["to"])])
        for event in events
        if event.get("k") == "msg.recv"
    }
    assert {("c1", "n0"), ("n0", "lin-kv"), ("lin-kv", "n0"), ("n0", "c1")} <= sender_receiver_pairs
    assert (tmp_path / "n2.log").is_file()

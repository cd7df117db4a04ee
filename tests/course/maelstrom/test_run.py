"""Runs of real nodes: right ones pass, wrong ones are found, and broken ones end with a sentence."""

from __future__ import annotations

import random
import sys
from pathlib import Path
from typing import Any

import psutil
import pytest

from consensus.course.maelstrom import clients, cluster
from consensus.course.maelstrom import run as running
from consensus.course.maelstrom.network import Conditions
from consensus.course.maelstrom.recording import Recording
from consensus.course.maelstrom.run import WORKLOADS, Plan, Result, run_plan
from consensus.trace.checking import validate_recording

NODE = Path(__file__).parent / "nodes" / "node.py"
MISTAKES = {
    "echo": ("wrong", "wrong_echo"),
    "unique-ids": ("wrong", "duplicate_id"),
    "broadcast": ("silent", "lost_value"),
    "g-set": ("silent", "lost_value"),
    "g-counter": ("silent", "wrong_sum"),
    "pn-counter": ("silent", "wrong_sum"),
    "lin-kv": ("wrong", "not_linearizable"),
}


async def played(
    folder: Path, workload: str, command: list[str], **more: Any
) -> tuple[Result, Recording | None]:
    """A short run; afterwards no process is left."""
    python = [sys.executable, "-I", "-S"]  # it starts faster without the installed packages
    plan = Plan(workload, [*python, *command], folder, **{"nodes": 3, "seconds": 1.0, "rate": 60.0, **more})
    draw = random.Random(1)
    before = set(psutil.Process().children(recursive=True))
    found = await run_plan(plan, WORKLOADS[workload](draw, plan.clients), draw, lambda node, line: None)
    assert set(psutil.Process().children(recursive=True)) <= before
    return found


@pytest.mark.process
@pytest.mark.parametrize("workload", WORKLOADS)
async def test_a_right_node_passes(workload: str, tmp_path: Path) -> None:
    conditions = Conditions(latency_ms=2, distribution="exponential", loss=0.2)
    result, _ = await played(
        tmp_path, workload, [str(NODE), workload], conditions=conditions, partition_s=0.2, clients=6
    )
    assert (result.failure, result.anomalies) == ("", [])
    assert result.total("ok") > 0


@pytest.mark.process
@pytest.mark.parametrize("workload", MISTAKES)
async def test_a_wrong_node_is_found(workload: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(running, "RECOVERY_S", 0.2)
    mistake, kind = MISTAKES[workload]
    for seconds in (0.25, *[1.0] * 5):  # a busy machine may answer too few requests in one run
        result, _ = await played(
            tmp_path, workload, [str(NODE), workload, mistake], clients=6, rate=200.0, seconds=seconds
        )
        if kind in result.found:
            break
    assert kind in result.found
    assert not result.ok


BROKEN = {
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


@pytest.mark.process
@pytest.mark.parametrize("name", BROKEN)
async def test_a_broken_node_ends_the_run(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(running, "START_S", 0.3 if name == "answers nothing" else 60.0)
    monkeypatch.setattr(clients, "STRAY_MAX", 1_000)
    monkeypatch.setattr(cluster, "UNREAD_MAX", 1 << 20)
    script, text = BROKEN[name]
    result, _ = await played(tmp_path, "echo", ["-c", script], nodes=1)
    assert text in result.failure


@pytest.mark.process
async def test_the_messages_are_a_recording_that_the_site_accepts(tmp_path: Path) -> None:
    result, recording = await played(tmp_path, "lin-kv", [str(NODE), "lin-kv"], recorded=True)
    assert result.ok
    assert recording is not None
    path = tmp_path / "run.ndjson.gz"
    recording.write(path)
    with path.open("rb") as file:
        head, *events = validate_recording(file)
    (only_cluster,) = head["topology"]["clusters"]
    names = only_cluster["names"]
    ways = {
        (names[str(event["n"])], names[str(event["to"])]) for event in events if event.get("k") == "msg.recv"
    }
    assert {("c1", "n0"), ("n0", "lin-kv"), ("lin-kv", "n0"), ("n0", "c1")} <= ways
    assert (tmp_path / "n2.log").is_file()

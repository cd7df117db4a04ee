"""Real processes broken on purpose: the bank passes, and a spoiled history does not."""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec
import pytest

from consensus.cli import verify_command
from consensus.cli.verify_command import build_verdict_document
from consensus.verification.checker.history import AccountState, Event
from consensus.verification.nemesis import payers, run, schedule
from consensus.verification.nemesis.faults import NODE_KINDS
from consensus.verification.nemesis.outcome import Outage, Outcome, Period, RestCounters
from consensus.verification.nemesis.probe import Gap
from tests.process.served import ROOT
from tests.process.small_bank import small_topology


def verify(*options: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "manage.py", "verify", "--json", *options],
        cwd=ROOT,
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        check=False,
    )


def sound(done: subprocess.CompletedProcess[str]) -> dict[str, Any]:
    """The document of a run that found nothing wrong; how long anything took is not for a test."""
    assert done.stdout, done.stderr
    return sound_document(done.stdout)


def sound_document(output: str) -> dict[str, Any]:
    document: dict[str, Any] = json.loads(output)
    assert (document["verdict"], document["anomalies"], document["conserved"]) == ("ok", [], True), output
    assert document["rest"]["payments"] > 20 and not document["rest"]["unfinished"]
    return document


FAULTS = ",".join((*NODE_KINDS, "site"))


@pytest.mark.timeout(300)
def test_the_bank_survives_faults_and_the_history_says_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Short faults in quick succession, so that three seconds have room for every kind."""
    monkeypatch.setattr(schedule, "NODE_FAULT_RANGE_S", (0.3, 0.5))  # still longer than an election timeout
    monkeypatch.setattr(schedule, "NODE_PAUSE_RANGE_S", (0.05, 0.15))
    monkeypatch.setattr(schedule, "SITE_FAULT_RANGE_S", (0.5, 1.0))
    monkeypatch.setattr(schedule, "SITE_PAUSE_RANGE_S", (1.2, 1.4))
    monkeypatch.setattr(run, "AUDIT_INTERVAL_S", 1.0)
    monkeypatch.setattr(payers, "PAUSE_S", 0.15)
    monkeypatch.setattr(verify_command, "topology_of", small_topology)
    path = tmp_path / "history.jsonl"
    parser = argparse.ArgumentParser()
    verify_command.add_arguments(parser)
    options = ["--json", "--duration", "3", "--clients", "2", "--faults", FAULTS, "--history", str(path)]
    verify_command.main(vars(parser.parse_args(options)))
    output, errors = capsys.readouterr()
    assert output, errors
    check_faults_and_history(sound_document(output), path)


@pytest.mark.deep
@pytest.mark.timeout(300)
def test_the_bank_survives_faults_of_the_usual_length(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    done = verify("--duration", "8", "--faults", FAULTS, "--history", str(path))
    check_faults_and_history(sound(done), path)


def check_faults_and_history(document: dict[str, Any], path: Path) -> None:
    """There were faults and work, and the history with one spoiled read is rejected."""
    assert document["acknowledged_lost"] == 0 and document["outcomes"]["ok"] > 500
    injected = document["faults_injected"]
    assert injected.pop("site") >= 1 and sum(injected.values()) >= 3
    events = [msgspec.json.decode(line, type=Event) for line in path.read_bytes().splitlines()]
    last = max(n for n, event in enumerate(events) if event.op == "read" and event.accounts)
    changed = {a: AccountState(s.version + 1, s.balance) for a, s in events[last].accounts.items()}
    events[last] = msgspec.structs.replace(events[last], accounts=changed)
    assert build_verdict_document(events, True, {}, {})["verdict"] == "violation"


def can_drop_packets() -> bool:
    """Whether a shell can do by hand what the fault needs."""
    lines = (
        "ip link set lo up && tc qdisc add dev lo clsact && "
        "tc filter add dev lo ingress bpf da bytecode '1,6 0 0 2'"
    )
    unshare = ["unshare", "--net", *([] if os.geteuid() == 0 else ["--map-root-user"])]
    return (
        shutil.which("unshare") is not None
        and not subprocess.run([*unshare, "sh", "-c", lines], check=False).returncode
    )


@pytest.mark.deep
@pytest.mark.timeout(300)
def test_a_locked_database_and_dropped_packets_cost_no_money() -> None:
    """Where packets cannot be dropped, that is refused."""
    kinds = ["database", "network"]
    if not can_drop_packets():
        assert_refused(verify("--faults", kinds.pop()))
    injected = sound(verify("--duration", "8", "--faults", ",".join(kinds)))["faults_injected"]
    assert all(injected[kind] >= 1 for kind in kinds), injected


def test_without_tc_nothing_is_started(tmp_path: Path) -> None:
    done = verify("--faults", "kill,network", PATH=str(tmp_path))
    assert_refused(done)
    assert "install iproute2" in done.stderr


def assert_refused(done: subprocess.CompletedProcess[str]) -> None:
    assert done.returncode == 2 and not done.stdout
    assert done.stderr.startswith("verify: --faults network: ") and "leave network out" in done.stderr
    assert len(done.stderr.splitlines()) == 1, "nothing was started"


def test_silence_is_put_down_to_the_faults_of_its_cluster() -> None:
    faults = [
        Period("kill", "…", cluster=1, node=1, leader=True, begin_s=10.0, end_s=12.0),
        Period("pause", "…", cluster=2, node=4, leader=False, begin_s=10.0, end_s=11.0),
    ]
    gaps = {1: [Gap(1.0, 1.1), Gap(9.9, 10.4)], 2: [Gap(11.5, 11.7), Gap(10.5, 10.6)]}
    outcome = Outcome([], faults, gaps, conserved=True)
    assert outcome.injected == {"kill": 1, "pause": 1}
    assert outcome.unavailable_ms() == {"kill": 500.0, "none": 200.0, "pause": 100.0}
    genesis = [Event("bank", "ok", "genesis", "genesis", 0, accounts={1: AccountState(0, 5)})]
    document = build_verdict_document(genesis, True, {}, {"kill": 1_501.0})
    assert (document["verdict"], document["available"]) == ("ok", False)
    assert build_verdict_document(genesis, False, {}, {})["verdict"] == "violation"
    unfinished = RestCounters(unfinished=["rest-0-1: 404"])
    assert build_verdict_document(genesis, True, {}, {}, unfinished)["verdict"] == "violation"


def test_while_the_network_is_cut_a_cluster_may_be_silent_but_not_after() -> None:
    everything = Period("network", "…", cluster=0, node=0, leader=False, begin_s=10.0, end_s=17.0)
    cut = Outage((1, 2), begin_s=10.0, end_s=15.0)
    gaps = {1: [Gap(9.9, 15.4)], 2: [Gap(9.5, 9.7), Gap(9.7, 10.2), Gap(10.2, 16.5)], 3: [Gap(9.0, 9.1)]}
    outcome = Outcome([], [everything], gaps, conserved=True, outages=[cut])
    assert outcome.unavailable_ms() == {"network": 1_500.0, "none": 200.0}
    elsewhere = Outcome([], [everything], {3: [Gap(9.0, 16.0)]}, conserved=True, outages=[cut])
    assert elsewhere.unavailable_ms() == {"network": 7_000.0}

"""Tests ``manage.py verify``, which injects faults into real processes and checks the recorded history.

The bank must pass the check, and a tampered history must fail it.
"""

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
from msgspec.structs import replace

from consensus.cli import verify as verify_command
from consensus.cli.verify import build_verdict_document
from consensus.protocol.topology import Timings
from consensus.verification.checker.history import AccountState, Event
from consensus.verification.nemesis import payers, run, schedule
from consensus.verification.nemesis.faults import NODE_KINDS, Injector
from consensus.verification.nemesis.outcome import Gap, Outage, Outcome, Period, RestCounters
from tests.process.served import ROOT
from tests.process.small_bank import small_topology


def run_verify(*options: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "manage.py", "verify", "--json", *options],
        cwd=ROOT,
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        check=False,
    )


def assert_run_passed(process: subprocess.CompletedProcess[str]) -> dict[str, Any]:
    """Check that the run found nothing wrong, and return its JSON document. Timings are not checked."""
    assert process.stdout, process.stderr
    return assert_verdict_is_ok(process.stdout)


def assert_verdict_is_ok(output: str) -> dict[str, Any]:
    document: dict[str, Any] = json.loads(output)
    assert (document["verdict"], document["anomalies"], document["conserved"]) == ("ok", [], True), output
    assert document["rest"]["payments"] > 20 and not document["rest"]["unfinished"]
    return document


FAULT_KINDS = ",".join((*NODE_KINDS, "site", "restore"))


@pytest.mark.timeout(300)
def test_bank_survives_short_faults(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The faults are short and follow each other quickly, so that every kind fits into three seconds."""
    monkeypatch.setattr(schedule, "NODE_FAULT_RANGE_S", (0.3, 0.5))  # still longer than an election timeout
    monkeypatch.setattr(schedule, "NODE_PAUSE_RANGE_S", (0.05, 0.15))
    monkeypatch.setattr(schedule, "SITE_FAULT_RANGE_S", (0.5, 1.0))
    monkeypatch.setattr(schedule, "SITE_PAUSE_RANGE_S", (1.2, 1.4))
    monkeypatch.setattr(run, "AUDIT_INTERVAL_S", 1.0)
    monkeypatch.setattr(payers, "PAUSE_S", 0.15)
    monkeypatch.setattr(
        verify_command, "topology_of", lambda *sizes: replace(small_topology(*sizes), timings=Timings())
    )
    path = tmp_path / "history.jsonl"
    parser = argparse.ArgumentParser()
    verify_command.add_arguments(parser)
    options = ["--json", "--duration", "3", "--clients", "2", "--faults", FAULT_KINDS, "--history", str(path)]
    verify_command.main(vars(parser.parse_args(options)))
    output, errors = capsys.readouterr()
    assert output, errors
    check_faults_and_history(assert_verdict_is_ok(output), path)


@pytest.mark.timeout(300)
def test_node_that_dies_by_itself_fails_the_run(monkeypatch, capsys) -> None:
    async def harmless_fault_with_a_crash_elsewhere(injector, node, span_s):
        members = injector._bank.topology.cluster_by_node[node].members

        async def undo() -> None:
            injector._bank.kill(next(member for member in members if member != node))

        return "nothing", undo

    monkeypatch.setattr(Injector, "_clock", harmless_fault_with_a_crash_elsewhere)
    monkeypatch.setattr(verify_command, "topology_of", small_topology)
    parser = argparse.ArgumentParser()
    verify_command.add_arguments(parser)
    options = parser.parse_args(["--duration", "5", "--clients", "1", "--faults", "clock"])
    assert verify_command.main(vars(options)) == 1
    assert "was ended by SIGKILL" in capsys.readouterr().err


@pytest.mark.deep
@pytest.mark.timeout(300)
def test_the_bank_survives_faults_of_the_usual_length(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    process = run_verify("--duration", "8", "--faults", FAULT_KINDS, "--history", str(path))
    check_faults_and_history(assert_run_passed(process), path)


def check_faults_and_history(document: dict[str, Any], path: Path) -> None:
    """Check that the run had enough faults and operations, and that tampering with one read is detected."""
    assert document["acknowledged_lost"] == 0 and document["outcomes"]["ok"] > 500
    assert 0 < sum(document["commits"]) < document["outcomes"]["ok"] and document["commits_until_s"] >= 3
    injected = document["faults_injected"]
    assert injected.pop("restore") == 2
    injected.pop("backup", 0)
    assert injected.pop("site") >= 1 and sum(injected.values()) >= 3
    events = [msgspec.json.decode(line, type=Event) for line in path.read_bytes().splitlines()]
    last_read_index = max(
        index for index, event in enumerate(events) if event.op == "read" and event.accounts
    )
    tampered_accounts = {
        account: AccountState(state.version + 1, state.balance)
        for account, state in events[last_read_index].accounts.items()
    }
    events[last_read_index] = msgspec.structs.replace(events[last_read_index], accounts=tampered_accounts)
    assert (
        build_verdict_document(events, conserved=True, injected={}, unavailable_ms={})["verdict"]
        == "violation"
    )


def can_drop_packets() -> bool:
    """Whether this machine allows the commands that the network fault needs, in a new network namespace."""
    shell_script = (
        "ip link set lo up && tc qdisc add dev lo clsact && "
        "tc filter add dev lo ingress bpf da bytecode '1,6 0 0 2'"
    )
    unshare = ["unshare", "--net", *([] if os.geteuid() == 0 else ["--map-root-user"])]
    return (
        shutil.which("unshare") is not None
        and not subprocess.run([*unshare, "sh", "-c", shell_script], check=False).returncode
    )


@pytest.mark.deep
@pytest.mark.timeout(300)
def test_locked_database_and_dropped_packets_lose_no_money() -> None:
    """On a machine that cannot drop packets, the network fault must be refused instead."""
    kinds = ["database", "network"]
    if not can_drop_packets():
        assert_refused(run_verify("--faults", kinds.pop()))
    document = assert_run_passed(run_verify("--duration", "8", "--faults", ",".join(kinds)))
    injected = document["faults_injected"]
    assert all(injected[kind] >= 1 for kind in kinds), injected


def test_network_fault_is_refused_if_tc_is_not_installed(tmp_path: Path) -> None:
    process = run_verify("--faults", "kill,network", PATH=str(tmp_path))
    assert_refused(process)
    assert "install iproute2" in process.stderr


def assert_refused(process: subprocess.CompletedProcess[str]) -> None:
    assert process.returncode == 2 and not process.stdout
    assert process.stderr.startswith("verify: --faults network: ") and "leave network out" in process.stderr
    assert len(process.stderr.splitlines()) == 1, "further output means that a bank was started"


def test_commit_gaps_are_attributed_to_faults_in_the_same_cluster() -> None:
    faults = [
        Period("kill", "…", cluster=1, node=1, leader=True, begin_s=10.0, end_s=12.0),
        Period("pause", "…", cluster=2, node=4, leader=False, begin_s=10.0, end_s=11.0),
    ]
    # The periods in which each cluster committed nothing, in seconds.
    gaps = {1: [Gap(1.0, 1.1), Gap(9.9, 10.4)], 2: [Gap(11.5, 11.7), Gap(10.5, 10.6)]}
    outcome = Outcome([], faults, gaps, conserved=True)
    assert outcome.injected == {"kill": 1, "pause": 1}
    assert outcome.unavailable_ms() == {"kill": 500.0, "none": 200.0, "pause": 100.0}
    genesis = [Event("bank", "ok", "genesis", "genesis", 0, accounts={1: AccountState(0, 5)})]
    # A cluster may be unavailable for at most 1,500 ms.
    document = build_verdict_document(genesis, conserved=True, injected={}, unavailable_ms={"kill": 1_501.0})
    assert (document["verdict"], document["available"]) == ("ok", False)
    assert (
        build_verdict_document(genesis, conserved=False, injected={}, unavailable_ms={})["verdict"]
        == "violation"
    )
    with pytest.raises(TimeoutError, match="no verdict"):
        build_verdict_document(genesis, conserved=None, injected={}, unavailable_ms={})
    with_unfinished_payment = RestCounters(unfinished=["rest-0-1: 404"])
    assert build_verdict_document(genesis, True, {}, {}, with_unfinished_payment)["verdict"] == "violation"


def test_time_without_a_majority_is_not_counted_as_unavailability() -> None:
    # Cluster 0 stands for all clusters. Only clusters 1 and 2 lose their majority.
    network_fault = Period("network", "…", cluster=0, node=0, leader=False, begin_s=10.0, end_s=17.0)
    outage = Outage((1, 2), begin_s=10.0, end_s=15.0)
    gaps = {1: [Gap(9.9, 15.4)], 2: [Gap(9.5, 9.7), Gap(9.7, 10.2), Gap(10.2, 16.5)], 3: [Gap(9.0, 9.1)]}
    outcome = Outcome([], [network_fault], gaps, conserved=True, outages=[outage])
    assert outcome.unavailable_ms() == {"network": 1_500.0, "none": 200.0}
    cluster_3_outcome = Outcome([], [network_fault], {3: [Gap(9.0, 16.0)]}, conserved=True, outages=[outage])
    assert cluster_3_outcome.unavailable_ms() == {"network": 7_000.0}

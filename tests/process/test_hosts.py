"""The guides for several hosts and for operations, command by command, in network namespaces, under load.

With ``pytest -s`` the tests print the longest time without a commit during each step.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest

from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import generate_hosts, nodes_by_host
from tests.process.hosts import ROOT, Hosts, commands, missing
from tests.waiting import until_blocking

pytestmark = [pytest.mark.deep, pytest.mark.timeout(900)]

GUIDE, OPERATIONS = ROOT / "docs" / "howto" / "hosts.md", ROOT / "docs" / "operations.md"
FIRST, SECOND, THIRD, SPARE, DESK = ADDRESSES = [f"10.20.0.{number}" for number in (1, 2, 3, 4, 9)]
"""The hosts of the guides, and the operator's computer."""
INSTALLS = ("python3 -m venv", "/opt/paxos-bank/bin/pip", "ln -s")
"""Commands that the tests leave out: :meth:`Hosts.install` gives a host its program."""
FIRST_RELEASE = "18038bd"
PLAIN_FOLDERS = (
    "for to in client 10.20.0.{1,2,3,4}; do mkdir -p hosts/$to; cp nodes.yaml secret hosts/$to; done"
)
"""In place of ``certificates``, for a bank without TLS."""
RELEASED_UNIT = (
    f"ExecStart=env PAXOS_BANK_SECRET=shared {sys.executable} -m consensus.node --node %i --data "
    f"/var/lib/paxos-bank --config /etc/paxos-bank/nodes.yaml --control ws://{FIRST}:8000/ws/worker/"
)
FULL_DISK = """
set -e
disk=/var/lib/paxos-bank/node-4
mount -t tmpfs -o size=100m none $disk
fallocate --length 99M $disk/other
systemctl restart paxos-bank-node@4
until grep -q "the disk is full" "$HOST_ROOT/paxos-bank-node@4.log"; do sleep 0.1; done
rm $disk/other
"""
WAIT_S = 90


class Operator:
    """Follows the guides, and looks at the site."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.has_tls = True
        self._steps: list[tuple[str, float]] = []

    def step(self, name: str) -> None:
        self._steps.append((name, time.monotonic()))

    def follow(self, guide: Path, section: str, on: tuple[str, ...] = (DESK,)) -> str:
        """Run the commands of a section, those without a comment ``on`` these hosts. Returns their output."""
        self.step(section)
        output = ""
        for command, where in commands(guide, section):
            if command.startswith("cat "):
                self.wait_voting(9)
            if command.startswith("paxos-bank certificates") and not self.has_tls:
                self.hosts.run(DESK, PLAIN_FOLDERS)
            elif not command.startswith(INSTALLS):
                for address in (FIRST, SECOND, THIRD) if where == "each host" else (where,) if where else on:
                    output += self.hosts.run(address, command)
        return output

    def rest(self, path: str, body: dict[str, Any] | None = None) -> Any:
        """The site's answer; {} while the site is down."""
        curl = 'curl -s -H "Authorization: Token $(cat /var/lib/paxos-bank/site/token 2>/dev/null)"'
        curl += "" if body is None else f" --json '{json.dumps(body)}'"
        scheme = "--cacert hosts/client/tls/ca.crt https" if self.has_tls else "http"
        answer = self.hosts.run(FIRST, f"sleep 0.2; {curl} {scheme}://{FIRST}:8000/api/{path} || true")
        return json.loads(answer or "{}")

    def wait_voting(self, count: int) -> None:
        def voting() -> int:
            rows = self.rest("nodes/").get("results", [])
            return sum(row["state"] == "up" and row["role"] in ("leader", "follower") for row in rows)

        until_blocking(lambda: voting() == count, f"{count} nodes vote", WAIT_S)

    def wait_log(self, address: str, unit: str, text: str) -> None:
        log = self.hosts.roots[address] / f"{unit}.log"
        until_blocking(lambda: log.exists() and text in log.read_text(), f"{log} has {text!r}", WAIT_S)

    def balances(self) -> list[Any]:
        audit = until_blocking(
            lambda: (found := self.rest("audit/")).get("total") and found, "an audit", WAIT_S
        )
        assert audit["total"] == audit["expected"]
        return list(audit["accounts"])

    @contextmanager
    def load(self) -> Iterator[dict[str, Any]]:
        """Run the load meanwhile, and check its history. The dict then gets the result."""
        program = f"{sys.executable} -m tests.process.checked_load hosts/client/nodes.yaml load.json"
        self.hosts.run(DESK, f'setsid {program} &>"$HOST_ROOT/load.log" & echo $! >"$HOST_ROOT/load.pid"')
        self.wait_log(DESK, "load", "the load runs")
        self._steps.clear()
        result: dict[str, Any] = {}
        yield result
        self.step("end")
        self.hosts.run(DESK, 'kill "$(cat "$HOST_ROOT/load.pid")"')
        self.wait_log(DESK, "load", "the history is judged")
        result |= json.loads((self.hosts.folder / "load.json").read_text())
        for (name, first), (_, last) in zip(self._steps, self._steps[1:], strict=False):
            silence = max(end - begin for begin, end in result["gaps"] if begin < last and end > first)
            print(f"{name}: {last - first:.1f} s, longest silence {silence * 1e3:.0f} ms")
        print(result["outcomes"], "accounts by cluster:", result["accounts"])
        assert result["anomalies"] == [] and result["outcomes"]["ok"] > 10_000

    def replace_a_host(self) -> None:
        """The third host is unplugged and replaced. Then it returns, with its processes still running."""
        self.step("a host is lost")
        self.hosts.cut(THIRD)
        self.wait_voting(6)
        self.follow(OPERATIONS, "Replace a host")
        self.wait_voting(9)
        self.step("the old host returns")
        self.hosts.cut(THIRD, ends=True)
        for node in (3, 5, 7):
            self.wait_log(THIRD, f"paxos-bank-node@{node}", "another process has its id now")
        self.wait_voting(9)

    def add_a_cluster(self) -> None:
        self.follow(OPERATIONS, "Add a cluster")
        self.wait_voting(12)
        self.step("a redistribution")
        plan = self.rest("redistributions/", {"wait_s": 60, "dry_run": False})
        assert plan["status"] == "running", plan
        until_blocking(
            lambda: self.rest(f"redistributions/{plan['id']}/")["status"] == "done", "the moves", 300
        )

    def back_up_and_pay(self) -> list[Any]:
        """Make a backup, and a transfer that it lacks. Returns the balances of the backup."""
        before = self.balances()
        self.follow(OPERATIONS, "Back up")
        assert (
            self.rest("transactions/", {"sender": 5, "receiver": 7005, "amount": 1})["outcome"] == "committed"
        )
        assert self.balances() != before
        return before


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[Operator]:
    if reason := missing():
        pytest.skip(reason)
    with Hosts(ADDRESSES, tmp_path) as hosts:
        found = Operator(hosts)
        found.follow(GUIDE, "1. Install on each host", on=(FIRST, SECOND, THIRD, SPARE))
        yield found


def test_a_bank_over_three_hosts_as_its_guides_say(operator: Operator) -> None:
    hosts = operator.hosts
    operator.follow(GUIDE, "2. Plan the bank")
    for section in ("3. Start the nodes", "4. Form the bank", "5. Start the site"):
        operator.follow(GUIDE, section, on=(FIRST,))
    with operator.load() as result:
        operator.step("a node loses its disk, and the next one is full")
        hosts.kill(SECOND, "paxos-bank-node@4")
        operator.wait_voting(8)
        hosts.run(SECOND, FULL_DISK)
        operator.wait_voting(9)
        operator.replace_a_host()
        operator.follow(OPERATIONS, "Back up")
        operator.follow(OPERATIONS, "Upgrade")
        operator.add_a_cluster()
    assert result["accounts"]["4"] > 1_500

    hosts.kill(FIRST, "paxos-bank-node@1")
    hosts.kill(SECOND, "paxos-bank-node@2")
    assert operator.rest("audit/")["code"] == "unavailable"
    hosts.run(FIRST, "systemctl restart paxos-bank-node@1")

    saved = operator.back_up_and_pay()
    for address, node in ((FIRST, 1), (SECOND, 2)):
        hosts.kill(address, f"paxos-bank-node@{node}")
    for address, node in ((FIRST, 1), (SECOND, 2)):
        hosts.run(address, f"rm -r /var/lib/paxos-bank/node-{node}; systemctl restart paxos-bank-node@{node}")
    until_blocking(
        lambda: "lost their disks" in operator.rest("nodes/1/").get("note", ""), "the reason", WAIT_S
    )
    operator.follow(OPERATIONS, "Restore")
    operator.wait_voting(12)
    assert operator.balances() == saved


def test_a_bank_of_the_first_release_is_upgraded_and_goes_back_once(
    operator: Operator, tmp_path: Path
) -> None:
    hosts, released = operator.hosts, tmp_path / "released"
    released.mkdir()
    archive = subprocess.check_output(("git", "archive", FIRST_RELEASE, "consensus"), cwd=ROOT)
    subprocess.run(("tar", "-x"), input=archive, cwd=released, check=True)
    topology = msgspec.structs.replace(generate_hosts([FIRST, SECOND, THIRD], tls=""), init=False)
    (tmp_path / "nodes.yaml").write_text(topology_file.dump(topology))
    (tmp_path / "secret").write_text("shared")
    operator.has_tls = False
    hosts.run(DESK, PLAIN_FOLDERS)
    unit = "/etc/systemd/system/paxos-bank-node@.service"
    for address, nodes in nodes_by_host(topology).items():
        hosts.install(address, released)
        hosts.run(address, f"cp nodes.yaml secret /etc/paxos-bank; echo {RELEASED_UNIT} --bootstrap >{unit}")
        hosts.run(address, "systemctl restart " + " ".join(f"paxos-bank-node@{node}" for node in nodes))
    hosts.run(FIRST, f"sed -i '/^ExecStart/s/$/ --host {FIRST}/' /etc/systemd/system/paxos-bank-site.service")

    with operator.load() as result:
        for program, name in ((ROOT, "from 0.1"), (released, "back to 0.1")):
            operator.step(name)
            for address in (FIRST, SECOND, THIRD, SPARE):
                hosts.run(address, f"echo {RELEASED_UNIT} >{unit}")
                hosts.install(address, program)
            hosts.run(DESK, "paxos-bank rollout --topology nodes.yaml")
        refused = hosts.run(DESK, "! paxos-bank backup early.zip --topology nodes.yaml")
        assert "there is no command 'snapshot'" in refused
        for address in (FIRST, SECOND, THIRD, SPARE):
            hosts.install(address, ROOT)
        operator.follow(OPERATIONS, "Upgrade")
        operator.wait_voting(9)
        operator.replace_a_host()
        operator.add_a_cluster()
    assert result["accounts"]["4"] > 1_500

    saved = operator.back_up_and_pay()
    operator.follow(OPERATIONS, "Restore")
    assert operator.balances() == saved

"""Runs the commands of the guides for several hosts, on a bank that is under load.

The hosts are network namespaces. With ``pytest -s``, the tests print the longest time without a commit
during each step.
"""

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
from tests.process.hosts import ROOT, Hosts, guide_commands, unsupported_reason
from tests.process.releases import COMMITS
from tests.waiting import until_blocking

pytestmark = [pytest.mark.deep, pytest.mark.timeout(900)]

HOSTS_GUIDE, OPERATIONS_GUIDE = ROOT / "docs" / "howto" / "hosts.md", ROOT / "docs" / "operations.md"
BACKUP_GUIDE, RETIRING_GUIDE = HOSTS_GUIDE.with_name("restore.md"), HOSTS_GUIDE.with_name("retire.md")
UPGRADE_GUIDE = ROOT / "docs" / "upgrading.md"
FIRST, SECOND, THIRD, SPARE, ADDED, DESK = ADDRESSES = [f"10.20.0.{number}" for number in (1, 2, 3, 4, 5, 9)]
"""The five hosts that the guides use, and the operator's computer (``DESK``)."""
INSTALL_COMMANDS = ("python3 -m venv", "/opt/paxos-bank", "ln -s")
"""Prefixes of the commands that the tests skip, because :meth:`Hosts.install` installs the program."""
CREATE_FOLDERS_WITHOUT_TLS = (
    "for to in client 10.20.0.{1,2,3,4,5}; do mkdir -p hosts/$to; cp nodes.yaml secret hosts/$to; done"
)
"""Replaces the command ``paxos-bank certificates`` for a bank without TLS."""
# The line of a systemd unit that starts a node with the options of the first release.
RELEASED_EXEC_START = (
    f"ExecStart=env PAXOS_BANK_SECRET=shared {sys.executable} -m consensus.node --node %i --data "
    f"/var/lib/paxos-bank --config /etc/paxos-bank/nodes.yaml --control ws://{FIRST}:8000/ws/worker/"
)
# Restarts node 4 on an almost full disk, waits until the node reports that, and then frees the space.
FULL_DISK_SCRIPT = """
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
    """Acts as a human operator: runs the commands of the guides and checks the bank through its site."""

    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.has_tls = True
        self._step_starts: list[tuple[str, float]] = []

    def begin_step(self, name: str) -> None:
        self._step_starts.append((name, time.monotonic()))

    def follow(self, guide: Path, section: str, on: tuple[str, ...] = (DESK,)) -> str:
        """Run the commands of a section of a guide, and return their output.

        A comment in the guide may name the host of a command. Other commands run on the hosts ``on``.
        """
        self.begin_step(section)
        output = ""
        for command, named_host in guide_commands(guide, section):
            if command.startswith("cat "):  # reads the site's token, so the site must have started
                self.wait_for_voters(9)
            if command.startswith("paxos-bank certificates") and not self.has_tls:
                self.hosts.run(DESK, CREATE_FOLDERS_WITHOUT_TLS)
            elif not command.startswith(INSTALL_COMMANDS):
                addresses = (named_host,) if named_host else on
                if named_host == "each host":
                    addresses = (FIRST, SECOND, THIRD)
                for address in addresses:
                    output += self.hosts.run(address, command)
        return output

    def rest(self, path: str, body: dict[str, Any] | None = None) -> Any:
        """Send a GET request, or a POST if there is a body. Returns the JSON, or {} if the site is down."""
        curl = 'curl -s -H "Authorization: Token $(cat /var/lib/paxos-bank/site/token 2>/dev/null)"'
        curl += "" if body is None else f" --json '{json.dumps(body)}'"
        scheme = "--cacert hosts/client/tls/ca.crt https" if self.has_tls else "http"
        answer = self.hosts.run(FIRST, f"sleep 0.2; {curl} {scheme}://{FIRST}:8000/api/{path} || true")
        return json.loads(answer or "{}")

    def wait_for_voters(self, count: int) -> None:
        def count_voters() -> int:
            rows = self.rest("nodes/").get("results", [])
            return sum(row["state"] == "up" and row["role"] in ("leader", "follower") for row in rows)

        until_blocking(lambda: count_voters() == count, f"{count} nodes vote", WAIT_S)

    def wait_for_log_text(self, address: str, unit_name: str, text: str) -> None:
        log = self.hosts.roots[address] / f"{unit_name}.log"
        until_blocking(lambda: log.exists() and text in log.read_text(), f"{log} has {text!r}", WAIT_S)

    def balances(self) -> list[Any]:
        def successful_audit() -> Any:
            response = self.rest("audit/")
            return response if response.get("total") else None

        audit = until_blocking(successful_audit, "an audit", WAIT_S)
        assert audit["total"] == audit["expected"]
        return list(audit["accounts"])

    @contextmanager
    def load(self) -> Iterator[dict[str, Any]]:
        """Run transfers and reads during the block, then check their history for anomalies.

        Yields an empty dict, which is filled with the result of the load when the block ends.
        """
        program = f"{sys.executable} -m tests.process.checked_load hosts/client/nodes.yaml load.json"
        self.hosts.run(DESK, f'setsid {program} &>"$HOST_ROOT/load.log" & echo $! >"$HOST_ROOT/load.pid"')
        self.wait_for_log_text(DESK, "load", "the load runs")
        self._step_starts.clear()
        result: dict[str, Any] = {}
        yield result
        self.begin_step("end")
        self.hosts.run(DESK, 'kill "$(cat "$HOST_ROOT/load.pid")"')
        self.wait_for_log_text(DESK, "load", "the history is judged")
        result |= json.loads((self.hosts.folder / "load.json").read_text())
        for (name, step_start), (_, step_end) in zip(self._step_starts, self._step_starts[1:], strict=False):
            longest_gap_s = max(
                gap_end - gap_start
                for gap_start, gap_end in result["gaps"]
                if gap_start < step_end and gap_end > step_start
            )
            print(f"{name}: {step_end - step_start:.1f} s, longest gap {longest_gap_s * 1e3:.0f} ms")
        print(result["outcomes"], "accounts by cluster:", result["accounts"])
        assert result["anomalies"] == [] and result["outcomes"]["ok"] > 10_000

    def replace_a_host(self) -> None:
        """The third host is unplugged and replaced. Then it returns, with its processes still running."""
        self.begin_step("a host is lost")
        self.hosts.cut(THIRD)
        self.wait_for_voters(6)
        self.follow(OPERATIONS_GUIDE, "Replace a host")
        self.wait_for_voters(9)
        self.begin_step("the old host returns")
        self.hosts.cut(THIRD, ends=True)  # plugs the cable in again
        for node in (3, 5, 7):
            self.wait_for_log_text(THIRD, f"paxos-bank-node@{node}", "another process has its id now")
        self.wait_for_voters(9)

    def add_a_cluster(self) -> None:
        self.follow(OPERATIONS_GUIDE, "Add a cluster")
        self.wait_for_voters(12)
        self.begin_step("a redistribution")
        # It evens out the load, which takes few accounts, since nine in ten are idle.
        assert self.accounts_of_the_fourth_after("redistributions/", {"wait_s": 60, "dry_run": False}) > 0
        self.begin_step("a fill")
        assert self.accounts_of_the_fourth_after("clusters/4/fill/", {}) > 1_500

    def accounts_of_the_fourth_after(self, path: str, body: dict[str, Any]) -> int:
        plan = self.rest(path, body)
        assert plan["status"] == "running", plan
        until_blocking(
            lambda: self.rest(f"redistributions/{plan['id']}/")["status"] == "done", "the moves", 300
        )
        return int(self.rest("clusters/")["results"][3]["accounts"])

    def free_a_host(self) -> None:
        """Cluster 4 is drained and retired, and the added host is unplugged."""
        self.begin_step("a drain")
        assert "id" in (drain := self.rest("clusters/4/drain/", {})), drain
        until_blocking(lambda: self.rest("clusters/")["results"][3]["state"] == "drained", "the drain", 300)
        self.follow(RETIRING_GUIDE, "On several hosts")
        self.hosts.cut(ADDED)
        self.wait_for_voters(9)
        assert [cluster["id"] for cluster in self.rest("clusters/")["results"]] == [1, 2, 3]

    def grow(self, hosts: tuple[str, ...]) -> int:
        """Add a cluster on these hosts, and return its id."""
        self.begin_step(f"a cluster of {len(hosts)} is added")
        self.hosts.run(DESK, f"paxos-bank grow --topology nodes.yaml --hosts {','.join(hosts)} --again")
        self.hosts.run(DESK, "paxos-bank certificates --topology nodes.yaml --output hosts")
        cluster = topology_file.load(self.hosts.folder / "nodes.yaml").clusters[-1]
        for node in cluster.nodes:
            self.hosts.run(DESK, f"scp -r hosts/{node.host}/* root@{node.host}:/etc/paxos-bank/")
            self.hosts.run(node.host, f"systemctl enable --now paxos-bank-node@{node.id}")
        self.hosts.run(DESK, "paxos-bank init --topology hosts/client/nodes.yaml --wait 60")
        return cluster.id

    def retire(self, cluster: int, heir: int) -> None:
        """Its first leader has just been killed. Afterwards, all its nodes are switched off."""
        self.begin_step(f"cluster {cluster} retires")
        nodes = topology_file.load(self.hosts.folder / "nodes.yaml").cluster_by_id[cluster].nodes
        self.hosts.kill(nodes[0].host, f"paxos-bank-node@{nodes[0].id}")
        command = f"paxos-bank retire {cluster} --into {heir} --topology hosts/client/nodes.yaml"
        self.hosts.run(DESK, command, timeout_s=600)
        for node in nodes:
            self.hosts.run(node.host, f"systemctl disable --now paxos-bank-node@{node.id}")

    def back_up_and_pay(self) -> list[Any]:
        """Make a backup, then commit one more transfer. Returns the balances at the time of the backup."""
        backup_balances = self.balances()
        self.follow(BACKUP_GUIDE, "Back up several hosts")
        assert (
            self.rest("transactions/", {"sender": 5, "receiver": 7005, "amount": 1})["outcome"] == "committed"
        )
        assert self.balances() != backup_balances
        return backup_balances


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[Operator]:
    if reason := unsupported_reason():
        pytest.skip(reason)
    with Hosts(ADDRESSES, tmp_path) as hosts:
        operator = Operator(hosts)
        operator.follow(HOSTS_GUIDE, "1. Install on each host", on=(FIRST, SECOND, THIRD, SPARE, ADDED))
        yield operator


def test_guides_set_up_and_operate_a_bank_on_three_hosts(operator: Operator) -> None:
    hosts = operator.hosts
    operator.follow(HOSTS_GUIDE, "2. Plan the bank")
    for section in ("3. Start the nodes", "4. Form the bank", "5. Start the site"):
        operator.follow(HOSTS_GUIDE, section, on=(FIRST,))
    with operator.load() as result:
        operator.begin_step("a node loses its disk, and its new disk is full")
        hosts.kill(SECOND, "paxos-bank-node@4")
        operator.wait_for_voters(8)
        hosts.run(SECOND, FULL_DISK_SCRIPT)
        operator.wait_for_voters(9)
        operator.replace_a_host()
        operator.follow(BACKUP_GUIDE, "Back up several hosts")
        operator.follow(UPGRADE_GUIDE, "Without a stop")
        operator.add_a_cluster()
        operator.free_a_host()
    assert "4" not in result["accounts"], "the client must have followed the accounts out of cluster 4"

    # Cluster 1 loses its majority, and regains it.
    hosts.kill(FIRST, "paxos-bank-node@1")
    hosts.kill(SECOND, "paxos-bank-node@2")
    assert operator.rest("audit/")["code"] == "unavailable"
    hosts.run(FIRST, "systemctl restart paxos-bank-node@1")

    backup_balances = operator.back_up_and_pay()
    # A majority of cluster 1 loses its disks, so the bank has to be restored from the backup.
    for address, node in ((FIRST, 1), (SECOND, 2)):
        hosts.kill(address, f"paxos-bank-node@{node}")
    for address, node in ((FIRST, 1), (SECOND, 2)):
        hosts.run(address, f"rm -r /var/lib/paxos-bank/node-{node}; systemctl restart paxos-bank-node@{node}")
    until_blocking(
        lambda: "lost their disks" in operator.rest("nodes/1/").get("note", ""),
        "the site reports the lost disks",
        WAIT_S,
    )
    operator.follow(BACKUP_GUIDE, "Restore on several hosts")
    operator.wait_for_voters(9)
    assert operator.balances() == backup_balances


@pytest.mark.timeout(1_800)
def test_a_bank_on_hosts_outlives_all_its_first_nodes(operator: Operator) -> None:
    """The site and the load keep running with the first topology file."""
    operator.follow(HOSTS_GUIDE, "2. Plan the bank")
    for section in ("3. Start the nodes", "4. Form the bank", "5. Start the site"):
        operator.follow(HOSTS_GUIDE, section, on=(FIRST,))
    first_balances = operator.balances()
    operator.hosts.run(DESK, "paxos-bank backup first.zip --topology hosts/client/nodes.yaml")
    three, five = (SECOND, SPARE, ADDED), (FIRST, SECOND, THIRD, SPARE, ADDED)
    with operator.load():
        operator.grow(three)
        for cluster in (1, 2, 3, 4):
            operator.retire(cluster, heir=operator.grow(five))
        for clusters in ((5, 7), (6, 8)):
            heir = operator.grow(three)
            for cluster in clusters:
                operator.retire(cluster, heir)
    operator.wait_for_voters(6)
    operator.hosts.run(DESK, "paxos-bank restore first.zip --topology hosts/client/nodes.yaml")
    assert [row["balance"] for row in operator.balances()] == [row["balance"] for row in first_balances]


def test_a_bank_of_0_11_without_tls_is_upgraded_and_operated(operator: Operator, tmp_path: Path) -> None:
    hosts, released_checkout = operator.hosts, tmp_path / "released"
    released_checkout.mkdir()
    archive = subprocess.check_output(("git", "archive", COMMITS["0.11"]), cwd=ROOT)
    subprocess.run(("tar", "-x"), input=archive, cwd=released_checkout, check=True)
    topology = msgspec.structs.replace(generate_hosts([FIRST, SECOND, THIRD], tls=""), init=False)
    (tmp_path / "nodes.yaml").write_text(topology_file.dump(topology))
    (tmp_path / "secret").write_text("shared")
    operator.has_tls = False
    hosts.run(DESK, CREATE_FOLDERS_WITHOUT_TLS)
    unit_path = "/etc/systemd/system/paxos-bank-node@.service"
    for address, nodes in nodes_by_host(topology).items():
        hosts.install(address, released_checkout)
        hosts.run(
            address,
            f"cp nodes.yaml secret /etc/paxos-bank; echo {RELEASED_EXEC_START} --bootstrap >{unit_path}",
        )
        hosts.run(address, "systemctl restart " + " ".join(f"paxos-bank-node@{node}" for node in nodes))
    hosts.run(FIRST, f"sed -i '/^ExecStart/s/$/ --host {FIRST}/' /etc/systemd/system/paxos-bank-site.service")
    hosts.run(FIRST, "systemctl start paxos-bank-site")
    operator.wait_for_voters(9)
    assert (
        operator.rest("transactions/", {"sender": 5, "receiver": 7005, "amount": 1})["outcome"] == "committed"
    )
    balances = operator.balances()

    hosts.install(DESK, released_checkout)  # for the backup
    for address in (FIRST, SECOND, THIRD, SPARE, ADDED):
        hosts.run(address, f"echo {RELEASED_EXEC_START} >{unit_path}")
        hosts.install(address, ROOT)
    operator.follow(UPGRADE_GUIDE, "On several hosts")
    hosts.install(DESK, ROOT)
    operator.wait_for_voters(9)
    assert operator.balances() == balances
    operator.rest("reset/", {})  # the load's checker begins from the initial balances
    operator.wait_for_voters(9)
    with operator.load() as result:
        operator.replace_a_host()
        operator.add_a_cluster()
    assert result["accounts"]["4"] > 1_500, "the new cluster 4 must have received accounts"

    backup_balances = operator.back_up_and_pay()
    operator.follow(BACKUP_GUIDE, "Restore on several hosts")
    assert operator.balances() == backup_balances

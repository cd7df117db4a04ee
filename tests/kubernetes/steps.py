"""What an operator does to a bank on Kubernetes, mostly with the commands of docs/howto/kubernetes.md."""

import json
import re
import shlex
import time
from itertools import permutations
from pathlib import Path
from typing import Any

import yaml

from tests.kubernetes.bank import GUIDE, IMAGE, Bank, commands_of, until
from tests.process.hosts import ROOT

RELEASED_IMAGE = "localhost/paxos-bank:released"
VALUES = {"image": IMAGE}
ALERTS = re.findall(r"alert: (\w+)", (ROOT / "config" / "alerts.yaml").read_text("utf-8"))
LOCK_DATABASE = """
import sqlite3, time
database = sqlite3.connect("/data/site.sqlite3", timeout=30)
database.execute("BEGIN IMMEDIATE")
print("locked", flush=True)
time.sleep(40)
"""
CROWD_THE_DISK = """
import pathlib, shutil
(own,) = pathlib.Path("/data").rglob("node-*")
for number in range(shutil.disk_usage(own).free // (16 << 20)):
    own.with_name(f"node-other-{number}").mkdir()
"""
"""The volumes share the machine's disk, which must not fill. A node keeps a reserve for each such folder."""


def size_of(bank: Bank) -> int:
    return 3 * json.loads((bank.folder / "values.yaml").read_text()).get("clusters", 3)


def restrict(bank: Bank) -> None:
    bank.run(f"kubectl label namespace {bank.namespace} pod-security.kubernetes.io/enforce=restricted")


def install(bank: Bank) -> None:
    bank.create_namespace()
    bank.run("mkdir plain; sh config/kubernetes/render.sh plain")
    bank.run("for part in nodes site; do diff plain/$part.yaml config/kubernetes; done")
    restrict(bank)
    (bank.folder / "values.yaml").write_text(json.dumps(VALUES))
    bank.follow("Install")
    print_token, forward = commands_of("Sign in").splitlines()
    bank.token = bank.run(print_token).strip()
    curl = (
        f"curl -f --retry 20 --retry-all-errors --cacert hosts/authority/ca.crt --oauth2-bearer {bank.token}"
    )
    bank.run(f"{forward} >&2 & trap 'kill $!' EXIT; {curl} https://localhost:8000/api/nodes/")
    bank.wait_until_whole(9)
    bank.start_prometheus()
    until(lambda: len(bank.query("bank_node_up == 1")) == 9, "Prometheus sees nine nodes")


# --- under a checked load ------------------------------------------------------------------


def leader(bank: Bank) -> None:
    nodes = bank.rest("nodes/")["results"]
    host = next(node["host"] for node in nodes if node["role"] == "leader")
    bank.run(f"kubectl delete pod {host.partition('.')[0]}")
    bank.wait_until_whole(size_of(bank))


def drain(bank: Bank) -> None:
    drain_worker, uncordon = commands_of("Drain a worker").splitlines()
    bank.run(drain_worker)

    def pending() -> list[str]:
        pods = bank.pods().items()
        return [
            name for name, pod in pods if name.startswith("cluster") and pod["status"]["phase"] == "Pending"
        ]

    until(lambda: len(pending()) == 3, "a pod of each cluster has no worker")
    refusal = bank.run("! kubectl drain worker-1 --delete-emptydir-data --dry-run=server --timeout=3s 2>&1")
    assert "disruption budget" in refusal, refusal
    bank.run(uncordon)
    bank.wait_until_whole(size_of(bank))


def volume(bank: Bank) -> None:
    name_volume = "kubectl get pvc data-cluster-2-1 -o jsonpath={.spec.volumeName}"
    lost_volume = bank.run(name_volume)
    bank.follow("Replace a lost volume")
    bank.wait_until_whole(size_of(bank))
    assert bank.run(name_volume) != lost_volume


def renew(bank: Bank) -> None:
    """The new certificates last 20 days, so that their alert fires."""
    pods = bank.node_pods()
    bank.run(commands_of("Renew the certificates").replace("values.yaml", "values.yaml --days 20"))
    nodes = yaml.safe_load((bank.folder / "hosts/client/nodes.yaml").read_text())["clusters"]
    for host, port in [("site", 8000), *((n["host"], n["port"]) for each in nodes for n in each["nodes"])]:
        new = (bank.folder / "hosts" / host / "tls" / "host.crt").read_text()
        show = f"timeout 5 openssl s_client -connect {host}:{port} || true"
        until(lambda new=new, show=show: new in bank.run(show), f"{host} shows its new certificate")
    bank.wait_until_whole(size_of(bank))
    assert bank.node_pods() == pods
    bank.wait_for_alerts("BankCertificateExpires")


def grow(bank: Bank) -> None:
    (bank.folder / "values.yaml").write_text(json.dumps(VALUES | {"clusters": 4}))
    bank.follow("Add a cluster")
    bank.wait_until_whole(12)
    assert "init" not in bank.run("kubectl get jobs")
    refusal = bank.run("! helm upgrade bank config/kubernetes/chart --set clusters=3 2>&1")
    assert "would be lost" in refusal, refusal
    # Without ``quick``, the method would depend on whether the site has compiled its partitioner yet.
    options = {"wait_s": 60, "dry_run": False, "quick": False}
    assert accounts_of_the_fourth_after(bank, "redistributions/", options) > 0  # most are idle, and stay
    assert accounts_of_the_fourth_after(bank, "clusters/4/fill/", {}) > 1_500


def accounts_of_the_fourth_after(bank: Bank, path: str, body: dict[str, Any]) -> int:
    plan = bank.rest(path, body)
    assert plan.get("status") in ("planning", "running", "done"), plan
    route = f"redistributions/{plan['id']}/"
    until(lambda: bank.rest(route)["status"] not in ("planning", "running"), "the accounts have moved")
    plan = bank.rest(route)
    assert plan["status"] == "done", plan
    return sum(account["cluster"] == 4 for account in bank.balances())


def backup(bank: Bank) -> None:
    bank.follow("Back up")


UNDER_LOAD = (leader, drain, volume, renew, grow, backup)

# --- without it ----------------------------------------------------------------------------


def pay(bank: Bank) -> bool:
    return (
        bank.rest("transactions/", {"sender": 5, "receiver": 7005, "amount": 1}).get("outcome") == "committed"
    )


def restore(bank: Bank) -> tuple[float, float]:
    """It would undo what a checked load has seen. Returns a span that contains the time without commits."""
    if (bank.folder / "monday.zip").exists():  # from under the load: only its total is known
        bank.follow("Restore")
    balances = bank.balances()
    bank.follow("Back up")
    assert pay(bank) and bank.balances() != balances
    began = time.monotonic()
    bank.follow("Restore")
    assert bank.balances() == balances
    assert pay(bank)
    return began, time.monotonic()


def provoke(bank: Bank) -> None:
    """Cause every alert of a running site. Some take five minutes, for which :func:`alerts` waits."""

    def set_link(source: int, target: int, **fault: object) -> None:
        answer = bank.rest("links/", {"from": source, "to": target, **fault})
        assert "code" not in answer, answer

    def members(cluster: int) -> list[int]:
        """The leader comes last."""
        nodes = bank.rest("nodes/")["results"]
        return [n["id"] for n in sorted(nodes, key=lambda n: n["role"]) if n["cluster"] == cluster]

    # A follower of cluster 3 misses many slots. Then it hears of them, but cannot ask for them.
    straggler, *others = members(3)
    for other in others:
        set_link(straggler, other, cut=True)
        set_link(other, straggler, cut=True)
    bank.run(bank.python("tests.kubernetes.strain", "slots", 3))
    for other in others:
        set_link(other, straggler)
    # The leader of cluster 2 gets its answers late, and more requests than it can then serve.
    slowed: list[int] = []

    def slow_the_leader() -> None:
        """A leader under such strain may be replaced, and its successor would serve the queue."""
        *followers, leader = members(2)
        if slowed[-1:] == [leader]:
            return
        print(f"the answers to n{leader} are delayed", flush=True)
        slowed.append(leader)
        for source, target in permutations([*followers, leader], 2):
            set_link(source, target)
        for delay_ms in range(50, 501, 50):  # a sudden delay would look like a lost majority
            for follower in followers:
                set_link(follower, leader, delay_ms=delay_ms)

    def queue_has_grown() -> bool:
        slow_the_leader()
        return bool(bank.query('ALERTS{alertname="BankQueueGrows",alertstate="firing"}'))

    slow_the_leader()
    flood = bank.start(bank.python("tests.kubernetes.strain", "queue", 2), "flood.log")
    until(queue_has_grown, "a queue stays long")
    bank.wait_for_alerts("BankQueueGrows")
    bank.run("kubectl scale statefulset cluster-1 --replicas 1")
    # Another program locks the site's database, while a user acts.
    lock = bank.start(f"kubectl exec deploy/site -- python -c {shlex.quote(LOCK_DATABASE)}", "lock.log")
    until(lambda: "locked" in (bank.folder / "lock.log").read_text(), "the database is locked")
    set_link(straggler, others[0], cut=True)
    bank.wait_for_alerts("BankActionsNotLogged", "BankClusterWithoutLeader")
    (bank.folder / "enough").touch()
    assert flood.wait() == lock.wait() == 0


def alerts(bank: Bank) -> None:
    bank.run(f"kubectl exec cluster-2-0 -- python -c {shlex.quote(CROWD_THE_DISK)}")
    bank.wait_for_alerts("BankHistoryGivesWay")
    bank.wait_for_alerts("BankNodeDown", "BankNodeLags", "BankClusterOneFailureFromStopping")
    bank.run("kubectl scale deploy site --replicas 0")
    bank.wait_for_alerts("BankSiteDown", "BankUnobserved")
    assert set(ALERTS) - bank.fired <= {"BankCertificateExpires"}, "which the step renew waits for"


# --- another bank, from release 0.4 ----------------------------------------------------------


def install_released(bank: Bank, checkout: Path) -> None:
    """Follow the guide of that release, with its program and its manifests."""
    bank.create_namespace()
    guide = (checkout / "docs" / "howto" / "kubernetes.md").read_text("utf-8")
    _build, secret, start, *_ = re.findall(r"```sh\n(.*?)```", guide, re.DOTALL)
    bank.run(secret, PYTHONPATH=str(checkout))
    start, init, wait = re.split(r"(kubectl exec .*)", start.replace("config/", f"{checkout}/config/"))
    apply, _, running = start.partition("done\n")
    bank.run(f"{apply}done", image=RELEASED_IMAGE)
    until(lambda: len(bank.pods()) == 10, "the pods exist")
    bank.run(running)
    until(lambda: "is formed" in bank.run(f"{init} || true"), "all nodes answer")  # as that guide advises
    bank.run(wait)


def upgrade(bank: Bank) -> None:
    restrict(bank)
    assert bank.rest("transactions/", {"sender": 5, "receiver": 7005, "amount": 1})["outcome"] == "committed"
    paid = bank.rest("accounts/7005/")["balance"]
    start, stop = re.findall(r"(?s)```sh\n(.*?)```", GUIDE.split("\n## Without Helm\n")[1])[:2]
    bank.run(stop)
    bank.run(re.sub(r".* pod init", "", start))
    bank.wait_until_whole(9)
    assert {pod["spec"]["containers"][0]["image"] for pod in bank.pods().values()} == {IMAGE}
    pods = bank.node_pods()
    (bank.folder / "values.yaml").write_text(f"image: {IMAGE}\n")
    bank.follow("Hand a bank over to Helm")
    bank.follow("Upgrade")
    assert bank.node_pods() == pods
    bank.follow("Upgrade to another protocol")
    bank.wait_until_whole(9)
    assert bank.rest("accounts/7005/")["balance"] == paid

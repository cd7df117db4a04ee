"""Things that go wrong, and the guide's remedies. They happen to a small bank of one cluster."""

import json
import re
import shlex

from tests.kubernetes.bank import IMAGE, Bank, commands_of, until
from tests.kubernetes.cluster import WAIT_S
from tests.kubernetes.steps import restrict

VALUES = {"image": IMAGE, "clusters": 1, "accounts": 1000, "site": {"names": ["*.bank.example"]}}
SELECTOR = {"kubernetes.io/os": "linux"}
TOLERATION = {"key": "bank", "operator": "Exists"}


def set_values(bank: Bank, **changes: object) -> None:
    (bank.folder / "values.yaml").write_text(json.dumps(VALUES | changes))


def mistype(bank: Bank) -> None:
    """The first installation names an image that does not exist."""
    bank.create_namespace()
    restrict(bank)
    set_values(bank, image=f"{IMAGE}-mistyped")
    secret, install = commands_of("Install").splitlines()
    bank.run(secret)
    assert "--reuse" in bank.run(f"! {secret} --namespace default 2>&1")
    bank.run(f"! {install} --timeout 10s")
    until(lambda: "ImagePull" in bank.run("kubectl get pods"), "the image is not found")
    set_values(bank)
    bank.follow("Install again")
    bank.wait_until_whole(3)
    curl = f"curl -fsS --cacert hosts/authority/ca.crt --oauth2-bearer {bank.token}"
    bank.run(f"{curl} --connect-to ::{bank.site} https://any.bank.example/api/nodes/")
    for pod, port in (("deploy/site", 8000), ("cluster-1-0", 7101)):
        connect = f"import socket; socket.create_connection(('::1', {port}))"
        bank.run(f"kubectl exec {pod} -- python -c {shlex.quote(connect)}")


def degraded(bank: Bank) -> None:
    """An upgrade while pod 0 is down. A rolling update would take pod 2, and with it the majority."""
    pause, upgrade, resume, wait = commands_of("Upgrade").splitlines()
    assert "has 3, which cannot become 1" in bank.run(f"! {upgrade} --set nodesPerCluster=1 2>&1")
    worker = bank.pods()["cluster-1-0"]["spec"]["nodeName"]
    bank.run(f"kubectl cordon {worker}; kubectl delete pod cluster-1-0")
    majority = {name: pod for name, pod in bank.node_pods().items() if name != "cluster-1-0"}
    set_values(bank, nodeSelector=SELECTOR, tolerations=[TOLERATION])
    bank.run(f"{pause}; {upgrade}")
    resuming, log = bank.start(f"{resume}; {wait}", "resume.log"), bank.folder / "resume.log"
    until(lambda: log.read_text(), "the script has tried each pod")
    assert all(f"{name} waits" in log.read_text() for name in majority), log.read_text()
    assert majority.items() <= bank.node_pods().items()
    bank.run(f"kubectl uncordon {worker}")
    assert resuming.wait(WAIT_S) == 0, log.read_text()
    bank.wait_until_whole(3)
    for pod in bank.pods().values():
        assert pod["spec"]["nodeSelector"] == SELECTOR and TOLERATION in pod["spec"]["tolerations"]


def reinstall(bank: Bank) -> None:
    """The volumes stay. With the new balance, a transfer in the journal would commit instead of aborting."""
    uninstall, install = commands_of("Install again").splitlines()
    secret, _install = commands_of("Install").splitlines()
    start_over = f"{uninstall}; kubectl delete secret paxos-bank; rm -r hosts; {secret}"
    for amount, outcome in ((4, "committed"), (50, "aborted")):
        answer = bank.rest("transactions/", {"sender": 5, "receiver": 6, "amount": amount})
        assert answer.get("outcome") == outcome, answer
    balances = bank.balances()
    set_values(bank, balance=777)
    assert "has 10, which cannot become 777" in bank.run(f"! {secret} 2>&1")
    bank.run(f"{start_over}; {install.removesuffix(' --wait')}")

    def refuses(pod: int) -> bool:
        lines = bank.run(f"kubectl logs cluster-1-{pod} || true").splitlines()
        return any("balance" in line and {"10", "777"} <= set(re.findall(r"\d+", line)) for line in lines)

    until(lambda: all(map(refuses, range(3))), "each node names both balances")
    set_values(bank)
    bank.run(f"{start_over}; {install}")
    bank.wait_until_whole(3)
    assert bank.balances() == balances


def delete(bank: Bank) -> None:
    bank.follow("Delete a bank")
    until(lambda: not bank.run("kubectl get pods,pvc,secrets -o name"), "nothing is left")

"""A bank in one namespace of the cluster, as its operator sees it: by the guide, kubectl and REST."""

import json
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from tests.kubernetes.cluster import WAIT_S, Cluster
from tests.process.hosts import PAXOS_BANK, ROOT

GUIDE = (ROOT / "docs" / "howto" / "kubernetes.md").read_text("utf-8")
IMAGE = "localhost/paxos-bank:current"
NEW_TOKEN = """
import django; django.setup()
from django.contrib.auth.models import Group, User
from bankweb.identity.models import PersonalToken
user = User.objects.create_user("prometheus")
user.groups.add(Group.objects.get(name="viewer"))
print(PersonalToken.objects.create(user=user, name="scrapes")[1])
"""


def commands_of(section: str, guide: str = GUIDE) -> str:
    """The first block of commands after a heading of the guide."""
    return guide.split(f"\n## {section}\n")[1].split("```sh\n")[1].partition("```")[0]


def until(condition: Callable[[], Any], what: str) -> Any:
    """Polls slowly, because each look starts processes."""
    deadline = time.monotonic() + WAIT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"not true within {WAIT_S} s: {what}"
        time.sleep(2)
    return value


class Bank:
    """``folder`` stands for the operator's clone. ``commands.log`` in it has commands and their output."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self.namespace = namespace
        self.folder = cluster.folder / namespace
        self.site = f"site.{namespace}.svc:8000"
        self.token = ""
        self.fired: set[str] = set()
        self._cluster = cluster
        self._variables = {
            "KUBECONFIG": str(self.folder / "kubeconfig"),
            "LOCALDOMAIN": f"{namespace}.svc.cluster.local svc.cluster.local cluster.local",  # as in a pod
            "PYTHONPATH": str(ROOT),
            "PATH": f"{self.folder}/bin:{cluster.environment['PATH']}",
            "image": IMAGE,
        }

    def create_namespace(self) -> None:
        (self.folder / "bin").mkdir(parents=True)
        (self.folder / "bin" / "paxos-bank").write_text(PAXOS_BANK)
        (self.folder / "bin" / "paxos-bank").chmod(0o755)
        (self.folder / "config").symlink_to(ROOT / "config")
        shutil.copy(self._cluster.environment["KUBECONFIG"], self.folder)
        self.run(f"kubectl config set-context --current --namespace {self.namespace}")
        self.run(f"kubectl create namespace {self.namespace}")

    def start(self, script: str, log: str) -> subprocess.Popen[str]:
        with (self.folder / log).open("w") as file:
            return self._cluster.start(script, self.folder, self._variables, stdout=file, stderr=file)

    def run(self, script: str, **variables: str) -> str:
        process = self._cluster.start(
            script, self.folder, self._variables | variables, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        output, errors = process.communicate(timeout=WAIT_S)
        with (self.folder / "commands.log").open("a") as log:
            log.write(f"{time.strftime('%T')} $ {script}\n{output[:4000]}{errors}\n")
        assert process.returncode == 0, f"{script}\n{output}{errors}"
        return output

    def follow(self, section: str) -> str:
        return self.run(commands_of(section))

    def python(self, module: str, *arguments: object) -> str:
        return shlex.join([sys.executable, "-m", module, *map(str, arguments)])

    def rest(self, path: str, body: dict[str, Any] | None = None) -> Any:
        """A GET request, or a POST if there is a body. The answer is {} while the site is down."""
        self.token = self.token or self.run("kubectl exec deploy/site -- cat /data/token").strip()
        curl = f"curl -sS --connect-timeout 2 --cacert hosts/authority/ca.crt --oauth2-bearer {self.token}"
        curl += "" if body is None else f" --json {shlex.quote(json.dumps(body))}"
        return json.loads(self.run(f"{curl} https://{self.site}/api/{path} || true") or "{}")

    def pods(self) -> dict[str, Any]:
        pods = json.loads(self.run("kubectl get pods -o json"))["items"]
        return {pod["metadata"]["name"]: pod for pod in pods}

    def node_pods(self) -> dict[str, str]:
        """The id of each node's pod, which changes when the pod is replaced."""
        return {
            name: pod["metadata"]["uid"] for name, pod in self.pods().items() if name.startswith("cluster")
        }

    def wait_until_whole(self, nodes: int) -> None:
        """Wait until all pods are ready, and the site sees every node vote. No container may have crashed."""

        def are_ready() -> bool:
            pods = [pod for name, pod in self.pods().items() if not name.startswith("init")]
            states = [
                state
                for pod in pods
                for state in pod["status"].get("containerStatuses", ())
                if "deletionTimestamp" not in pod["metadata"]
            ]
            assert not any(state["restartCount"] for state in states), f"a container restarted: {states}"
            return len(pods) == nodes + 1 == sum(state["ready"] for state in states)

        def voters() -> int:
            rows = self.rest("nodes/").get("results", [])
            return sum(row["state"] == "up" and row["role"] in ("leader", "follower") for row in rows)

        until(are_ready, f"the site and {nodes} nodes are ready")
        until(lambda: voters() == nodes, f"{nodes} nodes vote")

    def balances(self) -> list[Any]:
        audit = until(lambda: (answer := self.rest("audit/")).get("total") and answer, "an audit")
        assert audit["total"] == audit["expected"]
        return audit["accounts"]

    @contextmanager
    def load(self, gaps: list[tuple[float, float]]) -> Iterator[None]:
        """Send transfers and reads during the block, check their history, and extend ``gaps``."""
        # Under the full load, two cores have no time left for Kubernetes.
        program = self.python("tests.process.checked_load", "hosts/client/nodes.yaml", "load.json", "light")
        process = self.start(
            f"{program} & until [ -e stop ]; do sleep 0.5; done; kill $!; wait $!", "load.log"
        )
        log = self.folder / "load.log"
        until(lambda: log.read_text(), "the load starts")
        assert "the load runs" in log.read_text(), log.read_text()
        yield
        (self.folder / "stop").touch()
        assert process.wait(WAIT_S) == 0, log.read_text()
        result = json.loads((self.folder / "load.json").read_text())
        gaps += map(tuple, result["gaps"])
        print(
            f"history of {self.namespace}: {result['outcomes']}, anomalies: {result['anomalies']}", flush=True
        )
        assert result["anomalies"] == [] and result["gaps"]

    def start_prometheus(self) -> None:
        """With the configuration of the manual, and the token of a viewer."""
        manual = (ROOT / "docs" / "operations.md").read_text("utf-8")
        configuration = re.search(r"```yaml\n(.*?)```", manual, re.DOTALL)[1]
        (self.folder / "prometheus.yaml").write_text(configuration.replace("10.20.0.1:8000", self.site))
        settings = "DJANGO_SETTINGS_MODULE=bankweb.settings.local PAXOS_BANK_DATA=/data"
        self.run(f"kubectl exec deploy/site -- env {settings} python -c {shlex.quote(NEW_TOKEN)} > token")
        self.run("cp config/alerts.yaml hosts/authority/ca.crt .")
        self.start("exec prometheus --config.file prometheus.yaml", "prometheus.log")

    def query(self, expression: str) -> list[dict[str, str]]:
        """The labels of the series that Prometheus finds."""
        curl = (
            "curl -sS --retry 20 --retry-delay 3 --retry-all-errors --fail http://127.0.0.1:9090/api/v1/query"
        )
        answer = json.loads(self.run(f"{curl} --data-urlencode {shlex.quote(f'query={expression}')}"))
        return [series["metric"] for series in answer["data"]["result"]]

    def wait_for_alerts(self, *names: str) -> None:
        def firing() -> set[str]:
            return {labels["alertname"] for labels in self.query('ALERTS{alertstate="firing"}')}

        until(lambda: firing() >= set(names), f"these alerts fire: {names}")
        print("Prometheus fires", ", ".join(names), flush=True)
        self.fired.update(names)

"""Checks that the Kubernetes manifests, the pods' start script and the command ``secret`` agree."""

import asyncio
import base64
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import time
import tomllib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec
import pytest
import yaml
from cryptography import x509

from consensus import project
from consensus.cli import secret as secret_command
from consensus.client.operations.formation import form
from consensus.node import health_file
from consensus.protocol import topology_file
from consensus.protocol.messages.control import Place
from consensus.supervisor.ports import free_ports
from tests.node.cluster import SECRET, Bank, topology
from tests.waiting import until

KUBERNETES_FOLDER = project.folder() / "config" / "kubernetes"
GUIDE = project.folder() / "docs" / "howto" / "kubernetes.md"
MANIFESTS = [
    manifest
    for name in ("nodes", "site")
    for manifest in yaml.safe_load_all((KUBERNETES_FOLDER / f"{name}.yaml").read_text())
]
STATEFUL_SETS = {
    manifest["metadata"]["name"]: manifest["spec"]
    for manifest in MANIFESTS
    if manifest["kind"] == "StatefulSet"
}
HOSTS = [
    f"{name}-{pod_index}.{spec['serviceName']}"
    for name, spec in STATEFUL_SETS.items()
    for pod_index in range(spec["replicas"])
]


def stub(folder: Path, name: str, command: str) -> None:
    folder.mkdir(exist_ok=True)
    (folder / name).write_text(f"#!/bin/sh\n{command}\n")
    (folder / name).chmod(0o755)


def run_pod(
    tmp_path: Path, host: str, *arguments: str, program: str = 'echo "$@"'
) -> subprocess.CompletedProcess[str]:
    """Run ``pod.sh`` as if on ``host``, with ``program`` in place of ``paxos-bank``."""
    stub(tmp_path / "bin", "hostname", f"echo {host}")
    stub(tmp_path / "bin", "paxos-bank", program)
    environment = {
        "PATH": f"{tmp_path / 'bin'}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "PYTHONPATH": str(project.folder()),
        "SECRET": str(tmp_path),
    }
    script = (KUBERNETES_FOLDER / "pod.sh").read_text().replace("/tmp", str(tmp_path))
    command = ["sh", "-c", script.replace("sleep 5", "sleep 0.01"), "pod", *arguments]
    out, err = tmp_path / "stdout", tmp_path / "stderr"
    with out.open("w") as stdout, err.open("w") as stderr:
        pod = subprocess.Popen(command, env=environment, stdout=stdout, stderr=stderr, start_new_session=True)
    try:
        pod.wait(60)
    finally:
        with suppress(ProcessLookupError):  # in a container, the others end with the first process
            os.killpg(pod.pid, signal.SIGKILL)
    return subprocess.CompletedProcess(command, pod.returncode, out.read_text(), err.read_text())


@pytest.fixture
def secret(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., int]:
    """Runs ``paxos-bank secret`` with values. Its Secret lands in ``tmp_path``, as if mounted there."""
    stored = tmp_path / "secret.json"
    stored.touch()
    kubectl = f"""case $* in *cluster.server*) echo ${{SERVER:-one}} ;; config*) echo ${{TEAM:-team}} ;;
        get*) cat {stored} ;; apply*) cat >{stored} ;; esac"""
    stub(tmp_path / "bin", "kubectl", kubectl)
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")

    def run(output: str = "made", *, reuse: bool = False, **values: object) -> int:
        (tmp_path / "values.yaml").write_text(json.dumps(values))
        options = {"values": [tmp_path / "values.yaml"], "output": tmp_path / output}
        status = secret_command.main({**options, "namespace": "", "days": 30, "reuse": reuse})
        if stored.read_text():
            archive = json.loads(stored.read_text())["data"]["hosts.tgz"]
            (tmp_path / "hosts.tgz").write_bytes(base64.b64decode(archive))
        return status

    return run


def test_secret_has_the_pods_of_the_manifests_but_not_the_authority(tmp_path: Path, secret) -> None:
    assert secret(site={"names": ["bank.example"]}) == 0
    with tarfile.open(tmp_path / "hosts.tgz") as archive:
        assert {name.split("/")[1] for name in archive.getnames()} == {*HOSTS, "site", "client"}
        assert not [name for name in archive.getnames() if name.endswith("ca.key")]
        certificate = x509.load_pem_x509_certificate(archive.extractfile("hosts/site/tls/host.crt").read())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {"site", "site.team.svc", "site.team.svc.cluster.local", "bank.example"} <= set(
        names.get_values_for_type(x509.DNSName)
    )
    subprocess.run(["git", "init", "-q"], cwd=tmp_path / "made", check=True)
    assert not subprocess.check_output(["git", "status", "--short"], cwd=tmp_path / "made")


def test_pod_exports_the_history_of_its_bank(tmp_path: Path) -> None:
    pod = run_pod(tmp_path, "site-0", "history", "--status")
    assert pod.stdout == f"history --topology {tmp_path}/hosts/site/nodes.yaml --status\n"


def test_further_cluster_begins_empty_also_after_the_secret_was_deleted(tmp_path: Path, secret) -> None:
    path = tmp_path / "made" / "client" / "nodes.yaml"
    assert secret() == 0
    before = topology_file.load(path)
    assert secret(clusters=4) == 0
    grown = topology_file.load(path)
    assert grown.clusters[:3] == before.clusters and grown.clusters[3].begins_empty
    assert [node.host for node in grown.clusters[3].nodes] == [f"cluster-4-{pod}.nodes" for pod in range(3)]
    (tmp_path / "secret.json").write_text("")
    assert secret(clusters=4) == 0 and topology_file.load(path) == grown


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ({"clusters": 2}, "clusters"),
        ({"nodesPerCluster": 5}, "nodesPerCluster"),
        ({"accounts": 90}, "accounts"),
        ({"balance": 1}, "balance"),
        ({"output": "elsewhere"}, "--output"),
        ({"cluster": 4}, "no value cluster"),
        ({"clusters": "four"}, "clusters"),
        ({"site": 5}, "values.yaml"),
    ],
)
def test_secret_stays_if_a_change_would_harm_the_bank(tmp_path: Path, secret, capsys, change, named) -> None:
    assert secret() == 0
    before = (tmp_path / "secret.json").read_text()
    assert secret(**change) == 2 and named in capsys.readouterr().err
    assert (tmp_path / "secret.json").read_text() == before and not (tmp_path / "elsewhere").exists()


@pytest.mark.long
def test_another_namespace_of_a_known_server_gets_credentials_only_on_request(
    tmp_path: Path, secret, capsys, monkeypatch
) -> None:
    stored, certificate = tmp_path / "secret.json", tmp_path / "made/site/tls/host.crt"

    def install(namespace: str, server: str, *, reuse: bool = False) -> int:
        stored.write_text("")
        monkeypatch.setenv("TEAM", namespace)
        monkeypatch.setenv("SERVER", server)
        return secret(clusters=1, nodesPerCluster=1, reuse=reuse)

    assert install("team", "one") == 0 and not capsys.readouterr().err
    assert install("team", "two") == 0 and "share their secret and keys" in capsys.readouterr().err
    before = certificate.read_text()
    for server in ("one", "two"):
        assert install("other", server) == 2 and "--reuse" in capsys.readouterr().err
        assert not stored.read_text() and certificate.read_text() == before
    assert install("other", "one", reuse=True) == 0 and stored.read_text()
    assert [install("team", "one"), install("other", "one"), install("other", "three")] == [0, 0, 0]


@pytest.mark.long
def test_a_folder_of_release_0_5_serves_a_new_cluster_with_a_warning(tmp_path: Path, secret, capsys) -> None:
    assert secret() == 0
    (tmp_path / "made/authority/destination").unlink()
    (tmp_path / "secret.json").write_text("")
    assert secret() == 0 and "share their secret and keys" in capsys.readouterr().err


@pytest.mark.long
def test_reuse_is_reported_unless_it_is_a_renewal(tmp_path: Path, secret, capsys, monkeypatch) -> None:
    assert secret() == 0
    (tmp_path / "made/authority/destination").unlink()  # as in a folder of release 0.5
    assert secret() == 0 and not capsys.readouterr().err
    (tmp_path / "secret.json").write_text("")
    assert secret() == 0 and "team at one" in capsys.readouterr().err
    monkeypatch.setenv("TEAM", "other")  # which has these credentials already
    assert secret() == 0 and "team at one" in capsys.readouterr().err


@pytest.mark.parametrize("unwritten", ["ca.crt", "secret", "host.key"])
def test_secret_is_whole_after_an_interrupted_run(tmp_path: Path, secret, unwritten: str) -> None:
    def replace(source: Path, target: Path) -> None:
        if target.name == unwritten:
            raise KeyboardInterrupt
        source.rename(target)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Path, "replace", replace)
        with pytest.raises(KeyboardInterrupt):
            secret(clusters=1, nodesPerCluster=1)
    assert secret(clusters=1, nodesPerCluster=1) == 0
    with tarfile.open(tmp_path / "hosts.tgz") as archive:
        files = {Path(member.name).name: archive.extractfile(member) for member in archive if member.isfile()}
        assert files.keys() == {"nodes.yaml", "secret", "ca.crt", "host.crt", "host.key"}
        host, authority = (x509.load_pem_x509_certificate(files[f"{n}.crt"].read()) for n in ("host", "ca"))
    host.verify_directly_issued_by(authority)


def test_pod_runs_its_node_and_gets_a_renewed_secret(tmp_path: Path, secret) -> None:
    assert secret(nodesPerCluster=5) == 0
    first = (tmp_path / "hosts.tgz").read_bytes()
    assert secret(nodesPerCluster=5) == 0
    (tmp_path / "hosts.tgz").rename(tmp_path / "renewed.tgz")
    (tmp_path / "hosts.tgz").write_bytes(first)
    certificate = "cluster-2-1.nodes/tls/host.crt"
    renew = f"""echo "$@"; cd {tmp_path}; cmp -s made/{certificate} hosts/{certificate} && exit 1
        mv renewed.tgz hosts.tgz; until cmp -s made/{certificate} hosts/{certificate}; do sleep 0.01; done"""
    run = run_pod(tmp_path, "cluster-2-1", "node", program=renew)
    path = tmp_path / "hosts" / "cluster-2-1.nodes" / "nodes.yaml"
    assert (run.returncode, run.stdout) == (
        0,
        f"node --topology {path} --node 7 --listen * --data-dir /data --health-file {tmp_path}/health\n",
    ), run.stderr
    unknown = run_pod(tmp_path, "cluster-4-0", "node")
    assert unknown.returncode == 2 and "no folder for this pod" in unknown.stderr


@pytest.mark.parametrize("failing", ["get statefulsets", "get pods", "create"])
def test_rollout_stays_paused_if_kubectl_fails(tmp_path: Path, failing: str) -> None:
    kubectl = f"""case $* in "{failing}"*) echo Forbidden >&2; exit 1 ;; "get statefulsets"*) echo 2 2 new ;;
        "get pods"*) echo cluster-1-0 team old ;; *) echo "$1" ;; esac"""
    stub(tmp_path, "kubectl", kubectl)
    run = subprocess.run(
        ["sh", KUBERNETES_FOLDER / "rollout.sh", "resume"],
        env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert (run.returncode, run.stdout, run.stderr) == (1, "", "Forbidden\n")


def test_manifests_have_the_required_settings() -> None:
    for name, spec in STATEFUL_SETS.items():
        assert spec["podManagementPolicy"] == "Parallel", name
        container = spec["template"]["spec"]["containers"][0]
        probes = [
            container[kind]["exec"]["command"] for kind in ("startupProbe", "livenessProbe", "readinessProbe")
        ]
        assert probes == [["pod", "alive"], ["pod", "alive"], ["pod", "votes"]]
    pods = [manifest["spec"]["template"]["spec"] for manifest in MANIFESTS if "template" in manifest["spec"]]
    assert len(pods) == 4
    for pod in pods:
        assert pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert pod["containers"][0]["securityContext"]["readOnlyRootFilesystem"]
        assert {"name": "secret", "secret": {"secretName": secret_command.SECRET}} in pod["volumes"]


def test_image_is_built_from_all_that_the_package_needs() -> None:
    wheel = tomllib.loads((project.folder() / "pyproject.toml").read_text())["tool"]["hatch"]["build"]
    wheel = wheel["targets"]["wheel"]
    rules = re.findall(r"(?m)^[^#].*", (project.folder() / ".dockerignore").read_text())
    manual = (wheel["hooks"]["custom"]["path"], "docs", "CHANGELOG.md", "CONTRIBUTING.md")
    needed = (*wheel["packages"], *wheel["force-include"], *manual)
    assert rules[0] == "*" and {f"!{name}" for name in needed} <= {*rules}


def test_no_image_name_is_left_for_the_container_runtime_to_complete() -> None:
    """A name without a host means Docker Hub, where anyone may publish under it."""
    manifests = "".join(path.read_text() for path in KUBERNETES_FOLDER.glob("*.yaml"))
    [image] = set(re.findall(r"image: (\S+)", manifests))
    assert image.startswith("localhost/") and f"-t {image} " in GUIDE.read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("age_s", "words", "statuses"), [(0, "ready", [0, 0]), (0, "it learns", [0, 1]), (60, "ready", [1, 1])]
)
def test_probes_read_the_health_file(tmp_path: Path, age_s: int, words: str, statuses: list[int]) -> None:
    (tmp_path / "health").write_text(f"{int(time.time()) - age_s} {words}\n")
    assert [run_pod(tmp_path, "cluster-1-2", probe).returncode for probe in ("alive", "votes")] == statuses


async def test_pod_is_ready_only_while_its_node_votes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health_file, "INTERVAL_S", 0.01)
    bank, path = Bank(msgspec.structs.replace(topology(), init=True), tmp_path / "data"), tmp_path / "health"

    async def probe_once_it_says(words: str) -> bool:
        path.unlink(missing_ok=True)
        reporting = asyncio.create_task(health_file.keep(path, bank.nodes[3].node.status))
        await until(lambda: path.exists() and words in path.read_text())
        reporting.cancel()
        return (await asyncio.to_thread(run_pod, tmp_path, "cluster-1-2", "votes")).returncode == 0

    try:
        bank.start()
        assert not await probe_once_it_says("init")
        assert await form(bank.topology, SECRET)
        assert await probe_once_it_says(" ready")
        # Node 3 loses its disk. While node 2 is away, it cannot learn which bank it belongs to.
        await bank.stop(2, 3)
        shutil.rmtree(tmp_path / "data" / "node-3")
        bank.start(3)
        assert not await probe_once_it_says("waits until a majority")
        bank.start(2)
        assert await probe_once_it_says(" ready")
        assert "does not vote" in health_file.readiness(bank.nodes[3].node.status() | {"role": "learner"})
        # Node 1 dials an address that node 3 no longer has.
        bank.nodes[1].node._peers.move(Place(3, life=1, host="127.0.0.1", port=free_ports(1)[0]))
        assert not await probe_once_it_says("do not reach it: 1")
    finally:
        await bank.close()

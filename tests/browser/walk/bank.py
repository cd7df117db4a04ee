"""The bank of a walk. It stops and starts again on one port, and REST says what is true of it."""

import json
import signal
import sys
from pathlib import Path

import msgspec

from consensus.client.rest import RestApi
from consensus.protocol.topology_file import dump, generate, with_ports
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.ports import free_ports
from consensus.supervisor.process import Child
from consensus.supervisor.served_bank import clean_environment
from tests.browser.bank import LONG_TIMEOUTS, ROOT
from tests.process.served import until

ACCOUNTS = 360
BALANCE = 1_000
ADDING_S = 120


class Bank:
    def __init__(self, folder: Path, has_ambient: bool) -> None:
        self._folder, self._has_ambient = DataFolder(folder / "bank"), has_ambient
        self._port, *ports = free_ports(7)
        self._child = None
        self.url = ""
        self.cuts = set()
        """The links that the walk has cut, each as its sender and its receiver. REST does not list them."""
        topology = with_ports(generate(clusters=2, accounts=ACCOUNTS, balance=BALANCE), ports)
        timings = msgspec.structs.replace(LONG_TIMEOUTS, client_deadline_ms=4_000)
        config = folder / "nodes.yaml"
        config.write_text(dump(msgspec.structs.replace(topology, timings=timings)), encoding="utf-8")
        self._first_options = ["--config", str(config)]

    def __enter__(self):
        # The folder keeps the timings. While it runs from a user's file, a bank takes no further cluster.
        try:
            self.start(*self._first_options)
            self.stop()
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_):
        self.stop()

    @property
    def is_running(self) -> bool:
        return self._child is not None

    def start(self, *options: str) -> None:
        url_path, data = self._folder.url_path, self._folder.url_path.parent
        url_path.unlink(missing_ok=True)
        command = [sys.executable, "manage.py", "runbank", "--no-open", "--port", str(self._port), *options]
        command += ["--data-dir", str(data), "--ambient" if self._has_ambient else "--no-ambient"]
        child = Child(
            "runbank", command, env=clean_environment(), cwd=ROOT, log_path=data.with_suffix(".log")
        )
        child.spawn()
        self._child = child
        until(lambda: url_path.exists() or not child.running, "the bank starts")
        assert child.running, child.tail()
        self.url = url_path.read_text(encoding="ascii").strip()
        until(lambda: self.is_healthy(), "the bank has started")

    def stop(self) -> None:
        child, self._child = self._child, None
        self.cuts.clear()
        if child:
            child.signal(signal.SIGTERM)
            try:
                until(lambda: not child.running, "the bank stops")
            finally:
                child.kill()

    def get(self, path: str):
        response = RestApi(self.url).send("GET", path, None, None, timeout_s=20)
        assert response.status == 200, (path, response.data)
        return json.loads(response.data)

    def post(self, path: str, body=None) -> str:
        """Returns the status. A bank with faults may refuse anything, but the site must not fail."""
        response = RestApi(self.url).send("POST", path, body, None, timeout_s=ADDING_S)
        assert response.status != 500, (path, response.data)
        return str(response.status)

    def clusters(self):
        return self.get("clusters/")["results"]

    def nodes(self):
        return self.get("nodes/")["results"]

    def redistributions(self):
        """The newest first."""
        return self.get("redistributions/")["results"]

    def is_healthy(self) -> bool:
        clusters = self.clusters()
        are_up = all(node["state"] == "up" for cluster in clusters for node in cluster["nodes"])
        return are_up and not self.cuts and all(cluster["leader"] for cluster in clusters)

    def is_at_rest(self) -> bool:
        """Moves and elections that can end have ended. Others wait for a fault to be healed."""
        clusters = self.clusters()
        can_work = [self._has_majority(cluster) for cluster in clusters]
        if any(can and not cluster["leader"] for can, cluster in zip(can_work, clusters, strict=True)):
            return False
        return not all(can_work) or bool(self.cuts) or not self.get("experiments/")["running"]

    def _has_majority(self, cluster) -> bool:
        up = [node["id"] for node in cluster["nodes"] if node["state"] == "up"]
        return any(
            one != other and not {(one, other), (other, one)} & self.cuts for one in up for other in up
        )

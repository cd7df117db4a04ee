"""``paxos-bank site`` with its own TLS, whose transport differs from the plain one that other tests use."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

from websockets.sync.client import connect

from consensus.net.tls import client_context
from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import generate_hosts
from consensus.supervisor import certificates, ports
from tests.process.served import ROOT
from tests.waiting import until_blocking

HOST = "127.0.0.1"
WAIT_S = 60


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def test_live_frames_and_long_responses_arrive(tmp_path: Path) -> None:
    port, node_port = ports.free_ports(2)
    topology = generate_hosts(
        [HOST], clusters=1, nodes=1, base_port=node_port, sites=[f"https://{HOST}:{port}"]
    )
    certificates.make([HOST], topology_file.dump(topology), tmp_path, 1)
    context = client_context(str(tmp_path / HOST / "tls"))
    options = ["--topology", tmp_path / HOST / "nodes.yaml", "--data-dir", tmp_path / "site"]
    with subprocess.Popen([sys.executable, "manage.py", "site", *options], cwd=ROOT) as site:
        try:
            until_blocking(lambda: listens(port), "the site listens", WAIT_S)
            headers = {"Authorization": "Token " + (tmp_path / "site" / "token").read_text().strip()}
            url = f"wss://{HOST}:{port}/ws/live/"
            with connect(
                url, ssl=context, additional_headers=headers, proxy=None, open_timeout=WAIT_S
            ) as live:
                assert "type" in json.loads(live.recv(WAIT_S))
            largest = max((ROOT / "static").rglob("*.js"), key=lambda path: path.stat().st_size)
            url = f"https://{HOST}:{port}/{largest.relative_to(ROOT)}"
            with urllib.request.urlopen(url, context=context, timeout=WAIT_S) as answer:
                assert answer.read() == largest.read_bytes()
        finally:
            site.kill()

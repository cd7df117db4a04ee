"""Tests ``paxos-bank site`` when it serves TLS itself.

With TLS, the site uses a different transport from the plain one that the other tests cover.
"""

import asyncio
import json
import re
import socket
import subprocess
import sys
import urllib.request
from contextlib import ExitStack
from http.cookiejar import CookieJar
from pathlib import Path

import pytest

from consensus.client.operations.formation import form
from consensus.net.secret import shared_secret
from consensus.net.tls import client_context
from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import generate_hosts
from consensus.supervisor import certificates, ports
from tests.process.served import ROOT, first_live_message
from tests.waiting import until_blocking

HOST = "127.0.0.1"
WAIT_S = 60


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def test_websocket_frames_and_large_responses_arrive_over_tls(tmp_path: Path) -> None:
    port, node_port = ports.free_ports(2)
    topology = generate_hosts(
        [HOST], clusters=1, nodes=1, base_port=node_port, sites=[f"https://{HOST}:{port}"]
    )
    certificates.make([HOST], topology_file.dump(topology), tmp_path, 1)
    tls_context = client_context(str(tmp_path / HOST / "tls"))
    tls_context.set_alpn_protocols(["h2", "http/1.1"])  # as browsers and curl do
    options = ["--topology", tmp_path / HOST / "nodes.yaml", "--data-dir", tmp_path / "site"]
    with subprocess.Popen([sys.executable, "manage.py", "site", *options], cwd=ROOT) as site:
        try:
            until_blocking(lambda: is_listening(port), "the site listens", WAIT_S)
            token = (tmp_path / "site" / "token").read_text().strip()
            assert "type" in first_live_message(f"https://{HOST}:{port}", token, tls_context)
            cookies = CookieJar()
            browser = urllib.request.build_opener(
                urllib.request.HTTPCookieProcessor(cookies), urllib.request.HTTPSHandler(context=tls_context)
            )
            browser.open(f"https://{HOST}:{port}/tokens/?token={token}", timeout=WAIT_S).close()
            assert [cookie.secure for cookie in cookies] == [True, True], "the session's and the CSRF cookie"
            with browser.open(f"https://{HOST}:{port}/api/metrics/", timeout=WAIT_S) as response:
                [expiry] = re.findall(r"(?m)^bank_site_certificate_expiry\w+ (.+)", response.read().decode())
            assert float(expiry) == certificates.expiry(tmp_path / HOST / "tls").timestamp()
            largest_script = max((ROOT / "static").rglob("*.js"), key=lambda path: path.stat().st_size)
            url = f"https://{HOST}:{port}/{largest_script.relative_to(ROOT)}"
            with urllib.request.urlopen(url, context=tls_context, timeout=WAIT_S) as response:
                assert response.read() == largest_script.read_bytes()
        finally:
            site.kill()


@pytest.mark.deep
def test_benchmark_runs_on_the_live_bank_of_separate_nodes(tmp_path: Path) -> None:
    port, node_port = ports.free_ports(2)
    url = f"https://{HOST}:{port}"
    topology = generate_hosts([HOST], clusters=1, nodes=1, accounts=20, base_port=node_port, sites=[url])
    certificates.make([HOST], topology_file.dump(topology), tmp_path, 1)
    path = tmp_path / HOST / "nodes.yaml"

    def rest(route: str, body: object = None) -> dict:
        token = (tmp_path / "site" / "token").read_text().strip()
        headers = {"Authorization": f"Token {token}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{url}/api/{route}", body and json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, context=client_context(str(path.parent / "tls"))) as response:
            return json.load(response)

    with ExitStack() as stack:
        for name, *options in (("site",), ("node", "--node", "1")):
            command = [sys.executable, "manage.py", name, *options, "--topology", path]
            process = subprocess.Popen([*command, "--data-dir", tmp_path / name], cwd=ROOT)
            stack.enter_context(process)
            stack.callback(process.kill)
        until_blocking(lambda: is_listening(port) and is_listening(node_port), "both listen", WAIT_S)
        asyncio.run(form(topology_file.load(path), shared_secret(path)))
        route = f"benchmarks/{rest('benchmarks/', {'bank': 'live', 'transactions': 10})['id']}/"
        until_blocking(lambda: rest(route)["status"] in ("done", "failed"), "the benchmark ends", WAIT_S)
        assert rest(route)["status"] == "done", rest(route)["error"]

"""``paxos-bank site`` serves on loopback until the machine has the address of its URL."""

import os
import subprocess
import sys
from http.client import HTTPConnection

import pytest

from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import generate_hosts
from consensus.supervisor.ports import free_ports
from tests.process.served import ROOT
from tests.waiting import until_blocking

ADDRESS = "127.0.0.2"
RESOLVER = """
import os, socket
real = socket.getaddrinfo
def look_up(host, *more, **named):
    if host == {host!r} and not os.path.exists({flag!r}):
        raise socket.gaierror(socket.EAI_NONAME, "not yet")
    return real({address!r} if host == {host!r} else host, *more, **named)
socket.getaddrinfo = look_up
"""
PROXY_SETTINGS = """
from bankweb.settings.local import *
SESSION_COOKIE_SECURE = True
"""


@pytest.mark.parametrize(
    ("host", "is_proxied"),
    [pytest.param(ADDRESS, False, marks=pytest.mark.deep), ("bank.test", False), (ADDRESS, True)],
)
def test_site_adds_a_late_address_unless_a_proxy_encrypts_for_it(tmp_path, host, is_proxied):
    port, node_port = free_ports(2)
    topology = generate_hosts(["127.0.0.1"], clusters=1, nodes=1, sites=[f"http://{host}:{port}"], tls="")
    path, flag, log = tmp_path / "nodes.yaml", tmp_path / "has-address", tmp_path / "log"
    path.write_text(topology_file.dump(topology_file.with_ports(topology, [node_port])))
    (tmp_path / "sitecustomize.py").write_text(RESOLVER.format(host=host, flag=str(flag), address=ADDRESS))
    (tmp_path / "proxied.py").write_text(PROXY_SETTINGS)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PAXOS_BANK")} | {
        "PYTHONPATH": str(tmp_path),
        "PAXOS_BANK_SECRET": "the-secret",
        "DJANGO_SETTINGS_MODULE": "proxied" if is_proxied else "bankweb.settings.local",
    }

    def answers(address):
        assert site.poll() is None, log.read_text()
        connection = HTTPConnection(address, port)
        try:
            connection.request("GET", "/api/health/live/", headers={"Host": host})
            return connection.getresponse().status == 200
        except ConnectionRefusedError:
            return False
        finally:
            connection.close()

    command = ["manage.py", "site", "--topology", path, "--port", str(port), "--data-dir", tmp_path / "data"]
    with log.open("w") as file:
        site = subprocess.Popen([sys.executable, *command], cwd=ROOT, env=environment, stderr=file)
    try:
        until_blocking(lambda: answers("127.0.0.1"), "it serves on loopback", 120)
        assert f"does not have the address of {host}" in log.read_text() and not answers(ADDRESS)
        flag.touch()
        if is_proxied:
            with pytest.raises(subprocess.TimeoutExpired):
                site.wait(3)  # long enough for it to notice the address
        else:
            until_blocking(lambda: "now listens" in log.read_text(), "it adds the address", 120)
        assert answers("127.0.0.1") and answers(ADDRESS) != is_proxied
    finally:
        site.kill()
        site.wait()

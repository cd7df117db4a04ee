"""TLS connections to nodes: the bank's certificates are accepted, and each failure has a helpful message."""

import asyncio
import os
import shutil
import ssl
import time
from collections.abc import AsyncIterator
from contextlib import closing
from itertools import permutations
from pathlib import Path
from typing import Any

import msgspec
import pytest
import uvloop

from consensus.client.bank import BankClient
from consensus.client.operations.formation import form
from consensus.client.operator import Operator
from consensus.net import server, tls
from consensus.net.dial import DialError, dial
from consensus.net.wire import Wire
from consensus.protocol.topology_file import with_tls
from consensus.supervisor import certificates
from tests.node.cluster import SECRET, Bank, topology
from tests.waiting import until

HOST = "127.0.0.1"


def make_certificates(folder: Path, host: str = HOST, days: int = 30) -> Path:
    """Make a certificate for ``host``, and return the folder with the host's TLS files.

    If ``folder`` already has a certificate authority, it is reused. Otherwise a new one is created.
    """
    certificates.make([host], "", folder, days)
    return folder / host / "tls"


@pytest.fixture
async def bank(tmp_path: Path) -> AsyncIterator[Bank]:
    """Three nodes with TLS, not started."""
    plain_topology = msgspec.structs.replace(topology(), init=True)
    bank = Bank(with_tls(plain_topology, str(make_certificates(tmp_path / "hosts"))), tmp_path / "data")
    yield bank
    await bank.close()


def make_operator(bank: Bank, folder: Path | str, node: int = 1) -> Operator:
    address = bank.topology.nodes[node]
    return Operator(address.host, address.port, SECRET, tls=str(folder))


async def assert_refused_with(advice: str, bank: Bank, folder: Path | str) -> None:
    """Check that calls with the certificates in ``folder`` time out, with ``advice`` in the error message.

    The call is repeated, because the first timeout may come before the operator has learned the cause.
    """
    async with make_operator(bank, folder) as operator:
        deadline_s = time.monotonic() + 20
        while True:
            with pytest.raises(TimeoutError) as timeout_error:
                await operator.call("status", timeout_s=0.2)
            if advice in str(timeout_error.value):
                return
            assert time.monotonic() < deadline_s, timeout_error.value


async def test_nodes_clients_and_operators_connect_over_tls(bank: Bank) -> None:
    bank.start()
    assert await form(bank.topology, SECRET)
    async with BankClient(bank.topology, SECRET) as client:
        assert await client.ready()
        assert (await client.transfer(1, 2, amount=3)).outcome == "committed"
    for running_node in bank.nodes.values():
        for _, wire in running_node.node._peers.connections.values():
            assert wire._transport is not None
            assert wire._transport.get_extra_info("cipher")[1] == "TLSv1.3"


async def test_foreign_and_expired_certificates_are_refused_with_advice(bank: Bank, tmp_path: Path) -> None:
    bank.start(1)
    bank_tls_folder = Path(bank.topology.tls)
    await assert_refused_with(
        "is not from this bank's authority; copy the files", bank, make_certificates(tmp_path / "b")
    )

    def renew_certificate(days: int) -> None:
        """Replace the certificate of node 1, and trigger the periodic check in which the node reloads it."""
        make_certificates(bank_tls_folder.parents[1], days=days)
        os.utime(bank_tls_folder / tls.KEY_FILE, ns=(0, time.time_ns() + days * 10**9))
        bank.nodes[1].node._server.check_alive()

    renew_certificate(0)
    await assert_refused_with(f"the certificate of {HOST} has expired; run `", bank, bank_tls_folder)
    renew_certificate(30)
    async with make_operator(bank, bank_tls_folder) as operator:
        await operator.call("status")


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize("name", [HOST, "localhost"])  # a client names the server only in the second case
@pytest.mark.parametrize("files", list(permutations((tls.CERTIFICATE_FILE, tls.KEY_FILE))))
def test_old_certificate_is_served_until_both_new_files_have_arrived(
    tmp_path: Path, new_loop: Any, name: str, files: tuple[str, str]
) -> None:
    folder = Path(shutil.copytree(make_certificates(tmp_path), tmp_path / "in use"))
    certificate = tls.ServerCertificate(str(folder))
    old_pem = (folder / tls.CERTIFICATE_FILE).read_text()
    renewed = make_certificates(tmp_path)

    async def served_pem(port: int) -> str:
        context = tls.client_context(str(folder))
        _, writer = await asyncio.open_connection(HOST, port, ssl=context, server_hostname=name)
        der = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        writer.transport.abort()
        return ssl.DER_cert_to_PEM_cert(der)

    async def renew() -> None:
        loop = asyncio.get_running_loop()
        listener = await loop.create_server(asyncio.Protocol, HOST, 0, ssl=certificate.context)
        with closing(listener):
            port = listener.sockets[0].getsockname()[1]
            for file in files:
                assert await served_pem(port) == old_pem
                shutil.copy(renewed / file, folder)
                os.utime(folder / file, (1, 1))  # as `scp -p` does, from a host whose clock is behind
                if file == files[0]:
                    with pytest.raises(tls.CertificateError):
                        certificate.refresh()
            assert certificate.refresh()
            assert await served_pem(port) == (renewed / tls.CERTIFICATE_FILE).read_text()

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(renew())


async def test_a_certificate_of_another_host_is_refused(bank: Bank, tmp_path: Path) -> None:
    bank.start(1)
    await until(lambda: bank.nodes[1].node._server.addresses)
    address = bank.topology.nodes[1]
    context = tls.client_context(bank.topology.tls)
    ignore: Any = lambda *_: None  # noqa: E731
    with pytest.raises(DialError, match="shows is for another host; copy the files made for"):
        await _dial_as("127.0.0.2", address.port, context, ignore)


async def _dial_as(name: str, port: int, context: Any, ignore: Any) -> Wire:
    """Connect to 127.0.0.1, but expect a certificate for the host ``name``."""
    from consensus.net import sockets

    original_connect = sockets.connect
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(sockets, "connect", lambda host, port: original_connect(HOST, port))
        return await dial(name, port, SECRET, ignore, ignore, tls=context)


async def test_plain_and_tls_endpoints_refuse_each_other_with_advice(bank: Bank, tmp_path: Path) -> None:
    bank.start(1)
    await assert_refused_with("if it uses TLS, this host needs the same topology file", bank, "")
    plain_bank = Bank(topology(), tmp_path / "plain")
    plain_bank.start(1)
    try:
        await assert_refused_with(
            "127.0.0.1 uses plain sockets; give every host the same topology", plain_bank, bank.topology.tls
        )
    finally:
        await plain_bank.close()


async def test_connections_without_a_tls_handshake_are_dropped(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "TLS_TIMEOUT_S", 0.2)
    monkeypatch.setattr(server, "HELLO_TIMEOUT_S", 0.4)
    bank.start(1)
    node = bank.nodes[1].node
    await until(lambda: node._server.addresses)
    address = bank.topology.nodes[1]
    _, silent_writer = await asyncio.open_connection(address.host, address.port)
    _, plain_http_writer = await asyncio.open_connection(address.host, address.port)
    plain_http_writer.write(b"GET / HTTP/1.1\r\n\r\n")
    await until(lambda: len(node._server._wires) == 2)
    await until(lambda: not node._server._wires)
    assert node.counters(reset=False)["connections_refused"] == 2
    silent_writer.close()
    plain_http_writer.close()


def test_errors_name_the_missing_or_damaged_file(tmp_path: Path) -> None:
    with pytest.raises(tls.CertificateError, match=r"there is no .*/ca\.crt; make the certificates with"):
        tls.client_context(str(tmp_path))
    folder = make_certificates(tmp_path)
    (folder / tls.CA_FILE).write_text("nothing")
    with pytest.raises(tls.CertificateError, match=r"ca\.crt cannot be used"):
        tls.client_context(str(folder))
    (folder / tls.CERTIFICATE_FILE).write_bytes(
        (make_certificates(tmp_path / "other") / tls.CERTIFICATE_FILE).read_bytes()
    )
    with pytest.raises(tls.CertificateError, match=r"host\.crt cannot be used"):
        tls.ServerCertificate(str(folder))

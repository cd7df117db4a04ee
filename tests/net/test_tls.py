"""TLS between nodes: what the bank's own certificates allow, and the sentence for each that is refused."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from consensus.client.bank import BankClient
from consensus.client.formation import form
from consensus.client.operator import Operator
from consensus.net import server, tls
from consensus.net.dial import DialError, dial
from consensus.net.wire import Wire
from consensus.protocol.topology_file import with_tls
from consensus.supervisor import certificates
from tests.node.cluster import SECRET, Bank, topology
from tests.waiting import until

HOST = "127.0.0.1"


def make(folder: Path, host: str = HOST, days: int = 30) -> Path:
    """Certificates of a new authority, or a further one of the authority in ``folder``."""
    certificates.make([host], "", folder, days)
    return folder / host / "tls"


@pytest.fixture
async def bank(tmp_path: Path) -> AsyncIterator[Bank]:
    """Three nodes with TLS, not started."""
    plain = msgspec.structs.replace(topology(), init=True)
    bank = Bank(with_tls(plain, str(make(tmp_path / "hosts"))), tmp_path / "data")
    yield bank
    await bank.close()


def operator(bank: Bank, folder: Path | str, node: int = 1) -> Operator:
    address = bank.topology.nodes[node]
    return Operator(address.host, address.port, SECRET, tls=str(folder))


async def refused_with(advice: str, bank: Bank, folder: Path | str) -> None:
    """An operator with the certificates in ``folder`` gets no answer, and ``advice`` once it knows why."""
    async with operator(bank, folder) as caller:
        deadline_s = time.monotonic() + 20
        while True:
            with pytest.raises(TimeoutError) as refused:
                await caller.call("status", timeout_s=0.2)
            if advice in str(refused.value):
                return
            assert time.monotonic() < deadline_s, refused.value


async def test_nodes_clients_and_operators_meet_inside_tls(bank: Bank) -> None:
    bank.start()
    assert await form(bank.topology, SECRET)
    async with BankClient(bank.topology, SECRET) as client:
        assert await client.ready()
        assert (await client.transfer(1, 2, amount=3)).outcome == "committed"
    for running in bank.nodes.values():
        for _, wire in running.node._peers.connections.values():
            assert wire._transport is not None
            assert wire._transport.get_extra_info("cipher")[1] == "TLSv1.3"


async def test_foreign_and_expired_certificates_are_refused_with_advice(bank: Bank, tmp_path: Path) -> None:
    bank.start(1)
    own = Path(bank.topology.tls)
    await refused_with("is not from this bank's authority; copy the files", bank, make(tmp_path / "b"))

    def renew(days: int) -> None:
        """Replace the certificate that node 1 shows, whose files it checks now and then."""
        make(own.parents[1], days=days)
        os.utime(own / tls.KEY_FILE, ns=(0, time.time_ns() + days * 10**9))
        bank.nodes[1].node._server.check_alive()

    renew(0)
    await refused_with(f"the certificate of {HOST} has expired; run `", bank, own)
    renew(30)
    async with operator(bank, own) as caller:
        await caller.call("status")


async def test_a_certificate_of_another_host_is_refused(bank: Bank, tmp_path: Path) -> None:
    bank.start(1)
    await until(lambda: bank.nodes[1].node._server.addresses)
    address = bank.topology.nodes[1]
    context = tls.client_context(bank.topology.tls)
    ignore: Any = lambda *_: None  # noqa: E731
    with pytest.raises(DialError, match="shows is for another host; copy the files made for"):
        await _dial_as("127.0.0.2", address.port, context, ignore)


async def _dial_as(name: str, port: int, context: Any, ignore: Any) -> Wire:
    """Dial node 1, which listens on 127.0.0.1, under another name."""
    from consensus.net import sockets

    connect = sockets.connect
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(sockets, "connect", lambda host, port: connect(HOST, port))
        return await dial(name, port, SECRET, ignore, ignore, tls=context)


async def test_plain_and_tls_do_not_mix(bank: Bank, tmp_path: Path) -> None:
    bank.start(1)
    await refused_with("if it uses TLS, this host needs the same topology file", bank, "")
    plain = Bank(topology(), tmp_path / "plain")
    plain.start(1)
    try:
        await refused_with(
            "127.0.0.1 uses plain sockets; give every host the same topology", plain, bank.topology.tls
        )
    finally:
        await plain.close()


async def test_connections_without_a_tls_handshake_are_forgotten(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server, "TLS_TIMEOUT_S", 0.2)
    monkeypatch.setattr(server, "HELLO_TIMEOUT_S", 0.4)
    bank.start(1)
    node = bank.nodes[1].node
    await until(lambda: node._server.addresses)
    address = bank.topology.nodes[1]
    _, silent = await asyncio.open_connection(address.host, address.port)
    _, wrong = await asyncio.open_connection(address.host, address.port)
    wrong.write(b"GET / HTTP/1.1\r\n\r\n")
    await until(lambda: len(node._server._wires) == 2)
    await until(lambda: not node._server._wires)
    assert node.counters(reset=False)["connections_refused"] == 2
    silent.close()
    wrong.close()


def test_missing_and_damaged_files_are_named(tmp_path: Path) -> None:
    with pytest.raises(tls.CertificateError, match=r"there is no .*/ca\.crt; make the certificates with"):
        tls.client_context(str(tmp_path))
    folder = make(tmp_path)
    (folder / tls.CA_FILE).write_text("nothing")
    with pytest.raises(tls.CertificateError, match=r"ca\.crt cannot be used"):
        tls.client_context(str(folder))
    (folder / tls.CERTIFICATE_FILE).write_bytes(
        (make(tmp_path / "other") / tls.CERTIFICATE_FILE).read_bytes()
    )
    with pytest.raises(tls.CertificateError, match=r"host\.crt cannot be used"):
        tls.ServerCertificate(str(folder))

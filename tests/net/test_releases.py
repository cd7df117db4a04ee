"""Processes of different protocol versions refuse each other, and the refusal names both releases."""

import msgspec
import pytest

from consensus import project
from consensus.backups import backup
from consensus.client import BankClient, UnreachableError, connect
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.net.control import Control
from consensus.net.reconnect import Target
from consensus.protocol import topology_file
from consensus.protocol.messages.control import PROTOCOL_VERSION
from tests.client.fake_node import SECRET, FakeNode, start_fake_bank
from tests.net.nodes import Owner, listening_node, raw_connection, wait_for_close
from tests.waiting import until

OLDER, THIS = "release 0.10 or earlier", f"release {project.version()}"
AFFILIATION = ["3f2a9c1e5b7d4a60", "", 6, "9d1c", {}]
HELLOS_OF_0_10 = {
    "node": [120, 3, "peer", 2, 9, "18c.1", False, None, 6, AFFILIATION],
    "client": [120, 2, "client", 0, 0, "program", None, None, 1, None],
    "command": [120, 2, "operator", 0, 0, "operator", None, None, 1, None],
    "node to site": [120, 2, "operator", 2, 9, "node-2", None, None, 6, AFFILIATION],
}


@pytest.mark.parametrize(
    ("hello", "theirs"),
    [
        *((hello, OLDER) for hello in HELLOS_OF_0_10.values()),
        ([120, 2, "peer", 2, 9, "of release 0.1"], OLDER),
        ([120, 4, "operator", 0, 0, "site"], "release 0.11 cannot"),
        ([120, PROTOCOL_VERSION + 1, "peer", 2, {"any": "fields"}], "a later release"),
    ],
)
async def test_a_node_refuses_another_version_and_takes_nothing_from_it(hello, theirs):
    async with listening_node() as node, raw_connection(node.port) as socket:
        await socket.send(msgspec.msgpack.encode([9, [hello]]))
        code, reason = await wait_for_close(socket)
        assert (code, theirs in reason, THIS in reason, reason.endswith("upgrade the older")) == (
            4401,
            True,
            True,
            True,
        )
        assert not node.owner.events and not node.server.peers and not node.server.clients


@pytest.fixture
async def older_bank(monkeypatch):
    async def refuse(node, socket, hello):
        await socket.close(4401, f"version {hello.version} or role {hello.role.value!r} is not supported")

    monkeypatch.setattr(FakeNode, "_handle_message", refuse)
    bank = await start_fake_bank()
    yield bank
    await bank.stop()


async def test_a_client_and_a_command_name_both_releases_if_the_nodes_are_older(older_bank, tmp_path):
    both = f"{OLDER} cannot work with .*{THIS}"
    (tmp_path / "nodes.yaml").write_text(topology_file.dump(older_bank.topology))
    (tmp_path / "secret").write_text(SECRET)
    with pytest.raises(UnreachableError, match=both):
        await connect(tmp_path)
    async with AdminClient(older_bank.topology, SECRET) as admin:
        with pytest.raises(OperatorError, match=both):
            await admin.statuses()
        with pytest.raises(OperatorError, match=both):
            await backup.save(admin, tmp_path / "backup.zip", print)
    async with BankClient(older_bank.topology, SECRET) as client:
        await until(lambda: client.failures)
        result = await client.transfer(1, 2, 5, deadline_s=0.1)
    assert (result.outcome, OLDER in result.detail, THIS in result.detail) == ("refused", True, True)


async def test_a_node_names_both_releases_if_the_site_is_older(older_bank, monkeypatch, caplog):
    """Such a site cannot decode the hello, and its server sends no reason."""
    monkeypatch.setattr(FakeNode, "_handle_message", lambda node, socket, hello: socket.close(4400))
    site = older_bank.topology.nodes[1]
    control = Control(Target("the site", site.host, site.port), SECRET, 1, Owner())
    with caplog.at_level("INFO"):
        control.start()
        await until(lambda: f"the site of {OLDER}" in caplog.text and THIS in caplog.text)
    await control.stop()

"""The action log has what the site sees happen to the bank, and the users that the command line makes."""

from unittest.mock import AsyncMock

import pytest
from asgiref.sync import sync_to_async
from django.core.exceptions import ValidationError

from bankweb.identity import people
from bankweb.identity.action_words import deed_of
from bankweb.identity.models import Action
from bankweb.identity.roles import Role
from bankweb.orchestration import bank, happenings
from bankweb.orchestration.node_connections import connections
from consensus.cli.replace import with_node_replaced
from consensus.protocol.topology_hosts import with_new_cluster


@pytest.fixture
def seen(workers, monkeypatch):
    """Returns a function that waits for the listeners' work, and gives the new deeds."""
    pending, known = [], set()
    monkeypatch.setattr(happenings, "LOST_AFTER_S", 0)
    monkeypatch.setattr(connections(), "follow_topology", AsyncMock())
    monkeypatch.setattr(happenings, "start", pending.append)

    async def deeds():
        while pending:
            await pending.pop(0)
        rows = [row async for row in Action.objects.order_by("id") if row.id not in known]
        known.update(row.id for row in rows)
        return list(map(deed_of, rows))

    return deeds


async def test_a_node_is_lost_once_and_comes_back(seen):
    listener, view = happenings.Happenings(), connections().nodes[3]
    listener.on_disconnect(3)
    listener.on_connect(3)
    assert await seen() == []
    connection, view.connection = view.connection, None
    listener.on_disconnect(3), listener.on_disconnect(3)
    assert await seen() == ["lost touch with node 3 on 127.0.0.1"]
    view.connection = connection
    listener.on_connect(3)
    assert await seen() == ["saw node 3 come back"]


async def started(seen, incarnation=1):
    connections().nodes[1].status = {"incarnation": incarnation, "bank": "b"}
    (listener := happenings.Happenings()).on_report(1, connections().nodes[1].status, [], 0)
    assert await seen() == []
    return listener


async def test_changes_are_logged_once_whatever_rows_the_log_still_has(seen):
    listener = await started(seen)
    grown = with_new_cluster(bank.topology(), ["127.0.0.1"])
    bank._bank().topology = with_node_replaced(grown.with_retired(1, 3), 4, "127.0.0.9")
    listener.on_topology()
    added, retired, replaced = await seen()
    assert "added" in added and "retired" in retired and "127.0.0.9" in replaced
    await Action.objects.all().adelete()
    restarted = await started(seen, incarnation=2)
    listener.on_topology(), restarted.on_topology()
    restarted.on_report(2, {"incarnation": 2, "bank": "b"}, [], 0)
    assert await seen() == []


async def test_a_replacement_is_not_the_lost_node_that_comes_back(seen):
    listener, view = happenings.Happenings(), connections().nodes[3]
    connection, view.connection = view.connection, None
    listener.on_disconnect(3)
    assert len(await seen()) == 1
    view.connection, view.life = connection, 1
    listener.on_connect(3)
    assert await seen() == []


@pytest.mark.parametrize(("ancestors", "word"), [([], "reset"), ([{"incarnation": 1}], "restored")])
async def test_a_reset_is_told_from_a_restore(seen, workers, ancestors, word):
    for node, worker in workers.items():
        origin = {"ancestors": ancestors} if node == 5 else None
        worker.answers["origin"] = {"incarnation": 2, "origin": origin}
    listener = await started(seen)
    for node, incarnation in ((1, 1), (1, 2), (2, 1), (2, 2)):
        listener.on_report(node, {"incarnation": incarnation, "bank": "b"}, [], 0)
    [deed] = await seen()
    assert word in deed


async def test_a_user_is_admitted_twice_with_one_role(site):
    admit = sync_to_async(people.admit)
    for _ in range(2):
        token = await admit("shop", Role.TELLER, 30, "the command line")
        assert (await site.get("/api/nodes/", token=token)).status == 200
        assert (await site.post("/api/reset/", token=token)).status == 403
    assert [row.command async for row in Action.objects.order_by("id")] == ["person", "token", "token"]
    for name, role, days in (
        ("Shop", Role.ADMIN, 1),
        ("a b", 1, 1),
        ("", 1, 1),
        ("LOCAL", 1, 1),
        ("x", 1, 0),
    ):
        with pytest.raises(ValidationError):
            await admit(name, Role(role), days, "the command line")
    assert await people.people().acount() == 1

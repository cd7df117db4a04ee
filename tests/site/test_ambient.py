"""Ambient traffic: the background transfers that the site sends so that its pages show activity.

The traffic pauses during experiments and while other traffic is heavy. Its on/off switch survives a restart.
With the setting ``BANK_AMBIENT = "fresh"``, the traffic runs unless a user has switched it off. With
``"on"``, it is switched on at every start.
"""

import time
from types import SimpleNamespace
from typing import Any

import pytest

from bankweb import store
from bankweb.ledger.background.ambient import (
    ACCOUNTS_PER_CLUSTER,
    Ambient,
    _save_switch,
    ambient,
    ranges,
)
from bankweb.orchestration.experiments import SCENARIO, Experiment, experiments
from consensus.protocol.types import ZERO_PREFIX
from tests.site.database_faults import KINDS, DatabaseFaults
from tests.site.fakes import FakeBank, FakeWorker, Site, until

EXPERIMENT = Experiment(SCENARIO, "Kill the leader", "/lab/7/")


@pytest.fixture
def high_rate(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bankweb.ledger.background.ambient.RATE_TPS", 2_000.0)


async def test_traffic_is_off_by_default(site: Site, bank: FakeBank) -> None:
    await ambient().begin()
    assert (await site.get("/api/ambient/")).json["mode"] == "off"
    assert bank.submitted == []


async def test_zero_transfers_run_among_a_few_accounts(
    site: Site, bank: FakeBank, high_rate: None, settings: Any
) -> None:
    settings.BANK_AMBIENT = "fresh"
    await ambient().begin()
    await until(lambda: len(bank.submitted) > 600, "600 transfers")
    eligible_accounts = {account for span in ranges() for account in range(span.first, span.last + 1)}
    # The legs of a transfer are a flat tuple: (account, delta, account, delta).
    used_accounts = {account for _, legs in bank.submitted for account in legs[::2]}
    assert used_accounts <= eligible_accounts
    assert len(eligible_accounts) <= ACCOUNTS_PER_CLUSTER * len(ranges())
    assert len({bank.cluster_of(legs[0]) for _, legs in bank.submitted}) == 2
    assert any(bank.cluster_of(legs[0]) != bank.cluster_of(legs[2]) for _, legs in bank.submitted)
    assert {(tx.session[:8], legs[1::2]) for tx, legs in bank.submitted} == {(ZERO_PREFIX, (0, 0))}
    aborted_outcomes = [outcome for outcome in bank.stored.values() if outcome.status]
    assert aborted_outcomes == []


@pytest.mark.parametrize("moved_count", [5, 9, 10])
async def test_partners_are_chosen_by_their_present_owners(site, bank, high_rate, moved_count):
    first = ranges()[0].first
    bank.moved |= dict.fromkeys(range(first, first + moved_count), 2)
    if moved_count == 5:  # as after a plan, which scatters them
        bank.moved |= dict.fromkeys(range(ranges()[1].first, ranges()[1].first + 5), 1)
    await ambient().switch(on=True, actor="")
    await until(lambda: len(bank.submitted) > 600, "600 transfers")
    across = sum(len(bank.clusters_of(legs)) > 1 for _, legs in bank.submitted[1:601])
    assert across == 0 if moved_count == 10 else 110 < across < 190


async def test_switch_works_by_rest_and_by_form_and_survives_a_restart(
    site: Site, bank: FakeBank, settings: Any
) -> None:
    settings.BANK_AMBIENT = "fresh"
    await ambient().begin()
    assert (await site.post("/api/ambient/", {"on": False})).json["mode"] == "off"
    after_restart = Ambient()
    await after_restart.begin()
    assert not after_restart.switched_on
    await site.sign_in()
    response = await site.form("/ambient/", on="1", headers={"hx-request": "true"})
    assert "Ambient traffic is on" in response.text
    assert ambient().switched_on
    response = await site.form("/ambient/", on="0")
    assert (response.status, response.headers["location"]) == (302, "/")
    assert not ambient().switched_on
    settings.BANK_AMBIENT = "on"
    await after_restart.begin()
    assert after_restart.switched_on
    await after_restart.close()


async def test_form_without_csrf_token_does_not_change_the_switch(site: Site) -> None:
    await site.sign_in()
    headers = {"content-type": "application/x-www-form-urlencoded"}
    response = await site.request("POST", "/ambient/", b"on=1", headers, token=None)
    assert response.status == 403
    assert not ambient().switched_on


@pytest.mark.parametrize("body", [{}, {"on": 1}, {"on": True, "rate": 5}])
async def test_rest_rejects_an_invalid_switch_body(site: Site, body: dict[str, Any]) -> None:
    assert (await site.post("/api/ambient/", body)).status == 400


async def test_traffic_pauses_during_an_experiment(
    site: Site, bank: FakeBank, high_rate: None, settings: Any
) -> None:
    settings.BANK_AMBIENT = "on"
    experiments().reserve_or_refuse(EXPERIMENT)
    await ambient().begin()
    await until(lambda: ambient().mode == "silent")
    assert bank.submitted == []
    assert ambient().why == "Kill the leader"
    experiments().release_bank(EXPERIMENT)
    await until(lambda: bank.submitted)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Adding to ``ahead_s`` lets time pass for the ambient traffic alone."""
    clock = SimpleNamespace(ahead_s=0.0, monotonic=lambda: time.monotonic() + clock.ahead_s)
    monkeypatch.setattr("bankweb.ledger.background.ambient.time", clock)
    return clock


async def goes_on() -> None:
    sent_before = ambient().sent
    await until(lambda: ambient().sent > sent_before + 30, "more transfers")


async def test_default_traffic_pauses_until_a_request_that_is_no_probe(
    site: Site, bank: FakeBank, high_rate: None, settings: Any, clock: SimpleNamespace
) -> None:
    settings.BANK_AMBIENT = "fresh"
    await ambient().begin()
    clock.ahead_s += 30
    await goes_on()
    clock.ahead_s += 31
    await until(lambda: ambient().mode == "waiting")
    sent_before = ambient().sent
    for path in ("health/live/", "health/ready/", "metrics/"):
        await site.get(f"/api/{path}")
    assert (ambient().mode, ambient().sent, ambient().switched_on) == ("waiting", sent_before, True)
    assert (await site.get("/api/ambient/")).json["mode"] == "on"
    await goes_on()


async def test_default_traffic_runs_while_a_page_is_open(
    site: Site, bank: FakeBank, high_rate: None, settings: Any, clock: SimpleNamespace
) -> None:
    settings.BANK_AMBIENT = "fresh"
    await ambient().begin()
    await site.sign_in()
    socket = site.live()
    await socket.connect()
    clock.ahead_s += 3_600
    await goes_on()
    await socket.disconnect()
    clock.ahead_s += 61
    await until(lambda: ambient().mode == "waiting")
    await ambient().switch(on=True, actor="")
    await goes_on()


@pytest.mark.parametrize(("setting", "is_stored"), [("on", False), ("fresh", True)])
async def test_traffic_that_was_asked_for_runs_without_visitors(
    site: Site,
    bank: FakeBank,
    high_rate: None,
    settings: Any,
    clock: SimpleNamespace,
    setting: str,
    is_stored: bool,
) -> None:
    settings.BANK_AMBIENT = setting
    if is_stored:
        await store.write(_save_switch, True, "")
    await ambient().begin()
    clock.ahead_s += 3_600
    await goes_on()


async def test_traffic_pauses_while_other_traffic_is_heavy(
    site: Site, workers: dict[int, FakeWorker], bank: FakeBank, high_rate: None, settings: Any
) -> None:
    settings.BANK_AMBIENT = "on"
    ambient()  # the first call subscribes it to the nodes' reports
    busy_window_event = {"k": "agg", "ts": 1, "window": 100, "tx": {"committed": 5_000}}
    await workers[1].report(busy_window_event)
    await until(lambda: ambient().others_tps() > 0)
    await ambient().begin()
    await until(lambda: ambient().mode == "yielding")
    assert bank.submitted == []


async def test_traffic_pauses_while_the_bank_does_not_answer(
    site: Site, bank: FakeBank, high_rate: None, settings: Any
) -> None:
    settings.BANK_AMBIENT = "on"
    bank.verdicts = ["refused:unavailable", "unknown", *["refused:no_majority"] * 100]
    await ambient().begin()
    await until(lambda: ambient().mode == "waiting")
    assert len(bank.submitted) < 100
    state = (await site.get("/api/ambient/")).json
    assert (state["on"], state["mode"], state["why"]) == (True, "waiting", "no cluster answers")


async def logged_switch_changes() -> list[dict[str, Any]]:
    from bankweb.identity.models import Action

    return [row.arguments async for row in Action.objects.filter(command="ambient").order_by("id")]


@pytest.mark.parametrize("kind", KINDS)
async def test_failed_switch_changes_neither_traffic_nor_database_nor_action_log(
    site: Site, database: DatabaseFaults, kind: str
) -> None:
    """Whichever database access fails, the switch stays on, also after a restart, and no change is logged."""
    assert (await site.post("/api/ambient/", {"on": True})).status == 200
    assert await logged_switch_changes() == [{"on": True}]
    access_count = len(database.uses)
    for failing_access in range(1, access_count + 1):
        database.fail(kind, failing_access)
        assert (await site.post("/api/ambient/", {"on": False})).status == 503
        assert ambient().switched_on
        database.heal()
    after_restart = Ambient()
    await after_restart.begin()
    assert after_restart.switched_on
    await after_restart.close()
    assert await logged_switch_changes() == [{"on": True}]


async def test_stored_switch_takes_effect_even_if_the_acknowledgement_is_lost(
    site: Site, database: DatabaseFaults
) -> None:
    # With after=True the write is committed, but the connection breaks before the site gets the confirmation.
    database.fail("restarted", after=True)
    assert (await site.post("/api/ambient/", {"on": True})).json["on"] is True
    assert ambient().switched_on
    database.fail("gone", after=True)
    assert (await site.post("/api/ambient/", {"on": False})).status == 503
    database.heal()
    await until(lambda: not ambient().switched_on)
    assert await logged_switch_changes() == [{"on": True}, {"on": False}]

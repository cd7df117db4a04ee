"""The addresses that ``simulate`` prints open the page of steps just before the violation."""

from __future__ import annotations

import asyncio
import html
import json
import re
from collections.abc import Iterator
from io import StringIO
from typing import Any

import pytest
from django.core.management import call_command

from bankweb.lab import failed_runs, stepping
from consensus.simulation.stepping.failed_run import FailedRun
from tests.site.fakes import Answer, Site

pytestmark = pytest.mark.long
ADDRESS = re.compile(r"/lab/step/\S+")


@pytest.fixture(autouse=True)
def own_players(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    from bankweb.lab import step_pages

    players = stepping.Player(100), stepping.Player(100)
    monkeypatch.setattr(step_pages, "player", players[0])
    monkeypatch.setattr(step_pages, "failed_run_player", players[1])
    yield
    for player in players:
        if player._process is not None:
            player._process.kill()
            player._process.communicate()


async def simulate(**options: Any) -> str:
    """What the command prints; it must find a violation."""
    out = StringIO()
    with pytest.raises(SystemExit) as ended:
        await asyncio.to_thread(call_command, "simulate", stdout=out, stderr=StringIO(), jobs=1, **options)
    assert ended.value.code == 1
    return out.getvalue()


def following(page: Answer) -> str:
    """The address behind the button that lets the violation happen."""
    button = re.search(r'id="step-go-on"[^>]+href="([^"]+)"', page.text)
    assert button is not None, page.text
    return html.unescape(button[1])


@pytest.mark.parametrize(("scope", "rule"), [("quick", "promise"), ("two-clusters", "vote-on-disk")])
async def test_a_counterexample_opens_a_step_before_it(site: Site, scope: str, rule: str) -> None:
    printed = await simulate(exhaustive=scope, without=rule)
    address = ADDRESS.search(printed)
    state = re.search(r"state ([0-9a-f]{16})", printed)
    assert address is not None
    assert state is not None
    page = await site.get(address[0])
    assert f"State {state[1]}" in page.text
    assert '<h2 id="goal-title">Broken</h2>' not in page.text
    assert '<h2 id="goal-title">Broken</h2>' in (await site.get(following(page))).text


@pytest.mark.long
async def test_a_failed_run_opens_a_step_before_it(site: Site) -> None:
    found = json.loads(await simulate(seed=1, steps=500, without="accepted-on-disk", json=True))
    (failure,) = found["failures"]
    page = await site.get(failure["page"])
    assert "Seed 1, one event before it fails" in page.text
    broken = await site.get(following(page))
    assert '<h2 id="goal-title">Broken</h2>' in broken.text
    assert failure["invariant"] in broken.text
    undo = re.search(r'id="step-undo"\s+href="([^"]+)"', broken.text)
    assert undo is not None
    state = re.compile(r"State [0-9a-f]{16}")
    again = await site.get(html.unescape(undo[1]))
    assert state.findall(again.text) == state.findall(page.text) != []


@pytest.mark.parametrize("name", ["0123456789ab", "../../secret", "x"])
async def test_a_run_that_is_not_stored_is_named_so(site: Site, name: str) -> None:
    page = await site.get(f"/lab/step/?run={name}")
    assert page.status == 404
    assert "This run is not stored any more" in page.text


def test_old_runs_make_room(settings: Any, tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    settings.BANK_DATA = tmp_path
    monkeypatch.setattr(failed_runs, "KEPT_MAX", 2)
    runs = [FailedRun(seed, 1, 1, "agreement", []) for seed in range(4)]
    names = [failed_runs.store_run(run).partition("run=")[2] for run in runs]
    assert failed_runs.find(names[-1]) == runs[-1]
    assert [failed_runs.find(name) is not None for name in names].count(True) == 2

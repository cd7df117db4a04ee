"""``simulate`` prints a URL for a violation. It opens the step-through page one step before the violation."""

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

from bankweb.lab import step_links, stepping
from consensus.simulation.stepping.failed_run import FailedRun
from tests.site.fakes import Answer, Site

pytestmark = pytest.mark.long
BROKEN = 'data-end="broken"'
STEP_URL_PATTERN = re.compile(r"/lab/step/\S+")


@pytest.fixture(autouse=True)
def fresh_players(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Give each test new players (subprocesses that replay the steps), and kill them afterwards."""
    from bankweb.lab import step_pages

    players = stepping.Player(timeout_s=100), stepping.Player(timeout_s=100)
    monkeypatch.setattr(step_pages, "player", players[0])
    monkeypatch.setattr(step_pages, "failed_run_player", players[1])
    yield
    for player in players:
        if player._process is not None:
            player._process.kill()
            player._process.communicate()


async def simulate(**options: Any) -> str:
    """Run the ``simulate`` command, which must find a violation, and return its output."""
    stdout = StringIO()
    with pytest.raises(SystemExit) as exit_info:
        await asyncio.to_thread(call_command, "simulate", stdout=stdout, stderr=StringIO(), jobs=1, **options)
    assert exit_info.value.code == 1
    return stdout.getvalue()


def next_step_url(page: Answer) -> str:
    """The URL of the button that takes the next step, which causes the violation."""
    button = re.search(r'id="step-go-on"[^>]+href="([^"]+)"', page.text)
    assert button is not None, page.text
    return html.unescape(button[1])


@pytest.mark.parametrize(("scope", "rule"), [("quick", "promise"), ("two-clusters", "vote-on-disk")])
async def test_counterexample_url_opens_one_step_before_the_violation(
    site: Site, scope: str, rule: str
) -> None:
    output = await simulate(exhaustive=scope, without=rule)
    url_match = STEP_URL_PATTERN.search(output)
    state_match = re.search(r"state ([0-9a-f]{16})", output)
    assert url_match is not None
    assert state_match is not None
    page = await site.get(url_match[0])
    assert f"State {state_match[1]}" in page.text
    assert BROKEN not in page.text
    assert BROKEN in (await site.get(next_step_url(page))).text


@pytest.mark.long
async def test_failed_run_url_opens_one_step_before_the_violation(site: Site) -> None:
    report = json.loads(await simulate(seed=1, steps=500, without="accepted-on-disk", json=True))
    (failure,) = report["failures"]
    page = await site.get(failure["page"])
    assert "Seed 1 " in page.text
    assert BROKEN not in page.text
    violation_page = await site.get(next_step_url(page))
    assert BROKEN in violation_page.text
    assert failure["invariant"] in violation_page.text
    undo_link = re.search(r'id="step-undo"\s+href="([^"]+)"', violation_page.text)
    assert undo_link is not None
    state_pattern = re.compile(r"State [0-9a-f]{16}")
    page_after_undo = await site.get(html.unescape(undo_link[1]))
    assert state_pattern.findall(page_after_undo.text) == state_pattern.findall(page.text) != []


@pytest.mark.parametrize(
    "query",
    [
        "moves=nonsense",
        "moves=drop+9-9+Accept",
        "moves=stand+99999999",
        "moves=double+1-2+Accept+crash",
        "rule=promise&hint=1&moves=restart",
        "rule=promise&kept=1&moves=pay",
        "rule=promise&next=deliver",
        "search=2&hint=1&rule=once&moves=deliver+1-2+Accept",
    ],
)
async def test_mistyped_url_still_shows_a_board(site: Site, query: str) -> None:
    page = await site.get(f"/lab/step/?{query}")
    assert page.status == 200
    assert "data-picture" in page.text


@pytest.mark.parametrize("name", ["0123456789ab", "../../secret", "x"])
async def test_unknown_run_gets_a_404_page_that_says_so(site: Site, name: str) -> None:
    page = await site.get(f"/lab/step/?run={name}")
    assert page.status == 404
    assert "This run is not stored any more" in page.text


def test_old_failed_runs_are_deleted_beyond_the_limit(
    settings: Any, tmp_path: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings.BANK_DATA = tmp_path
    monkeypatch.setattr(step_links, "KEPT_MAX", 2)
    runs = [FailedRun(seed, 1, 1, "agreement", []) for seed in range(4)]
    names = [step_links.store_run(run).partition("run=")[2] for run in runs]
    assert step_links.find(names[-1]) == runs[-1]
    assert [step_links.find(name) is not None for name in names].count(True) == 2

"""``simulate`` prints a URL for a violation. It opens the step-through page one step before the violation."""

import asyncio
import html
import json
import re
from collections.abc import Iterator
from contextlib import redirect_stdout
from io import StringIO
from typing import Any
from urllib.parse import urlencode

import pytest
from django.core.management import call_command

from bankweb.lab import step_links, stepping
from consensus.sandbox.boards.failed_run import FailedRun
from consensus.sandbox.boards.rules import BOARD_RULES, SOLUTIONS
from tests.site.fakes import Site

pytestmark = pytest.mark.long
STEP_URL_PATTERN = re.compile(r"/lab/step/\S+")


@pytest.fixture(autouse=True)
def fresh_players(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Give each test new players (subprocesses that replay the steps), and kill them afterwards."""
    from bankweb.lab import step_pages

    players = [stepping.Player(stepping.BOARD_COMMAND, at_once=1) for _ in range(2)]
    monkeypatch.setattr(step_pages, "player", players[0])
    monkeypatch.setattr(step_pages, "failed_run_player", players[1])
    yield
    for player in players:
        player.close()


async def simulate(**options: Any) -> str:
    """Run the ``simulate`` command, which must find a violation, and return its output."""
    with redirect_stdout(StringIO()) as stdout, pytest.raises(SystemExit) as exit_info:
        await asyncio.to_thread(call_command, "simulate", jobs=1, **options)
    assert exit_info.value.code == 1
    return stdout.getvalue()


async def beats_of(site: Site, url: str, *more: str) -> list[dict[str, Any]]:
    """What the script of the page at ``url`` gets for its moves, and for ``more`` after them."""
    page = await site.get(url)
    engine = re.search(r'data-engine="([^"]+)"', page.text)
    shelf = re.search(r'id="shelf"[^>]*>(.*?)</script>', page.text)
    assert engine is not None and shelf is not None, page.text
    moves = ",".join([*json.loads(shelf[1])["board"]["moves"], *more])
    answer = await site.get(f"{html.unescape(engine[1])}&{urlencode({'moves': moves})}")
    assert answer.status == 200
    return json.loads(answer.text)["beats"]


@pytest.mark.parametrize(("scope", "rule"), [("quick", "promise"), ("two-clusters", "vote-on-disk")])
async def test_counterexample_url_opens_one_step_before_the_violation(
    site: Site, scope: str, rule: str
) -> None:
    output = await simulate(exhaustive=scope, without=rule)
    url_match = STEP_URL_PATTERN.search(output)
    state_match = re.search(r"state ([0-9a-f]{16})", output)
    assert url_match is not None
    assert state_match is not None
    *_, before = await beats_of(site, url_match[0])
    assert (before["state"], before.get("end")) == (state_match[1], None)
    assert (await beats_of(site, url_match[0], before["next"]))[-1]["end"] == "broken"


@pytest.mark.long
async def test_failed_run_url_opens_one_step_before_the_violation(site: Site) -> None:
    report = json.loads(await simulate(seed=1, steps=500, without="accepted-on-disk", json=True))
    (failure,) = report["failures"]
    assert "Seed 1 " in (await site.get(failure["page"])).text
    (before,) = await beats_of(site, failure["page"])
    assert "end" not in before
    again, broken = await beats_of(site, failure["page"], before["next"])
    assert (again["state"], broken["end"]) == (before["state"], "broken")
    assert failure["invariant"] in broken["caption"]


@pytest.mark.parametrize("rule", BOARD_RULES)
async def test_links_of_earlier_releases_keep_their_outcomes(site: Site, rule: str) -> None:
    url = step_links.link({"rule": rule}, SOLUTIONS[rule])
    assert (await beats_of(site, url))[-1]["end"] == "broken"
    assert (await beats_of(site, f"{url}&kept=1"))[-1]["end"] == "kept"


@pytest.mark.parametrize(("query", "fragment"), [("rule=once", "rule=once"), ("commit=1", "bank=2x1")])
async def test_a_puzzle_without_moves_opens_in_the_sandbox(site: Site, query: str, fragment: str) -> None:
    assert (await site.get(f"/lab/step/?{query}")).headers["location"] == f"/lab/step/#{fragment}"


@pytest.mark.parametrize(
    "query",
    [
        "moves=nonsense",
        "moves=drop+9-9+Accept",
        "moves=stand+99999999",
        "moves=double+1-2+Accept+crash",
        "rule=promise&hint=1&moves=restart",
        "rule=promise&kept=1&moves=pay",
        "rule=promise&next=deliver&moves=stand+2",
        "search=2&hint=1&rule=once&moves=deliver+1-2+Accept",
    ],
)
async def test_mistyped_url_still_shows_a_board(site: Site, query: str) -> None:
    assert (await beats_of(site, f"/lab/step/?{query}"))[0]["scene"]["clusters"]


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

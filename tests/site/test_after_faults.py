"""What the site tells the stage about a transfer that met a fault, and about a node that is out."""

import re

import pytest

from tests.site.fakes import FakeBank, Site


async def send(site: Site) -> str:
    await site.sign_in()
    fields = {"sender": 1, "receiver": 2, "amount": 3, "key": "form-1"}
    return (await site.form("/transactions/", headers={"hx-request": "true"}, **fields)).text


async def test_a_refusal_replaces_the_last_outcome_and_its_page_plays_nothing(
    site: Site, bank: FakeBank
) -> None:
    bank.verdicts = ["refused:no_majority"]
    answer = await send(site)
    assert 'hx-swap-oob="innerMorph:#outcome"' in answer and 'data-result="refused"' in answer
    [url] = re.findall(r'href="([^"]+)">Details', answer)
    page = (await site.get(url)).text
    assert "nothing to replay" in page
    assert "Ask again" not in page and 'id="stage"' not in page


async def test_an_unknown_outcome_on_the_stage_is_asked_for_until_it_is_known(
    site: Site, bank: FakeBank
) -> None:
    bank.verdicts = ["unknown"]
    [url] = re.findall(r'hx-get="([^"]+)"', await send(site))
    line = (await site.get(url)).text
    assert 'data-result="committed"' in line and "hx-get" not in line


@pytest.mark.parametrize(
    ("state", "first"),
    [("down", "restart"), ("killed", "restart"), ("paused", "resume"), ("failed", "recover")],
)
def test_a_nodes_menu_begins_with_what_brings_it_back(
    state: str, first: str, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory.templatetags.node_panel import node_actions

    monkeypatch.setattr("bankweb.orchestration.processes.is_offered", lambda _: True)
    assert node_actions(state)[0].name == first

"""The preview describes a load as it will run on the chosen bank, and warns of aborts without asking."""

import html
import json
import re
import sys

import pytest

from tests.site.test_benchmark_form import ParsedPage, encode_multipart, post_form_with_file

CENTS = "time,payer,payee,amount\n" + "".join(f"{3 * row},n{row % 7},m{row % 5},4.42\n" for row in range(600))


@pytest.fixture(autouse=True)
def instant_runs(monkeypatch):
    command = [sys.executable, "-c", "print('{}')"]
    monkeypatch.setattr("bankweb.benchmarks.service.Benchmarks.command", lambda self, row: command)


def hold(workers, owner_of=lambda account: 1 + (account > 30), balance=10):
    """Let the nodes answer that their clusters have these accounts."""
    for node, worker in workers.items():
        worker.answers["accounts"] = lambda ids, cluster=1 + (node > 3): {
            "accounts": [[account, balance, 0, 0] for account in ids if owner_of(account) == cluster]
        }


async def preview(site, **fields):
    await site.sign_in()
    response = await site.form("/benchmarks/", {"hx-request": "true"}, look="1", **fields)
    return html.unescape(response.text)


def across_pct(page):
    found = re.search(r"([\d.]+) % transfers across clusters", page)
    return float(found[1]) if found else 0.0


def offers(page):
    return [json.loads(text) for text in re.findall(r'data-offer="(\{.*?\})"', html.unescape(page))]


@pytest.mark.parametrize(("clusters", "share"), [("", 66.7), ("4", 75.0), ("1", 0.0)])
async def test_communities_cross_as_the_size_of_a_private_bank_has_it(site, clusters, share):
    assert across_pct(await preview(site, preset="communities", bank="private", clusters=clusters)) == share


async def test_the_share_across_follows_the_placement_of_the_live_bank(site, workers):
    load = {"bank": "shown", "transactions": "2000"}
    hold(workers)
    assert across_pct(await preview(site, **load)) == 0
    assert 40 < across_pct(await preview(site, preset="communities", **load)) < 60
    hold(workers, owner_of=lambda account: 1 + account % 2)
    assert 40 < across_pct(await preview(site, **load)) < 60
    hold(workers, owner_of=lambda account: 2)
    page = await preview(site, preset="communities", **load)
    assert across_pct(page) == 0 and '"accounts": "60 (live)"' in page


async def test_a_share_that_the_present_owners_will_not_keep_is_announced(site, workers):
    load = {"bank": "shown", "transactions": 2000, "cross_shard": 0}
    hold(workers, balance=1_000)
    assert "notice" not in (await site.post("/api/benchmarks/", load)).json
    hold(workers, owner_of=lambda account: 1 + account % 2, balance=1_000)
    notice = (await site.post("/api/benchmarks/", load)).json["notice"]
    assert re.search(r"about [45]\d % .* not the 0 % asked for", notice) and notice in await preview(
        site, **load
    )


async def test_aborts_are_foreseen_from_the_present_balances(site, workers):
    load = {"bank": "shown", "transactions": "500"}
    hold(workers, balance=1_000)
    assert "will abort" not in await preview(site, **load)
    assert "warning" not in (await site.post("/api/benchmarks/", {"bank": "live", "transactions": 500})).json
    hold(workers, balance=0)
    page = await preview(site, **load)
    assert "All of these 500 transfers" in page and "“Greatest amount” at 1" in page
    assert offers(page) == [{"amount": "1", "transfer_seed": "2"}, {"bank": "private"}]
    assert "will abort" not in await preview(site, **load | {"bank": "private"})
    answer = (await site.post("/api/benchmarks/", {"bank": "live", "transactions": 500})).json
    assert "All of these 500" in answer["warning"] and answer["parameters"] == {"transactions": 500}
    for path, fields in (("/benchmarks/", load), (f"/benchmarks/{answer['id']}/again/", {})):
        started = await site.form(path, **fields)
        assert started.status == 302, "no question is asked"
        assert "will abort" in (await site.get("/benchmarks/?run=", token=None)).text


async def test_a_bank_that_does_not_answer_is_taken_to_have_its_first_balances(site):
    assert "will abort" in await preview(site, bank="shown", transactions="500", amount="99")


async def test_a_file_says_what_cannot_be_paid_and_how_long_it_takes(site, workers, settings):
    hold(workers)
    await site.sign_in()
    page = (await post_form_with_file(site, CENTS.encode(), "mine.csv", bank="shown", look="1")).text
    assert "All of these 600 transfers" in page and "the run takes 30 min" in page
    assert "pays 442 to" in page and "amounts are multiplied by 100," in page
    assert offers(page) == [{"bank": "private"}, {"speed": "100"}]
    assert not (settings.BANK_DATA / "names.json").exists()
    page = (await post_form_with_file(site, CENTS.encode(), "mine.csv", speed="100", look="1")).text
    assert "will abort" not in page and "the run takes 18 s" in page and offers(page) == []
    too_high = b"time,from,to,amount\n0,1,61,1\n"
    page = (await post_form_with_file(site, too_high, "mine.csv", bank="shown", look="1")).text
    assert "accounts up to 61" in ParsedPage(page).texts["plan-warning"]
    unknown = b"a,b,c,d\n1,2,3,4\n"
    assert (await post_form_with_file(site, unknown, "mine.csv", bank="shown", look="1")).status == 422


async def test_my_graph_sends_a_file_of_payments_to_the_replay(site):
    await site.sign_in()
    page = (await site.get("/partitions/", token=None)).text
    body, headers = encode_multipart(page, CENTS.encode(), "mine.csv", parts="2")
    body = body.replace(b'name="replay"', b'name="file"')
    refusal = await site.request("POST", "/partitions/", body, headers, token=None)
    assert refusal.status == 422 and "Replay my file" in refusal.text and "Replay my file" not in page


async def test_a_preview_has_the_names_of_the_file_since_the_live_bank_numbers_them(site, workers):
    hold(workers)
    await site.sign_in()
    file = b"timestamp,sender,receiver,amount\n2,emil,fred,1\n1,dora,emil,2\n"
    page = (await post_form_with_file(site, file, "mine.csv", bank="shown", look="1")).text
    assert "dora pays 2 to emil, emil pays 1 to fred." in " ".join(page.split())


async def test_a_preview_quotes_the_cell_that_is_no_account_of_the_chosen_bank(site, workers):
    hold(workers)
    await site.sign_in()
    file = b"timestamp,sender,receiver,amount\n1,11,12,1\n2,13,61,1\n"
    for bank, is_renumbered in (("shown", True), ("private", False)):
        page = html.unescape((await post_form_with_file(site, file, "mine.csv", bank=bank, look="1")).text)
        assert ("The cell '61' is no account from 1 to" in page) == is_renumbered


async def test_names_that_crowd_one_cluster_are_named_in_the_preview(site, workers):
    async def remark(**fields):
        page = await post_form_with_file(site, CENTS.encode(), "mine.csv", look="1", **fields)
        return ParsedPage(page.text).texts.get("plan-remark", "")

    hold(workers)
    await site.sign_in()
    assert "cluster 1 has 100 %" in await remark(bank="shown") and "“Epochs”" in await remark(accounts="900")
    assert not await remark() and not await remark(bank="shown", epochs="2")
    hold(workers, owner_of=lambda account: 1 + account % 2)
    assert not await remark(bank="shown")

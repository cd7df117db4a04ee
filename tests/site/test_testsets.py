"""Running test sets through the REST API and through the site's pages.

A *run* is one CSV file of test sets, which a user executes one set at a time. It uses either a private bank
or the live bank that the site displays. Here ``FakeBench`` stands in for both.
"""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from django.utils.html import strip_tags

from bankweb.orchestration.experiments import SCENARIO, Experiment, experiments
from bankweb.testsets.runs import runs
from consensus.course.testset.parser import COMMANDS_MAX, parse
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Answer, Site, until

CSV = 'Set Number,Transactions,Live Nodes\n1,"(1, 2, 3)",[n1]\n2,(1),[n1]\n7,(2),[n1]\n'
"""Three sets, numbered 1, 2 and 7. ``(1, 2, 3)`` is a transfer, and ``(1)`` reads a balance."""
SMALL_BANK = {"clusters": 1, "nodes": 1, "accounts": 60}
HTMX_HEADERS = {"HX-Request": "true"}


@pytest.fixture(autouse=True)
def bench() -> Iterator[type[FakeBench]]:
    FakeBench.opened = []
    yield FakeBench
    FakeBench.gate = None
    FakeBench.start_error = ""


async def create_run(site: Site, content: str = CSV, **fields: Any) -> int:
    """Create a run from a CSV file, and return its id."""
    answer = await site.post("/api/testsets/", {"content": content, **SMALL_BANK, **fields})
    assert answer.status == 200, answer.text
    run_id: int = answer.json["id"]
    return run_id


async def run_next(site: Site, run_id: int) -> dict[str, Any]:
    """Run the next set to its end, and return the run's JSON."""
    answer = await site.post(f"/api/testsets/{run_id}/next/")
    assert answer.status == 200, answer.text
    return await wait_until_idle(site, run_id)


async def wait_until_idle(site: Site, run_id: int) -> dict[str, Any]:
    """Wait until the run is idle, and return its JSON."""
    from bankweb.testsets.runs import runs

    await until(lambda: not runs().get(run_id).busy)
    body: dict[str, Any] = (await site.get(f"/api/testsets/{run_id}/")).json
    return body


async def test_sets_run_one_by_one_and_may_be_skipped(site: Site, bench: type[FakeBench]) -> None:
    run_id = await create_run(site, name="mine.csv")
    assert bench.opened == [], "nothing is run before Next"
    body = await run_next(site, run_id)
    assert (body["state"], body["next"], body["sets_over"], body["bank"]) == ("ready", 2, 1, True)
    assert body["sets"][0]["commands"][0]["outcome"] == "committed"
    assert (await site.post(f"/api/testsets/{run_id}/skip/")).json["next"] == 7
    body = await run_next(site, run_id)
    assert (body["next"], body["skipped"], [report["set"] for report in body["sets"]]) == (None, [2], [1, 7])
    assert [bank.ran for bank in bench.opened] == [[1, 7]], "all sets share one bank"
    for action in ("next", "skip"):
        refused = await site.post(f"/api/testsets/{run_id}/{action}/")
        assert (refused.status, refused.json["code"]) == (409, "conflict")
    [listed_run] = (await site.get("/api/testsets/")).json["results"]
    assert (listed_run["name"], listed_run["sets_total"]) == ("mine.csv", 3)


async def test_each_set_runs_on_a_bank_that_fits_its_live_nodes(site: Site, bench: type[FakeBench]) -> None:
    """A set runs on a bank of the requested sizes if it fits. If not, the site chooses other sizes."""
    nine_nodes = ", ".join(f"n{node}" for node in range(1, 10))
    three_of_each_five = ", ".join(f"n{node}" for node in range(1, 26) if node % 5 in (1, 2, 3))
    rows = (
        f'1,(1),"[{nine_nodes}]"\n'
        f'2,(2),"[{nine_nodes}]"\n'
        f'15,(3),"[{three_of_each_five}]"\n'
        f'16,(4),"[{nine_nodes}]"\n'
    )
    sizes = {"clusters": 3, "nodes": 3, "accounts": 9_000}
    run_id = await create_run(site, f"Set Number,Transactions,Live Nodes\n{rows}", **sizes)
    for _ in range(4):
        body = await run_next(site, run_id)
    assert body["state"] == "ready", body["error"]
    assert [(len(bank.topology.clusters), bank.ran, bank.closed) for bank in bench.opened] == [
        (3, [1, 2], True),
        (5, [15], True),
        (3, [16], False),
    ]
    notes_by_set = [report["notes"][:-1] for report in body["sets"]]  # without the note of FakeBench
    assert notes_by_set == [
        [],
        [],
        ["runs on 5 clusters of 5, because its live nodes do not fit 3 clusters of 3"],
        [],
    ]


async def test_only_one_set_runs_and_only_one_bank_is_open(site: Site, bench: type[FakeBench]) -> None:
    first_run, second_run = await create_run(site), await create_run(site)
    bench.gate = asyncio.Event()
    await site.post(f"/api/testsets/{first_run}/next/")
    await until(lambda: bool(bench.opened))
    for path in (f"{first_run}/next/", f"{first_run}/skip/", f"{second_run}/next/"):
        assert (await site.post(f"/api/testsets/{path}")).status == 409, path
    running_body = (await site.get(f"/api/testsets/{first_run}/")).json
    assert (running_body["state"], running_body["commands_over"], running_body["commands_total"]) == (
        "running",
        1,
        1,
    )
    assert (await site.get(f"/api/testsets/{first_run}/print/")).status == 409
    bench.gate.set()
    await wait_until_idle(site, first_run)
    await run_next(site, second_run)
    assert [bank.closed for bank in bench.opened] == [True, False]
    print_answer = await site.get(f"/api/testsets/{first_run}/print/")
    assert (print_answer.status, "no bank" in print_answer.json["detail"]) == (409, True)


async def test_stopped_set_becomes_the_next_set_again(site: Site, bench: type[FakeBench]) -> None:
    run_id = await create_run(site)
    refused = await site.post(f"/api/testsets/{run_id}/stop/")
    assert (refused.status, "nothing to stop" in refused.json["detail"]) == (409, True)
    bench.gate = asyncio.Event()
    await site.post(f"/api/testsets/{run_id}/next/")
    await until(lambda: bool(bench.opened))
    stopped = await site.post(f"/api/testsets/{run_id}/stop/")
    assert (stopped.status, stopped.json["state"], stopped.json["bank"]) == (200, "ready", False)
    assert (stopped.json["next"], stopped.json["sets_over"], stopped.json["error"]) == (1, 0, None)
    assert bench.opened[0].closed
    bench.gate.set()
    body = await run_next(site, run_id)
    assert (body["state"], body["next"], [bank.ran for bank in bench.opened]) == ("ready", 2, [[], [1]])


@pytest.mark.parametrize("is_running", [True, False])
async def test_notice_frees_the_live_bank_during_a_set_and_between_two(
    site: Site, bench: type[FakeBench], is_running: bool
) -> None:
    run_id = (await site.post("/api/testsets/", {"content": CSV, "bank": "shown"})).json["id"]
    if is_running:
        bench.gate = asyncio.Event()
        await site.post(f"/api/testsets/{run_id}/next/")
        await until(lambda: bool(bench.opened))
    else:
        await run_next(site, run_id)
    (holder,) = experiments().holders
    await site.sign_in()
    await site.form("/experiments/end/", page=holder.path)
    assert experiments().holders == [] and bench.opened[0].closed


async def test_set_stops_even_if_the_stop_request_is_cancelled(site: Site, bench: type[FakeBench]) -> None:
    run_id = await create_run(site)
    bench.gate = asyncio.Event()
    await site.post(f"/api/testsets/{run_id}/next/")
    await until(lambda: bool(bench.opened))
    stop_task = asyncio.create_task(runs().act(runs().get(run_id), "stop", ""))
    await asyncio.sleep(0)
    stop_task.cancel()
    assert (await wait_until_idle(site, run_id))["state"] == "ready"
    assert bench.opened[0].closed


async def test_print_reshard_moves_accounts_and_lists_them(site: Site, bench: type[FakeBench]) -> None:
    run_id = await create_run(site)
    assert (await site.post(f"/api/testsets/{run_id}/reshard/")).status == 409, "there is no bank yet"
    assert (await run_next(site, run_id))["resharded"] is None
    bench.gate = asyncio.Event()
    reshard_body = (await site.post(f"/api/testsets/{run_id}/reshard/")).json
    assert reshard_body["state"] == "resharding"
    assert (await site.post(f"/api/testsets/{run_id}/next/")).status == 409
    bench.gate.set()
    body = await wait_until_idle(site, run_id)
    assert body["state"] == "ready"
    assert "2 of 2 accounts moved" in body["resharded"] and "(2007, c1, c2)" in body["resharded"]
    await site.sign_in()
    assert "(2007, c1, c2)" in (await site.get(f"/testsets/{run_id}/", token=None)).text
    bench.opened[0].backend.unplannable = "the partitioner said no"
    await site.post(f"/api/testsets/{run_id}/reshard/")
    body = await wait_until_idle(site, run_id)
    assert (body["state"], body["error"]) == ("failed", "the partitioner said no")
    assert (await run_next(site, run_id))["resharded"] is None, (
        "the next set starts from the original placement"
    )


async def test_print_functions_show_balances_and_performance(site: Site) -> None:
    run_id = await create_run(site)
    await run_next(site, run_id)

    async def printed_text(query: str) -> str:
        answer = await site.get(f"/api/testsets/{run_id}/print/?{query}")
        assert answer.status == 200, answer.text
        text: str = answer.json["text"]
        return text

    assert "PrintBalance(5) → n1 : 8, n2 : 10; n2 is failed" in await printed_text(
        "function=printbalance&argument=5"
    )
    range_summary = await printed_text("function=printbalance&argument=1..6")
    assert "min 8, max 12, total 60, count 6" in range_summary
    assert "set 1:\nPerformance: 5 per second" in await printed_text("function=performance")
    refused = await site.get(f"/api/testsets/{run_id}/print/?function=printbalance&argument=99")
    assert (refused.status, refused.json["field"]) == (400, "argument")
    assert "there is no account 99" in refused.json["detail"]


async def test_failed_bank_start_is_reported_and_can_be_retried(site: Site, bench: type[FakeBench]) -> None:
    run_id = await create_run(site)
    bench.start_error = "node 1 ended with status 3"
    body = await run_next(site, run_id)
    assert (body["state"], body["error"], body["next"]) == ("failed", "node 1 ended with status 3", 1)
    bench.start_error = ""
    body = await run_next(site, run_id)
    assert (body["state"], body["error"], body["next"]) == ("ready", None, 2)


@pytest.mark.parametrize(
    ("body", "field", "text"),
    [
        ({"content": CSV.replace("(1, 2, 3)", "(1, x, 3)")}, "content", "line 2, column 8"),
        ({"content": ""}, "content", "empty"),
        ({"content": "Set Number,Transactions,Live Nodes\n"}, "content", "no test set"),
        ({"content": 5}, "content", "must be text"),
        ({"content": CSV, "file": "x.csv"}, "file", "either file or content"),
        ({"file": "../manage.py"}, "file", "must be one of course-testcases.csv"),
        ({"content": CSV, "clusters": 9, "nodes": 9}, "nodes", "25 at most"),
        ({"content": CSV, "accounts": 10**9}, "accounts", "1..90000"),
        ({"content": CSV, "more": 1}, "more", "unknown"),
    ],
)
async def test_invalid_run_is_refused(site: Site, body: dict[str, Any], field: str, text: str) -> None:
    answer = await site.post("/api/testsets/", {**(SMALL_BANK if "content" in body else {}), **body})
    assert (answer.status, answer.json["field"]) == (400, field), answer.text
    assert text in answer.json["detail"]
    assert (await site.get("/api/testsets/")).json["results"] == []


async def test_oldest_run_is_deleted_at_the_limit(site: Site) -> None:
    """The site stores 20 runs at most."""
    run_ids = [await create_run(site) for _ in range(21)]
    assert (await site.get(f"/api/testsets/{run_ids[0]}/")).status == 404
    assert (await site.get(f"/api/testsets/{run_ids[1]}/")).status == 200


# --- pages ----------------------------------------------------------------


async def upload(site: Site, content: str, **fields: Any) -> Answer:
    """Submit the upload form with ``content`` as the file, as a browser would."""
    page = await site.get("/testsets/", token=None)
    csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    values = {"csrfmiddlewaretoken": csrf_token, "balance": 10, **SMALL_BANK, **fields}
    parts = [
        f'--x\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
        for name, value in values.items()
    ]
    parts.append(
        '--x\r\nContent-Disposition: form-data; name="file"; filename="mine.csv"\r\n'
        f"Content-Type: text/csv\r\n\r\n{content}\r\n--x--\r\n"
    )
    headers = {"content-type": "multipart/form-data; boundary=x"}
    return await site.request("POST", "/testsets/", "".join(parts).encode(), headers, token=None)


async def test_page_opens_shipped_and_uploaded_files(site: Site) -> None:
    await site.sign_in()
    page = (await site.get("/testsets/", token=None)).text
    for name in ("course-testcases.csv", "one-node.csv", "five-clusters-of-five.csv"):
        assert name in page
    shipped_answer = await site.form("/testsets/", shipped="one-node.csv")
    assert shipped_answer.status == 302
    page = (await site.get(shipped_answer.headers["location"], token=None)).text
    assert "Next: watch set 1" in page
    assert "1 cluster of 1, 9000 accounts" in page
    upload_answer = await upload(site, CSV)
    assert upload_answer.status == 302
    assert "mine.csv" in (await site.get(upload_answer.headers["location"], token=None)).text


async def test_invalid_form_shows_what_is_wrong(site: Site) -> None:
    await site.sign_in()
    answer = await upload(site, CSV.replace("(1, 2, 3)", "(1, x, 3)"))
    assert answer.status == 422
    assert "line 2, column 8" in answer.text
    too_many_nodes = await upload(site, CSV, clusters=25, nodes=25)
    assert (too_many_nodes.status, "25 at most" in too_many_nodes.text) == (422, True)
    unknown_file = await site.form("/testsets/", shipped="none.csv")
    assert (unknown_file.status, "must be one of course-testcases.csv" in unknown_file.text) == (422, True)


async def test_form_refuses_a_file_over_the_size_limit(site: Site, settings: Any) -> None:
    await site.sign_in()
    settings.BODY_BYTES_MAX = 20_000
    answer = await site.request(
        "POST", "/testsets/", b" " * 20_001, {"content-type": "multipart/form-data; boundary=x"}, token=None
    )
    assert answer.status == 413
    assert "this form takes 19.5\xa0KB at most" in answer.text
    assert 'type="file"' in answer.text


async def test_form_refuses_a_file_with_too_many_commands(site: Site) -> None:
    await site.sign_in()
    extra_rows = ",(1)\n" * (COMMANDS_MAX + 1)
    answer = await upload(site, CSV + extra_rows)
    assert (answer.status, "more than 100,000 commands" in answer.text) == (422, True)


async def test_old_runs_are_deleted_at_the_command_limit(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """The total number of stored commands is limited. Each of these runs has three commands."""
    monkeypatch.setattr("bankweb.testsets.runs.STORED_COMMANDS_MAX", 7)
    first, second, third = [await create_run(site) for _ in range(3)]
    assert [run.id for run in runs().newest_first()] == [third, second]
    assert (await site.get(f"/api/testsets/{first}/")).status == 404


async def test_next_skip_and_print_on_the_page(site: Site, bench: type[FakeBench]) -> None:
    await site.sign_in()
    run_id = await create_run(site)
    bench.gate = asyncio.Event()
    running_fragment = await site.form(f"/testsets/{run_id}/next/", headers=HTMX_HEADERS)
    assert (running_fragment.status, "<html" in running_fragment.text) == (200, False)
    assert 'hx-trigger="every 400ms"' in running_fragment.text, "the page polls while a set runs"
    refused = await site.form(f"/testsets/{run_id}/next/", headers=HTMX_HEADERS)
    assert "in progress" in refused.text
    bench.gate.set()
    await wait_until_idle(site, run_id)
    page = (await site.get(f"/testsets/{run_id}/", token=None)).text
    assert "every 400ms" not in page
    for text in (
        "1 pays 3 to 2",
        "1 committed",
        "n1 : 7",
        "ballot (2, n2)",
        "A note of it",
        "Next: watch set 2",
        "mean 2.0 ms",
    ):
        assert text in " ".join(strip_tags(page).split()), text
    print_fragment = await site.get(
        f"/testsets/{run_id}/print/?function=printbalance&argument=5", token=None, headers=HTMX_HEADERS
    )
    assert "PrintBalance(5) → n1 : 8" in print_fragment.text
    full_page = await site.get(f"/testsets/{run_id}/print/?function=printbalance&argument=99", token=None)
    assert "there is no account 99" in full_page.text
    assert "<html" in full_page.text
    skip_answer = await site.form(f"/testsets/{run_id}/skip/")
    assert skip_answer.status == 302
    assert "skipped" in (await site.get(f"/testsets/{run_id}/", token=None)).text
    assert (await site.get("/testsets/99/", token=None)).status == 404


async def test_run_reserves_the_live_bank_until_released(site: Site, bench: type[FakeBench]) -> None:
    """The API calls the live bank ``shown`` in requests, and ``on_show`` in answers."""
    answer = await site.post("/api/testsets/", {"content": CSV, "bank": "shown", "name": "mine.csv"})
    run_id = answer.json["id"]
    assert (answer.json["on_show"], answer.json["clusters"], answer.json["accounts"]) == (True, 2, 60)
    scenario = Experiment(SCENARIO, "Kill the leader", "/lab/7/")
    experiments().reserve_or_refuse(scenario)
    refused = await site.post(f"/api/testsets/{run_id}/next/")
    assert (refused.status, "Kill the leader" in refused.json["detail"]) == (409, True)
    experiments().release_bank(scenario)
    body = await run_next(site, run_id)
    assert (body["state"], body["bank"]) == ("ready", True)
    assert [holder.path for holder in experiments().holders] == [f"/testsets/{run_id}/"], (
        "the bank stays reserved, so that the Print functions show the state after the set"
    )
    await run_next(site, run_id)
    await site.sign_in()
    assert "Release the bank" in (await site.get(f"/testsets/{run_id}/", token=None)).text
    answer = await site.post(f"/api/testsets/{run_id}/release/")
    assert (answer.status, answer.json["bank"]) == (200, False)
    assert experiments().holders == []
    assert [bank.closed for bank in bench.opened] == [True]


async def test_failed_start_releases_the_live_bank(site: Site, bench: type[FakeBench]) -> None:
    run_id = (await site.post("/api/testsets/", {"content": CSV, "bank": "live"})).json["id"]
    bench.start_error = "no room"
    body = await run_next(site, run_id)
    assert (body["state"], body["error"]) == ("failed", "no room")
    assert experiments().holders == []


@pytest.mark.parametrize("fields", [{"bank": "public"}, {"bank": "shown", "accounts": 90}])
async def test_unknown_bank_and_live_bank_with_sizes_are_refused(site: Site, fields: dict[str, Any]) -> None:
    answer = await site.post("/api/testsets/", {"content": CSV, **fields})
    assert (answer.status, answer.json["field"]) == (400, "bank")


async def test_whole_run_ends_in_one_verdict_that_survives_a_restart(
    site: Site, bench: type[FakeBench], settings: Any, tmp_path: Path
) -> None:
    """``FakeBench`` always reports a balance of 7 for account 1, and no others."""
    from bankweb.testsets import runs as module

    settings.BANK_DATA = tmp_path
    right_run = await create_run(site, 'Set,Transactions,Live Nodes\n1,"(1, eventual)",[n1]\n', balance=7)
    wrong_run, skipped_run = await create_run(site), await create_run(site, CSV[: CSV.index("\n2,")])
    for run_id, verdict in ((right_run, "passed"), (wrong_run, "failed")):
        assert (await site.post(f"/api/testsets/{run_id}/all/")).status == 200
        body = await wait_until_idle(site, run_id)
        assert (body["state"], body["next"], body["verdict"]) == ("ready", None, verdict)
    assert bench.opened[-1].ran == [1, 2, 7]
    assert "(1): read 8, not 10" in body["sets"][1]["deviations"]
    assert (await site.post(f"/api/testsets/{wrong_run}/all/")).status == 409
    assert (await site.post(f"/api/testsets/{skipped_run}/skip/")).json["verdict"] == "incomplete"
    await module.close()
    runs().restore()
    listed = (await site.get("/api/testsets/")).json["results"]
    assert [run["verdict"] for run in listed] == ["incomplete", "failed", "passed"]
    page = (await site.get(f"/testsets/{wrong_run}/")).text
    assert 'data-verdict="failed"' in page and "(1): read 8, not 10" in page


async def test_whole_run_can_be_stopped_and_continued(site: Site, bench: type[FakeBench]) -> None:
    run_id = await create_run(site)
    await run_next(site, run_id)
    bench.gate = asyncio.Event()
    await site.post(f"/api/testsets/{run_id}/all/")
    stopped = (await site.post(f"/api/testsets/{run_id}/stop/")).json
    assert (stopped["state"], stopped["next"], stopped["verdict"]) == ("ready", 2, None)
    bench.gate.set()
    assert (await run_next(site, run_id))["next"] == 7, "Next runs one set again"


def test_only_a_set_of_the_course_on_its_own_bank_is_named_by_its_subject() -> None:
    from bankweb.testsets.files import COURSE_FILE, Sizes, read_shipped
    from bankweb.testsets.stills import title_of

    first, *_, last = parse(read_shipped(COURSE_FILE)[1])
    assert title_of(first, Sizes()) == "Test set 1: within a cluster"
    assert title_of(last, Sizes(5, 5)) == "Test set 15: five clusters of five"
    assert title_of(first, Sizes(accounts=90_000)) == "Test set 1"
    assert title_of(parse(CSV.encode())[0], Sizes()) == "Test set 1"

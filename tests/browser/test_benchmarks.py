"""The benchmark pages: the form that starts a run, and the buttons and links on a run's page."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

from benchmarks.generated import generate
from consensus.benchmark.engines import ETCD, PAXOS, POSTGRES, TITLES
from consensus.benchmark.engines.missing import missing_engines
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.map import expect_state
from tests.browser.test_consensus import api_get
from tests.browser.test_frame import CLIPBOARD_PERMISSIONS, check_legend_toggles, read_clipboard

pytestmark = pytest.mark.controls
type Visit = Callable[..., Visitor]
RUN_TIMEOUT_MS = 90_000
# The next two dicts map the label of a form field to (name of the run's parameter, value to enter).
TYPED_FIELDS = {
    "Operations": ("transactions", 300),
    "Clients": ("clients", 6),
    "Transfers in a call": ("bulk", 0),
    "Connections": ("connections", 3),
    "Load generators": ("generators", 2),
    "Rate per second": ("rate", 600.0),
    "Across clusters, %": ("cross_shard", 10.0),
    "Changes that read first, %": ("read_modify_write", 20.0),
    "Zipf exponent": ("skewness", 1.1),
    "Greatest amount": ("amount", 5),
    "Warm-up, seconds": ("warmup", 0.0),
    "Seed": ("seed", 9),
    "Seed of the transfers": ("transfer_seed", 4),
    "Clusters": ("clusters", 2),
    "Nodes in each": ("nodes", 1),
    "Accounts": ("accounts", 60),
    "Initial balance": ("balance", 5_000),
}
SELECT_FIELDS = {
    "Preset": ("preset", "smallbank"),
    "Operations are": ("mix", "smallbank"),
    "Accounts drawn": ("distribution", "zipf"),
    "Reads are": ("consistency", "eventual"),
}
OTHER_ENGINES = [engine for engine in (POSTGRES, ETCD) if engine not in missing_engines()]
"""The other databases that are installed on this machine. The form offers only these."""
SMALL_BANK_FIELDS = {"Clusters": 1, "Nodes in each": 1, "Accounts": 60}
READING_LOAD = {"Seconds": 60, "Clients": 4, "Reads, %": 100}
"""A load for the live bank, whose balances other tests rely on."""


def fill_benchmark_form(page: Page, **value_by_label: object) -> None:
    """Open the form, with no preset, and fill fields by their labels."""
    page.goto("/benchmarks/")
    page.get_by_text("All parameters").click()
    page.get_by_label("Preset").select_option("")
    for label, value in value_by_label.items():
        page.get_by_label(label, exact=True).fill(str(value))


def submit_benchmark_form(page: Page) -> str:
    """Submit the form, and return the URL of the new run's page."""
    page.get_by_role("button", name="Run", exact=True).click()
    expect(page.locator(".page-head")).to_contain_text(re.compile(r"Run \d+"))
    return page.url


def wait_for_result(page: Page) -> None:
    expect(page.locator("#bench-state")).to_contain_text("money conserved", timeout=RUN_TIMEOUT_MS)


def fetch_run_parameters(visitor: Visitor) -> dict[str, Any]:
    """The parameters of the displayed run, fetched from the REST API."""
    id_match = re.search(r"/benchmarks/(\d+)/", visitor.page.url)
    assert id_match is not None
    return dict(api_get(visitor, f"/api/benchmarks/{id_match[1]}/")["parameters"])


def download_bytes(page: Page, path: Path, control: Locator) -> bytes:
    """Click a control that starts a download, save the file to ``path``, and return its content."""
    with page.expect_download() as download:
        control.click()
    download.value.save_as(path)
    return path.read_bytes()


def use_toolbar(page: Page, plot: Locator, tmp_path: Path) -> None:
    for toolbar_button in plot.locator(".modebar-btn").all():
        if toolbar_button.get_attribute("data-title") != "Download plot as a PNG":
            toolbar_button.click()
    download_button = plot.locator("[data-title='Download plot as a PNG']")
    assert download_bytes(page, tmp_path / "plot", download_button).startswith(b"\x89PNG")


def test_every_form_field_reaches_the_run_and_results_can_be_downloaded(visit: Visit, tmp_path: Path) -> None:
    visitor = visit(permissions=CLIPBOARD_PERMISSIONS)
    page = visitor.open_live_page()
    fill_benchmark_form(page, **{label: value for label, (_, value) in TYPED_FIELDS.items()})
    for label, (_, value) in SELECT_FIELDS.items():
        page.get_by_label(label, exact=True).select_option(value)
    page.get_by_label("Name").fill("every field")
    submit_benchmark_form(page)
    expect(page.locator(".page-head")).to_contain_text("every field")
    assert fetch_run_parameters(visitor) == dict((*TYPED_FIELDS.values(), *SELECT_FIELDS.values()))

    page.get_by_text("From a shell or a program").click()
    for name, expected_text in (
        ("curl", '"transactions": 300'),
        ("Python", "'zipf'"),
        ("Shell", "--skewness 1.1"),
    ):
        snippet = page.locator("figure.snippet").filter(has=page.get_by_text(name, exact=True))
        snippet.get_by_role("button").click()
        expect(page.get_by_role("button", name="Copied").last).to_be_visible()
        assert expected_text in read_clipboard(page)
    wait_for_result(page)
    page.get_by_text("All figures").click()
    expect(page.get_by_role("columnheader", name="p99.9")).to_be_visible()
    file = tmp_path / "kept"
    csv_bytes = download_bytes(page, file, page.get_by_role("link", name="CSV"))
    assert csv_bytes.splitlines()[0].startswith(b"section")
    json_bytes = download_bytes(page, file, page.get_by_role("link", name="JSON"))
    assert json.loads(json_bytes)["parameters"]["seed"] == 9
    assert b"every field" in download_bytes(page, file, page.get_by_role("link", name="Report (HTML)"))
    for name, label, line_count in (("rate", "Operations per second", 2), ("latency", "Latency", 2)):
        png_bytes = download_bytes(page, file, page.get_by_role("button", name=f"{label} as a PNG"))
        assert png_bytes.startswith(b"\x89PNG")
        chart = page.locator(f"[data-course={name}]")
        chart.focus()
        page.keyboard.press("Home")
        expect(chart).to_have_attribute("aria-label", re.compile(r" at [\d.]+ s: "))
        check_legend_toggles(chart, line_count)


def test_ticked_runs_are_compared(visit: Visit, tmp_path: Path) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    for name, has_sweep in (("a curve", True), ("a short one", False)):
        fill_benchmark_form(
            page, **SMALL_BANK_FIELDS, **{"Clients": 4, "Seconds": 0.5, "Warm-up, seconds": 0, "Reads, %": 10}
        )
        page.get_by_label("Name").fill(name)
        if has_sweep:
            page.get_by_label("Then sweep the rate, for a curve").check()
        last_run_url = submit_benchmark_form(page)
        assert fetch_run_parameters(visitor)["read_only"] == 10.0
        if has_sweep:
            progress_pattern = re.compile(r"Step \d of 7, [\d,.]+ a second are asked for")
            expect(page.locator("#bench-state")).to_contain_text(progress_pattern, timeout=RUN_TIMEOUT_MS)
    wait_for_result(page)
    page.goto("/benchmarks/")
    page.get_by_role("link", name="a short one").click()
    expect(page).to_have_url(last_run_url)
    rate = page.locator(".answer dd").first.inner_text()
    page.get_by_role("link", name="Compare").click()
    expect(page.locator("#ticks small").first).to_have_text(
        "on a private bank, 4 clients, 0 % of transfers cross"
    )
    page.get_by_role("link", name="New run").click()
    expect(page.get_by_role("button", name="Run", exact=True)).to_be_in_viewport()
    expect(page.locator("#ticks li", has_text="a short one").locator("strong")).to_have_text(rate)
    expect(page.get_by_role("row", name="a second").first).to_contain_text(rate)
    distribution_plot = page.locator("[data-plot=distribution]")
    sweep_plot = page.locator("[data-plot=sweep]")
    expect(distribution_plot.locator(".scatterlayer .trace")).to_have_count(2)
    expect(sweep_plot.locator(".scatterlayer .trace")).to_have_count(1)
    for plot in (distribution_plot, sweep_plot):
        use_toolbar(page, plot, tmp_path)
    # Plotly shrinks a chart only some time after the window. Here it never does.
    page.evaluate("() => { Plotly.Plots.resize = () => {}; }")
    page.set_viewport_size({"width": 390, "height": 844})
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    page.set_viewport_size({"width": 1280, "height": 900})
    page.locator("#ticks li", has_text="a curve").get_by_role("checkbox").uncheck()
    expect(page.locator("[data-plot=distribution] .scatterlayer .trace")).to_have_count(1)
    expect(sweep_plot).to_be_hidden()
    page.get_by_role("link", name=re.compile(r"^Run \d+: a short one")).click()
    expect(page).to_have_url(last_run_url)


@pytest.mark.skipif(not OTHER_ENGINES, reason=" ".join(missing_engines().values()))
def test_benchmark_runs_on_another_database_and_on_the_live_bank(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    fill_benchmark_form(page, **{"Seconds": 60, **SMALL_BANK_FIELDS})
    page.get_by_label("System", exact=True).select_option(OTHER_ENGINES[0])
    other_engine_run_url = submit_benchmark_form(page)
    assert fetch_run_parameters(visitor)["engine"] == OTHER_ENGINES[0]
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("#bench-state")).to_contain_text("cancelled", timeout=RUN_TIMEOUT_MS)
    page.get_by_role("link", name="The same load on the other system").click()
    expect(page).not_to_have_url(other_engine_run_url)
    assert "engine" not in fetch_run_parameters(visitor)
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("#bench-state")).to_contain_text("cancelled", timeout=RUN_TIMEOUT_MS)

    # "shown" selects the live bank, which the site displays. A second run on it has to wait.
    fill_benchmark_form(page, **READING_LOAD)
    page.get_by_label("Bank", exact=True).select_option("shown")
    live_run_url = submit_benchmark_form(page)
    experiment_banner = page.get_by_role("region", name="Experiment on this bank")
    page.goto("/")
    experiment_banner.get_by_role("link").click()
    expect(page).to_have_url(live_run_url)
    fill_benchmark_form(page, **READING_LOAD)
    page.get_by_label("Bank", exact=True).select_option("shown")
    queued_run_url = submit_benchmark_form(page)
    page.get_by_text("waits for the live bank").get_by_role("link").click()
    expect(page).to_have_url(live_run_url)
    for run_url in (queued_run_url, live_run_url):
        page.goto(run_url)
        page.get_by_role("button", name="Cancel").click()
        expect(page.locator("#bench-state")).to_contain_text("cancelled", timeout=RUN_TIMEOUT_MS)
    expect(experiment_banner.get_by_text("On this bank now")).to_be_hidden()


def choose_replay_file(page: Page, name: str, text: str) -> None:
    """Select a file in the form, and wait until the page describes the file."""
    file = {"name": name, "mimeType": "text/plain", "buffer": text.encode()}
    page.get_by_label("Replay a file").set_input_files(file)  # type: ignore[arg-type]
    expect(page.locator("#plan-file")).to_contain_text(name)


def test_uploaded_file_is_previewed_and_replayed(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    fill_benchmark_form(page, **SMALL_BANK_FIELDS, **{"Warm-up, seconds": 0})
    choose_replay_file(
        page, "workloada", "recordcount=70\noperationcount=900\nreadproportion=1\nupdateproportion=0\n"
    )
    expect(page.locator("#plan")).to_contain_text("until 900 have ended. All of them read a balance.")
    expect(page.get_by_label("Operations", exact=True)).to_have_attribute("placeholder", "900")
    page.get_by_role("button", name="Remove the file").click()
    expect(page.locator("#plan-file")).not_to_contain_text("workloada")
    assert page.get_by_label("Accounts", exact=True).input_value() == "60"

    choose_replay_file(page, "mine.csv", "when,a,b,sum\n0,1,2,3\n60,2,3,4\n")
    expect(page.get_by_role("alert")).to_contain_text("choose which is which")
    for label, column in (("Who pays", "a"), ("Who is paid", "b"), ("How much", "sum"), ("When", "when")):
        page.get_by_label(label, exact=True).select_option(column)
    expect(page.locator("#plan")).to_contain_text("2 transfers of mine.csv at their own times")
    page.get_by_label("Its times are").select_option("seconds")
    page.get_by_label("Its decimal mark").select_option("point")
    page.get_by_label("Speed of the replay").fill("100")
    expect(page.locator("#plan")).to_contain_text("at speed 100")
    submit_benchmark_form(page)
    wait_for_result(page)
    expect(page.locator(".facts div").filter(has_text="Committed")).to_contain_text("2")
    run_parameters = fetch_run_parameters(visitor)
    assert (run_parameters["columns"], run_parameters["speed"]) == ("from=a,to=b,amount=sum,time=when", 100.0)


def test_the_offers_of_a_preview_fill_in_the_form(visit: Visit) -> None:
    page = visit().open_live_page()
    fill_benchmark_form(page, **{"Operations": 500, "Greatest amount": 900})
    bank, warning = page.get_by_label("Bank", exact=True), page.locator("#plan-warning")
    bank.select_option("shown")
    expect(warning).to_contain_text("will abort")
    page.get_by_role("button", name="Send new transfers of 1").click()
    expect(warning).to_be_hidden()
    expect(page.get_by_label("Greatest amount")).to_have_value("1")
    expect(page.get_by_label("Seed of the transfers")).to_have_value("2")

    fill_benchmark_form(page)
    bank.select_option("shown")
    choose_replay_file(page, "mine.csv", "time,payer,payee,amount\n0,a,b,44444.42\n1600,b,c,44444.42\n")
    expect(warning).to_contain_text("All of these 2 transfers will abort")
    page.get_by_role("button", name="Replay it in 16 s").click()
    expect(page.locator("#plan")).to_contain_text("at speed 100 the run takes 16 s")
    page.get_by_role("button", name="Use a private bank").click()
    expect(warning).to_be_hidden()
    expect(bank).to_have_value("private")


def test_my_graph_leads_a_file_of_payments_to_the_replay(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/partitions/")
    file = {"name": "mine.csv", "mimeType": "text/csv", "buffer": b"payer,payee,amount\na,b,4.42\n"}
    page.get_by_label("hMETIS file").set_input_files(file)  # type: ignore[arg-type]
    page.get_by_role("button", name="Divide my graph").click()
    page.get_by_role("link", name="the map", exact=True).click()
    expect(page.get_by_text("Replay my file").first).to_be_visible()
    # The browser itself logs the 422 response as an error.
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "422" not in fault]


def test_refused_file_is_read_once_its_zone_is_given(visit: Visit) -> None:
    page = visit().open_live_page()
    fill_benchmark_form(page, **SMALL_BANK_FIELDS)
    rows = b"from,to,time\na,b,1 May 2024 17:31 IST\nb,a,1 May 2024 12:00\n"
    page.get_by_label("Replay a file").set_input_files(
        {"name": "mine.csv", "mimeType": "text/csv", "buffer": rows}
    )
    expect(page.get_by_role("alert")).to_contain_text("IST")
    page.get_by_label("Its time zones").fill("IST=+05:30")
    page.keyboard.press("Tab")
    expect(page.locator("#plan")).to_contain_text("2 transfers of mine.csv at their own times")


def test_statuses_of_a_file_are_named_and_rows_are_chosen(visit: Visit) -> None:
    page = visit().open_live_page()
    fill_benchmark_form(page, **SMALL_BANK_FIELDS)
    rows = "a,b,paid,2027-01-04 15:12\nb,c,failed,2027-01-04 15:11\nc,a,paid,2027-01-04 15:10\n"
    choose_replay_file(page, "mine.csv", f"from,to,Status,Created (local)\n{rows}")
    expect(page.locator("#file-remarks")).to_contain_text("2 'paid', 1 'failed'")
    expect(page.locator("#plan-file")).to_contain_text("“Created (local)” looks like times")
    clipped = """menus => menus.filter((menu) => {
        const width = menu.offsetWidth;
        menu.style.width = "max-content";
        return menu.offsetWidth > width + 1;
    }).map((menu) => menu.name)"""
    assert page.locator("#plan-file fieldset select").evaluate_all(clipped) == []
    where = page.get_by_label("Only its rows with")
    where.fill("Status=pa")
    expect(page.locator("#plan-file")).to_contain_text("no row of the file has 'pa'")
    page.keyboard.type("id")
    expect(page.locator("#plan")).to_contain_text("The 2 transfers of mine.csv in their order")
    page.get_by_label("When", exact=True).select_option("Created (local)")
    expect(page.locator("#plan-file")).to_contain_text("The first transfers: c pays")
    page.get_by_label("When", exact=True).select_option("none")
    expect(page.locator("#plan-file")).to_contain_text("The first transfers: a pays")


def test_enter_in_a_field_runs_the_file(visit: Visit) -> None:
    page = visit().open_live_page()
    fill_benchmark_form(page, **SMALL_BANK_FIELDS)
    choose_replay_file(page, "mine.csv", "from,to,amount\n1,2,5\n")
    page.locator("#new-run").evaluate(
        """form => form.addEventListener("submit", (event) => {
            event.preventDefault();
            form.dataset.pressed = event.submitter.textContent;
        })"""
    )
    page.get_by_label("Accounts", exact=True).press("Enter")
    expect(page.locator("#new-run")).to_have_attribute("data-pressed", "Run")


def test_uploaded_file_is_replayed_in_epochs(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    fill_benchmark_form(page)
    rows = "".join(f"a{payer},a{payee},{payer % 9}\n" for payer, payee in generate(900, 100).tolist())
    choose_replay_file(page, "mine.csv", f"payer,payee,amount\n{rows}")
    expect(page.locator("#plan")).to_contain_text("in their order")
    page.get_by_label("Its rows of value 0").select_option("count")
    expect(page.locator("#plan")).to_contain_text("The 900 transfers")
    page.get_by_label("Epochs", exact=True).fill("3")
    expect(page.locator("#plan")).to_contain_text("in 3 epochs")
    page.get_by_text("Between epochs", exact=True).click()
    page.get_by_label("Placement", exact=True).select_option("ours")
    page.get_by_label("New accounts open").select_option("anywhere")
    typed = {"Price of a move": "2", "Most moves": "20", "Load above the mean, %": "30", "Fading": "0.5"}
    for label, value in typed.items():
        page.get_by_label(label, exact=True).fill(value)
    page.get_by_label("Only count").check()
    submit_benchmark_form(page)
    expect(page.locator(".finding")).to_contain_text("with 40 moves", timeout=RUN_TIMEOUT_MS)
    expect(page.get_by_role("region", name="Epochs").locator("tbody tr")).to_have_count(3)
    expect(page.locator("[data-course=across]")).to_have_attribute("aria-label", re.compile(r"by hash \d"))
    with page.expect_download() as download:
        page.get_by_role("link", name="Names").click()
    assert Path(download.value.path()).read_text().startswith("name,account,cluster\n")
    for button in page.locator("[data-png]").all():
        with page.expect_download():
            button.click()
    for name in ("across", "imbalance"):
        chart = page.locator(f"[data-course={name}]")
        label = str(chart.get_attribute("aria-label"))
        chart.press("Home")
        expect(chart).not_to_have_attribute("aria-label", label)
        check_legend_toggles(chart, 3)
    page.get_by_role("link", name="On the map").click()
    expect(page).to_have_url(re.compile(r"/shards/epochs/\d+/"))


def test_a_comparison_of_placements_says_whether_it_pays(visit: Visit, tmp_path: Path) -> None:
    page = visit().open_live_page()
    fill_benchmark_form(page, **{"Clusters": 2, "Nodes in each": 1})
    rows = "".join(f"a{payer},a{payee}\n" for payer, payee in generate(300, 100).tolist())
    choose_replay_file(page, "mine.csv", f"payer,payee\n{rows}")
    page.get_by_label("Delay between clusters").fill("2")
    page.get_by_label("Send single transfers").check()
    page.get_by_label("Compare with hashing").check()
    expect(page.locator("#plan")).to_contain_text("in 10 epochs")
    expect(page.get_by_label("System").locator("option").first).to_have_text(TITLES[PAXOS])
    page.get_by_role("button", name="Run", exact=True).click()
    expect(page.locator(".finding")).to_contain_text("300 transfers took", timeout=RUN_TIMEOUT_MS)
    answer = page.get_by_role("region", name="Does it pay?")
    expect(answer).to_contain_text("single transfers, 50 clients, 2 ms")
    expect(answer.locator(".legendtext")).to_have_text(["ours", "hash, beside", "hash"])
    use_toolbar(page, answer, tmp_path)


@pytest.mark.alone
def test_one_click_on_the_empty_list_ends_in_a_comparison(browser, tmp_path) -> None:
    with running_bank(tmp_path / "bank", "--clusters", "1", "--nodes", "1") as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/benchmarks/")
        page.get_by_role("button", name="Measure both").click()
        comparison = page.get_by_role("region", name="Comparison")
        expect(comparison.get_by_role("row", name="Across clusters, % asked for 100 0")).to_be_visible(
            timeout=RUN_TIMEOUT_MS
        )
        expect(comparison.locator("[data-plot=distribution] .scatterlayer .trace")).to_have_count(2)
        visitor.close()
        assert visitor.page_problems == []


@pytest.mark.alone
@pytest.mark.timeout(600)
def test_one_click_measures_what_a_redistribution_gains(browser, tmp_path) -> None:
    sizes = "--clusters", "2", "--nodes", "1", "--accounts", "600", "--balance", "20"
    with running_bank(tmp_path / "bank", *sizes) as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/benchmarks/")
        page.get_by_role("button", name="Redistribute under load").click()
        # How much faster it is depends on the machine.
        expect(page.locator("#gain")).to_contain_text("as fast after the moves", timeout=2 * RUN_TIMEOUT_MS)
        before, after = re.search(r"(\d+) → (\d+) %", page.locator("#gain").inner_text()).groups()
        assert int(before) > 40 and int(after) < 15
        chart = page.get_by_role("img", name="Rate and share")
        expect(chart).to_have_accessible_name(re.compile("planning.*moving.*after"))
        with page.expect_download():
            page.get_by_role("button", name="Rate and share as a PNG").click()
        chart = page.locator("[data-course=gain]")
        chart.focus()
        page.keyboard.press("Home")
        expect(chart).to_have_attribute("aria-label", re.compile(r" at [\d.]+ s: "))
        check_legend_toggles(chart, 3)
        page.get_by_role("link", name="The plan, on the map").click()
        expect_state(page, "result")
        page.get_by_role("link", name="Run 1", exact=True).click()
        expect(page.locator("#gain")).to_be_visible()
        page.set_viewport_size({"width": 390, "height": 664})
        page.goto("/benchmarks/")
        assert page.locator("#ticks li > div").first.bounding_box()["width"] > 150, "its title has room"
        visitor.close()
        assert visitor.page_problems == []

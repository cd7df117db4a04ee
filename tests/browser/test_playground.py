"""The playground, built once and served below a path by the standard library's web server."""

import fcntl
import gzip
import json
import os
import random
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlencode

import msgspec
import pytest
from playwright.sync_api import expect

from consensus import client
from consensus.files.small_graph import graph_of
from consensus.redistribution.partitioner.small import step
from consensus.sandbox.exercises.files import built_in
from consensus.sandbox.fm.stories import graph_stories
from consensus.sandbox.play import play_json
from consensus.sandbox.stories import one_value_stories, sharding_stories, stories
from tests.browser.accessibility import serious_violations
from tests.browser.stage import choose, draw_every_card, play_to_the_end, settled
from tests.browser.test_exercise_page import copied_answer, deliver
from tests.course.mark.test_exports import OTHER, zip_of
from tests.course.mark.test_marking import EXPORTS, NAME, RIGHT, TASK, WRONG, table_of
from tests.course.mark.test_sheet import ANSWERS, NAMES, SHEET, marked_by_the_command
from tests.programs import require_nodejs
from tests.sandbox import synod
from tests.sandbox.sandbox_moves import BANKS, random_moves
from tests.sandbox.test_fm_practice import random_graph
from tests.sweeps import sweep

ROOT = Path(__file__).parents[2]
PATH = "course/week-3/"
pytestmark = pytest.mark.timeout(300)  # any test may be the first, which builds the playground
ENGINE_MS = 90_000
FIRST_STORY_BYTES_MAX = 400_000
HOSTILE = '</script><img src="http://localhost:9/x" onerror="alert(1)">'
OWN_LINK = "#" + urlencode({"bank": "1x1", "title": HOSTILE, "moves": "pay 1 1-2 5", "say": f"0:{HOSTILE}"})
MANUAL = (ROOT / "docs/howto/exercises.md").read_text(encoding="utf-8")
ASK_WORKER_JS = """(requests) => new Promise((resolve, reject) => {
  const { root, worker } = JSON.parse(document.querySelector("#engine").textContent);
  const python = new Worker(root + worker, { type: "module" });
  const answers = [];
  python.onerror = ({ message }) => reject(new Error(message));
  python.onmessage = ({ data: { answer, failure, error } }) => {
    if (failure || error) reject(new Error(failure || error));
    if (answer && answers.push(answer) === requests.length) resolve(answers);
  };
  for (const request of requests) python.postMessage(request);
})"""


@pytest.fixture(scope="session")
def served(tmp_path_factory):
    """The server's folder. The processes of one run share it."""
    require_nodejs()
    base = tmp_path_factory.getbasetemp()
    folder = (base.parent if "PYTEST_XDIST_WORKER" in os.environ else base) / "playground"
    folder.mkdir(exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / PATH).exists():
            (folder / "mine.txt").write_text(f"http://127.0.0.1:8000/lab/step/{OWN_LINK}\n")
            (folder / "week-3.yaml").write_text("".join(re.findall(r"(?s)```yaml\n(.*?)```", MANUAL)))
            (folder / "week-4.yaml").write_text(SHEET)
            options = [
                "--out",
                folder / PATH,
                "--stories",
                folder / "mine.txt",
                *sorted(folder.glob("*.yaml")),
            ]
            subprocess.run([sys.executable, "-m", "playground.build", *options], cwd=ROOT, check=True)
    return folder


@pytest.fixture
def page(browser, served):
    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=served))
    threading.Thread(target=server.serve_forever).start()
    base_url = f"http://127.0.0.1:{server.server_port}/{PATH}"
    with server, browser.new_context(base_url=base_url, reduced_motion="reduce") as context:
        yield context.new_page()
        server.shutdown()


@pytest.mark.parametrize("stride", sweep([1, 10], [10], pytest.mark.controls))
def test_the_browsers_engine_and_planner_answer_exactly_as_native_python(page, stride):
    requests = [{"bank": story.bank, "moves": story.moves, "variant": story.variant} for story in stories()]
    requests += [
        {"one": story.one, "rule": story.rule, "moves": story.moves} for story in one_value_stories()
    ]
    for seed in range(50):
        bank = BANKS[seed % len(BANKS)]
        requests.append({"bank": bank, "moves": random_moves(bank, random.Random(seed))})
    for exercise in built_in().values():
        requests.append(msgspec.to_builtins(exercise.request(exercise.start + exercise.solution)))
    hint = {"moves": exercise.start, "solution": exercise.solution, "ahead": 0}
    requests = [
        *requests[::stride],
        requests[-1] | {"kept": True},
        requests[-1] | hint,
        {"moves": ["kill 99"]},
        *({"map": story.map, "moves": story.moves} for story in sharding_stories()),
    ]
    texts = [json.dumps(request) for request in requests]
    graphs = [random_graph(seed, sizes=(4, 7, 12, 30)) for seed in range(0, 12, stride)]
    graphs.append({"nets": f"A-Bx{2**40},B-C-Dx{2**33},E-F,G-Hx5000", "sides": "01010101"})
    page.goto(".")
    answers = page.evaluate(ASK_WORKER_JS, texts + [{"toStep": json.dumps(graph)} for graph in graphs])
    answers, stepped = answers[: len(texts)], answers[len(texts) :]
    with ThreadPoolExecutor() as pool:  # Playwright runs an event loop in this thread
        expected = pool.submit(step, [graph_of(**graph) for graph in graphs]).result()
    assert [answer.encode() for answer in stepped] == [msgspec.json.encode(steps) for steps in expected]
    assert [
        text for text, answer in zip(texts, answers, strict=True) if answer.encode() != play_json(text)
    ] == []
    assert sum(len(json.loads(answer)["beats"]) for answer in answers) > 1_000 / stride


def test_every_page_works_and_no_request_leaves_the_folder(page, served):
    requested, problems = [], []
    page.context.on("request", lambda request: requested.append(request.url))
    page.context.on("response", lambda response: response.status >= 400 and problems.append(response.url))
    page.on("console", lambda message: message.type in ("error", "warning") and problems.append(message.text))
    page.on("pageerror", lambda error: problems.append(error))
    page.goto(".")
    base = page.url
    expect(page.locator(".learn-path svg").first).to_be_visible()
    page.locator("[data-story]").first.click()
    settled(page)
    page.keyboard.press(".")
    expect(page.locator("[data-event]").first).to_be_visible()
    files = [served / PATH / url.removeprefix(base) for url in set(requested) if "/engine-" not in url]
    sizes = [(file / "index.html" if file.is_dir() else file).stat().st_size for file in files]
    assert sum(sizes) < FIRST_STORY_BYTES_MAX

    page.goto(".")
    page.get_by_role("searchbox").fill("what does a checkpoint spare?")
    best = page.locator("[data-story]:visible").first
    expect(best).to_contain_text("Redo and checkpoints")
    best.click()
    settled(page)
    expect(page.get_by_role("heading", level=1)).to_have_text("29 Redo and checkpoints")
    expect(page.locator("[data-memory]")).to_be_visible()

    page.goto(".")
    assert (
        draw_every_card(page)
        == len([*one_value_stories(), *stories(), *sharding_stories(), *graph_stories()]) + 1
    )
    expect(page.locator(".hand .net:not(.is-hull)").first).to_have_css("fill", "none")
    page.locator("[data-story=one-round]").click()
    settled(page)
    page.locator("[data-node='1']").click()
    page.get_by_role("menuitem", name="Kill").click()
    expect(page.locator("[data-node='1'][data-state=down]")).to_be_visible(timeout=ENGINE_MS)
    settled(page)
    play_to_the_end(page)
    expect(page.locator("[data-lead]:not([data-node='1'])")).to_be_visible()
    page.get_by_role("button", name="Save as slides").click()
    with page.expect_download():
        page.get_by_role("button", name="Web page").click()
    page.get_by_role("button", name="Close").click()

    page.goto("lab/step/#story=agreeing&at=2")
    page.locator("[data-pick=offer][data-id='1-3 Accept 1']").click()
    expect(page.locator("[data-chosen]")).to_have_attribute("data-chosen", "X")

    # From here on without WebAssembly.
    page.add_init_script("delete globalThis.WebAssembly")
    page.goto(".")
    page.locator("[data-story]").last.click()
    settled(page)
    expect(page.get_by_role("heading", level=1)).to_have_text(HOSTILE)
    play_to_the_end(page)
    expect(page.locator("[data-outcome-shown=committed]")).to_be_visible()
    page.locator("[data-node='1']").click()
    page.get_by_role("menuitem", name="Kill").click()
    expect(page.locator("[data-toast]")).to_contain_text("no WebAssembly")
    page.get_by_role("link", name="Learn").click()
    expect(page.locator("[data-story]").last).to_have_attribute("data-seen", "")

    page.get_by_role("button", name="Run the real bank").click()
    expect(page.locator("#menu").get_by_text("make run")).to_be_visible()

    page.get_by_role("link", name="Map", exact=True).click()
    page.get_by_role("button", name="Result").click()
    expect(page.locator("[data-caption]")).to_contain_text("% across clusters")
    page.get_by_role("link", name="Partitioner", exact=True).click()
    page.get_by_role("button", name="Result").click()
    expect(page.locator("[data-caption]")).to_contain_text("Grouping the accounts first reached")
    page.get_by_role("button", name="Practise a pass").click()
    expect(page.locator(".hand-sheet table")).to_be_visible()

    assert any(url.endswith(".wasm.packed") for url in requested), "the worker's requests are seen too"
    assert [url for url in requested if not url.startswith((base, "data:", "blob:"))] == []
    assert problems == []


@pytest.mark.controls
def test_numpy_loads_only_for_a_graph_of_ones_own_and_again_after_a_failure(page):
    requested = []
    page.context.on("request", lambda request: requested.append(request.url))
    page.goto("lab/step/#exercise=first-moves")
    page.locator("[data-account=C]").click()
    expect(page.locator("[data-reached]")).to_have_count(1, timeout=ENGINE_MS)
    assert not any("numpy" in url for url in requested)
    page.context.route("**/numpy.zip.packed", lambda route: route.fulfill(status=503), times=1)
    page.goto("shards/by-hand/#nets=1-2x3,2-3-4&sides=0101")
    expect(page.locator(".hand-problem")).to_contain_text("503", timeout=ENGINE_MS)
    page.get_by_label("Nets, such as").fill("1-2x3,2-3-4")
    page.get_by_label("Sides of").fill("0101")
    page.get_by_role("button", name="Use these nets").click()
    expect(page.locator(".account")).to_have_count(4, timeout=ENGINE_MS)
    page.get_by_role("button", name="One beat forward").click()
    expect(page.locator(".gain text")).to_have_text(["+3", "+3", "+1", "0"])


def test_p_presents_the_page_of_fm(page):
    page.goto("shards/by-hand/")
    expect(page.get_by_role("button", name="Practise a pass")).to_be_visible()
    page.keyboard.press("p")
    expect(page.get_by_role("button", name="Practise a pass")).to_be_hidden()


def test_the_engine_does_not_load_before_the_story(page):
    page.route("**/beats/*", lambda route: None)
    page.route("**/beats/*", lambda route: route.continue_(), times=1)  # the words arrive, the beats never
    page.goto("lab/step/#story=one-round")
    expect(page.locator("#stage")).to_have_attribute("aria-busy", "true")
    page.wait_for_timeout(500)
    assert not page.locator("[data-loading]").get_attribute("data-loading")


def test_the_manual_has_a_search_diagrams_sources_and_the_reference(page):
    requested = []
    page.context.on("request", lambda request: requested.append(request.url))
    page.goto(".")
    base = page.url
    page.get_by_role("link", name="Manual", exact=True).click()
    page.wait_for_url("**/manual/")
    page.get_by_role("button", name="Search").click()
    page.get_by_role("combobox", name="Search").press_sequentially("What is a SecretError?")
    page.get_by_role("option").filter(has_text="Python reference").first.click(timeout=ENGINE_MS)
    page.wait_for_url(re.compile("reference"))
    assert sorted(page.locator("h2 .doc-object-name").all_inner_texts()) == sorted(client.__all__)
    expect(page.locator("article.md-content__inner")).not_to_contain_text(":meth:")
    page.goto("manual/architecture.html")
    assert page.locator("img[src*=diagrams]").first.evaluate("(image) => image.naturalWidth") > 300
    page.get_by_role("link", name="its guide", exact=True).click()
    expect(page.locator("pre")).to_contain_text("Multi-Paxos")
    assert [url for url in requested if not url.startswith((base, "data:", "blob:"))] == []


def test_homework_leaves_neither_hints_nor_solution_in_the_files(served):
    files = [file for file in (served / PATH).rglob("*") if file.is_file()]
    # This homework is the manual's example, so that page and the search index quote it.
    files = [file for file in files if file.name not in ("exercises.html", "search.json")]
    whole = b"".join(
        (gzip.decompress if file.suffix == ".packed" else bytes)(file.read_bytes()) for file in files
    )
    for text, is_public in (
        ("Unfinished", True),
        ("reports what the node has acc", False),
        ("3 Y 2.4", False),
    ):
        assert text in (served / "week-3.yaml").read_text()
        assert (text.encode() in whole.replace(b"+", b" ")) == is_public


def mark_on_the_page(page, exercise, file):
    page.get_by_label("Exercise").select_option(exercise)
    page.get_by_label("export").set_input_files(file)
    page.get_by_role("button", name="Mark", exact=True).click()
    expect(page.locator("[data-marked]")).to_be_hidden(timeout=ENGINE_MS)


@pytest.mark.controls
def test_the_manuals_homework_is_solved_on_a_phone_and_marked(page, tmp_path, axe):
    page.set_viewport_size({"width": 390, "height": 664})
    page.goto(".")
    page.get_by_role("link", name="Unfinished business").click()
    page.locator("[data-loading=ready]").wait_for(state="attached", timeout=ENGINE_MS)
    expect(page.get_by_role("button", name="Hint")).to_be_hidden()
    deliver(page, "1-5 Accept")
    choose(page, "[data-node='1']", "Crash n1")
    choose(page, "[data-node='3']", "Propose Y")
    for message in ("3-5 Prepare", "3-4 Prepare", "3-2 Accept", "3-4 Accept"):
        deliver(page, message)
    expect(page.locator("[data-reached]")).to_have_count(3)
    (sample,) = re.findall(r"(?s)```csv\n(.*?)```", MANUAL)
    (tmp_path / "a.csv").write_text(sample + table_of((HOSTILE, copied_answer(page))))
    page.goto("mark/")
    page.get_by_label("Column of names").fill("1")
    page.get_by_label("Column of links").fill("answer")
    mark_on_the_page(page, "unfinished", tmp_path / "a.csv")
    expect(page.locator("[data-summary]")).to_contain_text("2 “link”")
    page.get_by_label("Column of links").fill("link")
    expect(page.locator("[data-summary]")).to_be_empty()
    mark_on_the_page(page, "unfinished", tmp_path / "a.csv")
    expect(page.locator("tbody .tag")).to_have_text(["yes", "no", "yes"])
    expect(page.locator("tbody tr").last).to_contain_text(HOSTILE)
    assert serious_violations(page, axe) == []
    with page.expect_popup() as popup:
        page.get_by_role("link", name="row 3").click()
    expect(popup.value.locator("[data-exercise-banner=lost]")).to_be_visible(timeout=ENGINE_MS)


@pytest.mark.controls
def test_the_page_and_the_command_give_the_same_table_and_nothing_is_sent(page, tmp_path):
    file, requested = tmp_path / "a.csv", []
    page.goto(".")
    page.get_by_role("link", name="Mark", exact=True).click()
    page.locator("[data-loading=ready]").wait_for(state="attached", timeout=ENGINE_MS)
    page.context.on("request", lambda request: requested.append(request.url))
    for export in EXPORTS.values():
        file.write_bytes(export)
        mark_on_the_page(page, NAME, file)
        expect(page.locator("tbody tr")).to_contain_text(["Ü 1yes", "Ü 2no"])
    links = [f"{TASK}&{urlencode({'moves': moves})}" for moves in synod.answers(297)]
    rows = [(f"=Ü {number}", link) for number, link in enumerate([*links, "", links[0][:-9], HOSTILE])]
    file.write_text(table_of(("name", "link"), *rows), encoding="utf-8")
    mark_on_the_page(page, NAME, file)
    expect(page.locator("tbody tr")).to_have_count(300)
    with page.expect_download() as download:
        page.get_by_role("button", name="Download the table").click()
    command = ["manage.py", "mark", "--exercise", NAME, file, "--output", tmp_path / "marks.csv"]
    subprocess.run([sys.executable, *command], cwd=ROOT, check=True)
    assert download.value.path().read_bytes() == (tmp_path / "marks.csv").read_bytes()
    assert [url for url in requested if not url.endswith(".woff2")] == []


@pytest.mark.controls
def test_the_page_and_the_command_fill_in_the_same_gradebook_for_a_sheet(page, tmp_path, axe):
    file, book = tmp_path / "a.zip", tmp_path / "book.xls"
    answers = {"one_71_link.html": RIGHT, "one_71_text.html": OTHER, "two_72_link.html": WRONG}
    file.write_bytes(zip_of(answers))
    book.write_text("ID\tWeek 3\n71\t\n73\t\n", encoding="utf-16")
    page.goto("mark/")
    page.get_by_label("Gradebook").set_input_files(book)
    mark_on_the_page(page, [NAME, "old-balance"], file)
    expect(page.locator("[data-summary]")).to_contain_text("book.xls")
    page.get_by_label("column of points").fill("Week 3")
    page.get_by_label("column of students").fill("ID")
    page.get_by_label("Column of identifiers").fill("id")
    mark_on_the_page(page, [NAME, "old-balance"], file)
    expect(page.locator("tbody .tag")).to_have_text(["yes", "yes", "no", "no"])
    expect(page.get_by_role("list", name="To check")).to_contain_text("two (72)")
    assert serious_violations(page, axe) == []
    command = ["manage.py", "mark", "--exercise", f"old-balance,{NAME}", file, "--output", tmp_path / "table"]
    command += ["--gradebook", book, "--points-column", "2", "--gradebook-output", tmp_path / "gradebook"]
    subprocess.run([sys.executable, *command], cwd=ROOT, check=True)
    for name in ("table", "gradebook"):
        with page.expect_download() as download:
            page.get_by_role("button", name=f"Download the {name}").click()
        assert download.value.path().read_bytes() == (tmp_path / name).read_bytes()


def test_the_page_marks_a_sheet_on_termination_migration_and_fm_like_the_command(page, tmp_path):
    table = marked_by_the_command(tmp_path)
    page.goto("mark/")
    mark_on_the_page(page, list(NAMES), tmp_path / "answers.csv")
    points = [f"{points} point" for answers in ANSWERS.values() for _, points in answers]
    expect(page.locator("tbody td:has(.tag)")).to_contain_text(points)
    with page.expect_download() as download:
        page.get_by_role("button", name="Download the table").click()
    assert download.value.path().read_bytes() == table.read_bytes()
    with page.expect_popup() as popup:
        page.get_by_role("link", name="A pass by the book in row 5").click()
    expect(popup.value.locator("[data-caption]")).to_contain_text("Not F", timeout=ENGINE_MS)


def kill(page, node):
    page.locator(f"[data-node='{node}']").click()
    page.get_by_role("menuitem", name="Kill").click()


def as_an_earlier_build(page, prefix):
    """The page comes from a build whose files with that prefix the server no longer has."""

    def earlier(route):
        html = route.fetch().text().replace(f'"{prefix}', f'"{prefix}gone')
        route.fulfill(body=html, content_type="text/html")

    page.route("**/lab/step/", earlier, times=1)


def test_a_move_in_a_tab_of_an_earlier_build_loads_the_new_one_at_the_same_beat(page):
    held = []
    as_an_earlier_build(page, "engine-")
    page.context.route("**/engine-gone*/*", lambda route: held.append(route))
    page.goto("lab/step/#story=one-round&at=1")
    settled(page)
    kill(page, 2)
    expect(page.locator("[data-awaited]")).to_be_visible()
    with page.expect_event("load"):
        page.context.unroute("**/engine-gone*/*")
    expect(page.locator("[data-toast]")).to_contain_text("make your move again")
    settled(page)
    assert page.url.endswith("#story=one-round&at=1")
    assert "gone" not in page.locator("#engine").text_content()


def test_a_story_of_an_earlier_build_loads_the_new_one_but_never_in_a_circle(page):
    as_an_earlier_build(page, "beats/")
    page.goto("lab/step/#story=one-round&at=1")
    expect(page.locator("[data-message]").first).to_be_visible()
    as_an_earlier_build(page, "beats/")
    page.reload()
    expect(page.locator("[data-caption]")).to_contain_text("Reload the page")


@pytest.mark.parametrize(
    "storage",
    [
        "Storage.prototype.setItem = () => { throw new DOMException('full', 'QuotaExceededError'); }",
        "Object.defineProperty(window, 'localStorage', { get() { throw new Error('refused'); } })",
    ],
    ids=["full", "refused"],
)
def test_a_story_leads_on_to_the_next_without_storage(page, storage):
    errors = []
    page.on("pageerror", lambda error: errors.append(error))
    page.add_init_script(f"delete globalThis.WebAssembly; {storage}")
    page.goto("lab/step/#story=one-round&at=1")
    settled(page)
    play_to_the_end(page)
    expect(page.get_by_role("button", name="Next story")).to_be_visible()
    page.get_by_role("link", name="Learn").click()
    expect(page.locator("[data-progress]")).to_contain_text("0 of")
    assert errors == []

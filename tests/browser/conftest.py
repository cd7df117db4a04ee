"""Fixtures of the browser tests. All tests share one bank, its Django site and one browser.

A test that uses ``visit`` also fails if its page has a script error, logs an error or a warning to the
console, or sends a request to another origin or outside the site's prefix.
"""

import os
import time
from collections.abc import Generator, Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import APIRequestContext, Browser, BrowserContext, Error, Locator, Page, expect

from tests.browser.bank import PREFIX, ROOT, chromium, running_bank, write_long_timeout_config
from tests.browser.controls import ControlTracker
from tests.programs import NO_BROWSER, find_browser, require_nodejs, skip_or_fail

AXE_PATH = ROOT / "node_modules" / "axe-core" / "axe.min.js"
WAIT_MS = 45_000
TEST_TIMEOUT_S = 360
"""Both only end a test that has failed, so they leave room for a machine that is several times slower."""
DOUBLE_CLICK_MS = 550
HTMX_FETCH_FAILED = "htmx: htmx:error: Failed to fetch"
"""It repeats the browser's own error, which also names the cause."""
expect.set_options(timeout=WAIT_MS)
CONTROL_TRACKER = ControlTracker()
HAS_FAILED_KEY = pytest.StashKey[bool]()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if Path(__file__).parent in item.path.parents:
            item.add_marker(pytest.mark.browser)
            if item.get_closest_marker("timeout") is None and item.config.getoption("timeout") is None:
                item.add_marker(pytest.mark.timeout(TEST_TIMEOUT_S))


def pytest_sessionfinish() -> None:
    CONTROL_TRACKER.write()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Note whether the test failed, so that the ``visit`` fixture can clean up after it."""
    report = yield
    if report.when == "call":
        item.stash[HAS_FAILED_KEY] = report.failed
    return report


@pytest.fixture(scope="session", autouse=True)
def _require_browser() -> None:
    if find_browser() is None:
        skip_or_fail(NO_BROWSER)


@pytest.fixture(autouse=True)
def _deliberate_clicks(monkeypatch: pytest.MonkeyPatch) -> None:
    """A test presses a form's button again faster than a person, which a page takes for a double click."""
    click, clicked_at_s = Locator.click, {}

    def click_deliberately(button: Locator, /, **options: object) -> None:
        name = repr(button).partition("selector=")[2]
        early_ms = DOUBLE_CLICK_MS - 1e3 * (time.monotonic() - clicked_at_s.get(name, 0.0))
        if early_ms > 0 and button.evaluate("(e) => Boolean(e.form?.elements.csrfmiddlewaretoken)"):
            button.page.wait_for_timeout(early_ms)
        click(button, **options)
        clicked_at_s[name] = time.monotonic()

    monkeypatch.setattr(Locator, "click", click_deliberately)


@pytest.fixture(autouse=True)
def _paths_under_prefix(monkeypatch: pytest.MonkeyPatch) -> None:
    """Tests write paths from "/". If ``BROWSER_TEST_URL`` has a prefix, they get it here."""

    def add_prefix(owner: type, name: str) -> None:
        method = getattr(owner, name)

        def with_prefix(self: object, url: str, **options: object) -> object:
            lacks_prefix = url.startswith("/") and not url.startswith(f"{PREFIX}/")
            return method(self, PREFIX + url if lacks_prefix else url, **options)

        monkeypatch.setattr(owner, name, with_prefix)

    if PREFIX:
        add_prefix(Page, "goto")
        for name in ("get", "post", "put", "delete", "fetch"):
            add_prefix(APIRequestContext, name)


@pytest.fixture(scope="session")
def data_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The data folder of the bank that all tests share."""
    return tmp_path_factory.mktemp("browser") / "bank"


@pytest.fixture(scope="session")
def site(data_folder: Path) -> Iterator[str]:
    """The URL of a running site, including the sign-in token.

    A new bank is started, unless ``BROWSER_TEST_URL`` holds the URL of a site that is already running.
    """
    existing_url = os.environ.get("BROWSER_TEST_URL")
    if existing_url:
        yield existing_url
        return
    with running_bank(data_folder, *write_long_timeout_config(data_folder.with_suffix(".yaml"))) as url:
        yield url


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    # V8's optimizing compilers are off: a test's page closes too soon for the compile time to pay off.
    # A larger heap saves collections, and keeps the bytecode for the next page.
    heap = "--single-threaded-gc --min-semi-space-size=64 --initial-old-space-size=512 --no-flush-bytecode"
    # A page loads a hundred modules, and each would pass through one more process.
    fewer_processes = "--enable-features=NetworkServiceInProcess2", "--in-process-gpu"
    with chromium(f"--js-flags=--no-turbofan --no-maglev {heap}", *fewer_processes) as browser:
        yield browser


_idle_contexts_by_key: dict[str, list[BrowserContext]] = {}
"""Browser contexts that earlier visitors have finished with, by origin and options.

They are reused because they already have the site's scripts in their cache.
"""


class Visitor:
    """A user of the site, with a browser context and one open page.

    ``site`` is the site's URL with the sign-in token. ``options`` are Playwright's context options, such as
    the viewport and the theme.
    """

    def __init__(self, browser: Browser, site: str, **options: object) -> None:
        self.site = site
        url_parts = urlsplit(site)
        self.origin = f"{url_parts.scheme}://{url_parts.netloc}"
        self.prefix = url_parts.path.rstrip("/")
        # Script errors, console errors and warnings, and requests that leave the site.
        self.page_problems: list[str] = []
        # Each tab gets these by itself, so that more visitors can share a context.
        viewport, theme = options.pop("viewport", None), options.pop("color_scheme", None)
        self._context_key = repr((self.origin, sorted(options.items())))
        idle_contexts = _idle_contexts_by_key.setdefault(self._context_key, [])
        self.context = idle_contexts.pop() if idle_contexts else self._new_context(browser, options)
        self.page = self.context.new_page()
        if viewport:
            self.page.set_viewport_size(viewport)
        self.page.emulate_media(color_scheme=theme)
        self._clear_cookies_and_storage()
        self._record_page_problems(self.page)

    def _new_context(self, browser: Browser, options: dict[str, object]) -> BrowserContext:
        context = browser.new_context(base_url=self.origin, **options)  # type: ignore[arg-type]
        context.set_default_timeout(WAIT_MS)
        CONTROL_TRACKER.watch(context)
        # This tab stays open, so that later tabs find a running renderer process with warm caches.
        context.new_page().goto(f"{self.prefix}/static/js/shell/savedtheme.js")
        return context

    def _clear_cookies_and_storage(self) -> None:
        """Delete what an earlier visitor left, except for the cache."""
        self.context.clear_cookies()
        session = self.context.new_cdp_session(self.page)
        session.send("Storage.clearDataForOrigin", {"origin": self.origin, "storageTypes": "local_storage"})
        session.detach()

    def _record_page_problems(self, page: Page) -> None:
        page.on("pageerror", lambda error: self.page_problems.append(f"script error: {error}"))
        page.on(
            "console",
            lambda message: (
                self.page_problems.append(f"{message.type}: {message.text}")
                if message.type in ("error", "warning") and not message.text.startswith(HTMX_FETCH_FAILED)
                else None
            ),
        )
        # The content security policy makes any other request to another origin an error in the console.
        page.on("framenavigated", lambda frame: self._check_origin(frame.url))
        page.on("websocket", lambda socket: self._check_origin(socket.url.replace("ws", "http", 1)))
        if self.prefix:
            page.on("request", lambda request: self._check_origin(request.url))

    def _check_origin(self, url: str) -> None:
        if not url.startswith((f"{self.origin}{self.prefix}/", "about:", "data:", "blob:")):
            self.page_problems.append(f"request outside the site: {url}")

    def sign_in(self) -> Page:
        """Sign in by opening the site's URL with the token, as a user would."""
        self.page.goto(self.site)
        return self.page

    def sign_in_without_page(self) -> None:
        """Sign in without loading a page, so that the first page loaded is the one that the test opens."""
        response = self.context.request.get(self.site, max_redirects=0)
        assert response.status == 302, response.text()

    def open_live_page(self, path: str = "/") -> Page:
        """Open a page and wait until it receives live updates. The visitor must already be signed in."""
        self.page.goto(path)
        self.page.locator("#live[data-link=live]").wait_for()
        return self.page

    def heal(self) -> None:
        """Undo every fault that was injected into the bank."""
        token = self.site.partition("?token=")[2]
        response = self.context.request.post("/api/faults/heal/", headers={"Authorization": f"Token {token}"})
        assert response.ok, response.text()

    def close(self) -> None:
        """Report the page's visible controls, close the test's tabs, and keep the context for reuse."""
        if CONTROL_TRACKER.folder is not None and not self.page.is_closed():
            self.page.evaluate("window.lookForControls?.()")
        keeper, *tabs = self.context.pages  # the first tab keeps the renderer process running
        for tab in tabs:
            close_tab(tab, keeper)
        _idle_contexts_by_key[self._context_key].append(self.context)


def close_tab(tab: Page, other_tab: Page) -> None:
    """Chromium forgets a request to close a tab that is just loading a page, and ``close`` waits for ever.

    With ``run_before_unload`` it does not wait, so the request can be made until it has taken effect.
    """
    while not tab.is_closed():
        try:
            tab.close(run_before_unload=True)
        except Error:
            other_tab.wait_for_timeout(200)
            if not tab.is_closed():
                raise
        other_tab.wait_for_timeout(20)


@pytest.fixture
def visit(request: pytest.FixtureRequest, browser: Browser, site: str) -> Iterator[object]:
    """A function that creates a signed-in :class:`Visitor` with an empty page.

    Call it as ``visit(width=1280, theme="light", **options)``. To test an animation, pass
    ``reduced_motion="no-preference"``.

    After the test, this fixture checks that no page had an error. If the test failed, the fixture also heals
    the bank, so that leftover injected faults do not make later tests fail.
    """
    visitors: list[Visitor] = []

    def make_visitor(width: int = 1280, theme: str = "light", **options: object) -> Visitor:
        height = 900 if width > 500 else 844
        options = {
            "viewport": {"width": width, "height": height},
            "color_scheme": theme,
            # Animations are off by default, because they take half of the browser's time.
            "reduced_motion": "reduce",
            **options,
        }
        visitor = Visitor(browser, site, **options)
        visitors.append(visitor)
        visitor.sign_in_without_page()
        return visitor

    yield make_visitor
    if request.node.stash.get(HAS_FAILED_KEY, False):
        visitors[0].heal()
    page_problems = [problem for visitor in visitors for problem in visitor.page_problems]
    for visitor in visitors:
        visitor.close()
    assert page_problems == []


@pytest.fixture(scope="session")
def axe() -> str:
    """The source of axe-core; ``make test`` installs it with npm."""
    require_nodejs()
    return AXE_PATH.read_text(encoding="utf-8")

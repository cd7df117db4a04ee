"""One walk: draw an action, let the bank come to rest, open a page or stay, and compare it with REST."""

import time
from collections.abc import Iterator
from pathlib import Path
from random import Random

from playwright.sync_api import Browser, Error

from tests.browser.conftest import Visitor
from tests.browser.walk import actions
from tests.browser.walk.bank import Bank
from tests.browser.walk.screen import Screen, contradictions
from tests.process.served import until

PAGES = ("/", "/", "/", "/shards/", "/shards/", "/shards/", "/transactions/", "/accounts/21/", "/benchmarks/")
CATCHING_UP_S = 20
"""A page may need this long on a busy machine, for example to connect again."""


class Walk:
    """``steps`` tells what was done and found. A seed repeats while the bank answers alike."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.steps: list[str] = []
        self.findings: list[str] = []

    def __str__(self) -> str:
        repeat = f"python -m tests.browser.walk --seed {self.seed}"
        return "\n".join([f"seed {self.seed}; to repeat it: {repeat}", *self.steps])

    def run(self, browser: Browser, folder: Path, count: int) -> None:
        """It goes on after a finding, and leaves a picture of each in ``folder``."""
        rng = Random(self.seed)
        with Bank(folder, has_ambient=rng.random() < 0.75) as bank:
            visitor = Visitor(browser, bank.url, viewport={"width": 1366, "height": 768})
            visitor.page.on("pageerror", lambda error: self._found(f"script: {error}"))
            walker = actions.Walker(bank, visitor.sign_in(), rng)
            try:
                for number in range(1, count + 1):
                    self._act(walker, number)
                    for _ in self._looks(walker):
                        self._compare(walker, folder / f"step-{number}.png")
            except (AssertionError, Error) as error:
                self._found(f"stuck: {error}")
                walker.page.screenshot(path=folder / "stuck.png")
            finally:
                visitor.close()

    def _found(self, finding: str) -> None:
        self.findings.append(finding)
        self.steps.append(f"      ! {finding}")

    def _act(self, walker: actions.Walker, number: int) -> None:
        weights = actions.WEIGHTS if walker.bank.is_running else {actions.start: 1}
        self.steps.append("")
        words = None
        while words is None:
            (action,) = walker.rng.choices(list(weights), list(weights.values()))
            self.steps[-1] = f"{number:3}. {action.__name__.replace('_', ' ')}"
            line, words = len(self.steps) - 1, action(walker)
        self.steps[line] += f" ({words})"
        if walker.bank.is_running:
            until(walker.bank.is_at_rest, "the bank is at rest")

    def _looks(self, walker: actions.Walker) -> Iterator[None]:
        """At the page that is open, at the same page after a replay, and at another one."""
        leaves_replay, opens, path = (
            walker.rng.random() < 0.7,
            walker.rng.random() < 0.5,
            walker.rng.choice(PAGES),
        )
        choice = walker.rng.random()
        yield
        if not walker.bank.is_running:
            return
        if leaves_replay and Screen.of(walker.page).mode != "LIVE":
            self.steps.append("      back to live")
            walker.go_live()
            yield
        if opens:
            plans = [plan for plan in walker.bank.redistributions() if plan["progress"]["moved"]]
            if plans and choice < 0.2:
                path = f"/redistributions/{plans[int(choice * 5 * len(plans))]['id']}/"
            self.steps.append(f"      open {path}")
            walker.open(path)
            yield

    def _compare(self, walker: actions.Walker, picture: Path) -> None:
        """The page must agree twice in a row, since one that is still empty contradicts nothing."""
        deadline, agreed, found = time.monotonic() + CATCHING_UP_S, 0, []
        while agreed < 2 and (not found or time.monotonic() < deadline):
            walker.page.wait_for_timeout(500)
            screen = self._read(walker)
            found = list(contradictions(screen, walker.bank, walker.past))
            agreed = 0 if found else agreed + 1
        if screen.errors and not (walker.bank.is_running and walker.bank.is_healthy()):
            walker.past = walker.past._replace(errors=walker.past.errors.union(screen.errors))
        for finding in found:
            self._found(finding)
        if found:
            walker.page.screenshot(path=picture)

    def _read(self, walker: actions.Walker) -> Screen:
        """A page may load another one by itself, as the stage does after *Redistribute*."""
        try:
            return Screen.of(walker.page)
        except Error as error:
            if "context was destroyed" not in error.message:
                raise
            walker.page.wait_for_load_state()
            return Screen.of(walker.page)

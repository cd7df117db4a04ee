"""What a walk can do. Half of the draws use the open page's control, if it has one, and the others REST.

Each action returns what it did, in words, or None if it makes no sense now.
"""

import re
from dataclasses import dataclass, field
from random import Random
from urllib.parse import urlsplit

from playwright.sync_api import Locator, Page, expect

from tests.browser.stage import start_transfer
from tests.browser.walk.bank import ACCOUNTS, BALANCE, Bank
from tests.browser.walk.screen import Past, Screen
from tests.process.served import until

CLUSTERS_MAX = 4
ANSWER_MS = 60_000
LINGER_MS = 12_000
"""Until a load that has ended has left the live figures."""


@dataclass
class Walker:
    bank: Bank
    page: Page
    rng: Random
    past: Past = field(default_factory=Past)
    known_plans: set[str] = field(default_factory=set)

    def open(self, path: str) -> None:
        self.page.goto(path)

    def go_live(self) -> None:
        self.page.evaluate("document.activeElement.blur()")
        self.page.keyboard.press("l")

    def wait_for_stage(self) -> None:
        """While the stage waits for what an action has caused, its sentence ends with an ellipsis."""
        sentence = self.page.locator("main:has(#stage .node) [data-caption]")
        expect(sentence.filter(has_text=re.compile("…$"))).to_have_count(0, timeout=ANSWER_MS)

    def at_stage(self) -> None:
        if urlsplit(self.page.url).path != "/":
            self.open("/")
        self.page.locator("#live[data-live-ready]").wait_for()
        if Screen.of(self.page).mode != "LIVE":
            self.go_live()

    def prefers(self, control: Locator) -> bool:
        return self.rng.random() < 0.5 and control.is_visible() and control.is_enabled()

    def click(self, control: Locator) -> str:
        with self.page.expect_response(lambda answer: answer.request.method == "POST", timeout=ANSWER_MS):
            control.click()
        self.page.wait_for_load_state()
        self.wait_for_stage()
        return "on the page"

    def button(self, name: str) -> Locator:
        return self.page.get_by_role("button", name=name, exact=True).first


def send(walker: Walker) -> str:
    bank, page = walker.bank, walker.page
    sender, receiver = walker.rng.sample(range(1, ACCOUNTS + 1), 2)
    amount = walker.rng.choice([1, 1, 1, 100 * BALANCE])
    walker.at_stage()
    with page.expect_response(lambda answer: answer.request.method == "POST", timeout=ANSWER_MS):
        start_transfer(page, str(sender), str(receiver), str(amount))
    walker.wait_for_stage()
    rows = bank.get("transactions/")["results"]
    rows = [row for row in rows if (row["sender"], row["receiver"]) == (sender, receiver)]
    outcome = rows[0]["outcome"] if rows else "refused"
    walker.past = walker.past._replace(outcome=outcome)
    return f"{sender} pays {amount} to {receiver}: {outcome}"


def _strike(walker: Walker, fault: str) -> str | None:
    """Mostly in one cluster, so that majorities get lost."""
    up = [node for node in walker.bank.nodes() if node["state"] == "up"]
    if not up:
        return None
    node = walker.rng.choices(up, [4 if each["cluster"] == 1 else 1 for each in up])[0]["id"]
    drawn = walker.page.locator(f"#stage .node[data-node='{node}']")
    if Screen.of(walker.page)[:2] == ("/", "LIVE") and walker.prefers(drawn):
        drawn.click()
        how = walker.click(walker.page.locator(f"#node-{node}").get_by_role("button", name=fault).first)
    else:
        how = walker.bank.post(f"nodes/{node}/{fault}/")
    return f"n{node}, {how}"


def kill(walker: Walker) -> str | None:
    return _strike(walker, "kill")


def starve(walker: Walker) -> str | None:
    """Kill the majority of a cluster, between two transfers."""
    cluster = walker.rng.choice(walker.bank.clusters())
    if not walker.bank.is_healthy():
        return None
    before = send(walker)
    victims = walker.rng.sample([node["id"] for node in cluster["nodes"]], 2)
    for node in victims:
        assert walker.bank.post(f"nodes/{node}/kill/") == "200"
    until(walker.bank.is_at_rest, "the bank is at rest")
    return f"{before}; kill {victims}; {send(walker)}"


def pause(walker: Walker) -> str | None:
    return _strike(walker, "pause")


def cut(walker: Walker) -> str | None:
    """Cut a leader off, from one follower or from both."""
    cluster = walker.rng.choice(walker.bank.clusters())
    leader = cluster["leader"]
    others = [node["id"] for node in cluster["nodes"] if node["id"] != leader and node["state"] == "up"]
    if not leader or not others:
        return None
    others = others[: walker.rng.choice([1, 2, 2])]
    for other in others:
        assert walker.bank.post("links/", {"from": leader, "to": other, "both": True, "cut": True}) == "200"
        walker.bank.cuts |= {(leader, other), (other, leader)}
    return f"n{leader} from {others}"


def heal(walker: Walker) -> str | None:
    if walker.bank.is_healthy():
        return None
    button = walker.button("Heal everything")
    how = walker.click(button) if walker.prefers(button) else walker.bank.post("faults/heal/")
    walker.bank.cuts.clear()
    return how


def redistribute(walker: Walker) -> str:
    button = walker.button("Redistribute")
    request = {"traffic": "auto", "background": True}
    return _moved(
        walker,
        walker.click(button) if walker.prefers(button) else walker.bank.post("redistributions/", request),
    )


def move(walker: Walker) -> str:
    first, to = walker.rng.randint(1, ACCOUNTS - 60), walker.rng.choice(walker.bank.clusters())["id"]
    last = first + walker.rng.choice([0, 9, 60])
    how = walker.bank.post("redistributions/move/", {"ranges": [[first, last]], "to": to})
    return _moved(walker, f"{first}-{last} to cluster {to}, {how}")


def add(walker: Walker) -> str | None:
    """A bank with a fault refuses, so that is seldom tried."""
    is_worth_trying = walker.bank.is_healthy() or walker.rng.random() < 0.2
    has_room = len(walker.bank.clusters()) < CLUSTERS_MAX
    return walker.bank.post("clusters/") if is_worth_trying and has_room else None


def drain(walker: Walker) -> str:
    cluster = walker.rng.choice(walker.bank.clusters())
    verb = "drain" if cluster["state"] == "active" else "rejoin"
    how = walker.bank.post(f"clusters/{cluster['id']}/{verb}/")
    return _moved(walker, f"{verb} cluster {cluster['id']}, {how}")


def undo(walker: Walker) -> str | None:
    done = [each["id"] for each in walker.bank.redistributions() if each["status"] == "done"]
    if not done:
        return None
    button = walker.button("Undo moves")
    how = (
        walker.click(button)
        if walker.prefers(button)
        else walker.bank.post(f"redistributions/{done[0]}/rollback/")
    )
    return _moved(walker, how)


def _moved(walker: Walker, words: str) -> str:
    newest = next(iter(walker.bank.redistributions()), None)
    if newest and newest["id"] not in walker.known_plans:
        walker.known_plans.add(newest["id"])
        walker.past = walker.past._replace(plans=walker.past.plans | {newest["id"]})
    return words


def reset(walker: Walker) -> str:
    status = walker.bank.post("reset/", {})
    if status == "200":
        walker.past = walker.past._replace(outcome="", plans=frozenset())
    return status


def reload(walker: Walker) -> str:
    walker.page.reload()
    return urlsplit(walker.page.url).path


def go_back(walker: Walker) -> str:
    walker.page.go_back()
    if not walker.page.url.startswith("http"):
        walker.page.go_forward()
    return f"to {urlsplit(walker.page.url).path}"


def linger(walker: Walker) -> str:
    walker.open("/shards/")
    walker.page.wait_for_timeout(LINGER_MS)
    return "at the map"


def stop(walker: Walker) -> str:
    walker.page.locator("#live[data-live-ready]").wait_for()
    walker.bank.stop()
    return "the bank"


def start(walker: Walker) -> str:
    walker.bank.start()
    return "the bank"


WEIGHTS = {
    send: 4, kill: 4, starve: 3, pause: 2, cut: 2, heal: 10, redistribute: 3, move: 2, add: 2, drain: 1,
    undo: 2, reset: 1, reload: 2, go_back: 2, linger: 2, stop: 1,
}  # fmt: skip
"""While the bank runs. Otherwise, one can only start it."""

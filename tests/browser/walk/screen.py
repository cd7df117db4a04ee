"""Reads what a page shows as the present, and compares it with the bank."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from playwright.sync_api import Page

from tests.browser.walk.bank import Bank

READ_JS = """() => {
  const all = (selector) => [...document.querySelectorAll(selector)].filter((each) => each.checkVisibility());
  const words = (selector) => all(selector).map((each) => each.textContent.trim().replace(/\\s+/g, " "));
  const labels = [...all(".ground"), ...all(".map-names [data-cluster]")];
  const share = all("[data-figure=share]")[0];
  const running = document.getAnimations().filter((each) => each.playState === "running");
  const faults = all("#faults").flatMap((each) => [...each.querySelectorAll("[data-faults] li")]);
  return [
    location.pathname,
    words("[data-live=mode]")[0] ?? "",
    words("[data-caption]")[0] ?? "",
    words("[data-checks-chip]")[0] ?? "",
    running.filter((each) => each.effect.target.closest("main svg")).length,
    Object.fromEntries(all("#stage .node[data-node]").map(({ dataset }) => [dataset.node, dataset.state])),
    all("#stage .node[data-lead]").map(({ dataset }) => dataset.node),
    faults.map((each) => each.textContent),
    Object.fromEntries(labels.map((each) => [
      each.dataset.id ?? each.dataset.cluster,
      [...each.querySelectorAll("text, span")].map((part) => part.textContent).join(" | "),
    ])),
    share ? `${share.querySelector("strong")?.textContent} | ${share.textContent}` : "",
    all("#outcome [data-result]")[0]?.dataset.result ?? "",
    words(".errors li, .toast-bad p, .toast-error p"),
  ];
}"""
NOISE_POINTS = 6
"""Two samples of the trial transfers differ by less, in percentage points."""


class Screen(NamedTuple):
    path: str
    mode: str
    caption: str
    checks: str
    animations: int
    nodes: dict[str, str]
    leaders: list[str]
    faults: list[str]
    labels: dict[str, str]
    """What stands beside the name of each cluster."""
    share: str
    outcome: str
    errors: list[str]

    @classmethod
    def of(cls, page: Page) -> Screen:
        return cls(*page.evaluate(READ_JS))


class Past(NamedTuple):
    """What the walk has seen, and REST no longer says."""

    outcome: str = ""
    """Of the last transfer from the form. A reset takes it back."""
    errors: frozenset[str] = frozenset()
    """Those that appeared while the bank had a fault."""
    plans: frozenset[str] = frozenset()
    """The redistributions since the last reset."""


def contradictions(screen: Screen, bank: Bank, past: Past) -> Iterator[str]:
    if not bank.is_running:
        yield from _signs_of_life(screen)
    elif screen.mode == "LIVE":
        clusters = bank.clusters()
        yield from _wrong_nodes(screen, clusters)
        yield from _wrong_faults(screen, clusters, bank.cuts)
        yield from _wrong_accounts(screen, clusters)
        yield from _wrong_share(screen, bank, past)
        yield from _wrong_answers(screen, bank, past)
    elif screen.mode not in ("REPLAY", "PAUSED", "PAST"):
        yield f"connection: the bank runs, but the page says {screen.mode!r}"


def _signs_of_life(screen: Screen) -> Iterator[str]:
    if screen.mode == "LIVE":
        yield "stopped: the page says LIVE"
    if screen.mode != "REPLAY" and screen.animations:
        yield f"stopped: {screen.animations} things move"
    if screen.mode != "REPLAY" and screen.checks == "spot checks hold":
        yield "stopped: spot checks hold"


def _state_of(node) -> str:
    return node["state"].replace("killed", "down")


def _wrong_nodes(screen: Screen, clusters) -> Iterator[str]:
    for cluster in clusters:
        shown = {node["id"]: screen.nodes.get(str(node["id"])) for node in cluster["nodes"]}
        if screen.path == "/" and str(cluster["id"]) not in screen.labels:
            yield f"nodes: cluster {cluster['id']} is missing"
        if not any(shown.values()):  # this page has no stage, or the cluster is folded
            continue
        for node in cluster["nodes"]:
            if _state_of({"state": shown[node["id"]] or "missing"}) != _state_of(node):
                yield f"nodes: n{node['id']} is {node['state']}, but is drawn as {shown[node['id']]}"
        leaders = [node for node in shown if str(node) in screen.leaders]
        if leaders != [cluster["leader"]] * bool(cluster["leader"]):
            yield f"leaders: {cluster['leader']} leads cluster {cluster['id']}, but {leaders} is drawn"


def _wrong_faults(screen: Screen, clusters, cuts) -> Iterator[str]:
    nodes = [node for cluster in clusters for node in cluster["nodes"]]
    true = {f"n{node['id']} {_state_of(node)}" for node in nodes if node["state"] != "up"}
    true |= {f"n{sender} → n{receiver} cut" for sender, receiver in cuts}
    shown = {fault.replace("killed", "down") for fault in screen.faults}
    if shown != true:
        yield f"faults: the header lacks {sorted(true - shown)}, and adds {sorted(shown - true)}"


def _accounts_in(label: str) -> int | None:
    label = label.replace(",", "")
    if found := re.search(r"accounts (\d+)[^\d ](\d+)", label):
        return int(found[2]) - int(found[1]) + 1
    if found := re.search(r"(\d+) accounts?\b", label) or re.search(r"\| (\d+)(?: \||$)", label):
        return int(found[1])
    return 0 if re.search("drained|no accounts", label) else None


def _wrong_accounts(screen: Screen, clusters) -> Iterator[str]:
    for cluster in clusters:
        label = screen.labels.get(str(cluster["id"]), "")
        if _accounts_in(label) not in (None, cluster["accounts"]):
            yield f"accounts: cluster {cluster['id']} has {cluster['accounts']}, but says {label!r}"


def _wrong_share(screen: Screen, bank: Bank, past: Past) -> Iterator[str]:
    """The figure must be REST's, and near what the last redistribution has measured, if that was a plan."""
    found = re.match(r"([\d.]+)\s% \|", screen.share)
    if not found or screen.path != "/shards/":
        return
    shown, headline = float(found[1]), bank.get("map/now/").get("headline", {})
    share = headline.get("expected_pct", headline.get("cross_shard_pct"))
    if headline.get("of") == "last_traffic" and abs(shown - share) > 0.5:
        yield f"share: REST has {headline}, but the map says {screen.share!r}"
    if headline.get("of") == "ambient" and not re.search("ambient|own", screen.share):
        yield f"share: nothing says that {screen.share!r} is the site's own traffic"
    last = next((each for each in bank.redistributions() if each["progress"]["moved"]), {})
    if last.get("id") in past.plans and last["purpose"] == "plan" and last["status"] == "done":
        measured = (last["observed"] or {}).get("cross_shard_pct", shown)
        if abs(shown - measured) > NOISE_POINTS:
            yield f"share: the last plan has left {measured} %, but the map says {screen.share!r}"


def _wrong_answers(screen: Screen, bank: Bank, past: Past) -> Iterator[str]:
    if screen.outcome not in ("", past.outcome):
        yield f"outcome: the last transfer is {past.outcome or 'gone'}, but the form says {screen.outcome}"
    if (stale := past.errors.intersection(screen.errors)) and bank.is_healthy():
        yield f"errors: the bank is well, but the page still says {sorted(stale)}"
    if plan := re.fullmatch(r"/redistributions/(\w+)/", screen.path):
        moved = [each["id"] for each in bank.redistributions() if each["progress"]["moved"]]
        if plan[1] in moved[1:]:
            yield f"plan: accounts have moved since, but its page is LIVE, and says {screen.caption!r}"

/** What the frame of a page says of the bank's health: the checks, the faults, and full disks. */

import { OUT_STATES } from "../base/declared.js";
import { attribute, find, icon, make, show, text } from "../base/dom.js";
import { morph } from "../base/morph.js";
import { activeFaults, hasMajority } from "../feed/select.js";
import { isDrained } from "./drained.js";

/** What each check means, by its name. */
const MEANINGS = {
  "Σ balances constant": "All balances, plus the money in transit between clusters, add up to the initial total.",
  "replicas agree": "Nodes that have applied the same slots have the same balances.",
  "2PC atomic": "A transfer between clusters changed both sides or neither.",
  "locks drained": "No account stays locked by a finished transfer.",
};

const REPLICAS_CHECK = "replicas agree";
const NO_MAJORITY = "Transfers on its accounts wait or are refused until a majority is back. Nothing that was decided is lost.";
const DRAINED_DOWN = "It is drained, so payments, reads and moves among the others go on. Audits and backups wait for it.";
const NO_CONNECTION = "The site does not answer, so nothing is checked, and this page may be out of date. It keeps trying.";
const ICONS = { holds: "check", unchecked: "unknown", stalled: "warn", broken: "failed" };
/** The length of the faults' texts that fits into the bar. */
const FAULT_LETTERS_MAX = 36;

/** This check gets a banner instead of a chip. Each line of its `detail` is one sentence. */
const DISKS_CHECK = "disks have room";

export function showFaults(view, isLive) {
  const faults = activeFaults(view);
  const list = find("[data-faults]");
  const line = faults.join(" · ");
  // They never take another line, which would move the picture. In a recording they also keep their place.
  show(find("#faults"), faults.length > 0 || !isLive);
  attribute(find("#faults"), "data-none", faults.length === 0 && "");
  attribute(find("#faults"), "data-many", line.length > FAULT_LETTERS_MAX && "");
  show(find("[data-fault-count]"), faults.length > 0);
  show(find("#faults form"), isLive);
  if (line === list.title) return;
  list.title = line;
  text(find("[data-fault-count]"), `${faults.length} fault${faults.length === 1 ? "" : "s"}`);
  for (const one of [list, find("#fault-list")]) morph(one, faults.map((fault) => make("li", {}, fault)));
}

/** Update the banner that lists full disks. */
export function showDisks(view) {
  const check = view.checks[DISKS_CHECK];
  const list = find("[data-disks]");
  // Keep the server-rendered banner until the first check.
  if (!check || list.dataset.shown === check.detail) return;
  list.dataset.shown = check.detail;
  show(find("#disks"), !check.ok);
  morph(list, check.detail.split("\n").map((line) => make("li", {}, line)));
}

/** One row for each invariant, and one more if a cluster has no majority. */
function checkRows(view, isIdle) {
  const inactive = Object.values(view.nodes).filter(({ up }) => OUT_STATES.has(up)).map(({ id }) => `n${id}`);
  const rows = Object.entries(view.checks).filter(([name]) => name !== DISKS_CHECK).map(([name, { ok, detail }]) => {
    const without = name === REPLICAS_CHECK && inactive.length ? `, without ${inactive.join(", ")}` : "";
    return { name, state: ok ? "holds" : "broken", label: ok ? name + without : `NOT ${name}`, meaning: MEANINGS[name], detail };
  });
  for (const [name, meaning] of Object.entries(MEANINGS)) {
    if (!(name in view.checks)) rows.push({ name, state: "unchecked", label: name, meaning, detail: "not checked yet" });
  }
  const down = Object.values(view.clusters).map(({ id }) => id).filter((id) => !hasMajority(view, id));
  const [idle, stalled] = [down.filter(isIdle), down.filter((id) => !isIdle(id))].map((ids) => ids.join(", "));
  if (idle) rows.unshift({ name: "drained", state: "stalled", label: `cluster ${idle} down, no account affected`, meaning: DRAINED_DOWN });
  if (stalled) rows.unshift({ name: "majority", state: "stalled", label: `no majority in cluster ${stalled}`, meaning: NO_MAJORITY });
  return rows;
}

/** The chip names the first check that does not hold, and opens the list of all. */
export function showChecks(store) {
  const rows = store.isConnected
    ? checkRows(store.view, (cluster) => isDrained(store, cluster))
    : [{ name: "connection", state: "stalled", label: "no connection", meaning: NO_CONNECTION }];
  const list = find("[data-checks]");
  const key = JSON.stringify(rows);
  if (list.dataset.shown === key) return;
  list.dataset.shown = key;
  morph(list, rows.map(({ name, state, label, meaning, detail }) =>
    make("li", { "data-check": name, "data-state": state }, make("strong", {}, icon(ICONS[state]), ` ${label}`),
      make("p", {}, meaning ?? ""), make("p", { class: "muted" }, detail ?? ""))));
  const { state, label } = rows.find((row) => row.state === "broken") ?? rows.find((row) => row.state === "stalled")
    ?? { state: "holds", label: "spot checks hold" };
  const chip = find("[data-checks-chip]");
  show(chip, rows.some((row) => row.state !== "unchecked"));
  chip.dataset.state = state;
  morph(chip, [icon(ICONS[state]), label]);
}

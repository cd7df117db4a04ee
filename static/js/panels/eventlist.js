/**
 * The event feed: one sentence (from narrate.js) for each notable trace event, newest first. An event's `k` is its
 * kind, `q` its sequence number, and `n` its node.
 */

import { FAULTS, RETURNS } from "../base/declared.js";
import { find, findAll, icon, make, show } from "../base/dom.js";
import { count, timeOfDay } from "../base/format.js";
import { afterPress } from "../base/press.js";
import { Paced } from "../base/paced.js";
import { sitePath } from "../base/site.js";
import { followWordOf } from "../stage/address.js";
import { markTerms } from "../shell/terms.js";
import { whyButton } from "../shell/why.js";
import { clusterOf } from "../feed/select.js";
import { isAmbient } from "../feed/fold/tx.js";

const ROWS_MAX = 60;
const TOGETHER_US = 2_000_000;
/** The minimum time between redraws. The longer one applies while events arrive too fast to read. */
const REDRAW_MS = 300;
const FLOOD_REDRAW_MS = 1_000;

const ICONS = {
  "paxos.ballot": "candidate", "paxos.leader": "leader", "node.down": "down", "node.pause": "paused",
  "tx.submit": "arrow", "tx.reply": "arrow", check: "warn", ctl: "keys",
  mark: "forward", gap: "warn", experiment: "play",
};

const iconOf = (event) => (event.k === "check" && event.ok ? "check" : ICONS[event.k])
  ?? { good: "check", bad: "failed" }[toneOf(event)] ?? "forward";

/** The colour class of an event: "good", "warn", "bad", or "" for a neutral one. */
export function toneOf(event) {
  if (event.k in FAULTS || ["link.cut", "gap"].includes(event.k)) return "bad";
  if (event.k === "check") return event.ok ? "good" : "bad";
  if (event.k === "paxos.ballot") return "warn";
  if (event.k === "tx.reply") return event.outcome === "committed" ? "good" : "warn";
  return RETURNS.has(event.k) || ["paxos.leader", "link.heal"].includes(event.k) ? "good" : "";
}

/**
 * The newest `limit` rows of the feed, newest first: system events and finished transactions. `filter` is "all",
 * "system" or "tx". Ambient transactions (the site's background traffic) appear only under "tx", so that they do not
 * drown out the rest.
 */
export function feedRows(view, filter, limit = ROWS_MAX) {
  const systemEvents = filter === "tx" ? [] : view.feed;
  const transactions = filter === "system" ? [] : view.tx.filter((tx) => tx.outcome && (filter === "tx" || !isAmbient(tx.id)));
  const rows = [...systemEvents, ...transactions.map((tx) => ({ ...tx, k: "tx.reply", tx: tx.id }))];
  // Nodes send their events in periodic batches, so events from different nodes can arrive out of order.
  rows.sort((a, b) => b.ts - a.ts || b.q - a.q);
  return rows.slice(0, limit);
}

/** Nodes that come up together, as at the bank's start, share the newest one's row. It lists them as `together`. */
export function withStartsJoined(rows) {
  const joined = [];
  for (const row of rows) {
    const last = joined.at(-1);
    if (row.k === "node.up" && last?.k === "node.up" && last.ts - row.ts < TOGETHER_US) {
      joined[joined.length - 1] = { ...last, together: [...new Set([...(last.together ?? [last.n]), row.n])].sort((a, b) => a - b) };
    } else joined.push(row);
  }
  return joined;
}

/** Id prefix of transactions whose every step is recorded: KEPT_PREFIX of consensus/protocol/types.py, in hex. */
const FULLY_TRACED_ID = /^6b656570[0-9a-f]*-\d+$/;

/** Whether a transaction has a details page. Recordings have no such pages, because they may be from another bank. */
export const hasPage = (txId) => FULLY_TRACED_ID.test(txId) && "live" in document.body.dataset;

/** The `data-why` value for an event's Why button (see why.js), or "" if the event has no such button. */
export function whyQuestionOf(event) {
  if (event.k === "tx.reply") return event.outcome === "committed" ? "" : `tx ${event.tx}`;
  if (event.k === "paxos.leader") return `node ${event.leader}`;
  return event.k in FAULTS || event.k === "paxos.ballot" ? `node ${event.n}` : "";
}

/** The button that plays an event's transaction, election or fault on the stage; none if it belongs to no such thing. */
export function playButton(event, view) {
  const word = followWordOf(event, view);
  return word ? [make("button", { class: "why-button", type: "button", "data-follow": word, title: "Play it on the stage" }, "Play")] : [];
}

/** The outcome of a transaction, which leads to its page if it has one. */
function outcomeOf({ tx, outcome }, sentence) {
  const look = { class: `tag ${{ committed: "tag-good", aborted: "tag-bad" }[outcome] ?? "tag-warn"}` };
  if (!hasPage(tx)) return make("span", look, outcome);
  return make("a", { ...look, href: sitePath(`transactions/${tx}/`), "aria-label": `Details of: ${sentence}` }, outcome);
}

/** The parts of a sentence. A transfer and its outcome are drawn as on its card, in the colours of its clusters. */
function partsOf(event, sentence, view) {
  const { from, to, amt, outcome, tx } = event;
  if (event.together?.length > 1) {
    const circle = (node) => make("span", { class: "feed-node", "data-hue": view.nodes[node]?.cluster ?? "" }, `n${node}`);
    return [...event.together.flatMap((node) => [circle(node), " "]), "are up"];
  }
  const start = `${amt} from ${from} to ${to} ${outcome}`;
  if (!sentence.startsWith(start)) return hasPage(tx) && outcome ? [sentence, " ", outcomeOf(event, sentence)] : [sentence];
  const rest = sentence.slice(start.length).replace(/^[:.]/, "").replace(/^ in slot \d+$/, event.cl ? `$& of cluster ${event.cl}` : "$&");
  const party = (account) => make("span", { "data-hue": clusterOf(view, account)?.id ?? "" }, String(account));
  const payment = make("span", { class: "feed-payment" }, party(from), ` pays ${count(amt)} to `, party(to));
  return [payment, " ", outcomeOf(event, sentence), " ", make("span", { class: "muted" }, rest)];
}

export class Feed {
  /** @param {(event: object) => string | null} narrate */
  constructor(narrate) {
    this.narrate = narrate;
    this.list = find("[data-feed-list]");
    this.filter = "all";
    this.rowByKey = new Map();
    this.view = null;
    this.redrawThrottle = new Paced((view) => afterPress(this.list, () => this.#draw(view)), REDRAW_MS);
    for (const button of findAll("[data-feed]")) {
      button.addEventListener("click", () => this.#setFilter(button));
    }
  }

  #setFilter(pressedButton) {
    this.filter = pressedButton.dataset.feed;
    for (const button of findAll("[data-feed]")) button.setAttribute("aria-pressed", String(button === pressedButton));
    if (this.view) this.update(this.view, true);
  }

  /** Redraw after the detail level has changed. */
  redrawText() {
    if (this.view) this.update(this.view, true);
  }

  update(view, force = false) {
    const isUnchanged = this.view && this.view.feed === view.feed && this.view.tx === view.tx;
    this.view = view;
    if (!isUnchanged || force) this.redrawThrottle.update(view, force);
  }

  #draw(view) {
    const events = withStartsJoined(feedRows(view, this.filter));
    show(find("[data-feed-empty]"), events.length === 0);
    const nextRowByKey = new Map();
    let newRowCount = 0;
    for (const event of events) {
      // A transaction's fields are filled in over several events. Its row is reused until its sentence changes.
      const sentence = event.together?.length > 1 ? `${event.together.map((node) => `n${node}`).join(", ")} are up` : this.narrate(event);
      if (sentence === null) continue;
      const key = `${event.tx ?? event.q}|${sentence}`;
      const existingRow = this.rowByKey.get(key);
      if (!existingRow) newRowCount += 1;
      nextRowByKey.set(key, existingRow ?? this.#makeRow(event, sentence, view));
    }
    this.redrawThrottle.everyMs = newRowCount > ROWS_MAX / 2 ? FLOOD_REDRAW_MS : REDRAW_MS;
    for (const [key, row] of this.rowByKey) if (!nextRowByKey.has(key)) row.remove();
    this.rowByKey = nextRowByKey;
    this.#orderRows([...nextRowByKey.values()]);
  }

  /** Put the rows in order, without touching those that are already in the right place. */
  #orderRows(rows) {
    rows.forEach((row, index) => {
      const rowInPlace = this.list.children[index];
      if (rowInPlace !== row) this.list.insertBefore(row, rowInPlace ?? null);
    });
  }

  #makeRow(event, sentence, view) {
    const time = make("time", { datetime: new Date(event.ts / 1000).toISOString() }, timeOfDay(event.ts));
    const description = make("span", {}, ...partsOf(event, sentence, view));
    if (isAmbient(event.tx)) description.append(" ", make("span", { class: "tag" }, "ambient"));
    markTerms(description, this.list);
    const question = whyQuestionOf(event);
    return make("li", { "data-tone": toneOf(event), "data-kind": event.k }, time, icon(iconOf(event)), description,
      make("span", { class: "nowrap" }, ...playButton(event, view), " ", ...(question ? [whyButton(question, `Why? ${sentence}`)] : [])));
  }
}

/** Lists the transactions of a recording, with filters, and shows the steps of the one that the URL selects. */

import { addressWith, queryParameter, writeToUrl } from "../address.js";
import { attribute, find, findAll, icon, make, show, text } from "../dom.js";
import { count, millis, moment } from "../format.js";
import { read } from "../rest.js";
import { inWords } from "../words.js";
import { Steps } from "./steps.js";

const PAGE_ROWS = 50;
const FILTERS = ["outcome", "account", "ambient"];
const TAGS = { committed: ["tag-good", "check"], aborted: ["tag-bad", "failed"], unknown: ["tag-warn", "warn"] };

/** The REST query for the URL's filters. */
export function queryOf({ outcome, account, ambient }, before = null) {
  const query = new URLSearchParams({ limit: PAGE_ROWS });
  if (outcome) query.set("outcome", outcome);
  if (account) query.set("account", account);
  if (ambient === "0") query.set("ambient", "false");
  if (before !== null) query.set("before", before);
  return query;
}

/** The heading above the steps of a transaction. */
export function titleOf({ id, from, to, amt, parties, outcome }) {
  const subject = from && parties <= 2 ? `${count(amt)} from account ${from} to ${to}` : `Transaction ${id}`;
  return `${subject}: ${outcome === "unknown" ? "its outcome was not recorded" : outcome}`;
}

export class RecordedList {
  /**
   * @param {object} shell the object that shell.js passes to a page's `start`
   * @param {string} base the recording's REST path, relative to /api/
   */
  constructor(shell, base) {
    this.shell = shell;
    this.base = base;
    this.panel = find("[data-steps]");
    this.steps = new Steps(this.panel, shell);
    this.form = find("[data-recorded-filter]");
    this.body = find("[data-recorded-rows]");
    this.moreButton = find("[data-recorded-more]");
    this.statusLine = find("[data-recorded-said]");
    this.nextCursor = null;
    this.requestNumber = 0;
    this.selectedTx = "";
    this.#listen();
  }

  /** Show the list and the transaction that the URL selects. */
  async open() {
    const { ambient } = this.form.elements;
    for (const name of ["outcome", "account"]) this.form.elements[name].value = queryParameter(name);
    if (ambient) ambient.checked = queryParameter("ambient") !== "0";
    await Promise.all([this.#reload(), this.choose(queryParameter("tx"))]);
    this.panel.dataset.recordedReady = "";
    // When the page loaded, the target of the URL fragment did not exist yet or was in another position.
    document.getElementById(location.hash.slice(1))?.scrollIntoView();
  }

  #listen() {
    const applyFilters = () => {
      const { outcome, account, ambient } = this.form.elements;
      if (!account.reportValidity()) return;
      writeToUrl({ outcome: outcome.value, account: account.value, ambient: ambient?.checked === false ? "0" : "" });
      this.#reload();
    };
    this.form.addEventListener("change", applyFilters);
    this.form.addEventListener("submit", (event) => {
      event.preventDefault();
      applyFilters();
    });
    this.moreButton.addEventListener("click", () => this.#loadOlder());
    this.body.addEventListener("click", (event) => {
      const link = event.target.closest("a");
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      if ("account" in link.dataset) {
        this.form.elements.account.value = link.dataset.account;
        applyFilters();
      } else if ("tx" in link.dataset) this.#chooseAndFocus(link.dataset.tx);
      else this.shell.moves.goto(Number(link.dataset.t), Number(link.dataset.q));
    });
    find("[data-steps-close]", this.panel).addEventListener("click", async () => {
      const row = find("[aria-current]", this.body);
      await this.choose("");
      (row ? find("a[data-tx]", row) : this.form.elements.outcome).focus();
    });
  }

  /** Show a transaction's steps and move the focus there. */
  async #chooseAndFocus(tx) {
    await this.choose(tx);
    find("[data-steps-title]", this.panel).focus({ preventScroll: true });
    this.panel.scrollIntoView({ block: "nearest" });
  }

  /** Show the steps of a transaction. An id of "" hides them. */
  async choose(tx) {
    this.selectedTx = tx;
    writeToUrl({ tx });
    this.#highlightSelected();
    this.steps.clear();
    show(this.panel, tx !== "");
    if (tx === "") return;
    text(find("[data-steps-title]", this.panel), "Its steps");
    this.steps.say("Reading its steps…");
    let transaction;
    try {
      transaction = await read(`${this.base}transactions/${encodeURIComponent(tx)}`);
    } catch (error) {
      if (this.selectedTx === tx) this.steps.say(`Its steps cannot be shown: ${error.message}`);
      return;
    }
    if (this.selectedTx !== tx) return;
    text(find("[data-steps-title]", this.panel), titleOf(transaction));
    this.steps.say("");
    this.steps.update(transaction.steps, transaction.clusters);
  }

  /** Reload the list with the URL's filters. */
  async #reload() {
    this.nextCursor = null;
    await this.#fetch((rows) => this.body.replaceChildren(...rows));
  }

  async #loadOlder() {
    await this.#fetch((rows) => this.body.append(...rows));
  }

  /** Fetch the next rows and pass them to `insertRows`, unless a newer request has started. */
  async #fetch(insertRows) {
    this.requestNumber += 1;
    const { requestNumber } = this;
    const filters = Object.fromEntries(FILTERS.map((name) => [name, queryParameter(name)]));
    let page;
    try {
      page = await read(`${this.base}transactions?${queryOf(filters, this.nextCursor)}`);
    } catch (error) {
      if (requestNumber === this.requestNumber) text(this.statusLine, `The transactions cannot be listed: ${error.message}`);
      return;
    }
    if (requestNumber !== this.requestNumber) return;
    insertRows(page.transactions.map((row) => this.#row(row)));
    this.nextCursor = page.next;
    show(this.moreButton.parentElement, page.next !== null);
    const { length } = this.body.children;
    show(find("[data-recorded-table]"), length > 0);
    text(this.statusLine, listSummary(length, page, FILTERS.some((name) => filters[name] !== "")));
    this.#highlightSelected();
  }

  #row(row) {
    const { src, start } = this.#origin();
    const timeLink = make("a", {
      href: addressWith({ t: row.ts, q: row.q }), "data-t": row.ts, "data-q": row.q, title: "Go to this moment",
    }, moment(row.ts, src, start));
    const [tagClass, iconName] = TAGS[row.outcome] ?? TAGS.unknown;
    const outcome = make("td", {}, make("span", { class: `tag ${tagClass}` }, icon(iconName), row.outcome));
    if (row.why) outcome.append(" ", make("span", { class: "muted small" }, inWords(row.why)));
    if (row.ambient) outcome.append(" ", make("span", { class: "tag" }, "ambient"));
    const parties = row.from && row.parties <= 2
      ? [accountFilter(row.from), accountFilter(row.to), count(row.amt)].map((value) => make("td", { class: "num" }, value))
      : [make("td", { class: "num", colspan: "3" }, row.parties ? `${row.parties} accounts` : "–")];
    const clusters = make("td", {}, ...row.clusters.flatMap((cluster) =>
      [make("span", { class: "tag cluster-tag", "data-hue": cluster }, String(cluster)), " "]));
    const steps = make("a", { href: addressWith({ tx: row.id }), "data-tx": row.id },
      "Steps", make("span", { class: "unseen" }, ` of ${row.id}`));
    return make("tr", { "data-row": row.id }, make("td", {}, timeLink), outcome, ...parties, clusters,
      make("td", { class: "num" }, row.ms === null ? "–" : `${millis(row.ms)} ms`), make("td", {}, steps));
  }

  #origin() {
    const { store } = this.shell;
    return { src: store.view.src, start: store.timeline?.start ?? 0 };
  }

  #highlightSelected() {
    for (const row of findAll("tr", this.body)) attribute(row, "aria-current", row.dataset.row === this.selectedTx ? "true" : null);
  }
}

/** A link to the account's transactions in this recording, not to its page: the recording may be from another bank. */
const accountFilter = (account) => make("a", {
  href: addressWith({ account }), "data-account": account, title: `Only transactions of account ${account}`,
}, String(account));

function listSummary(length, { next, left_out: leftOut }, filtered) {
  if (length === 0) {
    return filtered ? "No transaction of this recording matches the filter."
      : "This recording has no transactions. Transactions from forms and single API calls are always recorded. "
        + "Others are sampled, and only while a page is open.";
  }
  const olderNote = next !== null ? ", older ones below" : "";
  const omittedNote = leftOut > 0 ? `; ${count(leftOut)} older ones are not listed` : "";
  return `${count(length)} ${length === 1 ? "transaction" : "transactions"}, newest first${olderNote}${omittedNote}.`;
}

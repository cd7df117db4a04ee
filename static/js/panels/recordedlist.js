/**
 * Lists the transactions of a recording, and shows the steps of the one that the URL selects. The list can be filtered
 * by outcome and account, and can hide "ambient" transactions (the site's background traffic).
 */

import { addressWith, queryParameter, writeToUrl } from "../base/query.js";
import { attribute, find, findAll, icon, make, show, text } from "../base/dom.js";
import { count, millis, moment } from "../base/format.js";
import { read } from "../base/rest.js";
import { inWords } from "../base/words.js";
import { playButton } from "./eventlist.js";

const PAGE_ROWS = 50;
const FILTERS = ["outcome", "account", "ambient"];
const TAG_AND_ICON_BY_OUTCOME = { committed: ["tag-good", "check"], aborted: ["tag-bad", "failed"], unknown: ["tag-warn", "warn"] };

/** The REST query for the URL's filters. `before` is the cursor of the page to fetch. */
export function queryOf({ outcome, account, ambient }, before = null) {
  const query = new URLSearchParams({ limit: PAGE_ROWS });
  if (outcome) query.set("outcome", outcome);
  if (account) query.set("account", account);
  if (ambient === "0") query.set("ambient", "false");
  if (before !== null) query.set("before", before);
  return query;
}

/** The heading above the steps of a transaction. `parties` is its number of accounts. */
export function titleOf({ id, from, to, amt, parties, outcome }) {
  const subject = from && parties <= 2 ? `${count(amt)} from account ${from} to ${to}` : `Transaction ${id}`;
  return `${subject}: ${outcome === "unknown" ? "its outcome was not recorded" : outcome}`;
}

export class RecordedList {
  /**
   * @param {object} shell the object that main.js passes to a page's `start`
   * @param {string} restPath the recording's REST path, relative to /api/
   */
  constructor(shell, restPath) {
    this.shell = shell;
    this.restPath = restPath;
    this.stepsPanel = find("[data-steps]");
    /** Loaded when the first transaction is chosen. */
    this.steps = null;
    this.form = find("[data-recorded-filter]");
    this.tableBody = find("[data-recorded-rows]");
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
    this.stepsPanel.dataset.recordedReady = "";
    // The new content may have created or moved the target of the URL fragment.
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
    this.tableBody.addEventListener("click", (event) => {
      const link = event.target.closest("a");
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      if ("account" in link.dataset) {
        this.form.elements.account.value = link.dataset.account;
        applyFilters();
      } else if ("tx" in link.dataset) this.#chooseAndFocus(link.dataset.tx);
      else this.shell.moves.goto(Number(link.dataset.t), Number(link.dataset.q)); // seek to the time and event number
    });
    find("[data-steps-close]", this.stepsPanel).addEventListener("click", async () => {
      const row = find("[aria-current]", this.tableBody);
      await this.choose("");
      (row ? find("a[data-tx]", row) : this.form.elements.outcome).focus();
    });
  }

  /** Show a transaction's steps and move the focus there. */
  async #chooseAndFocus(tx) {
    await this.choose(tx);
    find("[data-steps-title]", this.stepsPanel).focus({ preventScroll: true });
    this.stepsPanel.scrollIntoView({ block: "nearest" });
  }

  /** Show the steps of a transaction. An id of "" hides them. */
  async choose(tx) {
    this.selectedTx = tx;
    writeToUrl({ tx });
    this.#highlightSelected();
    if (tx !== "" && !this.steps) {
      const { Steps } = await import("./steps.js");
      this.steps ??= new Steps(this.stepsPanel, this.shell);
      if (this.selectedTx !== tx) return;
    }
    this.steps?.clear();
    show(this.stepsPanel, tx !== "");
    if (tx === "") return;
    text(find("[data-steps-title]", this.stepsPanel), "Its steps");
    this.steps.showNote("Reading its steps…");
    let transaction;
    try {
      transaction = await read(`${this.restPath}transactions/${encodeURIComponent(tx)}`);
    } catch (error) {
      if (this.selectedTx === tx) this.steps.showNote(`Its steps cannot be shown: ${error.message}`);
      return;
    }
    if (this.selectedTx !== tx) return;
    text(find("[data-steps-title]", this.stepsPanel), titleOf(transaction));
    this.steps.showNote("");
    this.steps.update(transaction.steps, transaction.clusters);
  }

  /** Reload the list with the URL's filters. */
  async #reload() {
    this.nextCursor = null;
    await this.#fetchRows((rows) => this.tableBody.replaceChildren(...rows));
  }

  async #loadOlder() {
    await this.#fetchRows((rows) => this.tableBody.append(...rows));
  }

  /** Fetch the next rows and pass them to `insertRows`, unless a newer request has started. */
  async #fetchRows(insertRows) {
    this.requestNumber += 1;
    const { requestNumber } = this;
    const filters = Object.fromEntries(FILTERS.map((name) => [name, queryParameter(name)]));
    let page;
    try {
      page = await read(`${this.restPath}transactions?${queryOf(filters, this.nextCursor)}`);
    } catch (error) {
      if (requestNumber === this.requestNumber) text(this.statusLine, `The transactions cannot be listed: ${error.message}`);
      return;
    }
    if (requestNumber !== this.requestNumber) return;
    insertRows(page.transactions.map((row) => this.#makeRow(row)));
    this.nextCursor = page.next;
    show(this.moreButton.parentElement, page.next !== null);
    const rowCount = this.tableBody.children.length;
    show(find("[data-recorded-table]"), rowCount > 0);
    text(this.statusLine, listSummary(rowCount, page, FILTERS.some((name) => filters[name] !== "")));
    this.#highlightSelected();
  }

  #makeRow(row) {
    const { view, timeline } = this.shell.store;
    const timeLink = make("a", {
      href: addressWith({ t: row.ts, q: row.q }), "data-t": row.ts, "data-q": row.q, title: "Go to this moment",
    }, moment(row.ts, view.src, timeline?.start ?? 0));
    const [tagClass, iconName] = TAG_AND_ICON_BY_OUTCOME[row.outcome] ?? TAG_AND_ICON_BY_OUTCOME.unknown;
    const outcomeCell = make("td", {}, make("span", { class: `tag ${tagClass}` }, icon(iconName), row.outcome));
    if (row.why) outcomeCell.append(" ", make("span", { class: "muted small" }, inWords(row.why)));
    if (row.ambient) outcomeCell.append(" ", make("span", { class: "tag" }, "ambient"));
    const partyCells = row.from && row.parties <= 2
      ? [accountFilterLink(row.from), accountFilterLink(row.to), count(row.amt)].map((value) => make("td", { class: "num" }, value))
      : [make("td", { class: "num", colspan: "3" }, row.bulk ? `${count(row.bulk)} transfers` : row.parties ? `${row.parties} accounts` : "–")];
    const clustersCell = make("td", {}, ...row.clusters.flatMap((cluster) =>
      [make("span", { class: "tag cluster-tag", "data-hue": cluster }, String(cluster)), " "]));
    const stepsLink = make("a", { href: addressWith({ tx: row.id }), "data-tx": row.id },
      "Steps", make("span", { class: "unseen" }, ` of ${row.id}`));
    return make("tr", { "data-row": row.id }, make("td", {}, timeLink), outcomeCell, ...partyCells, clustersCell,
      make("td", { class: "num" }, row.ms === null ? "–" : `${millis(row.ms)} ms`), make("td", { class: "nowrap" }, stepsLink, " ", ...playButton({ tx: row.id, ts: row.ts, n: view.clusters[row.clusters[0]]?.nodes[0] }, view)));
  }

  #highlightSelected() {
    for (const row of findAll("tr", this.tableBody)) attribute(row, "aria-current", row.dataset.row === this.selectedTx ? "true" : null);
  }
}

/** A link that filters the list by account. The account's page would be wrong for a recording of another bank. */
const accountFilterLink = (account) => make("a", {
  href: addressWith({ account }), "data-account": account, title: `Only transactions of account ${account}`,
}, String(account));

function listSummary(rowCount, { next, left_out: leftOut }, isFiltered) {
  if (rowCount === 0) {
    return isFiltered ? "No transaction of this recording matches the filter."
      : "This recording has no transactions. Transactions from forms and single API calls are always recorded. "
        + "Others are sampled, and only while a page is open.";
  }
  const olderNote = next !== null ? ", older ones below" : "";
  const omittedNote = leftOut > 0 ? `; ${count(leftOut)} older ones are not listed` : "";
  return `${count(rowCount)} ${rowCount === 1 ? "transaction" : "transactions"}, newest first${olderNote}${omittedNote}.`;
}

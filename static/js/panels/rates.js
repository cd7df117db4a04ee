/** The table of messages per second on each link. It is updated only while it is expanded. */

import { find, make } from "../base/dom.js";
import { rate } from "../base/format.js";
import { linkRates } from "../feed/select.js";

const UPDATE_MS = 1_000;

/** @returns {(view: object) => void} */
export function startRates() {
  const tableBody = find("[data-rates]");
  const details = tableBody.closest("details");
  let updatedAt = -UPDATE_MS;
  return (view) => {
    const now = performance.now();
    if (!details.open || now - updatedAt < UPDATE_MS) return;
    updatedAt = now;
    const rows = Object.entries(linkRates(view));
    if (rows.length === 0) return;
    rows.sort(([a], [b]) => a.localeCompare(b, "en", { numeric: true }));
    tableBody.replaceChildren(...rows.map(([key, rates]) => {
      const [from, to] = key.split(">");
      const cells = [rates.accept + rates.accepted, rates.repair, rates.twopc, rates.election, rates.heartbeat];
      return make("tr", {}, make("td", {}, `n${from} → n${to}`),
        ...cells.map((value) => make("td", { class: "num" }, rate(value))));
    }));
  };
}

/** The preview under the transfer form: which clusters the transfer involves, and whether it needs two-phase commit. */

import { find, text } from "../base/dom.js";
import { activeFaults, clusterOf, leaderOf } from "../feed/select.js";

/** @returns {(view: object) => void} call this whenever the displayed state changes */
export function startTransfer() {
  let view = null;
  let hasFaults = false;
  const update = () => {
    const form = find("[data-transfer]");
    if (!form || !view) return;
    const fieldNumber = (name) => Number(form.elements[name].value || NaN);
    text(find("[data-preview]"), preview(view, fieldNumber("sender"), fieldNumber("receiver")));
  };
  document.addEventListener("input", (event) => {
    if (event.target.closest("[data-transfer]")) update();
  });
  document.addEventListener("htmx:afterSwap", update);
  return (nextView) => {
    view = nextView;
    const hadFaults = hasFaults;
    hasFaults = activeFaults(view).length > 0;
    // If a transfer was refused because a node was unavailable, it can be retried now.
    if (hadFaults && !hasFaults) text(find("[data-refused]"), "The faults are healed: send it again.");
    update();
  };
}

/** The sentence under the form. `sender` and `receiver` are account numbers, or NaN for an empty field. */
export function preview(view, sender, receiver) {
  const lastAccount = Math.max(0, ...Object.values(view.clusters).map((cluster) => cluster.last));
  if (!Number.isFinite(sender) && !Number.isFinite(receiver)) return `Any two of the accounts 1–${lastAccount}.`;
  for (const account of [sender, receiver]) {
    const exists = Number.isInteger(account) && clusterOf(view, account);
    if (Number.isFinite(account) && !exists) {
      return `There is no account ${account}; accounts are 1–${lastAccount}.`;
    }
  }
  if (sender === receiver) return "Sender and receiver are the same account.";
  const from = clusterOf(view, sender);
  const to = clusterOf(view, receiver);
  if (!from || !to) {
    const knownCluster = from ?? to;
    return `Account ${from ? sender : receiver} is in cluster ${knownCluster.id}.`;
  }
  if (from === to) return `Both in cluster ${from.id}: ${describeLocalDecision(view, from)}`;
  return `Clusters ${from.id} and ${to.id} must both agree: ${leaderLabel(view, from)} coordinates, ${leaderLabel(view, to)} takes part (two-phase commit).`;
}

function leaderLabel(view, cluster) {
  const leader = leaderOf(view, cluster.id);
  return leader ? `n${leader}` : `cluster ${cluster.id} (no leader now)`;
}

function describeLocalDecision(view, cluster) {
  const leader = leaderOf(view, cluster.id);
  return leader ? `it decides alone, led by n${leader}.` : "it has no leader now; the transfer waits for one.";
}

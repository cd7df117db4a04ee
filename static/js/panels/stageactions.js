/** What a visitor does to the live bank from the stage. The stage then follows what comes of it. */

import { ACTIONS, FAULTS, RETURNS } from "../base/declared.js";
import { find, text } from "../base/dom.js";
import { holdingsOf, isRestarting, leaderOf, reachesMajority } from "../feed/select.js";
import { closeDrawer } from "../shell/drawer.js";
import { toast } from "../shell/toasts.js";
import { startTransferForm } from "./transferform.js";

/** @param {import("./bankstage.js").BankStage} stage */
export function startStageActions({ store, actions, moves }, stage) {
  const killButton = find("[data-do=kill]");
  // A site cannot kill nodes that it has not started, but it can make them fail.
  const fault = killButton.dataset.fault === "fail"
    ? { act: "fail", words: "Fail", undo: "recover", undoWords: "Recover", isOut: ({ up }) => up === "failed" }
    : { act: "kill", words: "Kill", undo: "restart", undoWords: "Restart", isOut: ({ up }) => up === "down" };
  /** The node that the button acts on. It restarts a dead node first, so that it never takes a cluster's majority. */
  const target = () => {
    const { nodes, clusters } = store.head;
    const isOut = (node) => fault.isOut(node) && !isRestarting(store.head, node);
    const cluster = stage.stage.picture.opened ?? Object.values(nodes).find(isOut)?.cluster ?? firstWithAccounts(store.head);
    const dead = clusters[cluster]?.nodes.find((id) => isOut(nodes[id]));
    return dead ? { node: dead, act: fault.undo } : { node: leaderOf(store.head, cluster), act: fault.act };
  };
  let shown = null;
  const showTarget = () => {
    shown = target();
    text(killButton, shown.act === fault.act ? `${fault.words} the leader` : `${fault.undoWords} n${shown.node}`);
    killButton.ariaDisabled = shown.node ? null : "true";
  };
  store.subscribe(showTarget);
  stage.root.addEventListener("opened", showTarget);
  actions.kill = () => {
    const form = find(`#node-${shown?.node} [data-act=${shown?.act}]`);
    if (form) form.requestSubmit();
    else toast("The cluster has no leader at the moment.", "warn");
  };

  startTransferForm(store);

  let awaited = null;
  document.addEventListener("htmx:before:request", ({ detail }) => {
    const form = detail.ctx.sourceElement;
    const expected = store.head.run && expectationOf(form, store.head);
    if (!expected) return;
    closeDrawer();
    moves.resume();
    stage.expect(...expected);
    awaited = { form, pending: stage.pending };
  });
  // A request that is refused, repeated or never sent has no events to wait for.
  const giveUp = (form) => form === awaited?.form && stage.pending === awaited.pending && stage.close();
  document.addEventListener("htmx:after:request", ({ detail: { ctx } }) => {
    if (ctx.response.status >= 400 || /toast-error|data-repeated/.test(ctx.text)) giveUp(ctx.sourceElement);
  });
  document.addEventListener("htmx:error", ({ target: form }) => giveUp(form));
}

/** Counting the accounts goes through all that have moved, so it is done once for each state of the owners. */
const firstByOwners = new WeakMap();

function firstWithAccounts(head) {
  const first = firstByOwners.get(head.owners) ?? Object.values(head.clusters).find((each) => holdingsOf(head, each)?.owned !== 0)?.id;
  firstByOwners.set(head.owners, first);
  return first;
}

/** Whether the link form is about to cut the last link that a leader needs for its majority. */
function cutsOffLeader({ elements: { source, target, cut } }, head) {
  const [a, b] = [Number(source.value), Number(target.value)];
  const after = { ...head, cuts: { ...head.cuts, [`${a}>${b}`]: { a, b, loss: 1 } } };
  const leader = head.nodes[leaderOf(head, head.nodes[a].cluster)];
  return !cut.disabled && Boolean(leader) && !reachesMajority(after, leader);
}

/** The sentence to show meanwhile, and the test for the first event that a form causes; null if there is none. */
function expectationOf(form, head) {
  const { nodes, cuts } = head;
  if (form.matches("[data-transfer]")) {
    const [from, to] = ["sender", "receiver"].map((name) => Number(form.elements[name].value));
    return ["Sending your transfer…", (event) => event.k === "tx.submit" && event.keep && event.from === from && event.to === to];
  }
  if (form.matches("[data-act]")) {
    const node = Number(form.closest("[data-drawer]").dataset.drawer);
    return [`${ACTIONS[form.dataset.act].doing} n${node}…`, ({ k, n }) => n === node && (k in FAULTS || RETURNS.has(k))];
  }
  if (form.matches("[data-link-form]")) return cutsOffLeader(form, head) ? ["Cutting off the leader…", ({ k }) => k === "link.cut"] : null;
  if (!form.closest("#faults")) return null;
  if (Object.values(nodes).some(({ up }) => up !== "up")) return ["Healing…", ({ k }) => RETURNS.has(k)];
  const isInside = ({ a, b }) => nodes[a].cluster === nodes[b].cluster;
  return Object.values(cuts).some(isInside) ? ["Healing…", (event) => event.k === "link.heal" && isInside(event)] : null;
}

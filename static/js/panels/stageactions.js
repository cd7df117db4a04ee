/** What a visitor does to the live bank from the stage. The stage then follows what comes of it. */

import { ACTIONS, FAULTS, RETURNS } from "../base/declared.js";
import { find, text } from "../base/dom.js";
import { closeDrawer } from "../shell/drawer.js";
import { toast } from "../shell/toasts.js";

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
    const ids = Object.values(clusters).map(({ id }) => id);
    const cluster = stage.stage.picture.opened ?? Object.values(nodes).find(fault.isOut)?.cluster ?? ids[0];
    const dead = clusters[cluster]?.nodes.find((id) => fault.isOut(nodes[id]));
    return dead ? { node: dead, act: fault.undo } : { node: clusters[cluster]?.leader, act: fault.act };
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

  let awaited = null;
  document.addEventListener("htmx:beforeRequest", ({ target: form }) => {
    const expected = store.head.run && expectationOf(form, store.head);
    if (!expected) return;
    closeDrawer();
    moves.resume();
    stage.expect(...expected);
    awaited = { form, pending: stage.pending };
  });
  // A request that is refused has no events to wait for.
  document.addEventListener("htmx:beforeOnLoad", ({ target: form, detail: { xhr } }) => {
    const isRefused = xhr.status >= 400 || xhr.responseText.includes("toast-error");
    if (isRefused && form === awaited?.form && stage.pending === awaited.pending) stage.close();
  });
}

/** The sentence to show meanwhile, and the test for the first event that a form causes; null if there is none. */
function expectationOf(form, { nodes, cuts }) {
  if (form.matches("[data-transfer]")) {
    const [from, to] = ["sender", "receiver"].map((name) => Number(form.elements[name].value));
    return ["Sending your transfer…", (event) => event.k === "tx.submit" && event.keep && event.from === from && event.to === to];
  }
  if (form.matches("[data-act]")) {
    const node = Number(form.closest("[data-drawer]").dataset.drawer);
    return [`${ACTIONS[form.dataset.act].doing} n${node}…`, ({ k, n }) => n === node && (k in FAULTS || RETURNS.has(k))];
  }
  if (!form.closest("#faults")) return null;
  if (Object.values(nodes).some(({ up }) => up !== "up")) return ["Healing…", ({ k }) => RETURNS.has(k)];
  const isInside = ({ a, b }) => nodes[a].cluster === nodes[b].cluster;
  return Object.values(cuts).some(isInside) ? ["Healing…", (event) => event.k === "link.heal" && isInside(event)] : null;
}

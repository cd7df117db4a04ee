/**
 * An error is true of the moment in which it arose. It stays until the visitor does something else, or until the bank
 * recovers from a trouble that may have caused it. The document then gets the event "recovered".
 */

import { MAY_BE_DONE, isProxysSignIn } from "../base/rest.js";
import { activeFaults, leaderOf } from "../feed/select.js";
import { isErrorStatus, isFromUser, isUnanswered } from "./pending.js";
import { dropErrors, toast } from "./toasts.js";

const adviceAfter = ({ detail }) => (detail.ctx.request.method === "GET" ? "Try again." : MAY_BE_DONE);

/** The site's own errors are problem documents; those of a proxy are not. */
function causeIn({ status, headers }, body) {
  const isProblem = headers.get("content-type")?.startsWith("application/problem+json");
  const { title, detail } = isProblem ? JSON.parse(body) : {};
  if (!detail) return `The site answered ${status}.`;
  return detail.endsWith(".") ? detail : `${title}: ${detail}.`;
}

/** Report the requests of htmx that fail, and drop errors at the visitor's next action. */
export function startErrors() {
  const onAction = ({ target }) => {
    if (target.closest("button, [data-pick]") && !target.closest("[data-toast]")) dropErrors();
  };
  document.addEventListener("click", onAction, { capture: true });
  document.addEventListener("input", ({ target }) => target.form && dropErrors(), { capture: true });
  /** The error of an update in the background, and the element that it was for. It goes when that is updated. */
  let failedUpdate = {};
  const report = (event, cause, effect) => {
    if (isFromUser(event)) toast(`${cause} ${effect}`, "bad");
    else if (!failedUpdate.remark?.isConnected) {
      const remark = toast(`${cause} This page may be out of date. Reload it if this message stays.`, "bad");
      failedUpdate = { remark, source: event.detail.ctx.sourceElement };
    }
  };
  document.addEventListener("htmx:after:request", (event) => {
    const { response, text, hx, sourceElement } = event.detail.ctx;
    const effect = response.status < 500 ? "Nothing was changed by this click." : adviceAfter(event);
    if (isProxysSignIn(response.raw)) {
      // A live page has a notice for it.
      if (isFromUser(event) || !document.body.dataset.live)
        toast("You are signed out. Reload the page to sign in.", "bad");
    } else if (isErrorStatus(response.status)) {
      if (!hx.redirect) report(event, causeIn(response, text), effect);
    } else if (sourceElement === failedUpdate.source) failedUpdate.remark.remove();
  });
  document.addEventListener("htmx:error", (event) => {
    if (isUnanswered(event)) report(event, "The site cannot be reached.", adviceAfter(event));
  });
}

/** A name for everything that may make a request fail now. */
function troublesOf({ head, isConnected }) {
  const clusters = Object.values(head.clusters).map(({ id }) => id);
  return [
    !isConnected && "connection",
    activeFaults(head).length > 0 && "faults",
    ...clusters.map((id) => !leaderOf(head, id) && `leader ${id}`),
    ...Object.entries(head.checks).map(([name, { ok }]) => !ok && name),
    ...(head.experiments ?? []).map(({ path }) => `experiment ${path}`),
  ].filter(Boolean);
}

export function watchRecovery(store) {
  let before = [];
  store.subscribe(() => {
    const now = troublesOf(store);
    if (before.some((trouble) => !now.includes(trouble))) {
      dropErrors();
      document.dispatchEvent(new Event("recovered"));
    }
    before = now;
  });
}

/**
 * Keeps the transfer form and the outcome beside it true. A transfer without a final answer stays in the tab's storage,
 * so that after a reload the form still has its key, under which Send cannot pay it twice.
 */

import { find, findAll } from "../base/dom.js";
import { sitePath } from "../base/site.js";
import { withStorage } from "../base/storage.js";
import { dropErrors } from "../shell/toasts.js";

/** Banks under different prefixes of one host share the storage. */
const STORED = `open-transfer ${sitePath()}`;
const FIELDS = ["sender", "receiver", "amount", "key"];

const form = () => find("#transfer-form");
const query = () => new URLSearchParams(FIELDS.map((name) => [name, form().elements[name].value]));
const forget = () => withStorage("sessionStorage", (storage) => storage.removeItem(STORED));
const dropOutcome = () => find("#outcome").replaceChildren();
const dropRefusal = () => find("#transfer [data-refused]")?.remove();

/** The line asks the site for the outcome until it has one. That pays nothing. */
function showUnanswered(sent) {
  const line = find("#unanswered").content.firstElementChild.cloneNode(true);
  line.setAttribute("hx-get", `${form().action}?part=outcome&${sent}`);
  find("#outcome").replaceChildren(line);
  globalThis.htmx.process(line);
}

function restore() {
  const sent = withStorage("sessionStorage", (storage) => storage.getItem(STORED));
  if (!sent) return;
  const isFilledByLink = new URLSearchParams(location.search).has("sender");
  const isFilled = isFilledByLink || [...form().elements].some(({ editedAt }) => editedAt);
  for (const [name, value] of new URLSearchParams(sent)) {
    if (name === "key" || !isFilled) form().elements[name].value = value;
  }
  showUnanswered(sent);
}

export function startTransferForm(store) {
  restore();
  let sent = "";
  const on = (type, listener) =>
    document.addEventListener(type, (event) => event.target === form() && listener(event.detail));
  on("htmx:before:request", () => {
    sent = query();
    withStorage("sessionStorage", (storage) => storage.setItem(STORED, sent));
    dropOutcome();
    dropRefusal();
    for (const remark of findAll(".toast-warning[data-toast=lasting]")) remark.remove();
  });
  on("htmx:error", () => showUnanswered(sent));
  on("htmx:response:error", ({ ctx }) => ctx.response.status >= 500 && showUnanswered(sent));
  find("#transfer").addEventListener("refreshed", () => form().matches("[data-open]") || forget());
  find("#outcome").addEventListener("refreshed", () => {
    if (!find("#outcome [data-result]:not([hx-get])")) return;
    forget();
    dropErrors(); // such as that of the request whose answer was lost
  });
  document.addEventListener("recovered", dropRefusal);

  // A reset undoes the last transfer.
  let incarnation = 0;
  store.subscribe(() => {
    if (incarnation > 0 && store.head.inc > incarnation) dropOutcome();
    incarnation = store.head.inc || incarnation;
  });
}

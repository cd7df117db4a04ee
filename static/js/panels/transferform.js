/**
 * Keeps the transfer form and the outcome beside it true. The tab stores the form as one state for each user, and
 * gives it back whole: after a sign-in has interrupted the user, and after any reload while a transfer has no final
 * answer. The form then still has its key, under which Send cannot pay that transfer twice.
 */

import { find, findAll } from "../base/dom.js";
import { sitePath } from "../base/site.js";
import { withStorage } from "../base/storage.js";
import { wasInterrupted } from "../shell/drafts.js";
import { dropErrors, toast } from "../shell/toasts.js";

const ENTRIES = ["sender", "receiver", "amount"];
const RESTORED = "Your transfer has been restored. It was not sent.";
const NOT_LET_IN = new Set([401, 403]);

const form = () => find("#transfer-form");
const field = (name) => form().elements[name];
const queryOf = (names, valueOf) =>
  String(new URLSearchParams(names.filter(valueOf).map((name) => [name, valueOf(name)])));
const present = () => queryOf([...ENTRIES, "key"], (name) => field(name).value);
const linked = () => queryOf(ENTRIES, (name) => new URLSearchParams(location.search).get(name));
/** Keys belong to a user, and banks under different prefixes of one host share the storage. */
const storageName = () => `transfer ${sitePath()} ${field("owner").value}`;
const dropOutcome = () => find("#outcome").replaceChildren();
const dropRefusal = () => find("#transfer [data-refused]")?.remove();

/**
 * `fields` are the form's entries and its key, as a query. `open` is the same of the transfer that has no final answer,
 * or "". `link` has the entries that the page's address suggested. `isUnsent` says that the entries still wait for Send.
 */
let state = { fields: "", open: "", link: "", isUnsent: false };

function update(changes) {
  state = { ...state, ...changes, fields: present() };
  withStorage("sessionStorage", (storage) => storage.setItem(storageName(), JSON.stringify(state)));
}

/** The line asks the site for the outcome until it has one. That pays nothing. */
function showUnanswered() {
  const line = find("#unanswered").content.firstElementChild.cloneNode(true);
  line.setAttribute("hx-get", `${form().action}?part=outcome&${state.open}`);
  find("#outcome").replaceChildren(line);
  globalThis.htmx.process(line);
}

/** Entries that the visitor has typed meanwhile, or that another link has brought, stay and get only the key. */
function restore(stored) {
  const hasOtherEntries = state.isUnsent || (state.link && state.link !== stored.link);
  const values = new URLSearchParams(stored.fields);
  for (const name of hasOtherEntries ? ["key"] : [...ENTRIES, "key"]) field(name).value = values.get(name) ?? "";
  update(hasOtherEntries ? { open: stored.open } : stored);
  if (state.open) showUnanswered();
  if (wasInterrupted() && state.isUnsent && state.fields === stored.fields && state.fields !== state.open)
    toast(RESTORED);
}

export function startTransferForm(store) {
  const stored = JSON.parse(withStorage("sessionStorage", (storage) => storage.getItem(storageName())) ?? "null");
  update({ link: linked(), isUnsent: ENTRIES.some((name) => field(name).editedAt) });
  if (stored && (stored.open || wasInterrupted())) restore(stored);
  let earlierOpen = "";
  const on = (type, listener) =>
    addEventListener(type, ({ target, detail }) => form().contains(target) && listener(detail), { capture: true });
  on("input", () => update({ isUnsent: true }));
  on("submit", () => update({ isUnsent: true }));
  on("htmx:before:request", () => {
    earlierOpen = state.open;
    update({ open: present(), isUnsent: false });
    dropOutcome();
    dropRefusal();
    for (const remark of findAll(".toast-warning[data-toast=lasting]")) remark.remove();
  });
  on(
    "htmx:before:response",
    ({ ctx }) => NOT_LET_IN.has(ctx.response.status) && update({ open: earlierOpen, isUnsent: true }),
  );
  on("htmx:error", showUnanswered);
  on("htmx:response:error", ({ ctx }) => ctx.response.status >= 500 && showUnanswered());
  find("#transfer").addEventListener("refreshed", () => {
    if (form().matches("[data-open]")) return update();
    // An answer that leaves the key, such as one about a mistake, has not ended an earlier transfer.
    const hasNewKey = field("key").value !== new URLSearchParams(earlierOpen).get("key");
    return update({ open: hasNewKey ? "" : earlierOpen });
  });
  find("#outcome").addEventListener("refreshed", () => {
    if (!find("#outcome [data-result]:not([hx-get])")) return;
    update({ open: "" });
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

/** Reads and writes the page's address without adding history entries. */

import { sitePath } from "./site.js";

/**
 * Safari refuses more than 100 changes of the address in ten seconds, and other browsers more than 200. After `BURST`
 * changes in that time, each further one waits for `DELAY_MS`, and only the newest is made.
 */
const WINDOW_MS = 10_000;
const BURST = 50;
const DELAY_MS = 250;

let recent = 0;
/** The change that waits, `{from, to}`. A navigation in the meantime cancels it. */
let waiting = null;

/** The page's address, including a change that still waits. */
export const currentAddress = () => new URL(waiting?.from === location.href ? waiting.to : location.href);

function write() {
  const { href } = currentAddress();
  waiting = null;
  if (href === location.href) return;
  history.replaceState(history.state, "", href);
  recent += 1;
  setTimeout(() => (recent -= 1), WINDOW_MS);
}

/** @param {URL | string} address may be relative */
export function replaceAddress(address) {
  const isScheduled = waiting;
  waiting = { from: location.href, to: new URL(address, currentAddress()) };
  if (isScheduled) return;
  if (recent < BURST) write();
  else setTimeout(write, DELAY_MS);
}

/** The value of a query parameter; "" when there is none. */
export const queryParameter = (name) => currentAddress().searchParams.get(name) ?? "";

/** A copy of the page's URL with the query parameters in `values` set. A value of "" removes the parameter. */
export function addressWith(values) {
  const address = currentAddress();
  for (const [name, value] of Object.entries(values)) {
    if (value === "") address.searchParams.delete(name);
    else address.searchParams.set(name, value);
  }
  return address;
}

/** Write parameters into the URL, so that a reload restores them. A value of "" removes the parameter. */
export const writeToUrl = (values) => replaceAddress(addressWith(values));

/** The address at which the stage plays a subject (panels/bankstage.js) of the bank or recording that this page shows. */
export function stageAddress(subject, ts) {
  const recording = queryParameter("recording");
  return sitePath(`?${new URLSearchParams({ ...(recording && { recording, t: ts }), follow: `${subject}@${ts}` })}`);
}

/** Reads and polls the site's REST API, authenticated by the page's session cookie. */

import { jsonOf } from "./json.js";
import { sitePath } from "./site.js";

export const MAY_BE_DONE = "It may have been done all the same; press again to find out.";
const TRY_AGAIN = "; try again, or reload the page";
export const SIGNED_OUT = "you are signed out; reload the page to sign in";

/** With the site's message, if the answer has one. */
export async function errorOf(response) {
  const { detail } = await jsonOf(response).catch(() => ({}));
  const advice = response.status >= 500 ? TRY_AGAIN : "";
  return Object.assign(new Error(detail || `the site answered ${response.status}${advice}`), { status: response.status });
}

/** Whether the request that threw `error` may succeed if it is repeated. */
export const isPassing = (error) => error.cause instanceof TypeError || error.status >= 500;

/**
 * Whether a proxy has answered in the site's place, with its own sign-in page or refusal. The document then gets the
 * event "signed-out".
 */
export function isProxysSignIn({ ok, status, headers }) {
  const isForeignPage = headers.get("content-type")?.includes("html") && !headers.has("Bank-Site");
  if (!isForeignPage || !(ok || status === 401 || status === 403)) return false;
  document.dispatchEvent(new Event("signed-out"));
  return true;
}

/**
 * `fetch` for the site's routes. Without an answer or without a session, it throws an error that says so.
 * A POST that only asks, such as for a preview, has `changes: false`.
 */
export async function ask(url, { method = "GET", changes = method !== "GET", ...options } = {}) {
  const response = await fetch(url, { method, ...options }).catch((cause) => {
    if (cause.name !== "TypeError") throw cause;
    throw new Error(changes ? `The site cannot be reached. ${MAY_BE_DONE}` : `the site cannot be reached${TRY_AGAIN}`, { cause });
  });
  const isSentToSignIn = response.redirected && new URL(response.url).pathname === sitePath("sign-in/");
  if (isProxysSignIn(response) || isSentToSignIn || response.status === 401) throw new Error(SIGNED_OUT);
  return response;
}

/** On failure, throws an error with the site's message. */
export async function fetchJson(url, options = { headers: { accept: "application/json" } }) {
  const response = await ask(url, options);
  if (!response.ok) throw await errorOf(response);
  return jsonOf(response);
}

export const read = (path, options) => fetchJson(sitePath(`api/${path}`), options);

/** A POST without a body, with the CSRF token of `form`. */
export const post = (path, form) => read(path, { method: "POST", headers: { "X-CSRFToken": form.elements.csrfmiddlewaretoken.value } });

/**
 * Call `task` repeatedly while the page is visible, with a pause of `intervalMs` between calls. Polling stops when
 * `task` returns false.
 * @param {number | (() => number)} intervalMs
 * @param {() => Promise<boolean|void>} task
 * @param {(error: Error) => void} onError called with each failure; polling continues
 */
export function repeat(task, intervalMs, onError) {
  let timer = 0;
  async function poll() {
    let shouldContinue = true;
    if (!document.hidden) {
      try {
        shouldContinue = (await task()) !== false;
      } catch (error) {
        onError(error);
      }
    }
    if (shouldContinue) timer = setTimeout(poll, typeof intervalMs === "function" ? intervalMs() : intervalMs);
  }
  poll();
  return () => clearTimeout(timer);
}

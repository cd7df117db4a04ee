/** Reads and polls the site's REST API, authenticated by the page's session cookie. */

import { jsonOf } from "./json.js";
import { sitePath } from "./site.js";

export const MAY_BE_DONE = "It may have been done all the same; press again to find out.";

/** With the site's message, if the answer has one. */
export async function errorOf(response) {
  const { detail } = await jsonOf(response).catch(() => ({}));
  return new Error(detail || `the site answered ${response.status}`);
}

/** On failure, throws an error with the site's message. */
export async function fetchJson(url, options = { headers: { accept: "application/json" } }) {
  const response = await fetch(url, options).catch((error) => {
    throw options.method === "POST" ? new Error(`The site cannot be reached. ${MAY_BE_DONE}`, { cause: error }) : error;
  });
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

/** Asks for the beats that follow from moves (consensus/sandbox/play.py has the request and the answer). */

import { fetchJson } from "../base/rest.js";

/** @param {string} address of the site's route */
export const engineAt = (address) => async (request) => {
  const fields = Object.entries(request).filter(([, value]) => value !== undefined && value !== false && value !== "");
  const query = new URLSearchParams(fields.map(([name, value]) => [name, value === true ? "1" : String(value)]));
  return fetchJson(`${address}${address.includes("?") ? "&" : "?"}${query}`);
};

/** Asks for the beats that follow from moves (consensus/sandbox/play.py has the request and the answer). */

import { jsonOf } from "../base/json.js";

/** @param {string} address of the site's route */
export const engineAt = (address) => async (request) => {
  const fields = Object.entries(request).filter(([, value]) => value !== undefined && value !== false && value !== "");
  const query = new URLSearchParams(fields.map(([name, value]) => [name, value === true ? "1" : String(value)]));
  const response = await fetch(`${address}${address.includes("?") ? "&" : "?"}${query}`, {
    headers: { Accept: "application/json" },
    redirect: "error",
  });
  const isJson = response.headers.get("Content-Type")?.includes("json");
  if (!response.ok)
    throw new Error((isJson && (await response.json()).detail) || `the site answered ${response.status}`);
  return jsonOf(response);
};

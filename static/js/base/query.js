/** Reads and writes the page's query parameters without adding history entries. */

/** The value of a query parameter; "" when there is none. */
export const queryParameter = (name) => new URLSearchParams(location.search).get(name) ?? "";

/** A copy of the page's URL with the query parameters in `values` set. A value of "" removes the parameter. */
export function addressWith(values) {
  const address = new URL(location.href);
  for (const [name, value] of Object.entries(values)) {
    if (value === "") address.searchParams.delete(name);
    else address.searchParams.set(name, value);
  }
  return address;
}

/** Write parameters into the URL, so that a reload restores them. A value of "" removes the parameter. */
export function writeToUrl(values) {
  const address = addressWith(values);
  if (address.href !== location.href) history.replaceState(history.state, "", address);
}

/** The address at which the stage plays a subject (panels/bankstage.js) of the bank or recording that this page shows. */
export function stageAddress(subject, ts) {
  const recording = queryParameter("recording");
  return `/?${new URLSearchParams({ ...(recording && { recording, t: ts }), follow: `${subject}@${ts}` })}`;
}

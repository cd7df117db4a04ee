/**
 * Lets a recording that was saved as a single HTML file work offline. It replaces `fetch`, and answers the other
 * modules' REST requests from data embedded in the page.
 */

import { fromColumns } from "./columns.js";
import { find } from "../base/dom.js";
import { jsonOf } from "../base/json.js";
import { Player } from "./stretch.js";

/** Decode the gzipped JSON that bankweb/observatory/saved_page.py has embedded in `#saved` as Base64. */
async function unpack() {
  const packed = Uint8Array.from(atob(find("#saved").textContent), (letter) => letter.charCodeAt(0));
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream("gzip"));
  return jsonOf(new Response(stream));
}

class SavedSite {
  constructor({ recording, state, files, ...columns }) {
    this.recording = recording;
    this.events = fromColumns(columns);
    this.files = files;
    this.player = new Player(state, this.events);
  }

  /** The response body for a URL, or undefined if the saved page has none. */
  responseBody({ pathname, searchParams }) {
    const name = pathname.split("/").at(-1);
    if (name === "") return this.recording;
    if (name === "state") {
      const state = this.player.seek(Number(searchParams.get("t")));
      return { t: state.ts, q: state.q, state };
    }
    return name === "events" ? this.#eventsPage(searchParams) : this.files[name];
  }

  #eventsPage(parameters) {
    const numberParameter = (name, fallback) => Number(parameters.get(name) ?? fallback);
    const fromTime = numberParameter("from", 0);
    const toTime = numberParameter("to", Infinity);
    const afterSequence = numberParameter("after", 0);
    const kinds = parameters.get("kinds")?.split(",");
    const { times } = this.player;
    const events = this.events.filter(({ q, k: kind }, index) => {
      const isInPeriod = times[index] >= fromTime && times[index] <= toTime;
      return q > afterSequence && isInPeriod && (!kinds || kinds.includes(kind));
    });
    return { events, next: null };
  }
}

const sitePromise = unpack().then((contents) => new SavedSite(contents));

globalThis.fetch = async (url) => {
  const body = (await sitePromise).responseBody(new URL(url, "https://saved.invalid/"));
  return body === undefined
    ? Response.json({ detail: "not available in a saved page" }, { status: 404 })
    : Response.json(body);
};

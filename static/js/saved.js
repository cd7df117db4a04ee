/** Stands in for the site in a page saved as a file, answering the other modules' REST requests. */

import { fromColumns } from "./columns.js";
import { find } from "./dom.js";
import { Player } from "./player.js";

/** Contents of `#saved`, packed: see bankweb/observatory/saved_page.py. */
async function unpacked() {
  const packed = Uint8Array.from(atob(find("#saved").textContent), (letter) => letter.charCodeAt(0));
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream("gzip"));
  return new Response(stream).json();
}

class SavedSite {
  constructor({ recording, state, files, ...columns }) {
    this.recording = recording;
    this.events = fromColumns(columns);
    this.files = files;
    this.player = new Player(state, this.events);
  }

  /** The body for a URL; undefined where there is none. */
  answer({ pathname, searchParams }) {
    const name = pathname.split("/").at(-1);
    if (name === "") return this.recording;
    if (name === "state") {
      const state = this.player.seek(Number(searchParams.get("t")));
      return { t: state.ts, q: state.q, state };
    }
    return name === "events" ? this.#between(searchParams) : this.files[name];
  }

  #between(asked) {
    const number = (name, otherwise) => Number(asked.get(name) ?? otherwise);
    const [first, last, after] = [number("from", 0), number("to", Infinity), number("after", 0)];
    const kinds = asked.get("kinds")?.split(",");
    const { times } = this.player;
    const events = this.events.filter((event, index) => (
      event.q > after && times[index] >= first && times[index] <= last && (!kinds || kinds.includes(event.k))));
    return { events, next: null };
  }
}

const site = unpacked().then((contents) => new SavedSite(contents));

globalThis.fetch = async (address) => {
  const body = (await site).answer(new URL(address, "https://saved.invalid/"));
  return body === undefined
    ? Response.json({ detail: "a saved page has no site to ask" }, { status: 404 })
    : { ok: true, status: 200, json: async () => body };
};

/** The stories that this browser has watched to their end, and the puzzles that it has solved. */

const KEY = "paxos-bank seen";

/** In a frame of another site, a browser may refuse its storage. Nothing is remembered then. */
function storage() {
  try {
    return localStorage;
  } catch (error) {
    if (error.name === "SecurityError") return null;
    throw error;
  }
}

export const seenNames = () => new Set(storage()?.getItem(KEY)?.split(" "));

export const noteSeen = (name) => storage()?.setItem(KEY, [...seenNames().add(name)].join(" "));

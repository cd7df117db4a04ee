/** The stories that this browser has watched to their end, and the puzzles that it has solved. */

import { withStorage } from "../base/storage.js";

const KEY = "paxos-bank seen";

export const seenNames = () => new Set(withStorage("localStorage", (storage) => storage.getItem(KEY))?.split(" "));

export const noteSeen = (name) =>
  withStorage("localStorage", (storage) => storage.setItem(KEY, [...seenNames().add(name)].join(" ")));

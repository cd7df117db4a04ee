/** A subject and its time as one word, for URLs and attributes; panels/bankstage.js lists the forms. */

import { sitePath } from "../base/site.js";
import { FAULTS, RETURNS } from "./world.js";

/** @param {object} move an entry of `state.moves` */
export const followWordOfMove = ({ from, batch, ts }) => `move:${from}.${batch}@${ts}`;

/** Where the stage plays a batch of the redistribution `plan` from its clip. */
export const clipAddress = (plan, number) => sitePath(`?follow=clip:${plan}.${number}`);

/** For the word of such an address, where its `clip` is, and the way `back` to its time line. Null for another word. */
export function parseClipWord(word) {
  const [, plan, number] = /^clip:(\w+)\.(\d+)$/.exec(word) ?? [];
  const page = sitePath(`redistributions/${plan}/`);
  return plan ? { number, clip: `${page}batches/${number}/clip`, back: `${page}?batch=${number}` } : null;
}

/** The subject that an event belongs to; "" if it has none. */
export function followWordOf(event, state) {
  const ofLink = { "link.cut": "cut", "link.heal": "heal" }[event.k];
  const cluster = state.nodes[ofLink ? event.a : event.n]?.cluster;
  if (!cluster || state.src === "judged") return "";
  if (ofLink) return state.nodes[event.b]?.cluster === cluster ? `${ofLink}:${cluster}@${event.ts}` : "";
  if (event.k?.startsWith("mig.") && "batch" in event) return followWordOfMove({ ...event, from: cluster });
  const name = subjectNameOf(event, cluster);
  return name && `${name}@${event.ts}`;
}

function subjectNameOf({ k, n, move, read, tx, s, b }, cluster) {
  if (move) return `move:${move}`;
  if (read) return `read:${read}`;
  if (k in FAULTS || RETURNS.has(k)) return `node:${n}`;
  if (typeof tx === "string") return `tx:${tx}`;
  if (s) return `slot:${cluster}.${s}`;
  // The first leader of a bank is not elected.
  return b?.[0] > 1 ? `election:${cluster}.${b.join(".")}` : "";
}

/** @returns {{subject: object | null, ts: number}} */
export function parseFollowWord(word) {
  const [, kind, id = "", time] = /^(\w+):(.+)@(\d+)$/.exec(word) ?? [];
  const ts = Number(time);
  const [first, ...rest] = id.split(".").map(Number);
  const subjects = new Map([
    ["tx", { tx: id }],
    ["slot", { cluster: first, slot: rest[0] }],
    ["election", { cluster: first, ballot: rest }],
    ["node", { node: first, since: ts }],
    ["cut", { cluster: first, cut: ts }],
    ["heal", { cluster: first, healed: ts }],
    ["move", { move: id }],
    ["read", { read: id }],
  ]);
  return { subject: subjects.get(kind) ?? null, ts };
}

/** The phrases that the map's sentences and figures share. */

import { ago, count } from "../base/format.js";

export const percent = (value) => `${value > 0 && value < 0.95 ? value.toFixed(1) : Math.round(value)} %`;
export const accounts = (number) => `${count(number)} account${number === 1 ? "" : "s"}`;
export const unbroken = (words) => words.replaceAll(" ", "\u00a0");

/** Whose the last traffic is, by its `origin`. */
export const LAST_TRANSFERS = {
  trial: "the last trial transfers",
  load: "the last load's transfers",
  user: "your last transfers",
};

/** It does not count the first seconds, which would only draw the eye. */
export const when = (millis, now = Date.now()) =>
  now - millis < 120_000 ? recently(now - millis) : ago(1_000 * millis, now);
const recently = (ageMs) => (ageMs < 60_000 ? "just now" : "1 min ago");

/** What a dot stands for, where the dots are a sample. */
export function scaleOf({ per_dot: each, per_idle_dot: idle, transactions }) {
  if (!transactions) return `A dot stands for ${accounts(idle)}`;
  if (each === 1) return `A pale dot stands for ${count(idle)} idle accounts`;
  return `A dot stands for ${accounts(each)}${idle > each ? `, a pale one for ${count(idle)}` : ""}`;
}

export const hasHulls = ({ ties }) => ties.some((ends) => ends.length > 2);
export const aboutNets = (picture, areCut) =>
  `${picture.dots.length < picture.accounts ? `${scaleOf(picture)}. ` : ""}Accounts and transfers are the vertices and nets of a hypergraph. Red nets ${areCut} two-phase commit.`;

export const aboutDots = (picture) =>
  picture.dots.length < picture.accounts ? `${scaleOf(picture)}.` : "Each dot is an account.";

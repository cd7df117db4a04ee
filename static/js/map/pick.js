/** The accounts that a visitor has picked, as they are typed: "21, 30-40". The site reads the same text. */

import { count } from "../base/format.js";

/** Ascending accounts as text. Neighbours become ranges. */
export function textOf(accounts) {
  const ranges = [];
  for (const account of accounts) {
    if (ranges.at(-1)?.[1] === account - 1) ranges.at(-1)[1] = account;
    else ranges.push([account, account]);
  }
  return ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(", ");
}

/** The dots of the accounts that `text` names. */
export function dotsIn({ dots }, text) {
  const ranges = [...text.matchAll(/(\d+)(?:\s*[-–]\s*(\d+))?/g)].map(([, first, last = first]) => [
    Math.min(first, last),
    Math.max(first, last),
  ]);
  return [...dots.keys()].filter((dot) => ranges.some(([first, last]) => first <= dots[dot] && dots[dot] <= last));
}

/** The accounts in the group of `dot`, as far as they have dots; none if it is in no group. */
export function groupOf({ dots, groups }, dot) {
  return groups?.[dot] >= 0 ? dots.filter((_, other) => groups[other] === groups[dot]) : [];
}

/** Where the dots are a sample, the map knows only a part of each group. */
export const groupLabel = (picture, size) =>
  picture.per_dot > 1 ? `${count(size)} of its group` : `Its group of ${count(size)}`;

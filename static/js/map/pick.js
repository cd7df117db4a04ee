/** The accounts that a visitor has picked, as ranges of [first, last]. Only the site reads what is typed. */

import { count } from "../base/format.js";

/** Neighbours among ascending accounts become one range. */
export function rangesOf(accounts) {
  const ranges = [];
  for (const account of accounts) {
    if (ranges.at(-1)?.[1] === account - 1) ranges.at(-1)[1] = account;
    else ranges.push([account, account]);
  }
  return ranges;
}

export const textOf = (ranges) =>
  ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(", ");

export function dotsIn({ dots }, ranges) {
  return [...dots.keys()].filter((dot) => ranges.some(([first, last]) => first <= dots[dot] && dots[dot] <= last));
}

/** The accounts in the group of `dot`, as far as they have dots; none if it is in no group. */
export function groupOf({ dots, groups }, dot) {
  return groups?.[dot] >= 0 ? dots.filter((_, other) => groups[other] === groups[dot]) : [];
}

/** Where the dots are a sample, the map knows only a part of each group. */
export const groupLabel = (picture, size) =>
  picture.per_dot > 1 ? `${count(size)} of its group` : `Its group of ${count(size)}`;

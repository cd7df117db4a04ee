/** How the sentences of beats (captions.js) name nodes, slots and values, and what they ask of a moment. */

import { writeValue } from "./notation.js";

const listFormat = new Intl.ListFormat("en-GB");
export const list = (items) => listFormat.format([...new Set(items)].map(String));
export const names = (events) =>
  list(
    events
      .map(({ n }) => n)
      .sort((a, b) => a - b)
      .map((n) => `n${n}`),
  );
/** "n2 accepts" or "n2 and n3 accept". */
export const they = (heads, verb) => `${names(heads)} ${verb}${new Set(heads.map(({ n }) => n)).size > 1 ? "" : "s"}`;
export const rangeText = ({ first, last }) => (first === last ? `slot ${first}` : `slots ${first}–${last}`);
export function slotsText(numbers) {
  const slots = [...new Set(numbers)].sort((a, b) => a - b);
  const isRun = slots.at(-1) - slots[0] === slots.length - 1;
  if (slots.length > 3 && !isRun) return `${slots.length} slots between ${slots[0]} and ${slots.at(-1)}`;
  return slots.length === 1 || slots.length > 3
    ? rangeText({ first: slots[0], last: slots.at(-1) })
    : `slots ${list(slots)}`;
}
export const clusterOf = ({ world }, id) => world.nodes[id].cluster;
export const membersOf = ({ world }, id) =>
  Object.values(world.nodes).filter(({ cluster }) => cluster === world.nodes[id].cluster);
export const sent = ({ events }, type) => events.filter(({ k, m }) => k === "msg.send" && m === type);
export const valueWords = (value) => (value ? `“${writeValue(value).label}”` : "a value");

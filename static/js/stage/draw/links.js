/** The links inside a cluster and the arcs between clusters, with their traffic and their faults. */

import { count } from "../../base/format.js";
import { classes, curve, flag, mark, nameOf, widthOf, words } from "../marks.js";
import { pointOn, wayOf } from "../ways.js";
import { levelOf, pathOf, trafficWayOf } from "./traffic.js";

const LINE = 16;

const briefly = (text) => text.replace("delayed by ", "+").replace(" of messages", "");

export const pairsOf = (nodes) => nodes.flatMap((a, index) => nodes.slice(index + 1).map((b) => [a, b]));

/** The number of dots on a link grows with the logarithm of its exact rate. */
function dotsOf(key, path, rate, className = "") {
  if (!rate) return null;
  const dots = Math.max(1, Math.round(1 + 3 * Math.log10(rate)));
  return mark("path", key, { class: `dots ${className}`, d: path, pathLength: dots, "data-dots": dots });
}

/** A straight way, moved to its right-hand side. */
function beside(way) {
  const [dx, dy] = [way[3].x - way[0].x, way[3].y - way[0].y];
  const factor = 4.5 / (Math.hypot(dx, dy) || 1);
  return way.map(({ x, y }) => ({ x: x - dy * factor, y: y + dx * factor }));
}

export const linksOf = ({ nodes }, { isOpen }, context) =>
  isOpen ? pairsOf(nodes).map(([a, b]) => linkOf(a, b, context)) : [];

function linkOf(a, b, { scene, layout, pick }) {
  const way = wayOf(layout, a.id, b.id);
  const [there, back] = [scene.rates?.[`${a.id}>${b.id}`] ?? 0, scene.rates?.[`${b.id}>${a.id}`] ?? 0];
  const fault = faultsOf(a, b, scene)
    .map(({ name, text }) => [name, text].filter(Boolean).join(" "))
    .join("; ");
  const note = linkNoteOf(a, b, scene, layout);
  const isDead = [a, b].some(({ state }) => state !== "up");
  const isIdle = !isDead && [a, b].every(({ role }) => role === "follower");
  const middle = pointOn(way, 0.5);
  const attributes = {
    class: classes("link", { "is-dead": isDead, "is-idle": isIdle, "is-slow": fault === "slow" }),
    "data-link": `${a.id}-${b.id}`,
    "data-cut": flag(fault),
  };
  return mark(
    "g",
    `${a.id}>${b.id}`,
    { ...attributes, ...pick("link", `${a.id} ${b.id}`, `Link ${nameOf(a)} to ${nameOf(b)}${fault && `: ${fault}`}`) },
    mark("path", "hit", { class: "hit", d: curve(way) }),
    mark("path", "line", { class: "line", d: curve(way) }),
    dotsOf("there", curve(beside(way)), there),
    dotsOf("back", curve(beside(way.toReversed())), back),
    note
      ? note.lines.map((line, row) =>
          words(
            `fault ${row}`,
            note.x,
            note.y - note.height / 2 + LINE * row + 13,
            line,
            `centred strong halo ${fault ? "is-bad" : "is-good"}`,
            14,
          ),
        )
      : there + back > 0 &&
          words("rate", middle.x, middle.y + 5, `${count(there + back)}/s`, "centred note halo rate", 13),
  );
}

/** One for each direction, with its `name`, or one for both. */
function faultsOf(a, b, { faults = {}, open, isByHand }) {
  // In a replay, the faults of a dead node's links no longer matter.
  if (open && !isByHand && [a, b].some(({ state }) => state === "down")) return [];
  const faulty = [
    [a, b],
    [b, a],
  ]
    .map(([from, to]) => ({ name: `${nameOf(from)}→${nameOf(to)}`, text: faults[`${from.id}>${to.id}`] }))
    .filter(({ text }) => text);
  return faulty.length === 2 && faulty[0].text === faulty[1].text ? [{ text: faulty[0].text }] : faulty;
}

/** The words on a link that is faulty or has just healed, and the box that they take; null if there are none. */
export function linkNoteOf(a, b, scene, layout) {
  const isHealed = [`${a.id}>${b.id}`, `${b.id}>${a.id}`].some((key) => scene.healed?.includes(key));
  const faults = faultsOf(a, b, scene);
  // A node that is cut off says so itself.
  if (faults.length === 0 ? !isHealed : a.isCutOff || b.isCutOff) return null;
  const hasRoom = layout.nodes.get(a.id).cluster.nodes.length <= 3;
  const lines =
    faults.length === 0
      ? ["healed"]
      : faults.flatMap(({ name, text }) => [...(name && hasRoom ? [name] : []), ...briefly(text).split(", ")]);
  const size = { width: Math.max(...lines.map((line) => widthOf(line, 14))), height: lines.length * LINE };
  const middle = pointOn(wayOf(layout, a.id, b.id), 0.5);
  return { ...(hasRoom ? outsideRing(middle, size, [a, b], layout) : middle), ...size, lines };
}

/** Messages rest on the middle of a link, so its words stand outside the ring. */
function outsideRing({ x, y }, { width, height }, ends, layout) {
  const { cluster, panel } = layout.nodes.get(ends[0].id);
  const third = layout.nodes.get(cluster.nodes.find((node) => !ends.includes(node))?.id);
  const side = third && Math.abs(x - third.x) > 1 ? Math.sign(x - third.x) : 0;
  return {
    x: Math.max(panel.x + width / 2 + 4, Math.min(panel.x + panel.width - width / 2 - 4, x + side * (width / 2 + 34))),
    y: y + (side ? -1 : 1) * (height / 2 + 15),
  };
}

export function arcsOf(context) {
  const { scene, layout } = context;
  const borders = [];
  const traffic = Object.entries(layout.isPhone ? {} : (scene.rates ?? {})).map(([link, rate]) => {
    const [from, to] = link.split(">").map(Number);
    const [start, end] = [layout.nodes.get(from)?.panel, layout.nodes.get(to)?.panel];
    if (!start || !end || start === end || !rate) return null;
    borders.push(start.x, end.x);
    const path = pathOf(trafficWayOf(layout, from, to));
    return mark(
      "g",
      link,
      {},
      mark("path", "line", { class: "arc is-faint", d: path }),
      dotsOf("dots", path, rate, "twopc"),
    );
  });
  const name =
    borders.length > 0 &&
    layout.top > 0 &&
    !scene.arcs?.length &&
    words("name", Math.max(...borders), levelOf(layout) - 9, "two-phase commit", "centred arc-name", 14);
  return [...traffic, name, ...(scene.arcs ?? []).map((arc, index) => arcOf(arc, index, context))];
}

function arcOf({ from, to, label, fault, isHealed }, index, { scene, layout, pick }) {
  const way = wayOf(layout, from, to);
  const middle = pointOn(way, 0.5);
  const [home, other] = [from, to].map((id) => layout.nodes.get(id).cluster.id);
  const isDown = (id) => layout.nodes.get(id).cluster.nodes.some((node) => node.id === id && node.state !== "up");
  const picks = label
    ? {}
    : pick("arc", `${from} ${to}`, `Link from cluster ${home} to cluster ${other}${fault ? `: ${fault}` : ""}`);
  return mark(
    "g",
    `arc ${index}`,
    {
      class: classes("link", { "is-dead": [from, to].some(isDown), "is-slow": fault === "slow" }),
      "data-cut": flag(fault),
      ...picks,
    },
    mark("path", "hit", { class: "hit", d: curve(way) }),
    mark("path", "line", { class: label ? "arc" : "line", d: curve(way) }),
    arcNote(fault, isHealed, middle, layout),
    label && index === 0 && !layout.isPhone && !hasCrossing(scene) && arcLabel(label, scene.arcs, layout),
  );
}

/** Two messages that cross on an arc stand one above the other, in the place of its label. */
function hasCrossing({ messages = [] }) {
  const between = messages.filter(({ look, lost }) => look === "twopc" && !lost);
  return between.some((a) => between.some((b) => a.from === b.to && a.to === b.from));
}

function arcNote(fault, isHealed, { x, y }, { isPhone }) {
  const text = isHealed ? "healed" : fault && `all links ${fault}`;
  return words(
    "fault",
    isPhone ? x - 104 : x,
    isPhone ? y : y - 20,
    text,
    `centred strong ${isHealed ? "is-good" : "is-bad"}`,
    16,
  );
}

/** Above the highest arc, between the requests and the page's own buttons. */
function arcLabel(whole, arcs, layout) {
  const [middle] = arcs.map(({ from, to }) => pointOn(wayOf(layout, from, to), 0.5)).sort((a, b) => a.y - b.y);
  const left = Math.max(0, ...[...layout.requests.values()].map(({ x, width }) => x + width));
  const right = layout.width * 0.7;
  const label =
    [whole, briefly(whole)].find((text) => widthOf(text, 16) < right - left) ??
    briefly(whole).replace("two-phase commit", "2PC");
  const half = widthOf(label, 16) / 2 + 12;
  return words(
    "label",
    Math.max(left + half, Math.min(right - half, middle.x)),
    Math.max(12, Math.min(layout.apex, middle.y) - 28),
    label,
    "centred arc-label",
    16,
  );
}

/**
 * Describes the SVG of a scene as a tree of marks, which picture.js keeps the document equal to. A mark is
 * `{tag, key, attributes, children}`. Marks with the same key are the same thing in two scenes, so they move.
 */

import { count } from "../format.js";
import { CARD, overlap, pointOn, wayOf } from "./layout.js";

const PILL_HEIGHT = 27;
const CARGO_HEIGHT = 25;
const LINE = 16;
const DOT = 15;
const LANE_SPLIT = 132;
/** The area of other things that a pill may cover. */
const COVERED_MAX = 90;
const MEANINGS = {
  accept: "Accept: the leader asks a node to store a value in a slot.",
  accepted: "Accepted: the value is on this node's disk.",
  commit: "Commit: the leader says up to which slot the log is chosen.",
  heartbeat: "Heartbeat: the leader is alive, and says up to which slot the log is chosen.",
  prevote: "Pre-vote: would you promise? It keeps a node that is only cut off from deposing the leader.",
  prepare: "Prepare: a candidate asks for a promise to ignore lower ballots.",
  promise: "Promise: no lower ballot is accepted from now on. It carries the values that may be chosen.",
  newview: "NEW-VIEW: the new leader announces its ballot and the slots that it proposes again.",
  nack: "Nack: this node has promised a higher ballot.",
  catchup: "Catching up: a node fetches chosen values that it has missed.",
  snapshot: "State transfer: a node that is behind the start of every log gets the whole state.",
  "tx.prepare": "Two-phase commit: lock your account, and say whether you can commit.",
  "tx.vote": "Two-phase commit: a yes is a pledge to commit if told to.",
  "tx.decision": "Two-phase commit: the coordinator's decision, which is already chosen in its log.",
  "tx.ack": "Two-phase commit: the participant has logged the decision.",
  "move.install": "Migration: the frozen accounts, and the stored outcomes of their transactions.",
  "move.reply": "Migration: how far the batch has come in the destination's log.",
  "move.flip": "Migration: the source has given the accounts up, and that is chosen in its log.",
  "move.rollback": "Migration: the source keeps the accounts, and that is chosen in its log.",
  "move.activate": "Migration: the destination serves the accounts.",
  "read.confirm": "A heartbeat that a read waits for. A majority of answers proves that no newer leader has chosen anything.",
  "read.ack": "This node has promised no higher ballot.",
};
const CELL_MEANINGS = {
  audit: "the sum of all balances is taken", session: "a client's session opens or ends", finish: "a finished two-phase commit or migration is forgotten",
  truncated: "a checkpoint has replaced the value", snapshot: "this node never gets the value, only the state after it",
  "?": "whether this node still had the value on its disk is not recorded",
};

/** A `title` is the mark's tooltip, and its name for a screen reader. */
export const mark = (tag, key, { title, ...attributes }, ...children) => ({
  tag, key, attributes, children: [title && mark("title", "title", {}, title), ...children.flat()].filter(Boolean),
});
export const words = (key, x, y, content, className, size) => content && mark("text", key, { x: round(x), y: round(y), class: className, "font-size": size }, String(content));
export const group = (key, { x, y, scale = 1 }, attributes, ...children) => mark("g", key, { ...attributes, place: `translate(${round(x)}px, ${round(y)}px) scale(${scale})` }, ...children);
export const box = (key, x, y, width, height, rx, className) => mark("rect", key, { x: round(x), y: round(y), width: round(Math.max(0, width)), height: round(Math.max(0, height)), rx, class: className });
const round = (value) => Math.round(value * 10) / 10;
const curve = ([a, ...rest]) => `M${round(a.x)} ${round(a.y)}C${rest.map(({ x, y }) => `${round(x)} ${round(y)}`).join(" ")}`;
/** An estimate, because measuring text would make the browser lay out the page. */
const widthOf = (text, size) => [...text].reduce((sum, letter) => sum + (letter === "m" ? 0.9 : /[A-Z→]/.test(letter) ? 0.74 : /[ ,.:()!ilt]/.test(letter) ? 0.34 : 0.61), 0) * size;
const nameOf = (node) => node.name ?? `n${node.id}`;

/** @param {Set<string>} picks the kinds of things that react to a click */
export function marksOf(scene, layout, picks) {
  const pick = (kind, id, title) => (picks.has(kind) ? { "data-pick": kind, "data-id": id, role: "button", title } : { title });
  const context = { scene, layout, pick };
  const each = (draw) => scene.clusters.map((cluster, index) => mark("g", cluster.id, {
    "data-hue": (((cluster.hue ?? index + 1) - 1) % 6) + 1, "data-cluster": draw === nodesOf ? cluster.id : null,
    class: scene.open && !scene.open.includes(cluster.id) && !layout.panels.get(cluster.id).isOpen ? "is-aside" : null,
  }, draw(cluster, layout.panels.get(cluster.id), context)));
  return [
    mark("g", "panels", { class: scene.rates ? "is-running" : null }, each(panelOf)),
    mark("g", "links", {}, each(linksOf)),
    mark("g", "arcs", {}, arcsOf(context)),
    mark("g", "cards", {}, each(cardsOf)),
    mark("g", "nodes", {}, each(nodesOf)),
    mark("g", "client", {}, clientOf(context)),
    mark("g", "messages", {}, messagesOf(context)),
  ];
}

function panelOf(cluster, panel, { layout, pick, scene }) {
  const name = cluster.name ?? `Cluster ${cluster.id}`;
  const opens = scene.clusters.length > 1 ? pick("cluster", cluster.id, `${name}: ${panel.isOpen && !layout.isAllOpen ? "back to all" : "open"}`) : {};
  const isColumn = !panel.isOpen && !panel.isRow;
  const [x, y] = isColumn ? [panel.width / 2, 32] : [16, panel.isOpen ? 30 : panel.height / 2 + 6];
  return [
    group("ground", panel, { ...opens, class: `ground${panel.isOpen && scene.open?.length > 1 && scene.active === cluster.id && !layout.isPhone ? " is-active" : ""}` },
      box("box", 0, 0, panel.width, panel.height, panel.isOpen ? 16 : 12),
      words("name", x, y, isColumn ? cluster.id : name, `cluster-name${isColumn ? " centred" : ""}`, panel.isOpen || isColumn ? 19 : 16),
      panel.isOpen && words("note", x, 50, cluster.note || (layout.chosen === cluster.id && "‹ all clusters"), `note ${cluster.tone ? "is-bad" : ""}`, 14)),
    panel.isRow && layout.lane > 0 && accountLine(cluster.accounts?.[0], panel),
    panel.isOpen && panel.log.slots.length > 0 && logOf(cluster, panel.log, pick),
  ];
}

/** A folded cluster's account, in two lines at the end of its row. */
function accountLine(account, { x, y, width, height }) {
  if (!account) return null;
  const amount = account.tag ?? `${account.balance === undefined ? "?" : count(account.balance)}${account.locked ? ", locked" : ""}`;
  return group("account", { x: x + width - 8, y: y + height / 2 }, {},
    words("name", 0, -4, (!account.tone && account.name?.split(":")[0]) || `account ${account.id}`, "ended note", 13),
    words("amount", 0, 14, amount, `ended ${account.locked ? "arc-label" : account.tone ? "is-bad" : "strong"}`, 15));
}

const cardsOf = ({ accounts = [] }, { cards = [] }) => accounts.slice(0, cards.length).map((account, index) => cardOf(account, cards[index]));

function logOf(cluster, { x, y, row, column, font, slots, isAtFoot }, pick) {
  const gap = row > 40 ? 8 : 4;
  const height = cluster.nodes.length * row;
  const columns = slots.map((slot, index) => {
    const held = cluster.nodes.filter(({ cells }) => cells?.[slot]).map((node) => `${nameOf(node)} ${node.cells[slot].state} ${node.cells[slot].label}`);
    const isCurrent = slot === cluster.slot;
    return group(slot, { x: x + index * column, y }, { class: `slot${cluster.own?.includes(slot) === false && held.length > 0 ? " is-other" : ""}`, "data-slot": slot, ...(held.length > 0 && pick("slot", `${cluster.id} ${slot}`, `Slot ${slot}: ${held.join(", ")}`)) },
      box("frame", -1, -font - 12, column + 2, height + font + 13 + gap / 2, 8, `slot-frame${isCurrent ? (cluster.mark ? " is-marked" : " is-current") : ""}`),
      words("number", column / 2, -7, index === 0 && slot < 1e5 ? `slot ${slot}` : slot, `centred ${isCurrent ? "strong" : "note"}`, font),
      index > 0 && slot > slots[index - 1] + 1 && words("gap", 0, -7, "⋯", "centred note", font),
      cluster.nodes.map((node, line) => cellOf(node, node.cells?.[slot], { x: gap / 2, y: line * row + gap / 2 }, column - gap, row - gap, font)));
  });
  const marked = slots.indexOf(cluster.slot);
  return mark("g", "log", { class: "log" },
    cluster.nodes.map((node, line) => words(`n${node.id}`, x - 8, y + (line + 0.5) * row + font * 0.36, nameOf(node), `ended ${node.state === "up" ? "strong" : "note"}`, font)),
    columns,
    marked >= 0 && row > 40 && !isAtFoot && words("mark", Math.min(x + (marked + 0.5) * column, x + slots.length * column - 110), y + height + 28, cluster.mark, "centred strong is-bad", 16));
}

function cellOf(node, cell, place, width, height, font) {
  const meaning = CELL_MEANINGS[cell?.label] ?? cell?.label;
  const title = cell && `${cell.state}: ${cell.title ?? (meaning || "its value was not recorded")}`;
  const note = height > 44 && cell?.note;
  let label = cell ? cell.label || "…" : "";
  const isBatched = /^[\d,]+ [a-z]+$| \+[\d,]+$/.test(label) && !label.endsWith(" legs");
  if (widthOf(label, font) > width - 2) label = label.replace(/ transfers$/, " tx").replace(/ \+[\d,]+$/, " +");
  while (label.length > 2 && widthOf(label, font) > width - 2) label = `${label.replace("…", "").slice(0, -1)}…`;
  return group(node.id, place, { class: `cell${node.state === "up" ? "" : " is-off"}${cell?.isSkipped ? " is-skipped" : ""}`, "data-cell": cell?.state ?? "empty", "data-hue": cell?.hue, title },
    isBatched && box("behind", 3, -2, width - 6, height, 5, "behind"),
    box("box", 0, 0, width, height, 5),
    words("label", width / 2, height / 2 + font * 0.36 - (note ? 9 : 0), label, "centred", font),
    words("note", width / 2, height / 2 + 17, note, "centred", 13));
}

function cardOf({ id, name, balance, was, locked, tone, text, tag, isAbsent, isNew }, place) {
  const known = balance === undefined ? "?" : count(balance);
  const amount = text ?? (was === undefined || locked ? known : `${count(was)} → ${known}`);
  const size = Math.max(13, Math.min(23, (CARD.width - 24) / widthOf(amount, 1)));
  const title = locked && !tag ? "Locked until the decision. The undo record holds the balance to go back to." : balance === undefined && !text && "Its balance was not recorded.";
  const undo = tag ?? (locked && was !== undefined && `undo: ${count(was)}`);
  return group(`account ${id}`, place, { class: `card${locked ? " is-locked" : ""}${tone ? " is-bad" : ""}${isAbsent ? " is-absent" : ""}${tag ? " is-batch" : ""}${isNew ? " is-new" : ""}`, "data-account": id, "data-locked": locked ? "" : null, title },
    box("box", 0, 0, CARD.width, CARD.height, 10),
    words("name", 11, 20, name ?? `account ${id}`, "note", 13),
    words("amount", 11, 48, amount, "amount", size),
    undo && group("undo", { x: CARD.width - widthOf(undo, 14) - 10, y: CARD.height - (widthOf(amount, size) + widthOf(undo, 14) > CARD.width - 28 ? 8 : 16) }, { class: "undo" },
      box("box", 0, 0, widthOf(undo, 14) + 16, 23, 4), words("text", 8, 16.5, undo, "", 14)),
    locked && group("lock", { x: CARD.width - 8, y: 6 }, { class: "padlock" },
      mark("circle", "ground", { r: 15 }), mark("path", "bow", { d: "M-4.500 -2v-3a4.500 4.500 0 0 1 9 0v3" }), box("body", -7, -2, 14, 10, 2)));
}

/** The number of dots on a link grows with the logarithm of its exact rate. */
function dotsOf(key, way, rate, className = "") {
  if (!rate) return null;
  const dots = Math.max(1, Math.round(1 + 3 * Math.log10(rate)));
  return mark("path", key, { class: `dots ${className}`, d: curve(way), pathLength: dots, "data-dots": dots });
}

function linksOf({ nodes }, panel, { scene, layout, pick }) {
  if (!panel.isOpen) return [];
  return nodes.flatMap((a, index) => nodes.slice(index + 1).map((b) => {
    const way = wayOf(layout, a.id, b.id);
    const [there, back] = [`${a.id}>${b.id}`, `${b.id}>${a.id}`];
    const note = linkNoteOf(a, b, scene, layout);
    const fault = note && !note.isHealed ? note.title : "";
    const isUsed = [a, b].every(({ state }) => state === "up") && [a, b].some(({ role }) => role !== "follower");
    const rate = (scene.rates?.[there] ?? 0) + (scene.rates?.[back] ?? 0);
    const middle = pointOn(way, 0.5);
    const label = `Link ${nameOf(a)} to ${nameOf(b)}${fault && `: ${fault}`}`;
    return mark("g", there, { class: `link${isUsed ? "" : " is-idle"}`, "data-link": `${a.id}-${b.id}`, "data-cut": fault ? "" : null, ...pick("link", `${a.id} ${b.id}`, label) },
      mark("path", "hit", { class: "hit", d: curve(way) }),
      mark("path", "line", { class: "line", d: curve(way) }),
      dotsOf("there", beside(way), scene.rates?.[there]),
      dotsOf("back", beside(way.toReversed()), scene.rates?.[back]),
      note ? note.lines.map((line, row) => words(`fault ${row}`, note.x, note.y - note.height / 2 + LINE * row + 13, line, `centred strong halo ${fault ? "is-bad" : "is-good"}`, 14))
        : rate > 0 && words("rate", middle.x, middle.y + 5, `${count(rate)}/s`, "centred note halo rate", 13));
  }));
}

const briefly = (text) => text.replace("delayed by ", "+").replace(" of messages", "");

/** The words on a link that is faulty or has just healed, and the box that they take; null if there are none. */
function linkNoteOf(a, b, scene, layout) {
  // In a story, the faults of a dead node's links no longer matter.
  if (scene.open && !scene.waits && [a, b].some(({ state }) => state === "down")) return null;
  const ways = [[a, b], [b, a]].map(([from, to]) => ({ name: `${nameOf(from)}→${nameOf(to)}`, key: `${from.id}>${to.id}` }));
  const faulty = ways.map(({ name, key }) => ({ name, text: scene.faults?.[key] })).filter(({ text }) => text);
  const isHealed = faulty.length === 0;
  if (isHealed && !ways.some(({ key }) => scene.healed?.includes(key))) return null;
  const parts = isHealed ? [{ text: "healed" }] : faulty[0].text === faulty[1]?.text ? [{ text: faulty[0].text }] : faulty;
  const { cluster, panel } = layout.nodes.get(a.id);
  const hasRoom = cluster.nodes.length <= 3;
  const lines = parts.flatMap(({ name, text }) => [...(name && hasRoom ? [name] : []), ...briefly(text).split(", ")]);
  const [width, height] = [Math.max(...lines.map((line) => widthOf(line, 14))), lines.length * LINE];
  const place = pointOn(wayOf(layout, a.id, b.id), 0.5);
  // Messages rest on the middle of a link, so the words stand outside the ring if it has an outside.
  const third = hasRoom && layout.nodes.get(cluster.nodes.find((node) => node !== a && node !== b)?.id);
  const side = third && Math.abs(place.x - third.x) > 1 ? Math.sign(place.x - third.x) : 0;
  const x = Math.max(panel.x + width / 2 + 4, Math.min(panel.x + panel.width - width / 2 - 4, place.x + side * (width / 2 + 34)));
  const y = place.y + (side ? -height / 2 - 15 : hasRoom ? height / 2 + 15 : 0);
  return { x, y, width, height, lines, isHealed, title: parts.map(({ name, text }) => [name, text].filter(Boolean).join(" ")).join("; ") };
}

/** A straight way, moved to its right-hand side. */
function beside(way) {
  const [dx, dy] = [way[3].x - way[0].x, way[3].y - way[0].y];
  const factor = 4.5 / (Math.hypot(dx, dy) || 1);
  return way.map(({ x, y }) => ({ x: x - dy * factor, y: y + dx * factor }));
}

function arcsOf({ scene, layout }) {
  const traffic = Object.entries(layout.isPhone ? {} : scene.rates ?? {}).map(([link, rate]) => {
    const [from, to] = link.split(">").map(Number);
    const [start, end] = [layout.nodes.get(from), layout.nodes.get(to)];
    return start && end && start.panel !== end.panel && rate > 0 && mark("g", link, {},
      mark("path", "line", { class: "arc is-faint", d: curve(wayOf(layout, from, to)) }), dotsOf("dots", wayOf(layout, from, to), rate, "twopc"));
  });
  return [...traffic, ...(scene.arcs ?? []).map(({ from, to, label: whole = "" }, index) => {
    const way = wayOf(layout, from, to);
    const { client } = layout;
    const [left, right] = !scene.client ? [0, layout.width] : client.x < layout.width / 2 ? [client.x + client.width, layout.width] : [0, client.x];
    const label = [whole, briefly(whole)].find((text) => widthOf(text, 16) < right - left) ?? briefly(whole).replace("two-phase commit", "2PC");
    const half = widthOf(label, 16) / 2 + 12;
    const middle = pointOn(way, 0.5);
    const x = Math.max(left + half, Math.min(right - half, middle.x));
    return mark("g", `arc ${index}`, {}, mark("path", "line", { class: "arc", d: curve(way) }),
      index === 0 && !layout.isPhone && words("label", x, Math.min(layout.apex, middle.y) - 24, label, "centred arc-label", 16));
  })];
}

/** The words beside a node, and the box that they take; null if there are none. */
function noteOf(node, layout) {
  const { x, y, r, isTop, isHigh, panel, cluster } = layout.nodes.get(node.id);
  if (!node.note || !panel.isOpen || (isTop && layout.lane > 0 && node.note.startsWith("leader"))) return null;
  const font = r > 40 ? 16 : 14;
  // An arc would cut a long note on the top node. Its followers show the ballot too.
  const whole = isTop && layout.avoids && node.note.startsWith("leader, ballot") ? "leader" : node.note;
  const text = panel.width < 620 || isHigh ? whole.replace(", ballot", "") : whole;
  const width = widthOf(text, font) + 8;
  const isAbove = isTop || (isHigh && !panel.hasCornerCard);
  // A note at a side of the ring keeps clear of the links to the neighbours.
  const outward = isHigh && !isTop ? Math.sign(x - layout.nodes.get(cluster.nodes[0].id).x) * Math.max(0, width / 2 - r) : 0;
  return {
    text, font, width, height: font + 2, x: Math.max(panel.x + width / 2 + 2, Math.min(panel.x + panel.width - width / 2 - 2, x + outward)),
    y: y + (isAbove ? -1 : 1) * (r * 1.2 + 7 + font / 2),
  };
}

function nodesOf(cluster, panel, { layout, pick }) {
  return cluster.nodes.map((node) => {
    const { x, y, r } = layout.nodes.get(node.id);
    const ring = r * 1.2;
    const votes = panel.isOpen && node.votes;
    const tally = votes ? `${votes.length} of ${cluster.nodes.length}` : "";
    const holdsTally = r > 19;
    const note = noteOf(node, layout);
    return group(node.id, { x, y }, {
      class: "node", "data-node": node.id, "data-state": node.state, "data-role": node.role, "data-lead": node.role === "leader" && node.state === "up" ? "" : null,
      "data-hue": node.hue, "data-tone": node.tone,
      ...pick("node", node.id, [nameOf(node), node.note || node.role, tally, node.ballot?.[0] > 0 && !node.note?.includes("(") && `ballot (${node.ballot[0]}, n${node.ballot[1]})`].filter(Boolean).join(", ")),
    },
    mark("circle", "halo", { class: "focus", r: round(ring + 6) }),
    panel.isOpen && !votes && typeof node.timer === "number" && mark("g", "timer", { class: `timer${node.timer < 1 ? " is-running" : ""}` },
      mark("circle", "track", { r: round(r * 1.15), class: "track" }),
      mark("circle", "left", { r: round(r * 1.15), pathLength: 1, "stroke-dashoffset": round(100 * (1 - node.timer)) / 100, class: "left" })),
    votes && mark("g", "votes", { class: "votes", "stroke-width": round(r * 0.17) }, cluster.nodes.map((_, index) => mark("circle", index, {
      r: round(ring), pathLength: cluster.nodes.length, "stroke-dasharray": `0.84 ${cluster.nodes.length}`, "stroke-dashoffset": -index - 0.08, class: index < votes.length ? "is-cast" : null,
    }))),
    mark("circle", "body", { class: "body", r: round(r) }),
    r >= 11 && words("name", 0, tally && holdsTally ? -r * 0.04 : Math.max(13, r * 0.56) * 0.36, r < 15 ? nameOf(node).replace(/^n(?=\d\d)/, "") : nameOf(node), "centred node-name", round(Math.max(13, r * 0.56))),
    tally && words("tally", holdsTally ? 0 : ring + 18, holdsTally ? Math.max(13, r * 0.46) : 5, r > 27 ? tally : tally.replace(" of ", "/"), `centred ${holdsTally ? "tally" : "strong halo"}`, round(Math.max(13, r * 0.33))),
    note && words("note", note.x - x, note.y - y + note.font * 0.3, note.text, `centred strong halo${node.state === "up" && !node.tone ? "" : " is-bad"}`, note.font));
  });
}

function clientOf({ scene: { client }, layout }) {
  if (!client) return [];
  const { width, height } = layout.client;
  return [
    client.node && !layout.isPhone && mark("path", "line", { class: "client-line", d: curve(wayOf(layout, "client", client.node)) }),
    group("card", layout.client, { class: `card${client.tone ? " is-bad" : ""}`, "data-outcome-shown": client.outcome },
      box("box", 1, 0, width - 2, height, 12),
      words("name", 14, 21, client.title ?? "transfer", "note", 13),
      words("outcome", width - 14, 21, client.outcome, "ended outcome", 14),
      words("text", 14, 47, client.text, "amount", Math.max(13, Math.min(20, (width - 28) / widthOf(client.text, 1))))),
  ];
}

/** Where a way crosses the lane above a phone's open cluster; otherwise its middle. */
function shareInLane(way, { lane, panels }) {
  if (!lane) return 0.5;
  const y = [...panels.values()].find(({ isOpen }) => isOpen).y - lane / 2 - 3;
  const distance = (share) => Math.abs(pointOn(way, share).y - y);
  return Array.from({ length: 49 }, (_, index) => (index + 1) / 50).reduce((best, share) => (distance(share) < distance(best) ? share : best));
}

/** The place on a way, near `wanted`, at which a box of this size covers the least of the boxes that are `taken`, and how much. */
function freeShare(way, wanted, size, taken) {
  const places = [wanted, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8].map((share) => ({ share, covered: overlap({ ...pointOn(way, share), ...size }, taken) }));
  const cost = ({ share, covered }) => covered + 300 * Math.abs(share - wanted);
  return places.reduce((best, place) => (cost(place) < cost(best) ? place : best));
}

const linkOf = ({ from, to }) => [from, to].sort().join();
const heightOf = ({ cargo = [] }) => PILL_HEIGHT + 3 + cargo.length * (CARGO_HEIGHT + 5);
const total = (stack) => stack.reduce((sum, message) => sum + heightOf(message), 0);

/**
 * Gives each message its `way`, its `label` and its `share` of the way, and the `stack` of those that rest with it. In a
 * crowded ring, a message that is old, or a copy for which there is no room, is only a dot.
 */
function placeMessages(scene, layout) {
  const isForDead = ({ to }) => layout.nodes.get(to).cluster.nodes.some(({ id, state }) => id === to && state === "down");
  const messages = (scene.messages ?? [])
    .filter(({ from, to, look }) => look === "twopc" || look === "client" || layout.nodes.get(from).panel.isOpen || layout.nodes.get(to).panel.isOpen)
    .map((message) => {
      const home = layout.nodes.get(message.from === "client" ? message.to : message.from);
      const isLocal = message.look !== "twopc" && message.look !== "client";
      const isCrowded = scene.waits ? home.r < 50 : isLocal && home.cluster.nodes.length > 3;
      const label = (isCrowded && (scene.waits || home.panel.width < 700) && message.short) || message.label;
      const font = home.r > 40 || message.look === "twopc" ? 16 : 14;
      const width = widthOf(label, font) + (scene.waits ? 44 : 22);
      const isRingFull = isCrowded && !scene.waits;
      const isDot = message.isOld ? isRingFull || home.panel.width < 440 : isRingFull && isForDead(message);
      return { ...message, home, isLocal, isCrowded, label, font, width, isDot, way: wayOf(layout, message.from, message.to) };
    });
  const taken = [
    ...layout.obstacles, ...scene.clusters.flatMap(({ nodes }) => nodes.map((node) => noteOf(node, layout))).filter(Boolean),
    ...scene.clusters.filter(({ id }) => layout.panels.get(id).isOpen)
      .flatMap(({ nodes }) => nodes.flatMap((a, index) => nodes.slice(index + 1).map((b) => linkNoteOf(a, b, scene, layout)))).filter(Boolean),
    ...messages.filter(({ isDot }) => !isDot).map(({ way }) => ({ ...pointOn(way, 0.97), width: 18, height: 18 })),
  ];
  const lengthOf = ({ way, cargo }) => Math.hypot(way[3].x - way[0].x, way[3].y - way[0].y) + (cargo?.length ? 1e4 : 0);
  const wordsOf = ({ home, label, cargo, lost }) => [home.cluster.id, label, cargo, lost].join();
  const written = new Set();
  for (const message of messages.toSorted((a, b) => lengthOf(b) - lengthOf(a))) {
    if (message.stack || message.isDot) continue;
    const { way, look, isLocal, isCrowded } = message;
    const stack = messages.filter((other) => linkOf(other) === linkOf(message) && !other.isDot);
    const widths = stack.flatMap(({ width, cargo = [], font }) => [width, ...cargo.map((text) => widthOf(text, font) + 18)]);
    const size = { width: Math.max(...widths) + 6, height: total(stack) };
    const wanted = isLocal ? 0.5 : look === "client" && !layout.lane ? 0.5 + (message.to === "client" ? 0.15 : -0.15) : shareInLane(way, layout);
    const isFixed = scene.waits || look === "twopc" || (layout.lane > 0 && look === "client");
    // What hangs on a single pill is above the link.
    const raised = way.map(({ x, y }) => ({ x, y: y - (stack.length === 1 ? (size.height - PILL_HEIGHT - 3) / 2 : 0) }));
    const { share, covered } = isFixed ? { share: wanted, covered: 0 } : freeShare(raised, wanted, size, taken);
    const isDot = isCrowded && covered > COVERED_MAX && stack.every((other) => written.has(wordsOf(other)));
    for (const other of stack) {
      Object.assign(other, isDot ? { isDot } : { stack, share: other.from === message.from ? share : 1 - share });
      written.add(wordsOf(other));
    }
    if (!isDot) taken.push({ ...pointOn(raised, share), ...size });
  }
  for (const message of messages.filter(({ isDot }) => isDot)) {
    const { share } = freeShare(message.way, message.isOld ? 0.7 : 0.5, { width: DOT + 4, height: DOT + 4 }, taken);
    Object.assign(message, { share, stack: [message], cargo: [], width: DOT });
    taken.push({ ...pointOn(message.way, share), width: DOT, height: DOT });
  }
  return messages;
}

/** Pills rest halfway, one above the other if they share a link. `way` lets picture.js move them from end to end. */
function messagesOf({ scene, layout, pick }) {
  const trails = new Map();
  const pills = placeMessages(scene, layout).map((message) => {
    const { id, from, to, cargo = [], look = "ask", lost, home, way, share, stack, label, font, width, isDot, isOld } = message;
    const hue = (((home.cluster.hue ?? scene.clusters.indexOf(home.cluster) + 1) - 1) % 6) + 1;
    const height = isDot ? DOT : PILL_HEIGHT;
    const middle = pointOn(way, share);
    const lift = total(stack.slice(0, stack.indexOf(message) + 1)) - (total(stack) + PILL_HEIGHT + 3 + cargo.length * (CARGO_HEIGHT + 5) * Number(stack.length === 1)) / 2;
    const [dx, dy] = [way[3].x - way[0].x, way[3].y - way[0].y];
    // On an arc, a second pill goes below the first, because the arc's label is above.
    const drop = look === "twopc" && !layout.isPhone ? (total(stack) - heightOf(message)) / 2 : 0;
    // Waiting messages queue along a steep link, and the queue stays inside the picture.
    const slide = scene.waits && Math.abs(dy) > Math.abs(dx) / 2 ? (0.6 * lift * dx) / dy : 0;
    const rest = scene.waits ? Math.max(total(stack) / 2, Math.min(layout.height - total(stack) / 2 - 4, middle.y)) : middle.y + drop;
    // In a phone's lane, the client's message keeps left and the others right.
    const sharesLane = layout.lane > 0 && !message.isLocal && ["client", "twopc"].every((kind) => scene.messages.some((other) => other.look === kind));
    const [left, right] = !sharesLane ? [0, layout.width] : look === "client" ? [0, LANE_SPLIT] : [LANE_SPLIT + 4, layout.width];
    const place = { x: Math.max(left + width / 2, Math.min(right - width / 2, middle.x + slide)), y: rest + lift };
    const side = scene.waits ? Math.sign(dx) || 1 : 0;
    const attributes = { "data-hue": message.hue ?? hue, "data-look": look, "data-lost": lost ? "" : null, "data-old": isOld ? "" : null };
    const [tail, head] = [pointOn(way, 0.98), way[3]];
    if (!isOld || !trails.has(`${from}>${to}`)) trails.set(`${from}>${to}`, mark("g", `trail ${from}>${to}`, { ...attributes, class: "trail" },
      mark("path", "line", { d: curve(way) }),
      mark("path", "head", {
        class: "head", d: lost ? "M-16 -7l14 14M-16 7l14 -14" : "M-11 -6L0 0L-11 6z",
        transform: `translate(${round(head.x)} ${round(head.y)}) rotate(${round((Math.atan2(head.y - tail.y, head.x - tail.x) * 180) / Math.PI)})`,
      })));
    const pill = group(id, place, { ...attributes, class: "pill", "data-tone": message.tone, "data-message": message.type ?? "", ...pick("message", id, message.title ?? MEANINGS[message.type] ?? label) },
      cargo.map((text, index) => group(index, { x: 0, y: -(index + 1) * (CARGO_HEIGHT + 5) - 1 }, { class: "cargo" },
        mark("path", "string", { d: `M0 0v${CARGO_HEIGHT}` }),
        box("box", -widthOf(text, font) / 2 - 9, -CARGO_HEIGHT / 2, widthOf(text, font) + 18, CARGO_HEIGHT, 5),
        words("text", 0, font * 0.36, text, "centred", font))),
      box("box", -width / 2, -height / 2, width, height, look === "twopc" ? 3 : height / 2),
      scene.waits && !isDot && mark("path", "arrow", {
        class: "arrow", d: "M-7 0H7M2 -5L7 0L2 5", transform: `translate(${round(side * (width / 2 - 17))} 0) rotate(${round((Math.atan2(dy, dx) * 180) / Math.PI)})`,
      }),
      !isDot && words("label", -11 * side, font * 0.35, label, "centred", font));
    return { ...pill, trip: { way, share, place, lost } };
  });
  return [...trails.values(), ...pills];
}

/** The nodes, each with its timer or its count of votes, and the words beside it. */

import { classes, flag, group, mark, nameOf, round, widthOf, words } from "../marks.js";
import { ballotText } from "../notation.js";

/** A node of this radius has room for three lines. */
const ROOMY = 33;
const TIMER_RUNS = 0.75;
const TALLIES = { promised: "promises", accepted: "heard", confirm: "confirm" };

const countsOf = ({ counts, role }) => counts ?? (role === "candidate" ? "promised" : "accepted");

/**
 * What the ring around a node measures, as a figure and a word; empty if that is of no interest. It counts what the node
 * has heard, and more nodes may have promised or accepted than that.
 */
function gaugeOf(node, size) {
  const { votes, timer, timerMs } = node;
  if (votes && size > 1) return [`${votes.length} of ${size}`, TALLIES[countsOf(node)]];
  if (timerMs === undefined || timer >= TIMER_RUNS) return [];
  return timerMs > 0 ? [`${timerMs} ms`, "left"] : ["election", "timeout"];
}

function noteText(node, { r, isTop, isHigh, panel, cluster }, layout) {
  const { note, votes } = node;
  // An arc would cut a long note on the top node. Its followers show the ballot too.
  const whole = isTop && layout.avoids && note.startsWith("leader, ballot") ? "leader" : note;
  const text = panel.width < 620 || isHigh ? whole.replace(", ballot", "") : whole;
  // A small node's colour says that it leads or stands, so its note can say what it counts.
  const [, word] = votes && r < ROOMY ? gaugeOf(node, cluster.nodes.length) : [];
  if (!word || word === "heard") return text;
  const counted = `${votes.length} ${votes.length === 1 ? word.replace(/s$/, "") : word}`;
  return text.replace(/^(timed out, |forced, )?(leader|candidate)/, counted);
}

/** The words beside a node, and the box that they take; null if there are none. */
export function noteOf(node, layout) {
  const place = layout.nodes.get(node.id);
  const { x, y, r, isTop, isHigh, panel, cluster } = place;
  if (!node.note || !panel.isOpen || (isTop && layout.lane > 0 && node.note === "leader")) return null;
  const font = r > 40 ? 16 : 14;
  const text = noteText(node, place, layout);
  const width = widthOf(text, font) + 8;
  // On a phone, messages from other clusters come in from above.
  const isAbove = (isTop && !layout.lane) || (isHigh && !panel.hasCornerCard);
  // A note at a side of the ring keeps clear of the links to the neighbours.
  const outward = isHigh ? Math.sign(x - layout.nodes.get(cluster.nodes[0].id).x) * Math.max(0, width / 2 - r) : 0;
  const [left, right] = [panel.x + width / 2 + 2, panel.x + panel.width - width / 2 - 2];
  return {
    text,
    font,
    width,
    height: font + 2,
    x: Math.max(left, Math.min(right, x + outward)),
    y: y + (isAbove ? -1 : 1) * (r * 1.2 + 7 + font / 2),
  };
}

export const nodesOf = (cluster, panel, context) =>
  cluster.nodes.map((node) => nodeOf(node, cluster.nodes.length, panel, context));

function titleOf(node, gauge) {
  const hasBallot = node.ballot?.[0] > 0 && !node.note?.includes("(");
  const facts = [
    nameOf(node),
    node.note || node.role,
    gauge[1] === "heard" ? `has heard that ${gauge[0]} have accepted` : gauge.join(" "),
    hasBallot && `ballot ${ballotText(node.ballot)}`,
  ];
  const ring = typeof node.timer === "number" ? ". The ring is its election timer, which each heartbeat winds up." : "";
  return facts.filter(Boolean).join(", ") + ring;
}

const isInTrouble = ({ state, isPlanned, tone, isHurt }) => (state !== "up" && !isPlanned) || tone === "bad" || isHurt;

function nodeOf(node, size, { isOpen }, { layout, pick }) {
  const { x, y, r } = layout.nodes.get(node.id);
  const isUp = node.state === "up";
  const gauge = isOpen ? gaugeOf(node, size) : [];
  const hasVotes = node.votes && gauge.length > 0;
  const note = noteOf(node, layout);
  const attributes = {
    class: "node",
    "data-node": node.id,
    "data-state": node.state,
    "data-role": node.role,
    "data-lead": flag(node.role === "leader" && isUp),
    "data-hue": node.hue,
    "data-tone": node.tone,
    "data-planned": flag(node.isPlanned),
  };
  return group(
    node.id,
    { x, y },
    { ...attributes, ...pick("node", node.id, titleOf(node, gauge)) },
    mark("circle", "halo", { class: "focus", r: round(r * 1.2 + 6) }),
    hasVotes ? votesOf(node.votes.length, size, r, countsOf(node)) : isOpen && timerOf(node.timer, r),
    mark("circle", "body", { class: "body", r: round(r) }),
    r >= ROOMY && gauge.length > 0
      ? threeLinesOf(nameOf(node), gauge, r)
      : lettersOf(fittingName(node, r, layout), hasVotes ? gauge[0] : "", r),
    note &&
      words(
        "note",
        note.x - x,
        note.y - y + note.font * 0.3,
        note.text,
        classes("centred strong halo", { "is-bad": isInTrouble(node) }),
        note.font,
      ),
  );
}

const timerOf = (left, r) =>
  typeof left === "number" &&
  mark(
    "g",
    "timer",
    { class: classes("timer", { "is-running": left < TIMER_RUNS }) },
    mark("circle", "track", { r: round(r * 1.15), class: "track" }),
    mark("circle", "left", {
      r: round(r * 1.15),
      pathLength: 1,
      "stroke-dashoffset": round(100 * (1 - left)) / 100,
      class: "left",
    }),
  );

const votesOf = (cast, size, r, counts) =>
  mark(
    "g",
    "votes",
    { class: "votes", "data-counts": counts, "stroke-width": round(r * 0.17) },
    Array.from({ length: size }, (_, index) =>
      mark("circle", index, {
        r: round(r * 1.2),
        pathLength: size,
        "stroke-dasharray": `0.84 ${size}`,
        "stroke-dashoffset": -index - 0.08,
        class: index < cast ? "is-cast" : null,
      }),
    ),
  );

const threeLinesOf = (name, [figure, word], r) => [
  words("name", 0, -r * 0.3, name, "centred node-name", round(r * 0.48)),
  words("tally", 0, r * 0.15, figure, "centred tally", round(r * 0.37)),
  words("counts", 0, r * 0.5, word, "centred tally is-word", round(Math.max(11.5, r * 0.29))),
];

/** A small node has no room for "n10". Then all small ones show only their numbers. */
const fittingName = (node, r, { nodes }) =>
  r < 15 && nodes.size > 9 ? nameOf(node).replace(/^n(?=\d)/, "") : nameOf(node);

/** The name, and below it the tally. A small node has its tally beside it. */
function lettersOf(name, tally, r) {
  const holdsTally = r > 19;
  const font = Math.max(13, r * 0.56);
  const [x, y] = holdsTally ? [0, Math.max(13, r * 0.46)] : [r * 1.2 + 18, 5];
  return [
    r >= 11 && words("name", 0, tally && holdsTally ? -r * 0.04 : font * 0.36, name, "centred node-name", round(font)),
    words(
      "tally",
      x,
      y,
      r > 27 ? tally : tally.replace(" of ", "/"),
      `centred ${holdsTally ? "tally" : "strong halo"}`,
      round(Math.max(13, r * 0.33)),
    ),
  ];
}

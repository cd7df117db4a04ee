/** The nodes, each with its timer or its count of votes, and the words beside it. */

import { classes, flag, group, mark, nameOf, round, widthOf, words } from "../marks.js";
import { ballotText } from "../notation.js";

function noteText({ note }, { isTop, isHigh, panel }, layout) {
  // An arc would cut a long note on the top node. Its followers show the ballot too.
  const whole = isTop && layout.avoids && note.startsWith("leader, ballot") ? "leader" : note;
  return panel.width < 620 || isHigh ? whole.replace(", ballot", "") : whole;
}

/** The words beside a node, and the box that they take; null if there are none. */
export function noteOf(node, layout) {
  const place = layout.nodes.get(node.id);
  const { x, y, r, isTop, isHigh, panel, cluster } = place;
  if (!node.note || !panel.isOpen || (isTop && layout.lane > 0 && node.note === "leader")) return null;
  const font = r > 40 ? 16 : 14;
  const text = noteText(node, place, layout);
  const width = widthOf(text, font) + 8;
  const isAbove = isTop || (isHigh && !panel.hasCornerCard);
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

function titleOf(node, tally) {
  const hasBallot = node.ballot?.[0] > 0 && !node.note?.includes("(");
  return [nameOf(node), node.note || node.role, tally, hasBallot && `ballot ${ballotText(node.ballot)}`]
    .filter(Boolean)
    .join(", ");
}

function nodeOf(node, size, { isOpen }, { layout, pick }) {
  const { x, y, r } = layout.nodes.get(node.id);
  const isUp = node.state === "up";
  const tally = isOpen && node.votes ? `${node.votes.length} of ${size}` : "";
  const note = noteOf(node, layout);
  const attributes = {
    class: "node",
    "data-node": node.id,
    "data-state": node.state,
    "data-role": node.role,
    "data-lead": flag(node.role === "leader" && isUp),
    "data-hue": node.hue,
    "data-tone": node.tone,
  };
  return group(
    node.id,
    { x, y },
    { ...attributes, ...pick("node", node.id, titleOf(node, tally)) },
    mark("circle", "halo", { class: "focus", r: round(r * 1.2 + 6) }),
    tally ? votesOf(node.votes.length, size, r) : isOpen && timerOf(node.timer, r),
    mark("circle", "body", { class: "body", r: round(r) }),
    lettersOf(nameOf(node), tally, r),
    note &&
      words(
        "note",
        note.x - x,
        note.y - y + note.font * 0.3,
        note.text,
        classes("centred strong halo", { "is-bad": !isUp || node.tone === "bad" || node.isHurt }),
        note.font,
      ),
  );
}

const timerOf = (left, r) =>
  typeof left === "number" &&
  mark(
    "g",
    "timer",
    { class: classes("timer", { "is-running": left < 0.75 }) },
    mark("circle", "track", { r: round(r * 1.15), class: "track" }),
    mark("circle", "left", {
      r: round(r * 1.15),
      pathLength: 1,
      "stroke-dashoffset": round(100 * (1 - left)) / 100,
      class: "left",
    }),
  );

const votesOf = (cast, size, r) =>
  mark(
    "g",
    "votes",
    { class: "votes", "stroke-width": round(r * 0.17) },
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

/** The name, and below it the tally. A small node has its tally beside it. */
function lettersOf(name, tally, r) {
  const holdsTally = r > 19;
  const font = Math.max(13, r * 0.56);
  const [x, y] = holdsTally ? [0, Math.max(13, r * 0.46)] : [r * 1.2 + 18, 5];
  return [
    r >= 11 &&
      words(
        "name",
        0,
        tally && holdsTally ? -r * 0.04 : font * 0.36,
        r < 15 ? name.replace(/^n(?=\d\d)/, "") : name,
        "centred node-name",
        round(font),
      ),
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

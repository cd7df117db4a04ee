/** A node's lane in a space-time diagram, whatever runs in it. */

import { flag, group, mark, nameOf, round, words } from "../marks.js";

/**
 * A node's disc at `nodeX`, and its line.
 * @param {{from: number, to: number, state?: string, role?: string, key?: number}[]} lane.stretches the line's pieces; it
 *   is broken where the node is not "up", and thick where it leads
 * @param {object} [lane.picks] the attributes that make the disc a control
 */
export function laneOf({ id, y, hue, r, nodeX, node, stretches, picks = {} }, ...children) {
  const attributes = {
    class: "node",
    "data-state": node.state === "unknown" ? "up" : node.state,
    "data-role": node.role,
    "data-lead": flag(node.role === "leader" && node.state === "up"),
    "data-tone": node.tone,
  };
  const pieces = stretches.map(({ from, to, state, role, key }, index) =>
    mark("path", key ?? index, {
      d: `M${round(from)} ${round(y)}H${round(to)}`,
      "data-state": state,
      "data-role": role,
    }),
  );
  return mark(
    "g",
    id,
    { class: "lane", "data-hue": hue },
    mark("g", "line", {}, pieces),
    group(
      "node",
      { x: nodeX, y },
      { ...attributes, ...picks },
      mark("circle", "halo", { class: "focus", r: round(r + 4) }),
      mark("circle", "body", { class: "body", r: round(r) }),
      words("name", 0, 5, nameOf(node), "node-name centred", round(Math.max(14, r * 0.7))),
    ),
    ...children,
  );
}

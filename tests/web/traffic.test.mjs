/** The traffic between clusters, on the stage of a bank at rest. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { marksOf } from "../../static/js/stage/drawing.js";
import { layOut } from "../../static/js/stage/layout.js";
import { widthOf } from "../../static/js/stage/marks.js";
import { pointOn } from "../../static/js/stage/ways.js";

/** In each cluster the node at the place `leads` is the leader, and all leaders talk with each other. */
function sceneOf(count, size, leads, hasForm) {
  const clusters = Array.from({ length: count }, (_, index) => ({
    id: index + 1,
    holds: `accounts ${3000 * index + 1}–${3000 * index + 3000}`,
    nodes: Array.from({ length: size }, (__, place) => ({ id: size * index + place + 1, state: "up", note: place === leads ? "leader" : "" })),
  }));
  const leaders = clusters.map(({ nodes }) => nodes[leads].id);
  const rates = Object.fromEntries(leaders.flatMap((from) => leaders.filter((to) => to !== from).map((to) => [`${from}>${to}`, 5])));
  return { clusters, rates, messages: [], hasBand: hasForm, hasForm };
}

const withLogs = (scene) => ({ ...scene, clusters: scene.clusters.map((cluster) => ({ ...cluster, slots: [1] })) });

/** All marks, each with the place of its origin in the picture. */
const placed = (marks, origin = [0, 0]) => marks.filter(({ tag }) => tag).flatMap((mark) => {
  const [x = 0, y = 0] = mark.attributes.place?.match(/-?[\d.]+/g).map(Number) ?? [];
  const at = [origin[0] + x, origin[1] + y];
  return [{ ...mark, at }, ...placed(mark.children, at)];
});

function boxOf({ attributes: { x, y, class: names, "font-size": size }, children: [text], at }) {
  const width = widthOf(text, size);
  const left = at[0] + x - (names.includes("centred") ? width / 2 : 0);
  return { text, left, right: left + width, top: at[1] + y - 0.8 * size, bottom: at[1] + y + 0.25 * size };
}

function pointsOf(path) {
  const pieces = [...path.matchAll(/[MLQC]([^MLQC]+)/g)].map(([, pairs]) => [...pairs.matchAll(/(\S+) (\S+)/g)].map(([, x, y]) => ({ x: Number(x), y: Number(y) })));
  return pieces.slice(1).flatMap((piece, index) => {
    const way = [pieces[index].at(-1), ...piece];
    const steps = Math.ceil(Math.hypot(way[0].x - way.at(-1).x, way[0].y - way.at(-1).y) / 8) + 1;
    return Array.from({ length: steps }, (_, step) => pointOn(way, step / steps));
  });
}

const BANKS = [[2, 1], [2, 3], [3, 1], [3, 3], [3, 5], [4, 2], [4, 3], [5, 3], [8, 3]];

for (const [width, height] of [[1240, 540], [940, 430], [730, 800], [440, 600]]) {
  test(`no traffic runs through words, or through the page's form, at a width of ${width}`, () => {
    let paths = 0;
    for (const [count, size] of BANKS) {
      for (const scene of Array.from({ length: size }, (_, leads) => [true, false].map((hasForm) => sceneOf(count, size, leads, hasForm))).flat()) {
        // Without the form, the second cluster is opened, and so has its logs beside its ring.
        const layout = scene.hasForm ? layOut(scene, width, height) : layOut(withLogs(scene), width, height, 2);
        for (const panel of layout.panels.values()) if (panel.log) panel.log.slots = [];
        const marks = placed(marksOf(scene, layout, new Set()));
        const boxes = marks.filter(({ tag, key }) => tag === "text" && key !== "rate").map(boxOf);
        boxes.push({ text: "the form", left: 0, right: width, top: -Infinity, bottom: Math.max(0, layout.top - 18) });
        for (const { attributes } of marks.filter((mark) => mark.attributes.class === "arc is-faint")) {
          paths += 1;
          for (const { x, y } of pointsOf(attributes.d)) {
            const hit = boxes.find(({ left, right, top, bottom }) => left < x && x < right && top < y && y < bottom);
            assert.equal(hit?.text, undefined, `${count} × ${size}: ${hit?.text} at ${x}, ${y}`);
          }
        }
      }
    }
    assert.ok(paths > 0);
  });
}

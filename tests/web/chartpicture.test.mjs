/** A chart that is saved as an image includes its title, legend and units. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { pictureOf } from "../../static/js/charts/chartpicture.js";

/** A canvas that records what is drawn on it. Every character is 10 pixels wide. */
function fakeCanvas(width, height) {
  const drawCalls = [];
  const context = {
    fillRect: (...box) => drawCalls.push(["box", context.fillStyle, ...box]),
    fillText: (text, x, y) => drawCalls.push(["text", text, x, y]),
    drawImage: (image, x, y) => drawCalls.push(["image", image, x, y]),
    measureText: (text) => ({ width: 10 * text.length }),
  };
  return { width, height, drawCalls, getContext: () => context };
}

test("title, legend and units are drawn above or below the chart, never on top of it", () => {
  const chart = { width: 800, height: 400 };
  const captions = {
    title: "Latency in milliseconds", note: "Benchmark 5: default", x: "seconds since measuring began",
    lines: [["p50", "green"], ["p99", "red"]],
  };
  const picture = pictureOf(fakeCanvas, chart, captions, { ground: "white", text: "black", muted: "grey", font: "Inter", ratio: 2 });
  const texts = picture.drawCalls.filter(([kind]) => kind === "text");
  assert.deepEqual(texts.map(([, text]) => text), [
    captions.title, captions.note, "p50", "p99", captions.x,
  ]);
  const [, , left, top] = picture.drawCalls.find(([kind]) => kind === "image");
  assert.equal(left, 0);
  for (const [, text, x, y] of texts) {
    assert.ok(y < top || y > top + chart.height, text);
    assert.ok(y < picture.height && x >= 0, text);
  }
  const boxes = picture.drawCalls.filter(([kind]) => kind === "box");
  assert.deepEqual(boxes[0], ["box", "white", 0, 0, picture.width, picture.height]);
  assert.deepEqual(boxes.slice(1).map(([, colour]) => colour), ["green", "red"]);
  const [[, firstLabel, firstX], [, , secondX]] = texts.filter(([, text]) => text.startsWith("p"));
  assert.ok(secondX > firstX + 10 * firstLabel.length, "labels do not overlap");
});

/** The colours of the clusters, in both themes. Distances and hues are those of Oklab. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const tokens = readFileSync(new URL("../../static/css/tokens.css", import.meta.url), "utf8");
const TO_CONES = [[0.4122, 0.5363, 0.0514], [0.2119, 0.6807, 0.1074], [0.0883, 0.2817, 0.63]];
const TO_LAB = [[0.2105, 0.7936, -0.0041], [1.978, -2.4286, 0.4506], [0.0259, 0.7828, -0.8087]];
const times = (matrix, vector) => matrix.map((row) => row.reduce((sum, x, index) => sum + x * vector[index], 0));

function oklab(hex) {
  const linear = hex.match(/../g).map((byte) => ((parseInt(byte, 16) / 255 + 0.055) / 1.055) ** 2.4);
  return times(TO_LAB, times(TO_CONES, linear).map(Math.cbrt));
}

for (const [theme, name] of ["light", "dark"].entries()) {
  test(`twelve clusters have colours of their own in the ${name} theme, and none is near red`, () => {
    const colours = [...tokens.matchAll(/--c\d+: light-dark\(#(\w+), #(\w+)\)/g)].map((one) => oklab(one[theme + 1]));
    assert.equal(colours.length, 12);
    colours.forEach((colour, index) => {
      const hue = ((Math.atan2(colour[2], colour[1]) * 180) / Math.PI + 360) % 360;
      assert.ok(hue > 60 && hue < 305, `cluster ${index + 1} has the hue ${hue}`);
      colours.slice(0, index).forEach((other, otherIndex) => {
        const distance = Math.hypot(...colour.map((x, axis) => x - other[axis]));
        assert.ok(distance > 0.075, `clusters ${otherIndex + 1} and ${index + 1} are ${distance} apart`);
      });
    });
  });

  test(`none of the first six clusters has the hue of the followed transfer in the ${name} theme`, () => {
    const hueAfter = (start) => {
      const [, a, b] = oklab(/#(\w+), #(\w+)/.exec(tokens.slice(tokens.indexOf(start)))[theme + 1]);
      return (Math.atan2(b, a) * 180) / Math.PI;
    };
    for (const cluster of [1, 2, 3, 4, 5, 6])
      assert.ok(Math.abs(hueAfter(`--c${cluster}:`) - hueAfter('[data-tint="1"]')) > 25, `cluster ${cluster}`);
  });
}

/** The seats of a replay's accounts. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { Seating } from "../../static/js/map/flowers.js";

const DOTS = 900;
const dots = Array.from({ length: DOTS }, (_, dot) => dot);
const hubs = dots.slice(0, 6);
const follows = dots.map((dot) => (dot < hubs.length || dot % 5 === 0 ? -1 : dot % hubs.length));
const cast = { dots, hubs, follows, first_partners: follows, opened: dots.map(() => 0.5) };
const frameOf = (ownerOf) => ({ owners: dots.map(ownerOf), sizes: [0, 0, 0], hub_loads: [600, 300, 200, 100, 50, 9] });
const FRAMES = [(dot) => (dot < 700 ? 1 + (dot % 2) : 0), (dot) => (dot % 6 === 5 ? 3 : 1 + (dot % 2))].map(frameOf);
const apart = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);

function layouts(box, leadMs = 0) {
  let seating;
  return FRAMES.map((frame) => {
    seating = new Seating(cast, frame, seating);
    return seating.layout({ clusters: [1, 2, 3] }, box, { departuresMs: 500, leadMs, spanMs: 1_000 });
  });
}

for (const box of [{ width: 1240, height: 400, unit: 15 }, { width: 370, height: 400, unit: 12 }]) {
  test(`at ${box.width} px, accounts stand in their clusters, apart, and followers with their hubs`, () => {
    layouts(box).forEach((layout, epoch) => {
      const { owners } = FRAMES[epoch];
      const seats = dots.map((dot) => layout.seat(dot, owners[dot]));
      for (const dot of dots.filter((one) => owners[one])) {
        const land = layout.lands.get(owners[dot]);
        assert.ok(apart(seats[dot], land) < land.r);
        const isClear = (other) => apart(other, seats[dot]) > 0.9 * (other.r + seats[dot].r);
        assert.ok(seats.slice(0, dot).every(isClear), `dot ${dot}`);
        const disc = layout.discs[follows[dot]];
        if (disc) assert.ok(apart(seats[dot], disc) < disc.r);
      }
      assert.ok(seats.every(({ r }, dot) => (r > 0) === (owners[dot] > 0)));
    });
  });
}

test("only accounts that move fly, and newcomers come out of their first partner", () => {
  const [first, second] = layouts({ width: 1240, height: 400, unit: 15 }, 2_000);
  const [was, is] = FRAMES.map(({ owners }) => owners);
  const markOf = (dot) => ({ ...first.seat(dot, was[dot]), owner: was[dot] });
  const tripOf = (dot) => second.tripOf(dot, markOf(dot), second.seat(dot, is[dot]));
  assert.deepEqual(dots.filter((dot) => tripOf(dot).flies), dots.filter((dot) => was[dot] && was[dot] !== is[dot]));
  assert.deepEqual(tripOf(804).from, { ...second.seat(0, 1), r: 0 });
  const landed = Math.max(...dots.map(tripOf).filter(({ flies }) => flies).map(({ delay, ms }) => delay + ms));
  assert.ok(landed < tripOf(804).delay, "the moves come before the epoch");
});

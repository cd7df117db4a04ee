/** The clusters of a small map. In each, an account has the same seat, like an hour on a clock, so only one that moves flies. */

import { box, classes, flag, group, mark, round, words } from "../../stage/marks.js";

const PLACES = 4;
/** The hour at which each account sits. The accounts of a range are far apart. */
const HOURS = [10.5, 1.5, 4.5, 7.5, 11.5, 2.5, 5.5, 8.5, 0.5, 3.5, 6.5, 9.5];
/** The seats of a quarter of the dial, as shares of its radii. On an ellipse, those at the sides would be too close. */
const QUARTER = [
  [0.21, 1],
  [0.62, 0.88],
  [1, 0.55],
];
/** The least room between two dots. */
const DOT_GAP = 5;
/** How far a transfer's line may bend, as a share of its length. */
const BENDS = [0, 0.1, -0.1, 0.2, -0.2, 0.32, -0.32];
const SAMPLES = 24;
const CLEARANCE = 7;

/** A lower cluster has its heading at its foot, where no line passes. */
const isBelow = (cluster) => cluster > PLACES / 2;

/** An account's seat, from the middle of a dial with these radii. */
function offsetOf(account, rx, ry) {
  const hour = HOURS[account - 1];
  const [x, y] = QUARTER[Math.floor(Math.min(hour % 6, 6 - (hour % 6)))];
  return { x: (hour < 6 ? rx : -rx) * x, y: (hour < 3 || hour > 9 ? -ry : ry) * y };
}

/** A busy account has a larger dot. */
const growthOf = ({ load }) => Math.min(1.55, (load / 2) ** 0.3);

/** The largest usual radius at which no two dots touch, whichever of them share a cluster. */
function radiusWithin(accounts, rx, ry) {
  const fits = (one, other) => {
    const [a, b] = [one, other].map(({ id }) => offsetOf(id, rx, ry));
    return (Math.hypot(a.x - b.x, a.y - b.y) - DOT_GAP) / (growthOf(one) + growthOf(other));
  };
  return Math.min(...accounts.flatMap((one, index) => accounts.slice(0, index).map((other) => fits(one, other))));
}

function gridOf({ x, y, width, height }, { accounts }) {
  const isSmall = width < 520 || height < 300;
  const [gap, head, size] = isSmall ? [6, 27, 13] : [14, 40, 17];
  const cell = { width: (width - gap) / 2, height: (height - gap) / 2 };
  const cornerOf = (cluster) => ({
    x: x + ((cluster - 1) % 2) * (cell.width + gap),
    y: y + Math.floor((cluster - 1) / 2) * (cell.height + gap),
  });
  const most = Math.min(15, (cell.height - head) / 7.5);
  const [rx, ry] = [0.39 * cell.width, (cell.height - head) / 2 - 1.4 * most];
  const usual = Math.max(1, Math.min(most, radiusWithin(accounts, rx, ry)));
  const seatOf = (account, cluster) => {
    const [corner, offset] = [cornerOf(cluster), offsetOf(account, rx, ry)];
    return {
      x: corner.x + cell.width / 2 + offset.x,
      y: corner.y + (cell.height + (isBelow(cluster) ? -head : head)) / 2 + offset.y,
      r: round(usual * growthOf(accounts[account - 1])),
    };
  };
  const inside = { left: x, right: x + width, top: y + head, bottom: y + height - head };
  return { ...cell, head, size, usual, inside, cornerOf, seatOf };
}

/** Its bar has a block for each access. */
function groundOf({ id, load, isHot }, { figures }, { width, height, head, size, cornerOf }) {
  const unit = (width - 20) / figures.accesses;
  const [barY, nameY] = isBelow(id) ? [height - head + 1, height - 0.55 * size] : [head - size / 2 - 1, 1.25 * size];
  const blocks = Array.from({ length: load }, (_, index) =>
    box(index, 10 + index * unit, barY, unit - 1.5, size / 2, 1, "block"),
  );
  return group(
    id,
    cornerOf(id),
    { class: "shard-cluster", "data-hue": id, "data-hot": flag(isHot) },
    box("ground", 0, 0, width, height, 12, "area"),
    words("name", 10, nameY, `Cluster ${id}`, "cluster-name", size),
    words("load", width - 10, nameY, `${isHot ? "HOT · " : ""}load ${load}`, "ended load", size),
    blocks,
  );
}

/** The last place offers to add its cluster, or to remove it. */
function resizerOf({ canGrow, isFixed }, { width, height, size, cornerOf }, pick) {
  const attributes = pick("deed", canGrow ? "add" : "remove", canGrow ? "Add a cluster" : "Remove cluster 4");
  if (isFixed || !attributes.role) return null;
  const button = canGrow ? { x: 0, y: 0, width, height } : { x: width - 28, y: 2, width: 26, height: 26 };
  const [x, y] = [button.x + button.width / 2, button.y + button.height / 2 + 0.35 * size];
  return group(
    attributes["data-id"],
    cornerOf(PLACES),
    { class: "shard-resizer", ...attributes },
    box("body", button.x, button.y, button.width, button.height, 12, "body"),
    words("label", x, y, canGrow ? "+ Add a cluster" : "×", "centred strong", size),
  );
}

/** A transfer's line between two seats, as its control point and some points on it. */
function wayOf(from, to, bend) {
  const control = { x: (from.x + to.x) / 2 + bend * (from.y - to.y), y: (from.y + to.y) / 2 + bend * (to.x - from.x) };
  const between = (axis, t) => (1 - t) ** 2 * from[axis] + 2 * t * (1 - t) * control[axis] + t ** 2 * to[axis];
  const shares = Array.from({ length: SAMPLES }, (_, index) => (index + 1) / (SAMPLES + 1));
  return { control, points: shares.map((t) => ({ x: between("x", t), y: between("y", t) })) };
}

/** Lines can be counted only if they keep clear of other dots and of each other, so each takes the bend that does so best. */
function linesOf({ accounts, transfers }, { seatOf, inside }) {
  const seats = accounts.map(({ id, cluster }) => seatOf(id, cluster));
  const drawn = [];
  const near = (point, others) =>
    others.filter(({ x, y, r = 0 }) => Math.hypot(x - point.x, y - point.y) < r + CLEARANCE).length;
  return transfers.map(([payer, payee]) => {
    const [from, to] = [seats[payer - 1], seats[payee - 1]];
    const others = seats.filter((seat) => seat !== from && seat !== to);
    const costAt = (point) =>
      10 * near(point, others) +
      near(point, drawn) +
      3 * (point.y < inside.top || point.y > inside.bottom || point.x < inside.left || point.x > inside.right);
    const ways = BENDS.map((bend) => wayOf(from, to, bend));
    const costs = ways.map(({ points }, index) => points.reduce((sum, point) => sum + costAt(point), index));
    const { control, points } = ways[costs.indexOf(Math.min(...costs))];
    drawn.push(...points);
    return mark("path", `${payer} ${payee}`, {
      class: classes("shard-transfer", { "is-across": accounts[payer - 1].cluster !== accounts[payee - 1].cluster }),
      d: `M${round(from.x)} ${round(from.y)}Q${[control.x, control.y, to.x, to.y].map(round)}`,
    });
  });
}

function dotOf(id, cluster, attributes, { seatOf, usual }) {
  const seat = seatOf(id, cluster);
  return group(
    id,
    seat,
    { "data-hue": cluster, ...attributes },
    mark("circle", "hit", { class: "hit", r: seat.r + 4 }),
    mark("circle", "body", { class: "body", r: seat.r }),
    words("number", 0, 0.37 * usual, id, "centred", round(Math.max(11, 1.05 * usual))),
  );
}

/** Under hints, an account that has moved shows its epoch. Among many, there is no room for the whole word. */
function epochsOf({ accounts }, { seatOf }) {
  const moved = accounts.filter(({ epoch }) => epoch > 0);
  return moved.map(({ id, cluster, epoch }) => {
    const seat = seatOf(id, cluster);
    const label = words(
      "label",
      seat.r + 5,
      -0.5 * seat.r,
      `${moved.length > 2 ? "e" : "epoch "}${epoch}`,
      "strong halo",
      13,
    );
    return group(id, seat, { "aria-hidden": "true" }, label);
  });
}

function titleOf({ id, cluster, before, load, epoch }, { transfers }) {
  const partners = transfers.filter((pair) => pair.includes(id)).map((pair) => pair.find((other) => other !== id));
  const origin = before === cluster ? "" : `, moved from cluster ${before}`;
  return `Account ${id}, in cluster ${cluster}${origin}${epoch ? `, epoch ${epoch}` : ""}. Load ${load}, with ${partners.join(", ")}`;
}

/** An outline stays where an account was, or where the client has looked for it in vain. */
function vacanciesOf({ accounts, clusters, lookup }, grid) {
  const left = lookup?.hint ? [{ id: lookup.account, before: lookup.cluster }] : accounts;
  return left
    .filter(({ cluster, before }) => before !== cluster && before <= clusters.length)
    .map(({ id, before }) => ({
      ...dotOf(id, before, { class: "shard-vacancy", "aria-hidden": "true" }, grid),
      key: `${id} ${before}`,
    }));
}

export function clustersOf(scene, room, pick) {
  const [{ accounts }, grid] = [scene, gridOf(room, scene)];
  const looks = ({ id, cluster, before }) => ({ "is-moved": before !== cluster, "is-pointed": scene.pointed === id });
  const layers = {
    grounds: [...scene.clusters.map((cluster) => groundOf(cluster, scene, grid)), resizerOf(scene, grid, pick)],
    vacancies: vacanciesOf(scene, grid),
    transfers: linesOf(scene, grid),
    epochs: epochsOf(scene, grid),
    accounts: accounts.map((each) => {
      const attributes = {
        class: classes("shard-dot", looks(each)),
        ...pick("account", each.id, titleOf(each, scene)),
      };
      return dotOf(each.id, each.cluster, attributes, grid);
    }),
  };
  const marks = Object.entries(layers).map(([key, layer]) => mark("g", key, {}, layer));
  return { below: marks.slice(0, -1), dots: marks.at(-1), seatOf: grid.seatOf };
}

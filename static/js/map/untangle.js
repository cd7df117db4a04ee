/** Seats a few accounts so that their ties are short, and seldom pass behind a stranger. */

const SWEEPS = 6;
const DOTS_MAX = 48;
const SHRUNK = 0.85;
/** A tie keeps so many radii from the centre of a stranger, and an account so many from its neighbour's. */
const CLEAR = 1.5;
const APART = 2.7;

const distance = (a, b) => Math.sqrt((a.x - b.x) ** 2 + (a.y - b.y) ** 2);

/** From 0 to 1: how far `seat` is in the way from `a` to `b`, which bends gently towards `via`. */
function hindrance(seat, a, via, b) {
  const t = ((seat.x - a.x) * (b.x - a.x) + (seat.y - a.y) * (b.y - a.y)) / distance(a, b) ** 2;
  const at = (from, by, to) => (1 - t) * ((1 - t) * from + 2 * t * by) + t * t * to;
  return t > 0 && t < 1 ? Math.max(0, 1 - distance(seat, { x: at(a.x, via.x, b.x), y: at(a.y, via.y, b.y) }) / (CLEAR * seat.r)) : 0;
}

/** Changes `seats`. A dot swaps with another of its cluster, or takes a free one of `placesIn` it. */
export function untangle(seats, { ties, owners, bend, placesIn }) {
  const dots = [...new Set(ties.flat())];
  if (dots.length > DOTS_MAX) return;
  for (const dot of dots) {
    const { x, y, r } = seats[dot];
    seats[dot] = { x, y, r: SHRUNK * r };
  }
  const edges = ties.flatMap((ends) => (ends.length === 2 ? [ends] : ends.map((dot, index) => [dot, ends.at(index - 1)])));
  const costOf = (movers, care) => edges.reduce((sum, [from, to]) => {
    const [a, b] = [seats[from], seats[to]];
    const via = bend(owners[from], owners[to], a, b);
    const near = movers.includes(from) || movers.includes(to) ? dots : movers;
    return near.reduce((cost, dot) => cost + (dot === from || dot === to ? 0 : care * a.r * hindrance(seats[dot], a, via, b)), sum + distance(a, b));
  }, 0);
  for (let sweep = 0; sweep < SWEEPS; sweep += 1) {
    // At first only length counts, which sorts the dots roughly.
    const care = 2 * sweep ** 2;
    const attempt = (movers, places) => {
      const [cost, before] = [costOf(movers, care), movers.map((dot) => seats[dot])];
      const put = (all) => movers.forEach((dot, index) => (seats[dot] = { x: all[index].x, y: all[index].y, r: before[index].r }));
      put(places);
      if (costOf(movers, care) >= cost) put(before);
    };
    for (const dot of dots) {
      const others = dots.filter((other) => other !== dot && owners[other] === owners[dot]);
      for (const other of others) attempt([dot, other], [seats[other], seats[dot]]);
      const isFree = (place) => others.every((other) => distance(place, seats[other]) > APART * seats[dot].r);
      if (sweep > 1) for (const place of placesIn(owners[dot]).filter(isFree)) attempt([dot], [place]);
    }
  }
}

/**
 * Where the vertices of a small hypergraph sit. A force layout would shift every vertex after each move. Here only the
 * vertices that changed sides look for a new seat, so the eye sees what moved.
 */

const GRID = 24;
const TRIES = 6;
const SWEEPS = 4;

const distance = (a, b) => Math.sqrt((a.x - b.x) ** 2 + (a.y - b.y) ** 2);
const turn = (a, b, c) => Math.sign((b.x - a.x) * (c.y - a.y) - (b.y - a.y) * (c.x - a.x));
const crosses = (a, b, c, d) => turn(a, b, c) * turn(a, b, d) < 0 && turn(c, d, a) * turn(c, d, b) < 0;

export function distanceToLine(point, a, b) {
  const along = Math.max(0, Math.min(1, ((point.x - a.x) * (b.x - a.x) + (point.y - a.y) * (b.y - a.y)) / (distance(a, b) ** 2 || 1)));
  return distance(point, { x: a.x + along * (b.x - a.x), y: a.y + along * (b.y - a.y) });
}

export class Seating {
  /**
   * @param {{pins: number[], weight: number}[]} nets
   * @param {number[]} radii of each vertex
   * @param {{x: number, y: number, width: number, height: number}[]} rooms of each vertex
   * @param {number} spacing the distance that neighbours like
   */
  constructor(nets, radii, rooms, spacing) {
    Object.assign(this, { radii, rooms, spacing });
    const heaviest = Math.max(...nets.map(({ weight }) => weight));
    this.lines = nets.flatMap(({ pins, weight }) => (pins.length > 2 ? pins : pins.slice(1)).map((pin, index) => ({
      a: pin, b: pins.length > 2 ? pins[(index + 1) % pins.length] : pins[0], pull: 0.4 + weight / heaviest, isHull: pins.length > 2, pins,
    })));
  }

  /**
   * How bad it is for `vertex` to sit at `seat`: crowding, long nets, nets through vertices, and crossings. Most seats
   * are far worse than the best so far, so the counting stops at `enough`.
   */
  #cost(seats, vertex, seat, enough = Infinity) {
    const { radii, spacing, lines } = this;
    const grazing = (other, place, a, b, line) => {
      const room = radii[other] * (line.isHull ? 2.9 : 1.7);
      return line.pins.includes(other) ? 0 : 9 * Math.max(0, 1 - distanceToLine(place, a, b) / room);
    };
    let cost = 0;
    for (const [other, place] of seats.entries()) {
      if (other === vertex || !place) continue;
      const gap = Math.max(1, distance(seat, place) - radii[vertex] - radii[other]);
      cost += (0.42 * spacing / gap) ** 2 + (gap < 24 ? 40 : 0);
    }
    for (const line of lines) {
      if (cost > enough) break;
      const a = line.a === vertex ? seat : seats[line.a];
      const b = line.b === vertex ? seat : seats[line.b];
      if (!a || !b) continue;
      if (line.a !== vertex && line.b !== vertex) {
        cost += grazing(vertex, seat, a, b, line);
        continue;
      }
      cost += 0.55 * line.pull * distance(a, b) / spacing;
      for (const [other, place] of seats.entries()) if (place) cost += grazing(other, place, a, b, line);
      for (const { a: c, b: d } of lines) if (c !== vertex && d !== vertex && seats[c] && seats[d] && crosses(a, b, seats[c], seats[d])) cost += 0.7;
    }
    return cost;
  }

  /** The best seat for `vertex`, preferably close to `near`. */
  best(seats, vertex, near = null) {
    const { x, y, width, height } = this.rooms[vertex];
    const radius = Math.min(this.radii[vertex], width / 2, height / 2);
    const steps = (length) => Math.max(1, Math.min(13, Math.round((length - 2 * radius) / GRID)));
    const [columns, rows] = [steps(width), steps(height)];
    let best = { cost: Infinity };
    for (let column = 0; column <= columns; column += 1) {
      for (let row = 0; row <= rows; row += 1) {
        const seat = { x: x + radius + (width - 2 * radius) * column / columns, y: y + radius + (height - 2 * radius) * row / rows };
        const cost = this.#cost(seats, vertex, seat, best.cost) + (near ? 0.8 * distance(seat, near) / this.spacing : 0);
        if (cost < best.cost) best = { ...seat, cost };
      }
    }
    return best;
  }

  /** Seat the `movers` anew, several times over. The others keep their `seats`. */
  reseat(seats, movers, staysNear = true) {
    const result = seats.map((seat, vertex) => (movers.includes(vertex) ? null : seat));
    for (let sweep = 0; sweep < Math.min(SWEEPS, movers.length); sweep += 1) {
      for (const vertex of movers) result[vertex] = this.best(result, vertex, staysNear ? seats[vertex] : null);
    }
    return result;
  }

  /** Seats for all. Each try seats the vertices in another order; a graph of many nets gets fewer tries. */
  fresh() {
    const vertices = [...this.radii.keys()];
    const tries = vertices.slice(0, Math.max(1, Math.min(TRIES, Math.floor(3_000 / this.lines.length ** 2))))
      .map((first) => this.reseat(vertices.map(() => null), [...vertices.slice(2 * first), ...vertices.slice(0, 2 * first)], false));
    const total = (seats) => seats.reduce((sum, seat, vertex) => sum + this.#cost(seats, vertex, seat), 0);
    return tries.reduce((best, seats) => (total(seats) < total(best) ? seats : best));
  }
}

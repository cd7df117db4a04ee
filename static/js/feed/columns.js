/**
 * Rebuilds the events of a recording that was saved as a single HTML file. The file stores them by column, which
 * compresses better. `in_columns` in bankweb/observatory/saved_page.py writes this format.
 *
 * Events with the same kind and fields share a table. `order` holds the index of each event's table. `q` (sequence
 * number) and `ts` (time) are stored as differences from the previous event.
 */

export function fromColumns({ tables, order }) {
  const columns = tables.map((table) => Object.entries(table));
  const nextRow = tables.map(() => 0);
  let previous = { q: 0, ts: 0 };
  return order.map((tableIndex) => {
    const row = nextRow[tableIndex];
    const event = Object.fromEntries(columns[tableIndex].map(([name, values]) => [name, values[row]]));
    nextRow[tableIndex] += 1;
    event.q += previous.q;
    event.ts += previous.ts;
    previous = event;
    return event;
  });
}

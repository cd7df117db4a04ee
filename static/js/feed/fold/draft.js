/**
 * A copy-on-write wrapper around the reducer's state: each map or list is copied once, before it is first changed.
 * "Writable" below means already copied. consensus/trace/copy_on_write.py is the same code in Python.
 */

export class Draft {
  constructor(state) {
    this.state = { ...state };
    this.copies = new Set();
  }

  /** Return a writable `parent[key]` (a map or list), or undefined if there is none. `parent` must be writable. */
  writableChild(parent, key) {
    const value = parent[key];
    if (value === undefined || this.copies.has(value)) return value;
    const copy = Array.isArray(value) ? value.slice() : { ...value };
    this.copies.add(copy);
    return (parent[key] = copy);
  }

  /** Return a writable `state[name]`. */
  part(name) {
    return this.writableChild(this.state, name);
  }

  /** Return a writable `state[name][key]`, or undefined if there is none. */
  entry(name, key) {
    return this.state[name][key] === undefined ? undefined : this.writableChild(this.part(name), key);
  }

  /**
   * Return the writable row with time `newRow.ts` from the list `state[name]`, which is sorted by time.
   *
   * If that time is newer than every row, `newRow` is appended and the list is trimmed to `limit` rows. Otherwise
   * only the last `searchDepth` rows are searched, and the result is undefined if none has that time.
   */
  row(name, newRow, limit, searchDepth) {
    const rows = this.state[name];
    if (rows.length === 0 || rows.at(-1).ts < newRow.ts) {
      this.push(name, newRow, limit);
      return this.writableChild(this.part(name), this.state[name].length - 1);
    }
    for (let index = rows.length - 1; index >= Math.max(0, rows.length - searchDepth); index -= 1) {
      if (rows[index].ts === newRow.ts) return this.writableChild(this.part(name), index);
    }
    return undefined;
  }

  /** Append to the list `state[name]`, and drop its oldest entries beyond `limit`. */
  push(name, value, limit) {
    const items = this.part(name);
    items.push(value);
    if (items.length > limit) items.splice(0, items.length - limit);
  }
}

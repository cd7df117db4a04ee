/** A copy-on-write state: parts are copied once, before their first change. Twin of consensus/trace/copy_on_write.py. */

export class Draft {
  constructor(state) {
    this.state = { ...state };
    this.copies = new Set();
  }

  /** The map or list `holder[key]`, writable, or undefined. `holder` must be writable. */
  own(holder, key) {
    const value = holder[key];
    if (value === undefined || this.copies.has(value)) return value;
    const copy = Array.isArray(value) ? value.slice() : { ...value };
    this.copies.add(copy);
    return (holder[key] = copy);
  }

  /** A top-level map or list that may be written to. */
  part(name) {
    return this.own(this.state, name);
  }

  /** The map under `key` of the part `name`, writable; undefined when there is none. */
  entry(name, key) {
    return this.state[name][key] === undefined ? undefined : this.own(this.part(name), key);
  }

  /**
   * The row with time `fresh.ts` in the list `name`, writable. Appends `fresh` if its time is the newest. Undefined if
   * the time is not in the last `back` rows.
   */
  row(name, fresh, limit, back) {
    const rows = this.state[name];
    if (rows.length === 0 || rows.at(-1).ts < fresh.ts) {
      this.push(name, fresh, limit);
      return this.own(this.part(name), this.state[name].length - 1);
    }
    for (let index = rows.length - 1; index >= Math.max(0, rows.length - back); index -= 1) {
      if (rows[index].ts === fresh.ts) return this.own(this.part(name), index);
    }
    return undefined;
  }

  /** Append to a list, dropping its oldest entries. */
  push(name, value, limit) {
    const items = this.part(name);
    items.push(value);
    if (items.length > limit) items.splice(0, items.length - limit);
  }
}
